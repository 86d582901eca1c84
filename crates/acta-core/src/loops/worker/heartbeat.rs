//! Heartbeats. One call extends all of a worker's leases, at least every third of the shortest lease.

use super::backoff::Retry;
use super::running::RunningJob;
use super::shutdown::Phase;
use super::{Action, Note, Ticket, Worker};
use crate::interface::Beat;
use crate::value::{Random, Result};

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
        let is_ours = self.held.iter().filter(|(_, held)| !held.is_lost);
        let beats: Vec<Ticket> = is_ours.map(|(ticket, _)| ticket.clone()).collect();
        self.heartbeat.flight = Some((beats.clone(), now_ms));
        self.actions.push(Action::Heartbeat(beats));
    }

    pub(super) fn take_beaten(&mut self, now_ms: u64, answer: Result<Vec<Result<Beat>>>, random: &mut dyn Random) {
        let Some((tickets, began_ms)) = self.heartbeat.flight.take() else { return };
        let answers = match answer {
            Ok(answers) => answers,
            Err(error) => {
                let again_in_ms = self.heartbeat.retry.failed(now_ms, random);
                return self.note(Note::Failing(error, again_in_ms));
            }
        };
        self.heartbeat.retry.succeeded();
        for (ticket, answer) in tickets.iter().zip(answers) {
            match answer {
                Ok(beat) => {
                    if let Some(held) = self.held.get_mut(ticket) {
                        held.since_ms = began_ms;
                    }
                    if beat.cancel_requested {
                        self.cancel(ticket);
                    }
                }
                // The lease was lost or the job deleted. Either way this worker no longer owns it.
                Err(error) => self.lose(ticket, error),
            }
        }
        self.recompute_next_heartbeat();
    }

    /// Schedules heartbeats for a job that has just started.
    pub(super) fn beats_for(&mut self, held: &RunningJob) {
        self.heartbeat.none_before_ms = self.heartbeat.none_before_ms.min(held.beat_due_ms(self.settings.beat_ms));
    }

    fn recompute_next_heartbeat(&mut self) {
        let is_ours = self.held.values().filter(|held| !held.is_lost);
        let due_ms = is_ours.map(|held| held.beat_due_ms(self.settings.beat_ms)).min();
        self.heartbeat.none_before_ms = due_ms.unwrap_or(u64::MAX);
    }

    /// The earliest time at which a heartbeat may be due.
    pub(super) fn heart_alarm_ms(&self) -> Option<u64> {
        let has_nothing = self.held.is_empty() || self.heartbeat.none_before_ms == u64::MAX;
        if has_nothing || self.heartbeat.flight.is_some() || self.phase == Phase::Ended {
            return None;
        }
        Some(self.heartbeat.none_before_ms.max(self.heartbeat.retry.next_ms()))
    }
}
