//! Export and import, for copies between ledgers.

use acta_core::interface::parts::{PartSender, PartWriter};
use acta_core::interface::{Common, Contents, CopyPreconditions, Mark, Openness, holds_times};
use acta_core::model::{Throttle, join_config};
use acta_core::rules::Rows;
use acta_core::{Clock, Error, JobId, Json, Label, Name, Namespace, Result, Timestamp};

use super::codec::{self, get};
use super::rows::PgRows;
use super::session::{NamespaceNumber, Session, params, statement};
use super::transaction::now;
use super::{admin, records};
use crate::importing::{self, LaneNumbers};

pub(super) fn export(session: &Session, namespace: &Namespace, sender: PartSender) -> Result<()> {
    let Some((ns, queue)) = session.namespace(namespace)? else {
        return Err(Error::not_found("queue", &namespace.to_string()));
    };
    let of_ns = params![ns => INT4];
    let mut contents = Contents::new(queue);
    for row in session.all(statement!("export_lanes"), of_ns)? {
        let lane = codec::lane(&row)?;
        contents.lanes.insert(lane.number, lane);
    }
    let mut parts = PartWriter::new(contents, sender);
    session.each(statement!("export_jobs"), of_ns, |row| parts.add_job(codec::job(row, 0)?))?;
    session.each(statement!("export_keys"), of_ns, |row| {
        parts.part(0)?.keys.insert(Label::trusted(get::<&str>(row, 4)?), codec::key_record(row, 0)?);
        Ok(())
    })?;
    session.each(statement!("export_foreign"), of_ns, |row| {
        let (job, name, value) = (get::<Option<i64>>(row, 0)?, get(row, 1)?, codec::json(row, 2)?);
        let foreign = &mut parts.part(value.as_str().len())?.foreign;
        let members = match job {
            None => &mut foreign.of_queue,
            Some(job) => foreign.of_jobs.entry(job.cast_unsigned()).or_default(),
        };
        members.push((name, value));
        Ok(())
    })?;
    let is_newer = codec::format(&session.one(statement!("format"), &[])?)?.is_newer();
    session.each(statement!("export_events"), of_ns, |row| {
        if let Some(entry) = if is_newer { codec::known_entry(row)? } else { Some(codec::entry(row)?) } {
            parts.part(0)?.push_entry(entry, codec::entry_times(row)?);
        }
        Ok(())
    })?;
    session.each(statement!("export_signals"), of_ns, |row| {
        let (name, payload) = (Name::trusted(get::<&str>(row, 1)?), codec::json(row, 2)?);
        parts
            .part(payload.as_str().len())?
            .signals
            .entry(codec::number(row, 0)?)
            .or_default()
            .push_back((name, payload));
        Ok(())
    })?;
    session.each(statement!("export_steps"), of_ns, |row| {
        let step = codec::step(row)?;
        parts.part(step.value.as_str().len())?.push_step(codec::number(row, 5)?, step);
        Ok(())
    })?;
    parts.finish()
}

pub(super) fn common(session: &Session) -> Result<Common> {
    let mut common = Common::default();
    common.openness = session.openness()?;
    common.last_number = codec::number(&session.one(statement!("last_number"), &[])?, 0)?;
    for (name, definition) in session.names()? {
        if let Some(definition) = definition {
            common.define(definition)?;
        }
        common.add_name(&name);
    }
    for row in session.all(statement!("export_records"), &[])? {
        common.put_record(records::decode(&row)?);
    }
    for row in session.all(statement!("export_limits"), &[])? {
        let queue = get::<&str>(&row, 0)?.parse().map_err(|error| session.unreadable("namespaces", error))?;
        let times = |column| get::<Option<Vec<i64>>>(&row, column).map(Option::unwrap_or_default);
        let throttles = times(3)?.into_iter().zip(times(4)?).map(|(until, interval)| Throttle::new(until, interval));
        let throttles = get::<Option<Vec<String>>>(&row, 2)?.into_iter().flatten().zip(throttles).collect();
        importing::add_limits(&mut common, queue, session.decode_policy(get(&row, 1)?)?, throttles);
    }
    Ok(common)
}

