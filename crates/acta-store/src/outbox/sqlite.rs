//! The outbox for SQLite.

use std::collections::HashSet;
use std::path::PathBuf;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use acta_core::loops::relay::{
    DiscardAudit, Discarded, MAX_LEASE, OutboxStats, PollResult, QuarantineFilter, Quarantined, Reason, RelayLease,
    Requeue, Row, Source,
};
use acta_core::{Error, Result, Span, Timestamp};
use async_trait::async_trait;
use rusqlite::types::ValueRef;
use rusqlite::{Connection, OpenFlags, Params, TransactionBehavior, params};

use super::table::{Sqlite, Statements};
use super::{
    Dialect, Holder, Maintenance, Polled, RELEASE_BATCH, SWEEP_BATCH, TableName, held, lanes, lanes_to_unpark,
    unpark_limit,
};
use crate::erased::Erased;

type Work = Box<dyn FnOnce(&mut Connection, &Queries, &mut Maintenance) -> rusqlite::Result<Erased> + Send>;

/// How long to wait for the application's write lock.
const BUSY_TIMEOUT: Duration = Duration::from_secs(5);
/// Page cache size. SQLite interprets negative values as KiB.
const CACHE_KIB: i64 = -16_384;

/// An outbox in an SQLite file.
#[derive(Debug)]
pub struct SqliteOutbox {
    inner: Arc<Inner>,
}

#[derive(Debug)]
struct Queries {
    common: Statements,
    own: Sqlite,
}

#[derive(Debug)]
struct Inner {
    path: PathBuf,
    table: TableName,
    queries: Queries,
    open: Mutex<(Option<Connection>, Maintenance)>,
}

impl SqliteOutbox {
    /// Creates the outbox for the file at `path`. Opens the file on first use.
    pub fn new(path: PathBuf, table: &TableName) -> Self {
        let queries =
            Queries { common: Statements::new(Dialect::Sqlite, table), own: Sqlite::new(Dialect::Sqlite, table) };
        Self { inner: Arc::new(Inner { path, table: table.clone(), queries, open: Mutex::default() }) }
    }

    /// Runs `work` on the connection, on a thread that may block.
    async fn run<T: Send + 'static>(
        &self,
        work: impl FnOnce(&mut Connection, &Queries, &mut Maintenance) -> rusqlite::Result<T> + Send + 'static,
    ) -> Result<T> {
        let work: Work = Box::new(move |db, queries, maintenance| work(db, queries, maintenance).map(Erased::new));
        self.call(work).await.map(Erased::restore)
    }

    async fn call(&self, work: Work) -> Result<Erased> {
        let inner = Arc::clone(&self.inner);
        let gone = |error: tokio::task::JoinError| self.inner.unavailable(&error.to_string());
        tokio::task::spawn_blocking(move || inner.work(work)).await.map_err(gone)?
    }

    async fn listed<T: Send + 'static>(
        &self,
        what: fn(&Statements) -> &String,
        which: &QuarantineFilter,
        of: fn(&rusqlite::Row<'_>) -> rusqlite::Result<T>,
    ) -> Result<Vec<T>> {
        let which = which.clone();
        self.run(move |db, queries, _| {
            let limit = i64::try_from(which.limit).unwrap_or(i64::MAX);
            let (is_some, ids) = (i64::from(which.ids.is_some()), list(which.ids.as_deref().unwrap_or_default()));
            db.prepare_cached(what(&queries.common))?
                .query_map(params![which.after, which.namespace, which.lane, is_some, ids, limit], of)?
                .collect()
        })
        .await
    }

    /// Runs an operator action and syncs it to disk before returning.
    async fn change(
        &self,
        work: impl FnOnce(&Connection, &Statements) -> rusqlite::Result<u64> + Send + 'static,
    ) -> Result<u64> {
        self.run(move |db, queries, _| {
            db.pragma_update(None, "synchronous", "FULL")?;
            let db = db.transaction_with_behavior(TransactionBehavior::Immediate)?;
            let changed = work(&db, &queries.common)?;
            db.commit()?;
            Ok(changed)
        })
        .await
    }
}

impl Inner {
    fn translate(&self, error: &rusqlite::Error) -> Error {
        use rusqlite::ErrorCode::{DatabaseBusy, DatabaseLocked, DiskFull, FileLockingProtocolFailed, SystemIoFailure};
        let is_transient = matches!(
            error.sqlite_error_code(),
            Some(DatabaseBusy | DatabaseLocked | DiskFull | FileLockingProtocolFailed | SystemIoFailure)
        );
        match self.unavailable(&error.to_string()) {
            Error::Unavailable { place, why } if !is_transient => Error::misconfigured(place, why),
            transient => transient,
        }
    }

