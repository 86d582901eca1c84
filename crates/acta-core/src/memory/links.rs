//! Links in memory. They are derived from the jobs each time, so there are no notices to lose.

use std::collections::{BTreeMap, HashMap, HashSet};
use std::ops::RangeInclusive;

use super::{Common, Contents, MemoryQueue};
use crate::interface::{RecordKind, Spawned};
use crate::model::{ChildCounts, Gate, Job, LinkStatus, Queue, SPAWN_PREFIX};
use crate::rules::links::{EndedWaiter, Links, MAX_HOPS, OpenFailure, Peer};
use crate::value::{JobId, Json, Namespace, Result, State};

/// What the rules need to know about a job.
#[derive(Clone, Debug)]
struct Summary {
    row: u64,
    state: State,
    has_key: bool,
    ended: Option<EndedWaiter>,
    /// For a cancelled job, this counts only while none of its dependencies has failed.
    failure: Option<OpenFailure>,
    peer: Peer,
}

impl Summary {
    fn of(Job { row, identity, standing: job_state, detail, .. }: &Job, queue: &Queue) -> Self {
        let ended = job_state.prune_at.zip(job_state.finished_at).map(|(prune_at, finished_at)| EndedWaiter {
            prune_at,
            finished_at,
            name: identity.name.clone(),
            queue_retention: queue.settings.retention,
        });
        let peer = Peer { parent: identity.awaiting_parent().cloned() };
        let is_open = (job_state.state == State::Failed && identity.handled(job_state).is_none())
            || (job_state.state == State::Cancelled && detail.is_cancelled_by_dependency());
        let failure =
            is_open.then(|| OpenFailure { name: identity.name.clone(), queue_retention: queue.settings.retention });
        Self { row: *row, state: job_state.state, has_key: job_state.reserves_key(), ended, failure, peer }
    }
}

/// The links that lead from the jobs of some queues.
#[derive(Clone, Debug, Default)]
pub(crate) struct Edges {
    pub(crate) dependencies: HashMap<JobId, Vec<JobId>>,
    pub(crate) children: HashMap<JobId, Vec<JobId>>,
    pub(crate) dependents: HashMap<JobId, Vec<JobId>>,
    parents: HashMap<JobId, Vec<JobId>>,
}

impl Edges {
    pub(crate) fn add(&mut self, contents: &Contents) {
        for job in contents.jobs.values() {
            let (id, after) = (&job.identity.id, &job.identity.attributes.after);
            for dependency in after {
                self.dependencies.entry(id.clone()).or_default().push(dependency.clone());
                self.dependents.entry(dependency.clone()).or_default().push(id.clone());
            }
            for (_, value) in spawns(contents, job.row) {
                for child in Spawned::from_step(value).iter().filter(|step| !step.detached).flat_map(Spawned::created) {
                    self.children.entry(id.clone()).or_default().push(child.clone());
                    self.parents.entry(child.clone()).or_default().push(id.clone());
                }
            }
        }
    }
}

fn spawns(contents: &Contents, row: u64) -> impl Iterator<Item = &(String, Json)> {
    contents.steps.get(&row).into_iter().flatten().filter(|(name, _)| name.starts_with(SPAWN_PREFIX))
}

/// A queue's own links, and what it knows of the other queues.
#[derive(Clone, Debug, Default)]
pub(super) struct Surroundings {
    /// Derived on first use.
    pub(super) own: Option<Edges>,
    others: Edges,
    jobs: HashMap<JobId, Summary>,
    /// The other queues, with only their claimed jobs.
    pub(super) queues: BTreeMap<Namespace, MemoryQueue>,
    /// A queue could not be read, so a job that is not found may still exist.
    is_incomplete: bool,
    has_announced: bool,
}

impl MemoryQueue {
    /// Makes another queue's jobs known to the rules. `None` stands for a queue that cannot be read.
    pub(crate) fn meet(&mut self, other: Option<&Contents>) {
        let Some(other) = other else {
            self.surroundings.is_incomplete = true;
            return;
        };
        self.surroundings.others.add(other);
        let mut held = Contents::new(other.queue.clone());
        held.jobs
            .extend(other.jobs.values().filter(|job| job.standing.state.is_held()).map(|job| (job.row, job.clone())));
        self.add_neighbour(Self::open(held, Common::default()));
        let summary = |job: &Job| (job.identity.id.clone(), Summary::of(job, &other.queue));
        self.surroundings.jobs.extend(other.jobs.values().map(summary));
    }

    /// Lets the rules look into another queue.
    pub(crate) fn add_neighbour(&mut self, other: Self) {
        self.surroundings.queues.insert(other.contents.queue.namespace.clone(), other);
    }

