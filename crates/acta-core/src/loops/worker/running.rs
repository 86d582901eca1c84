//! The jobs whose handlers run.

use super::heartbeat::Lease;
use super::{Action, Note, StopReason, Ticket, Worker};
use crate::interface::Outcome;
use crate::model::Job;
use crate::rules::conclusion::{RunFacts, StopCause, conclude};
use crate::rules::plan::Plan;
use crate::value::Error;

/// A job whose handler runs.
#[derive(Debug)]
pub(super) struct RunningJob {
    pub(super) lease: Lease,
    pub(super) plan: Plan,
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
        let running = RunningJob { lease, plan: Plan::of(&job), is_cancelled: false, is_stopped: false };
        self.held.insert(Ticket::of(&job), running);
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
        let stop = match &outcome {
            Outcome::Succeeded(_) => return self.queue_result(ticket.clone(), outcome, held.lease),
            Outcome::Cancelled if held.is_cancelled => Some(StopCause::Cancel),
            _ if held.is_stopped => Some(StopCause::Shutdown),
            Outcome::Failed(failure) if failure.is_timeout() => Some(StopCause::Timeout),
            _ => None,
        };
        let facts = RunFacts { stop, lease_lapsed: now_ms >= held.lease.expires_at_ms(), ..RunFacts::under(held.plan) };
        self.queue_result(ticket.clone(), conclude(outcome, &facts), held.lease);
    }
}