    fn unavailable(&self, why: &str) -> Error {
        let place = format!("the outbox {} in {}", self.table.as_str(), self.path.display());
        let hint = if why.contains("no such table") {
            "; create it with the script from `orchestrator outbox ddl --for sqlite`"
        } else {
            ""
        };
        Error::Unavailable { place, why: format!("{why}{hint}") }
    }

    fn work<T>(
        &self,
        work: impl FnOnce(&mut Connection, &Queries, &mut Maintenance) -> rusqlite::Result<T>,
    ) -> Result<T> {
        // A panic drops the connection, which rolls back its transaction, so a poisoned lock is safe to use.
        let mut open = self.open.lock().unwrap_or_else(PoisonError::into_inner);
        let (connection, maintenance) = &mut *open;
        let db = match connection.take() {
            Some(db) => Ok(db),
            None => self.connect(),
        };
        let mut db = db.map_err(|error| self.translate(&error))?;
        let result = work(&mut db, &self.queries, maintenance);
        // Reconnect after an error, because the file may have been replaced.
        if result.is_ok() {
            *connection = Some(db);
        }
        result.map_err(|error| self.translate(&error))
    }

    fn connect(&self) -> rusqlite::Result<Connection> {
        let db = Connection::open_with_flags(
            &self.path,
            OpenFlags::SQLITE_OPEN_READ_WRITE | OpenFlags::SQLITE_OPEN_NO_MUTEX,
        )?;
        db.busy_timeout(BUSY_TIMEOUT)?;
        db.pragma_update(None, "cache_size", CACHE_KIB)?;
        // Erasing a job cannot reach the row that has carried it.
        db.pragma_update(None, "secure_delete", true)?;
        let journal: String = db.pragma_query_value(None, "journal_mode", |row| row.get(0))?;
        if journal == "wal" {
            // Losing the relay's writes in a power failure is safe, because the ledger deduplicates deliveries.
            db.pragma_update(None, "synchronous", "NORMAL")?;
        }
        Ok(db)
    }
}

fn list(values: &[impl Clone + Into<serde_json::Value>]) -> String {
    serde_json::Value::from(values).to_string()
}

fn execute(db: &Connection, sql: &str, params: impl Params) -> rusqlite::Result<u64> {
    db.prepare_cached(sql)?.execute(params).map(|count| count as u64)
}

fn holder(db: &Connection, statements: &Statements) -> rusqlite::Result<Holder> {
    let of = |row: &rusqlite::Row<'_>| {
        Ok(Holder { relay: row.get(0)?, until_ms: row.get(1)?, since_ms: row.get(2)?, now_ms: row.get(3)? })
    };
    db.prepare_cached(&statements.holder)?.query_row([], of)
}

/// Reads a text or blob column. Invalid UTF-8 gets a U+FFFD prefix, which is never valid JSON, so the row fails
/// validation without failing the whole poll.
fn text(from: &rusqlite::Row<'_>, column: usize) -> rusqlite::Result<Option<String>> {
    Ok(match from.get_ref(column)? {
        ValueRef::Text(bytes) | ValueRef::Blob(bytes) => Some(match std::str::from_utf8(bytes) {
            Ok(text) => text.to_owned(),
            Err(_) => format!("\u{FFFD}{}", String::from_utf8_lossy(bytes)),
        }),
        _ => None,
    })
}

fn row(from: &rusqlite::Row<'_>) -> rusqlite::Result<Row> {
    Ok(Row {
        id: from.get(0)?,
        message: from.get(1)?,
        namespace: text(from, 2)?.unwrap_or_default(),
        name: text(from, 3)?,
        payload: text(from, 4)?.unwrap_or_default(),
        lane: text(from, 5)?,
        dedup_key: text(from, 6)?,
        options: text(from, 7)?,
        refusals: from.get(8)?,
        staged_at: Timestamp::from_millis(from.get(9)?),
        requeued_at: from.get::<_, Option<i64>>(10)?.map(Timestamp::from_millis),
        has_behind: false,
    })
}

/// Maintenance to apply before a poll.
#[derive(Default)]
struct Due {
    deferred: Vec<i64>,
    /// Parked rows whose blocking row no longer exists.
    stranded: Vec<i64>,
    /// Whether the first full sweep is incomplete.
    has_more_lanes: bool,
}

