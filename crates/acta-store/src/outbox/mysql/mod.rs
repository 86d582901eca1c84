//! The outbox for MySQL and MariaDB.
//!
//! Rows are selected with non-locking reads and updated by id in single statements. The relay's updates skip locked
//! rows, which the next poll finds again.

mod bound;
mod session;
mod url;

use std::collections::{BTreeMap, HashSet};
use std::sync::{Mutex, MutexGuard, PoisonError};

use acta_core::loops::relay::{
    DiscardAudit, Discarded, MAX_LEASE, OutboxStats, PollResult, QuarantineFilter, Quarantined, Reason, RelayLease,
    Requeue, Row, Source,
};
use acta_core::{Error, Result, Span, Timestamp};
use async_trait::async_trait;

use super::table::{Mysql, Statements};
use super::{
    Dialect, Holder, Maintenance, Polled, SWEEP_BATCH, TableName, held, ids, lanes, lanes_to_unpark, unpark_limit,
};
use bound::{MAX, Param, bound, many, one, texts};
use session::{Attempt, Connections, get};

/// Lane lists are padded to one of these lengths, to limit the number of prepared statements.
const LANE_LIST_LENGTHS: [usize; 3] = [1, 8, 64];

/// An outbox in a MySQL or MariaDB database.
#[derive(Debug)]
pub struct MysqlOutbox {
    db: Connections,
    statements: Statements,
    /// MySQL-specific statements.
    mysql: Mysql,
    maintenance: Mutex<Maintenance>,
}

impl MysqlOutbox {
    /// Creates the outbox for the database at `url`. Connects on first use.
    pub fn new(url: &str, table: &TableName) -> Result<Self> {
        let db = Connections::new(url, &format!("the outbox {}", table.as_str()))?;
        let statements = Statements::new(Dialect::Mysql, table);
        Ok(Self { db, statements, mysql: Mysql::new(Dialect::Mysql, table), maintenance: Mutex::default() })
    }

