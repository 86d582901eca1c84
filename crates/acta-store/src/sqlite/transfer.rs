//! Copying, backing up and checking a whole ledger.

use std::fs::File;
use std::path::Path;

use acta_core::interface::parts::{PartSender, PartWriter};
use acta_core::interface::{Common, Contents, CopyPreconditions, Finding, Mark, holds_times};
use acta_core::model::{KeyRecord, join_config};
use acta_core::rules::Rows;
use acta_core::{Detail, Error, Job, JobId, Json, Label, Name, Namespace, Result, Timestamp};
use rusqlite::Row;

use super::codec::{self, NamespaceNumber};
use super::connection::{Db, Synchronous, statement};
use super::rows::SqlRows;
use super::session::{Session, queue_columns};
use super::state_cache::insert_whole;
use super::{admin, records};
use crate::filesystem;
use crate::importing::{self, LaneNumbers};

pub(super) fn export(session: &mut Session<'_>, namespace: &Namespace, sender: PartSender) -> Result<()> {
    let Some((ns, queue)) = session.namespace(namespace)? else {
        return Err(Error::not_found("queue", &namespace.to_string()));
    };
    let mut contents = Contents::new(queue.clone());
    let db = session.db;
    let lanes = db.all(statement!("export_lanes"), [ns], codec::lane)?;
    contents.lanes = lanes.into_iter().map(|lane| (lane.number, lane)).collect();
    let mut parts = PartWriter::new(contents, sender);
    let mut rows = SqlRows::new(session, ns, queue);
    db.each(statement!("export_jobs"), [ns], codec::candidate, |(row, job_state, identity)| {
        let detail = if job_state.has_detail { rows.detail(row)? } else { Detail::default() };
        parts.add_job(Job { row, identity, standing: job_state, detail })
    })?;
    db.each(statement!("export_keys"), [ns], key, |key| parts.part(0).map(|part| part.keys.extend([key])))?;
    let member = |row: &Row<'_>| Ok((row.get::<_, Option<i64>>(0)?, row.get(1)?, codec::json(row, 2)?));
    db.each(statement!("export_foreign"), [ns], member, |(job, name, value)| {
        let foreign = &mut parts.part(value.as_str().len())?.foreign;
        let members = match job {
            None => &mut foreign.of_queue,
            Some(job) => foreign.of_jobs.entry(job.cast_unsigned()).or_default(),
        };
        members.push((name, value));
        Ok(())
    })?;
    let is_newer = super::migrate::format(db)?.is_newer();
    let entry = |row: &Row<'_>| if is_newer { codec::known_entry(row) } else { codec::entry(row).map(Some) };
    let timed = |row: &Row<'_>| Ok((entry(row)?, codec::entry_times(row)?));
    db.each(statement!("export_events"), [ns], timed, |(entry, times)| {
        entry.map_or(Ok(()), |entry| parts.part(0).map(|part| part.push_entry(entry, times)))
    })?;
    let named = |row: &Row<'_>| Ok((codec::number(row, 0)?, row.get::<_, String>(1)?, codec::json(row, 2)?));
    db.each(statement!("export_signals"), [ns], named, |(row, name, payload)| {
        parts.part(payload.as_str().len())?.signals.entry(row).or_default().push_back((Name::trusted(name), payload));
        Ok(())
    })?;
    let step = |row: &Row<'_>| Ok((codec::number(row, 5)?, codec::step(row)?));
    db.each(statement!("export_steps"), [ns], step, |(row, step)| {
        parts.part(step.value.as_str().len())?.push_step(row, step);
        Ok(())
    })?;
    parts.finish()
}

fn key(row: &Row<'_>) -> rusqlite::Result<(Label, KeyRecord)> {
    let record = KeyRecord {
        id: codec::id(row, 1)?,
        state: codec::state(row, 2)?,
        digest: row.get(3)?,
        expires_at: codec::instant(row, 4)?,
    };
    Ok((Label::trusted(row.get::<_, String>(0)?), record))
}

pub(super) fn common(session: &mut Session<'_>) -> Result<Common> {
    let mut common = Common::default();
    common.openness = session.openness()?;
    common.last_number = session.last_number()?;
    let read = |row: &Row<'_>| row.get::<_, String>(0);
    for name in session.db.all(statement!("names"), [], read)? {
        let name = Name::trusted(name);
        if let Some((_, Some(definition))) = session.name(&name)? {
            common.define(definition)?;
        }
        common.add_name(&name);
    }
    for record in records::select(session.db, statement!("export_records"), [])? {
        common.put_record(record);
    }
    for columns in session.db.all(statement!("namespaces"), [], super::session::queue_columns)? {
        let (ns, queue) = session.queue_of(columns)?;
        let (namespace, mut rows) = (queue.namespace.clone(), SqlRows::new(session, ns, queue));
        importing::add_limits(&mut common, namespace, rows.policy()?, rows.throttles(0)?);
    }
    Ok(common)
}

/// Moves the ledger to another phase of a copy.
pub(super) fn mark(session: &mut Session<'_>, mark: &Mark, now: Timestamp) -> Result<()> {
    let db = session.db;
    let is_used = db.first(statement!("is_used"), [], |row| row.get(0))?.unwrap_or(false);
    let held = |row: &Row<'_>| Ok((codec::id(row, 0)?, Timestamp::from_millis(row.get(1)?)));
    let mut evidence = CopyPreconditions { is_used, held: None };
    for (ns, ..) in db.all(statement!("namespaces"), [], queue_columns)? {
        if evidence.held.is_none() {
            evidence.held = db.first::<(JobId, _)>(statement!("held"), (ns, now.as_millis()), held)?;
        }
    }
    let before = session.openness()?;
    let after = before.after(mark, &evidence, db.place())?;
    if after != before {
        let text = serde_json::to_string(&after).map_err(|error| db.unreadable("acta_ledger", error))?;
        db.execute(statement!("save_openness"), [text])?;
        if *mark == Mark::Arrived {
            session.index_links(0..=i64::MAX, None)?;
            session.memory.has_links = None;
        }
    }
    session.memory.openness = Some(after);
    Ok(())
}