fn due(db: &Connection, queries: &Queries, maintenance: &mut Maintenance) -> rusqlite::Result<Due> {
    let mut due = Due::default();
    if maintenance.is_release_due() {
        due.deferred = ids(db, &queries.own.due, params![RELEASE_BATCH])?;
    }
    if maintenance.is_sweep_due() {
        let (namespace, lane) = &maintenance.cursor;
        let mut lanes = db.prepare_cached(&queries.common.sweep)?;
        let found = lanes
            .query_map(params![namespace, lane, i64::from(SWEEP_BATCH)], |row| {
                Ok((row.get(0)?, row.get(1)?, row.get(2)?))
            })?
            .collect::<rusqlite::Result<Vec<(String, String, Option<i64>)>>>()?;
        let last = found.last().map(|(namespace, lane, _)| (namespace.clone(), lane.clone()));
        maintenance.has_swept(found.len(), last);
        due.stranded = found.into_iter().filter_map(|(.., parked)| parked).collect();
        due.has_more_lanes = !maintenance.has_full_sweep;
    }
    Ok(due)
}

fn seen(
    db: &Connection,
    queries: &Queries,
    max_rows: usize,
    in_flight: &[i64],
    skipped: &str,
) -> rusqlite::Result<Polled> {
    let more = i64::try_from(max_rows.saturating_add(in_flight.len())).unwrap_or(i64::MAX);
    let in_flight: HashSet<i64> = in_flight.iter().copied().collect();
    let mut statement = db.prepare_cached(&queries.own.poll)?;
    let mut rows = statement.query(params![more, skipped])?;
    let mut seen = Vec::new();
    while seen.len() < max_rows
        && let Some(from) = rows.next()?
    {
        if !in_flight.contains(&from.get(0)?) {
            seen.push((row(from)?, from.get(11)?));
        }
    }
    Ok(Polled::of(seen))
}

fn ids(db: &Connection, sql: &str, params: impl Params) -> rusqlite::Result<Vec<i64>> {
    db.prepare_cached(sql)?.query_map(params, |row| row.get(0))?.collect()
}

/// Unparks up to `max_rows` rows of each lane, unless a deferred row precedes them.
fn unpark_lanes(db: &Connection, queries: &Queries, lanes: &[(&str, &str)], max_rows: i64) -> rusqlite::Result<()> {
    for (namespace, lane) in lanes {
        let parked = ids(db, &queries.own.parked, params![namespace, lane, max_rows])?;
        if !parked.is_empty() {
            execute(db, &queries.common.unpark, params![list(&parked)])?;
        }
    }
    Ok(())
}

#[async_trait]
impl Source for SqliteOutbox {
    async fn id(&self) -> Result<String> {
        self.run(|db, queries, _| db.query_row(&queries.common.source_id, [], |row| row.get(0))).await
    }

    async fn hold(&self, relay: &str, hold: Span, is_clear: bool) -> Result<Option<RelayLease>> {
        let (relay, hold_ms) = (relay.to_owned(), hold.as_millis());
        self.run(move |db, queries, _| {
            // Read first, so that a standby relay does not take the write lock.
            if holder(db, &queries.common)?.is_another(&relay) {
                return Ok(None);
            }
            execute(db, &queries.common.hold, params![relay, hold_ms, i64::from(is_clear), MAX_LEASE.as_millis()])?;
            Ok(held(&holder(db, &queries.common)?, &relay))
        })
        .await
    }

    async fn let_go(&self, relay: &str) -> Result<()> {
        let relay = relay.to_owned();
        self.run(move |db, queries, _| execute(db, &queries.common.let_go, params![relay]).map(|_| ())).await
    }

    async fn look(&self, max_rows: usize, in_flight: &[i64], skipped: &[String]) -> Result<PollResult> {
        let (in_flight, skipped) = (in_flight.to_vec(), serde_json::Value::from(skipped).to_string());
        self.run(move |db, queries, maintenance| {
            // An idle poll writes nothing.
            let Due { deferred, stranded, has_more_lanes } = due(db, queries, maintenance)?;
            if !deferred.is_empty() {
                execute(db, &queries.common.release, params![list(&deferred)])?;
            }
            if !stranded.is_empty() {
                execute(db, &queries.common.unpark, params![list(&stranded)])?;
            }
            let Polled { deliverable, behind } = seen(db, queries, max_rows, &in_flight, &skipped)?;
            if !behind.is_empty() {
                let db = db.transaction_with_behavior(TransactionBehavior::Immediate)?;
                execute(&db, &queries.common.park, params![list(&super::ids(&behind))])?;
                // The blocking row may have been deleted since the poll.
                unpark_lanes(&db, queries, &lanes(&behind), 1)?;
                db.commit()?;
            }
            Ok(PollResult {
                has_found: has_more_lanes || !deliverable.is_empty() || !behind.is_empty(),
                rows: deliverable,
            })
        })
        .await
    }

    async fn remove(&self, rows: &[Row]) -> Result<u64> {
        let rows = rows.to_vec();
        self.run(move |db, queries, _| {
            let db = db.transaction_with_behavior(TransactionBehavior::Immediate)?;
            let mut gone = 0;
            for row in &rows {
                // Also match the message id, because a truncated table may have reused the row id.
                gone += execute(&db, &queries.own.remove, params![row.id, row.message])?;
            }
            let lanes = lanes_to_unpark(&rows);
            unpark_lanes(&db, queries, &lanes, unpark_limit(lanes.len()))?;
            db.commit()?;
            Ok(gone)
        })
        .await
    }

