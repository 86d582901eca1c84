//! The worker's job handler, which runs one process per job.

use acta::{Context, Ticket};
use acta_core::interface::{Failure, Interruption, Outcome};
use acta_core::model::{EndReason, FailureKind};
use acta_core::rules::conclusion::{FailureOrigin, RunFacts, conclude};
use acta_core::rules::plan::Plan;
use acta_core::{Job, Label, Span};
use anyhow::Result;
use tokio::sync::mpsc;
use tokio_util::sync::CancellationToken;

use super::reporter::Notice;
use crate::jobdef::Jobdef;
use crate::robot::{Order, Orders, Scratch, Stop, Work, Worked, outcome_after_stop};

/// State shared by a worker's handlers.
pub(super) struct Runner {
    pub(super) robot: Label,
    pub(super) ledger: acta::Ledger,
    /// Set when all processes must be killed.
    pub(super) kill: CancellationToken,
    pub(super) news: mpsc::UnboundedSender<Notice>,
}

impl Runner {
    /// Runs one claimed job.
    pub(super) async fn work(&self, jobdef: &Jobdef, context: Context) -> Outcome {
        let job = context.job();
        let ticket = Ticket::of(job);
        let (attempt, of) = (job.standing.attempts, job.standing.max_attempts);
        self.emit(Notice::Began {
            ticket: ticket.clone(),
            name: jobdef.name.clone(),
            attempt,
            lost: attempt - job.shown_attempts(),
            of,
        });
        let _returning = Returning { runner: self, ticket: ticket.clone() };
        self.attempt(jobdef, &context).await.unwrap_or_else(|error| {
            // A local error costs no attempt: the job may succeed on another machine.
            self.emit(Notice::Warning(format!("{}: {error:#}; postponed", ticket.id)));
            Interruption::new(EndReason::NotStarted, format!("{error:#}")).into()
        })
    }

    async fn attempt(&self, jobdef: &Jobdef, context: &Context) -> Result<Outcome> {
        let jobdef = &*jobdef.current().inspect_err(|error| self.emit(Notice::Outdated(format!("{error:#}"))))?;
        if let Some(failure) = without_retry(jobdef, context.job()) {
            return Ok(Outcome::Failed(failure));
        }
        let (job, scratch) = (context.job(), Scratch::create()?);
        let mut orders =
            Orders::default().with(Order::for_job(context)).after(self.kill.cancelled(), Order::Kill(Stop::ShutDown));
        tokio::select! {
            biased;
            Order::Stop(stop) | Order::Kill(stop) = orders.next() => return Ok(outcome_after_stop(job, &stop, false)),
            result = context.started() => match result {
                // The ledger also rejects this `Release` outcome, and the worker reports that.
                Err(error) if !error.is_unavailable() => return Ok(Outcome::Release),
                result => result?,
            },
        }
        let work = Work { jobdef, namespace: context.namespace(), robot: &self.robot, ledger: &self.ledger };
        Ok(match work.run(job, scratch, &mut orders, None).await? {
            Worked::Ended(Outcome::Failed(failure)) if failure.kind == FailureKind::System && jobdef.is_removed() => {
                let message = format!("its release was removed while it ran: {}", failure.message);
                let mut facts = RunFacts::under(Plan::of(job));
                facts.origin = Some(FailureOrigin::Worker);
                conclude(Outcome::Failed(Failure::new(FailureKind::System, message)), &facts)
            }
            // Another machine may have the program, or a deploy may be replacing it.
            Worked::Ended(Outcome::Failed(failure)) if failure.code.as_deref() == Some("not-started") => {
                anyhow::bail!(failure.message)
            }
            Worked::Ended(outcome) => outcome,
            Worked::Stopped(stop) => outcome_after_stop(job, &stop, true),
        })
    }

    fn emit(&self, news: Notice) {
        // The receiver is gone once the worker has stopped.
        let _ = self.news.send(news);
    }
}

/// A job without a name gets its queue's number of attempts, which may exceed the jobdef's. Each extra attempt repeats
/// the last failure, and runs nothing.
fn without_retry(jobdef: &Jobdef, job: &Job) -> Option<Failure> {
    let is_spent =
        job.identity.name.is_none() && jobdef.stated_attempts().is_some_and(|most| job.standing.attempts > most);
    let exception = job.detail.exception.as_ref().filter(|_| is_spent)?.clone();
    Some(Failure { retry_after: Some(Span::from_millis(0)), ..exception.into() })
}

/// Reports the end of a handler, even if the worker drops the handler.
struct Returning<'a> {
    runner: &'a Runner,
    ticket: Ticket,
}

impl Drop for Returning<'_> {
    fn drop(&mut self) {
        self.runner.emit(Notice::Returned(self.ticket.clone()));
    }
}
