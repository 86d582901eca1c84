//! Runs relays as child processes.

use std::process::{Child, Stdio};

use acta_testkit::process::kill;

use super::shop::Shop;
use crate::common::Fixture;

/// A relay process, killed on drop.
pub(crate) struct Relay {
    pub(crate) child: Child,
}

impl Relay {
    pub(crate) fn start(fixture: &Fixture, shop: &Shop) -> Self {
        Self::start_with(fixture, shop, "1s", &[])
    }

    pub(crate) fn start_with(fixture: &Fixture, shop: &Shop, hold: &str, environment: &[(&str, &str)]) -> Self {
        let child = fixture
            .command(&["outbox", "relay", "--source", &shop.url(), "--hold", hold])
            .envs(environment.iter().copied())
            .stdout(Stdio::null())
            .stderr(Stdio::null())
            .spawn()
            .unwrap();
        Self { child }
    }

    pub(crate) fn kill(&mut self) {
        self.child.kill().unwrap();
        self.child.wait().unwrap();
    }

    /// Sends a signal such as `-STOP` or `-CONT`.
    pub(crate) fn signal(&self, signal: &str) {
        assert!(kill(signal, &[self.child.id()]), "{signal}");
        // Threads stop only when they are next scheduled.
        let is_stopped = |thread: std::fs::DirEntry| {
            std::fs::read_to_string(thread.path().join("stat")).ok().is_none_or(|stat| stat.contains(") T "))
        };
        let threads = || std::fs::read_dir(format!("/proc/{}/task", self.child.id())).into_iter().flatten().flatten();
        crate::common::until("the relay stops", || signal != "-STOP" || threads().all(is_stopped));
    }
}

impl Drop for Relay {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}