    /// The queues that the rules can look into.
    pub(crate) fn neighbours(&mut self) -> impl Iterator<Item = &mut Self> {
        self.surroundings.queues.values_mut()
    }

    /// Lets new jobs depend on a job that is not loaded.
    pub fn assume_exists(&mut self, id: JobId) {
        let summary =
            Summary { row: 0, state: State::Ready, has_key: false, ended: None, failure: None, peer: Peer::default() };
        self.surroundings.jobs.insert(id, summary);
    }

    /// The unfinished jobs that the end of another job can affect.
    pub(crate) fn linked_rows(&self) -> impl Iterator<Item = u64> {
        let is_linked = |job: &&Job| {
            job.detail.awaits_dependencies() || job.detail.awaits_children() || job.identity.awaiting_parent().is_some()
        };
        self.live().filter(is_linked).map(|job| job.row)
    }

    /// Whether a claim may need to know in which queues its process is busy.
    pub(crate) fn may_have_suspects(&self) -> bool {
        let has_entries = |key: &str| {
            let gate = self.common.record(RecordKind::Gate.name(), key);
            gate.is_some_and(|gate| gate.decode::<Gate>().is_ok_and(|gate| !gate.apart.is_empty()))
        };
        self.live().any(|job| job.standing.lost_leases > 0)
            || has_entries(&self.contents.queue.namespace.to_string())
            || has_entries(crate::model::ALL_QUEUES)
    }

    /// Whether a parent or a child has ended, which other queues may be waiting for.
    pub(crate) fn has_announced(&self) -> bool {
        self.surroundings.has_announced
    }

    fn summary(&self, id: &JobId) -> Option<Summary> {
        self.job(id)
            .map(|job| Summary::of(job, &self.contents.queue))
            .or_else(|| self.surroundings.jobs.get(id).cloned())
    }

    fn status(&self, id: &JobId) -> LinkStatus {
        let unknown = if self.surroundings.is_incomplete { LinkStatus::Unfinished } else { LinkStatus::Missing };
        self.summary(id).map_or(unknown, |job| LinkStatus::of(job.state))
    }

    /// The jobs that `relation` lists for this one, in any queue.
    fn related(&mut self, id: &JobId, relation: fn(&Edges) -> &HashMap<JobId, Vec<JobId>>) -> Vec<JobId> {
        let own = self.surroundings.own.get_or_insert_with(|| {
            let mut edges = Edges::default();
            edges.add(&self.contents);
            edges
        });
        [&*own, &self.surroundings.others]
            .iter()
            .filter_map(|edges| relation(edges).get(id))
            .flatten()
            .cloned()
            .collect()
    }

    fn id_of(&self, row: u64) -> Result<JobId> {
        Ok(self.at(row)?.identity.id.clone())
    }

    fn children(&mut self, row: u64) -> Result<Vec<JobId>> {
        Ok(self.related(&self.id_of(row)?, |edges| &edges.children))
    }

    /// The jobs that wait for this one.
    fn waiters(&mut self, id: &JobId) -> Vec<JobId> {
        [self.related(id, |edges| &edges.dependents), self.related(id, |edges| &edges.parents)].concat()
    }

    /// The jobs that wait for this one, still exist and have not succeeded.
    fn unsuccessful_waiters(&mut self, id: &JobId) -> Vec<(JobId, Summary)> {
        let found = self.waiters(id).into_iter().filter_map(|id| self.summary(&id).map(|job| (id, job)));
        found.filter(|(_, job)| job.state != State::Succeeded).collect()
    }

    fn dependencies(&mut self, id: &JobId) -> Vec<(JobId, Summary)> {
        let ids = self.related(id, |edges| &edges.dependencies);
        ids.into_iter().filter_map(|id| self.summary(&id).map(|job| (id, job))).collect()
    }

    fn has_failed_dependency(&mut self, id: &JobId) -> bool {
        self.related(id, |edges| &edges.dependencies).iter().any(|id| self.status(id).is_failure())
    }

    /// The jobs that the one in `row` waits for.
    fn awaited(&mut self, row: u64) -> Result<Vec<JobId>> {
        Ok([&self.children(row)?[..], &self.at(row)?.identity.attributes.after].concat())
    }
}

impl Links for MemoryQueue {
    fn peer(&mut self, id: &JobId) -> Result<Option<Peer>> {
        Ok(self.summary(id).map(|job| job.peer))
    }

    fn index(&mut self, rows: RangeInclusive<u64>, _step: Option<&str>) -> Result<()> {
        self.surroundings.own = None;
        self.notify(*rows.start())
    }

