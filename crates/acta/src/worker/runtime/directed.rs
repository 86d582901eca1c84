//! What the loop leaves to a [`Director`]: the claim, and the call for its jobs.

use std::sync::Arc;

use acta_core::Job;
use acta_core::interface::Outcome;
use acta_core::loops::worker::{Event, Exchanged, Settings, Ticket, Worker};
use acta_core::rules::plan::Plan;

use super::{TaskKind, TaskOutput, WorkerLoop};
use crate::Context;
use crate::ops::ClaimRequest;
use crate::worker::blocking::BlockingGuard;
use crate::worker::directed::{Answers, DirectedWorker, Director};
use crate::worker::exchange::Tried;

impl WorkerLoop {
    pub(crate) fn directed_by(self, director: Arc<dyn Director>, options: &DirectedWorker, settings: Settings) -> Self {
        let registration = options.is_listed.then(|| self.registrations[0].clone());
        Self {
            director: Some(director),
            registrations: registration.into_iter().collect(),
            worker: Worker::new(settings),
            concurrency: 1,
            lease: options.lease,
            blocking_guard: BlockingGuard::default(),
            ..self
        }
    }

    pub(super) fn claim_by(&mut self, director: Arc<dyn Director>, number: u64) {
        let mut request = ClaimRequest::new(self.robot.clone()).reporting_timeouts(true);
        request.holder = Some(self.id);
        self.spawn(TaskKind::Exchange(number), async move {
            let answer = director.claim(request).await.map(|claimed| Exchanged {
                settled: Vec::new(),
                claimed,
                next_in_ms: None,
            });
            TaskOutput::Exchanged(Event::Exchanged { number, answer }, Tried::default())
        });
    }

    pub(super) fn run_by(&mut self, director: Arc<dyn Director>, jobs: Vec<Job>) {
        let tickets = jobs.iter().map(|job| (Ticket::of(job), Plan::of(job))).collect();
        let with_signal = |job| {
            let signal = Arc::clone(self.stop_signal.entry(Ticket::of(&job)).or_default());
            Context::new(self.queues[0].queue.clone(), job, signal)
        };
        let jobs: Vec<_> = jobs.into_iter().map(with_signal).collect();
        let answers = Answers::new(&jobs, self.answers.0.clone());
        self.calls += 1;
        self.spawn(TaskKind::Handler { jobs: tickets, stops_itself: true }, async move {
            director.run(&jobs, &answers).await;
            // The state machine ignores this for a job that has had its answer.
            TaskOutput::Handled(vec![Outcome::Release; jobs.len()])
        });
    }

    /// A director's call may go on after its last answer, as a processor does that logs out at its end.
    pub(super) async fn await_director(&mut self) {
        let is_call = |(kind, _): &(TaskKind, _)| matches!(kind, TaskKind::Handler { .. });
        while self.director.is_some()
            && self.task_kinds.values().any(is_call)
            && let Some(output) = self.tasks.join_next_with_id().await
        {
            self.take(output, &mut Vec::new());
        }
    }

    pub(super) fn take_answers(&mut self, events: &mut Vec<Event>) {
        if self.director.is_some() {
            events.extend(std::iter::from_fn(|| self.answers.1.try_recv().ok()));
        }
    }
}
