//! Claimed jobs that have not started: they wait for a free slot, or for their batch to fill.
//!
//! To the worker's state machine they are running jobs, so their leases are renewed and cancel requests reach them.

use std::collections::{BTreeMap, HashSet, VecDeque};
use std::time::Duration;

use acta_core::loops::worker::Ticket;
use acta_core::rules::plan::Plan;
use acta_core::{Job, Name};
use tokio::time::Instant;

use crate::handler::batch::Batching;

/// How long past its wait a batch waits for the answer to a claim that would fill it.
const ANSWER_TIME: Duration = Duration::from_secs(1);

/// The jobs of one handler call, which takes one slot.
pub(crate) struct Call {
    /// The index of the jobs' queue.
    pub(crate) queue: usize,
    pub(crate) jobs: Vec<Job>,
    size: usize,
    opened: Instant,
    wait: Duration,
    /// Whether a claim for more jobs has been answered, and no other is in flight.
    has_asked: bool,
}

impl Call {
    fn is_for(&self, queue: usize, name: Option<&Name>) -> bool {
        self.queue == queue && self.jobs[0].identity.name.as_ref() == name
    }

    fn shortest_timeout(&self) -> Option<Duration> {
        self.jobs.iter().filter_map(|job| job.standing.timeout()).min().map(acta_core::Span::to_std)
    }

    /// How long the handler may run. A batch stops early, so that its jobs can be released before they time out.
    pub(crate) fn timeout(&self) -> Option<Duration> {
        let timeout = self.shortest_timeout()?;
        match self.jobs.len() {
            1 if self.size == 1 && self.wait.is_zero() => Some(timeout),
            // It waits longer than a tenth only if its worker is held up, which must not fail the job.
            1 => Some(timeout.saturating_sub(self.opened.elapsed().min(timeout / 10))),
            _ => Some((timeout * 9 / 10).saturating_sub(self.opened.elapsed())),
        }
    }

    /// The time until which the batch waits for more jobs, if it still does.
    fn open_until(&self) -> Option<Instant> {
        if self.jobs.len() >= self.size {
            return None;
        }
        let wait = if self.has_asked { self.wait } else { self.wait + ANSWER_TIME };
        Some(self.opened + self.shortest_timeout().map_or(wait, |timeout| wait.min(timeout / 10)))
    }

    fn is_open(&self) -> bool {
        self.open_until().is_some_and(|until| Instant::now() < until)
    }
}

/// In each method, `free` is the number of free slots, which belong to the first `free` waiting calls.
#[derive(Default)]
pub(crate) struct Prefetched {
    /// In claim order.
    waiting: VecDeque<Call>,
    /// Whether a job with a timeout was claimed. A timeout counts from the claim, so the worker then stops prefetching.
    pub(crate) has_met_timeouts: bool,
}

impl Prefetched {
    pub(crate) fn len(&self) -> usize {
        self.waiting.len()
    }

    pub(crate) fn push(&mut self, queue: usize, job: Job, batching: Option<Batching>) {
        self.has_met_timeouts |= job.standing.timeout_at().is_some();
        let (size, wait) =
            batching.map_or((1, Duration::ZERO), |Batching { size, wait }| (Plan::of(&job).batch_size(size), wait));
        let has_room =
            |call: &&mut Call| call.jobs.len() < call.size.min(size) && call.is_for(queue, job.identity.name.as_ref());
        if size > 1
            && let Some(call) = self.waiting.iter_mut().find(has_room)
        {
            call.size = call.size.min(size);
            call.jobs.push(job);
        } else {
            // Close the batches that this job cannot join. Claims to fill them would take more jobs that have no slot.
            if batching.is_some() {
                for call in self.waiting.iter_mut().filter(|call| call.is_for(queue, job.identity.name.as_ref())) {
                    call.size = call.jobs.len();
                }
            }
            self.waiting.push_back(Call {
                queue,
                jobs: vec![job],
                size,
                opened: Instant::now(),
                wait,
                has_asked: false,
            });
        }
    }

    /// Adds a job to the only call, whatever its name.
    pub(crate) fn join(&mut self, job: Job) {
        match self.waiting.front_mut() {
            Some(call) => call.jobs.push(job),
            None => self.push(0, job, None),
        }
    }

    /// The next call to start. A job whose lease may have expired waits for a heartbeat, because another worker may be
    /// running it.
    pub(crate) fn next(&mut self, free: usize, has_lease: impl Fn(&Ticket) -> bool) -> Option<Call> {
        let index = self.waiting.iter().take(free).position(|call| !call.is_open())?;
        let has_leases = self.waiting[index].jobs.iter().all(|job| has_lease(&Ticket::of(job)));
        if has_leases { self.waiting.remove(index) } else { None }
    }

    /// The queue, the job name and the room of each batch that waits for more jobs.
    pub(crate) fn gaps(&self, free: usize) -> impl Iterator<Item = (usize, &Name, usize)> {
        let open = self.waiting.iter().take(free).filter(|call| call.is_open());
        open.filter_map(|call| Some((call.queue, call.jobs[0].identity.name.as_ref()?, call.size - call.jobs.len())))
    }

    /// Notes that a claim to fill the batches of this name was sent, or that it was answered.
    pub(crate) fn set_asked(&mut self, queue: usize, name: &Name, has_asked: bool) {
        for call in self.waiting.iter_mut().filter(|call| call.is_for(queue, Some(name))) {
            call.has_asked = has_asked;
        }
    }

    /// The first time after `since` at which a batch stops waiting.
    pub(crate) fn alarm(&self, free: usize, since: Instant) -> Option<Instant> {
        self.waiting.iter().take(free).filter_map(Call::open_until).filter(|until| *until > since).min()
    }

    /// Removes a job, and returns whether it was waiting.
    pub(crate) fn remove(&mut self, ticket: &Ticket) -> bool {
        !self.remove_jobs(0, |job| Ticket::of(job) == *ticket).is_empty()
    }

    /// Removes these jobs, and returns those that were waiting.
    pub(crate) fn remove_all(&mut self, tickets: &HashSet<Ticket>) -> Vec<Ticket> {
        self.remove_jobs(0, |job| tickets.contains(&Ticket::of(job)))
    }

    /// The waiting jobs of each queue.
    pub(crate) fn tickets(&self) -> BTreeMap<usize, Vec<Ticket>> {
        let mut tickets = BTreeMap::<_, Vec<_>>::new();
        for call in &self.waiting {
            tickets.entry(call.queue).or_default().extend(call.jobs.iter().map(Ticket::of));
        }
        tickets
    }

    /// Removes the jobs that have a timeout and no slot. Their timeout would run while they wait.
    pub(crate) fn remove_timed(&mut self, free: usize) -> Vec<Ticket> {
        if self.has_met_timeouts {
            self.remove_jobs(free, |job| job.standing.timeout_at().is_some())
        } else {
            Vec::new()
        }
    }

    fn remove_jobs(&mut self, from: usize, is_chosen: impl Fn(&Job) -> bool) -> Vec<Ticket> {
        let mut removed = Vec::new();
        for call in self.waiting.iter_mut().skip(from) {
            removed.extend(call.jobs.extract_if(.., |job| is_chosen(job)).map(|job| Ticket::of(&job)));
        }
        self.waiting.retain(|call| !call.jobs.is_empty());
        removed
    }

    pub(crate) fn drain(&mut self) -> impl Iterator<Item = Call> {
        self.waiting.drain(..)
    }
}