    fn maintenance(&self) -> MutexGuard<'_, Maintenance> {
        // No code panics while holding this lock.
        self.maintenance.lock().unwrap_or_else(PoisonError::into_inner)
    }

    async fn all(&self, sql: &str, params: &[Param]) -> Result<Vec<mysql_async::Row>> {
        self.db.attempts(|| self.all_once(sql, params)).await
    }

    async fn all_once(&self, sql: &str, params: &[Param]) -> Attempt<Vec<mysql_async::Row>> {
        let mut session = self.db.get().await?;
        let rows = session.run(sql, params).await?;
        self.db.put(session);
        Ok(rows)
    }

    /// Runs a statement over `ids` in chunks. Returns the number of rows changed.
    async fn change(&self, sql: &str, ids: &[i64], params: impl Fn(&[i64]) -> Vec<Param> + Send + Sync) -> Result<u64> {
        let mut changed = 0;
        for ids in ids.chunks(MAX) {
            let params = params(ids);
            changed += self.db.attempts(|| self.change_once(sql, &params)).await?;
        }
        Ok(changed)
    }

    async fn change_once(&self, sql: &str, params: &[Param]) -> Attempt<u64> {
        let mut session = self.db.get().await?;
        session.run(sql, params).await?;
        let changed = session.changed();
        self.db.put(session);
        Ok(changed)
    }

    /// Runs a statement whose only parameter is the id list.
    async fn change_ids(&self, sql: &str, ids: &[i64]) -> Result<u64> {
        self.change(sql, ids, |ids| vec![many(ids)]).await
    }

    /// Lists the rows that match the filter, ordered by id.
    async fn listed(&self, sql: &str, which: &QuarantineFilter) -> Result<Vec<mysql_async::Row>> {
        let mut ids = which.ids.clone().unwrap_or_else(|| vec![0]);
        ids.sort_unstable();
        let mut found = Vec::new();
        for some in ids.chunks(MAX) {
            let params = [
                one(which.after),
                one(which.namespace.as_deref()),
                one(which.lane.as_deref()),
                one(which.ids.is_some()),
                many(some),
                one(which.limit),
            ];
            found.extend(self.all(sql, &params).await?);
        }
        Ok(found)
    }

    async fn read_ids(&self, sql: &str, params: &[Param]) -> Result<Vec<i64>> {
        self.read(&self.all(sql, params).await?, |row| get(row, 0))
    }

    fn read<T>(&self, rows: &[mysql_async::Row], of: impl FnMut(&mysql_async::Row) -> Attempt<T>) -> Result<Vec<T>> {
        rows.iter().map(of).collect::<Attempt<_>>().map_err(|error| self.db.unavailable(&error))
    }

    async fn release(&self) -> Result<()> {
        let due = self.read_ids(&self.mysql.due, &[one(MAX)]).await?;
        self.change_ids(&self.mysql.release, &due).await.map(|_| ())
    }

    /// Unparks stranded lanes. Returns whether any rows were unparked or the first full pass is incomplete.
    async fn sweep(&self) -> Result<bool> {
        let (namespace, lane) = self.maintenance().cursor.clone();
        let found = self.all(&self.mysql.sweep, &[one(namespace), one(lane), one(SWEEP_BATCH)]).await?;
        let found: Vec<(String, String, Option<i64>)> =
            self.read(&found, |row| Ok((get(row, 0)?, get(row, 1)?, get(row, 2)?)))?;
        let last = found.last().map(|(namespace, lane, _)| (namespace.clone(), lane.clone()));
        let count = found.len();
        let parked: Vec<i64> = found.into_iter().filter_map(|(.., parked)| parked).collect();
        let unparked = self.unpark_heads(&parked).await?;
        let mut maintenance = self.maintenance();
        maintenance.has_swept(count, last);
        Ok(unparked > 0 || !maintenance.has_full_sweep)
    }

    /// Unparks those of `ids` that are now first in their lane.
    async fn unpark_heads(&self, ids: &[i64]) -> Result<u64> {
        let mut unparked = 0;
        for ids in ids.chunks(MAX) {
            let heads = self.read_ids(&self.mysql.heads, &[many(ids)]).await?;
            unparked += self.change_ids(&self.mysql.unpark, &heads).await?;
        }
        Ok(unparked)
    }

    /// The ids of the first `max_rows` parked rows of each lane.
    async fn parked(&self, lanes: &[(&str, &str)], max_rows: i64) -> Result<Vec<i64>> {
        let mut parked = Vec::new();
        for lanes in lanes.chunks(LANE_LIST_LENGTHS[LANE_LIST_LENGTHS.len() - 1]) {
            parked.extend(self.db.attempts(|| self.parked_once(lanes, max_rows)).await?);
        }
        Ok(parked)
    }

    /// Unparks up to `max_rows` rows of each lane.
    async fn unpark_lanes(&self, lanes: &[(&str, &str)], max_rows: i64) -> Result<()> {
        if lanes.is_empty() || self.all(&self.mysql.is_parked, &[]).await?.is_empty() {
            return Ok(());
        }
        let parked = self.parked(lanes, max_rows).await?;
        self.change_ids(&self.mysql.unpark, &parked).await.map(|_| ())
    }

    /// Queries the first parked rows of one chunk of lanes, without retrying.
    async fn parked_once(&self, lanes: &[(&str, &str)], max_rows: i64) -> Attempt<Vec<i64>> {
        let length = LANE_LIST_LENGTHS.into_iter().find(|length| *length >= lanes.len()).unwrap_or(lanes.len());
        let filled = lanes.iter().chain(lanes.last().into_iter().cycle()).take(length);
        let (mut selects, mut values) = (Vec::new(), Vec::new());
        for (namespace, lane) in filled {
            let (statement, lane_values) = bound(&self.mysql.parked, &[one(*namespace), one(*lane), one(max_rows)]);
            selects.push(statement);
            values.extend(lane_values);
        }
        let mut session = self.db.get().await?;
        let rows = session.run_raw(selects.join(" UNION ALL "), values).await?;
        self.db.put(session);
        let mut ids = read_ids(&rows)?;
        ids.sort_unstable();
        ids.dedup();
        Ok(ids)
    }

    async fn holder(&self) -> Result<Holder> {
        let of = |row: &mysql_async::Row| {
            Ok(Holder { relay: get(row, 0)?, until_ms: get(row, 1)?, since_ms: get(row, 2)?, now_ms: get(row, 3)? })
        };
        let rows = self.read(&self.all(&self.statements.holder, &[]).await?, of)?;
        rows.into_iter().next().ok_or_else(|| self.is_empty())
    }

    fn is_empty(&self) -> Error {
        Error::misconfigured(
            self.db.place(),
            "its _source table is empty; insert the row that `orchestrator outbox ddl` prints",
        )
    }
}

/// The ids of the first deferred and first parked row in a row's lane, and the lane itself.
type Chosen = ([Option<i64>; 2], Option<(String, String)>);

