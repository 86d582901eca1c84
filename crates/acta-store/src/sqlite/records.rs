//! Records.

use acta_core::interface::{Record, RecordQuery, RequestKey, Swap};
use acta_core::{Json, Result, Timestamp};

use super::connection::{Db, Statement, statement};

pub(super) fn select(db: &Db, statement: Statement, params: impl rusqlite::Params) -> Result<Vec<Record>> {
    let record = |(kind, key, value, expires_at): (String, String, String, i64)| {
        Ok(Record::new(&kind, &key, &Json::trusted(value))?.expiring(Timestamp::from_millis(expires_at)))
    };
    db.all(statement, params, |row| row.try_into())?.into_iter().map(record).collect()
}

pub(super) fn list(db: &Db, kind: &str, key: Option<&str>, now: Timestamp) -> Result<Vec<Record>> {
    match key {
        Some(key) => select(db, statement!("find_record"), (kind, now.as_millis(), key)),
        None => select(db, statement!("records"), (kind, now.as_millis())),
    }
}

pub(super) fn page(db: &Db, query: &RecordQuery, now: Timestamp) -> Result<Vec<Record>> {
    let statement = if query.descending { statement!("last_records") } else { statement!("first_records") };
    let (keys, [limit, skip]) =
        (query.keys(), [query.limit, query.skip].map(|count| i64::try_from(count).unwrap_or(i64::MAX)));
    select(db, statement, (query.kind.name(), now.as_millis(), keys.start, keys.end, limit, skip))
}

pub(super) fn put(db: &Db, record: &Record) -> Result<()> {
    let params = (&record.kind, &record.key, record.value.as_str(), record.expires_at.as_millis());
    db.execute(statement!("put_record"), params).map(drop)
}

pub(super) fn swap(db: &Db, expected: Option<&Json>, record: &Record, now: Timestamp) -> Result<bool> {
    if list(db, &record.kind, Some(&record.key), now)?.first().map(|current| &current.value) != expected {
        return Ok(false);
    }
    put(db, record)?;
    db.execute(statement!("remove_expired_records"), [now.as_millis()])?;
    Ok(true)
}

pub(super) fn require_swap(db: &Db, Swap { expected, record }: &Swap, now: Timestamp) -> Result<()> {
    Swap::require(swap(db, expected.as_ref(), record, now)?)
}

/// Saves the record of a request, unless it is a repeat. Refuses a key that a different request has used.
pub(super) fn take_request_key(db: &Db, key: &RequestKey, now: Timestamp) -> Result<()> {
    let record = key.record();
    if swap(db, None, record, now)? {
        return Ok(());
    }
    list(db, &record.kind, Some(&record.key), now)?.iter().try_for_each(|saved| key.check(&saved.value))
}
