//! Shutdown: stop claiming, let jobs finish, tell the remaining handlers to stop, give their jobs back, then exit.

use super::{Action, Note, Worker};
use crate::interface::Outcome;
use crate::rules::conclusion::{RunFacts, StopCause, conclude};
use crate::value::Error;

/// How long a shutdown waits for the ledger to confirm the last results.
const LEAVING_MS: u64 = 2_000;

/// The phase of a shutdown.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Phase {
    /// No shutdown was requested.
    Working,
    /// Running jobs may finish; at the given time their handlers are told to stop.
    Finishing(u64),
    /// Handlers were told to stop, and are abandoned at the given time.
    Stopping(u64),
    /// Only results are left, which are dropped at the given time.
    Leaving(u64),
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
        if let Phase::Stopping(until_ms) = self.phase
            && now_ms >= until_ms
        {
            self.abandon_handlers();
            self.phase = Phase::Leaving(now_ms.saturating_add(LEAVING_MS));
        }
        let is_done = self.held.is_empty() && self.pending.is_empty() && self.flights.is_empty();
        match self.phase {
            Phase::Leaving(until_ms) if is_done || now_ms >= until_ms => self.end(),
            Phase::Finishing(_) | Phase::Stopping(_) if is_done => self.end(),
            _ => {}
        }
    }

    fn abandon_handlers(&mut self) {
        for (ticket, held) in std::mem::take(&mut self.held) {
            if held.lease.is_renewed {
                self.note(Note::Abandoned(ticket.clone()));
                let facts = RunFacts::under(held.plan).stopped_by(StopCause::Shutdown);
                self.queue_result(ticket, conclude(Outcome::Cancelled, &facts), held.lease);
            }
        }
    }

    /// Drops the results that the ledger has not confirmed. Their jobs can be claimed again after their leases expire.
    fn end(&mut self) {
        self.has_lost_claim |= self.is_claiming();
        let sent = std::mem::take(&mut self.flights).into_values().flat_map(|flight| flight.settlements);
        for pending in sent.chain(std::mem::take(&mut self.pending)) {
            let why = "the worker stopped while the ledger was unavailable".into();
            self.note(pending.into_note(Err(Error::Unavailable { place: "the ledger".into(), why })));
        }
        self.phase = Phase::Ended;
        self.actions.push(Action::End);
    }

    pub(super) fn phase_alarm_ms(&self) -> Option<u64> {
        match self.phase {
            Phase::Working | Phase::Ended => None,
            Phase::Finishing(until_ms) | Phase::Stopping(until_ms) | Phase::Leaving(until_ms) => Some(until_ms),
        }
    }
}
