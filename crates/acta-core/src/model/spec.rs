//! A job to add.

use crate::model::{Attributes, Backoff, Span};
use crate::value::{Json, Label, Name, Timestamp, Traceparent};

/// A job to add. Unset options default from its definition, then its queue, then the kind of queue.
///
/// Create it with [`JobSpec::new`], then set its fields.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct JobSpec {
    /// The job definition.
    pub name: Option<Name>,
    /// The job's input.
    pub payload: Json,
    /// The lane, whose jobs run one at a time in order.
    pub lane: Option<Label>,
    /// 0 to 100, higher first; plain namespaces only.
    pub priority: Option<u8>,
    /// The earliest time at which the job can be claimed.
    pub run_at: Option<Timestamp>,
    /// The job fails if it is not claimed by this time.
    pub expires_at: Option<Timestamp>,
    /// The lease of a claim that does not ask for one.
    pub lease: Option<Span>,
    /// A business key, to search by.
    pub key: Option<Label>,
    /// The deduplication key. At most one job can hold it.
    pub dedup: Option<Dedup>,
    /// The maximum number of attempts.
    pub max_attempts: Option<u32>,
    /// Whether a failed job may be retried.
    pub retryable: Option<bool>,
    /// The delay between attempts.
    pub backoff: Option<Backoff>,
    /// The job's W3C trace context.
    pub traceparent: Option<Traceparent>,
    /// Further values that are stored with the job.
    pub attributes: Attributes,
}

impl JobSpec {
    /// A job with this payload and no options set.
    pub fn new(payload: Json) -> Self {
        Self {
            name: None,
            payload,
            lane: None,
            priority: None,
            run_at: None,
            expires_at: None,
            lease: None,
            key: None,
            dedup: None,
            max_attempts: None,
            retryable: None,
            backoff: None,
            traceparent: None,
            attributes: Attributes::default(),
        }
    }
}

/// A deduplication key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Dedup {
    /// The key.
    pub key: Label,
    /// Whether to free the key when the job ends, rather than when its tombstone expires.
    pub while_live: bool,
}
