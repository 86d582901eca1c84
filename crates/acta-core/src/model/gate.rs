//! A queue's gate: the record of which robots and job names get no jobs for now, and why.
//!
//! It exists only while something is paused, failing or running apart. PostgreSQL repeats these rules in `gate.sql` and
//! `breaker.sql`, and so times are plain milliseconds.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::model::{Pause, Suspension};
use crate::value::{JobId, Label, Name, Timestamp};

/// The wait before the first trial. It doubles with each one that fails.
const FIRST_INTERVAL_MS: i64 = 1_000;
const MAX_INTERVAL_MS: i64 = 60_000;
/// The next trial waits for this long after one that hangs or loses its lease, and after the loss of a job that is not
/// retryable.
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
    /// When a success last ended the failures of each job name.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    cleared: BTreeMap<String, i64>,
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
    /// When it first opened. If it has been closed by another robot's success, it opens again at the next failure.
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
    /// Whether the job had used an attempt before.
    pub(crate) is_retry: bool,
    pub(crate) is_retryable: bool,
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
        if self.job.is_none() {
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

    fn delay_trial(&mut self, until: i64) {
        self.trial_at = self.trial_at.map(|at| at.max(until));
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
        // The retries of bad jobs come together once the others are done, and would look like an outage.
        let is_known = attempt.is_retry && self.cleared.contains_key(attempt.name);
        if is_known && !self.suspended_names(attempt.robot).contains_key(attempt.name) {
            return Cost::Attempt;
        }
        let (keys, was_failing) = (attempt.keys(), self.is_failing(attempt.name));
        let mut circuits = keys.each_ref().map(|key| self.circuits.remove(key).unwrap_or_default());
        let [of_queue, of_robot, of_name, own] = &mut circuits;
        let (threshold, was_suspended) = (threshold as usize, own.since.is_some());
        let is_long = |circuit: &mut Circuit, most| {
            circuit.count(attempt, message, most, now);
            circuit.jobs.len() >= threshold
        };
        // A robot that is known to be broken says nothing about the others.
        let for_all = if was_suspended { 0 } else { threshold };
        let all_fail = is_long(of_queue, for_all) | is_long(of_name, for_all);
        let robot_fails = is_long(of_robot, threshold) | is_long(own, threshold);
        let was_shared_trial = of_name.plan(attempt.job, all_fail && of_name.shared, now);
        let was_own_trial = own.plan(attempt.job, all_fail || robot_fails || was_suspended || was_shared_trial, now);
        if let Some(next) = of_name.trial_at.filter(|_| was_shared_trial) {
            // Another robot gets the first chance at the next one.
            own.delay_trial(next + (next - now));
        }
        let cost = if !attempt.is_retryable {
            of_name.delay_trial(now + TRIAL_MS);
            own.delay_trial(now + TRIAL_MS);
            Cost::Attempt
        } else if of_name.trial_at.or(own.trial_at).is_none() || of_name.repeats > MAX_REPEATS {
            Cost::Attempt
        } else if (was_shared_trial || was_own_trial) && was_failing {
            Cost::Turn
        } else {
            Cost::Nothing
        };
        self.circuits.extend(keys.into_iter().zip(circuits));
        cost
    }

    /// Ends the runs that a success breaks. If the name was suspended, all robots may run it again.
    pub(crate) fn succeed(&mut self, attempt: &Attempt<'_>, now: i64) {
        let (keys, of_name) = (attempt.keys(), key(attempt.name, ""));
        let is_broken = |circuit: &Circuit| circuit.began <= attempt.claimed_at;
        if let Some(circuit) = self.circuits.get(&of_name).filter(|circuit| is_broken(circuit)) {
            self.cleared.insert(attempt.name.into(), now);
            if circuit.trial_at.is_some() {
                for (_, circuit) in self.circuits.iter_mut().filter(|(key, _)| key.starts_with(&of_name)) {
                    (circuit.trial, circuit.trial_at) = (None, None);
                }
            }
        }
        self.circuits.retain(|key, circuit| !(keys.contains(key) && is_broken(circuit)));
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
        self.cleared.retain(|_, at| *at + MEMORY_MS > now);
        let mut recent: Vec<_> = std::mem::take(&mut self.circuits).into_iter().collect();
        recent.retain(|(_, circuit)| circuit.at + MEMORY_MS > now);
        recent.sort_by_key(|(_, circuit)| Reverse(circuit.at));
        self.circuits = recent.into_iter().take(MAX_CIRCUITS).collect();
    }

    /// Ends the suspensions of one robot, or all of them.
    pub fn close_circuits(&mut self, robot: Option<&Label>) {
        self.cleared.retain(|_, _| robot.is_some());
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
