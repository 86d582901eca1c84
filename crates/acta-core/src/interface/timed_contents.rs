//! The times of history entries and steps in [`Contents`].
//!
//! A queue file keeps them apart from the entries and steps, and most calls never read them. So they stay undecoded
//! among a job's unknown members: first one for each entry that has times, and then one for each such step.

use std::collections::{HashMap, VecDeque};
use std::iter::repeat_n;

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use super::{Contents, Life, LifeParts, MAX_PAUSES, Signal, TimedStep};
use crate::model::{Entry, EntryTimes, EventKind, Job, StepTimes};
use crate::value::{Json, Timestamp};

/// The name of the members that hold the times of a history entry.
pub const ENTRY_TIMES: &str = "acta.entryTimes";
/// The name of the members that hold the times of a step.
pub const STEP_TIMES: &str = "acta.stepTimes";

/// Whether one of a job's unknown members holds times.
pub fn holds_times(member: &str) -> bool {
    [ENTRY_TIMES, STEP_TIMES].contains(&member)
}

#[derive(Serialize, Deserialize)]
struct OfEntry {
    at: Timestamp,
    event: EventKind,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    fence: Option<u64>,
    #[serde(flatten)]
    times: EntryTimes,
}

impl OfEntry {
    fn describes(&self, entry: &Entry) -> bool {
        (self.at, self.event, self.fence) == (entry.at, entry.event, entry.fence)
    }
}

#[derive(Serialize, Deserialize)]
struct OfStep {
    name: String,
    #[serde(flatten)]
    times: StepTimes,
}

fn member(name: &str, value: &impl Serialize) -> (String, Json) {
    (name.into(), Json::trusted(serde_json::to_string(value).unwrap_or_default()))
}

#[doc(hidden)]
impl Contents {
    /// Appends to the history.
    pub fn push_entry(&mut self, entry: Entry, times: EntryTimes) {
        if let Some(row) = entry.row.filter(|_| times != EntryTimes::default()) {
            let Entry { at, event, fence, .. } = entry;
            // Entries that look alike take their members in order, so the earlier ones need one too.
            let all_times = repeat_n(EntryTimes::default(), self.alike_without_times(row, &entry)).chain([times]);
            let added = all_times.map(|times| member(ENTRY_TIMES, &OfEntry { at, event, fence, times }));
            let members = self.foreign.of_jobs.entry(row).or_default();
            let place = members.partition_point(|(name, _)| name != STEP_TIMES);
            members.splice(place..place, added);
        }
        self.history.push(entry);
    }

    /// How many of a job's entries have no member, and have the same time and event as this one.
    fn alike_without_times(&self, row: u64, entry: &Entry) -> usize {
        // A claim ends only once.
        if entry.fence.is_some() {
            return 0;
        }
        let recent = self.history.iter().rev().take_while(|earlier| earlier.at == entry.at);
        let alike = recent.filter(|earlier| (earlier.row, earlier.event) == (entry.row, entry.event)).count();
        alike.saturating_sub(self.members(row, ENTRY_TIMES).filter(|of: &OfEntry| of.describes(entry)).count())
    }

    /// Appends to the steps of the job in `row`.
    pub fn push_step(&mut self, row: u64, TimedStep { name, value, times }: TimedStep) {
        if times != StepTimes::default() {
            let of_step = OfStep { name: name.clone(), times };
            self.foreign.of_jobs.entry(row).or_default().push(member(STEP_TIMES, &of_step));
        }
        self.steps.entry(row).or_default().push((name, value));
    }

    pub(crate) fn forget_steps(&mut self, row: u64) {
        self.steps.remove(&row);
        if let Some(members) = self.foreign.of_jobs.get_mut(&row) {
            members.retain(|(name, _)| name != STEP_TIMES);
            if members.is_empty() {
                self.foreign.of_jobs.remove(&row);
            }
        }
    }

    /// Adds their times to entries of the history, which must be in their order.
    pub fn with_times<'e>(&self, entries: impl IntoIterator<Item = &'e Entry>) -> Vec<(&'e Entry, EntryTimes)> {
        let mut unmatched = HashMap::<u64, VecDeque<OfEntry>>::new();
        let mut times_of = |entry: &Entry| {
            let row = entry.row?;
            let records = unmatched.entry(row).or_insert_with(|| self.members(row, ENTRY_TIMES).collect());
            records.remove(records.iter().position(|of| of.describes(entry))?).map(|record| record.times)
        };
        entries.into_iter().map(|entry| (entry, times_of(entry).unwrap_or_default())).collect()
    }

    /// The steps of the job in `row`.
    pub fn timed_steps(&self, row: u64) -> Vec<TimedStep> {
        let times: HashMap<_, _> = self.members(row, STEP_TIMES).map(|of: OfStep| (of.name, of.times)).collect();
        let step = |(name, value): (String, Json)| {
            let times = times.get(&name).copied().unwrap_or_default();
            TimedStep { name, value, times }
        };
        self.steps.get(&row).into_iter().flatten().cloned().map(step).collect()
    }

    /// [`Store::life`](crate::Store::life).
    pub(crate) fn life(&self, job: &Job, parts: LifeParts) -> Life {
        let mut life = Life::default();
        if parts.has_history() {
            let history = self.with_times(self.history.iter().filter(|entry| entry.row == Some(job.row)));
            life.history = history.into_iter().map(|(entry, times)| (entry.clone(), times)).collect();
        }
        if parts.has_steps() {
            life.steps = self.timed_steps(job.row);
        }
        if parts.has_signals() {
            let kept = self.signals.get(&job.row).into_iter().flatten().cloned();
            life.signals = kept.map(|(name, payload)| Signal { name, payload }).collect();
        }
        if parts == LifeParts::All {
            let end = job.standing.finished_at.unwrap_or(Timestamp::MAX);
            for lane in std::iter::once(None).chain(job.identity.lane.as_ref().map(Some)) {
                let applies = |entry: &&Entry| entry.row.is_none() && entry.lane.as_ref() == lane && entry.at <= end;
                let pauses: Vec<_> = self.history.iter().filter(applies).collect();
                life.pauses.extend(pauses[pauses.len().saturating_sub(MAX_PAUSES)..].iter().copied().cloned());
            }
        }
        life
    }

    /// A member that a manual edit has damaged counts as missing.
    fn members<T: DeserializeOwned>(&self, row: u64, wanted: &'static str) -> impl Iterator<Item = T> {
        let members = self.foreign.of_jobs.get(&row).into_iter().flatten().filter(move |(name, _)| name == wanted);
        members.filter_map(|(_, value)| serde_json::from_str(value.as_str()).ok())
    }
}
