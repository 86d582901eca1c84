//! Counts, the worker registry and per-minute throughput.

use std::collections::HashMap;

use acta_core::model::{
    Entry, Flow, MAX_WORKERS, Measures, Minute, Presence, Queue, Registered, Tally, Trend, WorkerInfo, first_minute,
};
use acta_core::{Label, Result, Timestamp};
use tokio_postgres::Row;

use super::codec::{self, get};
use super::connection::Param;
use super::rows::{PgRows, most};
use super::session::{NamespaceNumber, Session, params, statement};

const MINUTE_MS: i64 = 60_000;

/// Encodes a worker's registration for the SQL functions.
pub(super) fn encode_worker(worker: &Presence) -> serde_json::Result<String> {
    match worker {
        Presence::Here(card) => serde_json::to_string(card),
        Presence::Gone(id) => Ok(serde_json::json!({ "gone": id }).to_string()),
    }
}

fn minute(row: &Row) -> Result<Minute> {
    let flow = Flow {
        added: codec::number(row, 1)?,
        claimed: codec::number(row, 2)?,
        succeeded: codec::number(row, 3)?,
        failed: codec::number(row, 4)?,
        cancelled: codec::number(row, 5)?,
    };
    Ok(Minute { at: Timestamp::from_millis(get::<i64>(row, 0)?.saturating_mul(MINUTE_MS)), flow })
}

fn worker(row: &Row) -> Result<Registered> {
    let label = |column| Ok::<_, acta_core::Error>(Label::trusted(get::<&str>(row, column)?));
    let number = |column| Ok::<_, acta_core::Error>(u32::try_from(get::<i64>(row, column)?).unwrap_or_default());
    let card = WorkerInfo {
        id: label(0)?,
        robot: label(1)?,
        host: label(2)?,
        pid: number(3)?,
        version: label(4)?,
        concurrency: number(5)?,
        running: number(6)?,
    };
    let instant = |column| Ok::<_, acta_core::Error>(Timestamp::from_millis(get(row, column)?));
    Ok(Registered { card, started_at: instant(7)?, seen_at: instant(8)? })
}

/// The rows of several queues.
struct ByQueue<T>(HashMap<NamespaceNumber, Vec<T>>);

impl<T> ByQueue<T> {
    /// Runs a statement whose last column is the queue's number.
    fn read(session: &Session, sql: &str, params: &[Param<'_>], decode: impl Fn(&Row) -> Result<T>) -> Result<Self> {
        let mut all = Self::none();
        for row in session.all(sql, params)? {
            all.0.entry(get(&row, row.len() - 1)?).or_default().push(decode(&row)?);
        }
        Ok(all)
    }

    fn none() -> Self {
        Self(HashMap::new())
    }

    fn take(&mut self, ns: NamespaceNumber) -> Vec<T> {
        self.0.remove(&ns).unwrap_or_default()
    }
}

fn tallies(session: &Session, queues: &[NamespaceNumber]) -> Result<ByQueue<(Tally, u64)>> {
    let decode = |row: &Row| Ok((codec::tally(get(row, 0)?)?, codec::number(row, 1)?));
    ByQueue::read(session, statement!("tallies"), params![queues => INT4_ARRAY], decode)
}

fn minutes(session: &Session, queues: &[NamespaceNumber], from: Timestamp) -> Result<ByQueue<Minute>> {
    let params = params![queues => INT4_ARRAY, from.as_millis() / MINUTE_MS => INT8];
    ByQueue::read(session, statement!("minutes"), params, minute)
}

fn workers(session: &Session, queues: &[NamespaceNumber], limit: usize) -> Result<ByQueue<Registered>> {
    ByQueue::read(session, statement!("workers"), params![queues => INT4_ARRAY, most(limit) => INT8], worker)
}

fn measures(row: &Row) -> Result<(Timestamp, Measures)> {
    let mut values = [0; 6];
    for (column, value) in (1..).zip(&mut values) {
        *value = codec::number(row, column)?;
    }
    Ok((Timestamp::from_millis(get::<i64>(row, 0)?.saturating_mul(MINUTE_MS)), Measures::from_array(values)))
}

pub(super) fn trends(
    session: &Session,
    queues: Vec<(NamespaceNumber, Queue)>,
    count: usize,
    now: Timestamp,
) -> Result<Vec<Trend>> {
    let (all, from): (Vec<_>, _) = (queues.iter().map(|(ns, _)| *ns).collect(), first_minute(now, count));
    let (mut jobs, mut flows) = (tallies(session, &all)?, minutes(session, &all, from)?);
    let params = params![all => INT4_ARRAY, from.as_millis() / MINUTE_MS => INT8];
    let mut extras = ByQueue::read(session, statement!("measures"), params, measures)?;
    let trend = |(ns, queue): (_, Queue)| {
        let (jobs, measures) = (jobs.take(ns).into_iter().collect(), extras.take(ns).into_iter().collect());
        Trend::new(queue.namespace, now, &jobs, &flows.take(ns), measures)
    };
    Ok(queues.into_iter().map(trend).collect())
}

/// The statistics of an overview's queues, read with one statement for each kind.
pub(super) struct Figures {
    tallies: ByQueue<(Tally, u64)>,
    holds: ByQueue<Entry>,
    minutes: ByQueue<Minute>,
    workers: ByQueue<Registered>,
}

impl Figures {
    pub(super) fn read(
        session: &Session,
        queues: &[(NamespaceNumber, Queue)],
        activity: Option<usize>,
        now: Timestamp,
    ) -> Result<Self> {
        let all: Vec<_> = queues.iter().map(|(ns, _)| *ns).collect();
        let paused: Vec<_> = queues.iter().filter(|(_, queue)| queue.paused).map(|(ns, _)| *ns).collect();
        Ok(Self {
            tallies: tallies(session, &all)?,
            holds: if paused.is_empty() {
                ByQueue::none()
            } else {
                ByQueue::read(session, statement!("queue_holds"), params![paused => INT4_ARRAY], codec::entry)?
            },
            minutes: match activity {
                Some(count @ 1..) => minutes(session, &all, first_minute(now, count))?,
                _ => ByQueue::none(),
            },
            workers: if activity.is_some() { workers(session, &all, MAX_WORKERS)? } else { ByQueue::none() },
        })
    }

