//! Handlers that take several jobs in one call.
//!
//! If a call fails as a whole, nobody knows which job is bad. Its jobs are then given back, and each such failure
//! makes their batches smaller, until the bad one fails alone.

use std::future::Future;
use std::sync::Arc;
use std::time::Duration;

use acta_core::interface::Outcome;
use acta_core::{Error, Result};
use serde::Serialize;

use super::{Handler, Run, decode, outcome_of};
use crate::enqueue::job::definition_of;
use crate::{Context, Job, JobError, NextBatch};

const MAX_SIZE: usize = 1_000;
const MAX_WAIT: Duration = Duration::from_hours(24);

pub(crate) type RunBatch = Arc<dyn Fn(Vec<Context>) -> NextBatch + Send + Sync>;

/// How many jobs a call takes, and how long it waits for them.
#[derive(Clone, Copy)]
pub(crate) struct Batching {
    pub(crate) size: usize,
    pub(crate) wait: Duration,
}

pub(crate) fn handler<J, T, F>(
    batching: Batching,
    handler: impl Fn(Vec<(J, Context)>) -> F + Send + Sync + 'static,
) -> Result<Handler>
where
    J: Job,
    T: Serialize,
    F: Future<Output = Result<Vec<Result<T, JobError>>, JobError>> + Send + 'static,
{
    if !(1..=MAX_SIZE).contains(&batching.size) {
        return Err(Error::invalid(
            "batch size",
            &batching.size.to_string(),
            format!("is not between 1 and {MAX_SIZE}"),
        ));
    }
    if batching.wait > MAX_WAIT {
        return Err(Error::invalid("batch wait", &format!("{:?}", batching.wait), "is more than a day"));
    }
    let handler = Arc::new(handler);
    let run: RunBatch = Arc::new(move |contexts| {
        let handler = Arc::clone(&handler);
        Box::pin(async move {
            // A job whose payload cannot be decoded fails by itself, and the handler does not see it.
            let (mut jobs, mut failures) = (Vec::new(), Vec::new());
            for context in contexts {
                let decoded = decode::<J>(&context);
                failures.push(decoded.map(|job| jobs.push((job, context))).err());
            }
            let count = jobs.len();
            let results = if count > 0 { handler(jobs).await.map_err(JobError::into_outcome)? } else { Vec::new() };
            let mut results = one_each(results, count)?.into_iter().map(outcome_of);
            Ok(failures
                .into_iter()
                .filter_map(|failure| failure.map(Outcome::Failed).or_else(|| results.next()))
                .collect())
        })
    });
    Ok(Handler { definition: definition_of::<J>()?, run: Run::Batch(batching, run), outlasts_timeout: false })
}

fn one_each<T>(results: Vec<T>, jobs: usize) -> Result<Vec<T>, Outcome> {
    if results.len() == jobs {
        return Ok(results);
    }
    let message =
        format!("the batch handler returned {} results for {jobs} jobs; return one for each, in order", results.len());
    Err(JobError::system(message).into_outcome())
}

/// Each job's outcome, from the result of their call.
pub(crate) fn outcomes(contexts: &[Context], result: Result<Vec<Outcome>, Outcome>) -> Vec<Outcome> {
    let jobs = contexts.len();
    result.and_then(|outcomes| one_each(outcomes, jobs)).unwrap_or_else(|whole| {
        log_failure(jobs, &whole);
        let is_durable_wait = contexts.iter().any(Context::is_waiting);
        let outcome = |context: &Context| match &whole {
            Outcome::Failed(_) => context.excuse(&whole, Some(jobs)).unwrap_or_else(|| whole.clone()),
            _ if is_durable_wait && !context.is_waiting() => Outcome::Release,
            _ => whole.clone(),
        };
        contexts.iter().map(outcome).collect()
    })
}

/// Logs the failure of a whole call.
pub(crate) fn log_failure(jobs: usize, whole: &Outcome) {
    if let (Outcome::Failed(failure), 2..) = (whole, jobs) {
        tracing::warn!(jobs, error = failure.message, "a batch has failed; its jobs run again in smaller ones");
    }
}
