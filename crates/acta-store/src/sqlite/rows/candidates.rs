//! Jobs that are due or can be claimed.

use acta_core::{Identity, JobState, Name, Result, Timestamp};
use rusqlite::Row;

use super::{SqlRows, count_of};
use crate::sqlite::codec;
use crate::sqlite::connection::{Statement, statement};

/// The numbers of the definitions whose candidates are wanted.
fn names_to_scan(rows: &mut SqlRows<'_, '_>, names: Option<&[Name]>) -> Result<Vec<i64>> {
    if let Some(names) = names {
        let mut numbers = Vec::with_capacity(names.len());
        for name in names {
            numbers.extend(rows.session.name(name)?.map(|(number, _)| number));
        }
        numbers.sort_unstable();
        numbers.dedup();
        return Ok(numbers);
    }
    let mut numbers = Vec::new();
    let mut last = -1;
    while let Some(next) = rows.session.db.first(statement!("next_ready_name"), (rows.ns, last), |row| row.get(0))? {
        numbers.push(next);
        last = next;
    }
    Ok(numbers)
}

fn candidates_of(
    rows: &mut SqlRows<'_, '_>,
    statement: Statement,
    params: impl rusqlite::Params,
) -> Result<Vec<(u64, JobState, Identity)>> {
    let found = rows.session.db.all(statement, params, codec::candidate)?;
    for (row, state, identity) in &found {
        rows.session.memory.states.remember(*row, Some(&identity.id), state);
    }
    Ok(found)
}

/// The earliest time that a statement finds, over all jobs or those of some definitions.
pub(super) fn earliest(
    rows: &mut SqlRows<'_, '_>,
    all: Statement,
    of_one: Statement,
    names: Option<&[Name]>,
) -> Result<Option<Timestamp>> {
    rows.flush()?;
    let read = |row: &Row<'_>| row.get::<_, i64>(0).map(Timestamp::from_millis);
    if names.is_none() {
        return rows.session.db.first(all, [rows.ns], read);
    }
    let mut earliest: Option<Timestamp> = None;
    for number in names_to_scan(rows, names)? {
        let found = rows.session.db.first(of_one, (rows.ns, number), read)?;
        earliest = match (earliest, found) {
            (Some(one), Some(other)) => Some(one.min(other)),
            (one, other) => one.or(other),
        };
    }
    Ok(earliest)
}

pub(super) fn due(
    rows: &mut SqlRows<'_, '_>,
    now: Timestamp,
    lapses: bool,
    limit: usize,
) -> Result<Vec<(u64, JobState)>> {
    let (now, most) = (now.as_millis(), count_of(limit));
    let mut due = rows.states(statement!("due"), (rows.ns, now, most))?;
    let moved = due.len();
    due.extend(rows.states(statement!("lapsed"), (rows.ns, now, most, lapses))?);
    due.extend(rows.states(statement!("expired"), (rows.ns, now, most))?);
    if due.len() > moved {
        // A scheduled job may have expired, too, and is then found twice.
        due.sort_by_key(|(row, state)| (state.due_at(), state.place, *row));
        due.dedup_by_key(|(row, _)| *row);
        due.truncate(limit);
    }
    Ok(due)
}

pub(super) fn candidates(
    rows: &mut SqlRows<'_, '_>,
    now: Timestamp,
    names: Option<&[Name]>,
    limit: usize,
) -> Result<Vec<(u64, JobState, Identity)>> {
    let now = now.as_millis();
    rows.flush()?;
    let numbers = names_to_scan(rows, names)?;
    if let [number] = numbers[..] {
        let params = (rows.ns, number, count_of(limit), now);
        return candidates_of(rows, statement!("candidates"), params);
    }
    // Several definitions: their orders are merged from the index alone, and only the winners are read.
    let mut order: Vec<(i64, i64, i64)> = Vec::new();
    for number in numbers {
        let params = (rows.ns, number, count_of(limit), now);
        let read = |row: &Row<'_>| Ok((-row.get::<_, i64>(0)?, row.get(1)?, row.get(2)?));
        order.extend(rows.session.db.all(statement!("candidate_keys"), params, read)?);
    }
    order.sort_unstable();
    order.truncate(limit);
    let mut candidates = Vec::with_capacity(order.len());
    for (_, _, job) in order {
        candidates.extend(candidates_of(rows, statement!("candidate"), [job])?);
    }
    Ok(candidates)
}

pub(super) fn any_head_named(rows: &mut SqlRows<'_, '_>, names: &[Name]) -> Result<bool> {
    rows.flush()?;
    for number in names_to_scan(rows, Some(names))? {
        let found = rows.session.db.first(statement!("any_head_named"), (rows.ns, number), |row| row.get(0))?;
        if found == Some(true) {
            return Ok(true);
        }
    }
    Ok(false)
}

pub(super) fn park(rows: &mut SqlRows<'_, '_>, jobs: &[(u64, String)]) -> Result<bool> {
    for (row, key) in jobs {
        rows.session.db.execute(statement!("park"), (row.cast_signed(), key))?;
    }
    Ok(true)
}

pub(super) fn parked(
    rows: &mut SqlRows<'_, '_>,
    now: Timestamp,
    names: Option<&[Name]>,
    room: &dyn Fn(&str) -> usize,
) -> Result<Vec<(u64, JobState, Identity)>> {
    rows.flush()?;
    let numbers = names.map(|names| names_to_scan(rows, Some(names))).transpose()?;
    let (db, mut candidates, (mut name, mut key)) = (rows.session.db, Vec::new(), (-1, String::new()));
    while let Some(next) = db.first(statement!("next_parked"), (rows.ns, name, &key), |row| row.try_into())? {
        (name, key) = next;
        let limit = if numbers.as_ref().is_none_or(|numbers| numbers.contains(&name)) { room(&key) } else { 0 };
        for job in db.all(statement!("parked"), (rows.ns, name, &key, now.as_millis(), count_of(limit)), |row| {
            row.get::<_, i64>(0)
        })? {
            candidates.extend(candidates_of(rows, statement!("candidate"), [job])?);
        }
    }
    Ok(candidates)
}
