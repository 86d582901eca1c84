//! The state of concurrency and rate limits.

use std::collections::BTreeMap;

use acta_core::interface::MAX_PARKED;
use acta_core::model::{Throttle, has_partitions};
use acta_core::rules::Rows;
use acta_core::rules::turns::TURN_PREFIX;
use acta_core::{JobId, Namespace, QueueConfig, Result};
use rusqlite::Row;

use super::{SqlRows, count_of};
use crate::sqlite::codec;
use crate::sqlite::connection::statement;

/// The held jobs, with their rows and their stored limit keys.
fn held(rows: &mut SqlRows<'_, '_>) -> Result<Vec<(u64, JobId, Option<String>)>> {
    rows.flush()?;
    let read = |row: &Row<'_>| Ok((codec::number(row, 0)?, codec::id(row, 1)?, row.get(2)?));
    rows.session.db.all(statement!("slots"), [rows.ns], read)
}

/// The stored limit key, or else the key derived from the job's name and payload.
fn key_or_derived(
    rows: &mut SqlRows<'_, '_>,
    row: u64,
    stored: Option<String>,
    config: &QueueConfig,
) -> Result<Option<String>> {
    if let Some(key) = stored.filter(|key| !key.starts_with(TURN_PREFIX)) {
        return Ok((!key.is_empty()).then_some(key));
    }
    let job = if has_partitions(config) { rows.identity(row)? } else { rows.outline(row)? };
    Ok(config.limit_key(&job))
}

pub(super) fn slots(rows: &mut SqlRows<'_, '_>, config: &QueueConfig) -> Result<Vec<(JobId, Option<String>)>> {
    held(rows)?.into_iter().map(|(row, id, stored)| Ok((id, key_or_derived(rows, row, stored, config)?))).collect()
}

pub(super) fn key(rows: &mut SqlRows<'_, '_>, row: u64, config: &QueueConfig) -> Result<Option<String>> {
    rows.flush()?;
    let stored = rows.session.db.first(statement!("limit_key"), [row.cast_signed()], |row| row.get(0))?;
    key_or_derived(rows, row, stored.flatten(), config)
}

/// Stores limit keys. Storing a key parks a candidate, so jobs that are being claimed are written first.
pub(super) fn save_keys<'k>(rows: &mut SqlRows<'_, '_>, keys: impl Iterator<Item = (u64, &'k str)>) -> Result<()> {
    rows.flush()?;
    for (row, key) in keys {
        rows.session.db.execute(statement!("save_limit_key"), (row.cast_signed(), key))?;
    }
    Ok(())
}

pub(super) fn unpark(rows: &mut SqlRows<'_, '_>) -> Result<bool> {
    let is_unparking = rows.session.db.first(statement!("is_unparking"), [rows.ns], |row| row.get(0))?;
    if is_unparking == Some(true) { unpark_some(rows) } else { Ok(false) }
}

fn unpark_some(rows: &mut SqlRows<'_, '_>) -> Result<bool> {
    rows.flush()?;
    let has_more = rows.session.db.execute(statement!("unpark"), (rows.ns, count_of(MAX_PARKED)))? == MAX_PARKED;
    rows.session.db.execute(statement!("save_unparking"), (rows.ns, has_more))?;
    Ok(has_more)
}

impl SqlRows<'_, '_> {
    /// Counts the held jobs against new limits, and begins to unpark the jobs that the earlier limits held back.
    pub(in crate::sqlite) fn change_limits(&mut self, config: &QueueConfig) -> Result<()> {
        if !config.limits.is_empty() {
            let held_rows = held(self)?;
            let derive = |(row, _, _)| Ok((row, key_or_derived(self, row, None, config)?));
            let slots = held_rows.into_iter().map(derive).collect::<Result<Vec<_>>>()?;
            self.save_slots(&slots)?;
        }
        unpark_some(self).map(drop)
    }
}

pub(super) fn throttles(rows: &mut SqlRows<'_, '_>, now_us: i64) -> Result<BTreeMap<String, Throttle>> {
    let read = |row: &Row<'_>| Ok((row.get(0)?, Throttle::new(row.get(1)?, row.get(2)?)));
    Ok(rows.session.db.all(statement!("throttles"), (rows.ns, now_us), read)?.into_iter().collect())
}

pub(super) fn in_other(
    rows: &mut SqlRows<'_, '_>,
    other: &Namespace,
    act: &mut dyn FnMut(&mut dyn Rows) -> Result<()>,
) -> Result<()> {
    rows.flush()?;
    let Some((ns, queue)) = rows.session.namespace(other)? else { return Ok(()) };
    // Not `SqlRows::new`, which would clear the cached states of this queue.
    act(&mut SqlRows { session: rows.session, ns, queue, keys: Vec::new(), announced: Vec::new() })
}

pub(super) fn save_throttles(
    rows: &mut SqlRows<'_, '_>,
    throttles: BTreeMap<String, Throttle>,
    now_us: i64,
) -> Result<()> {
    for (key, throttle) in throttles {
        rows.session
            .db
            .execute(statement!("save_throttle"), (rows.ns, key, throttle.until_us, throttle.interval_us))?;
    }
    rows.session.db.execute(statement!("remove_throttles"), (rows.ns, now_us)).map(drop)
}
