//! Heartbeats. One call extends all of a worker's leases, at least every third of the shortest lease.
//!
//! A lease is extended until its job's result is settled, since a settle can be held up for longer than the lease.

use std::collections::BTreeMap;

use super::backoff::Retry;
use super::shutdown::Phase;
use super::{Action, Note, Ticket, Worker};
use crate::interface::Beat;
use crate::model::Job;
use crate::value::{Random, Result};

/// The least that the delay between failed heartbeats may grow to, however short the lease.
const MIN_RETRY_MS: u64 = 1_000;

/// What a worker knows of a lease.
#[derive(Clone, Copy, Debug)]
pub(super) struct Lease {
    duration_ms: u64,
    /// The start of the call that granted or extended it. The lease began no earlier.
    since_ms: u64,
    /// False once it is lost or given up.
    pub(super) is_renewed: bool,
}

impl Lease {
    pub(super) fn of(job: &Job, since_ms: u64) -> Self {
        // Use two of the store's timestamps, because the local clock may differ.
        let duration_ms = match (job.standing.claimed_at, job.standing.lease_expires_at) {
            (Some(from), Some(until)) => u64::try_from(until.since_ms(from)).unwrap_or_default(),
            _ => 0,
        };
        Self { duration_ms, since_ms, is_renewed: true }
    }

    /// When to extend it: after a third of its duration, or after `beat_ms` if that is less.
    fn beat_due_ms(self, beat_ms: u64) -> u64 {
        self.since_ms.saturating_add((self.duration_ms / 3).min(beat_ms).max(1))
    }

    pub(super) fn expires_at_ms(self) -> u64 {
        self.since_ms.saturating_add(self.duration_ms)
    }
}

/// The heartbeat in flight and its retry state.
#[derive(Debug)]
pub(super) struct HeartbeatState {
    /// The claims being extended, and when the call began.
    flight: Option<(Vec<Ticket>, u64)>,
    retry: Retry,
    /// A lower bound on the next heartbeat time. Starting a job lowers it, and it is recomputed when reached, which
    /// avoids scanning every slot whenever a handler returns.
    none_before_ms: u64,
}

impl Default for HeartbeatState {
    fn default() -> Self {
        Self { flight: None, retry: Retry::of_outage(), none_before_ms: u64::MAX }
    }
}

impl Worker {
    /// Extends all leases if any is due.
    pub(super) fn beat(&mut self, now_ms: u64) {
        if self.heart_alarm_ms().is_none_or(|at_ms| now_ms < at_ms) {
            return;
        }
        // The job that set the bound may have finished since.
        self.recompute_next_heartbeat();
        if now_ms < self.heartbeat.none_before_ms {
            return;
        }
        let mut beats: Vec<Ticket> = self.leases().map(|(ticket, _)| ticket.clone()).collect();
        // A stuck settle keeps its jobs' rows locked, which fails the whole heartbeat. After a failure, extend only the
        // leases of the running jobs, so that those are not lost.
        if self.heartbeat.retry.is_failing() && beats.iter().any(|ticket| self.held.contains_key(ticket)) {
            beats.retain(|ticket| self.held.contains_key(ticket));
        }
        self.heartbeat.flight = Some((beats.clone(), now_ms));
        self.actions.push(Action::Heartbeat(beats));
    }

    pub(super) fn take_beaten(&mut self, now_ms: u64, answer: Result<Vec<Result<Beat>>>, random: &mut dyn Random) {
        let Some((tickets, began_ms)) = self.heartbeat.flight.take() else { return };
        let answers = match answer {
            Ok(answers) => answers,
            Err(error) => {
                // After an outage, the ledger waits for about a lease.
                let usual_ms = self.leases().map(|(_, lease)| lease.duration_ms / 3).min().unwrap_or(u64::MAX);
                let again_in_ms = self.heartbeat.retry.failed_within(usual_ms.max(MIN_RETRY_MS), now_ms, random);
                return self.note(Note::Failing(error, again_in_ms));
            }
        };
        self.heartbeat.retry.succeeded();
        let mut are_extended = BTreeMap::new();
        for (ticket, answer) in tickets.iter().zip(answers) {
            are_extended.insert(ticket, answer.is_ok());
            match answer {
                Ok(beat) if beat.cancel_requested => self.cancel(ticket),
                Ok(_) => {}
                // The lease was lost or the job deleted. For a job that has returned, its settle tells what happened.
                Err(error) => self.lose(ticket, error),
            }
        }
        for (ticket, lease) in self.leases() {
            match are_extended.get(ticket) {
                Some(true) => lease.since_ms = began_ms,
                Some(false) => lease.is_renewed = false,
                None => {}
            }
        }
        self.recompute_next_heartbeat();
    }

    /// The leases to extend: those of running jobs, and of results that are not settled yet.
    fn leases(&mut self) -> impl Iterator<Item = (&Ticket, &mut Lease)> {
        let running = self.held.iter_mut().map(|(ticket, held)| (ticket, &mut held.lease));
        let sent = self.flights.values_mut().flat_map(|flight| &mut flight.settlements);
        let unsettled = sent.chain(&mut self.pending).map(|owed| (&owed.ticket, &mut owed.lease));
        running.chain(unsettled).filter(|(_, lease)| lease.is_renewed)
    }

    /// Schedules heartbeats for a lease.
    pub(super) fn beats_for(&mut self, lease: Lease) {
        self.heartbeat.none_before_ms = self.heartbeat.none_before_ms.min(lease.beat_due_ms(self.settings.beat_ms));
    }

    fn recompute_next_heartbeat(&mut self) {
        let beat_ms = self.settings.beat_ms;
        self.heartbeat.none_before_ms =
            self.leases().map(|(_, lease)| lease.beat_due_ms(beat_ms)).min().unwrap_or(u64::MAX);
    }

    /// The earliest time at which a heartbeat may be due.
    pub(super) fn heart_alarm_ms(&self) -> Option<u64> {
        let has_nothing = !self.holds_jobs() || self.heartbeat.none_before_ms == u64::MAX;
        if has_nothing || self.heartbeat.flight.is_some() || self.phase == Phase::Ended {
            return None;
        }
        Some(self.heartbeat.none_before_ms.max(self.heartbeat.retry.next_ms()))
    }
}
