//! Jobs that are due or can be claimed.

use acta_core::model::MAX_BYTES_PER_CALL;
use acta_core::rules::Rows;
use acta_core::{Identity, JobState, Name, Result, Timestamp};
use rusqlite::Row;

use super::{SqlRows, count_of};
use crate::sqlite::codec;
use crate::sqlite::connection::{Statement, statement};

/// The numbers of the definitions whose candidates are wanted.
fn names_to_scan(rows: &mut SqlRows<'_, '_>, names: Option<&[Name]>) -> Result<Vec<i64>> {
    numbers_of(rows, names, statement!("next_ready_name"))
}

/// The numbers of these names or, without `names`, of every name that the statement `next` finds.
fn numbers_of(rows: &mut SqlRows<'_, '_>, names: Option<&[Name]>, next: Statement) -> Result<Vec<i64>> {
    if let Some(names) = names {
        let mut numbers = Vec::with_capacity(names.len());
        for name in names {
            let is_unnamed = name.as_str().is_empty();
            numbers.extend(if is_unnamed { Some(0) } else { rows.session.name(name)?.map(|(number, _)| number) });
        }
        numbers.sort_unstable();
        numbers.dedup();
        return Ok(numbers);
    }
    let mut numbers = Vec::new();
    let mut last = -1;
    while let Some(number) = rows.session.db.first(next, (rows.ns, last), |row| row.get(0))? {
        numbers.push(number);
        last = number;
    }
    Ok(numbers)
}

pub(super) fn parked_lines(rows: &mut SqlRows<'_, '_>, names: Option<&[Name]>) -> Result<Vec<i64>> {
    rows.flush()?;
    numbers_of(rows, names, statement!("next_parked_name"))
}

fn payload_bytes((_, _, job): &(u64, JobState, Identity)) -> usize {
    job.payload.as_str().len()
}

fn candidates_of(
    rows: &mut SqlRows<'_, '_>,
    statement: Statement,
    params: impl rusqlite::Params,
) -> Result<Vec<(u64, JobState, Identity)>> {
    let found = rows.session.db.within_budget(
        statement,
        params,
        codec::candidate,
        (acta_core::model::MAX_BYTES_PER_CALL, payload_bytes),
    )?;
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
    let read = |row: &Row<'_>| codec::instant(row, 0);
    if names.is_none() {
        return Ok(rows.session.db.first(all, [rows.ns], read)?.flatten());
    }
    let mut earliest: Option<Timestamp> = None;
    for number in names_to_scan(rows, names)? {
        let found = rows.session.db.first(of_one, (rows.ns, number), read)?.flatten();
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
    let (mut candidates, mut bytes) = (Vec::new(), 0);
    for job in merged(rows, now, numbers, limit)? {
        candidates.extend(candidates_of(rows, statement!("candidate"), [job])?);
        bytes += candidates.last().map_or(0, payload_bytes);
        if bytes >= MAX_BYTES_PER_CALL {
            break;
        }
    }
    Ok(candidates)
}

/// The rows of the first candidates of several definitions, merged from the index alone.
fn merged(rows: &SqlRows<'_, '_>, now: i64, numbers: Vec<i64>, limit: usize) -> Result<Vec<i64>> {
    let mut order: Vec<(i64, i64, i64)> = Vec::new();
    for number in numbers {
        let params = (rows.ns, number, count_of(limit), now);
        let read = |row: &Row<'_>| Ok((-row.get::<_, i64>(0)?, row.get(1)?, row.get(2)?));
        order.extend(rows.session.db.all(statement!("candidate_keys"), params, read)?);
    }
    order.sort_unstable();
    Ok(order.into_iter().take(limit).map(|(_, _, job)| job).collect())
}

pub(super) fn upcoming(
    rows: &mut SqlRows<'_, '_>,
    now: Timestamp,
    names: Option<&[Name]>,
    limit: usize,
) -> Result<Vec<(u64, JobState)>> {
    rows.flush()?;
    let numbers = names_to_scan(rows, names)?;
    let first = merged(rows, now.as_millis(), numbers, limit)?.into_iter().map(i64::cast_unsigned);
    first.map(|row| Ok((row, rows.standing(row)?))).collect()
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

pub(super) fn parked(
    rows: &mut SqlRows<'_, '_>,
    now: Timestamp,
    names: Option<&[Name]>,
    room: &dyn Fn(&str) -> usize,
) -> Result<Vec<(u64, JobState, Option<String>)>> {
    rows.flush()?;
    let numbers = names.map(|names| names_to_scan(rows, Some(names))).transpose()?;
    let (db, mut candidates, (mut name, mut key)) = (rows.session.db, Vec::new(), (-1, String::new()));
    while let Some(next) = db.first(statement!("next_parked"), (rows.ns, name, &key), |row| row.try_into())? {
        (name, key) = next;
        let limit = if numbers.as_ref().is_none_or(|numbers| numbers.contains(&name)) { room(&key) } else { 0 };
        if limit > 0 {
            let first = rows.states(statement!("parked"), (rows.ns, name, &key, now.as_millis(), count_of(limit)))?;
            candidates.extend(first.into_iter().map(|(row, state)| (row, state, Some(key.clone()))));
        }
    }
    Ok(candidates)
}

pub(super) fn newest(rows: &mut SqlRows<'_, '_>, now: Timestamp, name: &Name, limit: usize) -> Result<Vec<u64>> {
    rows.flush()?;
    let number = names_to_scan(rows, Some(std::slice::from_ref(name)))?.pop();
    let params = (rows.ns, number, now.as_millis(), count_of(limit));
    let newest: Vec<(u64, bool)> = rows
        .session
        .db
        .all(statement!("newest_candidates"), params, |row| Ok((codec::number(row, 0)?, row.get(1)?)))?;
    let have_all_failed = newest.iter().all(|(_, has_failed)| *has_failed);
    Ok(newest.into_iter().filter(|(_, has_failed)| have_all_failed || !has_failed).map(|(row, _)| row).collect())
}
