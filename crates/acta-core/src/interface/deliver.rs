//! Deliveries from an outbox.

use crate::value::{JobId, State};

/// The result of a delivery.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Delivered {
    /// Accepted by this call.
    Now {
        /// The new job, or the existing job that holds its deduplication key.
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
