//! Outbox tables in application databases, from which a relay delivers jobs to the ledger.
//!
//! [`acta_core::loops::relay`] defines the policy, and this module runs the queries. Rows are selected by status, never by a
//! cursor, so a row whose transaction commits late is not skipped.
//!
//! The queries force their index, because a burst of rows arrives before the statistics know of it.

#[cfg(feature = "mysql")]
mod mysql;
#[cfg(feature = "postgres")]
mod postgres;
#[cfg(feature = "sqlite")]
mod sqlite;
mod stage;
mod table;

use std::collections::BTreeSet;
use std::sync::Arc;

#[cfg(feature = "sqlite")]
use acta_core::loops::relay::MAX_LEASE;
use acta_core::loops::relay::{MAX_TAKEN, OutboxStats, RelayLease, Row, Source};
use acta_core::{Error, Namespace, Result, Timestamp};

#[cfg(feature = "mysql")]
pub use mysql::MysqlOutbox;
#[cfg(feature = "postgres")]
pub use postgres::PostgresOutbox;
#[cfg(feature = "sqlite")]
pub use sqlite::SqliteOutbox;
#[cfg(feature = "rusqlite")]
pub use stage::stage_blocking;
pub use stage::{Sealed, Stager};
pub use table::{Dialect, TableName};

/// Maximum number of deferred rows made pending at once.
#[cfg(any(feature = "postgres", feature = "sqlite"))]
const RELEASE_BATCH: i64 = 5_000;
/// How often to check for due deferred rows, and for lanes stranded by the manual deletion of their first row.
const RELEASE_EVERY: std::time::Duration = std::time::Duration::from_millis(250);
const SWEEP_EVERY: std::time::Duration = std::time::Duration::from_secs(5);
/// Number of lanes checked per sweep.
const SWEEP_BATCH: u16 = 500;

/// Opens the outbox at `address`: `postgres://…`, `mysql://…`, `mariadb://…` or `sqlite:<file>`. The database must
/// exist.
pub fn open(address: &str, table: &TableName) -> Result<Arc<dyn Source>> {
    #[cfg(feature = "sqlite")]
    if let Some(path) = address.strip_prefix("sqlite:") {
        return Ok(Arc::new(SqliteOutbox::new(path.into(), table)));
    }
    #[cfg(feature = "postgres")]
    if address.split_once("://").is_some_and(|(scheme, _)| crate::postgres::is_scheme(scheme)) {
        return Ok(Arc::new(PostgresOutbox::new(address, table)?));
    }
    #[cfg(feature = "mysql")]
    if address
        .split_once("://")
        .is_some_and(|(scheme, _)| matches!(scheme.split('+').next(), Some("mysql" | "mariadb")))
    {
        return Ok(Arc::new(MysqlOutbox::new(address, table)?));
    }
    Err(Error::invalid("source", &crate::redacted(address), "is not postgres://…, mysql://… or sqlite:<file>"))
}

/// The schedule of periodic maintenance.
#[derive(Debug, Default)]
struct Maintenance {
    released: Option<tokio::time::Instant>,
    swept: Option<tokio::time::Instant>,
    /// The namespace and lane at which the last sweep ended.
    cursor: (String, String),
    /// Whether every lane has been swept at least once.
    has_full_sweep: bool,
}

impl Maintenance {
    fn is_release_due(&mut self) -> bool {
        is_due(&mut self.released, RELEASE_EVERY)
    }

    /// At startup, sweeps run back to back until every lane has been checked.
    fn is_sweep_due(&mut self) -> bool {
        is_due(&mut self.swept, SWEEP_EVERY) || !self.has_full_sweep
    }

    /// Records a sweep of `count` lanes that ended at `last`.
    fn has_swept(&mut self, count: usize, last: Option<(String, String)>) {
        let last = last.filter(|_| count >= usize::from(SWEEP_BATCH));
        self.has_full_sweep |= last.is_none();
        self.cursor = last.unwrap_or_default();
    }
}