    async fn defer(&self, row: &Row, behind: &[i64], delay: Span, error: &str) -> Result<()> {
        let (id, message, behind, error) = (list(&[row.id]), row.message.clone(), list(behind), error.to_owned());
        self.run(move |db, queries, _| {
            let db = db.transaction_with_behavior(TransactionBehavior::Immediate)?;
            execute(&db, &queries.common.defer, params![id, message, delay.as_millis(), error])?;
            execute(&db, &queries.common.park, params![behind])?;
            db.commit()
        })
        .await
    }

    async fn waiting_keys(&self) -> Result<Vec<(String, String, i64)>> {
        self.run(|db, queries, _| {
            db.prepare_cached(&queries.common.waiting_keys)?.query_map([], |row| row.try_into())?.collect()
        })
        .await
    }

    async fn postpone(&self, ids: &[i64], delay: Span) -> Result<()> {
        let ids = list(ids);
        self.run(move |db, queries, _| execute(db, &queries.common.postpone, params![ids, delay.as_millis()]).map(drop))
            .await
    }

    async fn quarantine(&self, row: &Row, reason: &Reason) -> Result<()> {
        let (row, reason) = (row.clone(), reason.to_string());
        self.run(move |db, queries, _| {
            let db = db.transaction_with_behavior(TransactionBehavior::Immediate)?;
            execute(&db, &queries.common.quarantine, params![list(&[row.id]), row.message, reason])?;
            unpark_lanes(&db, queries, &lanes([&row]), unpark_limit(1))?;
            db.commit()
        })
        .await
    }

    async fn standing(&self) -> Result<OutboxStats> {
        self.run(|db, queries, _| {
            let mut stats = holder(db, &queries.common)?.stats();
            let mut statement = db.prepare_cached(&queries.common.standing)?;
            let mut rows = statement.query([])?;
            while let Some(row) = rows.next()? {
                super::add_status(&mut stats, row.get(0)?, row.get(1)?, row.get(2)?);
            }
            Ok(stats)
        })
        .await
    }

    async fn quarantined(&self, which: &QuarantineFilter) -> Result<Vec<Quarantined>> {
        self.listed(|queries| &queries.quarantined, which, quarantined).await
    }

    async fn correct(&self, row: &Row, payload: &acta_core::Json) -> Result<bool> {
        let (id, message, payload) = (row.id, row.message.clone(), payload.clone());
        let correct =
            self.change(move |db, queries| execute(db, &queries.correct, params![id, message, payload.as_str()]));
        Ok(correct.await? > 0)
    }

    async fn quarantined_with(&self, keys: &[&str]) -> Result<Vec<(String, String, i64)>> {
        let keys = list(keys);
        self.run(move |db, queries, _| {
            db.prepare_cached(&queries.common.quarantined_with)?.query_map([&keys], |row| row.try_into())?.collect()
        })
        .await
    }

    async fn requeue(&self, rows: &[Requeue]) -> Result<u64> {
        let rows = rows.to_vec();
        self.change(move |db, queries| {
            let mut done = 0;
            for Requeue { id, message, anew } in &rows {
                done += execute(db, &queries.requeue, params![id, message, anew])?;
            }
            Ok(done)
        })
        .await
    }

    async fn discard(&self, ids: &[i64]) -> Result<u64> {
        let ids = list(ids);
        self.change(move |db, queries| execute(db, &queries.discard, params![ids])).await
    }

    async fn keep(&self, ids: &[i64], why: &DiscardAudit) -> Result<()> {
        let (ids, why) = (list(ids), why.clone());
        self.change(move |db, queries| execute(db, &queries.keep, params![ids, why.actor, why.reason]))
            .await
            .map(|_| ())
    }

    async fn discarded(&self, which: &QuarantineFilter) -> Result<Vec<Discarded>> {
        let of = |from: &rusqlite::Row<'_>| {
            Ok(Discarded {
                quarantined: quarantined(from)?,
                discarded_at: Timestamp::from_millis(from.get(13)?),
                why: DiscardAudit { actor: from.get(14)?, reason: from.get(15)? },
            })
        };
        self.listed(|queries| &queries.discarded, which, of).await
    }
}

fn quarantined(from: &rusqlite::Row<'_>) -> rusqlite::Result<Quarantined> {
    Ok(Quarantined {
        row: row(from)?,
        quarantined_at: from.get::<_, Option<i64>>(11)?.map(Timestamp::from_millis),
        fault: from.get(12)?,
    })
}
