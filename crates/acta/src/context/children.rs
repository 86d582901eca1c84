//! A handler's children and dependencies.

use std::sync::PoisonError;
use std::sync::atomic::Ordering;

use acta_core::store::{Claimant, JobBatch};
use acta_core::workflow::{self, ChildCounts, LinkQuery, Relation, SPAWN_PREFIX, Spawn, Spawned, WAIT_PREFIX};

use super::Context;
use crate::ops::JobResults;
use crate::{Job, JobError, JobSet, Prepared};

/// The children that a wait has covered, all of which have finished.
#[derive(Debug)]
pub struct Children {
    context: Context,
    counts: ChildCounts,
}

impl Children {
    /// How many have each outcome.
    pub fn counts(&self) -> ChildCounts {
        self.counts
    }

    /// Their outputs and exceptions, in the order in which they were spawned.
    pub fn results(&self) -> JobResults {
        let query = LinkQuery::new(self.context.id().clone(), Relation::Children).first(Some(self.counts.total()));
        self.context.queue().ledger.jobs().related(query)
    }
}

/// # Workflows
impl Context {
    /// The jobs that this one ran after, with their outputs.
    pub fn dependencies(&self) -> JobResults {
        self.queue().ledger.jobs().dependencies(self.id())
    }

    /// Returns a builder for setting the options of a child, for a [`JobSet`].
    pub fn prepare<J: Job>(&self, job: &J) -> Prepared<'_, J> {
        self.queue().ledger.prepare(job)
    }

    /// Adds up to 5,000 children, and saves their ids under `step` in the same write. A later run gets the same ids and adds
    /// nothing. For more children, spawn again under another name.
    pub fn spawn<'j, 'c, J: Job, I: IntoIterator<Item = &'j J>>(
        &'c self,
        step: &'c str,
        jobs: I,
    ) -> impl Future<Output = Result<Spawned, JobError>> + Send + use<'c, J, I> {
        self.spawn_set(step, jobs.into_iter().map(|job| self.prepare(job)).collect())
    }

    /// Like [`Context::spawn`], for children that have options or differ in type.
    pub async fn spawn_set(&self, step: &str, jobs: JobSet) -> Result<Spawned, JobError> {
        self.add_children(step, jobs, false).await
    }

    /// Like [`Context::spawn_set`], for jobs that are not awaited and not cancelled with this one. They keep their own lanes.
    pub async fn spawn_detached(&self, step: &str, jobs: JobSet) -> Result<Spawned, JobError> {
        self.add_children(step, jobs, true).await
    }

    async fn add_children(&self, step: &str, jobs: JobSet, detached: bool) -> Result<Spawned, JobError> {
        let (name, queue) = (format!("{SPAWN_PREFIX}{step}"), self.queue());
        self.note_passed(&name);
        if let Some(saved) = self.kept(&name).await? {
            return Ok(Spawned::from_step(&saved)?);
        }
        let batch = jobs.into_batch(&queue.ledger).await?;
        let batch = batch.unwrap_or_else(|| JobBatch::new(queue.namespace.clone(), Vec::new()));
        let mut spawn =
            Spawn::new(queue.namespace.clone(), self.id().clone(), Claimant::fence(self.fence()), step, batch);
        spawn.detached = detached;
        let spawned = self.with_retries(|| queue.store.spawn(spawn.clone())).await?;
        self.remember(&name, acta_core::Json::trusted(serde_json::to_string(&spawned)?));
        Ok(spawned)
    }

    /// Waits durably until all children spawned so far have finished, freeing the worker slot. The handler then runs again,
    /// once. If they have finished already, or there are none, this returns at once.
    ///
    /// Waits are identified by their order, like those for signals.
    pub async fn wait_for_children(&self) -> Result<Children, JobError> {
        let number = self.inner.child_waits.fetch_add(1, Ordering::SeqCst) + 1;
        let covered: u64 = self.keep(&format!("{WAIT_PREFIX}{number}"), async || self.spawned_so_far()).await?;
        let mut counts = ChildCounts::default();
        if covered > 0 {
            counts = self.with_retries(|| self.queue().store.child_counts(self.id().clone(), Some(covered))).await?;
        }
        if counts.unfinished > 0 {
            return Err(JobError::wait(workflow::wait_for_children()));
        }
        Ok(Children { context: self.clone(), counts })
    }

    fn spawned_so_far(&self) -> Result<u64, JobError> {
        let Some(steps) = self.inner.kept.get() else { return Ok(0) };
        let steps = steps.lock().unwrap_or_else(PoisonError::into_inner);
        let mut spawns = steps.iter().filter(|(name, _)| name.starts_with(SPAWN_PREFIX));
        spawns.try_fold(0, |most, (_, value)| Ok(Spawned::from_step(value)?.children.max(most)))
    }
}
