//! Shutdown: stop claiming, let jobs finish, tell the remaining handlers to stop, then exit.

use super::{Action, Note, Worker};
use crate::value::Error;

/// The phase of a shutdown.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Phase {
    /// No shutdown was requested.
    Working,
    /// Running jobs may finish; at the given time their handlers are told to stop.
    Finishing(u64),
    /// Handlers were told to stop, and are abandoned at the given time.
    Stopping(u64),
    /// The shutdown is complete.
    Ended,
}

impl Worker {
    pub(super) fn take_shutdown(&mut self, now_ms: u64) {
        if self.phase == Phase::Working {
            self.phase = Phase::Finishing(now_ms.saturating_add(self.settings.grace_ms));
        }
    }

    /// Advances the shutdown to `now_ms`.
    pub(super) fn shut_down(&mut self, now_ms: u64) {
        if let Phase::Finishing(until_ms) = self.phase
            && now_ms >= until_ms
        {
            self.stop_handlers();
            self.phase = Phase::Stopping(until_ms.saturating_add(self.settings.notice_ms));
        }
        let is_late = match self.phase {
            Phase::Working | Phase::Ended => return,
            Phase::Finishing(_) => false,
            Phase::Stopping(until_ms) => now_ms >= until_ms,
        };
        let is_settled = self.pending.is_empty() && self.flights.is_empty();
        if self.held.is_empty() && is_settled {
            return self.end();
        }
        // Always wait for an exchange in flight: its result decides which outcomes are dropped.
        let waits_in_vain = self.flights.is_empty() && self.outage.is_failing();
        if is_late && (is_settled || waits_in_vain) {
            self.give_up();
        }
    }

    /// Abandons unfinished jobs. They can be claimed again after their leases expire.
    fn give_up(&mut self) {
        for pending in std::mem::take(&mut self.pending) {
            let why = "the worker stopped while the ledger was unavailable".into();
            let error = Error::Unavailable { place: "the ledger".into(), why };
            self.note(Note::Dropped(pending.ticket, pending.outcome, error));
        }
        for (ticket, held) in std::mem::take(&mut self.held) {
            if !held.is_lost {
                self.note(Note::Abandoned(ticket));
            }
        }
        self.end();
    }

    fn end(&mut self) {
        self.phase = Phase::Ended;
        self.actions.push(Action::End);
    }

    pub(super) fn phase_alarm_ms(&self) -> Option<u64> {
        match self.phase {
            Phase::Working | Phase::Ended => None,
            Phase::Finishing(until_ms) => Some(until_ms),
            // An exchange in flight needs no timer, because its result triggers the next step.
            Phase::Stopping(until_ms) => self.flights.is_empty().then_some(until_ms),
        }
    }
}
