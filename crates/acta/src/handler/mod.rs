//! Runs handlers and converts their results to outcomes.

pub(crate) mod batch;

use std::future::Future;
use std::sync::Arc;
use std::time::Duration;

use acta_core::interface::{Failure, Interruption, Outcome};
use acta_core::model::{EndReason, FailureKind};
use acta_core::rules::plan::Plan;
use acta_core::{Definition, Error, Json, Result, State, StoreExt as _};
use serde::Serialize;

use crate::context::polls;
use crate::context::stop_signal::StopSignal;
use crate::context::{Context, QueueHandle};
use crate::encryption::misfit;
use crate::enqueue::job::{Job, definition_of};
use crate::error::{JobError, unstorable};
use crate::freezes::measuring_lost_time;
use crate::handler::batch::{Batching, RunBatch};
use crate::middleware::{Middleware as _, Next};

/// The handler of one job name.
#[derive(Clone)]
pub(crate) struct Handler {
    pub(crate) definition: Definition,
    pub(crate) run: Run,
    /// Whether the handler enforces its own timeout.
    pub(crate) outlasts_timeout: bool,
}

#[derive(Clone)]
pub(crate) enum Run {
    One(Arc<dyn Fn(Context) -> Next + Send + Sync>),
    Batch(Batching, RunBatch),
}

