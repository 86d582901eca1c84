//! One queue's rows inside a transaction, on which the rules run.

pub(super) mod cells;
mod interface;
pub(super) mod known;
mod prefetch;
mod writes;

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};

use acta_core::model::{KeyRecord, Lane, Queue, Tally};
use acta_core::{Job, JobState, Label, Name, Result, Span, Timestamp, Traceparent};

use super::codec::{self, get};
use super::connection::Param;
use super::links::Announcements;
use super::session::{NamespaceNumber, Session, params, statement, written};
use super::stats::Figures;
use cells::{Cells, millis};
use known::Prefetched;
use writes::{Write, Writes};

/// One namespace inside one transaction.
pub(super) struct PgRows<'s> {
    /// Statements must go through [`PgRows::db`], so that they see the writes.
    session: &'s Session,
    pub(super) ns: NamespaceNumber,
    queue: Queue,
    now: Timestamp,
    /// The queue's stored policy, if it was read with the queue.
    pub(super) policy: Option<String>,
    pub(super) known: Prefetched,
    writes: RefCell<Writes>,
    /// The job names that were looked up last, with their numbers.
    numbers: Option<(Vec<Name>, Option<Vec<i32>>)>,
    /// The job names that are known to be registered.
    registered: BTreeSet<Name>,
    counts: BTreeMap<Tally, i64>,
    pub(super) announcements: Announcements,
    /// The statistics that an overview has prefetched.
    pub(super) figures: Option<&'s mut Figures>,
}

pub(super) fn most(limit: usize) -> i64 {
    i64::try_from(limit).unwrap_or(i64::MAX)
}

impl<'s> PgRows<'s> {
    pub(super) fn new(session: &'s Session, ns: NamespaceNumber, queue: Queue, now: Timestamp) -> Self {
        Self {
            session,
            ns,
            queue,
            now,
            policy: None,
            known: Prefetched::default(),
            writes: RefCell::default(),
            numbers: None,
            registered: BTreeSet::new(),
            counts: BTreeMap::new(),
            announcements: Announcements::default(),
            figures: None,
        }
    }

    /// The session, for a statement that follows all writes so far.
    pub(super) fn db(&self) -> Result<&'s Session> {
        self.writes.borrow_mut().hand_over(self.session).map(|()| self.session)
    }

    fn write(&mut self, write: Write<'_>, row: &[Param<'_>]) -> Result<()> {
        self.known.follow(write);
        self.writes.get_mut().add(self.session, write, row)
    }

    /// Defers the remaining writes, the count deltas and the notices. Call it last.
    pub(super) fn finish(&mut self) -> Result<()> {
        self.db()?;
        self.flush_links()?;
        let counts = std::mem::take(&mut self.counts);
        if counts.values().all(|change| *change == 0) {
            return Ok(());
        }
        let amounts = codec::amounts(counts.iter());
        let sql = statement!("add_changes");
        self.db()?.defer(sql, params![self.ns => INT4, self.now.as_millis() => INT8, amounts => INT4_ARRAY])
    }

    /// Inserts a job in any state.
    pub(super) fn insert_whole(&mut self, job: &Job) -> Result<()> {
        let Job { row, identity, standing: job_state, .. } = job;
        let backoff = identity.backoff.as_ref().map(written).transpose();
        let backoff = backoff.map_err(|error| self.session.unreadable("a back-off", error))?;
        let (ns, name) = (self.ns, identity.name.as_ref().map(Name::as_str));
        self.write(
            Write::InsertedJob,
            params![
                row.cast_signed() => INT8,
                ns => INT4,
                identity.id.as_str() => TEXT,
                identity.id.row() != Some(*row) => BOOL,
                name => TEXT,
                identity.lane.as_ref().map(Label::as_str) => TEXT,
                identity.key.as_ref().map(Label::as_str) => TEXT,
                identity.dedup_key.as_ref().map(Label::as_str) => TEXT,
                identity.payload.as_str() => TEXT,
                identity.created_at.as_millis() => INT8,
                backoff => TEXT,
                identity.lease.map(Span::as_millis) => INT8,
                identity.traceparent.as_ref().map(Traceparent::as_str) => TEXT,
                acta_core::model::encode_attributes(&identity.attributes) => TEXT,
            ],
        )?;
        let cells = Cells::of(job_state);
        let first = params![row.cast_signed() => INT8, ns => INT4, name => TEXT];
        self.write(Write::InsertedState, &cells.behind(first))
    }

    pub(super) fn index_handled(&mut self, row: u64, is_handled: bool) -> Result<()> {
        self.write(Write::Handled, params![row.cast_signed() => INT8, is_handled.then_some(self.ns) => INT4])
    }

    fn states(&self, sql: &str, params: &[Param<'_>]) -> Result<Vec<(u64, JobState)>> {
        self.db()?.all(sql, params)?.iter().map(|row| codec::row_and_state(row, 0)).collect()
    }

    fn one_state(&self, sql: &str, params: &[Param<'_>]) -> Result<Option<(u64, JobState)>> {
        self.db()?.first(sql, params)?.map(|row| codec::row_and_state(&row, 0)).transpose()
    }

    pub(super) fn numbers(&mut self, names: Option<&[Name]>) -> Result<Option<Vec<i32>>> {
        let Some(names) = names else { return Ok(None) };
        if let Some((_, numbers)) = self.numbers.as_ref().filter(|(known, _)| known == names) {
            return Ok(numbers.clone());
        }
        let texts: Vec<&str> = names.iter().map(Name::as_str).collect();
        let numbers = get(&self.db()?.one(statement!("numbers"), params![texts => TEXT_ARRAY])?, 0)?;
        Ok(self.numbers.insert((names.to_vec(), numbers)).1.clone())
    }

    fn earliest(&mut self, sql: &str, names: Option<&[Name]>) -> Result<Option<Timestamp>> {
        let numbers = self.numbers(names)?;
        let found = self.db()?.first(sql, params![self.ns => INT4, numbers => INT4_ARRAY])?;
        found.map_or(Ok(None), |row| codec::instant(&row, 0))
    }

    fn save_attribute(&mut self, row: u64, name: &str, value: Option<&str>) -> Result<()> {
        self.write(Write::Attribute(row), params![row.cast_signed() => INT8, name => TEXT, value => TEXT])
    }

    /// A lane's row, also if it has no members.
    fn lane_row(&mut self, name: &Label) -> Result<Option<Lane>> {
        if let Some(lane) = self.known_lanes()?.values().find(|lane| lane.name == *name) {
            return Ok(Some(lane.clone()));
        }
        let found =
            self.db()?.first(statement!("named_lanes"), params![self.ns => INT4, vec![name.as_str()] => TEXT_ARRAY])?;
        found.as_ref().map(codec::lane).transpose()
    }

    /// Saves a key's owner, or frees the key.
    fn write_key(&mut self, key: &Label, record: Option<&KeyRecord>) -> Result<()> {
        let ns = self.ns;
        self.write(
            Write::Key(key, record),
            params![
                key.as_str() => TEXT,
                ns => INT4,
                record.map(|record| record.id.as_str()) => TEXT,
                record.map(|record| i16::from(record.state.code())) => INT2,
                record.map(|record| record.digest) => INT8,
                millis(record.and_then(|record| record.expires_at)) => INT8,
                record.and_then(|record| record.id.row()).map(u64::cast_signed) => INT8,
            ],
        )
    }

    fn missing(&self, row: u64) -> acta_core::Error {
        self.session.unreadable(&format!("job row {row}"), "does not exist")
    }
}
