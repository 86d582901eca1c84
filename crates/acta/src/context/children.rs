//! A handler's children and dependencies.

use acta_core::store::{Claimant, JobBatch};
use acta_core::workflow::{ChildCounts, LinkQuery, Relation, SPAWN_PREFIX, Spawn, Spawned, WAIT_PREFIX};

use super::waits::Pending;
use super::{Context, Wait};
use crate::ops::JobResults;
use crate::{Job, JobError, JobSet, Prepared};

/// The children that a wait has covered, all of which have finished.
#[derive(Debug)]
pub struct Children {
    context: Context,
    counts: ChildCounts,
}

impl Children {
    /// The number of children with each outcome.
    pub fn counts(&self) -> ChildCounts {
        self.counts
    }

    /// The children's outputs and exceptions, in spawn order.
    pub fn results(&self) -> JobResults {
        let query = LinkQuery::new(self.context.id().clone(), Relation::Children).first(Some(self.counts.total()));
        self.context.queue().ledger.jobs().related(query).read_by(&self.context)
    }
}

/// # Workflows
impl Context {
    /// The jobs that this one ran after, with their outputs.
    pub fn dependencies(&self) -> JobResults {
        self.queue().ledger.jobs().dependencies(self.id()).read_by(self)
    }

    /// Returns a builder for setting the options of a child, for a [`JobSet`].
    pub fn prepare<J: Job>(&self, job: &J) -> Prepared<'_, J> {
        self.queue().ledger.prepare(job)
    }

    /// Adds up to 5,000 children, and saves their ids under `step` in the same write. A later run gets the same ids and
    /// adds nothing. For more children, spawn again under another name.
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

    /// Like [`Context::spawn_set`], but the jobs keep their own lanes and are not awaited or cancelled with this one.
    pub async fn spawn_detached(&self, step: &str, jobs: JobSet) -> Result<Spawned, JobError> {
        self.add_children(step, jobs, true).await
    }

    async fn add_children(&self, step: &str, jobs: JobSet, detached: bool) -> Result<Spawned, JobError> {
        let (name, _busy) = (format!("{SPAWN_PREFIX}{step}"), self.operation());
        let spawned = match self.kept(&name).await? {
            Some(saved) => Spawned::from_step(&saved)?,
            None => self.spawn_anew(&name, step, jobs, detached).await?,
        };
        self.pass(&name);
        let mut trail = self.trail();
        trail.children = trail.children.max(spawned.children);
        Ok(spawned)
    }

    async fn spawn_anew(&self, name: &str, step: &str, jobs: JobSet, detached: bool) -> Result<Spawned, JobError> {
        let queue = self.queue();
        self.begin(name).await?;
        let batch = jobs.into_batch(&queue.ledger).await?;
        let batch = batch.unwrap_or_else(|| JobBatch::new(queue.namespace.clone(), Vec::new()));
        let mut spawn =
            Spawn::new(queue.namespace.clone(), self.id().clone(), Claimant::fence(self.fence()), step, batch);
        spawn.detached = detached;
        let spawned = self.with_retries(|| queue.store.spawn(spawn.clone())).await?;
        self.remember(name, acta_core::Json::trusted(serde_json::to_string(&spawned)?)).await.map(|()| spawned)
    }

    /// [`Wait::wait_for_children`] without a name.
    pub async fn wait_for_children(&self) -> Result<Children, JobError> {
        self.unnamed().wait_for_children().await
    }

    async fn spawned_so_far(&self) -> Result<u64, JobError> {
        let steps = self.saved().await?;
        let mut spawns = steps.iter().filter(|(name, _)| name.starts_with(SPAWN_PREFIX));
        spawns.try_fold(0, |most, (_, value)| Ok(Spawned::from_step(value)?.children.max(most)))
    }
}

impl Wait<'_> {
    /// Waits until all children spawned so far have finished. The handler then runs again, once. If they have finished
    /// already, or there are none, this returns at once.
    pub async fn wait_for_children(self) -> Result<Children, JobError> {
        let (context, _busy) = (self.context, self.context.operation());
        let _open = self.open("children")?;
        let numbered = || format!("{WAIT_PREFIX}{}", context.trail().count(WAIT_PREFIX.into()));
        let step = self.note("children")?.unwrap_or_else(numbered);
        let so_far = if context.kept(&step).await?.is_some() { 0 } else { context.spawned_so_far().await? };
        // A changed handler may now have another spawn before this wait.
        let covered = context.keep(&step, so_far).await?.max(context.trail().children);
        let mut counts = ChildCounts::default();
        if covered > 0 {
            let store = &context.queue().store;
            counts = context.with_retries(|| store.child_counts(context.id().clone(), Some(covered))).await?;
        }
        if counts.unfinished > 0 {
            return Err(context.leave(Pending::Children).await);
        }
        Ok(Children { context: context.clone(), counts })
    }
}