/// Keeps the chosen rows that are still pending, each with the first deferred or parked id in its lane. If a row is no
/// longer pending, its lane changed concurrently, so the rest of that lane is left for the next poll.
fn still_first(chosen: BTreeMap<i64, Chosen>, pending: Vec<Row>) -> Vec<(Row, Option<i64>)> {
    let mut pending: BTreeMap<i64, Row> = pending.into_iter().map(|row| (row.id, row)).collect();
    let (mut seen, mut moved) = (Vec::new(), HashSet::new());
    for (id, (held, lane)) in chosen {
        if lane.as_ref().is_some_and(|lane| moved.contains(lane)) {
            continue;
        }
        match pending.remove(&id) {
            Some(row) => seen.push((row, held.into_iter().flatten().min())),
            None => moved.extend(lane),
        }
    }
    seen
}

fn read_ids(rows: &[mysql_async::Row]) -> Attempt<Vec<i64>> {
    rows.iter().map(|row| get(row, 0)).collect()
}

fn row(from: &mysql_async::Row) -> Attempt<Row> {
    Ok(Row {
        id: get(from, 0)?,
        message: get(from, 1)?,
        namespace: get(from, 2)?,
        name: get(from, 3)?,
        payload: get(from, 4)?,
        lane: get(from, 5)?,
        dedup_key: get(from, 6)?,
        options: get(from, 7)?,
        refusals: get(from, 8)?,
        staged_at: Timestamp::from_millis(get(from, 9)?),
        requeued_at: get::<Option<i64>>(from, 10)?.map(Timestamp::from_millis),
        has_behind: false,
    })
}

#[async_trait]
impl Source for MysqlOutbox {
    async fn id(&self) -> Result<String> {
        let rows = self.read(&self.all(&self.statements.source_id, &[]).await?, |row| get(row, 0))?;
        rows.into_iter().next().ok_or_else(|| self.is_empty())
    }

    async fn hold(&self, relay: &str, hold: Span, is_clear: bool) -> Result<Option<RelayLease>> {
        self.all(
            &self.statements.hold,
            &[one(relay), one(hold.as_millis()), one(is_clear), one(MAX_LEASE.as_millis())],
        )
        .await?;
        Ok(held(&self.holder().await?, relay))
    }

    async fn let_go(&self, relay: &str) -> Result<()> {
        self.all(&self.statements.let_go, &[one(relay)]).await.map(|_| ())
    }

    async fn look(&self, max_rows: usize, in_flight: &[i64], skipped: &[String]) -> Result<PollResult> {
        let is_release_due = self.maintenance().is_release_due();
        if is_release_due {
            self.release().await?;
        }
        let is_sweep_due = self.maintenance().is_sweep_due();
        let has_swept = is_sweep_due && self.sweep().await?;
        let max_rows = max_rows.min(MAX);
        let skipped = [one(skipped.is_empty()), texts(skipped.iter().map(String::as_str).take(MAX))];
        let chosen = self.all(&self.mysql.choose, &[&[one(max_rows + in_flight.len())], &skipped[..]].concat()).await?;
        let of = |row: &mysql_async::Row| {
            let lane: (Option<String>, Option<String>) = (get(row, 3)?, get(row, 4)?);
            Ok((get(row, 0)?, ([get(row, 1)?, get(row, 2)?], lane.0.zip(lane.1))))
        };
        let chosen: Vec<(i64, Chosen)> = self.read(&chosen, of)?;
        let in_flight: HashSet<i64> = in_flight.iter().copied().collect();
        let new = chosen.into_iter().filter(|(id, _)| !in_flight.contains(id)).take(max_rows);
        let chosen: BTreeMap<i64, Chosen> = new.collect();
        let mut pending = Vec::new();
        if !chosen.is_empty() {
            let ids: Vec<i64> = chosen.keys().copied().collect();
            pending = self.read(&self.all(&self.mysql.pending, &[many(&ids)]).await?, row)?;
        }
        let Polled { deliverable, behind } = Polled::of(still_first(chosen, pending));
        let mut has_found = has_swept || !deliverable.is_empty();
        if !behind.is_empty() {
            has_found |= self.change_ids(&self.mysql.park, &ids(&behind)).await? > 0;
            // The blocking row may have been deleted since the poll. Any later deletion will see these rows parked.
            let first = self.parked(&lanes(&behind), 1).await?;
            self.unpark_heads(&first).await?;
        }
        Ok(PollResult { rows: deliverable, has_found })
    }

