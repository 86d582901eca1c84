//! Links in memory. They are derived from the jobs each time, so there are no notices to lose.

use std::collections::HashMap;
use std::ops::RangeInclusive;

use super::{Contents, MemoryQueue};
use crate::internal::links::{Links, Peer};
use crate::workflow::{LinkStatus, SPAWN_PREFIX, Spawned};
use crate::{Job, JobId, Json, Result, State, Timestamp};

/// What the rules need to know about a job.
#[derive(Clone, Debug)]
struct Summary {
    state: State,
    prune_at: Option<Timestamp>,
    peer: Peer,
}

impl Summary {
    fn of(job: &Job) -> Self {
        let peer = Peer { parent: job.identity.awaiting_parent().cloned() };
        Self { state: job.standing.state, prune_at: job.standing.prune_at, peer }
    }
}

/// The links that lead from the jobs of some queues.
#[derive(Clone, Debug, Default)]
pub(crate) struct Edges {
    pub(crate) dependencies: HashMap<JobId, Vec<JobId>>,
    pub(crate) children: HashMap<JobId, Vec<JobId>>,
    pub(crate) dependents: HashMap<JobId, Vec<JobId>>,
    parents: HashMap<JobId, JobId>,
}

impl Edges {
    pub(crate) fn add(&mut self, contents: &Contents) {
        for job in contents.jobs.values() {
            let (id, after) = (&job.identity.id, &job.identity.attributes().after);
            for dependency in after {
                self.dependencies.entry(id.clone()).or_default().push(dependency.clone());
                self.dependents.entry(dependency.clone()).or_default().push(id.clone());
            }
            for (_, value) in spawns(contents, job.row) {
                for child in Spawned::from_step(value).iter().filter(|step| !step.detached).flat_map(Spawned::created) {
                    self.children.entry(id.clone()).or_default().push(child.clone());
                    self.parents.insert(child.clone(), id.clone());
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
    /// A queue could not be read, so a job that is not found may still exist.
    is_incomplete: bool,
    has_announced: bool,
}

impl MemoryQueue {
    /// Makes another queue's jobs known to the rules. `None` stands for one that cannot be read.
    pub(crate) fn meet(&mut self, other: Option<&Contents>) {
        let Some(other) = other else {
            self.surroundings.is_incomplete = true;
            return;
        };
        self.surroundings.others.add(other);
        self.surroundings.jobs.extend(other.jobs.values().map(|job| (job.identity.id.clone(), Summary::of(job))));
    }

    /// Lets new jobs depend on one that is not loaded.
    #[doc(hidden)]
    pub fn assume_exists(&mut self, id: JobId) {
        self.surroundings.jobs.insert(id, Summary { state: State::Ready, prune_at: None, peer: Peer::default() });
    }

    /// The unfinished jobs that the end of another job can affect.
    pub(crate) fn linked_rows(&self) -> impl Iterator<Item = u64> {
        let is_linked = |job: &&Job| {
            job.detail.awaits_dependencies() || job.detail.awaits_children() || job.identity.awaiting_parent().is_some()
        };
        self.live().filter(is_linked).map(|job| job.row)
    }

    /// Whether a parent or a child has ended, which other queues may be waiting for.
    pub(crate) fn has_announced(&self) -> bool {
        self.surroundings.has_announced
    }

    fn summary(&self, id: &JobId) -> Option<Summary> {
        self.job(id).map(Summary::of).or_else(|| self.surroundings.jobs.get(id).cloned())
    }

    fn status(&self, id: &JobId) -> LinkStatus {
        let unknown = if self.surroundings.is_incomplete { LinkStatus::Unfinished } else { LinkStatus::Missing };
        self.summary(id).map_or(unknown, |job| LinkStatus::of(job.state))
    }

    /// The jobs that `relation` lists for the one in `row`.
    fn related<T: AsRef<[JobId]>>(
        &mut self,
        row: u64,
        relation: fn(&Edges, &JobId) -> Option<T>,
    ) -> Result<Vec<JobId>> {
        let id = self.at(row)?.identity.id.clone();
        let own = self.surroundings.own.get_or_insert_with(|| {
            let mut edges = Edges::default();
            edges.add(&self.contents);
            edges
        });
        let lists = [&*own, &self.surroundings.others].map(|edges| relation(edges, &id));
        Ok(lists.iter().flatten().flat_map(AsRef::as_ref).cloned().collect())
    }

    fn children(&mut self, row: u64) -> Result<Vec<JobId>> {
        self.related(row, |edges, id| edges.children.get(id).cloned())
    }

    fn parent(&mut self, row: u64) -> Result<Option<JobId>> {
        Ok(self.related(row, |edges, id| edges.parents.get(id).map(|parent| [parent.clone()]))?.pop())
    }

    /// The jobs that wait for the one in `row`, and those that it waits for.
    fn neighbours(&mut self, row: u64) -> Result<(Vec<JobId>, Vec<JobId>)> {
        let (mut waiters, mut awaited) =
            (self.related(row, |edges, id| edges.dependents.get(id).cloned())?, self.children(row)?);
        waiters.extend(self.parent(row)?);
        awaited.extend_from_slice(&self.at(row)?.identity.attributes().after);
        Ok((waiters, awaited))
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
        let mut all = self.at(row)?.identity.attributes().after.iter().map(|id| (id.clone(), self.status(id)));
        Ok(all.find(|(_, status)| !matches!(status, LinkStatus::Unfinished | LinkStatus::Succeeded)))
    }

    fn unfinished(&mut self, row: u64, are_children: bool, limit: usize) -> Result<Vec<JobId>> {
        let all = if are_children { self.children(row)? } else { self.at(row)?.identity.attributes().after.clone() };
        Ok(all.into_iter().filter(|id| self.status(id) == LinkStatus::Unfinished).take(limit).collect())
    }

    fn child_count(&mut self, row: u64) -> Result<u64> {
        Ok(self.children(row)?.len() as u64)
    }

    fn cancelled_parent(&mut self, row: u64) -> Result<Option<JobId>> {
        Ok(self.parent(row)?.filter(|id| self.status(id) == LinkStatus::Cancelled))
    }

    fn is_linked(&mut self, row: u64) -> Result<bool> {
        self.neighbours(row).map(|(waiters, awaited)| !waiters.is_empty() || !awaited.is_empty())
    }

    fn needs(&mut self, rows: &[u64]) -> Result<Vec<(u64, Option<Timestamp>)>> {
        let mut needs = Vec::new();
        for &row in rows {
            let (waiters, awaited) = self.neighbours(row)?;
            let waiters = waiters.iter().filter_map(|id| self.summary(id)).filter(|job| job.state != State::Succeeded);
            needs.extend(waiters.map(|job| (row, job.prune_at)));
            needs.extend(awaited.iter().any(|id| self.status(id) == LinkStatus::Unfinished).then_some((row, None)));
        }
        Ok(needs)
    }

    fn step(&mut self, row: u64, name: &str) -> Result<(usize, Option<Json>)> {
        let steps = self.contents.steps.get(&row).map_or(&[][..], Vec::as_slice);
        Ok((steps.len(), steps.iter().find(|(saved, _)| saved == name).map(|(_, value)| value.clone())))
    }
}