impl Handler {
    pub(crate) fn typed<J, T, F>(handler: impl Fn(J, Context) -> F + Send + Sync + 'static) -> Result<Self>
    where
        J: Job,
        T: Serialize,
        F: Future<Output = Result<T, JobError>> + Send + 'static,
    {
        Ok(Self::raw(definition_of::<J>()?, move |context: Context| {
            let running = decode::<J>(&context).map(|job| handler(job, context));
            async move {
                match running {
                    Ok(running) => outcome_of(running.await),
                    Err(failure) => Outcome::Failed(failure),
                }
            }
        }))
    }

    /// A handler that decodes the payload itself.
    pub(crate) fn raw<F>(definition: Definition, handler: impl Fn(Context) -> F + Send + Sync + 'static) -> Self
    where
        F: Future<Output = Outcome> + Send + 'static,
    {
        let handler = Arc::new(handler);
        let run = move |context: Context| -> Next {
            let handler = Arc::clone(&handler);
            // Call the handler inside the future, so that code before its first await also runs inside the middleware.
            Box::pin(async move { handler(context).await })
        };
        Self { definition, run: Run::One(Arc::new(run)), outlasts_timeout: false }
    }

    pub(crate) fn batching(&self) -> Option<Batching> {
        if let Run::Batch(batching, _) = self.run { Some(batching) } else { None }
    }

    /// Keeps jobs from being retried if the definition forbids that. One that was added by name before the definition
    /// was registered has its queue's attempts.
    pub(crate) fn restrict(&self, jobs: &mut [acta_core::Job]) {
        if self.definition.max_attempts == Some(1) || self.definition.retryable == Some(false) {
            for job in jobs.iter_mut().filter(|job| job.standing.max_attempts > 1 && !job.identity.attributes.typed) {
                job.standing.retryable = false;
            }
        }
    }

    /// Creates the future that runs claimed jobs for at most `timeout`. Only a batch handler gets more than one.
    pub(crate) fn call(
        &self,
        queue: QueueHandle,
        jobs: Vec<(acta_core::Job, Arc<StopSignal>)>,
        timeout: Option<Duration>,
    ) -> Next<Vec<Outcome>> {
        let run = self.run.clone();
        Box::pin(async move {
            let contexts: Vec<_> = jobs.into_iter().map(|(job, stop)| Context::new(queue.clone(), job, stop)).collect();
            let stack = &queue.ledger.stack;
            let mut outcomes = match run {
                Run::One(run) => {
                    let running = stack.handle(&contexts[0], Box::pin(polls::watch(run(contexts[0].clone()))));
                    vec![within(timeout, running, &contexts).await.unwrap_or_else(|timed_out| timed_out)]
                }
                Run::Batch(_, run) => {
                    let running = stack.handle_batch(&contexts, Box::pin(polls::watch(run(contexts.clone()))));
                    batch::outcomes(&contexts, within(timeout, running, &contexts).await.flatten())
                }
            };
            let held = contexts.iter().find_map(Context::held_until);
            for (context, outcome) in contexts.iter().zip(&mut outcomes) {
                context.end_journal(outcome).await;
                if let Some(success) = context.stop_signal().completion() {
                    *outcome = Box::pin(after_completion(context, success, outcome.clone())).await;
                } else if let Some(undecrypted) = context.undecrypted() {
                    *outcome = undecrypted;
                } else if let Some(excused) = context.excuse(outcome, None) {
                    *outcome = excused;
                } else if context.is_waiting() {
                    *outcome = context.with_all_waits(outcome.clone());
                } else if let Some(until) = held.filter(|until| *outcome == Outcome::Snooze(*until)) {
                    *outcome = Interruption::new(EndReason::Held, "the handler has held a limit").until(until).into();
                }
                stack.encryption.encrypt_outcome(context.id(), outcome);
            }
            outcomes
        })
    }
}

/// Runs a handler. At its timeout, signals a lost lease and drops the handler.
async fn within<T: 'static>(timeout: Option<Duration>, mut running: Next<T>, jobs: &[Context]) -> Result<T, Outcome> {
    for job in jobs.iter().filter(|job| job.job().identity.stream_root().is_some()) {
        let job = job.clone();
        running = Box::pin(async move {
            job.reopen_stream().await;
            running.await
        });
    }
    let Some(timeout) = timeout else { return Ok(running.await) };
    let (ended, lost_time) = Box::pin(measuring_lost_time(tokio::time::timeout(timeout, &mut running))).await;
    if let Ok(result) = ended {
        return Ok(result);
    }
    tracing::warn!(job = %jobs[0].id(), timeout = %acta_core::Span::of(timeout), "the handler has timed out");
    for job in jobs {
        job.time_out(lost_time);
    }
    Err(acta_core::rules::timeouts::timed_out())
}

/// The outcome of a handler that has written `success` in its own transaction. The worker reports that success only if
/// the transaction committed; otherwise the attempt fails. If the job cannot be read, the worker reports a failure,
/// which the ledger refuses if the job has in fact succeeded.
async fn after_completion(context: &Context, success: Outcome, returned: Outcome) -> Outcome {
    let found = context.queue().store.job(context.id().clone()).await;
    match returned {
        _ if found.is_ok_and(|found| found.job.standing.state == State::Succeeded) => success,
        Outcome::Succeeded(_) => {
            let message = "the handler completed the job in a transaction, but did not commit it";
            Outcome::Failed(Failure { code: Some("uncommitted".into()), ..Failure::new(FailureKind::System, message) })
        }
        other => other,
    }
}

/// Decodes the payload. A retry cannot fix invalid input, so an error is a business failure.
pub(crate) fn decode<J: Job>(context: &Context) -> Result<J, Failure> {
    if let Some(refusal) = Plan::of(context.job()).refusal {
        return Err((*refusal).into());
    }
    let mut text = serde_json::Deserializer::from_str(context.job().identity.payload.as_str());
    serde_path_to_error::deserialize(&mut text).map_err(|error| {
        context.refuse_payload();
        let (path, why) = (error.path(), misfit(error.inner(), context.encryption().has_keys()));
        let message = format!("the payload is not a valid {}: at {path}: {why}", std::any::type_name::<J>());
        Failure { code: Some("undecodable".into()), ..Failure::new(FailureKind::Business, message) }
    })
}

/// Converts a handler's result. A value that serialises to `null`, such as `()` or `None`, stores no output.
pub(crate) fn outcome_of<T: Serialize>(result: Result<T, JobError>) -> Outcome {
    match result.map(|output| serde_json::to_string(&output)) {
        Ok(Ok(text)) if text == "null" => Outcome::Succeeded(None),
        Ok(Ok(text)) => {
            Json::new(text).map_or_else(|error| unstorable(&error), |output| Outcome::Succeeded(Some(output)))
        }
        Ok(Err(error)) => unstorable(&error),
        Err(error) => error.into_outcome(),
    }
}

/// The outcome of a handler that panicked or was aborted.
pub(crate) fn panicked(panic: tokio::task::JoinError) -> Outcome {
    let message = match panic.try_into_panic() {
        Ok(cause) => {
            let text = cause.downcast_ref::<&str>().map(ToString::to_string);
            let text = text.or_else(|| cause.downcast_ref::<String>().cloned());
            format!("the handler panicked: {}", text.unwrap_or_else(|| "no panic message".into()))
        }
        Err(_) => "the handler was aborted".into(),
    };
    Outcome::Failed(Failure { code: Some("panic".into()), ..Failure::new(FailureKind::System, message) })
}

/// The error for a ledger call whose task panicked or was aborted.
pub(crate) fn died(task: &tokio::task::JoinError) -> Error {
    Error::Unavailable { place: "the ledger".into(), why: format!("the call's task failed: {task}") }
}
