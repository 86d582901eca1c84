//! The jobs whose handlers run.

use super::heartbeat::Lease;
use super::{Action, Note, StopReason, Ticket, Worker};
use crate::interface::{Interruption, Outcome};
use crate::model::{EndReason, FailureKind, Job};
use crate::value::Error;

/// A job whose handler runs.
#[derive(Debug)]
pub(super) struct RunningJob {
    pub(super) lease: Lease,
    /// The handler has been notified of a cancellation.
    is_cancelled: bool,
    /// The handler was told to stop.
    is_stopped: bool,
}

impl Worker {
    /// Runs a job that was claimed by a call begun at `since_ms`.
    pub(super) fn start(&mut self, job: Job, since_ms: u64) {
        let lease = Lease::of(&job, since_ms);
        self.beats_for(lease);
        self.held.insert(Ticket::of(&job), RunningJob { lease, is_cancelled: false, is_stopped: false });
        self.actions.push(Action::Start(Box::new(job)));
    }

    /// Notifies a handler, once, that cancellation was requested.
    pub(super) fn cancel(&mut self, ticket: &Ticket) {
        if let Some(held) = self.held.get_mut(ticket)
            && !std::mem::replace(&mut held.is_cancelled, true)
        {
            self.actions.push(Action::Tell(ticket.clone(), StopReason::Cancel));
        }
    }

    /// Notifies a handler that its lease was lost. Its result will be dropped.
    pub(super) fn lose(&mut self, ticket: &Ticket, error: Error) {
        if let Some(held) = self.held.get_mut(ticket)
            && std::mem::replace(&mut held.lease.is_renewed, false)
        {
            self.actions.push(Action::Tell(ticket.clone(), StopReason::Lost));
            self.note(Note::Lost(ticket.clone(), error));
        }
    }

    /// Tells all handlers to stop because the grace period is over.
    pub(super) fn stop_handlers(&mut self) {
        for (ticket, held) in &mut self.held {
            if !std::mem::replace(&mut held.is_stopped, true) {
                self.actions.push(Action::Tell(ticket.clone(), StopReason::Stop));
            }
        }
    }

    /// A handler has returned: its slot is free, its outcome waits for the next exchange.
    pub(super) fn take_returned(&mut self, now_ms: u64, ticket: &Ticket, outcome: Outcome) {
        let Some(held) = self.held.remove(ticket) else { return };
        if !held.lease.is_renewed {
            return;
        }
        // A handler that gave up because of the shutdown releases its job without using an attempt.
        let has_given_up = match &*outcome.without_reason() {
            Outcome::Failed(failure) => failure.kind == FailureKind::System,
            Outcome::Cancelled => !held.is_cancelled,
            Outcome::Succeeded(_) | Outcome::Wait { .. } | Outcome::Snooze(_) | Outcome::Release => false,
        };
        let outcome = match outcome {
            _ if held.is_stopped && has_given_up => Interruption::shut_down().into(),
            // This process was frozen or cut off for a whole lease, so the timeout may not be the job's fault.
            Outcome::Failed(failure) if failure.is_timeout() && now_ms >= held.lease.expires_at_ms() => {
                Interruption::instead_of(EndReason::Interrupted, &failure).into()
            }
            outcome => outcome,
        };
        self.queue_result(ticket.clone(), outcome, held.lease);
    }
}
