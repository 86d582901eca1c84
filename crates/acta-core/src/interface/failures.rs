//! Reading the open failures of a ledger.

use super::{Found, JobQuery, Store};
use crate::model::{Exception, Job};
use crate::value::{Error, Namespace, Result, State, Timestamp};

/// A job that has failed and is not handled, or whose last attempt failed and that is being retried.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct OpenFailure {
    /// Its queue.
    pub namespace: Namespace,
    /// Its row number, for [`JobQuery::rows`]. Reading the id as well would take 50% longer.
    pub row: u64,
    /// Its state.
    pub state: State,
    /// When it finished, or else when it was last claimed.
    pub at: Option<Timestamp>,
    /// Its latest exception, without the details.
    pub exception: Exception,
}

impl OpenFailure {
    /// Creates an open failure without the exception's details. For use by stores.
    pub fn new(namespace: Namespace, row: u64, (state, at): (State, Option<Timestamp>), exception: Exception) -> Self {
        Self { namespace, row, state, at, exception: Exception { details: None, ..exception } }
    }

    /// A job's exception, if the job is an open failure.
    pub(crate) fn exception_of(job: &Job) -> Option<&Exception> {
        let is_open = !matches!(job.standing.state, State::Waiting | State::Succeeded | State::Cancelled);
        job.detail.exception.as_ref().filter(|_| is_open && job.handled().is_none())
    }
}

/// A page of open failures.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct FailurePage {
    /// The failures, newest job first. A page can be empty even if more pages follow.
    pub failures: Vec<OpenFailure>,
    /// Where the next page begins, if there may be one.
    pub next: Option<u64>,
    /// The errors of queues that cannot be read.
    pub unreadable: Vec<Error>,
}

pub(crate) async fn by_search<S: Store + ?Sized>(
    store: &S,
    queues: &[Namespace],
    after: Option<u64>,
) -> Result<FailurePage> {
    let query = JobQuery { needs_exception: true, ..JobQuery::new() };
    let page = store.search(query.without_payloads().limit(usize::MAX).after(after)).await?;
    let failure = |Found { namespace, job }| {
        let exception = OpenFailure::exception_of(&job).filter(|_| queues.contains(&namespace))?.clone();
        let at = job.standing.finished_at.or(job.standing.claimed_at);
        Some(OpenFailure::new(namespace, job.row, (job.standing.state, at), exception))
    };
    let failures = page.jobs.into_iter().filter_map(failure).collect();
    Ok(FailurePage { failures, next: page.next, unreadable: page.unreadable })
}
