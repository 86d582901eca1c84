//! Implements [`Rows`] with SQL statements, one module per subject.

mod candidates;
mod history;
pub(super) mod jobs;
mod keys;
mod lanes;
mod limits;

use std::collections::BTreeMap;

use acta_core::interface::{Record, RecordKind};
use acta_core::model::steps::StepCounts;
use acta_core::model::{
    Entry, EntryTimes, Flow, KeyRecord, Lane, LaneNumber, Minute, Queue, Registered, StepTimes, Tallies, Tally,
    Throttle,
};
use acta_core::rules::journal::Cut;
use acta_core::rules::{Parking, Rows};
use acta_core::{
    Definition, Detail, Identity, Job, JobId, JobState, Json, Label, Name, Namespace, QueueConfig, Result, Timestamp,
};
use rusqlite::Row;

use crate::sqlite::codec::NamespaceNumber;
use crate::sqlite::connection::{Statement, statement};
use crate::sqlite::session::Session;
use crate::sqlite::{codec, records, stats};

/// One namespace inside one transaction.
pub(super) struct SqlRows<'s, 'a> {
    pub(super) session: &'s mut Session<'a>,
    pub(super) ns: NamespaceNumber,
    pub(super) queue: Queue,
    keys: Vec<(Label, KeyRecord)>,
    /// The jobs that have ended or were restarted, until their links are updated.
    pub(super) announced: Vec<u64>,
}

fn millis(instant: Option<Timestamp>) -> Option<i64> {
    instant.map(Timestamp::as_millis)
}

fn count_of(limit: usize) -> i64 {
    i64::try_from(limit).unwrap_or(i64::MAX)
}

impl<'s, 'a> SqlRows<'s, 'a> {
    pub(super) fn new(session: &'s mut Session<'a>, ns: NamespaceNumber, queue: Queue) -> Self {
        session.memory.states.select_namespace(ns);
        Self { session, ns, queue, keys: Vec::new(), announced: Vec::new() }
    }

    pub(super) fn missing(&self, row: u64) -> acta_core::Error {
        self.session.db.unreadable(&format!("job row {row}"), "does not exist")
    }

    /// Writes buffered changes. Call it before any index query and at the end of the operation.
    pub(super) fn flush(&mut self) -> Result<()> {
        keys::flush(self)?;
        self.session.memory.states.flush(self.session.db)
    }

    fn one_state(&mut self, statement: Statement, params: impl rusqlite::Params) -> Result<Option<(u64, JobState)>> {
        self.flush()?;
        let found = self.session.db.first(statement, params, codec::row_and_state)?;
        self.remember(found.iter());
        Ok(found)
    }

    fn states(&mut self, statement: Statement, params: impl rusqlite::Params) -> Result<Vec<(u64, JobState)>> {
        self.flush()?;
        let found = self.session.db.all(statement, params, codec::row_and_state)?;
        self.remember(found.iter());
        Ok(found)
    }

    fn remember<'r>(&mut self, found: impl Iterator<Item = &'r (u64, JobState)>) {
        for (row, state) in found {
            self.session.memory.states.remember(*row, None, state);
        }
    }
}

impl Parking for SqlRows<'_, '_> {
    fn park(&mut self, jobs: &[(u64, String)]) -> Result<()> {
        limits::save_keys(self, jobs.iter().map(|(row, key)| (*row, key.as_str())))
    }

    fn unpark(&mut self) -> Result<bool> {
        limits::unpark(self)
    }

    fn parked_lines(&mut self, names: Option<&[Name]>) -> Result<Vec<i64>> {
        candidates::parked_lines(self, names)
    }

    fn next_parked_key(&mut self, line: i64, from: &str) -> Result<Option<String>> {
        self.session.db.first(statement!("next_parked_key"), (self.ns, line, from), |row| row.get(0))
    }

    fn next_parked(
        &mut self,
        now: Timestamp,
        line: i64,
        key: &str,
        after: (u8, u64),
    ) -> Result<Option<(u64, JobState)>> {
        let params = (self.ns, line, key, after.0, after.1.cast_signed(), now.as_millis());
        self.one_state(statement!("next_parked_job"), params)
    }
}

impl Rows for SqlRows<'_, '_> {
    fn slots(&mut self, config: &QueueConfig) -> Result<Vec<(JobId, Option<String>)>> {
        limits::slots(self, config)
    }

