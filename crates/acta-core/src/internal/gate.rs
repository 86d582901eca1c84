//! A queue's gate: the record of which robots and job names get no jobs for now, and why.
//!
//! It exists only while something is paused, failing or running apart. PostgreSQL repeats these rules in `gate.sql` and
//! `breaker.sql`, and so times are plain milliseconds.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::explain::{Pause, Suspension};
use crate::{JobId, Label, Name, Timestamp};

/// The wait before the first trial. It doubles with each one that fails.
const FIRST_INTERVAL_MS: i64 = 1_000;
const MAX_INTERVAL_MS: i64 = 60_000;
/// A trial that hangs, or loses its lease, keeps the next one waiting for this long.
const TRIAL_MS: i64 = 300_000;
/// How long a circuit lasts without a failure or a trial, and the longest that a job stays set aside.
pub(crate) const MEMORY_MS: i64 = 3_600_000;
/// A job that fails this often, with no other in between, uses its attempts again. It may be all that is wrong.
const MAX_REPEATS: u32 = 20;
const MAX_CIRCUITS: usize = 200;
const MAX_ERROR_CHARS: usize = 200;
/// Stands for all job names in the key of a circuit. An empty robot stands for all robots.
const ANY_NAME: &str = "*";

/// The value of a queue's record. A job without a name has the empty one.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Gate {
    /// The robots that an operator has paused.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub paused: BTreeMap<Label, Pause>,
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub(crate) apart: BTreeMap<Label, Apart>,
    /// By `<name> <robot>`.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    circuits: BTreeMap<String, Circuit>,
    /// Oldest first.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(crate) aside: Vec<Aside>,
}

/// A robot that runs a job alone, or finishes its others first in order to.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Apart {
    pub(crate) job: JobId,
    /// The job's fence before that claim.
    pub(crate) fence: u64,
    /// When the robot stops waiting for its other jobs.
    pub(crate) until: i64,
}

/// A job that has failed a trial, and is postponed so that the next trial takes another.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Aside {
    pub(crate) job: JobId,
    pub(crate) name: String,
    /// When it would have been retried.
    pub(crate) due: i64,
    /// What it is postponed to.
    pub(crate) until: i64,
}

/// A run of system failures. One for all names only counts; any other is *open* once it has a `trial_at`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
struct Circuit {
    /// The different jobs that have failed, up to the breaker's number.
    jobs: Vec<JobId>,
    /// When the first of them was claimed. The success of an earlier claim proves nothing.
    began: i64,
    /// Whether more than one robot has failed.
    shared: bool,
    /// The job, robot and message of the latest failure, and how often in a row it was that job.
    job: Option<JobId>,
    robot: Option<Label>,
    error: String,
    repeats: u32,
    /// The latest failure or trial.
    at: i64,
    since: Option<i64>,
    trial_at: Option<i64>,
    /// The trial in progress.
    trial: Option<JobId>,
    failed_trials: u32,
}

/// A claim that has ended.
pub(crate) struct Attempt<'a> {
    pub(crate) job: &'a JobId,
    pub(crate) name: &'a str,
    pub(crate) robot: &'a Label,
    pub(crate) claimed_at: i64,
}

/// What a system failure costs its job.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Cost {
    Attempt,
    Nothing,
    /// Nothing, but the job is set aside.
    Turn,
}

fn key(name: &str, robot: &str) -> String {
    format!("{name} {robot}")
}

fn scope(key: &str) -> (&str, &str) {
    key.split_once(' ').unwrap_or_default()
}

impl Attempt<'_> {
    /// Its circuits: those of the queue, the robot, the name, and the robot with that name.
    fn keys(&self) -> [String; 4] {
        let robot = self.robot.as_str();
        [key(ANY_NAME, ""), key(ANY_NAME, robot), key(self.name, ""), key(self.name, robot)]
    }
}

impl Circuit {
    fn count(&mut self, attempt: &Attempt<'_>, message: &str, threshold: usize, now: i64) {
        if self.jobs.is_empty() {
            self.began = attempt.claimed_at;
        }
        if self.jobs.len() < threshold && !self.jobs.contains(attempt.job) {
            self.jobs.push(attempt.job.clone());
        }
        self.shared |= self.robot.replace(attempt.robot.clone()).is_some_and(|last| last != *attempt.robot);
        let is_repeat = self.job.replace(attempt.job.clone()).as_ref() == Some(attempt.job);
        self.repeats = if is_repeat { self.repeats.saturating_add(1) } else { 1 };
        self.error = message.replace('\0', "\u{fffd}").chars().take(MAX_ERROR_CHARS).collect();
        self.at = now;
    }

    /// Plans the next trial, if the job was the current one or if the circuit `opens`. Returns whether it was.
    fn plan(&mut self, job: &JobId, opens: bool, now: i64) -> bool {
        let was_trial = self.trial.take_if(|trial| trial == job).is_some();
        if was_trial || (opens && self.trial_at.is_none()) {
            self.failed_trials = self.failed_trials.saturating_add(was_trial.into());
            self.since.get_or_insert(now);
            self.trial_at = Some(now + MAX_INTERVAL_MS.min(FIRST_INTERVAL_MS << self.failed_trials.min(16)));
        }
        was_trial
    }
}

impl Gate {
    /// Whether its record can go.
    pub fn is_empty(&self) -> bool {
        *self == Self::default()
    }

    pub(crate) fn has_failures(&self) -> bool {
        !self.circuits.is_empty()
    }

