//! Reads a job's history and steps.

use acta_core::interface::{FoundStep, Life, LifeParts, MAX_PAUSES, Signal, StepQuery};
use acta_core::{JobId, Name, Result};
use rusqlite::Row;

use super::codec;
use super::connection::statement;
use super::session::Session;

pub(super) fn life(session: &mut Session<'_>, id: &JobId, parts: LifeParts) -> Result<Life> {
    let ((_, job), db, mut life) = (session.locate(id)?, session.db, Life::default());
    if parts.has_history() {
        let timed = |row: &Row<'_>| Ok(codec::known_entry(row)?.zip(Some(codec::entry_times(row)?)));
        life.history = db.all(statement!("history"), [job], timed)?.into_iter().flatten().collect();
    }
    if parts.has_steps() {
        life.steps = db.all(statement!("steps"), (job, parts != LifeParts::Outline), codec::step)?;
    }
    if parts.has_signals() {
        let signal =
            |row: &Row<'_>| Ok(Signal { name: Name::trusted(row.get::<_, String>(0)?), payload: codec::json(row, 1)? });
        life.signals = db.all(statement!("signals"), (job, parts == LifeParts::Signals), signal)?;
    }
    if parts == LifeParts::All {
        for is_of_lane in [false, true] {
            let params = (job, is_of_lane, MAX_PAUSES.cast_signed());
            life.pauses.extend(db.all(statement!("pauses"), params, codec::known_entry)?.into_iter().flatten().rev());
        }
    }
    Ok(life)
}

pub(super) fn find_steps(session: &mut Session<'_>, id: &JobId, query: &StepQuery) -> Result<Vec<FoundStep>> {
    let ((_, job), db, mut found) = (session.locate(id)?, session.db, Vec::new());
    let step = |row: &Row<'_>| {
        Ok(FoundStep { value: codec::json(row, 0)?, name: row.get(1)?, position: row.get(2)?, ordinal: row.get(3)? })
    };
    for kind in query.kind_numbers() {
        found.extend(db.first(statement!("last_step"), (job, kind), step)?);
    }
    for name in &query.names {
        found.extend(db.first(statement!("step"), (job, name), step)?);
    }
    Ok(found)
}