    fn save_slots(&mut self, slots: &[(u64, Option<String>)]) -> Result<()> {
        limits::save_keys(self, slots.iter().map(|(row, key)| (*row, key.as_deref().unwrap_or_default())))
    }

    fn limit_key(&mut self, row: u64, config: &QueueConfig) -> Result<Option<String>> {
        limits::key(self, row, config)
    }

    fn throttles(&mut self, now_us: i64) -> Result<BTreeMap<String, Throttle>> {
        limits::throttles(self, now_us)
    }

    fn lapsed(&mut self, now: Timestamp, limit: usize) -> Result<Vec<(u64, JobState)>> {
        self.states(statement!("all_lapsed"), (self.ns, now.as_millis(), count_of(limit)))
    }

    fn config_of(&mut self, queue: &Namespace) -> Result<QueueConfig> {
        super::admin::stored_config(self.session, queue)
    }

    fn in_other(&mut self, queue: &Namespace, act: &mut dyn FnMut(&mut dyn Rows) -> Result<()>) -> Result<()> {
        limits::in_other(self, queue, act)
    }

    fn save_throttles(&mut self, throttles: BTreeMap<String, Throttle>, now_us: i64) -> Result<()> {
        limits::save_throttles(self, throttles, now_us)
    }

    fn parked_keys(
        &mut self,
        now: Timestamp,
        names: Option<&[Name]>,
        _config: &QueueConfig,
        room: &dyn Fn(&str) -> usize,
    ) -> Result<Vec<(u64, JobState, Option<String>)>> {
        candidates::parked(self, now, names, room)
    }

    fn newest_candidates(&mut self, now: Timestamp, name: &Name, limit: usize) -> Result<Vec<u64>> {
        candidates::newest(self, now, name, limit)
    }

    fn is_busy(&mut self, robot: &Label, now: Timestamp) -> Result<bool> {
        self.flush()?;
        let params = (self.ns, now.as_millis(), robot.as_str());
        Ok(self.session.db.first(statement!("is_busy"), params, |_| Ok(()))?.is_some())
    }

    fn busy_queues(&mut self, robot: &Label, now: Timestamp) -> Result<Vec<Namespace>> {
        self.flush()?;
        let params = (now.as_millis(), robot.as_str());
        let rows = self.session.db.all(statement!("busy_queues"), params, super::session::queue_columns)?;
        rows.into_iter().map(|row| self.session.queue_of(row).map(|(_, queue)| queue.namespace)).collect()
    }

    fn count_leases(&mut self, now: Timestamp) -> Result<u64> {
        self.flush()?;
        let params = (self.ns, now.as_millis());
        Ok(self.session.db.first(statement!("count_leases"), params, |row| codec::number(row, 0))?.unwrap_or(0))
    }

    fn names(&mut self) -> Result<Vec<Name>> {
        self.session.db.all(statement!("names"), [], |row| row.get::<_, String>(0).map(Name::trusted))
    }

    fn shared(&mut self, kind: RecordKind, key: &str, now: Timestamp) -> Result<Option<Record>> {
        Ok(records::list(self.session.db, kind.name(), Some(key), now)?.pop())
    }

    fn save_shared(&mut self, record: Record) -> Result<()> {
        records::put(self.session.db, &record)
    }

    fn links(&mut self) -> &mut dyn acta_core::rules::links::Links {
        self
    }

    fn files(&mut self) -> Option<&mut dyn acta_core::rules::files::FileRows> {
        Some(self.session)
    }

    fn parking(&mut self) -> Option<&mut dyn Parking> {
        Some(self)
    }

    fn policy(&mut self) -> Result<QueueConfig> {
        self.session.policy(&self.queue.namespace)
    }

    fn queue(&self) -> &Queue {
        &self.queue
    }

    fn set_queue_paused(&mut self, paused: bool) -> Result<()> {
        self.session.db.execute(statement!("save_namespace_paused"), (self.ns, paused))?;
        self.queue.paused = paused;
        self.session.forget_namespace(&self.queue.namespace);
        Ok(())
    }

    fn definition(&mut self, name: &Name) -> Result<Option<Definition>> {
        Ok(self.session.name(name)?.and_then(|(_, definition)| definition))
    }

    fn next_number(&mut self) -> Result<u64> {
        self.session.next_number()
    }

