//! The outbox for PostgreSQL.

use std::sync::{Mutex, MutexGuard, PoisonError};

use acta_core::loops::relay::{
    DiscardAudit, Discarded, MAX_LEASE, OutboxStats, PollResult, QuarantineFilter, Quarantined, Reason, RelayLease,
    Requeue, Row, Source,
};
use acta_core::{Error, Result, Span, Timestamp};
use async_trait::async_trait;

use super::table::{Postgres, Statements};
use super::{
    Dialect, Holder, Maintenance, Polled, RELEASE_BATCH, SWEEP_BATCH, TableName, held, ids, lanes, lanes_to_unpark,
    unpark_limit,
};
use crate::postgres::client::{Connections, Param, get, params};

/// One connection polls while the other defers or quarantines rows.
const CONNECTIONS: usize = 2;

/// An outbox in a PostgreSQL database.
#[derive(Debug)]
pub struct PostgresOutbox {
    db: Connections,
    place: String,
    statements: Statements,
    /// PostgreSQL-specific statements.
    own: Postgres,
    maintenance: Mutex<Maintenance>,
}

impl PostgresOutbox {
    /// Creates the outbox for the database at `url`. Connects on first use.
    pub fn new(url: &str, table: &TableName) -> Result<Self> {
        let db = Connections::new(&url.parse()?, CONNECTIONS)?;
        let place = format!("the outbox {} in {}", table.as_str(), db.place());
        let statements = Statements::new(Dialect::Postgres, table);
        let own = Postgres::new(Dialect::Postgres, table);
        Ok(Self { db, place, statements, own, maintenance: Mutex::default() })
    }

