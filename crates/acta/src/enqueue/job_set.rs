//! Jobs of several types that are added in one call.

use std::collections::BTreeMap;

use acta_core::interface::JobBatch;
use acta_core::model::JobSpec;
use acta_core::{Definition, Error, Namespace, Result};

use super::job::{Job, definition_of, namespace_of};
use super::prepare::Prepared;
use crate::ledger::Ledger;

/// Prepared jobs of one queue, for [`Ledger::enqueue_set`] or [`Context::spawn_set`](crate::Context::spawn_set).
#[must_use = "nothing is added before the set is enqueued or spawned"]
#[derive(Debug, Default)]
pub struct JobSet {
    /// Errors are deferred until the jobs are added.
    jobs: Vec<Result<(Namespace, JobSpec)>>,
    definitions: BTreeMap<&'static str, fn() -> Result<Definition>>,
}

impl JobSet {
    /// An empty set.
    pub fn new() -> Self {
        Self::default()
    }

    /// Appends a job.
    pub fn with<J: Job>(mut self, job: Prepared<'_, J>) -> Self {
        self.definitions.insert(J::NAME, definition_of::<J>);
        self.jobs.push(job.into_parts().1.and_then(|job| Ok((namespace_of::<J>()?, job))));
        self
    }

    /// Registers the jobs' definitions. An empty set has no queue, and so gives no batch.
    pub(crate) async fn into_batch(mut self, ledger: &Ledger) -> Result<Option<JobBatch>> {
        let batch = self.take_batch()?;
        self.define(ledger).await?;
        Ok(batch)
    }

    pub(crate) fn take_batch(&mut self) -> Result<Option<JobBatch>> {
        let mut batch = None;
        for (index, job) in std::mem::take(&mut self.jobs).into_iter().enumerate() {
            let (queue, job) = job.map_err(|error| error.at(index))?;
            let batch = batch.get_or_insert_with(|| JobBatch::new(queue.clone(), Vec::new()));
            if batch.namespace != queue {
                let why =
                    format!("differs from {}; use one call for each queue, and ids in `after`", batch.namespace.path());
                return Err(Error::invalid("queue", &queue.path(), why).at(index));
            }
            batch.jobs.push(job);
        }
        Ok(batch)
    }

    /// Registers the jobs' types, unless this process has done so.
    pub(crate) async fn define(&self, ledger: &Ledger) -> Result<()> {
        for (name, definition) in self.definitions.clone() {
            ledger.define_once(name, definition).await?;
        }
        Ok(())
    }
}

impl<'l, J: Job> FromIterator<Prepared<'l, J>> for JobSet {
    fn from_iter<I: IntoIterator<Item = Prepared<'l, J>>>(jobs: I) -> Self {
        jobs.into_iter().fold(Self::new(), Self::with)
    }
}
