//! Long polls.

mod attempts;
mod waiting;

use std::time::Duration;

use acta::ops::{ClaimRequest, JobView};
use acta_core::interface::{ClaimOutcome, EmptyClaim, Settlement};
use acta_core::{Namespace, Span};
use tokio::time::sleep;

use self::attempts::{Exchanged, Poll, exchange};
use crate::app::App;
use crate::auth::Caller;
use crate::poll_state::Empty;
use crate::problem::Problem;

const MAX_WAIT: Duration = Duration::from_mins(1);
/// Validates the `wait` of a request.
pub(crate) fn checked_wait(wait: Option<Span>) -> Result<Duration, Problem> {
    Some(wait.map_or_default(Span::to_std))
        .filter(|wait| *wait <= MAX_WAIT)
        .ok_or_else(|| Problem::invalid("wait", format!("wait may be at most {}s", MAX_WAIT.as_secs())))
}

/// Returns the job once it has finished or its version differs from `seen`, or else after `wait`.
pub(crate) async fn follow(
    app: &App,
    caller: &Caller,
    mut job: JobView,
    seen: Option<&str>,
    wait: Duration,
) -> Result<JobView, Problem> {
    let is_news = |job: &JobView| job.state().is_final() || seen.is_some_and(|seen| seen != job.version());
    if wait.is_zero() || is_news(&job) {
        return Ok(job);
    }
    let (_permit, mut following) = (app.admit_following()?, app.ledger.jobs().follow(job.id()));
    let mut over = std::pin::pin!(app.config.shutdown.run_until_cancelled(sleep(wait)));
    while !is_news(&job) {
        tokio::select! {
            _ = &mut over => break,
            next = following.next() => job = next?.unwrap_or(job),
        }
    }
    caller.check_current(app).await?;
    caller.require_job(&job).map(|()| job)
}

/// How long a poll waits, and what it says about queues without jobs.
#[derive(Clone, Copy)]
pub(crate) struct Terms {
    pub(crate) wait: Duration,
    pub(crate) wants_reasons: bool,
    /// Another poll follows this one. So it may end early, and needs only the reasons that may call for a warning.
    pub(crate) keeps_polling: bool,
}

/// The index and the jobs of a claim, or else the indexes of the queues that are explained, with their reasons.
type Answer = Result<(usize, ClaimOutcome), Vec<(usize, Option<EmptyClaim>)>>;

/// Claims from the first of these queues that has jobs, and waits for one if the terms say so.
pub(crate) async fn claim(
    app: &App,
    caller: &Caller,
    asked: &[(Namespace, ClaimRequest)],
    terms: Terms,
) -> Result<Answer, Problem> {
    let (poll, is_single) = (Poll::new(app, caller, asked), asked.len() == 1);
    let attempt = if terms.wait.is_zero() {
        poll.once(terms.wants_reasons && is_single).await?
    } else {
        waiting::wait_for_jobs(&poll, terms).await?
    };
    let empties = match attempt {
        Ok(claimed) => return Ok(Ok(claimed)),
        Err(empties) => empties,
    };
    let is_wanted = |empty: &Empty| terms.wants_reasons && (!terms.keeps_polling || empty.may_call_for_warning());
    let wanted: Vec<_> = (0..asked.len()).filter(|index| is_wanted(&empties[*index])).collect();
    // Only a claim gives a reason. That of a single queue is recent, and another claim might take a job after all.
    let is_known = |index: &usize| (is_single || terms.keeps_polling) && matches!(empties[*index], Empty::Claimed(_));
    let unknown = wanted.iter().copied().filter(|index| !is_known(index)).collect();
    let explained = poll.claim_in(unknown, None, empties, true).await?;
    Ok(explained.map_err(|empties| wanted.into_iter().map(|index| (index, empties[index].reason())).collect()))
}

/// Settles and claims in one write.
pub(crate) async fn settle_and_claim(
    app: &App,
    caller: &Caller,
    queue: &Namespace,
    settlements: Vec<Settlement>,
    claim: &ClaimRequest,
) -> Result<Exchanged, Problem> {
    Ok(exchange(app, caller, queue, settlements, claim, false).await??)
}
