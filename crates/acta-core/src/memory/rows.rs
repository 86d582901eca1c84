//! The reads and writes of the rules, by scanning a queue in memory.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use super::{MemoryQueue, missing};
use crate::interface::TimedStep;
use crate::interface::{Record, RecordKind};
use crate::model::EventKind;
use crate::model::steps::{StepCounts, StepKind, StepName};
use crate::model::{
    Definition, Detail, Entry, EntryTimes, Flow, Identity, Job, JobState, KeyRecord, Lane, LaneNumber, Measures,
    Minute, Queue, QueueConfig, Registered, StepTimes, Tallies, Tally, Throttle, join_config,
};
use crate::rules::Rows;
use crate::rules::journal::Cut;
use crate::value::{Error, JobId, Json, Label, Name, Namespace, Result, State, Timestamp};

fn is_named(job: &Job, names: Option<&[Name]>) -> bool {
    let own = job.identity.name.as_ref().map_or("", Name::as_str);
    names.is_none_or(|names| names.iter().any(|name| name.as_str() == own))
}

fn is_leased_to(job: &Job, robot: &Label, now: Timestamp) -> bool {
    job.standing.lease_expires_at > Some(now) && job.standing.claimed_by.as_ref() == Some(robot)
}

fn row_and_standing(job: &Job) -> (u64, JobState) {
    (job.row, job.standing.clone())
}

impl Rows for MemoryQueue {
    fn links(&mut self) -> &mut dyn crate::rules::links::Links {
        self
    }

    fn slots(&mut self, config: &QueueConfig) -> Result<Vec<(JobId, Option<String>)>> {
        let held = self.live().filter(|job| job.standing.state.is_held());
        Ok(held.map(|job| (job.identity.id.clone(), config.limit_key(&job.identity))).collect())
    }

    fn parking(&mut self) -> Option<&mut dyn crate::rules::Parking> {
        None
    }

    fn parked_keys(
        &mut self,
        _: Timestamp,
        _: Option<&[Name]>,
        _: &QueueConfig,
        _: &dyn Fn(&str) -> usize,
    ) -> Result<Vec<(u64, JobState, Option<String>)>> {
        Ok(Vec::new())
    }

    /// Its store takes the uploads when it saves the queue.
    fn files(&mut self) -> Option<&mut dyn crate::rules::files::FileRows> {
        None
    }

    fn throttles(&mut self, now_us: i64) -> Result<BTreeMap<String, Throttle>> {
        let mut throttles = self.common.throttles.get(&self.contents.queue.namespace).cloned().unwrap_or_default();
        throttles.retain(|_, throttle| throttle.until_us > now_us);
        Ok(throttles)
    }

    fn lapsed(&mut self, now: Timestamp, limit: usize) -> Result<Vec<(u64, JobState)>> {
        let mut lapsed: Vec<_> = self.live().filter(|job| job.standing.is_lapsed(now)).collect();
        lapsed.sort_by_key(|job| (job.standing.lease_expires_at, job.standing.place));
        Ok(lapsed.into_iter().take(limit).map(row_and_standing).collect())
    }

    fn config_of(&mut self, queue: &Namespace) -> Result<QueueConfig> {
        let policy = self.common.policies.get(queue).cloned().unwrap_or_default();
        Ok(match self.surroundings.queues.get(queue) {
            Some(other) => join_config(&other.queue().settings, policy),
            None => policy,
        })
    }

    fn in_other(&mut self, queue: &Namespace, act: &mut dyn FnMut(&mut dyn Rows) -> Result<()>) -> Result<()> {
        let other = self.surroundings.queues.entry(queue.clone()).or_insert_with(|| Self::new(queue.clone()));
        std::mem::swap(&mut other.common, &mut self.common);
        let result = act(other);
        std::mem::swap(&mut other.common, &mut self.common);
        result
    }

    fn save_throttles(&mut self, throttles: BTreeMap<String, Throttle>, now_us: i64) -> Result<()> {
        let all = self.common.throttles.entry(self.contents.queue.namespace.clone()).or_default();
        all.extend(throttles);
        all.retain(|_, throttle| throttle.until_us > now_us);
        self.common.throttles.retain(|_, all| !all.is_empty());
        Ok(())
    }

    fn policy(&mut self) -> Result<QueueConfig> {
        Ok(self.common.policies.get(&self.contents.queue.namespace).cloned().unwrap_or_default())
    }

    fn queue(&self) -> &Queue {
        &self.contents.queue
    }

