//! Invariant checks and operator warnings for a namespace.

use std::collections::{BTreeMap, BTreeSet};
use std::hash::{BuildHasher as _, RandomState};

use super::{files, waiters};
use crate::interface::{Contents, Finding, QueueFilter, Store, parts};
use crate::model::{Job, Queue, Tallies, Tally};
use crate::value::{Namespace, Result, State, Timestamp, shell_quote};

/// Tolerance for future timestamps, which occasional adjustments of a machine's clock can cause.
const MAX_AHEAD_MS: i64 = 60_000;
/// Maximum number of findings of one kind that are reported individually.
pub(super) const MAX_REPORTED: usize = 20;

/// Runs all checks on every queue, and calls `progress` with the number of jobs in each part that it reads.
pub async fn check_queues(store: &dyn Store, now: Timestamp, progress: &(dyn Fn(u64) + Sync)) -> Result<Vec<Finding>> {
    let (mut findings, mut uniqueness) = (Vec::new(), UniquenessCheck::default());
    let mut waiters = waiters::Waiters::default();
    for (queue, counters) in store.queues(QueueFilter::default()).await?.queues {
        let (mut invariants, mut warnings) = (Invariants::default(), Warnings::default());
        let mut files = files::Files::default();
        parts::read(store, &queue.namespace, None, |part| {
            findings.extend(uniqueness.add(part));
            invariants.add(part);
            warnings.add(part, now);
            waiters.add(part);
            files.add(part);
            progress(part.jobs.len() as u64);
        })
        .await?;
        // The counters come from another snapshot, so ignore a difference if they are still changing.
        let is_stale = invariants.tallies != counters
            && !store.queues(QueueFilter::default()).await?.queues.contains(&(queue.clone(), counters.clone()));
        findings.extend(invariants.finish(&queue.namespace, (!is_stale).then_some(&counters)));
        findings.extend(warnings.finish(&queue));
        findings.extend(files.finish(store, &queue.namespace).await?);
    }
    // Free this memory for the graph of waiters.
    drop(uniqueness);
    findings.extend(waiters.finish(store).await?);
    Ok(findings)
}

/// Returns the violated invariants. `counted` holds the ledger's stored counters.
pub fn contradictions(contents: &Contents, counted: &Tallies) -> Vec<Finding> {
    let mut invariants = Invariants::default();
    invariants.add(contents);
    invariants.finish(&contents.queue.namespace, Some(counted))
}

/// Returns conditions that are valid but need attention: expired leases, future timestamps and pauses.
pub fn concerns(contents: &Contents, now: Timestamp) -> Vec<Finding> {
    let mut warnings = Warnings::default();
    warnings.add(contents, now);
    warnings.finish(&contents.queue)
}

#[derive(Default)]
struct LaneCount {
    heads: u64,
    live: u64,
    stored: Option<u64>,
}

/// Checks the invariants of one queue, part by part.
#[derive(Default)]
pub(crate) struct Invariants {
    found: Vec<Finding>,
    hasher: RandomState,
    id_hashes: BTreeSet<u64>,
    positions: BTreeSet<u64>,
    tallies: Tallies,
    lanes: BTreeMap<crate::value::Label, LaneCount>,
}

impl Invariants {
    fn report(&mut self, place: impl std::fmt::Display, what: impl Into<String>) {
        let fix = "this is caused by a bug or a manual edit: make a backup, then repair or restore the ledger";
        self.found.push(Finding::new(format!("{place:#}"), what, fix));
    }

    pub(crate) fn add(&mut self, part: &Contents) {
        for lane in part.lanes.values() {
            self.lanes.entry(lane.name.clone()).or_default().stored = Some(lane.live);
        }
        for Job { identity, standing: job_state, .. } in part.jobs.values() {
            if !self.id_hashes.insert(self.hasher.hash_one(&identity.id)) {
                self.report(&identity.id, "appears twice");
            }
            if !self.positions.insert(job_state.place) {
                self.report(&identity.id, format!("shares position {} with another job", job_state.place));
            }
            if job_state.fence < u64::from(job_state.attempts) {
                self.report(&identity.id, "has more attempts than claims");
            }
            *self.tallies.entry(job_state.tally()).or_default() += 1;
            // A job enqueued in an application transaction counts as a lane member only once it is attached to the lane.
            let is_unattached = job_state.state == State::Blocked && job_state.lane.is_none();
            if let (Some(lane), false) =
                (&identity.lane, (job_state.state.is_final() && !job_state.holds_lane()) || is_unattached)
            {
                let count = self.lanes.entry(lane.clone()).or_default();
                count.heads += u64::from(job_state.state.is_head() || job_state.holds_lane());
                count.live += 1;
            }
        }
    }