    fn insert(&mut self, job: Job) -> Result<()> {
        let name = match &job.identity.name {
            Some(name) => self.session.ensure_name(name)?,
            None => 0,
        };
        self.session.memory.states.add(self.session.db, job, self.ns, name)
    }

    fn wake(&mut self) {
        self.session.wake(&self.queue.namespace);
    }

    fn find(&mut self, id: &JobId) -> Result<Option<(u64, JobState)>> {
        jobs::find(self, id)
    }

    fn prefetch(&mut self, ids: &mut dyn Iterator<Item = &JobId>) -> Result<()> {
        jobs::prefetch(self, ids)
    }

    fn identity(&mut self, row: u64) -> Result<Identity> {
        jobs::identity(self, statement!("identity"), row)
    }

    fn outline(&mut self, row: u64) -> Result<Identity> {
        jobs::identity(self, statement!("outline"), row)
    }

    fn standing(&mut self, row: u64) -> Result<JobState> {
        if let Some(state) = self.session.memory.states.get(row) {
            return Ok(state.clone());
        }
        let found = self.one_state(statement!("standing"), [row.cast_signed()])?;
        found.map(|(_, state)| state).ok_or_else(|| self.missing(row))
    }

    fn detail(&mut self, row: u64) -> Result<Detail> {
        jobs::detail(self.session.db, row, true)
    }

    fn save(&mut self, row: u64, state: &JobState) -> Result<()> {
        if self.session.memory.states.change(row, state) { Ok(()) } else { Err(self.missing(row)) }
    }

    fn save_detail(&mut self, row: u64, detail: &Detail) -> Result<()> {
        jobs::save_detail(self, row, detail)
    }

    fn save_payload(&mut self, row: u64, payload: &Json) -> Result<()> {
        self.session.db.execute(statement!("unpark_job"), [row.cast_signed()])?;
        self.session.db.execute(statement!("save_payload"), (row.cast_signed(), payload.as_str())).map(drop)
    }

    fn save_identity(&mut self, row: u64, identity: &Identity) -> Result<()> {
        self.session.db.execute(statement!("unpark_job"), [row.cast_signed()])?;
        let texts = codec::identity_texts(identity);
        self.session.db.execute(statement!("save_identity"), codec::identity_cells(row, identity, &texts))?;
        self.session.db.execute(statement!("prune_metadata"), [format!("[{row}]")])?;
        self.session.db.execute(statement!("index_metadata"), [row.cast_signed(); 2]).map(drop)
    }

    fn save_handled(&mut self, row: u64, mark: Option<&acta_core::Handled>) -> Result<()> {
        let text = mark.map(|mark| serde_json::json!(mark).to_string());
        self.session.db.execute(statement!("save_attribute"), (row.cast_signed(), "handled", text))?;
        self.index_handled(row, mark.is_some())
    }

    fn save_interruptions(&mut self, row: u64, counts: Option<&acta_core::model::Interruptions>) -> Result<()> {
        let text = counts.map(|counts| serde_json::json!(counts).to_string());
        self.session.db.execute(statement!("save_attribute"), (row.cast_signed(), "interruptions", text)).map(drop)
    }

    fn forget_typed(&mut self, row: u64) -> Result<()> {
        self.session.db.execute(statement!("save_attribute"), (row.cast_signed(), "typed", None::<&str>)).map(drop)
    }

    fn save_withdrawn(&mut self, row: u64, withdrawn: bool) -> Result<()> {
        let params = (row.cast_signed(), "withdrawn", withdrawn.then_some("true"));
        self.session.db.execute(statement!("save_attribute"), params).map(drop)
    }

    fn save_stream_root(&mut self, row: u64, root: &JobId) -> Result<()> {
        let params = (row.cast_signed(), "stream", serde_json::json!(root).to_string());
        self.session.db.execute(statement!("save_attribute"), params).map(drop)
    }

    fn save_forks(&mut self, row: u64, forks: &[JobId]) -> Result<()> {
        let params = (row.cast_signed(), "forks", serde_json::json!(forks).to_string());
        self.session.db.execute(statement!("save_attribute"), params).map(drop)
    }

    fn save_keys(&mut self, row: u64, key: &Label, dedup_key: Option<&Label>) -> Result<()> {
        let params = (row.cast_signed(), key.as_str(), dedup_key.map(Label::as_str));
        self.session.db.execute(statement!("save_job_keys"), params).map(drop)
    }