    fn set_queue_paused(&mut self, paused: bool) -> Result<()> {
        self.changed().queue.paused = paused;
        Ok(())
    }

    fn definition(&mut self, name: &Name) -> Result<Option<Definition>> {
        self.common.check_name(name)?;
        Ok(self.common.definitions.get(name).cloned())
    }

    fn next_number(&mut self) -> Result<u64> {
        let next = self.common.last_number.checked_add(1);
        self.common.last_number = next.ok_or_else(|| Error::Unreadable {
            place: "the row counter".into(),
            why: "has reached its maximum".into(),
        })?;
        Ok(self.common.last_number)
    }

    fn insert(&mut self, job: Job) -> Result<()> {
        if let Some(name) = &job.identity.name {
            self.common.add_name(name);
        }
        self.ids.insert(job.identity.id.clone(), job.row);
        self.changed().jobs.insert(job.row, job);
        Ok(())
    }

    fn find(&mut self, id: &JobId) -> Result<Option<(u64, JobState)>> {
        Ok(self.job(id).map(row_and_standing))
    }

    fn identity(&mut self, row: u64) -> Result<Identity> {
        Ok(self.at(row)?.identity.clone())
    }

    fn standing(&mut self, row: u64) -> Result<JobState> {
        Ok(self.at(row)?.standing.clone())
    }

    fn detail(&mut self, row: u64) -> Result<Detail> {
        Ok(self.at(row)?.detail.clone())
    }

    fn save(&mut self, row: u64, job_state: &JobState) -> Result<()> {
        self.at_mut(row)?.standing = job_state.clone();
        Ok(())
    }

    fn save_detail(&mut self, row: u64, detail: &Detail) -> Result<()> {
        self.at_mut(row)?.detail = detail.clone();
        Ok(())
    }

    fn save_payload(&mut self, row: u64, payload: &Json) -> Result<()> {
        self.at_mut(row)?.identity.payload = payload.clone();
        Ok(())
    }

    fn save_identity(&mut self, row: u64, identity: &Identity) -> Result<()> {
        self.at_mut(row)?.identity = identity.clone();
        Ok(())
    }

    fn save_keys(&mut self, row: u64, key: &Label, dedup_key: Option<&Label>) -> Result<()> {
        let identity = &mut self.at_mut(row)?.identity;
        (identity.key, identity.dedup_key) = (Some(key.clone()), dedup_key.cloned());
        Ok(())
    }

    fn save_lane_name(&mut self, row: u64, lane: &Label) -> Result<()> {
        self.at_mut(row)?.identity.lane = Some(lane.clone());
        Ok(())
    }

    fn lane_holder(&mut self, lane: &Label) -> Result<Option<(u64, JobState)>> {
        let holds = |job: &&Job| job.standing.holds_lane() && job.identity.lane.as_ref() == Some(lane);
        Ok(self.contents.jobs.values().find(holds).map(row_and_standing))
    }

    fn save_lane_holder(&mut self, _lane: &Label, _row: Option<u64>) -> Result<()> {
        Ok(())
    }

    fn shared(&mut self, kind: RecordKind, key: &str, now: Timestamp) -> Result<Option<Record>> {
        Ok(self.common.record(kind.name(), key).filter(|record| record.expires_at > now).cloned())
    }

    fn save_shared(&mut self, record: Record) -> Result<()> {
        self.common.put_record(record);
        Ok(())
    }

    fn save_handled(&mut self, row: u64, mark: Option<&crate::model::Handled>) -> Result<()> {
        let identity = &mut self.at_mut(row)?.identity;
        let attributes = crate::model::Attributes {
            handled: mark.cloned().map(Box::new),
            ..crate::model::Attributes::clone(&identity.attributes)
        };
        identity.attributes = attributes.into();
        Ok(())
    }

    fn delete(&mut self, row: u64) -> Result<()> {
        if let Some(job) = self.changed().jobs.remove(&row) {
            self.ids.remove(&job.identity.id);
        }
        self.contents.history.retain(|entry| entry.row != Some(row));
        self.contents.foreign.of_jobs.remove(&row);
        self.forget(row)
    }

    fn wake(&mut self) {
        self.is_woken = true;
    }

    fn count(&mut self, _from: Option<Tally>, _to: Option<Tally>) {}

    fn tallies(&mut self) -> Result<Tallies> {
        let mut tallies = Tallies::new();
        for job in self.contents.jobs.values() {
            *tallies.entry(job.standing.tally()).or_default() += 1;
        }
        Ok(tallies)
    }

    fn flow(&mut self, minute: Timestamp, flow: Flow) {
        *self.changed_of_vitals().minutes.entry(minute).or_default() += flow;
    }

