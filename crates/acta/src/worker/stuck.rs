//! Handlers that go on after their timeout or the loss of their job. The worker drops them, and gives their slots to
//! other jobs. One that blocks its thread cannot be dropped, and counts as stuck.

use std::collections::{HashMap, HashSet};
use std::time::Duration;

use acta_core::{Error, Span};
use tokio::task::{AbortHandle, Id};
use tokio::time::Instant;

use crate::freezes::FreezeWatch;

/// How long a handler keeps its slot after its timeout, or the loss of its job.
const PATIENCE: Duration = Duration::from_secs(5);
/// How many more stuck handlers than slots a worker may have. One outage can hang every slot at once.
const SPARE: usize = 20;

#[derive(Default)]
pub(crate) struct Stuck {
    /// The running handlers that have a timeout or have lost their jobs, and when they are given up.
    timed: HashMap<Id, (Instant, AbortHandle, FreezeWatch)>,
    abandoned: HashSet<Id>,
    checked_at: Option<Instant>,
}

impl Stuck {
    pub(crate) fn watch(&mut self, task: AbortHandle, timeout: Duration, jobs: usize) {
        // The jobs of a batch must be released before the ledger times them all out.
        let patience = if jobs > 1 { PATIENCE.min(timeout / 50) } else { PATIENCE };
        self.checked_at.get_or_insert_with(Instant::now);
        self.timed.insert(task.id(), (Instant::now() + timeout + patience, task, FreezeWatch::start()));
    }

    /// Gives up on a handler that has lost its jobs, unless it ends soon.
    pub(crate) fn watch_lost(&mut self, task: &AbortHandle) {
        let end = Instant::now() + PATIENCE;
        let (at, ..) = self.timed.entry(task.id()).or_insert_with(|| (end, task.clone(), FreezeWatch::start()));
        *at = end.min(*at);
    }

    /// Notes the end of a task, and returns whether it had been given up.
    pub(crate) fn end(&mut self, task: Id) -> bool {
        self.timed.remove(&task).is_none() && self.abandoned.remove(&task)
    }

    /// Gives up on the overdue handlers, and returns each one's task and how long it was frozen.
    pub(crate) fn abandon(&mut self) -> Vec<(Id, Span)> {
        let now = Instant::now();
        // If the whole process has stood still, its handlers have had no chance to stop.
        if self.checked_at.replace(now).is_some_and(|then| now - then > PATIENCE) {
            self.timed.values_mut().for_each(|(at, ..)| *at = (*at).max(now + PATIENCE));
        }
        let overdue = self.timed.extract_if(|_, (at, ..)| *at <= now).map(|(id, (_, task, freezes))| {
            task.abort();
            self.abandoned.insert(id);
            (id, freezes.frozen())
        });
        overdue.collect()
    }

    pub(crate) fn count(&self) -> usize {
        self.abandoned.len()
    }

    /// The error that stops a worker with too many stuck handlers.
    pub(crate) fn overflow(&self, concurrency: usize) -> Option<Error> {
        let count = self.count();
        (count > concurrency + SPARE).then(|| {
            let why = format!("has stopped, because {count} handlers block their threads; restart the process");
            Error::misconfigured("the worker", why)
        })
    }
}