    async fn remove(&self, rows: &[Row]) -> Result<u64> {
        let mut deleted = 0;
        for some in rows.chunks(MAX) {
            let messages = some.iter().map(|row| row.message.as_str());
            deleted +=
                self.change(&self.mysql.remove, &ids(some), |ids| vec![many(ids), texts(messages.clone())]).await?;
        }
        let lanes = lanes_to_unpark(rows);
        self.unpark_lanes(&lanes, unpark_limit(lanes.len())).await?;
        Ok(deleted)
    }

    async fn defer(&self, row: &Row, behind: &[i64], delay: Span, error: &str) -> Result<()> {
        let params = [many(&[row.id]), one(row.message.as_str()), one(delay.as_millis()), one(error)];
        self.all(&self.mysql.defer, &params).await?;
        self.change_ids(&self.mysql.park, behind).await.map(|_| ())
    }

    async fn waiting_keys(&self) -> Result<Vec<(String, String, i64)>> {
        let rows = self.all(&self.statements.waiting_keys, &[]).await?;
        self.read(&rows, |row| Ok((get(row, 0)?, get(row, 1)?, get(row, 2)?)))
    }

    async fn postpone(&self, ids: &[i64], delay: Span) -> Result<()> {
        self.all(&self.mysql.postpone, &[many(ids), one(delay.as_millis())]).await.map(drop)
    }

    async fn quarantine(&self, row: &Row, reason: &Reason) -> Result<()> {
        let params = [many(&[row.id]), one(row.message.as_str()), one(reason.to_string())];
        self.all(&self.mysql.quarantine, &params).await?;
        self.unpark_lanes(&lanes([row]), unpark_limit(1)).await
    }

    async fn standing(&self) -> Result<OutboxStats> {
        let mut stats = self.holder().await?.stats();
        let rows = self.all(&self.statements.standing, &[]).await?;
        for (status, count, oldest) in self.read(&rows, |row| Ok((get(row, 0)?, get(row, 1)?, get(row, 2)?)))? {
            super::add_status(&mut stats, status, count, oldest);
        }
        Ok(stats)
    }

    async fn quarantined(&self, which: &QuarantineFilter) -> Result<Vec<Quarantined>> {
        let mut found = self.read(&self.listed(&self.statements.quarantined, which).await?, quarantined)?;
        found.truncate(which.limit);
        Ok(found)
    }

    async fn correct(&self, row: &Row, payload: &acta_core::Json) -> Result<bool> {
        let params = [one(row.id), one(row.message.as_str()), one(payload.as_str())];
        Ok(self.db.attempts(|| self.change_once(&self.statements.correct, &params)).await? > 0)
    }

    async fn quarantined_with(&self, keys: &[&str]) -> Result<Vec<(String, String, i64)>> {
        let rows = self.all(&self.statements.quarantined_with, &[texts(keys.iter().copied())]).await?;
        self.read(&rows, |row| Ok((get(row, 0)?, get(row, 1)?, get(row, 2)?)))
    }

    async fn requeue(&self, rows: &[Requeue]) -> Result<u64> {
        let mut done = 0;
        for Requeue { id, message, anew } in rows {
            let params = [one(*id), one(message.as_str()), one(anew.as_str())];
            done += self.db.attempts(|| self.change_once(&self.statements.requeue, &params)).await?;
        }
        Ok(done)
    }

    async fn discard(&self, ids: &[i64]) -> Result<u64> {
        self.change_ids(&self.statements.discard, ids).await
    }

    async fn keep(&self, ids: &[i64], why: &DiscardAudit) -> Result<()> {
        let audit_params = |ids: &[i64]| vec![many(ids), one(why.actor.as_deref()), one(why.reason.as_deref())];
        self.change(&self.statements.keep, ids, audit_params).await.map(|_| ())
    }

    async fn discarded(&self, which: &QuarantineFilter) -> Result<Vec<Discarded>> {
        let of = |from: &mysql_async::Row| {
            Ok(Discarded {
                quarantined: quarantined(from)?,
                discarded_at: Timestamp::from_millis(get(from, 13)?),
                why: DiscardAudit { actor: get(from, 14)?, reason: get(from, 15)? },
            })
        };
        let mut found = self.read(&self.listed(&self.statements.discarded, which).await?, of)?;
        found.truncate(which.limit);
        Ok(found)
    }
}

fn quarantined(from: &mysql_async::Row) -> Attempt<Quarantined> {
    Ok(Quarantined {
        row: row(from)?,
        quarantined_at: get::<Option<i64>>(from, 11)?.map(Timestamp::from_millis),
        fault: get(from, 12)?,
    })
}
