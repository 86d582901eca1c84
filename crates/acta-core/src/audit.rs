//! Invariant checks and operator warnings for a namespace.

use std::collections::{BTreeMap, BTreeSet};

use crate::book::Contents;
use crate::clock::Timestamp;
use crate::id::JobId;
use crate::job::{Job, Tally};
use crate::name::{Namespace, shell_word};
use crate::rows::Tallies;
use crate::state::State;
use crate::store::Finding;

/// Tolerance for future timestamps, which occasional adjustments of a machine's clock can cause.
const MOST_AHEAD_MS: i64 = 60_000;
/// Maximum number of findings of one kind that are reported individually.
const MOST_TOLD: usize = 20;

/// Returns the violated invariants. `counted` holds the ledger's stored counters.
pub fn contradictions(contents: &Contents, counted: &Tallies) -> Vec<Finding> {
    let namespace = &contents.queue.namespace;
    let mut found = Vec::new();
    let mut add = |place: &dyn std::fmt::Display, what: String| {
        let fix = "this is caused by a bug or a manual edit: make a backup, then repair or restore the ledger";
        found.push(Finding::new(place, what, fix));
    };
    let (mut ids, mut positions, mut tallies) = (BTreeSet::new(), BTreeSet::new(), Tallies::new());
    let mut lanes: BTreeMap<&str, (usize, u64)> = BTreeMap::new();
    for job in contents.jobs.values() {
        let Job { identity, standing, .. } = job;
        if !ids.insert(&identity.id) {
            add(&identity.id, "appears twice".into());
        }
        if !positions.insert(standing.place) {
            add(&identity.id, format!("shares position {} with another job", standing.place));
        }
        if standing.fence < u64::from(standing.attempts) {
            add(&identity.id, "has more attempts than claims".into());
        }
        *tallies.entry(standing.tally()).or_default() += 1;
        // A job enqueued in an application transaction counts as a lane member only once it is attached to the lane.
        let is_unattached = standing.state == State::Blocked && standing.lane.is_none();
        if let (Some(lane), false) = (&identity.lane, standing.state.is_final() || is_unattached) {
            let entry = lanes.entry(lane.as_str()).or_default();
            entry.0 += usize::from(standing.state.is_head());
            entry.1 += 1;
        }
    }
    for (lane, (heads, live)) in &lanes {
        if *heads != 1 {
            add(namespace, format!("lane {lane:?} has {heads} heads among {live} unfinished jobs"));
        }
    }
    for lane in contents.lanes.values() {
        let live = lanes.get(lane.name.as_str()).map_or(0, |(_, live)| *live);
        if live != lane.live {
            let stored = lane.live;
            add(
                namespace,
                format!("lane {:?} has {live} unfinished jobs, but its stored count is {stored}", lane.name.as_str()),
            );
        }
    }
    if tallies != *counted {
        let describe = |tallies: &Tallies| -> Vec<String> {
            tallies.iter().map(|(Tally(state, _), count)| format!("{count} {state}")).collect()
        };
        add(
            namespace,
            format!(
                "it has {}, but its stored counts are {}",
                describe(&tallies).join(", "),
                describe(counted).join(", ")
            ),
        );
    }
    found
}

/// Checks that job ids, row numbers and namespace paths are unique across a ledger.
#[derive(Debug, Default)]
pub struct Whole {
    ids: BTreeMap<JobId, Namespace>,
    rows: BTreeMap<u64, Namespace>,
    paths: BTreeMap<String, Namespace>,
}

impl Whole {
    /// Adds a namespace and returns its conflicts with the namespaces added earlier.
    pub fn add(&mut self, contents: &Contents) -> Vec<Finding> {
        let namespace = &contents.queue.namespace;
        let mut found = Vec::new();
        if let Some(other) = self.paths.insert(namespace.to_string().to_ascii_lowercase(), namespace.clone()) {
            let what = format!("differs from {other} only by case");
            found.push(Finding::new(namespace, what, "rename one of them"));
        }
        for job in contents.jobs.values() {
            let id = &job.identity.id;
            if let Some(other) = self.ids.insert(id.clone(), namespace.clone()) {
                let what = format!("is in {other} and in {namespace}");
                found.push(Finding::new(id, what, "remove one of them, or change its id"));
            } else if let Some(other) = self.rows.insert(job.row, namespace.clone()) {
                let what = format!("shares row number {} with a job in {other}", job.row);
                let fix = "it came from another ledger: give it a custom id, and it will be assigned a new row number";
                found.push(Finding::new(id, what, fix));
            }
        }
        found.truncate(MOST_TOLD);
        found
    }
}

/// Returns conditions that are valid but need attention: expired leases, future timestamps and pauses.
pub fn concerns(contents: &Contents, now: Timestamp) -> Vec<Finding> {
    let queue = &contents.queue;
    let mut found = Vec::new();
    let (mut expired, mut ahead) = (0, 0);
    for Job { identity, standing, .. } in contents.jobs.values() {
        let id = &identity.id;
        if standing.is_lapsed(now) {
            expired += 1;
            if expired <= MOST_TOLD {
                let holder = standing.claimed_by.as_ref().map_or("a robot", |robot| robot.as_str());
                let until = standing.lease_expires_at.map(|at| at.to_string()).unwrap_or_default();
                let fix = if queue.paused || standing.lane_paused {
                    "jobs are not reclaimed while their queue or lane is paused; resume it"
                } else {
                    "the next claim in this queue reclaims it; check that a worker is running"
                };
                found.push(Finding::new(id, format!("the lease of {holder:?} expired at {until}"), fix));
            }
        }
        let timestamps = [Some(identity.created_at), standing.claimed_at, standing.finished_at];
        if timestamps.into_iter().flatten().any(|at| at.since_ms(now) > MOST_AHEAD_MS) {
            ahead += 1;
        }
    }
    if expired > MOST_TOLD {
        let what = format!("{} more leases have expired", expired - MOST_TOLD);
        found.push(Finding::new(&queue.namespace, what, "check that workers are running"));
    }
    if ahead > 0 {
        let what = format!("{ahead} jobs have timestamps in the future: a clock is or was wrong");
        let fix = "check this machine's clock; leases and delays depend on it";
        found.push(Finding::new(&queue.namespace, what, fix));
    }
    for lane in contents.lanes.values().filter(|lane| lane.paused && lane.live > 0) {
        let what = format!("lane {:?} is paused; unfinished items: {}", lane.name.as_str(), lane.live);
        let (name, flag) = (shell_word(lane.name.as_str()), queue.namespace.flag());
        let fix = format!("to resume it, run `lanes resume {name} {flag}`");
        found.push(Finding::new(&queue.namespace, what, fix));
    }
    if queue.paused {
        let fix = format!("to resume it, run `queues resume {}`", queue.namespace.flag());
        found.push(Finding::new(&queue.namespace, "the queue is paused", fix));
    }
    found
}
