//! Finds jobs that wait for others and will never be woken.

use std::collections::HashMap;
use std::hash::{BuildHasher as _, RandomState};

use super::checks::MAX_REPORTED;
use crate::interface::StoreExt as _;
use crate::interface::{Contents, Finding, LinkQuery, Relation, Store};
use crate::model::LinkStatus;
use crate::value::{JobId, Label, Namespace, Result, State};

/// A hash of a job's id, to save memory. The hash key is random, so a chance collision does not repeat.
type IdHash = u64;

/// Whether a member of a lane is blocked, its position and its id.
type Member = (bool, u64, IdHash);

struct Waiter {
    id: JobId,
    queue: Namespace,
    fence: u64,
    relation: Relation,
    after: Vec<JobId>,
}

/// The unfinished jobs of a ledger, and what each waits for.
#[derive(Default)]
pub(super) struct Waiters {
    hasher: RandomState,
    /// The unfinished jobs. `finish` sorts them, and a job's index is then its number in the graph.
    unfinished: Vec<IdHash>,
    waiting: Vec<Waiter>,
    children: HashMap<IdHash, Vec<IdHash>>,
    lanes: HashMap<(Namespace, Label), Vec<Member>>,
}

impl Waiters {
    pub(super) fn add(&mut self, part: &Contents) {
        let queue = &part.queue.namespace;
        for job in part.jobs.values().filter(|job| !job.standing.state.is_final()) {
            let (identity, job_state, hash) = (&job.identity, &job.standing, self.hash(&job.identity.id));
            self.unfinished.push(hash);
            if let Some(parent) = identity.awaiting_parent() {
                self.children.entry(self.hash(parent)).or_default().push(hash);
            }
            if let Some(lane) = identity.lane.clone().filter(|_| job_state.lane.is_some()) {
                let member = (job_state.state == State::Blocked, job_state.place, hash);
                self.lanes.entry((queue.clone(), lane)).or_default().push(member);
            }
            let (relation, after) = if job.detail.awaits_dependencies() {
                (Relation::Dependencies, identity.attributes.after.clone())
            } else if job.detail.awaits_children() {
                (Relation::Children, Vec::new())
            } else {
                continue;
            };
            let id = JobId::trusted(identity.id.as_str());
            self.waiting.push(Waiter { id, queue: queue.clone(), fence: job_state.fence, relation, after });
        }
    }

    fn hash(&self, id: &JobId) -> IdHash {
        self.hasher.hash_one(id.as_str())
    }

    /// The job's number in the graph, if it is unfinished.
    fn number(&self, job: IdHash) -> Option<usize> {
        self.unfinished.binary_search(&job).ok()
    }

    /// The unfinished jobs that `waiter` waits for.
    fn awaited(&self, waiter: &Waiter) -> Vec<IdHash> {
        match waiter.relation {
            Relation::Children => self.children.get(&self.hash(&waiter.id)).cloned().unwrap_or_default(),
            _ => waiter.after.iter().map(|id| self.hash(id)).filter(|job| self.number(*job).is_some()).collect(),
        }
    }

    pub(super) async fn finish(mut self, store: &dyn Store) -> Result<Vec<Finding>> {
        let mut found = Vec::new();
        if self.waiting.is_empty() {
            return Ok(found);
        }
        self.unfinished.sort_unstable();
        self.unfinished.dedup();
        for waiter in self.waiting.iter().filter(|waiter| self.awaited(waiter).is_empty()) {
            if found.len() < MAX_REPORTED && is_stranded(store, waiter).await? {
                let fix = format!("`jobs resume {}` makes the ledger look at them again", waiter.id);
                found.push(Finding::new(&waiter.id, "is stranded: the jobs that it waits for have finished", fix));
            }
        }
        let waits = self.deadlocked();
        let is_deadlocked = |waiter: &&Waiter| self.number(self.hash(&waiter.id)).is_some_and(|job| waits[job] > 0);
        for waiter in self.waiting.iter().filter(is_deadlocked).take(MAX_REPORTED) {
            let fix = format!("`jobs graph {}` shows them; cancel the job that heads their lane", waiter.id);
            found.push(Finding::new(&waiter.id, "is stranded: it depends on jobs that wait for each other", fix));
        }
        Ok(found)
    }

    /// For each job, how many jobs it would still wait for after every job that can run has finished.
    fn deadlocked(&mut self) -> Vec<usize> {
        for members in self.lanes.values_mut() {
            // Members of a damaged lane may share a position; they keep the order in which they were read.
            members.sort_by_key(|&(is_blocked, position, _)| (is_blocked, position));
        }
        let in_lanes = self.lanes.values().flat_map(|members| members.windows(2)).map(|pair| (pair[0].2, pair[1].2));
        let in_workflows = self.waiting.iter().flat_map(|waiter| {
            let follower = self.hash(&waiter.id);
            self.awaited(waiter).into_iter().map(move |awaited| (awaited, follower))
        });
        // Each edge leads from a job to one that waits for it.
        let mut edges: Vec<_> = in_lanes
            .chain(in_workflows)
            .filter_map(|(awaited, follower)| self.number(awaited).zip(self.number(follower)))
            .collect();
        edges.sort_unstable();
        let mut waits = vec![0; self.unfinished.len()];
        for &(_, follower) in &edges {
            waits[follower] += 1;
        }
        let mut free: Vec<_> = (0..waits.len()).filter(|job| waits[*job] == 0).collect();
        while let Some(job) = free.pop() {
            let first = edges.partition_point(|edge| edge.0 < job);
            for &(_, follower) in edges[first..].iter().take_while(|edge| edge.0 == job) {
                waits[follower] -= 1;
                free.extend((waits[follower] == 0).then_some(follower));
            }
        }
        waits
    }
}

/// Rechecks a waiter, because the queues were read at different times. It reads in the order in which the ledger acts.
async fn is_stranded(store: &dyn Store, waiter: &Waiter) -> Result<bool> {
    let query = LinkQuery::new(waiter.id.clone(), waiter.relation).without_payloads();
    let check = async {
        let unfinished = store.links(query.clone().status(LinkStatus::Unfinished)).await?;
        let mut awaited = unfinished.links.into_iter().filter_map(|link| link.found);
        if awaited.any(|found| !found.job.standing.state.is_final())
            || store.notified_queues().await?.contains(&waiter.queue)
        {
            return Ok(false);
        }
        let job = store.outline(waiter.id.clone()).await?.job;
        let may_hold_lane = waiter.relation == Relation::Dependencies
            && job.identity.lane.is_some()
            && !job.identity.attributes.always
            && store.config(waiter.queue.clone()).await?.holds_lanes();
        if may_hold_lane && store.links(query).await?.links.iter().any(|link| link.status.is_failure()) {
            return Ok(false);
        }
        Ok(job.standing.fence == waiter.fence && (job.detail.awaits_dependencies() || job.detail.awaits_children()))
    };
    check.await.or_else(|error: crate::value::Error| if error.is_not_found() { Ok(false) } else { Err(error) })
}