    fn delete(&mut self, row: u64) -> Result<()> {
        self.delete_many(&[row])
    }

    fn delete_many(&mut self, rows: &[u64]) -> Result<()> {
        jobs::delete(self.session, rows)
    }

    fn count(&mut self, from: Option<Tally>, to: Option<Tally>) {
        if let Some(from) = from {
            self.session.count(self.ns, from, -1);
        }
        if let Some(to) = to {
            self.session.count(self.ns, to, 1);
        }
    }

    fn tallies(&mut self) -> Result<Tallies> {
        let read = |row: &Row<'_>| Ok((codec::tally(row, 0)?, codec::number(row, 1)?));
        let mut tallies: Tallies = self.session.db.all(statement!("counts"), [self.ns], read)?.into_iter().collect();
        for (tally, change) in self.session.pending_counts(self.ns) {
            let count = tallies.entry(tally).or_default();
            *count = count.saturating_add_signed(change);
        }
        tallies.retain(|_, count| *count > 0);
        Ok(tallies)
    }

    fn flow(&mut self, minute: Timestamp, flow: Flow) {
        self.session.flow(self.ns, minute, flow);
    }

    fn measure(&mut self, minute: Timestamp, measures: acta_core::model::Measures) {
        self.session.measure(self.ns, minute, measures);
    }

    fn minutes(&mut self, from: Timestamp) -> Result<Vec<Minute>> {
        stats::minutes(self.session.db, self.ns, from)
    }

    fn remove_minutes(&mut self, before: Timestamp, limit: usize) -> Result<()> {
        stats::remove_minutes(self.session.db, self.ns, before, count_of(limit))
    }

    fn worker(&mut self, id: &Label) -> Result<Option<Registered>> {
        stats::worker(self.session.db, self.ns, id)
    }

    fn workers(&mut self, limit: usize) -> Result<Vec<Registered>> {
        stats::workers(self.session.db, self.ns, count_of(limit))
    }

    fn save_worker(&mut self, worker: &Registered) -> Result<()> {
        stats::save_worker(self.session.db, self.ns, worker)
    }

    fn remove_worker(&mut self, id: &Label) -> Result<()> {
        stats::remove_worker(self.session.db, self.ns, id)
    }

    fn remove_workers(&mut self, before: Timestamp, limit: usize) -> Result<()> {
        stats::remove_workers(self.session.db, self.ns, before, count_of(limit))
    }

    fn due(&mut self, now: Timestamp, lapses: bool, limit: usize) -> Result<Vec<(u64, JobState)>> {
        candidates::due(self, now, lapses, limit)
    }

    fn candidates(
        &mut self,
        now: Timestamp,
        names: Option<&[Name]>,
        limit: usize,
    ) -> Result<Vec<(u64, JobState, Identity)>> {
        candidates::candidates(self, now, names, limit)
    }

    fn upcoming(&mut self, now: Timestamp, names: Option<&[Name]>, limit: usize) -> Result<Vec<(u64, JobState)>> {
        candidates::upcoming(self, now, names, limit)
    }

    fn any_head_named(&mut self, names: &[Name]) -> Result<bool> {
        candidates::any_head_named(self, names)
    }

    fn first_lapse(&mut self, names: Option<&[Name]>) -> Result<Option<Timestamp>> {
        candidates::earliest(self, statement!("first_lapse"), statement!("first_lapse_named"), names)
    }

    fn first_due(&mut self, names: Option<&[Name]>) -> Result<Option<Timestamp>> {
        candidates::earliest(self, statement!("first_due"), statement!("first_due_named"), names)
    }

    fn heads(&mut self, limit: usize) -> Result<Vec<(u64, JobState)>> {
        self.states(statement!("heads"), (self.ns, count_of(limit)))
    }

    fn prunable(&mut self, now: Timestamp, limit: usize) -> Result<Vec<(u64, JobState)>> {
        self.states(statement!("prunable"), (self.ns, now.as_millis(), count_of(limit)))
    }

    fn last_hold(&mut self, lane: Option<&Label>) -> Result<Option<Entry>> {
        history::last_hold(self, lane)
    }

    fn lanes(&mut self, after: Option<&Label>, limit: usize) -> Result<Vec<Lane>> {
        lanes::page(self, after, limit)
    }

    fn lane(&mut self, name: &Label) -> Result<Option<Lane>> {
        lanes::named(self, name)
    }