    fn measure(&mut self, minute: Timestamp, measures: Measures) {
        *self.measures.entry(minute).or_default() += measures;
    }

    fn minutes(&mut self, from: Timestamp) -> Result<Vec<Minute>> {
        Ok(self.stats.vitals.minutes.range(from..).map(|(&at, &flow)| Minute { at, flow }).collect())
    }

    fn remove_minutes(&mut self, before: Timestamp, limit: usize) -> Result<()> {
        let old: Vec<Timestamp> = self.stats.vitals.minutes.range(..before).map(|(at, _)| *at).take(limit).collect();
        for minute in old {
            self.changed_of_vitals().minutes.remove(&minute);
        }
        Ok(())
    }

    fn worker(&mut self, id: &Label) -> Result<Option<Registered>> {
        Ok(self.stats.vitals.workers.get(id).cloned())
    }

    fn workers(&mut self, limit: usize) -> Result<Vec<Registered>> {
        let mut workers: Vec<Registered> = self.stats.vitals.workers.values().cloned().collect();
        workers.sort_by_key(|worker| std::cmp::Reverse(worker.seen_at));
        workers.truncate(limit);
        Ok(workers)
    }

    fn save_worker(&mut self, worker: &Registered) -> Result<()> {
        self.changed_of_vitals().workers.insert(worker.card.id.clone(), worker.clone());
        Ok(())
    }

    fn remove_worker(&mut self, id: &Label) -> Result<()> {
        if self.stats.vitals.workers.contains_key(id) {
            self.changed_of_vitals().workers.remove(id);
        }
        Ok(())
    }

    fn remove_workers(&mut self, before: Timestamp, limit: usize) -> Result<()> {
        let is_old = |worker: &&Registered| worker.seen_at < before;
        let old: Vec<Label> = self
            .stats
            .vitals
            .workers
            .values()
            .filter(is_old)
            .map(|worker| worker.card.id.clone())
            .take(limit)
            .collect();
        for id in old {
            self.changed_of_vitals().workers.remove(&id);
        }
        Ok(())
    }

    fn due(&mut self, now: Timestamp, lapses: bool, limit: usize) -> Result<Vec<(u64, JobState)>> {
        let is_due = |job: &&Job| {
            let job_state = &job.standing;
            let is_open =
                !job_state.state.is_held() || job_state.cancel_requested || (lapses && !job_state.lane_paused);
            is_open && job_state.due_at().is_some_and(|at| at <= now)
        };
        let mut due: Vec<&Job> = self.live().filter(is_due).collect();
        due.sort_by_key(|job| (job.standing.due_at(), job.standing.place));
        Ok(due.into_iter().take(limit).map(row_and_standing).collect())
    }

    fn candidates(
        &mut self,
        now: Timestamp,
        names: Option<&[Name]>,
        limit: usize,
    ) -> Result<Vec<(u64, JobState, Identity)>> {
        let is_one = |job: &&Job| job.standing.is_candidate() && !job.standing.is_expired(now);
        let mut candidates: Vec<&Job> = self.live().filter(is_one).filter(|job| is_named(job, names)).collect();
        candidates.sort_by_key(|job| (std::cmp::Reverse(job.standing.priority), job.standing.place));
        let whole = |job: &Job| (job.row, job.standing.clone(), job.identity.clone());
        Ok(candidates.into_iter().take(limit).map(whole).collect())
    }

    fn newest_candidates(&mut self, now: Timestamp, name: &Name, limit: usize) -> Result<Vec<u64>> {
        let named = self.contents.jobs.values().rev().filter(|job| is_named(job, Some(std::slice::from_ref(name))));
        let ready = named.filter(|job| job.standing.is_candidate() && !job.standing.is_expired(now));
        let (failed, others): (Vec<_>, Vec<_>) = ready.take(limit).partition(|job| job.detail.exception.is_some());
        let chosen = if others.is_empty() { failed } else { others };
        Ok(chosen.iter().map(|job| job.row).collect())
    }

    fn is_busy(&mut self, robot: &Label, now: Timestamp) -> Result<bool> {
        Ok(self.live().any(|job| is_leased_to(job, robot, now)))
    }

    fn busy_queues(&mut self, process: &Label, now: Timestamp) -> Result<Vec<Namespace>> {
        let queues = self.surroundings.queues.values().chain([&*self]);
        let is_own = |claimer: &Label| crate::model::process_of(claimer) == *process;
        let is_held = |job: &Job| {
            job.standing.lease_expires_at > Some(now) && job.standing.claimed_by.as_ref().is_some_and(is_own)
        };
        let busy = queues.filter(|queue| queue.live().any(is_held));
        Ok(busy.map(|queue| queue.contents.queue.namespace.clone()).collect())
    }