    pub(crate) fn finish(mut self, namespace: &Namespace, counters: Option<&Tallies>) -> Vec<Finding> {
        for (lane, LaneCount { heads, live, stored }) in std::mem::take(&mut self.lanes) {
            let lane = lane.as_str();
            if live > 0 && heads != 1 {
                self.report(namespace, format!("lane {lane:?} has {heads} heads among {live} unfinished jobs"));
            }
            if let Some(stored) = stored.filter(|stored| *stored != live) {
                self.report(
                    namespace,
                    format!("lane {lane:?} has {live} unfinished jobs, but its stored count is {stored}"),
                );
            }
        }
        if let Some(counters) = counters.filter(|counters| **counters != self.tallies) {
            let describe = |tallies: &Tallies| {
                tallies.iter().map(|(Tally(state, _), count)| format!("{count} {state}")).collect::<Vec<_>>().join(", ")
            };
            self.report(
                namespace,
                format!("it has {}, but its stored counts are {}", describe(&self.tallies), describe(counters)),
            );
        }
        self.found
    }
}

/// Checks that job ids, row numbers and namespace paths are unique across a ledger.
#[derive(Debug, Default)]
pub struct UniquenessCheck {
    namespaces: Vec<Namespace>,
    /// Ids are kept as hashes to save memory. The key is random, so a chance collision does not repeat.
    hasher: RandomState,
    // The values are indexes into `namespaces`.
    id_hashes: BTreeMap<u64, usize>,
    rows: BTreeMap<u64, usize>,
    paths: BTreeMap<String, usize>,
}

impl UniquenessCheck {
    /// Adds a namespace, or its next part, and returns the conflicts with what was added earlier.
    pub fn add(&mut self, contents: &Contents) -> Vec<Finding> {
        let namespace = &contents.queue.namespace;
        let mut found = Vec::new();
        if self.namespaces.last() != Some(namespace) {
            if let Some(other) = self.paths.insert(namespace.to_string().to_ascii_lowercase(), self.namespaces.len()) {
                let what = format!("differs from {:#} only by case", self.namespaces[other]);
                found.push(Finding::new(namespace.path(), what, "rename one of them"));
            }
            self.namespaces.push(namespace.clone());
        }
        let index = self.namespaces.len() - 1;
        for job in contents.jobs.values() {
            let id = &job.identity.id;
            if let Some(other) = self.id_hashes.insert(self.hasher.hash_one(id), index) {
                let what = format!("is in {:#} and in {namespace:#}", self.namespaces[other]);
                found.push(Finding::new(id, what, "remove one of them, or give it another id"));
            } else if let Some(other) = self.rows.insert(job.row, index) {
                let what = format!("shares row number {} with a job in {:#}", job.row, self.namespaces[other]);
                found.push(Finding::new(
                    id,
                    what,
                    "it came from another ledger: give it a custom id, and it gets a new number",
                ));
            }
        }
        found.truncate(MAX_REPORTED);
        found
    }
}

#[derive(Default)]
struct Warnings {
    found: Vec<Finding>,
    pauses: Vec<Finding>,
    expired: usize,
    ahead: usize,
}

impl Warnings {
    fn add(&mut self, part: &Contents, now: Timestamp) {
        let queue = &part.queue;
        for Job { identity, standing: job_state, .. } in part.jobs.values() {
            self.expired += usize::from(job_state.is_lapsed(now));
            if job_state.is_lapsed(now) && self.expired <= MAX_REPORTED {
                let holder = job_state.claimed_by.as_ref().map_or("a robot", |robot| robot.as_str());
                let until = job_state.lease_expires_at.map_or_default(|at| at.to_string());
                let fix = if queue.paused || job_state.lane_paused {
                    "jobs are not reclaimed while their queue or lane is paused; resume it"
                } else if job_state.holder().is_some_and(|holder| holder.is_behind_server) {
                    crate::rules::silence::AWAITS_SERVER
                } else {
                    "the next claim in this queue reclaims it; check that a worker is running"
                };
                self.found.push(Finding::new(&identity.id, format!("the lease of {holder:?} expired at {until}"), fix));
            }
            let timestamps = [Some(identity.created_at), job_state.claimed_at, job_state.finished_at];
            self.ahead += usize::from(timestamps.into_iter().flatten().any(|at| at.since_ms(now) > MAX_AHEAD_MS));
        }
        for lane in part.lanes.values().filter(|lane| lane.paused && lane.live > 0) {
            let what = format!("lane {:?} is paused; unfinished items: {}", lane.name.as_str(), lane.live);
            let (name, flag) = (shell_quote(lane.name.as_str()), queue.namespace.flag());
            let fix = format!("to resume it, run `lanes resume {name} {flag}`");
            self.pauses.push(Finding::new(queue.namespace.path(), what, fix));
        }
    }

    fn finish(self, queue: &Queue) -> Vec<Finding> {
        let Self { mut found, pauses, expired, ahead } = self;
        if expired > MAX_REPORTED {
            let what = format!("{} more leases have expired", expired - MAX_REPORTED);
            found.push(Finding::new(queue.namespace.path(), what, "check that workers are running"));
        }
        if ahead > 0 {
            let what = format!("{ahead} jobs have timestamps in the future: a clock is or was wrong");
            let fix = "check this machine's clock; leases and delays depend on it";
            found.push(Finding::new(queue.namespace.path(), what, fix));
        }
        found.extend(pauses);
        if queue.paused {
            let fix = format!("to resume it, run `queues resume {:#}`", queue.namespace);
            found.push(Finding::new(queue.namespace.path(), "the queue is paused", fix));
        }
        found
    }
}
