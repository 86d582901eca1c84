//! What a claim tells its worker to do with a job.

use serde::{Deserialize, Serialize};

use crate::model::{APART_AFTER, EndReason, Exception, FailureKind, Job, Span};

/// Each failed call divides the size of its jobs' batches by this.
const SPLIT: u32 = 4;

/// After this many interruptions, a job is [`Plan::often_interrupted`].
const OFTEN: u32 = 3;

/// A typed job whose payload its workers refuse waits for a newer worker until it is this old,
const DEPLOY_MS: i64 = 3_600_000;
/// and until it has been given back this often, which leaves several minutes for its alert.
const DEPLOY_CLAIMS: u32 = 10;

/// The code with which Rust fails a job whose result the ledger cannot store.
pub const UNSTORABLE: &str = "output";
/// Those of the Python and TypeScript clients. Their handlers may use Rust's code for failures of their own.
const UNSTORABLE_IN_CLIENTS: [&str; 2] = ["invalid-outcome", "ActaError"];

/// How to run a claimed job. A robot that settles with `facts` sends it back unchanged.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[non_exhaustive]
#[expect(clippy::struct_excessive_bools, reason = "independent fields of the JSON")]
pub struct Plan {
    /// The job may be what crashes its workers. Put it in no batch, and claim from no other queue while it runs, or
    /// until its `aloneUntil`.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub alone: bool,
    /// Divide the size of the job's batch by this, because earlier ones have failed.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub batch_divisor: Option<u32>,
    /// Do not run the job, but fail it with this. Its work is done, and its result could not be stored.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub refusal: Option<Box<Exception>>,
    /// The job is not retryable. Set it yourself if your handler allows one attempt, and the job has more and is not `typed`.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub once: bool,
    /// The length of the attempt's timeout.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub timeout: Option<Span>,
    /// How much of that had passed before the claim reached its worker, because a response was lost.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub late: Option<Span>,
    /// The producer's type has accepted the payload, and the job may still wait for a worker that does so too.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub typed: bool,
    /// An earlier claim has ended as `interrupted`.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub was_interrupted: bool,
    /// The job must not use up its free runs on a neighbour that keeps blocking the event loop. If that happens again,
    /// let its lease expire instead of giving it back, so that it soon runs alone.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub often_interrupted: bool,
    /// The job has a stream. Write an empty batch 1 to it before you save anything, which discards the void events.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub has_stream: bool,
}

impl Plan {
    /// The plan for a job that has just been claimed.
    pub fn of(job: &Job) -> Self {
        Self::with_unstorable(job, &[UNSTORABLE])
    }

    /// The plan for a job that was claimed over HTTP.
    pub fn for_client(job: &Job) -> Self {
        Self::with_unstorable(job, &UNSTORABLE_IN_CLIENTS)
    }

    fn with_unstorable(job: &Job, codes: &[&str]) -> Self {
        let (state, interruptions) = (&job.standing, job.identity.interruptions());
        let failed_calls = interruptions.count(EndReason::BatchFailed);
        // A job queue retries even business failures.
        let refusal = job.detail.exception.as_ref().filter(|last| state.attempts > 1 && is_unstorable(last, codes));
        // A repeated claim renews the lease.
        let late_ms = state.heard_at().zip(state.claimed_at).map(|(renewed, claimed)| renewed.since_ms(claimed));
        Self {
            alone: state.lost_leases >= APART_AFTER,
            batch_divisor: (failed_calls > 0).then(|| SPLIT.saturating_pow(failed_calls)),
            refusal: refusal.cloned().map(Box::new),
            once: !state.retryable,
            timeout: state.timeout(),
            late: late_ms.filter(|millis| *millis > 0 && state.timeout_at().is_some()).map(Span::from_millis),
            typed: job.identity.attributes.typed && may_await_deploy(job),
            was_interrupted: interruptions.count(EndReason::Interrupted) > 0,
            often_interrupted: interruptions.count(EndReason::Interrupted) >= OFTEN,
            has_stream: job.identity.stream_root().is_some(),
        }
    }

    /// Whether the job needs nothing special.
    pub fn is_ordinary(&self) -> bool {
        *self == Self::default()
    }

    /// The size of the largest batch that the job may be in, if its handler takes `size` jobs.
    pub fn batch_size(&self, size: usize) -> usize {
        if self.alone { 1 } else { (size / self.batch_divisor.unwrap_or(1) as usize).max(1) }
    }
}

fn may_await_deploy(job: &Job) -> bool {
    job.standing.claimed_at < Some(job.identity.created_at.plus_ms(DEPLOY_MS))
        || job.identity.interruptions().count(EndReason::NotStarted) < DEPLOY_CLAIMS
}

fn is_unstorable(exception: &Exception, codes: &[&str]) -> bool {
    exception.kind == FailureKind::Business && exception.code.as_deref().is_some_and(|code| codes.contains(&code))
}
