//! The worker registry and per-minute throughput.

use acta_core::interface::{Overview, QueueFilter};
use acta_core::model::{Flow, Measures, Minute, Registered, Trend, WorkerInfo, first_minute};
use acta_core::{Label, Namespace, Result, Timestamp};
use rusqlite::Row;

use super::codec::{self, Cell, NamespaceNumber};
use super::connection::{Db, statement};
use super::session::{Session, queue_columns};

const MINUTE_MS: i64 = 60_000;

pub(super) fn overview(session: &mut Session<'_>, filter: &QueueFilter) -> Result<Overview> {
    let rows = match &filter.namespace {
        Some(queue) => session.db.all(statement!("namespace"), [queue.to_string()], queue_columns)?,
        None => session.db.all(statement!("namespaces"), [], queue_columns)?,
    };
    let mut overview = Overview::default();
    for columns in rows {
        let (ns, queue) = session.queue_of(columns)?;
        if filter.takes(&queue.namespace) {
            session.rules_in(ns, queue, |rules| rules.overview(filter, &mut overview))?;
        }
    }
    Ok(overview)
}

pub(super) fn trends(
    session: &mut Session<'_>,
    only: Option<Namespace>,
    count: usize,
    now: Timestamp,
) -> Result<Vec<Trend>> {
    let (from, mut trends) = (first_minute(now, count), Vec::new());
    for (queue, jobs) in overview(session, &QueueFilter { namespace: only, activity: None })?.queues {
        let Some((ns, _)) = session.namespace(&queue.namespace)? else { continue };
        let mut measures =
            session.db.all(statement!("measures"), (ns, from.as_millis() / MINUTE_MS), decode_measures)?;
        measures.retain(|(_, some)| *some != Measures::default());
        let flows = minutes(session.db, ns, from)?;
        trends.push(Trend::new(queue.namespace, now, &jobs, &flows, measures.into_iter().collect()));
    }
    Ok(trends)
}

fn decode_measures(row: &Row<'_>) -> rusqlite::Result<(Timestamp, Measures)> {
    let mut values = [0; 6];
    for (column, value) in (1..).zip(&mut values) {
        *value = codec::number(row, column)?;
    }
    Ok((Timestamp::from_millis(row.get::<_, i64>(0)?.saturating_mul(MINUTE_MS)), Measures::from_array(values)))
}

pub(super) fn add_measures(db: &Db, ns: NamespaceNumber, minute: Timestamp, measures: Measures) -> Result<()> {
    db.execute(statement!("add_measures"), codec::bind(measure_cells(ns, minute, measures))).map(drop)
}

pub(super) fn measure_cells(ns: NamespaceNumber, minute: Timestamp, measures: Measures) -> Vec<Cell<'static>> {
    let values = [ns, minute.as_millis() / MINUTE_MS].into_iter().chain(measures.to_array().map(u64::cast_signed));
    values.map(Cell::Integer).collect()
}

pub(super) fn handled_count(session: &mut Session<'_>, queue: &Namespace) -> Result<u64> {
    let Some((ns, _)) = session.namespace(queue)? else { return Ok(0) };
    Ok(session.db.first(statement!("handled_count"), [ns], |row| codec::number(row, 0))?.unwrap_or(0))
}

/// The parameters of `add_minute`.
pub(super) fn flow_cells(ns: NamespaceNumber, minute: Timestamp, flow: Flow) -> [Cell<'static>; 7] {
    let Flow { added, claimed, succeeded, failed, cancelled } = flow;
    let [added, claimed, succeeded, failed, cancelled] =
        [added, claimed, succeeded, failed, cancelled].map(u64::cast_signed);
    [ns, minute.as_millis() / MINUTE_MS, added, claimed, succeeded, failed, cancelled].map(Cell::Integer)
}

fn decode_minute(row: &Row<'_>) -> rusqlite::Result<Minute> {
    let flow = Flow {
        added: codec::number(row, 1)?,
        claimed: codec::number(row, 2)?,
        succeeded: codec::number(row, 3)?,
        failed: codec::number(row, 4)?,
        cancelled: codec::number(row, 5)?,
    };
    Ok(Minute { at: Timestamp::from_millis(row.get::<_, i64>(0)?.saturating_mul(MINUTE_MS)), flow })
}

fn decode_worker(row: &Row<'_>) -> rusqlite::Result<Registered> {
    let label = |column| Ok::<_, rusqlite::Error>(Label::trusted(row.get::<_, String>(column)?));
    let card = WorkerInfo {
        id: label(0)?,
        robot: label(1)?,
        host: label(2)?,
        pid: row.get(3)?,
        version: label(4)?,
        concurrency: row.get(5)?,
        running: row.get(6)?,
    };
    let instant = |column| Ok::<_, rusqlite::Error>(Timestamp::from_millis(row.get(column)?));
    Ok(Registered { card, started_at: instant(7)?, seen_at: instant(8)? })
}

pub(super) fn minutes(db: &Db, ns: NamespaceNumber, from: Timestamp) -> Result<Vec<Minute>> {
    db.all(statement!("minutes"), (ns, from.as_millis() / MINUTE_MS), decode_minute)
}

pub(super) fn remove_minutes(db: &Db, ns: NamespaceNumber, before: Timestamp, limit: i64) -> Result<()> {
    db.execute(statement!("remove_minutes"), (ns, before.as_millis() / MINUTE_MS, limit))?;
    Ok(())
}

pub(super) fn worker(db: &Db, ns: NamespaceNumber, id: &Label) -> Result<Option<Registered>> {
    db.first(statement!("worker"), (ns, id.as_str()), decode_worker)
}

pub(super) fn workers(db: &Db, ns: NamespaceNumber, limit: i64) -> Result<Vec<Registered>> {
    db.all(statement!("workers"), (ns, limit), decode_worker)
}

pub(super) fn save_worker(db: &Db, ns: NamespaceNumber, worker: &Registered) -> Result<()> {
    let Registered { card, started_at, seen_at } = worker;
    db.execute(
        statement!("save_worker"),
        (
            ns,
            card.id.as_str(),
            card.robot.as_str(),
            card.host.as_str(),
            card.pid,
            card.version.as_str(),
            card.concurrency,
            card.running,
            started_at.as_millis(),
            seen_at.as_millis(),
        ),
    )?;
    Ok(())
}

pub(super) fn remove_worker(db: &Db, ns: NamespaceNumber, id: &Label) -> Result<()> {
    db.execute(statement!("remove_worker"), (ns, id.as_str()))?;
    Ok(())
}

pub(super) fn remove_workers(db: &Db, ns: NamespaceNumber, before: Timestamp, limit: i64) -> Result<()> {
    db.execute(statement!("remove_workers"), (ns, before.as_millis(), limit))?;
    Ok(())
}