    fn count_leases(&mut self, now: Timestamp) -> Result<u64> {
        Ok(self.live().filter(|job| job.standing.lease_expires_at > Some(now)).count() as u64)
    }

    fn names(&mut self) -> Result<Vec<Name>> {
        Ok(self.common.names().cloned().collect())
    }

    fn any_head_named(&mut self, names: &[Name]) -> Result<bool> {
        Ok(self.live().any(|job| job.standing.state.is_head() && is_named(job, Some(names))))
    }

    fn first_lapse(&mut self, names: Option<&[Name]>) -> Result<Option<Timestamp>> {
        let counts = |job_state: &JobState| {
            job_state.state.is_held() && (job_state.cancel_requested || !(job_state.paused || job_state.lane_paused))
        };
        let held = self.live().filter(|job| counts(&job.standing) && is_named(job, names));
        Ok(held.filter_map(|job| job.standing.lease_expires_at).min())
    }

    fn first_due(&mut self, names: Option<&[Name]>) -> Result<Option<Timestamp>> {
        let deferred = self.live().filter(|job| {
            matches!(job.standing.state, State::Scheduled | State::Waiting)
                && !job.standing.is_aside()
                && is_named(job, names)
        });
        Ok(deferred.filter_map(|job| job.standing.moves_at()).min())
    }

    fn heads(&mut self, limit: usize) -> Result<Vec<(u64, JobState)>> {
        let mut heads: Vec<&Job> = self.live().filter(|job| job.standing.state.is_head()).collect();
        heads.sort_by_key(|job| job.standing.place);
        Ok(heads.into_iter().take(limit).map(row_and_standing).collect())
    }

    fn prunable(&mut self, now: Timestamp, limit: usize) -> Result<Vec<(u64, JobState)>> {
        let is_over = |job: &&Job| job.standing.prune_at.is_some_and(|at| at <= now);
        let mut over: Vec<&Job> = self.contents.jobs.values().filter(is_over).collect();
        over.sort_by_key(|job| (job.standing.prune_at, job.row));
        Ok(over.into_iter().take(limit).map(row_and_standing).collect())
    }

    fn last_hold(&mut self, lane: Option<&Label>) -> Result<Option<Entry>> {
        let is_it = |entry: &&Entry| entry.row.is_none() && entry.lane.as_ref() == lane;
        Ok(self.contents.history.iter().rev().find(is_it).cloned())
    }

    fn lanes(&mut self, after: Option<&Label>, limit: usize) -> Result<Vec<Lane>> {
        let is_behind = |(name, _): &(&Label, &LaneNumber)| after.is_none_or(|after| *name > after);
        let wanted = self.lane_numbers.iter().filter(is_behind);
        Ok(wanted.filter_map(|(_, number)| self.contents.lanes.get(number).cloned()).take(limit).collect())
    }

    fn lane(&mut self, name: &Label) -> Result<Option<Lane>> {
        Ok(self.lane_numbers.get(name).and_then(|number| self.contents.lanes.get(number)).cloned())
    }

    fn lane_numbered(&mut self, number: LaneNumber) -> Result<Lane> {
        self.contents.lanes.get(&number).cloned().ok_or_else(|| missing(number.0))
    }

    fn add_lane(&mut self, name: &Label) -> Result<Lane> {
        let last = self.contents.lanes.last_key_value().map_or(0, |(number, _)| number.0);
        let lane = Lane { number: LaneNumber(last + 1), name: name.clone(), live: 0, paused: false };
        self.lane_numbers.insert(name.clone(), lane.number);
        self.changed().lanes.insert(lane.number, lane.clone());
        Ok(lane)
    }

    fn save_lane(&mut self, lane: &Lane) -> Result<()> {
        self.changed().lanes.insert(lane.number, lane.clone());
        Ok(())
    }

    fn remove_lane(&mut self, number: LaneNumber) -> Result<()> {
        if let Some(lane) = self.changed().lanes.remove(&number) {
            self.lane_numbers.remove(&lane.name);
        }
        Ok(())
    }

    fn lane_head(&mut self, number: LaneNumber) -> Result<Option<(u64, JobState)>> {
        let members = self.members(number);
        Ok(members.into_iter().find(|job| job.standing.state.is_head()).map(row_and_standing))
    }

