//! The programs that a client's handlers have started. They must end with the worker, or they would go on beside the
//! next run of their job.
//!
//! An orphan no longer shows its parent. So a program is known by the variable that it has inherited, or, if it has its
//! own environment or is a fork, by having been seen in the worker's process group as a descendant.

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::convert::Infallible;
use std::time::{Duration, Instant};

use procfs::Current as _;
use rustix::process::{Pid, Signal, kill_process};
use tokio::time::sleep;

use super::descendants::{self, Process, has_variable};

const MARK: &str = "ACTA_WORKER_MARK";
const LOOK_INTERVAL: Duration = Duration::from_millis(250);
const PAUSE: Duration = Duration::from_millis(2);
/// How long a killed program may take to end. One that is stuck in the kernel must not keep the jobs claimed.
const PATIENCE: Duration = Duration::from_secs(2);

/// The id of a process, and its start.
type Identity = (i32, u64);

pub(crate) struct Programs {
    worker: Identity,
    /// The marker variable with its value.
    variable: Option<String>,
    seen: RefCell<BTreeSet<Identity>>,
}

impl Programs {
    pub(crate) fn of(worker: u32, mark: Option<&str>) -> Self {
        let variable = mark.map(|mark| format!("{MARK}={mark}"));
        let started = descendants::read(worker.cast_signed()).map_or(0, |worker| worker.started);
        Self { worker: (worker.cast_signed(), started), variable, seen: RefCell::default() }
    }

    /// Notes the descendants that have begun since the client's first worker.
    pub(crate) async fn watch(&self, workers_since: impl Fn() -> Option<Instant>) -> Infallible {
        while self.variable.is_some() && is_running(self.worker) {
            if let Some(since) = workers_since().and_then(ticks_at) {
                let mut seen = self.seen.borrow_mut();
                seen.retain(|process| is_running(*process));
                seen.extend(self.descendants_in_group(since));
            }
            sleep(LOOK_INTERVAL).await;
        }
        std::future::pending().await
    }

    /// Leaves out the processes that were started earlier, and their descendants.
    fn descendants_in_group(&self, since: u64) -> BTreeSet<Identity> {
        let group = descendants::read(self.worker.0).map(|worker| worker.group);
        let (mut found, mut parents) = (BTreeSet::new(), vec![self.worker.0]);
        while let Some(parent) = parents.pop() {
            let new = children(parent).filter(|child| Some(child.group) == group && child.started >= since);
            parents.extend(new.filter(|child| found.insert((child.id, child.started))).map(|child| child.id));
        }
        found
    }

    /// Kills them, and waits until they have ended. A program may start another meanwhile, so it looks again.
    pub(crate) async fn end(&self) {
        let Some(variable) = &self.variable else { return };
        let is_program = |process: &Process| {
            let was_seen = self.seen.borrow().contains(&(process.id, process.started));
            !process.has_ended && (was_seen || has_variable(process.id, variable))
        };
        let start = Instant::now();
        // A process closes its pipes just before its end. One that stays has only let its server go.
        while is_running(self.worker) {
            if start.elapsed() > LOOK_INTERVAL {
                return;
            }
            sleep(PAUSE).await;
        }
        loop {
            let (mut left, others): (Vec<_>, Vec<_>) = descendants::all().partition(is_program);
            // A program that leads a group, as an isolated handler does, has started its members.
            let leaders: BTreeSet<_> = left.iter().map(|process| process.id).collect();
            left.extend(others.into_iter().filter(|other| !other.has_ended && leaders.contains(&other.group)));
            if left.is_empty() {
                return;
            } else if start.elapsed() > PATIENCE {
                return tracing::warn!("{} programs of the dead worker could not be ended", left.len());
            }
            for process in left {
                // A marked one has no environment to show while it ends.
                self.seen.borrow_mut().insert((process.id, process.started));
                let _ = Pid::from_raw(process.id).map(|id| kill_process(id, Signal::KILL));
            }
            sleep(PAUSE).await;
        }
    }
}

/// A past moment as the kernel records the start of a process: in hundredths of a second since the boot, rounded down.
fn ticks_at(moment: Instant) -> Option<u64> {
    let now = procfs::Uptime::current().ok()?.uptime_duration();
    u64::try_from(now.saturating_sub(moment.elapsed()).as_millis() / 10).ok()
}

fn is_running((id, started): Identity) -> bool {
    descendants::read(id).is_some_and(|process| process.started == started && !process.has_ended)
}

fn children(parent: i32) -> impl Iterator<Item = Process> {
    let threads = procfs::process::Process::new(parent).and_then(|parent| parent.tasks()).into_iter().flatten();
    let ids: Vec<_> = threads.filter_map(|thread| thread.ok()?.children().ok()).flatten().collect();
    ids.into_iter().filter_map(|id| descendants::read(id.cast_signed()))
}
