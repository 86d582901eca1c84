//! Records.

use std::collections::HashMap;
use std::sync::Arc;

use acta_core::interface::{Record, RecordKind, RecordQuery, Swap};
use acta_core::{Result, Timestamp};
use tokio_postgres::Row;

use super::PostgresStore;
use super::codec::{self, get};
use super::connection::Connections;
use super::connection::capacity::Call;
use super::session::{Session, params, statement};
use crate::batcher::Batcher;

pub(super) fn decode(row: &Row) -> Result<Record> {
    Ok(Record::new(get(row, 0)?, get(row, 1)?, &codec::json(row, 2)?)?.expiring(Timestamp::from_millis(get(row, 3)?)))
}

pub(super) async fn list(db: &Connections, kind: &str, key: Option<&str>, now: Option<i64>) -> Result<Vec<Record>> {
    let sql = if key.is_some() { statement!("find_record") } else { statement!("records") };
    db.all_as(Call::Urgent, None, sql, params![kind => TEXT, now => INT8, key => TEXT])
        .await?
        .iter()
        .map(decode)
        .collect()
}

async fn page(db: &Connections, query: &RecordQuery, now: Option<i64>) -> Result<Vec<Record>> {
    let sql = if query.descending { statement!("last_records") } else { statement!("first_records") };
    let (kind, keys, limit) = (query.kind.name(), query.keys(), super::rows::most(query.limit));
    let skip = super::rows::most(query.skip);
    let params = params![kind => TEXT, now => INT8, keys.start => TEXT, keys.end => TEXT, limit => INT8, skip => INT8];
    db.all_as(Call::Urgent, None, sql, params).await?.iter().map(decode).collect()
}

pub(super) fn put(session: &Session, record: &Record) -> Result<()> {
    let (value, expires_at) = (record.value.as_str(), record.expires_at.as_millis());
    let params = params![record.kind => TEXT, record.key => TEXT, value => TEXT, expires_at => INT8];
    session.defer(statement!("put_record"), params)
}

/// Locks these keys until the transaction ends, and returns the records that they have.
pub(super) fn hold(session: &Session, kind: &str, keys: &[&str], now: Option<i64>) -> Result<Vec<Record>> {
    session.defer(statement!("lock_records"), params![keys => TEXT_ARRAY])?;
    let rows = session.all(statement!("hold_records"), params![kind => TEXT, now => INT8, keys => TEXT_ARRAY])?;
    rows.iter().map(decode).collect()
}

/// Makes swaps of one kind in order, and returns whether each wrote.
pub(super) fn swap(session: &Session, swaps: &[Swap], now: Option<i64>) -> Result<Vec<bool>> {
    let keys: Vec<_> = swaps.iter().map(|swap| swap.record.key.as_str()).collect();
    let held = hold(session, &swaps[0].record.kind, &keys, now)?;
    let mut current: HashMap<_, _> = held.iter().map(|record| (&record.key, &record.value)).collect();
    let mut written = Vec::with_capacity(swaps.len());
    for Swap { expected, record } in swaps {
        let is_expected = current.get(&record.key).copied() == expected.as_ref();
        if is_expected {
            current.insert(&record.key, &record.value);
            put(session, record)?;
        }
        written.push(is_expected);
    }
    if written.contains(&true) {
        session.defer(statement!("remove_expired_records"), params![now => INT8])?;
    }
    Ok(written)
}

/// The calls that wait to share a round trip.
#[derive(Debug, Default)]
pub(super) struct Shared {
    pages: Arc<Batcher<String, (), Vec<Record>>>,
    swaps: Arc<Batcher<(), Swap, bool>>,
}

impl PostgresStore {
    pub(super) async fn list_records(&self, kind: &str, key: Option<String>) -> Result<Vec<Record>> {
        // A worker looks up these kinds for each of its queues.
        let is_per_queue = [RecordKind::Worker, RecordKind::Request].iter().any(|known| known.name() == kind);
        let Some(key) = key.as_ref().filter(|_| is_per_queue) else {
            return list(&self.db, kind, key.as_deref(), self.given_now()).await;
        };
        let row = self.look_up_one(Call::Urgent, statement!("find_records"), kind, key.clone()).await?;
        get::<Option<&str>>(&row, 0)?.map(|_| decode(&row)).into_iter().collect()
    }

    /// Concurrent calls for the same page share its statement.
    pub(super) async fn page_of_records(&self, query: RecordQuery) -> Result<Vec<Record>> {
        let (db, clock, key) = (Arc::clone(&self.db), self.clock.clone(), format!("{query:?}"));
        let send = move |calls: Vec<()>| {
            let (db, query) = (Arc::clone(&db), query.clone());
            let now = clock.as_ref().map(|clock| clock.now().as_millis());
            async move { vec![page(&db, &query, now).await; calls.len()] }
        };
        self.shared_records.pages.submit(key, (), 0, send).await
    }

    /// Concurrent swaps of workers' records share a transaction. Other kinds do not, because they may wait for a lock.
    pub(super) async fn swap_one_record(&self, one: Swap) -> Result<bool> {
        let (db, clock) = (Arc::clone(&self.db), self.clock.clone());
        if one.record.kind != RecordKind::Worker.name() {
            return Ok(swap_all(db, vec![one], self.given_now()).await? == [true]);
        }
        let send = move |swaps: Vec<Swap>| {
            let now = clock.as_ref().map(|clock| clock.now().as_millis());
            let (count, written) = (swaps.len(), swap_all(Arc::clone(&db), swaps, now));
            async move {
                written.await.map_or_else(|error| vec![Err(error); count], |all| all.into_iter().map(Ok).collect())
            }
        };
        self.shared_records.swaps.submit((), one, 0, send).await
    }
}

async fn swap_all(db: Arc<Connections>, swaps: Vec<Swap>, now: Option<i64>) -> Result<Vec<bool>> {
    db.write_as(Call::Other, move |session| swap(session, &swaps, now)).await
}
