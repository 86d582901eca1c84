//! Finding the queues that need maintenance, and purging deleted ones.

use acta_core::model::STALE_STATS_MS;
use acta_core::{Namespace, Result, Timestamp};

use super::codec::{self, NamespaceNumber};
use super::connection::{Db, statement};
use super::rows::jobs;
use super::session::Session;

/// How many rows of each kind one purge deletes.
const MAX_PURGED: i64 = 500;

pub(super) fn due_queues(db: &Db, now: Timestamp) -> Result<Vec<Result<Namespace>>> {
    let times = [now, now.plus_ms(-STALE_STATS_MS)].map(Timestamp::as_millis);
    let paths: Vec<String> = db.all(statement!("due_queues"), times, |row| row.get(0))?;
    Ok(paths.iter().map(|path| path.parse().map_err(|error| db.unreadable("acta_namespaces", error))).collect())
}

pub(super) fn needs_purge(db: &Db, now: Timestamp) -> Result<bool> {
    Ok(deleted_queue(db)?.is_some() || !super::attachments::expired(db, now)?.is_empty())
}

fn deleted_queue(db: &Db) -> Result<Option<NamespaceNumber>> {
    db.first(statement!("deleted_queue"), [], |row| row.get(0))
}

/// Deletes a batch of a deleted queue's data, or finally its own row. Returns whether any deleted queue remains.
pub(super) fn purge(session: &mut Session<'_>) -> Result<bool> {
    let db = session.db;
    let Some(ns) = deleted_queue(db)? else { return Ok(false) };
    let rows = db.all(statement!("purge_rows"), (ns, MAX_PURGED), |row| codec::number(row, 0))?;
    jobs::delete(session, &rows)?;
    let mut deleted = rows.len();
    for table in
        [statement!("purge_keys"), statement!("purge_lanes"), statement!("purge_events"), statement!("purge_throttles")]
    {
        deleted += db.execute(table, (ns, MAX_PURGED))?;
    }
    if deleted == 0 {
        for sql in last_deletions() {
            db.raw.execute(&sql, [ns]).map_err(|error| db.fault(&error))?;
        }
    }
    Ok(deleted_queue(db)?.is_some())
}

/// The statements for the tables in which a queue has few rows.
pub(super) fn last_deletions() -> [String; 6] {
    ["foreign", "notices", "counters", "minutes", "workers", "namespaces"]
        .map(|table| format!("DELETE FROM acta_{table} WHERE ns = ?1"))
}
