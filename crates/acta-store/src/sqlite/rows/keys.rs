//! Deduplication keys. Writes are buffered until the next read or the end of the operation.

use std::collections::HashMap;

use acta_core::model::KeyRecord;
use acta_core::rules::Rows;
use acta_core::{Label, Result, Timestamp};
use rusqlite::Row;

use super::{SqlRows, count_of};
use crate::sqlite::codec;
use crate::sqlite::codec::key_record;
use crate::sqlite::connection::{chunk_of, statement};

pub(super) fn flush(rows: &mut SqlRows<'_, '_>) -> Result<()> {
    // Insert in index order. Keys staged in the same millisecond arrive unordered.
    rows.keys.sort_by(|(one, _), (other, _)| one.cmp(other));
    let mut rest = &rows.keys[..];
    while !rest.is_empty() {
        let (chunk, behind) = rest.split_at(chunk_of(rest.len()));
        let cells = chunk.iter().flat_map(|(key, record)| codec::key_cells(rows.ns, key, record));
        rows.session.db.insert_many(statement!("save_key"), chunk.len(), &cells.collect::<Vec<_>>())?;
        rest = behind;
    }
    rows.keys.clear();
    Ok(())
}

pub(super) fn find(rows: &mut SqlRows<'_, '_>, key: &Label) -> Result<Option<KeyRecord>> {
    flush(rows)?;
    rows.session.db.first(statement!("key"), (rows.ns, key.as_str()), key_record)
}

pub(super) fn find_many(rows: &mut SqlRows<'_, '_>, keys: &[&Label]) -> Result<Vec<Option<KeyRecord>>> {
    let (Some(first), Some(last)) = (keys.iter().min(), keys.iter().max()) else { return Ok(Vec::new()) };
    flush(rows)?;
    // Delivery keys start with their staging time, so the range from the first to the last is usually empty.
    let few = keys.len() / 4;
    let between = (rows.ns, first.as_str(), last.as_str(), count_of(few + 1));
    let read = |row: &Row<'_>| Ok((row.get::<_, String>(4)?, key_record(row)?));
    let found: Vec<(String, KeyRecord)> = rows.session.db.all(statement!("keys_between"), between, read)?;
    if found.len() > few {
        return keys.iter().map(|key| rows.key(key)).collect();
    }
    let found: HashMap<String, KeyRecord> = found.into_iter().collect();
    Ok(keys.iter().map(|key| found.get(key.as_str()).cloned()).collect())
}

pub(super) fn remove(rows: &mut SqlRows<'_, '_>, key: &Label) -> Result<()> {
    flush(rows)?;
    rows.session.db.execute(statement!("remove_key"), (rows.ns, key.as_str()))?;
    Ok(())
}

pub(super) fn remove_expired(rows: &mut SqlRows<'_, '_>, now: Timestamp, limit: usize) -> Result<usize> {
    flush(rows)?;
    rows.session.db.execute(statement!("remove_expired_keys"), (rows.ns, now.as_millis(), count_of(limit)))
}
