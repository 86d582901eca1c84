//! The external representation of a job.

use serde::Serialize;

use crate::model::{DEFAULT_PRIORITY, Exception, Job, Span};
use crate::value::{Family, JobId, Json, Label, Name, Namespace, State, Timestamp, Traceparent};

/// A job as JSON. Keys are camel case, the queue contract's fields come first in their specified order, and fields
/// without a value are omitted.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct Item {
    /// The public id.
    pub id: JobId,
    /// The queue name, for job queues and transaction queues.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub queue: Option<Name>,
    /// The namespace name, for plain namespaces.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub namespace: Option<Name>,
    /// The name of the state in this kind of queue.
    pub status: &'static str,
    /// The job's input, preserved byte for byte.
    pub payload: Json,
    /// Number of claims counted towards the attempt limit.
    pub attempts: u32,
    /// The attempt limit.
    pub max_attempts: u32,
    /// Whether a failed attempt may be retried.
    pub retryable: bool,
    /// The worker that last claimed the job. Kept after a requeue.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub claimed_by: Option<Label>,
    /// When the job was last claimed. Kept after a requeue.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub claimed_at: Option<Timestamp>,
    /// When the job was enqueued.
    pub created_at: Timestamp,
    /// The exact state, if `status` is ambiguous.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub state: Option<State>,
    /// The name of the job definition.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub name: Option<Name>,
    /// The lane.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub lane: Option<Label>,
    /// The priority, unless it is the default.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub priority: Option<u8>,
    /// The earliest time at which the job can be claimed.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub run_at: Option<Timestamp>,
    /// The deadline for the first claim, after which the job expires.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub expires_at: Option<Timestamp>,
    /// The requested lease duration.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub lease: Option<Span>,
    /// When the current lease expires.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub lease_expires_at: Option<Timestamp>,
    /// The fencing token: the total number of claims. Omitted if zero.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub fence: Option<u64>,
    /// Number of consecutive lost leases. Omitted if zero.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub lost_leases: Option<u32>,
    /// The business key.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub key: Option<Label>,
    /// The deduplication key.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub dedup_key: Option<Label>,
    /// The job's W3C trace context.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub traceparent: Option<Traceparent>,
    /// `true` while the job is paused.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub paused: Option<bool>,
    /// `true` while a cancellation request is pending.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub cancel_requested: Option<bool>,
    /// The signal that the job waits for.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub wait: Option<Wait>,
    /// The worker's latest progress message.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub progress: Option<String>,
    /// When the worker reported that it started.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub started_at: Option<Timestamp>,
    /// When the job finished.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub finished_at: Option<Timestamp>,
    /// The job's result.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub output: Option<Json>,
    /// The most recent failure.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub exception: Option<Exception>,
}

/// A job's wait for a signal.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct Wait {
    /// The signal's name.
    pub signal: Name,
    /// The deadline, if any.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub until: Option<Timestamp>,
}

impl Item {
    /// Builds the external representation of `job`.
    pub fn new(namespace: &Namespace, job: &Job) -> Self {
        let Job { identity, standing: job_state, detail, .. } = job;
        let family = namespace.family();
        let plain = family == Family::Plain;
        let waiting = job_state.state == State::Waiting;
        Self {
            id: identity.id.clone(),
            queue: (!plain).then(|| namespace.name().clone()),
            namespace: plain.then(|| namespace.name().clone()),
            status: family.word(job_state.state, job_state.business),
            payload: identity.payload.clone(),
            attempts: job_state.attempts,
            max_attempts: job_state.max_attempts,
            retryable: job_state.retryable,
            claimed_by: job_state.claimed_by.clone(),
            claimed_at: job_state.claimed_at,
            created_at: identity.created_at,
            state: family.status_is_ambiguous(job_state.state, job_state.business).then_some(job_state.state),
            name: identity.name.clone(),
            lane: identity.lane.clone(),
            priority: Some(job_state.priority).filter(|&priority| priority != DEFAULT_PRIORITY),
            run_at: job_state.run_at,
            expires_at: job_state.expires_at,
            lease: identity.lease,
            lease_expires_at: job_state.lease_expires_at,
            fence: Some(job_state.fence).filter(|&fence| fence > 0),
            lost_leases: Some(job_state.lost_leases).filter(|&lost| lost > 0),
            key: identity.key.clone(),
            dedup_key: identity.dedup_key.clone(),
            traceparent: identity.traceparent.clone(),
            paused: job_state.paused.then_some(true),
            cancel_requested: job_state.cancel_requested.then_some(true),
            wait: detail.wait.clone().filter(|_| waiting).map(|signal| Wait { signal, until: job_state.wait_until }),
            progress: detail.progress.clone(),
            started_at: detail.started_at,
            finished_at: job_state.finished_at,
            output: detail.output.clone(),
            exception: detail.exception.clone(),
        }
    }
}
