//! A handler's children and dependencies.

use acta_core::Json;
use acta_core::interface::{Claimant, JobBatch, LinkQuery, Relation, Spawn, Spawned};
use acta_core::model::steps::{CallId, StepName};
use acta_core::model::{ChildCounts, SPAWN_PREFIX};
use acta_core::rules::waits::{Outcomes, OutcomesNote, WaitQuestion};

use super::call::StepOptions;
use super::journal::Unsaved;
use super::polls::Branch;
use super::values::check_name;
use super::{Context, Wait, polls};
use crate::ops::JobResults;
use crate::{Job, JobError, JobSet, Prepared};

/// The children that a wait has covered, all of which have finished.
///
/// If one of them has not succeeded, the job fails instead of succeeding, unless the handler calls one of these methods.
#[derive(Debug)]
pub struct Children {
    context: Context,
    counts: ChildCounts,
    /// How an earlier run has seen them, if some had not succeeded.
    recorded: Option<Outcomes>,
}

impl Children {
    /// The number of children with each outcome.
    pub fn counts(&self) -> ChildCounts {
        self.note_look();
        self.counts
    }

    /// The children's outputs and exceptions, in spawn order.
    pub fn results(&self) -> JobResults {
        self.note_look();
        let query = LinkQuery::new(self.context.id().clone(), Relation::Children).first(Some(self.counts.total()));
        self.context.queue().ledger.jobs().related(query).read_by(&self.context, self.recorded.clone())
    }

    /// The look may be inside a step, which later runs skip. So it is saved.
    fn note_look(&self) {
        let (total, mut run) = (self.counts.total(), self.context.run());
        if self.counts.succeeded < total && run.seen_children < total {
            run.seen_children = total;
            run.unsaved.push(Unsaved::note((StepName::Seen(&total.to_string()).to_string(), Json::trusted("true"))));
        }
    }
}

/// # Workflows
impl Context {
    /// The jobs that this one ran after, with their outputs.
    pub fn dependencies(&self) -> JobResults {
        self.queue().ledger.jobs().dependencies(self.id()).read_by(self, None)
    }

