//! Deliveries from an outbox.

use crate::compat::jobs::NewJob;
use crate::value::{JobId, Label, Namespace, State};

/// Jobs that come from an outbox, each under the key of its delivery.
///
/// A job without its own [`Dedup`](crate::store::Dedup) uses the delivery key, which stays reserved until the job's tombstone
/// expires. For a job with its own key, the delivery key is stored separately for the lifetime of a tombstone.
#[derive(Clone, Debug)]
pub struct Deliver {
    /// The namespace.
    pub namespace: Namespace,
    /// The deliveries to accept or close.
    pub deliveries: Deliveries,
}

/// An atomic batch of deliveries. Each gets one result, in order.
#[derive(Clone, Debug)]
pub enum Deliveries {
    /// Adds these jobs, skipping deliveries that were already accepted or closed.
    Arrive(Vec<(Label, NewJob)>),
    /// Blocks future deliveries with these keys, and reports those already accepted.
    Close(Vec<Label>),
}

/// The result of a delivery.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Delivered {
    /// Accepted by this call.
    Now {
        /// Its job, or the one that holds the job's deduplication key.
        id: JobId,
        /// Whether a job was added.
        created: bool,
        /// The state of that job.
        state: State,
    },
    /// Accepted earlier, as this job.
    Before(JobId),
    /// Closed, so it can no longer be accepted.
    Closed,
}

/// Rejects a batch of deliveries that exceeds the size limit.
pub fn check_deliveries(count: usize) -> crate::value::Result<()> {
    crate::value::check_size("number of deliveries", count, crate::model::MAX_ENQUEUED)
}