/// Advances the copy phase while excluding other writers.
pub(super) fn mark(session: &Session, mark: &Mark, clock: Option<&dyn Clock>) -> Result<()> {
    session.command("SET LOCAL lock_timeout = '10s'");
    session.all(statement!("close"), &[])?;
    let now = now(session, clock)?;
    let mut evidence = CopyPreconditions { is_used: get(&session.one(statement!("is_used"), &[])?, 0)?, held: None };
    for (ns, _) in session.namespaces()? {
        if evidence.held.is_none() {
            let found = session.first(statement!("held"), params![ns => INT4, now.as_millis() => INT8])?;
            let held =
                |row| Ok::<_, Error>((JobId::trusted(get::<&str>(row, 0)?), Timestamp::from_millis(get(row, 1)?)));
            evidence.held = found.as_ref().map(held).transpose()?;
        }
    }
    let before = session.openness()?;
    let after = before.after(mark, &evidence, session.place())?;
    if after != before {
        if matches!(mark, Mark::Leaving { .. }) {
            admit_all(session, now)?;
        } else if *mark == Mark::Arrived {
            session.all(statement!("index_all_links"), &[])?;
            session.all(statement!("index_all_metadata"), &[])?;
        }
        let text =
            serde_json::to_string(&after).map_err(|error| session.unreadable("the ledger's write mode", error))?;
        let is_open = matches!(after, Openness::Open | Openness::Arrived { .. });
        session.execute(statement!("save_openness"), params![text => TEXT, is_open => BOOL])?;
    }
    Ok(())
}

/// Attaches all pending jobs to their lanes, since an export cannot represent pending jobs.
fn admit_all(session: &Session, now: Timestamp) -> Result<()> {
    for (ns, _) in session.namespaces()? {
        while get(&session.one(statement!("has_arrivals"), params![ns => INT4])?, 0)? {
            session.execute(statement!("admit"), params![ns => INT4, now.as_millis() => INT8])?;
        }
    }
    Ok(())
}

/// Imports one chunk of a copy.
pub(super) fn import(
    session: &Session,
    common: &Common,
    mut parts: impl Iterator<Item = Result<Contents>>,
) -> Result<()> {
    session.openness()?.check_arriving(session.place())?;
    for name in common.names() {
        session.ensure_name(name)?;
    }
    for definition in common.definitions() {
        session.define(definition)?;
    }
    let last = common.last_number.cast_signed();
    session.all(statement!("raise_last_number"), params![last => INT8])?;
    let Some(contents) = parts.next().transpose()? else {
        return common.records().try_for_each(|record| records::put(session, record));
    };
    let namespace = &contents.queue.namespace;
    if session.namespace(namespace)?.is_some() {
        return Ok(());
    }
    let config = join_config(&contents.queue.settings, common.policies.get(namespace).cloned().unwrap_or_default());
    let (ns, queue) = admin::write_config(session, namespace, config)?;
    // No timestamp: imported jobs must not count as throughput.
    let mut rows = PgRows::new(session, ns, queue, Timestamp::MIN);
    let lanes = importing::write_queue(&mut rows, common, &contents)?;
    rows.finish()?;
    std::iter::once(Ok(contents)).chain(parts).try_for_each(|part| import_part(session, ns, &part?, &lanes))
}

fn import_part(session: &Session, ns: NamespaceNumber, contents: &Contents, lanes: &LaneNumbers) -> Result<()> {
    let mut rows = PgRows::new(session, ns, contents.queue.clone(), Timestamp::MIN);
    importing::write_jobs(&mut rows, contents, lanes, |rows, job| {
        if job.handled().is_some() {
            rows.index_handled(job.row, true)?;
        }
        rows.insert(job)
    })?;
    rows.finish()?;
    import_foreign(session, ns, contents)
}

fn import_foreign(session: &Session, ns: NamespaceNumber, contents: &Contents) -> Result<()> {
    let add = |row: Option<i64>, (name, value): &(String, Json)| {
        let params = params![ns => INT4, row => INT8, name => TEXT, value.as_str() => TEXT];
        session.defer(statement!("add_foreign"), params)
    };
    contents.foreign.of_queue.iter().try_for_each(|member| add(None, member))?;
    for (row, members) in &contents.foreign.of_jobs {
        let mut members = members.iter().filter(|(name, _)| !holds_times(name));
        members.try_for_each(|member| add(Some(row.cast_signed()), member))?;
    }
    Ok(())
}