/// Imports one part of a copy.
pub(super) fn import(
    session: &mut Session<'_>,
    common: &Common,
    mut parts: impl Iterator<Item = Result<Contents>>,
) -> Result<()> {
    session.openness()?.check_arriving(session.db.place())?;
    for name in common.names() {
        session.ensure_name(name)?;
    }
    for definition in common.definitions() {
        session.define(definition)?;
    }
    session.raise_last_number(common.last_number);
    let Some(contents) = parts.next().transpose()? else {
        return common.records().try_for_each(|record| records::put(session.db, record));
    };
    let namespace = &contents.queue.namespace;
    if session.namespace(namespace)?.is_some() {
        return Ok(());
    }
    let config = join_config(&contents.queue.settings, common.policies.get(namespace).cloned().unwrap_or_default());
    admin::write_config(session, namespace, config)?;
    let Some((ns, queue)) = session.namespace(namespace)? else {
        return Err(Error::not_found("queue", &namespace.to_string()));
    };
    let mut rows = SqlRows::new(session, ns, queue);
    let lanes = importing::write_queue(&mut rows, common, &contents)?;
    rows.wake();
    std::iter::once(Ok(contents)).chain(parts).try_for_each(|part| import_part(&mut rows, &part?, &lanes))
}

fn import_part(rows: &mut SqlRows<'_, '_>, contents: &Contents, lanes: &LaneNumbers) -> Result<()> {
    importing::write_jobs(rows, contents, lanes, insert_job)?;
    rows.flush()?;
    import_foreign(rows.session.db, rows.ns, contents)
}

fn insert_job(rows: &mut SqlRows<'_, '_>, job: Job) -> Result<()> {
    if job.handled().is_some() {
        rows.index_handled(job.row, true)?;
    }
    let name = match &job.identity.name {
        Some(name) => rows.session.ensure_name(name)?,
        None => 0,
    };
    insert_whole(rows.session.db, job, rows.ns, name)
}

fn import_foreign(db: &Db, ns: NamespaceNumber, contents: &Contents) -> Result<()> {
    let add = |row: Option<i64>, (name, value): &(String, Json)| {
        db.execute(statement!("add_foreign"), (ns, row, name, value.as_str())).map(|_| ())
    };
    contents.foreign.of_queue.iter().try_for_each(|member| add(None, member))?;
    for (row, members) in &contents.foreign.of_jobs {
        let mut members = members.iter().filter(|(name, _)| !holds_times(name));
        members.try_for_each(|member| add(Some(row.cast_signed()), member))?;
    }
    Ok(())
}

/// Writes the ledger as it is now to another file.
pub(super) fn backup(from: &Path, to: &Path) -> Result<()> {
    filesystem::make_parents(to)?;
    let unavailable =
        |error: std::io::Error| Error::Unavailable { place: to.display().to_string(), why: error.to_string() };
    filesystem::create_whole(to, |beside| {
        // A separate connection copies one snapshot without blocking writers.
        let db = Db::open(from, Synchronous::Full, true)?;
        crate::ownership::private_file().write(true).create_new(true).open(beside).map_err(unavailable)?;
        db.execute(statement!("vacuum_into"), [beside.display().to_string()])?;
        File::options().write(true).open(beside).and_then(|file| file.sync_all()).map_err(unavailable)
    })?;
    let folder = to.parent().filter(|folder| !folder.as_os_str().is_empty()).unwrap_or(Path::new("."));
    crate::platform::sync_folder(folder).map_err(unavailable)
}

/// Checks the file for problems.
pub(super) fn examine(session: &mut Session<'_>, path: &Path) -> Result<Vec<Finding>> {
    let place = path.display().to_string();
    let mut findings = Vec::new();
    let messages = session.db.all(statement!("integrity_check"), [], |row| row.get::<_, String>(0))?;
    for what in messages.into_iter().filter(|what| what != "ok") {
        let fix = "stop all processes that use the file, keep a copy of it, and restore a backup";
        findings.push(Finding::new(&place, format!("SQLite reports corruption: {what}"), fix));
    }
    let mode = session.db.all(statement!("journal_mode"), [], |row| row.get::<_, String>(0))?;
    if mode != ["wal"] {
        let fix = "close all other connections and run `PRAGMA journal_mode = wal`";
        findings.push(Finding::new(&place, format!("its journal mode is {}, not wal", mode.join(" ")), fix));
    }
    findings.extend(super::migrate::schema_differences(session.db)?);
    if findings.is_empty()
        && let Some((count, Some(id))) =
            session.db.first(statement!("unlinked"), [], |row| <(i64, Option<String>)>::try_from(row))?
    {
        let fix = "`jobs resume` restores it for an unfinished job, and `orchestrator copy` to a new file for all";
        findings.push(crate::links::missing(&place, count, &id, fix));
    }
    findings.extend(filesystem::unwritable(path));
    let folder = path.parent().filter(|folder| !folder.as_os_str().is_empty()).unwrap_or(Path::new("."));
    findings.extend(filesystem::unwritable(folder));
    Ok(findings)
}
