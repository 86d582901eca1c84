//! Jobs that are claimed ahead and wait for a free handler.
//!
//! To the worker's state machine they are running jobs, so their leases are renewed and cancel requests reach them.

use std::collections::VecDeque;

use acta_core::Job;
use acta_core::worker::Ticket;

pub(crate) struct Prefetched {
    concurrency: usize,
    /// The waiting jobs, in claim order.
    waiting: VecDeque<Job>,
    has_met_timeouts: bool,
}

impl Prefetched {
    pub(crate) fn new(concurrency: usize) -> Self {
        Self { concurrency, waiting: VecDeque::new(), has_met_timeouts: false }
    }

    pub(crate) fn push(&mut self, job: Job) {
        self.has_met_timeouts |= job.standing.timeout_at().is_some();
        self.waiting.push_back(job);
    }

    /// The next job to start while `running` handlers are busy. A job whose lease may have expired waits for a
    /// heartbeat, because another worker may be running it.
    pub(crate) fn next(&mut self, running: usize, has_lease: impl Fn(&Ticket) -> bool) -> Option<Job> {
        self.waiting.pop_front_if(|job| running < self.concurrency && has_lease(&Ticket::of(job)))
    }

    /// Removes a job, and returns whether it was waiting.
    pub(crate) fn remove(&mut self, ticket: &Ticket) -> bool {
        self.waiting
            .iter()
            .position(|job| Ticket::of(job) == *ticket)
            .and_then(|index| self.waiting.remove(index))
            .is_some()
    }

    /// Removes the jobs that have a timeout, if all handlers are busy. Their timeout would run while they wait.
    pub(crate) fn remove_timed(&mut self, running: usize) -> Vec<Ticket> {
        let mut removed = Vec::new();
        if self.has_met_timeouts && running >= self.concurrency {
            self.waiting.retain(|job| {
                removed.extend(job.standing.timeout_at().map(|_| Ticket::of(job)));
                job.standing.timeout_at().is_none()
            });
        }
        removed
    }

    /// How many jobs the worker may hold from now on, if it must stop claiming ahead.
    pub(crate) fn reduced_slots(&self) -> Option<usize> {
        self.has_met_timeouts.then_some(self.concurrency)
    }

    pub(crate) fn remove_all(&mut self) -> impl Iterator<Item = Ticket> {
        self.waiting.drain(..).map(|job| Ticket::of(&job))
    }
}
