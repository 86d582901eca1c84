//! A worker as a pure state machine: events in, actions out.
//!
//! A worker claims jobs, runs them, extends their leases and settles them. [`Worker::step`] takes
//! [`Event`]s and the current time and returns [`Action`]s, without I/O. The runtime calls the store, runs the
//! handlers, and steps again with their results or at [`Worker::alarm_ms`].
//!
//! Times are milliseconds on a monotonic clock with an arbitrary origin. They are never compared with the store's
//! timestamps.

mod backoff;
mod exchange;
mod heartbeat;
#[cfg(test)]
mod properties;
mod running;
mod shutdown;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;

use crate::interface::{Beat, Outcome, SettleAnswer};
use crate::model::{Job, MAX_PER_CALL};
use crate::value::{Error, JobId, Random, Result};

use backoff::Retry;
use exchange::{InFlight, Pending};
use heartbeat::HeartbeatState;
use running::RunningJob;
use shutdown::Phase;

/// A worker's configuration.
#[derive(Clone, Copy, Debug)]
pub struct Settings {
    /// How many handlers run at once, 1 to 10,000.
    pub slots: usize,
    /// The maximum number of concurrent settle-and-claim calls, at least 1.
    pub flights: usize,
    /// The fallback poll interval in milliseconds, used when no notification arrives.
    pub poll_ms: u64,
    /// How long running jobs may go on after the shutdown began, in milliseconds.
    pub grace_ms: u64,
    /// How long handlers have to return after they were told to stop, in milliseconds.
    pub notice_ms: u64,
    /// The maximum heartbeat interval in milliseconds, whatever the lease. Heartbeats also deliver cancellation
    /// requests.
    pub beat_ms: u64,
    /// Begin the shutdown as soon as there is nothing to claim and nothing runs.
    pub until_idle: bool,
}

/// The number of slots at which a worker starts using two concurrent exchanges.
const SLOTS_OF_TWO_FLIGHTS: usize = 200;

impl Settings {
    /// Sets the number of slots. A large worker settles half of its jobs while the other half run; for a small one that
    /// would only add calls.
    pub fn with_slots(self, slots: usize) -> Self {
        Self { slots, flights: if slots < SLOTS_OF_TWO_FLIGHTS { 1 } else { 2 }, ..self }
    }
}

impl Default for Settings {
    fn default() -> Self {
        Self {
            slots: 10,
            flights: 1,
            poll_ms: 1_000,
            grace_ms: 25_000,
            notice_ms: 3_000,
            beat_ms: u64::MAX,
            until_idle: false,
        }
    }
}

/// One claim of one job.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Ticket {
    /// The job.
    pub id: JobId,
    /// The fence of the claim.
    pub fence: u64,
}

impl Ticket {
    /// The current claim on this job.
    pub fn of(job: &Job) -> Self {
        Self { id: job.identity.id.clone(), fence: job.standing.fence }
    }
}

/// The result of a settle-and-claim call.
#[derive(Debug)]
pub struct Exchanged {
    /// The settlement results, in order.
    pub settled: Vec<Result<SettleAnswer>>,
    /// The jobs it claimed.
    pub claimed: Vec<Job>,
    /// After an empty claim, the milliseconds until a job may be claimable, if known.
    pub next_in_ms: Option<u64>,
}

/// An input to the state machine.
#[derive(Debug)]
pub enum Event {
    /// Time has passed.
    Tick,
    /// A job may have become claimable.
    Changed,
    /// A settle-and-claim call returned.
    Exchanged {
        /// The number from [`Action::Exchange`].
        number: u64,
        /// The call's result.
        answer: Result<Exchanged>,
    },
    /// A heartbeat call returned, with one result per lease.
    Beaten(Result<Vec<Result<Beat>>>),
    /// A handler has returned.
    Returned(Ticket, Outcome),
    /// Stop claiming and shut down.
    ShutDown,
}

/// An instruction to the runtime.
#[derive(Debug)]
pub enum Action {
    /// Settle and claim in one call, or only settle if `wanted` is 0.
    Exchange {
        /// The number to pass back in [`Event::Exchanged`].
        number: u64,
        /// What to settle.
        settlements: Vec<(Ticket, Outcome)>,
        /// How many jobs to claim.
        wanted: usize,
    },
    /// Run the handler of this job.
    Start(Box<Job>),
    /// Ask a running handler to stop.
    Tell(Ticket, StopReason),
    /// Extend these leases.
    Heartbeat(Vec<Ticket>),
    /// Report an event to the worker's listener.
    Note(Note),
    /// Exit without waiting for handlers that are still running.
    End,
}

/// The reason a handler should stop.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StopReason {
    /// Cancellation was requested.
    Cancel,
    /// The lease was lost.
    Lost,
    /// The worker is shutting down and its grace period is over.
    Stop,
}

/// A worker event for logs and listeners.
#[derive(Clone, Debug, PartialEq)]
pub enum Note {
    /// A result was settled. Includes the job's new state.
    Settled(Ticket, Outcome, SettleAnswer),
    /// A claim was lost while its handler ran; its result will be dropped.
    Lost(Ticket, Error),
    /// A result could not be settled and was dropped. The job can be claimed again after its lease expires.
    Dropped(Ticket, Outcome, Error),
    /// A call failed and is repeated after this many milliseconds.
    Failing(Error, u64),
    /// Store calls are succeeding again.
    Recovered,
    /// The handler did not return in time; it must be dropped, because its job is given back.
    Abandoned(Ticket),
}