    fn maintenance(&self) -> MutexGuard<'_, Maintenance> {
        // No code panics while holding this lock.
        self.maintenance.lock().unwrap_or_else(PoisonError::into_inner)
    }

    async fn all(&self, sql: &str, params: &[Param<'_>]) -> Result<Vec<tokio_postgres::Row>> {
        let client = self.db.get().await?;
        client.attend(client.watch(client.query_typed(sql, params))).await.map_err(|error| {
            client.detect_failover(&error);
            let mut why =
                error.as_db_error().map_or_else(|| error.to_string(), |db_error| db_error.message().to_owned());
            if error.code() == Some(&tokio_postgres::error::SqlState::UNDEFINED_TABLE) {
                why.push_str("; create it with the script from `orchestrator outbox ddl --for postgres`");
            }
            // This code means that a table in a publication has no replica identity.
            if error.code() == Some(&tokio_postgres::error::SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE) {
                why.push_str("; run the script that `orchestrator outbox ddl --for postgres --upgrade` prints");
                return Error::misconfigured(&self.place, why);
            }
            // A constraint, a missing schema, table or privilege, or an exception from a trigger.
            if matches!(error.code().and_then(|code| code.code().get(..2)), Some("23" | "3F" | "42" | "P0")) {
                return Error::misconfigured(&self.place, why);
            }
            Error::Unavailable { place: self.place.clone(), why }
        })
    }

    async fn listed(&self, sql: &str, which: &QuarantineFilter) -> Result<Vec<tokio_postgres::Row>> {
        let is_some = i32::from(which.ids.is_some());
        let ids = which.ids.as_deref().unwrap_or_default();
        let limit = i64::try_from(which.limit).unwrap_or(i64::MAX);
        let params = params![
            which.after => INT8,
            which.namespace => TEXT,
            which.lane => TEXT,
            is_some => INT4,
            ids => INT8_ARRAY,
            limit => INT8,
        ];
        self.all(sql, params).await
    }

    /// Runs a statement and returns the number of rows changed.
    async fn count(&self, sql: &str, params: &[Param<'_>]) -> Result<u64> {
        let sql = format!("WITH changed AS ({sql} RETURNING 1) SELECT count(*) FROM changed");
        let rows = self.all(&sql, params).await?;
        rows.first().map_or(Ok(0), |row| get::<i64>(row, 0).map(i64::unsigned_abs))
    }

    async fn holder(&self) -> Result<Holder> {
        let rows = self.all(&self.statements.holder, &[]).await?;
        let row = rows.first().ok_or_else(|| self.is_empty())?;
        Ok(Holder { relay: get(row, 0)?, until_ms: get(row, 1)?, since_ms: get(row, 2)?, now_ms: get(row, 3)? })
    }

    fn is_empty(&self) -> Error {
        Error::misconfigured(
            self.place.clone(),
            "its _source table is empty; insert the row that `orchestrator outbox ddl` prints",
        )
    }

    async fn ids(&self, sql: &str, params: &[Param<'_>]) -> Result<Vec<i64>> {
        self.all(sql, params).await?.iter().map(|row| get(row, 0)).collect()
    }

    async fn release(&self) -> Result<()> {
        let due = self.ids(&self.own.due, params![RELEASE_BATCH => INT8]).await?;
        if !due.is_empty() {
            self.all(&self.statements.release, params![due => INT8_ARRAY]).await?;
        }
        Ok(())
    }

    /// Unparks stranded lanes. Returns whether any rows were unparked or the first full pass is incomplete.
    async fn sweep(&self) -> Result<bool> {
        let (namespace, lane) = self.maintenance().cursor.clone();
        let params = params![namespace => TEXT, lane => TEXT, i64::from(SWEEP_BATCH) => INT8];
        let found = self.all(&self.statements.sweep, params).await?;
        let last = found.last().map(|row| Ok::<_, Error>((get(row, 0)?, get(row, 1)?))).transpose()?;
        let parked = found.iter().map(|row| get(row, 2)).collect::<Result<Vec<Option<i64>>>>()?;
        let parked: Vec<i64> = parked.into_iter().flatten().collect();
        self.unpark(&parked).await?;
        let mut maintenance = self.maintenance();
        maintenance.has_swept(found.len(), last);
        Ok(!parked.is_empty() || !maintenance.has_full_sweep)
    }

    async fn unpark(&self, ids: &[i64]) -> Result<()> {
        if !ids.is_empty() {
            self.all(&self.statements.unpark, params![ids => INT8_ARRAY]).await?;
        }
        Ok(())
    }

    /// Unparks up to `max_rows` rows of each lane, unless a deferred row precedes them.
    async fn unpark_lanes(&self, lanes: &[(&str, &str)], max_rows: i64) -> Result<()> {
        if lanes.is_empty() {
            return Ok(());
        }
        let (queues, names): (Vec<&str>, Vec<&str>) = lanes.iter().copied().unzip();
        let params = params![queues => TEXT_ARRAY, names => TEXT_ARRAY, max_rows => INT8];
        let parked = self.ids(&self.own.parked, params).await?;
        self.unpark(&parked).await
    }
}

fn row(from: &tokio_postgres::Row) -> Result<Row> {
    Ok(Row {
        id: get(from, 0)?,
        message: get(from, 1)?,
        namespace: get(from, 2)?,
        name: get(from, 3)?,
        payload: get(from, 4)?,
        lane: get(from, 5)?,
        dedup_key: get(from, 6)?,
        options: get(from, 7)?,
        refusals: get::<i32>(from, 8)?.unsigned_abs(),
        staged_at: Timestamp::from_millis(get(from, 9)?),
        requeued_at: get::<Option<i64>>(from, 10)?.map(Timestamp::from_millis),
        has_behind: false,
    })
}

#[async_trait]
impl Source for PostgresOutbox {
    async fn id(&self) -> Result<String> {
        let rows = self.all(&self.statements.source_id, &[]).await?;
        get(rows.first().ok_or_else(|| self.is_empty())?, 0)
    }

    async fn hold(&self, relay: &str, hold: Span, is_clear: bool) -> Result<Option<RelayLease>> {
        let params = params![
            relay => TEXT,
            hold.as_millis() => INT8,
            i32::from(is_clear) => INT4,
            MAX_LEASE.as_millis() => INT8,
        ];
        self.all(&self.statements.hold, params).await?;
        Ok(held(&self.holder().await?, relay))
    }

    async fn let_go(&self, relay: &str) -> Result<()> {
        self.all(&self.statements.let_go, params![relay => TEXT]).await.map(|_| ())
    }

    async fn look(&self, max_rows: usize, in_flight: &[i64], skipped: &[String]) -> Result<PollResult> {
        let is_release_due = self.maintenance().is_release_due();
        if is_release_due {
            self.release().await?;
        }
        let is_sweep_due = self.maintenance().is_sweep_due();
        let has_swept = is_sweep_due && self.sweep().await?;
        let max_rows = i64::try_from(max_rows).unwrap_or(i64::MAX);
        let params = params![max_rows => INT8, in_flight => INT8_ARRAY, skipped => TEXT_ARRAY];
        let seen = self.all(&self.own.poll, params).await?;
        let seen = seen.iter().map(|from| Ok((row(from)?, get(from, 11)?))).collect::<Result<Vec<_>>>()?;
        let Polled { deliverable, behind } = Polled::of(seen);
        let mut has_found = has_swept || !deliverable.is_empty();
        if !behind.is_empty() {
            has_found |= self.count(&self.statements.park, params![ids(&behind) => INT8_ARRAY]).await? > 0;
            // The blocking row may have been deleted since the poll. Any later deletion will see these rows parked.
            self.unpark_lanes(&lanes(&behind), 1).await?;
        }
        Ok(PollResult { rows: deliverable, has_found })
    }

    async fn remove(&self, rows: &[Row]) -> Result<u64> {
        let messages: Vec<&str> = rows.iter().map(|row| row.message.as_str()).collect();
        let deleted = self.count(&self.own.remove, params![ids(rows) => INT8_ARRAY, messages => TEXT_ARRAY]).await?;
        // Commit the deletion first, so that a relay that parks a row concurrently sees it when it rechecks the lane.
        let lanes = lanes_to_unpark(rows);
        self.unpark_lanes(&lanes, unpark_limit(lanes.len())).await?;
        Ok(deleted)
    }

    async fn defer(&self, row: &Row, behind: &[i64], delay: Span, error: &str) -> Result<()> {
        let params = params![vec![row.id] => INT8_ARRAY, row.message => TEXT, delay.as_millis() => INT8, error => TEXT];
        self.all(&self.statements.defer, params).await?;
        if !behind.is_empty() {
            self.all(&self.statements.park, params![behind => INT8_ARRAY]).await?;
        }
        Ok(())
    }

    async fn waiting_keys(&self) -> Result<Vec<(String, String, i64)>> {
        let rows = self.all(&self.statements.waiting_keys, &[]).await?;
        rows.iter().map(|row| Ok((get(row, 0)?, get(row, 1)?, get(row, 2)?))).collect()
    }

    async fn postpone(&self, ids: &[i64], delay: Span) -> Result<()> {
        self.all(&self.statements.postpone, params![ids => INT8_ARRAY, delay.as_millis() => INT8]).await.map(drop)
    }

    async fn quarantine(&self, row: &Row, reason: &Reason) -> Result<()> {
        let params = params![vec![row.id] => INT8_ARRAY, row.message => TEXT, reason.to_string() => TEXT];
        self.all(&self.statements.quarantine, params).await?;
        self.unpark_lanes(&lanes([row]), unpark_limit(1)).await
    }

    async fn standing(&self) -> Result<OutboxStats> {
        let mut stats = self.holder().await?.stats();
        for row in &self.all(&self.statements.standing, &[]).await? {
            super::add_status(&mut stats, get::<i16>(row, 0)?.into(), get(row, 1)?, get(row, 2)?);
        }
        Ok(stats)
    }

    async fn quarantined(&self, which: &QuarantineFilter) -> Result<Vec<Quarantined>> {
        self.listed(&self.statements.quarantined, which).await?.iter().map(quarantined).collect()
    }

    async fn correct(&self, row: &Row, payload: &acta_core::Json) -> Result<bool> {
        let params = params![row.id => INT8, row.message => TEXT, payload.as_str() => TEXT];
        Ok(self.count(&self.statements.correct, params).await? > 0)
    }

    async fn quarantined_with(&self, keys: &[&str]) -> Result<Vec<(String, String, i64)>> {
        let rows = self.all(&self.statements.quarantined_with, params![keys => TEXT_ARRAY]).await?;
        rows.iter().map(|row| Ok((get(row, 0)?, get(row, 1)?, get(row, 2)?))).collect()
    }

    async fn requeue(&self, rows: &[Requeue]) -> Result<u64> {
        let mut done = 0;
        for Requeue { id, message, anew } in rows {
            done += self.count(&self.statements.requeue, params![id => INT8, message => TEXT, anew => TEXT]).await?;
        }
        Ok(done)
    }

    async fn discard(&self, ids: &[i64]) -> Result<u64> {
        self.count(&self.statements.discard, params![ids => INT8_ARRAY]).await
    }

    async fn keep(&self, ids: &[i64], why: &DiscardAudit) -> Result<()> {
        let params = params![ids => INT8_ARRAY, why.actor => TEXT, why.reason => TEXT];
        self.all(&self.statements.keep, params).await.map(|_| ())
    }

    async fn discarded(&self, which: &QuarantineFilter) -> Result<Vec<Discarded>> {
        let of = |from: &tokio_postgres::Row| {
            Ok(Discarded {
                quarantined: quarantined(from)?,
                discarded_at: Timestamp::from_millis(get(from, 13)?),
                why: DiscardAudit { actor: get(from, 14)?, reason: get(from, 15)? },
            })
        };
        self.listed(&self.statements.discarded, which).await?.iter().map(of).collect()
    }
}

fn quarantined(from: &tokio_postgres::Row) -> Result<Quarantined> {
    Ok(Quarantined {
        row: row(from)?,
        quarantined_at: get::<Option<i64>>(from, 11)?.map(Timestamp::from_millis),
        fault: get(from, 12)?,
    })
}
