//! Reads a job's history and steps.

use acta_core::interface::{FoundStep, Life, LifeParts, MAX_PAUSES, Signal, StepQuery, TransactionStatus};
use acta_core::{JobId, Name, Result};
use tokio_postgres::Row;

use super::codec::{self, get};
use super::query::locate;
use super::rows::most;
use super::session::{Session, params, statement};

pub(super) fn life(session: &Session, id: &JobId, parts: LifeParts) -> Result<Life> {
    let ((_, job), mut life) = (locate(session, id)?, Life::default());
    if parts.has_signals() {
        let rows = session.last(statement!("signals"), params![job => INT8, parts == LifeParts::Signals => BOOL])?;
        let signal =
            |row: &Row| Ok(Signal { name: Name::trusted(get::<&str>(row, 0)?), payload: codec::json(row, 1)? });
        life.signals = rows.iter().map(signal).collect::<Result<_>>()?;
    }
    if parts == LifeParts::All {
        let rows = session.all(statement!("pauses"), params![job => INT8, most(MAX_PAUSES) => INT8])?;
        life.pauses = rows.iter().filter_map(|row| codec::known_entry(row).transpose()).collect::<Result<_>>()?;
    }
    if parts.has_history() {
        let (sql, params) = (statement!("history"), params![job => INT8]);
        for row in if parts.has_steps() { session.all(sql, params)? } else { session.last(sql, params)? } {
            life.history.extend(codec::known_entry(&row)?.zip(Some(codec::entry_times(&row)?)));
        }
    }
    if parts.has_steps() {
        let rows = session.last(statement!("steps"), params![job => INT8, parts != LifeParts::Outline => BOOL])?;
        life.steps = rows.iter().map(codec::step).collect::<Result<_>>()?;
    }
    Ok(life)
}

pub(super) fn find_steps(session: &Session, id: &JobId, query: &StepQuery) -> Result<Vec<FoundStep>> {
    let (_, job) = locate(session, id)?;
    let (names, kinds) = (Vec::from_iter(&query.names), query.kind_numbers());
    let params = params![job => INT8, names => TEXT_ARRAY, kinds => INT2_ARRAY];
    let step = |row: &Row| {
        let (position, ordinal) = (get(row, 2)?, get::<i32>(row, 3)?.unsigned_abs());
        Ok(FoundStep { name: get(row, 0)?, value: codec::json(row, 1)?, position, ordinal })
    };
    session.last(statement!("find_steps"), params)?.iter().map(step).collect()
}

pub(super) fn transactions(session: &Session, ids: &[i64]) -> Result<Vec<TransactionStatus>> {
    let status = |row: &Row| {
        Ok(match get::<Option<&str>>(row, 0)? {
            Some("committed") => TransactionStatus::Committed,
            Some("in progress") => TransactionStatus::Open,
            _ => TransactionStatus::RolledBack,
        })
    };
    session.last(statement!("transactions"), params![ids => INT8_ARRAY])?.iter().map(status).collect()
}