fn is_due(last: &mut Option<tokio::time::Instant>, pause: std::time::Duration) -> bool {
    let now = tokio::time::Instant::now();
    if last.is_some_and(|last| now.duration_since(last) < pause) {
        return false;
    }
    *last = Some(now);
    true
}

/// The rows of one poll.
#[derive(Debug, Default)]
struct Polled {
    /// Deliverable rows.
    deliverable: Vec<Row>,
    /// Rows that follow a deferred or parked row in their lane.
    behind: Vec<Row>,
}

impl Polled {
    /// Classifies rows, each paired with the id of the first deferred or parked row in its lane.
    fn of(rows: impl IntoIterator<Item = (Row, Option<i64>)>) -> Self {
        let mut seen = Self::default();
        for (mut row, first_held) in rows {
            // Normalise the queue's name, because lanes are compared by this text.
            if let Some(queue) = row.namespace.contains('/').then(|| row.namespace.parse::<Namespace>().ok()).flatten()
            {
                row.namespace = queue.to_string();
            }
            if first_held.is_some_and(|held| held < row.id) {
                seen.behind.push(row);
            } else {
                row.has_behind = first_held.is_some();
                seen.deliverable.push(row);
            }
        }
        seen
    }
}

fn ids(rows: &[Row]) -> Vec<i64> {
    rows.iter().map(|row| row.id).collect()
}

/// The distinct lanes of `rows`.
fn lanes<'r>(rows: impl IntoIterator<Item = &'r Row>) -> Vec<(&'r str, &'r str)> {
    let lanes: BTreeSet<_> = rows.into_iter().filter_map(Row::lane_key).collect();
    lanes.into_iter().collect()
}

/// The lanes to unpark once `rows` are deleted.
fn lanes_to_unpark(rows: &[Row]) -> Vec<(&str, &str)> {
    lanes(rows.iter().filter(|row| row.has_behind))
}

/// The number of rows to unpark per lane, chosen so that the total fits in one poll.
fn unpark_limit(lanes: usize) -> i64 {
    i64::try_from((MAX_TAKEN / lanes.max(1)).max(1)).unwrap_or(1)
}

/// The lease, if `relay` holds it.
fn held(holder: &Holder, relay: &str) -> Option<RelayLease> {
    let is_ours = holder.relay.as_deref() == Some(relay);
    let since = holder.since_ms.filter(|_| is_ours)?;
    Some(RelayLease { since: Timestamp::from_millis(since), now: Timestamp::from_millis(holder.now_ms) })
}

/// The lease columns of the `_source` table.
#[derive(Debug)]
struct Holder {
    relay: Option<String>,
    until_ms: Option<i64>,
    since_ms: Option<i64>,
    now_ms: i64,
}

impl Holder {
    /// Whether another relay holds an unexpired lease.
    #[cfg(feature = "sqlite")]
    fn is_another(&self, relay: &str) -> bool {
        self.relay.as_deref().is_some_and(|holder| holder != relay)
            && self.until_ms.is_some_and(|until| until > self.now_ms && until <= self.now_ms + MAX_LEASE.as_millis())
    }

    /// Statistics with the lease filled in and all counts zero.
    fn stats(self) -> OutboxStats {
        let now = Timestamp::from_millis(self.now_ms);
        let until = self.until_ms.map(Timestamp::from_millis).filter(|until| *until > now);
        OutboxStats { now, relay: self.relay.zip(until), ..OutboxStats::default() }
    }
}

/// Adds the count and oldest timestamp of one status to the statistics.
fn add_status(totals: &mut OutboxStats, status: i64, count: i64, oldest_ms: Option<i64>) {
    let count = count.unsigned_abs();
    let counter = match status {
        0 => &mut totals.pending,
        1 => &mut totals.deferred,
        2 => &mut totals.parked,
        _ => &mut totals.quarantined,
    };
    *counter = count;
    if status != 3 {
        let oldest = oldest_ms.map(Timestamp::from_millis);
        totals.oldest = totals.oldest.into_iter().chain(oldest).min();
    }
}