    pub(super) fn hold(&mut self, ns: NamespaceNumber) -> Option<Entry> {
        self.holds.take(ns).pop()
    }
}

impl PgRows<'_> {
    pub(super) fn kept_tallies(&mut self) -> Result<Vec<(Tally, u64)>> {
        Ok(match &mut self.figures {
            Some(figures) => figures.tallies.take(self.ns),
            None => tallies(self.db()?, &[self.ns])?.take(self.ns),
        })
    }

    pub(super) fn kept_minutes(&mut self, from: Timestamp) -> Result<Vec<Minute>> {
        Ok(match &mut self.figures {
            Some(figures) => figures.minutes.take(self.ns),
            None => minutes(self.db()?, &[self.ns], from)?.take(self.ns),
        })
    }

    pub(super) fn forget_minutes(&mut self, before: Timestamp, limit: usize) -> Result<()> {
        let params = params![self.ns => INT4, before.as_millis() / MINUTE_MS => INT8, most(limit) => INT8];
        self.db()?.execute(statement!("remove_minutes"), params)?;
        Ok(())
    }

    pub(super) fn kept_worker(&mut self, id: &Label) -> Result<Option<Registered>> {
        let params = params![self.ns => INT4, id.as_str() => TEXT];
        self.db()?.first(statement!("worker"), params)?.as_ref().map(worker).transpose()
    }

    pub(super) fn kept_workers(&mut self, limit: usize) -> Result<Vec<Registered>> {
        Ok(match &mut self.figures {
            Some(figures) => figures.workers.take(self.ns),
            None => workers(self.db()?, &[self.ns], limit)?.take(self.ns),
        })
    }

    pub(super) fn keep_worker(&mut self, worker: &Registered) -> Result<()> {
        let Registered { card, started_at, seen_at } = worker;
        self.db()?.execute(
            statement!("save_worker"),
            params![
                self.ns => INT4,
                card.id.as_str() => TEXT,
                card.robot.as_str() => TEXT,
                card.host.as_str() => TEXT,
                i64::from(card.pid) => INT8,
                card.version.as_str() => TEXT,
                i64::from(card.concurrency) => INT8,
                i64::from(card.running) => INT8,
                started_at.as_millis() => INT8,
                seen_at.as_millis() => INT8,
            ],
        )?;
        Ok(())
    }

    pub(super) fn forget_worker(&mut self, id: &Label) -> Result<()> {
        self.db()?.execute(statement!("remove_worker"), params![self.ns => INT4, id.as_str() => TEXT])?;
        Ok(())
    }

    pub(super) fn forget_workers(&mut self, before: Timestamp, limit: usize) -> Result<()> {
        let params = params![self.ns => INT4, before.as_millis() => INT8, most(limit) => INT8];
        self.db()?.execute(statement!("remove_workers"), params)?;
        Ok(())
    }
}
