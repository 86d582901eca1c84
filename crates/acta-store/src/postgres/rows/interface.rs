//! Implements the rules' reads and writes in SQL.

use std::collections::BTreeMap;

use acta_core::interface::{Record, RecordKind};
use acta_core::model::steps::StepCounts;
use acta_core::model::{
    Entry, EntryTimes, Flow, KeyRecord, Lane, LaneNumber, Minute, Queue, Registered, StepTimes, Tallies, Tally,
    Throttle,
};
use acta_core::rules::Rows;
use acta_core::rules::journal::Cut;
use acta_core::{
    Definition, Detail, Identity, Job, JobId, JobState, Json, Label, Name, Namespace, QueueConfig, Result, Timestamp,
};

use super::cells::{Cells, millis};
use super::writes::Write;
use super::{PgRows, most};
use crate::postgres::codec::{self, get};
use crate::postgres::links::in_sql;
use crate::postgres::session::{params, statement};
use crate::postgres::{admin, limits, records};

impl Rows for PgRows<'_> {
    fn links(&mut self) -> &mut dyn acta_core::rules::links::Links {
        self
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
        self.db()?.all(statement!("costs"), params![jobs => INT8_ARRAY])?.iter().map(|row| get(row, 0)).collect()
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
        let rows = self.db()?.all(statement!("throttles"), params![self.ns => INT4, now_us => INT8])?;
        rows.iter().map(|row| Ok((get(row, 0)?, Throttle::new(get(row, 1)?, get(row, 2)?)))).collect()
    }

    fn save_throttles(&mut self, throttles: BTreeMap<String, Throttle>, now_us: i64) -> Result<()> {
        limits::save_throttles(self, throttles, now_us)
    }

    fn lapsed(&mut self, now: Timestamp, limit: usize) -> Result<Vec<(u64, JobState)>> {
        self.states(statement!("lapsed"), params![self.ns => INT4, now.as_millis() => INT8, most(limit) => INT8])
    }

    fn config_of(&mut self, queue: &Namespace) -> Result<QueueConfig> {
        admin::stored_config(self.db()?, queue)
    }

    fn in_other(&mut self, other: &Namespace, act: &mut dyn FnMut(&mut dyn Rows) -> Result<()>) -> Result<()> {
        let Some((ns, queue)) = self.db()?.namespace(other)? else { return Ok(()) };
        act(&mut PgRows::new(self.session, ns, queue, self.now))
    }

    fn policy(&mut self) -> Result<QueueConfig> {
        match &self.policy {
            Some(policy) => self.session.decode_policy(policy),
            None => self.db()?.policy(&self.queue.namespace),
        }
    }

    fn queue(&self) -> &Queue {
        &self.queue
    }

    fn set_queue_paused(&mut self, paused: bool) -> Result<()> {
        self.db()?.execute(statement!("save_namespace_paused"), params![self.ns => INT4, paused => BOOL])?;
        self.queue.paused = paused;
        Ok(())
    }

    fn definition(&mut self, name: &Name) -> Result<Option<Definition>> {
        Ok(self.db()?.name(name)?.and_then(|(_, definition)| definition))
    }

    fn next_number(&mut self) -> Result<u64> {
        self.next_numbers(1)?.pop().ok_or_else(|| self.session.unreadable("acta.numbers", "gave no number"))
    }

    fn next_numbers(&mut self, count: usize) -> Result<Vec<u64>> {
        let rows = self.db()?.all(statement!("next_numbers"), params![most(count) => INT8])?;
        rows.iter().map(|row| codec::number(row, 0)).collect()
    }

    fn insert(&mut self, job: Job) -> Result<()> {
        if let Some(name) = job.identity.name.as_ref().filter(|name| !self.registered.contains(*name)) {
            self.db()?.ensure_name(name)?;
            self.registered.insert(name.clone());
        }
        self.insert_whole(&job)
    }

    fn find(&mut self, id: &JobId) -> Result<Option<(u64, JobState)>> {
        if !self.known.rows.contains_key(id) {
            self.load_jobs(&[id])?;
        }
        Ok(self.known.rows.get(id).and_then(|row| Some((*row, self.known.states.get(row)?.clone()))))
    }

    fn prefetch(&mut self, ids: &mut dyn Iterator<Item = &JobId>) -> Result<()> {
        self.announce_jobs(&ids.collect::<Vec<_>>())
    }

    fn identity(&mut self, row: u64) -> Result<Identity> {
        if !self.known.identities.contains_key(&row) {
            self.load_identities(row)?;
        }
        self.known.identities.get(&row).cloned().ok_or_else(|| self.missing(row))
    }

    fn outline(&mut self, row: u64) -> Result<Identity> {
        if let Some(outline) = self.known.outlines.get(&row) {
            return Ok(outline.clone());
        }
        let found = self.db()?.first(statement!("outline"), params![row.cast_signed() => INT8])?;
        codec::identity(&found.ok_or_else(|| self.missing(row))?, 0)
    }

    fn standing(&mut self, row: u64) -> Result<JobState> {
        if let Some(job_state) = self.known.states.get(&row) {
            return Ok(job_state.clone());
        }
        let found = self.one_state(statement!("standing"), params![row.cast_signed() => INT8])?;
        found.map(|(_, job_state)| job_state).ok_or_else(|| self.missing(row))
    }

    fn detail(&mut self, row: u64) -> Result<Detail> {
        if !self.known.details.contains_key(&row) {
            self.load_details(row)?;
        }
        self.known.details.get(&row).cloned().ok_or_else(|| self.missing(row))
    }

    fn save(&mut self, row: u64, job_state: &JobState) -> Result<()> {
        self.write(Write::State(row, job_state), &Cells::of(job_state).behind(params![row.cast_signed() => INT8]))
    }

    fn save_detail(&mut self, row: u64, detail: &Detail) -> Result<()> {
        let exception = detail.exception.as_ref().map(serde_json::to_string).transpose();
        let exception = exception.map_err(|error| self.session.unreadable("an exception", error))?;
        self.write(
            Write::Detail(row, detail),
            params![
                row.cast_signed() => INT8,
                detail.wait.as_ref().map(Name::as_str) => TEXT,
                detail.progress => TEXT,
                millis(detail.started_at) => INT8,
                detail.output.as_ref().map(Json::as_str) => TEXT,
                exception => TEXT,
            ],
        )
    }

    fn save_payload(&mut self, row: u64, payload: &Json) -> Result<()> {
        self.write(Write::Payload(row), params![row.cast_signed() => INT8, payload.as_str() => TEXT])
    }

    fn save_handled(&mut self, row: u64, mark: Option<&acta_core::Handled>) -> Result<()> {
        let text = mark.map(|mark| serde_json::json!(mark).to_string());
        self.save_attribute(row, "handled", text.as_deref())?;
        self.index_handled(row, mark.is_some())
    }

    fn save_interruptions(&mut self, row: u64, counts: Option<&acta_core::model::Interruptions>) -> Result<()> {
        self.save_attribute(row, "interruptions", counts.map(|counts| serde_json::json!(counts).to_string()).as_deref())
    }

    fn forget_typed(&mut self, row: u64) -> Result<()> {
        self.save_attribute(row, "typed", None)
    }

    fn save_withdrawn(&mut self, row: u64, withdrawn: bool) -> Result<()> {
        self.save_attribute(row, "withdrawn", withdrawn.then_some("true"))
    }

    fn save_stream_root(&mut self, row: u64, root: &JobId) -> Result<()> {
        self.save_attribute(row, "stream", Some(&serde_json::json!(root).to_string()))
    }

    fn save_forks(&mut self, row: u64, forks: &[JobId]) -> Result<()> {
        self.save_attribute(row, "forks", Some(&serde_json::json!(forks).to_string()))
    }

    fn save_keys(&mut self, row: u64, key: &Label, dedup_key: Option<&Label>) -> Result<()> {
        let params = params![row.cast_signed() => INT8, key.as_str() => TEXT, dedup_key.map(Label::as_str) => TEXT];
        self.write(Write::JobKeys(row), params)
    }

    fn delete(&mut self, row: u64) -> Result<()> {
        self.write(Write::Deletion(row), params![row.cast_signed() => INT8])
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
        get(&self.db()?.one(statement!("is_busy"), params)?, 0)
    }

    fn busy_queues(&mut self, robot: &Label, now: Timestamp) -> Result<Vec<Namespace>> {
        let params = params![robot.as_str() => TEXT, now.as_millis() => INT8];
        let rows = self.db()?.all(statement!("busy_queues"), params)?;
        rows.iter().map(|row| get::<&str>(row, 0)?.parse()).collect()
    }

    fn count_leases(&mut self, now: Timestamp) -> Result<u64> {
        let params = params![self.ns => INT4, now.as_millis() => INT8];
        codec::number(&self.db()?.one(statement!("count_leases"), params)?, 0)
    }

    fn names(&mut self) -> Result<Vec<Name>> {
        self.db()?.all(statement!("job_names"), &[])?.iter().map(|row| get::<&str>(row, 0).map(Name::trusted)).collect()
    }

    fn save_shared(&mut self, record: Record) -> Result<()> {
        records::put(self.db()?, &record)
    }

    fn shared(&mut self, kind: RecordKind, key: &str, now: Timestamp) -> Result<Option<Record>> {
        let params = params![kind.name() => TEXT, now.as_millis() => INT8, key => TEXT];
        self.db()?.first(statement!("find_record"), params)?.as_ref().map(records::decode).transpose()
    }

    fn any_head_named(&mut self, names: &[Name]) -> Result<bool> {
        let numbers = self.numbers(Some(names))?;
        let params = params![self.ns => INT4, numbers => INT4_ARRAY];
        get(&self.db()?.one(statement!("any_head_named"), params)?, 0)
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
        if let Some(hold) = lane.and_then(|lane| self.known.holds.get(lane)) {
            return Ok(Some(hold.clone()));
        }
        let lane = lane.map(Label::as_str);
        let found = self.db()?.first(statement!("last_hold"), params![self.ns => INT4, lane => TEXT])?;
        found.as_ref().map(codec::entry).transpose()
    }

    fn lanes(&mut self, after: Option<&Label>, limit: usize) -> Result<Vec<Lane>> {
        self.load_lanes(after.map_or("", Label::as_str), limit)
    }

    fn lane(&mut self, name: &Label) -> Result<Option<Lane>> {
        Ok(self.lane_row(name)?.filter(|lane| lane.live > 0 || lane.paused))
    }

    fn lane_numbered(&mut self, number: LaneNumber) -> Result<Lane> {
        if let Some(lane) = self.known_lanes()?.get(&number) {
            return Ok(lane.clone());
        }
        let found = self.db()?.first(statement!("lane_numbered"), params![number.0.cast_signed() => INT8])?;
        codec::lane(&found.ok_or_else(|| self.session.unreadable(&format!("lane {}", number.0), "does not exist"))?)
    }

    fn add_lane(&mut self, name: &Label) -> Result<Lane> {
        if !self.known_lanes()?.values().any(|lane| lane.name == *name) {
            self.db()?.defer(statement!("add_lane"), params![self.ns => INT4, name.as_str() => TEXT])?;
        }
        self.lane_row(name)?.ok_or_else(|| self.session.unreadable(&format!("lane {name}"), "was not created"))
    }

    fn save_lane(&mut self, lane: &Lane) -> Result<()> {
        self.write(
            Write::Lane(lane),
            params![lane.number.0.cast_signed() => INT8, lane.live.cast_signed() => INT8, lane.paused => BOOL],
        )
    }

    fn remove_lane(&mut self, number: LaneNumber) -> Result<()> {
        self.write(Write::LaneRemoval(number), params![number.0.cast_signed() => INT8])
    }

    fn lane_head(&mut self, number: LaneNumber) -> Result<Option<(u64, JobState)>> {
        if let Some(front) = self.known.fronts.get(&number) {
            return Ok(front.clone().filter(|(_, job)| !job.state.is_final()));
        }
        self.one_state(statement!("lane_head"), params![number.0.cast_signed() => INT8])
    }

    fn lane_next(&mut self, number: LaneNumber) -> Result<Option<(u64, JobState)>> {
        if let Some(next) = self.known_next(number)? {
            return Ok(Some(next));
        }
        self.one_state(
            statement!("blocked"),
            params![vec![number.0.cast_signed()] => INT8_ARRAY, vec![1_i64] => INT8_ARRAY],
        )
    }

    fn lane_holder(&mut self, lane: &Label) -> Result<Option<(u64, JobState)>> {
        let listed = self.known.lanes.iter().flatten().find(|(_, listed)| listed.name == *lane);
        if let Some(Some(front)) = listed.and_then(|(number, _)| self.known.fronts.get(number)) {
            return Ok(front.1.state.is_final().then(|| front.clone()));
        }
        self.one_state(statement!("lane_holder"), params![self.ns => INT4, lane.as_str() => TEXT])
    }

    fn save_lane_holder(&mut self, lane: &Label, row: Option<u64>) -> Result<()> {
        let ns = self.ns;
        self.write(Write::LaneHolder, params![lane.as_str() => TEXT, ns => INT4, row.map(u64::cast_signed) => INT8])
    }

    fn key(&mut self, key: &Label) -> Result<Option<KeyRecord>> {
        Ok(self.known_keys(&[key])?.remove(key).flatten())
    }

    fn keys(&mut self, keys: &[&Label]) -> Result<Vec<Option<KeyRecord>>> {
        let records = self.known_keys(keys)?;
        Ok(keys.iter().map(|key| records.get(*key).cloned().flatten()).collect())
    }

    fn save_key(&mut self, key: &Label, record: &KeyRecord) -> Result<()> {
        self.write_key(key, Some(record))
    }

    fn remove_key(&mut self, key: &Label) -> Result<()> {
        self.write_key(key, None)
    }

    fn remove_expired_keys(&mut self, now: Timestamp, limit: usize) -> Result<usize> {
        let params = params![self.ns => INT4, now.as_millis() => INT8, most(limit) => INT8];
        let gone = self.db()?.execute(statement!("remove_expired_keys"), params)?;
        self.known.keys = None;
        Ok(usize::try_from(gone).unwrap_or(usize::MAX))
    }

    fn record(&mut self, entry: &Entry, times: EntryTimes) -> Result<()> {
        let (ns, kind) = (self.ns, serde_json::to_string(&entry.event).unwrap_or_default());
        self.write(
            Write::Event,
            params![
                ns => INT4,
                entry.row.map(u64::cast_signed) => INT8,
                entry.at.as_millis() => INT8,
                kind.trim_matches('"') => TEXT,
                entry.lane.as_ref().map(Label::as_str) => TEXT,
                entry.fence.map(u64::cast_signed) => INT8,
                entry.actor.as_ref().map(Label::as_str) => TEXT,
                entry.reason => TEXT,
                millis(entry.run_at) => INT8,
                entry.exception.as_ref().map(Json::as_str) => TEXT,
                millis(times.claimed_at) => INT8,
                millis(times.was_due_at) => INT8,
            ],
        )
    }

    fn push_signal(&mut self, row: u64, name: &Name, payload: &Json) -> Result<()> {
        self.write(Write::Signal, params![row.cast_signed() => INT8, name.as_str() => TEXT, payload.as_str() => TEXT])
    }

    fn pop_signal(&mut self, row: u64, name: &Name) -> Result<Option<Json>> {
        Ok(self.pop_signals(row, name, 1, usize::MAX)?.pop())
    }

    fn pop_signals(&mut self, row: u64, name: &Name, count: usize, bytes: usize) -> Result<Vec<Json>> {
        let params =
            params![row.cast_signed() => INT8, name.as_str() => TEXT, most(count) => INT8, most(bytes) => INT8];
        let popped = self.db()?.all(statement!("pop_signals"), params)?;
        let by_age = popped.iter().map(|signal| Ok((get::<i64>(signal, 0)?, codec::json(signal, 1)?)));
        Ok(by_age.collect::<Result<BTreeMap<_, _>>>()?.into_values().collect())
    }

    fn steps(&mut self, row: u64) -> Result<Vec<(String, Json)>> {
        let found = self.db()?.all(statement!("steps"), params![row.cast_signed() => INT8, true => BOOL])?;
        found.iter().map(|row| Ok((get(row, 0)?, codec::json(row, 1)?))).collect()
    }

    fn step(&mut self, row: u64, name: &str) -> Result<Option<Json>> {
        let (names, kinds) = (vec![name], Vec::<i16>::new());
        let params = params![row.cast_signed() => INT8, names => TEXT_ARRAY, kinds => INT2_ARRAY];
        self.db()?.first(statement!("find_steps"), params)?.map(|found| codec::json(&found, 1)).transpose()
    }

    fn step_names(&mut self, row: u64) -> Result<Vec<String>> {
        if !self.known.step_names.contains_key(&row) {
            self.load_step_names(row)?;
        }
        self.known.step_names.get(&row).cloned().ok_or_else(|| self.missing(row))
    }

    fn step_counts(&mut self, row: u64) -> Result<StepCounts> {
        if !self.known.step_counts.contains_key(&row) {
            self.load_step_counts(row)?;
        }
        self.known.step_counts.get(&row).copied().ok_or_else(|| self.missing(row))
    }

    fn save_step(&mut self, row: u64, name: &str, value: &Json, times: StepTimes) -> Result<()> {
        self.write(
            Write::Step(row, name),
            params![
                row.cast_signed() => INT8,
                name => TEXT,
                value.as_str() => TEXT,
                times.fence.map(u64::cast_signed) => INT8,
                millis(times.started_at) => INT8,
                millis(times.ended_at) => INT8,
            ],
        )
    }

    fn forget(&mut self, row: u64) -> Result<()> {
        if self.writes.borrow().has_steps_or_signals {
            // Flush the pending signals and steps, which would otherwise be written after this deletion.
            self.db()?;
        }
        self.write(Write::Forgetting(row), params![row.cast_signed() => INT8])
    }

    fn cut_steps(&mut self, row: u64, cut: &Cut) -> Result<()> {
        let kept = cut.children.map(u64::cast_signed);
        let discard =
            |name: &String| self.write(Write::Cut(row), params![row.cast_signed() => INT8, name => TEXT, kept => INT8]);
        cut.discarded.iter().try_for_each(discard)
    }

    fn last_step_and_retry(&mut self, row: u64) -> Result<(Option<u64>, Option<u64>)> {
        let found = self.db()?.first(statement!("last_step_and_retry"), params![row.cast_signed() => INT8])?;
        let found = found.ok_or_else(|| self.missing(row))?;
        let fence = |column| get::<Option<i64>>(&found, column).map(|fence| fence.map(i64::cast_unsigned));
        Ok((fence(0)?, fence(1)?))
    }

    fn history_of_claim(&mut self, row: u64, fence: u64) -> Result<Vec<Entry>> {
        let rows = self.db()?.all(statement!("history"), params![row.cast_signed() => INT8])?;
        let history = rows.iter().filter_map(|row| codec::known_entry(row).transpose()).collect::<Result<Vec<_>>>()?;
        Ok(history.into_iter().filter(|entry| entry.fence == Some(fence)).collect())
    }

    // The rules run only for operators' actions and for reads here. SQL functions add, claim and settle, so they also
    // take uploads, park jobs and measure runs. The store wakes workers after each commit.

    fn files(&mut self) -> Option<&mut dyn acta_core::rules::files::FileRows> {
        None
    }

    fn parking(&mut self) -> Option<&mut dyn acta_core::rules::Parking> {
        None
    }

    fn measure(&mut self, _: Timestamp, _: acta_core::model::Measures) {}

    fn wake(&mut self) {}

    fn save_lane_name(&mut self, _: u64, _: &Label) -> Result<()> {
        in_sql()
    }

    fn save_identity(&mut self, _: u64, _: &Identity) -> Result<()> {
        in_sql()
    }

    fn newest_candidates(&mut self, _: Timestamp, _: &Name, _: usize) -> Result<Vec<u64>> {
        in_sql()
    }

    fn first_signal(&mut self, _: u64) -> Result<Option<Name>> {
        in_sql()
    }
}
