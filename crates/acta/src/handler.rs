//! Runs handlers and converts their results to outcomes.

use std::collections::BTreeMap;
use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;

use acta_core::job::FailureKind;
use acta_core::store::{Failure, Outcome};
use acta_core::worker::StopReason;
use acta_core::{Definition, Error, Json, Name, Result, Span, State};
use serde::Serialize;
use tracing::Instrument as _;

use crate::context::{Context, QueueHandle};
use crate::error::JobError;
use crate::job::{Job, definition_of};
use crate::stop_signal::StopSignal;
use crate::trace_context;

/// The future of one handler invocation.
pub(crate) type Running = Pin<Box<dyn Future<Output = Outcome> + Send>>;

type Run = Arc<dyn Fn(Context) -> Running + Send + Sync>;

/// The handlers of a worker, by the definition's name.
#[derive(Clone, Default)]
pub(crate) struct Handlers {
    by_name: BTreeMap<Name, (Definition, Run)>,
    /// Whether a handler is only told of its timeout, and may finish.
    pub(crate) outlast_timeouts: bool,
}

impl Handlers {
    /// Adds a handler, replacing any handler with the same name.
    pub(crate) fn add<J, T, F>(&mut self, handler: impl Fn(J, Context) -> F + Send + Sync + 'static) -> Result<()>
    where
        J: Job,
        T: Serialize,
        F: Future<Output = Result<T, JobError>> + Send + 'static,
    {
        let definition = definition_of::<J>()?;
        let handler = Arc::new(handler);
        let run = move |context: Context| -> Running {
            let decoded = decode::<J>(&context.job().identity.payload);
            let handler = Arc::clone(&handler);
            match decoded {
                Ok(job) => {
                    let running = handler(job, context);
                    Box::pin(async move { outcome_of(running.await) })
                }
                Err(failure) => Box::pin(std::future::ready(Outcome::Failed(failure))),
            }
        };
        self.by_name.insert(definition.name.clone(), (definition, Arc::new(run)));
        Ok(())
    }

    /// Adds a handler that decodes the payload itself.
    pub(crate) fn add_raw<F>(&mut self, definition: Definition, handler: impl Fn(Context) -> F + Send + Sync + 'static)
    where
        F: Future<Output = Outcome> + Send + 'static,
    {
        let run = move |context: Context| -> Running { Box::pin(handler(context)) };
        self.by_name.insert(definition.name.clone(), (definition, Arc::new(run)));
    }

    /// The names of the jobs that can be run.
    pub(crate) fn names(&self) -> Vec<Name> {
        self.by_name.keys().cloned().collect()
    }

    pub(crate) fn definitions(&self) -> impl Iterator<Item = &Definition> {
        self.by_name.values().map(|(definition, _)| definition)
    }

    /// Creates the future that runs a claimed job. `stop` signals when the handler should stop.
    pub(crate) fn run(&self, queue: QueueHandle, job: acta_core::Job, stop: Arc<StopSignal>) -> Running {
        let handler = job.identity.name.as_ref().and_then(|name| self.by_name.get(name));
        match handler.map(|(_, run)| Arc::clone(run)) {
            // Call the handler inside the future, so that code before its first await also runs in the job's task.
            Some(run) => {
                let identity = &job.identity;
                let span = tracing::info_span!(
                    "job",
                    id = %identity.id,
                    name = identity.name.as_ref().map(tracing::field::display),
                    namespace = %queue.namespace,
                    attempt = job.standing.attempts,
                    traceparent = identity.traceparent.as_ref().map(tracing::field::display),
                );
                let (trace, outlasts) = (identity.traceparent.clone(), self.outlast_timeouts);
                let running = async move {
                    let context = Context::new(queue, job, Arc::clone(&stop));
                    let outcome = within(context.job().standing.timeout(), run(context.clone()), &stop, outlasts).await;
                    match stop.completion() {
                        Some(success) => Box::pin(after_completion(&context, success, outcome)).await,
                        None if context.is_waiting() => Box::pin(context.with_all_waits(outcome)).await,
                        None => outcome,
                    }
                };
                Box::pin(trace_context::within(trace, running.instrument(span)))
            }
            // Not expected: a worker claims only jobs that it has handlers for.
            None => Box::pin(std::future::ready(Outcome::Release)),
        }
    }
}

/// Runs a handler. At its timeout, signals a lost lease and drops the handler, unless `outlasts` is set.
async fn within(timeout: Option<Span>, mut running: Running, stop: &StopSignal, outlasts: bool) -> Outcome {
    let Some(timeout) = timeout else { return running.await };
    if let Ok(outcome) = Box::pin(tokio::time::timeout(timeout.to_std(), &mut running)).await {
        return outcome;
    }
    tracing::warn!(%timeout, "the handler has timed out");
    stop.tell(StopReason::Lost);
    if outlasts {
        running.await;
    }
    acta_core::internal::timed_out()
}

/// The outcome of a handler that has written `success` in its own transaction. The worker may only repeat that success,
/// so a job whose transaction did not commit fails. If the job cannot be read, the ledger refuses a wrong failure.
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
fn decode<J: Job>(payload: &Json) -> Result<J, Failure> {
    let mut text = serde_json::Deserializer::from_str(payload.as_str());
    serde_path_to_error::deserialize(&mut text).map_err(|error| {
        let (path, why) = (error.path(), error.inner());
        let message = format!("the payload is not a valid {}: at {path}: {why}", std::any::type_name::<J>());
        Failure { code: Some("undecodable".into()), ..Failure::new(FailureKind::Business, message) }
    })
}

/// Converts a handler's result. A value that serialises to `null`, such as `()` or `None`, stores no output.
fn outcome_of<T: Serialize>(result: Result<T, JobError>) -> Outcome {
    let written = match result {
        Ok(output) => serde_json::to_string(&output).map_err(JobError::from),
        Err(error) => Err(error),
    };
    match written {
        Ok(text) if text == "null" => Outcome::Succeeded(None),
        Ok(text) => match Json::new(text) {
            Ok(output) => Outcome::Succeeded(Some(output)),
            Err(fault) => Outcome::Failed(Failure {
                code: Some("output".into()),
                ..Failure::new(
                    FailureKind::System,
                    format!("the handler succeeded, but its output cannot be stored: {fault}"),
                )
            }),
        },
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