    fn lane_next(&mut self, number: LaneNumber) -> Result<Option<(u64, JobState)>> {
        let members = self.members(number);
        Ok(members.into_iter().find(|job| job.standing.state == State::Blocked).map(row_and_standing))
    }

    fn key(&mut self, key: &Label) -> Result<Option<KeyRecord>> {
        Ok(self.contents.keys.get(key).cloned())
    }

    fn save_key(&mut self, key: &Label, record: &KeyRecord) -> Result<()> {
        self.changed().keys.insert(key.clone(), record.clone());
        Ok(())
    }

    fn remove_key(&mut self, key: &Label) -> Result<()> {
        self.changed().keys.remove(key);
        Ok(())
    }

    fn remove_expired_keys(&mut self, now: Timestamp, limit: usize) -> Result<usize> {
        let expired = |record: &KeyRecord| record.expires_at.filter(|&at| at <= now);
        let over: BTreeSet<(Timestamp, Label)> =
            self.contents.keys.iter().filter_map(|(key, record)| Some((expired(record)?, key.clone()))).collect();
        let gone: Vec<_> = over.into_iter().take(limit).collect();
        for (_, key) in &gone {
            self.changed().keys.remove(key);
        }
        Ok(gone.len())
    }

    fn record(&mut self, entry: &Entry, times: EntryTimes) -> Result<()> {
        self.changed().push_entry(entry.clone(), times);
        Ok(())
    }

    fn history_of_claim(&mut self, row: u64, fence: u64) -> Result<Vec<Entry>> {
        Ok(self.history(row).filter(|entry| entry.fence == Some(fence)).cloned().collect())
    }

    fn push_signal(&mut self, row: u64, name: &Name, payload: &Json) -> Result<()> {
        self.changed().signals.entry(row).or_default().push_back((name.clone(), payload.clone()));
        Ok(())
    }

    fn first_signal(&mut self, row: u64) -> Result<Option<Name>> {
        Ok(self.contents.signals.get(&row).and_then(VecDeque::front).map(|(name, _)| name.clone()))
    }

    fn pop_signal(&mut self, row: u64, name: &Name) -> Result<Option<Json>> {
        let oldest = |kept: &VecDeque<(Name, Json)>| kept.iter().position(|(kept, _)| kept == name);
        let Some(index) = self.contents.signals.get(&row).and_then(oldest) else { return Ok(None) };
        let kept = self.changed().signals.entry(row).or_default();
        Ok(kept.remove(index).map(|(_, payload)| payload))
    }

    fn steps(&mut self, row: u64) -> Result<Vec<(String, Json)>> {
        Ok(self.contents.steps.get(&row).cloned().unwrap_or_default())
    }

    fn save_step(&mut self, row: u64, name: &str, value: &Json, times: StepTimes) -> Result<()> {
        self.changed().push_step(row, TimedStep { name: name.to_owned(), value: value.clone(), times });
        Ok(())
    }

    fn step(&mut self, row: u64, name: &str) -> Result<Option<Json>> {
        let mut steps = self.contents.steps.get(&row).into_iter().flatten();
        Ok(steps.find(|(saved, _)| saved == name).map(|(_, value)| value.clone()))
    }

    fn step_counts(&mut self, row: u64) -> Result<StepCounts> {
        Ok(StepCounts::of_names(self.contents.steps.get(&row).into_iter().flatten().map(|(name, _)| name)))
    }

    fn forget(&mut self, row: u64) -> Result<()> {
        self.changed().signals.remove(&row);
        self.contents.forget_steps(row);
        self.surroundings.own = None;
        Ok(())
    }

    fn cut_steps(&mut self, row: u64, cut: &Cut) -> Result<()> {
        let (steps, discarded) = (self.contents.timed_steps(row), BTreeSet::from_iter(&cut.discarded));
        self.changed().forget_steps(row);
        for step in steps.into_iter().filter(|step| !discarded.contains(&step.name)) {
            self.contents.push_step(row, step);
        }
        self.surroundings.own = None;
        Ok(())
    }

    fn last_step_and_retry(&mut self, row: u64) -> Result<(Option<u64>, Option<u64>)> {
        let steps = self.contents.timed_steps(row).into_iter();
        let steps =
            steps.filter(|step| matches!(StepName::parse(&step.name).kind(), StepKind::Other | StepKind::Spawn));
        let retries = self.history(row).filter(|entry| entry.event == EventKind::Retried);
        Ok((steps.filter_map(|step| step.times.fence).max(), retries.filter_map(|entry| entry.fence).max()))
    }
}
