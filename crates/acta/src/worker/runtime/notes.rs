//! Passes the state machine's notes to the log and to the worker's listener.

use acta_core::interface::Outcome;
use acta_core::loops::worker::{Event, Note};
use acta_core::{Namespace, State};

use super::WorkerLoop;
use crate::maintenance::admission;

impl WorkerLoop {
    pub(super) fn take_note(&mut self, note: &Note, events: &mut Vec<Event>) {
        let mut queue = 0;
        if let Note::Settled(ticket, ..) | Note::Dropped(ticket, ..) | Note::Lost(ticket, _) | Note::Abandoned(ticket) =
            note
        {
            queue = self.queue_order.home(ticket);
            self.doubts.settle(ticket, queue);
            if matches!(note, Note::Abandoned(_)) {
                self.abort_handlers();
            } else {
                events.extend(self.queue_order.forget(ticket).then_some(Event::Changed));
            }
        }
        if let Some(director) = &self.director {
            return director.note(note);
        }
        match note {
            Note::Failing(error, _) if admission::is_refusal(error) => admission::notice(&self.ledger, error),
            Note::Lost(ticket, _)
                if self.completed.contains(ticket)
                    || self.stop_signal.get(ticket).is_some_and(|signal| signal.completion().is_some()) => {}
            _ => {
                log(&self.queues[queue].queue.namespace, note);
                self.listener.iter().for_each(|listener| listener(note));
            }
        }
    }
}

fn log(namespace: &Namespace, note: &Note) {
    match note {
        Note::Settled(ticket, Outcome::Failed(failure), answer) if answer.state == State::Failed => {
            let (error, code) = (&failure.message, &failure.code);
            tracing::error!(%namespace, job = %ticket.id, error, code, "the job has failed for good");
        }
        Note::Settled(ticket, Outcome::Failed(failure), answer) if !answer.state.is_final() => {
            tracing::warn!(%namespace, job = %ticket.id, error = failure.message, "an attempt has failed; it will be retried");
        }
        // Normal completions are counted in metrics but not logged.
        Note::Settled(..) => {}
        // The timeout or a lost lease is already recorded.
        Note::Dropped(_, Outcome::Failed(failure), fault) if fault.is_lease_lost() && failure.is_timeout() => {}
        Note::Lost(ticket, fault) => {
            tracing::warn!(%namespace, job = %ticket.id, fence = ticket.fence, %fault, "lease lost while running");
        }
        Note::Dropped(ticket, outcome, fault) => {
            tracing::error!(
                %namespace, job = %ticket.id, fence = ticket.fence, ?outcome, %fault,
                "a result could not be settled and is dropped"
            );
            metrics::counter!("acta_results_dropped_total", &crate::observed::labels(namespace)).increment(1);
        }
        Note::Failing(fault, again_in_ms) => {
            tracing::warn!(%namespace, %fault, again_in_ms, "the ledger is unavailable; retrying");
        }
        Note::Recovered => tracing::info!(%namespace, "the ledger is available again"),
        Note::Abandoned(ticket) => {
            tracing::warn!(%namespace, job = %ticket.id, "the handler did not stop in time, so its job is given back");
        }
    }
}
