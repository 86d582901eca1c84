//! Records.

use acta_core::store::{Record, RecordQuery};
use acta_core::{Json, Result, Timestamp};
use tokio_postgres::Row;

use super::codec::{self, get};
use super::connection::Connections;
use super::connection::capacity::Call;
use super::session::{Session, params, statement};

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

pub(super) async fn page(db: &Connections, query: &RecordQuery, now: Option<i64>) -> Result<Vec<Record>> {
    let sql = if query.descending { statement!("last_records") } else { statement!("first_records") };
    let (kind, keys, limit) = (query.kind.name(), query.keys(), super::rows::most(query.limit));
    let params = params![kind => TEXT, now => INT8, keys.start => TEXT, keys.end => TEXT, limit => INT8];
    db.all_as(Call::Urgent, None, sql, params).await?.iter().map(decode).collect()
}

pub(super) fn put(session: &Session, record: &Record) -> Result<()> {
    let (value, expires_at) = (record.value.as_str(), record.expires_at.as_millis());
    let params = params![record.kind => TEXT, record.key => TEXT, value => TEXT, expires_at => INT8];
    session.defer(statement!("put_record"), params)
}

pub(super) fn swap(session: &Session, expected: Option<&Json>, record: &Record, now: Option<i64>) -> Result<bool> {
    session.defer(statement!("lock_record"), params![record.key => TEXT])?;
    let current =
        session.first(statement!("hold_record"), params![record.kind => TEXT, now => INT8, record.key => TEXT])?;
    if current.map(|row| codec::json(&row, 2)).transpose()?.as_ref() != expected {
        return Ok(false);
    }
    put(session, record)?;
    session.defer(statement!("remove_expired_records"), params![now => INT8])?;
    Ok(true)
}
