//! The interface to the application's database.

use async_trait::async_trait;

use super::{Reason, Row};
use crate::model::Span;
use crate::value::{Result, Timestamp};

/// The result of polling an outbox.
#[derive(Clone, Debug, Default)]
pub struct PollResult {
    /// The deliverable rows, ordered by id.
    pub rows: Vec<Row>,
    /// Whether the poll saw any rows. If so, the relay polls again immediately.
    pub has_found: bool,
}

/// A relay's exclusive lease on an outbox.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RelayLease {
    /// The earliest time at which a row still in the outbox could have been delivered.
    pub since: Timestamp,
    /// The current time on the source's clock.
    pub now: Timestamp,
}

/// Backlog statistics of an outbox.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct OutboxStats {
    /// Rows awaiting delivery.
    pub pending: u64,
    /// Rows waiting for an earlier row of their lane.
    pub parked: u64,
    /// Rows waiting for a retry.
    pub deferred: u64,
    /// Rows in quarantine.
    pub quarantined: u64,
    /// When the oldest row awaiting delivery was staged.
    pub oldest: Option<Timestamp>,
    /// The current time on the source's clock.
    pub now: Timestamp,
    /// The relay that holds the lease, and the lease's expiry time.
    pub relay: Option<(String, Timestamp)>,
}

/// A row in quarantine.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Quarantined {
    /// The row as staged.
    pub row: Row,
    /// When the row was quarantined.
    pub quarantined_at: Option<Timestamp>,
    /// The reason for the quarantine.
    pub fault: Option<String>,
}

/// The archive record of a discarded row.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Discarded {
    /// The row as it was in quarantine.
    pub quarantined: Quarantined,
    /// When the row was discarded.
    pub discarded_at: Timestamp,
    /// Who discarded the row, and why.
    pub why: DiscardAudit,
}

/// Audit information for a discard.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct DiscardAudit {
    /// Who discarded the rows.
    pub actor: Option<String>,
    /// The reason given.
    pub reason: Option<String>,
}

/// A filter for quarantined or discarded rows.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct QuarantineFilter {
    /// Only rows for the queue with this path.
    pub namespace: Option<String>,
    /// Only rows in this lane.
    pub lane: Option<String>,
    /// Only rows with these ids.
    pub ids: Option<Vec<i64>>,
    /// Only rows with an id greater than this.
    pub after: i64,
    /// Maximum number of rows.
    pub limit: usize,
}

/// A quarantined row to requeue. It needs a new message id, because the ledger has closed delivery of the old one.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Requeue {
    /// The row id.
    pub id: i64,
    /// The old message id.
    pub message: String,
    /// The new message id.
    pub anew: String,
}

/// An outbox in the application's database. Each operation uses its own transactions and never waits for the ledger.
///
/// Timestamps come from the source's clock. An update has no effect on a row that changed after it was polled.
#[async_trait]
pub trait Source: Send + Sync + std::fmt::Debug {
    /// The outbox id, assigned when the table was created.
    async fn id(&self) -> Result<String>;
    /// Acquires or renews the exclusive lease, which prevents duplicate work. Returns `None` if another relay holds it.
    /// `is_clear` is whether the relay has seen the outbox empty since the last renewal.
    async fn hold(&self, relay: &str, hold: Span, is_clear: bool) -> Result<Option<RelayLease>>;
    /// Releases the lease.
    async fn let_go(&self, relay: &str) -> Result<()>;
    /// Polls for up to `limit` deliverable rows, excluding the ids in `in_flight` and the namespaces in `skipped`.
    /// Parks rows that follow a waiting row in their lane.
    async fn look(&self, limit: usize, in_flight: &[i64], skipped: &[String]) -> Result<PollResult>;
    /// Deletes delivered rows and unparks their successors. Skips locked rows. Returns the number deleted.
    async fn remove(&self, rows: &[Row]) -> Result<u64>;
    /// Schedules a rejected row for a retry after `delay` and parks the rows `behind` it. Skips locked rows.
    async fn defer(&self, row: &Row, behind: &[i64], delay: Span, error: &str) -> Result<()>;
    /// Each deduplication key of the deferred and parked rows: the stored name of its queue, the key, and the first id.
    async fn waiting_keys(&self) -> Result<Vec<(String, String, i64)>>;
    /// Defers pending rows that wait for an earlier row with their key. That does not count as a rejection.
    async fn postpone(&self, ids: &[i64], delay: Span) -> Result<()>;
    /// Quarantines the row and unblocks its lane. Skips locked rows.
    async fn quarantine(&self, row: &Row, reason: &Reason) -> Result<()>;
    /// Returns backlog statistics.
    async fn standing(&self) -> Result<OutboxStats>;
    /// Lists quarantined rows, ordered by id.
    async fn quarantined(&self, filter: &QuarantineFilter) -> Result<Vec<Quarantined>>;
    /// The quarantined rows with one of these deduplication keys: the stored name of the queue, the key, and the id.
    async fn quarantined_with(&self, keys: &[&str]) -> Result<Vec<(String, String, i64)>>;
    /// Requeues quarantined rows under new message ids. Returns the number requeued.
    async fn requeue(&self, rows: &[Requeue]) -> Result<u64>;
    /// Replaces the payload of a row that is still in quarantine. Returns whether it did.
    async fn correct(&self, row: &Row, payload: &crate::value::Json) -> Result<bool>;
    /// Archives quarantined rows before they are discarded.
    async fn keep(&self, ids: &[i64], why: &DiscardAudit) -> Result<()>;
    /// Deletes quarantined rows. Returns the number deleted.
    async fn discard(&self, ids: &[i64]) -> Result<u64>;
    /// Lists archived rows, ordered by id.
    async fn discarded(&self, filter: &QuarantineFilter) -> Result<Vec<Discarded>>;
}
