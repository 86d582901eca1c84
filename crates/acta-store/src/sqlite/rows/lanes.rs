//! Lanes.

use acta_core::model::{Lane, LaneNumber};
use acta_core::{Label, Result};
use rusqlite::Row;

use super::{SqlRows, count_of};
use crate::sqlite::codec;
use crate::sqlite::connection::statement;

pub(super) fn page(rows: &mut SqlRows<'_, '_>, after: Option<&Label>, limit: usize) -> Result<Vec<Lane>> {
    let params = (rows.ns, after.map_or("", Label::as_str), count_of(limit));
    rows.session.db.all(statement!("lanes"), params, codec::lane)
}

pub(super) fn named(rows: &mut SqlRows<'_, '_>, name: &Label) -> Result<Option<Lane>> {
    let read = |row: &Row<'_>| {
        Ok(Lane {
            number: LaneNumber(codec::number(row, 0)?),
            name: name.clone(),
            live: codec::number(row, 1)?,
            paused: row.get(2)?,
        })
    };
    rows.session.db.first(statement!("lane"), (rows.ns, name.as_str()), read)
}

pub(super) fn numbered(rows: &mut SqlRows<'_, '_>, number: LaneNumber) -> Result<Lane> {
    let read = |row: &Row<'_>| {
        Ok(Lane {
            number,
            name: Label::trusted(row.get::<_, String>(0)?),
            live: codec::number(row, 1)?,
            paused: row.get(2)?,
        })
    };
    let found = rows.session.db.first(statement!("lane_numbered"), [number.0.cast_signed()], read)?;
    found.ok_or_else(|| rows.session.db.unreadable(&format!("lane {}", number.0), "does not exist"))
}

pub(super) fn add(rows: &mut SqlRows<'_, '_>, name: &Label) -> Result<Lane> {
    rows.session.db.execute(statement!("add_lane"), (rows.ns, name.as_str()))?;
    let number = LaneNumber(rows.session.db.raw.last_insert_rowid().cast_unsigned());
    Ok(Lane { number, name: name.clone(), live: 0, paused: false })
}

pub(super) fn save(rows: &mut SqlRows<'_, '_>, lane: &Lane) -> Result<()> {
    let params = (lane.number.0.cast_signed(), lane.live.cast_signed(), lane.paused);
    rows.session.db.execute(statement!("save_lane"), params)?;
    Ok(())
}

pub(super) fn remove(rows: &mut SqlRows<'_, '_>, number: LaneNumber) -> Result<()> {
    rows.session.db.execute(statement!("remove_lane"), [number.0.cast_signed()])?;
    Ok(())
}