    /// Returns a builder for setting the options of a child, for a [`JobSet`].
    pub fn prepare<J: Job>(&self, job: &J) -> Prepared<'_, J> {
        self.queue().ledger.prepare(job)
    }

    /// Adds up to 5,000 children, and saves their ids under `step` in the same write. A later run gets the same ids and
    /// adds nothing. Each call is a new spawn, as with [steps](Context::step).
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
        let branch = Branch::of(&detached);
        polls::operate(std::pin::pin!(self.call_spawn(step, jobs, detached, branch))).await
    }

    async fn call_spawn(&self, step: &str, jobs: JobSet, detached: bool, branch: Branch) -> Result<Spawned, JobError> {
        check_name(step)?;
        let name = self.open(CallId { is_spawn: true, name: step, number: 1 }, Some(branch)).await?;
        let mut call = name.call(StepOptions::default());
        let spawned = if let Some(saved) = Box::pin(call.replay()).await? {
            Spawned::from_step(&saved)?
        } else {
            Box::pin(call.begin()).await?;
            match self.spawn_anew(call.id(), jobs, detached).await {
                Ok(spawned) => spawned,
                Err(error) => {
                    // Unless the ledger has refused the children, it may have added them.
                    let is_in_doubt = error.is_unavailable() && !error.is_queue_full();
                    return Err(call.fail(if is_in_doubt { self.halt(error.into()) } else { error.into() }).await);
                }
            }
        };
        call.end();
        call.keep_place().await;
        let mut run = self.run();
        run.children = run.children.max(spawned.children);
        Ok(spawned)
    }

    async fn spawn_anew(&self, id: &str, mut jobs: JobSet, detached: bool) -> acta_core::Result<Spawned> {
        let (queue, step) = (self.queue(), id.strip_prefix(SPAWN_PREFIX).unwrap_or(id));
        let batch = jobs.take_batch()?;
        self.write_events_first().await?;
        self.with_retries(|| jobs.define(&queue.ledger)).await?;
        let batch = batch.unwrap_or_else(|| JobBatch::new(queue.namespace.clone(), Vec::new()));
        let mut spawn =
            Spawn::new(queue.namespace.clone(), self.id().clone(), Claimant::fence(self.fence()), step, batch);
        spawn.detached = detached;
        let spawned = self.with_retries(|| queue.store.spawn(spawn.clone())).await?;
        self.remember(id, Json::trusted(serde_json::to_string(&spawned).unwrap_or_default())).await?;
        Ok(spawned)
    }

    /// Before a wait for children. Without the note, a step after the wait would count as a look.
    pub(super) async fn note_that_looks_are_recorded(&self) -> Result<(), JobError> {
        let name = StepName::Seen("0").to_string();
        if !self.saved().await.map_err(|error| self.halt(error.into()))?.contains_key(&name) {
            self.run().unsaved.push(Unsaved::note((name, Json::trusted("true"))));
        }
        Ok(())
    }

    /// Before a step's result is saved: saves what its function has learnt of children.
    pub(super) async fn flush_looks(&self) -> acta_core::Result<()> {
        let is_look =
            |entry: &&Unsaved| matches!(StepName::parse(&entry.name), StepName::Seen(_) | StepName::Outcomes(_));
        let looks: Vec<_> = self.run().unsaved.iter().filter(is_look).cloned().collect();
        for Unsaved { name, value, .. } in looks {
            self.save(&name, value, None).await?;
            self.run().unsaved.retain(|entry| entry.name != name);
        }
        Ok(())
    }

    /// Fails a run that is about to succeed although a child has failed unseen.
    pub(super) async fn check_children(&self) -> Result<(), JobError> {
        let (children, seen) = {
            let run = self.run();
            (run.with_failed_child, run.seen_children)
        };
        let unseen =
            if seen < children { self.ask(WaitQuestion::Unseen { children, seen }).await?.unseen } else { None };
        unseen.map_or(Ok(()), |message| Err(JobError::for_good("child-failed", message)))
    }

    /// The same before a success in the caller's transaction, during which the ledger may be locked.
    #[cfg(any(feature = "rusqlite", feature = "sqlx-sqlite", feature = "sqlx-postgres", feature = "tokio-postgres"))]
    pub(crate) fn check_children_seen(&self) -> acta_core::Result<()> {
        let run = self.run();
        if run.seen_children >= run.with_failed_child {
            return Ok(());
        }
        drop(run);
        let message = "a child has not succeeded; look at the counts or the results of its wait before `complete_in`";
        self.halt(JobError::for_good("child-failed", message.into()));
        Err(acta_core::Error::conflict(message))
    }
}

impl Wait<'_> {
    /// Waits until all children spawned so far have finished. The handler then runs again, once. If they have finished
    /// already, or there are none, this returns at once.
    pub async fn wait_for_children(self) -> Result<Children, JobError> {
        let question = |call| WaitQuestion::Children { call, spawned: self.context.run().children };
        let answer = Box::pin(self.pass("children".into(), Branch::of(&self), question)).await?;
        let (counts, mut recorded) = (answer.children.unwrap_or_default(), None);
        if let Some(OutcomesNote { name, value }) = answer.outcomes {
            let saved = self.context.saved().await?.get(&name).cloned();
            recorded = saved.as_ref().map(Outcomes::from_step).transpose()?;
            self.context.run().unsaved.extend(value.map(|value| Unsaved::note((name, value))));
        }
        if counts.succeeded < counts.total() {
            let mut run = self.context.run();
            run.with_failed_child = run.with_failed_child.max(counts.total());
        }
        Ok(Children { context: self.context.clone(), counts, recorded })
    }
}
