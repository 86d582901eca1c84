//! A handler's children and dependencies.

use acta_core::internal::WaitQuestion;
use acta_core::store::{Claimant, JobBatch};
use acta_core::workflow::{ChildCounts, LinkQuery, Relation, SPAWN_PREFIX, Spawn, Spawned};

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
        let spawned = match self.reach(&name).await? {
            Some(saved) => Spawned::from_step(&saved)?,
            None => self.spawn_anew(&name, step, jobs, detached).await?,
        };
        self.pass(&name)?;
        let mut run = self.run();
        run.children = run.children.max(spawned.children);
        Ok(spawned)
    }

    async fn spawn_anew(&self, name: &str, step: &str, mut jobs: JobSet, detached: bool) -> Result<Spawned, JobError> {
        let queue = self.queue();
        self.begin(name).await?;
        let batch = jobs.take_batch()?;
        self.with_retries(|| jobs.define(&queue.ledger)).await?;
        let batch = batch.unwrap_or_else(|| JobBatch::new(queue.namespace.clone(), Vec::new()));
        let mut spawn =
            Spawn::new(queue.namespace.clone(), self.id().clone(), Claimant::fence(self.fence()), step, batch);
        spawn.detached = detached;
        let spawned = self.with_retries(|| queue.store.spawn(spawn.clone())).await?;
        self.remember(name, acta_core::Json::trusted(serde_json::to_string(&spawned)?)).await?;
        Ok(spawned)
    }

    /// [`Wait::wait_for_children`] without a name.
    #[deprecated(note = "give the wait a name with `Context::named`")]
    pub async fn wait_for_children(&self) -> Result<Children, JobError> {
        self.unnamed().wait_for_children().await
    }
}

impl Wait<'_> {
    /// Waits until all children spawned so far have finished. The handler then runs again, once. If they have finished
    /// already, or there are none, this returns at once.
    pub async fn wait_for_children(self) -> Result<Children, JobError> {
        let question = |call| WaitQuestion::Children { call, spawned: self.context.run().children };
        let counts = Box::pin(self.pass("children".into(), question)).await?.children.unwrap_or_default();
        Ok(Children { context: self.context.clone(), counts })
    }
}
