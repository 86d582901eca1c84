//! Implements the rules' reads and writes in SQL.

use std::collections::BTreeMap;

use acta_core::history::Entry;
use acta_core::job::{LaneNumber, Tally};
use acta_core::limit::Throttle;
use acta_core::rows::{KeyRecord, Lane, Queue, Rows, Tallies};
use acta_core::stats::{Flow, Minute, Registered};
use acta_core::store::{Record, RecordKind};
use acta_core::{
    Definition, Detail, Identity, Job, JobId, JobState, Json, Label, Name, Namespace, QueueConfig, Result, Span,
    Timestamp, Traceparent,
};

use super::cells::{Cells, millis};
use super::codec::{self, get};
use super::connection::Param;
use super::limits;
use super::links::Announcements;
use super::session::{NamespaceNumber, Session, params, statement, written};
use super::stats::Figures;

/// One namespace inside one transaction.
pub(super) struct PgRows<'s> {
    pub(super) session: &'s Session,
    pub(super) ns: NamespaceNumber,
    queue: Queue,
    now: Timestamp,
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
            counts: BTreeMap::new(),
            announcements: Announcements::default(),
            figures: None,
        }
    }

    /// Writes the count deltas and the notices. Call it last.
    pub(super) fn finish(&mut self) -> Result<()> {
        self.flush_links()?;
        let counts = std::mem::take(&mut self.counts);
        if counts.values().all(|change| *change == 0) {
            return Ok(());
        }
        let amounts = codec::amounts(counts.iter());
        let sql = statement!("add_changes");
        self.session.execute(sql, params![self.ns => INT4, self.now.as_millis() => INT8, amounts => INT4_ARRAY])?;
        Ok(())
    }

    /// Inserts a job in any state.
    pub(super) fn insert_whole(&mut self, job: &Job) -> Result<()> {
        let Job { row, identity, standing: job_state, .. } = job;
        let backoff = identity.backoff.as_ref().map(written).transpose();
        let backoff = backoff.map_err(|error| self.session.unreadable("a back-off", error))?;
        let name = identity.name.as_ref().map(Name::as_str);
        self.session.execute(
            statement!("insert_job"),
            params![
                row.cast_signed() => INT8,
                self.ns => INT4,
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
                acta_core::internal::encode_attributes(identity.attributes()) => TEXT,
            ],
        )?;
        let cells = Cells::of(job_state);
        let first = params![row.cast_signed() => INT8, self.ns => INT4, name => TEXT];
        self.session.execute(statement!("insert_standing"), &cells.behind(first))?;
        Ok(())
    }

    pub(super) fn index_handled(&self, row: u64, is_handled: bool) -> Result<()> {
        let params = params![row.cast_signed() => INT8, is_handled.then_some(self.ns) => INT4];
        self.session.execute(statement!("index_handled"), params).map(drop)
    }

    fn states(&self, sql: &str, params: &[Param<'_>]) -> Result<Vec<(u64, JobState)>> {
        self.session.all(sql, params)?.iter().map(|row| codec::row_and_state(row, 0)).collect()
    }

    fn one_state(&self, sql: &str, params: &[Param<'_>]) -> Result<Option<(u64, JobState)>> {
        self.session.first(sql, params)?.map(|row| codec::row_and_state(&row, 0)).transpose()
    }

    pub(super) fn numbers(&self, names: Option<&[Name]>) -> Result<Option<Vec<i32>>> {
        let Some(names) = names else { return Ok(None) };
        let names: Vec<&str> = names.iter().map(Name::as_str).collect();
        get(&self.session.one(statement!("numbers"), params![names => TEXT_ARRAY])?, 0)
    }

    fn earliest(&self, sql: &str, names: Option<&[Name]>) -> Result<Option<Timestamp>> {
        let numbers = self.numbers(names)?;
        let found = self.session.first(sql, params![self.ns => INT4, numbers => INT4_ARRAY])?;
        found.map_or(Ok(None), |row| codec::instant(&row, 0))
    }

    fn immutable(&self, row: u64, with_payload: bool) -> Result<Identity> {
        let found =
            self.session.first(statement!("identity"), params![row.cast_signed() => INT8, with_payload => BOOL])?;
        codec::identity(&found.ok_or_else(|| self.missing(row))?, 0)
    }

    fn save_attribute(&self, row: u64, name: &str, value: Option<&str>) -> Result<()> {
        let params = params![row.cast_signed() => INT8, name => TEXT, value => TEXT];
        self.session.execute(statement!("save_attribute"), params).map(drop)
    }

    fn one_lane(&self, sql: &str, params: &[Param<'_>]) -> Result<Option<Lane>> {
        self.session.first(sql, params)?.as_ref().map(codec::lane).transpose()
    }

    fn missing(&self, row: u64) -> acta_core::Error {
        self.session.unreadable(&format!("job row {row}"), "does not exist")
    }

    /// The row of the job with this id, in this namespace.
    fn row_of(&self, id: &JobId) -> Result<Option<i64>> {
        Ok(self.find_row(id)?.map(|(row, _)| row.cast_signed()))
    }

    fn find_row(&self, id: &JobId) -> Result<Option<(u64, JobState)>> {
        if let Some(row) = id.row() {
            let params = params![row.cast_signed() => INT8, id.as_str() => TEXT, self.ns => INT4];
            if let Some(found) = self.one_state(statement!("find"), params)? {
                return Ok(Some(found));
            }
        }
        self.one_state(statement!("find_foreign"), params![id.as_str() => TEXT, self.ns => INT4])
    }
}

impl Rows for PgRows<'_> {
    fn links(&mut self) -> Option<&mut dyn acta_core::internal::links::Links> {
        Some(self)
    }

    fn slots(&mut self, _config: &QueueConfig) -> Result<Vec<(JobId, Option<String>)>> {
        limits::slots(self)
    }

    fn limit_key(&mut self, row: u64, config: &QueueConfig) -> Result<Option<String>> {
        limits::keys(self, &[row], config)?.pop().ok_or_else(|| self.missing(row))
    }

    fn limit_keys(&mut self, rows: &[u64], config: &QueueConfig) -> Result<Vec<Option<String>>> {
        limits::keys(self, rows, config)
    }

    fn costs(&mut self, rows: &[u64]) -> Result<Vec<i64>> {
        let jobs: Vec<_> = rows.iter().map(|row| row.cast_signed()).collect();
        self.session.all(statement!("costs"), params![jobs => INT8_ARRAY])?.iter().map(|row| get(row, 0)).collect()
    }

    fn parked_keys(
        &mut self,
        now: Timestamp,
        names: Option<&[Name]>,
        _config: &QueueConfig,
        room: &dyn Fn(&str) -> usize,
    ) -> Result<Vec<(u64, JobState, Option<String>)>> {
        limits::parked(self, now, names, room)
    }

    fn throttles(&mut self, now_us: i64) -> Result<BTreeMap<String, Throttle>> {
        let rows = self.session.all(statement!("throttles"), params![self.ns => INT4, now_us => INT8])?;
        rows.iter().map(|row| Ok((get(row, 0)?, Throttle::new(get(row, 1)?, get(row, 2)?)))).collect()
    }

    fn save_throttles(&mut self, throttles: BTreeMap<String, Throttle>, now_us: i64) -> Result<()> {
        limits::save_throttles(self, throttles, now_us)
    }

    fn lapsed(&mut self, now: Timestamp, limit: usize) -> Result<Vec<(u64, JobState)>> {
        self.states(statement!("lapsed"), params![self.ns => INT4, now.as_millis() => INT8, most(limit) => INT8])
    }

    fn config_of(&mut self, queue: &Namespace) -> Result<QueueConfig> {
        super::admin::stored_config(self.session, queue)
    }

    fn in_other(&mut self, other: &Namespace, act: &mut dyn FnMut(&mut dyn Rows) -> Result<()>) -> Result<()> {
        let Some((ns, queue)) = self.session.namespace(other)? else { return Ok(()) };
        act(&mut PgRows::new(self.session, ns, queue, self.now))
    }

    fn policy(&mut self) -> Result<QueueConfig> {
        self.session.policy(&self.queue.namespace)
    }

    fn format(&mut self) -> Result<acta_core::Format> {
        codec::format(&self.session.one(statement!("format"), &[])?)
    }

    fn queue(&self) -> &Queue {
        &self.queue
    }

    fn set_queue_paused(&mut self, paused: bool) -> Result<()> {
        self.session.execute(statement!("save_namespace_paused"), params![self.ns => INT4, paused => BOOL])?;
        self.queue.paused = paused;
        Ok(())
    }

    fn definition(&mut self, name: &Name) -> Result<Option<Definition>> {
        Ok(self.session.name(name)?.and_then(|(_, definition)| definition))
    }

    fn next_number(&mut self) -> Result<u64> {
        codec::number(&self.session.one(statement!("next_number"), &[])?, 0)
    }

    fn insert(&mut self, job: Job) -> Result<()> {
        if let Some(name) = &job.identity.name {
            self.session.ensure_name(name)?;
        }
        self.insert_whole(&job)
    }

    fn find(&mut self, id: &JobId) -> Result<Option<(u64, JobState)>> {
        self.find_row(id)
    }

    fn identity(&mut self, row: u64) -> Result<Identity> {
        self.immutable(row, true)
    }

    fn outline(&mut self, row: u64) -> Result<Identity> {
        self.immutable(row, false)
    }

    fn standing(&mut self, row: u64) -> Result<JobState> {
        let found = self.one_state(statement!("standing"), params![row.cast_signed() => INT8])?;
        found.map(|(_, job_state)| job_state).ok_or_else(|| self.missing(row))
    }

    fn detail(&mut self, row: u64) -> Result<Detail> {
        let found = self.session.first(statement!("detail"), params![row.cast_signed() => INT8])?;
        found.map_or(Ok(Detail::default()), |row| codec::detail(&row, 0))
    }

    fn save(&mut self, row: u64, job_state: &JobState) -> Result<()> {
        let cells = Cells::of(job_state);
        match self.session.execute(statement!("save"), &cells.behind(params![row.cast_signed() => INT8]))? {
            0 => Err(self.missing(row)),
            _ => Ok(()),
        }
    }

    fn save_detail(&mut self, row: u64, detail: &Detail) -> Result<()> {
        let row = row.cast_signed();
        if *detail == Detail::default() {
            self.session.execute(statement!("delete_detail"), params![row => INT8])?;
            return Ok(());
        }
        let exception = detail.exception.as_ref().map(serde_json::to_string).transpose();
        let exception = exception.map_err(|error| self.session.unreadable("an exception", error))?;
        self.session.execute(
            statement!("save_detail"),
            params![
                row => INT8,
                detail.wait.as_ref().map(Name::as_str) => TEXT,
                detail.progress => TEXT,
                millis(detail.started_at) => INT8,
                detail.output.as_ref().map(Json::as_str) => TEXT,
                exception => TEXT,
            ],
        )?;
        Ok(())
    }

    fn save_payload(&mut self, row: u64, payload: &Json) -> Result<()> {
        let params = params![row.cast_signed() => INT8, payload.as_str() => TEXT];
        self.session.execute(statement!("save_payload"), params).map(drop)
    }

    fn save_handled(&mut self, row: u64, mark: Option<&acta_core::Handled>) -> Result<()> {
        let text = mark.map(|mark| serde_json::json!(mark).to_string());
        self.save_attribute(row, "handled", text.as_deref())?;
        self.index_handled(row, mark.is_some())
    }

    fn save_interruptions(&mut self, row: u64, counts: Option<&acta_core::history::Interruptions>) -> Result<()> {
        self.save_attribute(row, "interruptions", counts.map(|counts| serde_json::json!(counts).to_string()).as_deref())
    }

    fn delete(&mut self, row: u64) -> Result<()> {
        self.session.execute(statement!("forget"), params![row.cast_signed() => INT8])?;
        Ok(())
    }

    fn count(&mut self, from: Option<Tally>, to: Option<Tally>) {
        if let Some(from) = from {
            *self.counts.entry(from).or_default() -= 1;
        }
        if let Some(to) = to {
            *self.counts.entry(to).or_default() += 1;
        }
    }

    fn tallies(&mut self) -> Result<Tallies> {
        let mut tallies = Tallies::from_iter(self.kept_tallies()?);
        for (tally, change) in &self.counts {
            let count = tallies.entry(*tally).or_default();
            *count = count.saturating_add_signed(*change);
        }
        tallies.retain(|_, count| *count > 0);
        Ok(tallies)
    }

    /// Throughput is derived from the count deltas.
    fn flow(&mut self, _minute: Timestamp, _flow: Flow) {}

    fn minutes(&mut self, from: Timestamp) -> Result<Vec<Minute>> {
        self.kept_minutes(from)
    }

    fn remove_minutes(&mut self, before: Timestamp, limit: usize) -> Result<()> {
        self.forget_minutes(before, limit)
    }

    fn worker(&mut self, id: &Label) -> Result<Option<Registered>> {
        self.kept_worker(id)
    }

    fn workers(&mut self, limit: usize) -> Result<Vec<Registered>> {
        self.kept_workers(limit)
    }

    fn save_worker(&mut self, worker: &Registered) -> Result<()> {
        self.keep_worker(worker)
    }

    fn remove_worker(&mut self, id: &Label) -> Result<()> {
        self.forget_worker(id)
    }

    fn remove_workers(&mut self, before: Timestamp, limit: usize) -> Result<()> {
        self.forget_workers(before, limit)
    }

    fn due(&mut self, now: Timestamp, lapses: bool, limit: usize) -> Result<Vec<(u64, JobState)>> {
        let params = params![self.ns => INT4, now.as_millis() => INT8, lapses => BOOL, most(limit) => INT8];
        self.states(statement!("due"), params)
    }

    fn candidates(
        &mut self,
        now: Timestamp,
        names: Option<&[Name]>,
        limit: usize,
    ) -> Result<Vec<(u64, JobState, Identity)>> {
        let upcoming = self.upcoming(now, names, limit)?;
        upcoming.into_iter().map(|(row, state)| Ok((row, state, self.identity(row)?))).collect()
    }

    fn upcoming(&mut self, now: Timestamp, names: Option<&[Name]>, limit: usize) -> Result<Vec<(u64, JobState)>> {
        let numbers = self.numbers(names)?;
        let params = params![self.ns => INT4, numbers => INT4_ARRAY, now.as_millis() => INT8, most(limit) => INT8];
        self.states(statement!("upcoming"), params)
    }

    fn is_busy(&mut self, robot: &Label, now: Timestamp) -> Result<bool> {
        let params = params![self.ns => INT4, robot.as_str() => TEXT, now.as_millis() => INT8];
        get(&self.session.one(statement!("is_busy"), params)?, 0)
    }

    fn busy_queues(&mut self, robot: &Label, now: Timestamp) -> Result<Vec<Namespace>> {
        let params = params![robot.as_str() => TEXT, now.as_millis() => INT8];
        let rows = self.session.all(statement!("busy_queues"), params)?;
        rows.iter().map(|row| get::<&str>(row, 0)?.parse()).collect()
    }

    fn count_leases(&mut self, now: Timestamp) -> Result<u64> {
        let params = params![self.ns => INT4, now.as_millis() => INT8];
        codec::number(&self.session.one(statement!("count_leases"), params)?, 0)
    }

    fn names(&mut self) -> Result<Vec<Name>> {
        self.session
            .all(statement!("job_names"), &[])?
            .iter()
            .map(|row| get::<&str>(row, 0).map(Name::trusted))
            .collect()
    }

    fn save_shared(&mut self, record: Record) -> Result<()> {
        super::records::put(self.session, &record)
    }

    fn shared(&mut self, kind: RecordKind, key: &str, now: Timestamp) -> Result<Option<Record>> {
        let params = params![kind.name() => TEXT, now.as_millis() => INT8, key => TEXT];
        self.session.first(statement!("find_record"), params)?.as_ref().map(super::records::decode).transpose()
    }

    fn any_head_named(&mut self, names: &[Name]) -> Result<bool> {
        let numbers = self.numbers(Some(names))?;
        let params = params![self.ns => INT4, numbers => INT4_ARRAY];
        get(&self.session.one(statement!("any_head_named"), params)?, 0)
    }

    fn first_lapse(&mut self, names: Option<&[Name]>) -> Result<Option<Timestamp>> {
        self.earliest(statement!("first_lapse"), names)
    }

    fn first_due(&mut self, names: Option<&[Name]>) -> Result<Option<Timestamp>> {
        self.earliest(statement!("first_due"), names)
    }

    fn heads(&mut self, limit: usize) -> Result<Vec<(u64, JobState)>> {
        self.states(statement!("heads"), params![self.ns => INT4, most(limit) => INT8])
    }

    fn prunable(&mut self, now: Timestamp, limit: usize) -> Result<Vec<(u64, JobState)>> {
        let params = params![self.ns => INT4, now.as_millis() => INT8, most(limit) => INT8];
        self.states(statement!("prunable"), params)
    }

    fn last_hold(&mut self, lane: Option<&Label>) -> Result<Option<Entry>> {
        if let (Some(figures), None) = (&mut self.figures, lane) {
            return Ok(figures.hold(self.ns));
        }
        let lane = lane.map(Label::as_str);
        let found = self.session.first(statement!("last_hold"), params![self.ns => INT4, lane => TEXT])?;
        found.as_ref().map(codec::entry).transpose()
    }

    fn lanes(&mut self, after: Option<&Label>, limit: usize) -> Result<Vec<Lane>> {
        let after = after.map_or("", Label::as_str);
        let params = params![self.ns => INT4, after => TEXT, most(limit) => INT8];
        self.session.all(statement!("lanes"), params)?.iter().map(codec::lane).collect()
    }

    fn lane(&mut self, name: &Label) -> Result<Option<Lane>> {
        let found = self.one_lane(statement!("lane"), params![self.ns => INT4, name.as_str() => TEXT])?;
        Ok(found.filter(|lane| lane.live > 0 || lane.paused))
    }

    fn lane_numbered(&mut self, number: LaneNumber) -> Result<Lane> {
        let found = self.one_lane(statement!("lane_numbered"), params![number.0.cast_signed() => INT8])?;
        found.ok_or_else(|| self.session.unreadable(&format!("lane {}", number.0), "does not exist"))
    }

    fn add_lane(&mut self, name: &Label) -> Result<Lane> {
        let params = params![self.ns => INT4, name.as_str() => TEXT];
        self.session.execute(statement!("add_lane"), params)?;
        let made = self.one_lane(statement!("lane"), params)?;
        made.ok_or_else(|| self.session.unreadable(&format!("lane {name}"), "was not created"))
    }

    fn save_lane(&mut self, lane: &Lane) -> Result<()> {
        let params = params![lane.number.0.cast_signed() => INT8, lane.live.cast_signed() => INT8, lane.paused => BOOL];
        self.session.execute(statement!("save_lane"), params)?;
        Ok(())
    }

    fn remove_lane(&mut self, number: LaneNumber) -> Result<()> {
        self.session.execute(statement!("remove_lane"), params![number.0.cast_signed() => INT8])?;
        Ok(())
    }

    fn lane_head(&mut self, number: LaneNumber) -> Result<Option<(u64, JobState)>> {
        self.one_state(statement!("lane_head"), params![number.0.cast_signed() => INT8])
    }

    fn lane_next(&mut self, number: LaneNumber) -> Result<Option<(u64, JobState)>> {
        self.one_state(statement!("lane_next"), params![number.0.cast_signed() => INT8])
    }

    fn lane_holder(&mut self, lane: &Label) -> Result<Option<(u64, JobState)>> {
        self.one_state(statement!("lane_holder"), params![self.ns => INT4, lane.as_str() => TEXT])
    }

    fn save_lane_holder(&mut self, lane: &Label, row: Option<u64>) -> Result<()> {
        let params = params![self.ns => INT4, lane.as_str() => TEXT, row.map(u64::cast_signed) => INT8];
        self.session.execute(statement!("save_lane_holder"), params).map(drop)
    }

    fn key(&mut self, key: &Label) -> Result<Option<KeyRecord>> {
        let found = self.session.first(statement!("key"), params![self.ns => INT4, key.as_str() => TEXT])?;
        found.map(|row| codec::key_record(&row, 0)).transpose()
    }

    fn keys(&mut self, keys: &[&Label]) -> Result<Vec<Option<KeyRecord>>> {
        let records = super::deliver::key_records(self.session, self.ns, keys.iter().copied())?;
        Ok(keys.iter().map(|key| records.get(*key).cloned()).collect())
    }

    fn save_key(&mut self, key: &Label, record: &KeyRecord) -> Result<()> {
        let row = self.row_of(&record.id)?;
        self.session.execute(
            statement!("save_key"),
            params![
                self.ns => INT4,
                key.as_str() => TEXT,
                record.id.as_str() => TEXT,
                i16::from(record.state.code()) => INT2,
                record.digest => INT8,
                millis(record.expires_at) => INT8,
                row => INT8,
            ],
        )?;
        Ok(())
    }

    fn remove_key(&mut self, key: &Label) -> Result<()> {
        self.session.execute(statement!("remove_key"), params![self.ns => INT4, key.as_str() => TEXT])?;
        Ok(())
    }

    fn remove_expired_keys(&mut self, now: Timestamp, limit: usize) -> Result<usize> {
        let params = params![self.ns => INT4, now.as_millis() => INT8, most(limit) => INT8];
        let gone = self.session.execute(statement!("remove_expired_keys"), params)?;
        Ok(usize::try_from(gone).unwrap_or(usize::MAX))
    }

    fn record(&mut self, entry: &Entry) -> Result<()> {
        let kind = serde_json::to_string(&entry.event).unwrap_or_default();
        self.session.execute(
            statement!("record"),
            params![
                self.ns => INT4,
                entry.row.map(u64::cast_signed) => INT8,
                entry.at.as_millis() => INT8,
                kind.trim_matches('"') => TEXT,
                entry.lane.as_ref().map(Label::as_str) => TEXT,
                entry.fence.map(u64::cast_signed) => INT8,
                entry.actor.as_ref().map(Label::as_str) => TEXT,
                entry.reason => TEXT,
                millis(entry.run_at) => INT8,
                entry.exception.as_ref().map(Json::as_str) => TEXT,
            ],
        )?;
        Ok(())
    }

    fn push_signal(&mut self, row: u64, name: &Name, payload: &Json) -> Result<()> {
        let params = params![row.cast_signed() => INT8, name.as_str() => TEXT, payload.as_str() => TEXT];
        self.session.execute(statement!("push_signal"), params)?;
        Ok(())
    }

    fn pop_signal(&mut self, row: u64, name: &Name) -> Result<Option<Json>> {
        let params = params![row.cast_signed() => INT8, name.as_str() => TEXT];
        self.session.first(statement!("pop_signal"), params)?.map(|row| codec::json(&row, 0)).transpose()
    }

    fn steps(&mut self, row: u64) -> Result<Vec<(String, Json)>> {
        let found = self.session.all(statement!("steps"), params![row.cast_signed() => INT8])?;
        found.iter().map(|row| Ok((get(row, 0)?, codec::json(row, 1)?))).collect()
    }

    fn step_names(&mut self, row: u64) -> Result<Vec<String>> {
        self.session
            .all(statement!("step_names"), params![row.cast_signed() => INT8])?
            .iter()
            .map(|row| get(row, 0))
            .collect()
    }

    fn save_step(&mut self, row: u64, name: &str, value: &Json) -> Result<()> {
        let params = params![row.cast_signed() => INT8, name => TEXT, value.as_str() => TEXT];
        self.session.execute(statement!("save_step"), params)?;
        Ok(())
    }

    fn forget(&mut self, row: u64) -> Result<()> {
        self.session.execute(statement!("delete_signals"), params![row.cast_signed() => INT8])?;
        self.session.execute(statement!("delete_child_links"), params![row.cast_signed() => INT8])?;
        self.session.execute(statement!("delete_steps"), params![row.cast_signed() => INT8])?;
        Ok(())
    }
}