/// A worker's state.
#[derive(Debug)]
pub struct Worker {
    settings: Settings,
    phase: Phase,
    /// The running handlers, by claim.
    held: BTreeMap<Ticket, RunningJob>,
    /// Results that wait for the next exchange.
    pending: Vec<Pending>,
    /// Exchanges in flight, by number.
    flights: BTreeMap<u64, InFlight>,
    last_flight: u64,
    /// The most jobs that the runtime can take now, if the slots alone do not say.
    room: usize,
    /// There may be something to claim.
    may_have_work: bool,
    /// A claim has ended without an answer, and may have taken jobs.
    has_lost_claim: bool,
    /// The last claim was empty and asked for an immediate retry.
    is_work_due: bool,
    /// The time of the next fallback poll.
    poll_at_ms: u64,
    /// Back-off after failed exchanges.
    outage: Retry,
    /// Back-off after rejected claims.
    refusal: Retry,
    heartbeat: HeartbeatState,
    actions: Vec<Action>,
}

impl Worker {
    /// A worker that has not claimed anything yet.
    pub fn new(settings: Settings) -> Self {
        let slots = settings.slots.clamp(1, MAX_PER_CALL);
        let settings = Settings { slots, flights: settings.flights.max(1), ..settings };
        Self {
            settings,
            phase: Phase::Working,
            held: BTreeMap::new(),
            pending: Vec::new(),
            flights: BTreeMap::new(),
            last_flight: 0,
            room: usize::MAX,
            may_have_work: true,
            has_lost_claim: false,
            is_work_due: false,
            poll_at_ms: 0,
            outage: Retry::of_outage(),
            refusal: Retry::of_refusal(),
            heartbeat: HeartbeatState::default(),
            actions: Vec::new(),
        }
    }

    /// Processes the events up to `now_ms` and returns the actions to perform.
    ///
    /// Pass all available events at once, so that their results are settled in one call.
    pub fn step(
        &mut self,
        now_ms: u64,
        events: impl IntoIterator<Item = Event>,
        random: &mut dyn Random,
    ) -> Vec<Action> {
        for event in events {
            match event {
                Event::Tick => {}
                Event::Changed => self.may_have_work = true,
                Event::Exchanged { number, answer } => self.take_exchanged(now_ms, number, answer, random),
                Event::Beaten(answer) => self.take_beaten(now_ms, answer, random),
                Event::Returned(ticket, outcome) => self.take_returned(now_ms, &ticket, outcome),
                Event::ShutDown => self.take_shutdown(now_ms),
            }
        }
        if self.settings.until_idle && self.is_idle() {
            self.take_shutdown(now_ms);
        }
        self.shut_down(now_ms);
        // Jobs that start now may finish at once. Defer the exchange to the next step, which is due immediately, to
        // include their results.
        if !self.actions.iter().any(|action| matches!(action, Action::Start(_))) {
            self.exchange(now_ms, random);
        }
        self.beat(now_ms);
        std::mem::take(&mut self.actions)
    }

    /// When to send [`Event::Tick`] if no other event occurs first.
    pub fn alarm_ms(&self) -> Option<u64> {
        [self.phase_alarm_ms(), self.exchange_alarm_ms(), self.heart_alarm_ms()].into_iter().flatten().min()
    }

    /// Whether a notification would trigger a claim: a slot is free and no job is known to be claimable.
    pub fn awaits_changes(&self) -> bool {
        self.phase == Phase::Working && !self.may_have_work && self.free_slots() > 0
    }

    /// Whether no job is running or unsettled, the last claim emptied the queue, and no notification has arrived since.
    fn is_idle(&self) -> bool {
        !self.may_have_work
            && !self.is_work_due
            && self.held.is_empty()
            && self.pending.is_empty()
            && self.flights.is_empty()
    }

    /// Claims no more than this many jobs at once from now on.
    pub fn reduce_slots(&mut self, slots: usize) {
        self.settings.slots = self.settings.slots.min(slots.max(1));
    }

    /// Claims no more than this many further jobs. A runtime whose handlers take several jobs sets it before each step.
    #[doc(hidden)]
    pub fn set_room(&mut self, jobs: usize) {
        self.room = jobs;
    }

    /// The number of running handlers.
    pub fn running(&self) -> usize {
        self.held.len()
    }

    /// Whether the ledger may have jobs under this worker's id, including those of claims without an answer.
    #[doc(hidden)]
    pub fn may_hold_jobs(&self) -> bool {
        self.holds_jobs() || self.has_lost_claim || self.is_claiming()
    }

    fn is_claiming(&self) -> bool {
        self.flights.values().any(|flight| flight.wanted > 0)
    }

    /// Whether it holds any job, running or with a result to settle.
    fn holds_jobs(&self) -> bool {
        !self.held.is_empty()
            || !self.pending.is_empty()
            || self.flights.values().any(|flight| !flight.settlements.is_empty())
    }

    /// Whether the job's lease is known to last beyond `now_ms`.
    pub fn has_lease(&self, ticket: &Ticket, now_ms: u64) -> bool {
        self.held.get(ticket).is_some_and(|job| now_ms < job.lease.expires_at_ms())
    }

    /// Whether the result of this running job would be sent to the ledger, because its lease is not known to be lost.
    #[doc(hidden)]
    pub fn will_settle(&self, ticket: &Ticket) -> bool {
        self.held.get(ticket).is_some_and(|job| job.lease.is_renewed)
    }

    /// The free slots, less those reserved by claims in flight.
    fn free_slots(&self) -> usize {
        let coming: usize = self.flights.values().map(|flight| flight.wanted).sum();
        self.settings.slots.saturating_sub(self.held.len()).min(self.room).saturating_sub(coming)
    }

    fn note(&mut self, note: Note) {
        self.actions.push(Action::Note(note));
    }
}