    fn lane_numbered(&mut self, number: LaneNumber) -> Result<Lane> {
        lanes::numbered(self, number)
    }

    fn add_lane(&mut self, name: &Label) -> Result<Lane> {
        lanes::add(self, name)
    }

    fn save_lane(&mut self, lane: &Lane) -> Result<()> {
        lanes::save(self, lane)
    }

    fn remove_lane(&mut self, number: LaneNumber) -> Result<()> {
        lanes::remove(self, number)
    }

    fn lane_head(&mut self, number: LaneNumber) -> Result<Option<(u64, JobState)>> {
        self.one_state(statement!("lane_head"), [number.0.cast_signed()])
    }

    fn lane_next(&mut self, number: LaneNumber) -> Result<Option<(u64, JobState)>> {
        self.one_state(statement!("lane_next"), [number.0.cast_signed()])
    }

    fn lane_holder(&mut self, lane: &Label) -> Result<Option<(u64, JobState)>> {
        self.one_state(statement!("lane_holder"), (self.ns, lane.as_str()))
    }

    fn save_lane_holder(&mut self, lane: &Label, row: Option<u64>) -> Result<()> {
        let params = (self.ns, lane.as_str(), row.map(u64::cast_signed));
        self.session.db.execute(statement!("save_lane_holder"), params).map(drop)
    }

    fn save_lane_name(&mut self, row: u64, lane: &Label) -> Result<()> {
        self.session.db.execute(statement!("save_lane_name"), (row.cast_signed(), lane.as_str())).map(drop)
    }

    fn key(&mut self, key: &Label) -> Result<Option<KeyRecord>> {
        keys::find(self, key)
    }

    fn keys(&mut self, keys: &[&Label]) -> Result<Vec<Option<KeyRecord>>> {
        keys::find_many(self, keys)
    }

    fn save_key(&mut self, key: &Label, record: &KeyRecord) -> Result<()> {
        self.keys.push((key.clone(), record.clone()));
        Ok(())
    }

    fn remove_key(&mut self, key: &Label) -> Result<()> {
        keys::remove(self, key)
    }

    fn remove_expired_keys(&mut self, now: Timestamp, limit: usize) -> Result<usize> {
        keys::remove_expired(self, now, limit)
    }

    fn record(&mut self, entry: &Entry, times: EntryTimes) -> Result<()> {
        history::record(self, entry, times)
    }

    fn history_of_claim(&mut self, row: u64, fence: u64) -> Result<Vec<Entry>> {
        let params = (row.cast_signed(), fence.cast_signed());
        Ok(self
            .session
            .db
            .all(statement!("history_of_claim"), params, codec::known_entry)?
            .into_iter()
            .flatten()
            .collect())
    }

    fn push_signal(&mut self, row: u64, name: &Name, payload: &Json) -> Result<()> {
        history::push_signal(self, row, name, payload)
    }

    fn first_signal(&mut self, row: u64) -> Result<Option<Name>> {
        history::first_signal(self, row)
    }

    fn pop_signal(&mut self, row: u64, name: &Name) -> Result<Option<Json>> {
        history::pop_signal(self, row, name)
    }

    fn steps(&mut self, row: u64) -> Result<Vec<(String, Json)>> {
        history::steps(self, row)
    }

    fn step_names(&mut self, row: u64) -> Result<Vec<String>> {
        self.session.db.all(statement!("step_names"), [row.cast_signed()], |row| row.get(0))
    }

    fn save_step(&mut self, row: u64, name: &str, value: &Json, times: StepTimes) -> Result<()> {
        let cells = codec::step_cells(row, name, value, times);
        self.session.db.execute(statement!("save_step"), codec::bind(cells)).map(drop)
    }

    fn step(&mut self, row: u64, name: &str) -> Result<Option<Json>> {
        self.session.db.first(statement!("step"), (row.cast_signed(), name), |row| codec::json(row, 0))
    }

    fn step_counts(&mut self, row: u64) -> Result<StepCounts> {
        history::step_counts(self, row)
    }

    fn forget(&mut self, row: u64) -> Result<()> {
        history::forget(self, row)
    }

    fn cut_steps(&mut self, row: u64, cut: &Cut) -> Result<()> {
        history::cut_steps(self, row, cut)
    }

    fn last_step_and_retry(&mut self, row: u64) -> Result<(Option<u64>, Option<u64>)> {
        history::last_step_and_retry(self, row)
    }
}
