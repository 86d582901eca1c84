//! Unix.

use std::io::{Result, Write};
use std::os::unix::process::{CommandExt, ExitStatusExt};
use std::process::{ExitStatus, Stdio};

use futures_util::future::select_all;
use rustix::process::{Pid, Signal, kill_process_group, test_kill_process_group};
use tokio::process::{Child, Command};
use tokio::signal::unix::{SignalKind, signal};

/// The environment variables that a job's process inherits.
pub(crate) const INHERITED_VARIABLES: &[&str] = &["PATH", "HOME", "USER", "LANG", "LC_ALL", "TZ", "TMPDIR", "SHELL"];

fn shell(script: &str) -> std::process::Command {
    let mut command = std::process::Command::new("/bin/sh");
    command.args(["-c", script]).stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null());
    command
}

/// The signals that ask this process to stop.
pub(crate) struct Interrupts(Vec<tokio::signal::unix::Signal>);

impl Interrupts {
    pub(crate) fn listen() -> Result<Self> {
        // A handler would undo `nohup`. There is no safe call to read a signal's disposition, but children inherit it.
        let ignores_hangup = shell("kill -HUP $$").status().is_ok_and(|status| status.success());
        let kinds = [SignalKind::interrupt(), SignalKind::terminate(), SignalKind::quit()];
        kinds.into_iter().chain((!ignores_hangup).then(SignalKind::hangup)).map(signal).collect::<Result<_>>().map(Self)
    }

    pub(crate) async fn next(&mut self) {
        select_all(self.0.iter_mut().map(|signal| Box::pin(signal.recv()))).await;
    }
}

pub(crate) fn signal_of(status: ExitStatus) -> Option<i32> {
    status.signal()
}

/// A job's process group, which is killed if this process dies.
#[derive(Debug)]
pub(crate) struct Group {
    id: Option<Pid>,
    /// Reads the group's id, and kills the group when the pipe closes, as it does even after SIGKILL.
    watchdog: Option<std::process::Child>,
}

impl Group {
    pub(crate) fn spawn(command: &mut Command) -> Result<(Child, Self)> {
        let script = r#"trap '' INT TERM HUP QUIT; read -r group || exit; read -r _; kill -s KILL -- "-$group""#;
        let watchdog = shell(script).stdin(Stdio::piped()).process_group(0).spawn();
        let watchdog =
            watchdog.inspect_err(|error| tracing::warn!(%error, "without /bin/sh, a job can outlive a killed worker"));
        let mut group = Self { id: None, watchdog: watchdog.ok() };
        let child = command.process_group(0).spawn()?;
        group.id = child.id().and_then(|id| Pid::from_raw(id.cast_signed()));
        if let Some((id, pipe)) = child.id().zip(group.watchdog.as_mut().and_then(|watchdog| watchdog.stdin.as_mut())) {
            pipe.write_all(format!("{id}\n").as_bytes())?;
        }
        Ok((child, group))
    }

    pub(crate) fn terminate(&mut self) {
        self.signal(Signal::TERM);
    }

    pub(crate) fn kill(&mut self) {
        self.signal(Signal::KILL);
    }

    pub(crate) fn is_alive(&self) -> bool {
        self.id.is_some_and(|id| test_kill_process_group(id).is_ok())
    }

    fn signal(&self, signal: Signal) {
        // The group may be gone already.
        let _ = self.id.map(|id| kill_process_group(id, signal));
    }
}

/// Lets the remaining processes live on.
impl Drop for Group {
    fn drop(&mut self) {
        if let Some(watchdog) = &mut self.watchdog {
            let _ = watchdog.kill().and_then(|()| watchdog.wait());
        }
    }
}