    fn announce(&mut self, row: u64) -> Result<()> {
        let is_related = self.at(row)?.identity.parent().is_some() || spawns(&self.contents, row).next().is_some();
        self.surroundings.has_announced |= is_related;
        Ok(())
    }

    fn notify(&mut self, _row: u64) -> Result<()> {
        self.is_woken = true;
        Ok(())
    }

    fn take_notices(&mut self, _limit: usize) -> Result<Vec<u64>> {
        Ok(self.linked_rows().collect())
    }

    fn failed_dependency(&mut self, row: u64) -> Result<Option<(JobId, LinkStatus)>> {
        let mut all = self.at(row)?.identity.attributes.after.iter().map(|id| (id.clone(), self.status(id)));
        Ok(all.find(|(_, status)| status.is_failure()))
    }

    fn unfinished(&mut self, row: u64, are_children: bool, limit: usize) -> Result<Vec<JobId>> {
        let all = if are_children { self.children(row)? } else { self.at(row)?.identity.attributes.after.clone() };
        Ok(all.into_iter().filter(|id| self.status(id) == LinkStatus::Unfinished).take(limit).collect())
    }

    fn child_count(&mut self, row: u64) -> Result<u64> {
        Ok(self.children(row)?.len() as u64)
    }

    fn child_counts(&mut self, row: u64) -> Result<ChildCounts> {
        Ok(self.children(row)?.iter().map(|id| (self.status(id), 1)).collect())
    }

    fn cancelled_parent(&mut self, row: u64) -> Result<Option<JobId>> {
        let parents = self.related(&self.id_of(row)?, |edges| &edges.parents);
        let is_awaited =
            parents.iter().any(|id| !matches!(self.status(id), LinkStatus::Cancelled | LinkStatus::Missing));
        let parent = parents.into_iter().min_by_key(|id| self.summary(id).map(|job| job.row));
        Ok(parent.filter(|id| !is_awaited && self.status(id) == LinkStatus::Cancelled))
    }

    fn is_linked(&mut self, row: u64) -> Result<bool> {
        Ok(!self.waiters(&self.id_of(row)?).is_empty() || !self.awaited(row)?.is_empty())
    }

    fn keyed_child(&mut self, row: u64) -> Result<Option<JobId>> {
        Ok(self.children(row)?.into_iter().find(|id| self.summary(id).is_some_and(|child| child.has_key)))
    }

    fn outside_waiter(&mut self) -> Result<Option<JobId>> {
        let own: Vec<_> = self.ids.keys().cloned().collect();
        let waiters: Vec<_> = own.iter().flat_map(|id| self.unsuccessful_waiters(id)).collect();
        let outside = waiters.into_iter().filter(|(id, _)| self.job(id).is_none());
        Ok(outside.min_by_key(|(_, job)| job.row).map(|(id, _)| id))
    }

    fn needs(&mut self, rows: &[u64]) -> Result<Vec<(u64, Option<EndedWaiter>)>> {
        let mut needs = Vec::new();
        for &row in rows {
            let mut ended = HashSet::from([self.id_of(row)?]);
            for _ in 0..MAX_HOPS {
                let waiters: Vec<_> = ended.drain().flat_map(|id| self.unsuccessful_waiters(&id)).collect();
                for (id, job) in waiters {
                    ended.extend(job.state.is_final().then_some(id));
                    needs.push((row, job.ended));
                }
            }
            let awaits = self.awaited(row)?.iter().any(|id| self.status(id) == LinkStatus::Unfinished);
            needs.extend(awaits.then_some((row, None)));
        }
        Ok(needs)
    }

    fn open_failures(&mut self, rows: &[u64]) -> Result<Vec<(u64, OpenFailure)>> {
        let mut failures = Vec::new();
        for &row in rows {
            let own = self.id_of(row)?;
            // Each job, and whether it was reached as a dependency.
            let mut reached = HashSet::from([(own.clone(), false)]);
            for _ in 0..MAX_HOPS {
                for (id, is_dependency) in std::mem::take(&mut reached) {
                    let waiters = if is_dependency { Vec::new() } else { self.unsuccessful_waiters(&id) };
                    let waiters = waiters.into_iter().map(|linked| (linked, false));
                    for ((id, job), is_dependency) in
                        waiters.chain(self.dependencies(&id).into_iter().map(|linked| (linked, true)))
                    {
                        if matches!(job.state, State::Failed | State::Cancelled) {
                            let counts = id != own && (job.state == State::Failed || !self.has_failed_dependency(&id));
                            failures.extend(job.failure.filter(|_| counts).map(|failure| (row, failure)));
                            reached.insert((id, is_dependency));
                        }
                    }
                }
            }
        }
        Ok(failures)
    }
}
