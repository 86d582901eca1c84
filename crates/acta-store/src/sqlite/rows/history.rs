//! Events, signals and saved steps.

use acta_core::model::steps::StepCounts;
use acta_core::model::{Entry, EntryTimes};
use acta_core::rules::Rows;
use acta_core::rules::journal::Cut;
use acta_core::{Json, Label, Name, Result};
use rusqlite::Row;

use super::{SqlRows, millis};
use crate::sqlite::codec;
use crate::sqlite::connection::statement;

pub(super) fn record(rows: &mut SqlRows<'_, '_>, entry: &Entry, times: EntryTimes) -> Result<()> {
    let kind = serde_json::to_string(&entry.event).unwrap_or_default();
    rows.session.db.execute(
        statement!("record"),
        (
            rows.ns,
            entry.row.map(u64::cast_signed),
            entry.at.as_millis(),
            kind.trim_matches('"'),
            entry.lane.as_ref().map(Label::as_str),
            entry.fence.map(u64::cast_signed),
            entry.actor.as_ref().map(Label::as_str),
            &entry.reason,
            millis(entry.run_at),
            entry.exception.as_ref().map(Json::as_str),
            millis(times.claimed_at),
            millis(times.was_due_at),
        ),
    )?;
    Ok(())
}

pub(super) fn last_hold(rows: &mut SqlRows<'_, '_>, lane: Option<&Label>) -> Result<Option<Entry>> {
    rows.session.db.first(statement!("last_hold"), (rows.ns, lane.map(Label::as_str)), codec::entry)
}

pub(super) fn push_signal(rows: &mut SqlRows<'_, '_>, row: u64, name: &Name, payload: &Json) -> Result<()> {
    let params = (row.cast_signed(), name.as_str(), payload.as_str());
    rows.session.db.execute(statement!("push_signal"), params)?;
    Ok(())
}

pub(super) fn first_signal(rows: &mut SqlRows<'_, '_>, row: u64) -> Result<Option<Name>> {
    rows.session
        .db
        .first(statement!("first_signal"), [row.cast_signed()], |row| row.get::<_, String>(0).map(Name::trusted))
}

pub(super) fn pop_signal(rows: &mut SqlRows<'_, '_>, row: u64, name: &Name) -> Result<Option<Json>> {
    let params = (row.cast_signed(), name.as_str());
    rows.session.db.first(statement!("pop_signal"), params, |row| codec::json(row, 0))
}

pub(super) fn steps(rows: &mut SqlRows<'_, '_>, row: u64) -> Result<Vec<(String, Json)>> {
    let read = |row: &Row<'_>| Ok((row.get(0)?, codec::json(row, 1)?));
    rows.session.db.all(statement!("steps"), (row.cast_signed(), true), read)
}

pub(super) fn step_counts(rows: &mut SqlRows<'_, '_>, row: u64) -> Result<StepCounts> {
    let counts =
        rows.session.db.first(statement!("step_counts"), [row.cast_signed()], |row| codec::step_counts(row))?;
    counts.flatten().map_or_else(|| Ok(StepCounts::of_names(&rows.step_names(row)?)), Ok)
}

pub(super) fn forget(rows: &mut SqlRows<'_, '_>, row: u64) -> Result<()> {
    rows.session.db.execute(statement!("delete_signals"), [row.cast_signed()])?;
    rows.session.db.execute(statement!("delete_child_links"), [row.cast_signed(), 0])?;
    rows.session.db.execute(statement!("delete_steps"), [row.cast_signed()])?;
    Ok(())
}

pub(super) fn cut_steps(rows: &mut SqlRows<'_, '_>, row: u64, cut: &Cut) -> Result<()> {
    if let Some(kept) = cut.children {
        rows.session.db.execute(statement!("delete_child_links"), [row.cast_signed(), kept.cast_signed()])?;
    }
    let discard = |name| rows.session.db.execute(statement!("delete_step"), (row.cast_signed(), name)).map(drop);
    cut.discarded.iter().try_for_each(discard)
}

pub(super) fn last_step_and_retry(rows: &mut SqlRows<'_, '_>, row: u64) -> Result<(Option<u64>, Option<u64>)> {
    let fence = |row: &Row<'_>, column| row.get::<_, Option<i64>>(column).map(|fence| fence.map(i64::cast_unsigned));
    let read = |row: &Row<'_>| Ok((fence(row, 0)?, fence(row, 1)?));
    Ok(rows.session.db.first(statement!("last_step_and_retry"), [row.cast_signed()], read)?.unwrap_or_default())
}