    /// Whether a job of this name has failed, and none has succeeded since.
    pub(crate) fn is_failing(&self, name: &str) -> bool {
        self.circuits.contains_key(&key(name, ""))
    }

    /// Counts a system failure.
    ///
    /// A robot is suspended for a name as soon as any of the four runs is long enough, so that a second robot or name does
    /// not cost as many jobs again. The name is suspended once a second robot has failed.
    pub(crate) fn fail(&mut self, attempt: &Attempt<'_>, message: &str, threshold: u32, now: i64) -> Cost {
        let (keys, was_failing) = (attempt.keys(), self.is_failing(attempt.name));
        let mut circuits = keys.each_ref().map(|key| self.circuits.remove(key).unwrap_or_default());
        let [queue_run, robot_run, name_run, own_run] = circuits.each_mut().map(|circuit| {
            circuit.count(attempt, message, threshold as usize, now);
            circuit.jobs.len() >= threshold as usize
        });
        let [_, _, of_name, own] = &mut circuits;
        let all_fail = queue_run || name_run;
        let was_trial = of_name.plan(attempt.job, all_fail && of_name.shared, now)
            | own.plan(attempt.job, all_fail || robot_run || own_run, now);
        let is_suspended = of_name.trial_at.or(own.trial_at).is_some();
        let cost = if !is_suspended || of_name.repeats > MAX_REPEATS {
            Cost::Attempt
        } else if was_trial && was_failing {
            Cost::Turn
        } else {
            Cost::Nothing
        };
        self.circuits.extend(keys.into_iter().zip(circuits));
        cost
    }

    /// Ends the runs that a success breaks. If the name was suspended, all robots may run it again.
    pub(crate) fn succeed(&mut self, attempt: &Attempt<'_>) {
        for key in attempt.keys() {
            let Some(circuit) = self.circuits.get(&key).filter(|circuit| circuit.began <= attempt.claimed_at) else {
                continue;
            };
            let frees_all = circuit.trial_at.is_some() && scope(&key).1.is_empty();
            self.circuits.retain(|other, _| *other != key && !(frees_all && other.starts_with(&key)));
        }
    }

    /// Lets the next trial start at once, if this job was one and has shown nothing.
    pub(crate) fn pass(&mut self, attempt: &Attempt<'_>, now: i64) {
        for key in attempt.keys() {
            if let Some(circuit) = self.circuits.get_mut(&key).filter(|of| of.trial.as_ref() == Some(attempt.job)) {
                (circuit.trial, circuit.trial_at) = (None, Some(now));
            }
        }
    }

    /// Keeps only the most recent circuits.
    pub(crate) fn forget_old(&mut self, now: i64) {
        let mut recent: Vec<_> = std::mem::take(&mut self.circuits).into_iter().collect();
        recent.retain(|(_, circuit)| circuit.at + MEMORY_MS > now);
        recent.sort_by_key(|(_, circuit)| Reverse(circuit.at));
        self.circuits = recent.into_iter().take(MAX_CIRCUITS).collect();
    }

    /// Ends the suspensions of one robot, or all of them.
    pub fn close_circuits(&mut self, robot: Option<&Label>) {
        self.circuits.retain(|key, _| robot.is_some_and(|robot| scope(key).1 != robot.as_str()));
    }

    /// The job names that are suspended for a robot, each with the time of its next trial.
    pub(crate) fn suspended_names(&self, robot: &Label) -> BTreeMap<&str, i64> {
        let mut names = BTreeMap::new();
        for (key, circuit) in &self.circuits {
            let (name, of) = scope(key);
            if let Some(trial_at) = circuit.trial_at.filter(|_| of.is_empty() || of == robot.as_str()) {
                names.entry(name).and_modify(|at| *at = trial_at.max(*at)).or_insert(trial_at);
            }
        }
        names
    }

    /// Records that a job is the trial of the circuits that it passes.
    pub(crate) fn begin_trial(&mut self, job: &JobId, name: &str, robot: &Label, now: i64) {
        for key in [key(name, ""), key(name, robot.as_str())] {
            if let Some(circuit) = self.circuits.get_mut(&key).filter(|circuit| circuit.trial_at.is_some()) {
                (circuit.trial, circuit.trial_at, circuit.at) = (Some(job.clone()), Some(now + TRIAL_MS), now);
            }
        }
    }

    /// What is paused and, if the queue has a breaker, suspended. A suspended name stands for its suspended robots.
    pub fn suspensions(&self, has_breaker: bool, now: Timestamp) -> Vec<Suspension> {
        let paused = self.paused.iter().map(|(robot, Pause { since, actor, reason })| Suspension {
            robot: Some(robot.clone()),
            name: None,
            since: *since,
            trial_at: None,
            actor: actor.clone(),
            reason: reason.clone(),
        });
        let is_open = |circuit: &Circuit| circuit.trial_at.is_some() && circuit.at + MEMORY_MS > now.as_millis();
        let suspended = self.circuits.iter().filter_map(|(own, circuit)| {
            let (name, robot) = scope(own);
            let is_implied = !robot.is_empty() && self.circuits.get(&key(name, "")).is_some_and(is_open);
            (has_breaker && is_open(circuit) && !is_implied).then(|| Suspension {
                robot: (!robot.is_empty()).then(|| Label::trusted(robot)),
                name: (!name.is_empty()).then(|| Name::trusted(name)),
                since: Timestamp::from_millis(circuit.since.unwrap_or(circuit.at)),
                trial_at: circuit.trial_at.map(Timestamp::from_millis),
                actor: None,
                reason: Some(circuit.error.clone()),
            })
        });
        suspended.chain(paused).collect()
    }
}
