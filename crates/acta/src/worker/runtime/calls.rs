//! Starts the calls of handlers, ends them, and gives up on those that do not stop.

use std::sync::Arc;

use acta_core::interface::Outcome;
use acta_core::loops::worker::{Event, StopReason, Ticket};
use acta_core::model::WORKER_PAUSE;
use acta_core::rules::conclusion::{StopCause, conclude};
use acta_core::rules::plan::Plan;
use acta_core::rules::timeouts::timed_out;
use acta_core::{Error, Span};
use tokio::time::Instant;

use super::{TaskKind, TaskOutput, WorkerLoop};
use crate::handler::batch::log_failure;
use crate::worker::prefetch::Call;
use crate::worker::probe::lock;

impl WorkerLoop {
    /// Starts handlers for claimed jobs, as far as the concurrency allows.
    pub(super) fn start_handlers(&mut self) {
        let now_ms = self.now_ms();
        while self.doubts.is_empty()
            && let Some(call) = self.prefetched.next(self.free_slots(), |ticket| self.worker.has_lease(ticket, now_ms))
        {
            match self.director.clone() {
                Some(director) => self.run_by(director, call.jobs),
                None => self.start_call(call),
            }
        }
        let running = if self.director.is_some() { self.worker.running() } else { self.calls };
        self.registrations.iter().for_each(|registration| registration.set_running(running));
    }

    fn start_call(&mut self, mut call: Call) {
        let (served, timeout, count) = (&self.queues[call.queue], call.timeout(), call.jobs.len());
        let Some(handler) = served.handler_of(&call.jobs[0]) else { unreachable!("only handled jobs wait") };
        handler.restrict(&mut call.jobs);
        let tickets = call.jobs.iter().map(|job| (Ticket::of(job), Plan::of(job))).collect();
        let with_signal = |job| {
            let signal = Arc::clone(self.stop_signal.entry(Ticket::of(&job)).or_default());
            (job, signal)
        };
        let stops_itself = handler.outlasts_timeout;
        let timeout = timeout.filter(|_| !stops_itself);
        let running = handler.call(served.queue.clone(), call.jobs.into_iter().map(with_signal).collect(), timeout);
        let running = self.blocking_guard.guard(running, self.beginning.subscribe());
        let kind = TaskKind::Handler { jobs: tickets, stops_itself };
        let task = self.spawn(kind, async move { TaskOutput::Handled(running.await) });
        self.calls += 1;
        if let Some(timeout) = timeout {
            self.stuck.watch(task, timeout, count);
        }
    }

    pub(super) fn end_call(&mut self, jobs: Vec<(Ticket, Plan)>, outcomes: Vec<Outcome>, events: &mut Vec<Event>) {
        self.calls -= 1;
        self.take_answers(events);
        for ((ticket, _), outcome) in jobs.into_iter().zip(outcomes) {
            if self.stop_signal.remove(&ticket).is_some_and(|signal| signal.completion().is_some()) {
                self.completed.push(ticket.clone());
            }
            self.doubt(&ticket, &outcome);
            events.push(Event::Returned(ticket, outcome));
        }
    }

    /// Ends a call that has panicked, or that has not reacted to its timeout. Only the latter has `frozen`.
    pub(super) fn fail_call(
        &mut self,
        jobs: Vec<(Ticket, Plan)>,
        failure: &Outcome,
        frozen: Option<Span>,
        events: &mut Vec<Event>,
    ) {
        log_failure(jobs.len(), failure);
        let outcome = |(ticket, plan): &(Ticket, Plan)| {
            let mut facts = self.stop_signal.entry(ticket.clone()).or_default().facts(plan.clone());
            facts.stop = frozen.map(|_| StopCause::Timeout).or(facts.stop);
            (facts.frozen, facts.batch) = (frozen, Some(jobs.len()));
            conclude(failure.clone(), &facts)
        };
        let outcomes = jobs.iter().map(outcome).collect();
        self.end_call(jobs, outcomes, events);
    }

    /// Drops the handlers that have not stopped at a shutdown, before their jobs are given back.
    pub(super) fn abort_handlers(&mut self) {
        for (_, (_, task)) in self.task_kinds.extract_if(|_, (kind, _)| matches!(kind, TaskKind::Handler { .. })) {
            task.abort();
        }
    }

    /// Frees the slots of stuck handlers, and reports them. Returns an error if there are too many.
    pub(super) fn check(&mut self, events: &mut Vec<Event>) -> Option<Error> {
        while self.background.try_join_next().is_some() {}
        // A handler that is dropped now may well end, so it is not counted before the next check.
        let (count, overflow) = (self.stuck.count(), self.stuck.overflow(self.concurrency));
        if std::mem::take(&mut self.has_losses) {
            self.watch_lost_calls();
        }
        self.abandon_overdue_calls(events);
        let mut pulse = lock(&self.pulse);
        if count != pulse.stuck || (count > 0 && self.report_at <= Instant::now()) {
            self.report_at = Instant::now() + WORKER_PAUSE.to_std();
            self.background.spawn(self.registrations[0].clone().keep_stuck(count));
        }
        (pulse.at, pulse.stuck) = (std::time::Instant::now(), count);
        overflow
    }

    fn watch_lost_calls(&mut self) {
        for (kind, task) in self.task_kinds.values() {
            if let TaskKind::Handler { jobs, stops_itself: false } = kind
                && jobs.iter().all(|(ticket, _)| self.is_lost(ticket))
            {
                self.stuck.watch_lost(task);
            }
        }
    }

    /// A job that its handler has completed in a transaction has no lease either, but is not lost.
    fn is_lost(&self, ticket: &Ticket) -> bool {
        let signal = self.stop_signal.get(ticket);
        signal.is_some_and(|signal| signal.word() == Some(StopReason::Lost) && signal.completion().is_none())
    }

    fn abandon_overdue_calls(&mut self, events: &mut Vec<Event>) {
        for (task, frozen) in self.stuck.abandon() {
            let Some((TaskKind::Handler { jobs, .. }, _)) = self.task_kinds.remove(&task) else { continue };
            let (namespace, job) = (&self.queues[self.queue_order.home(&jobs[0].0)].queue.namespace, &jobs[0].0.id);
            tracing::error!(%namespace, %job, "the handler has not stopped, so its slot goes to other jobs");
            if jobs.iter().all(|(ticket, _)| self.is_lost(ticket)) {
                let outcomes = vec![Outcome::Release; jobs.len()];
                self.end_call(jobs, outcomes, events);
                continue;
            }
            for (ticket, _) in &jobs {
                self.stop_signal.get(ticket).inspect(|signal| signal.tell(StopReason::Lost));
            }
            self.fail_call(jobs, &timed_out(), Some(frozen), events);
        }
    }
}
