//! The job name of imported rows that have none. Workers claim by name, and a sheet rarely has one.

use acta::internal::grants::Right;
use acta::ops::BATCH;
use acta_core::interface::JobQuery;
use acta_core::{Name, Namespace, Result};

use super::IMPORTS;
use crate::remote::perform;
use crate::{ImportOps, Importer};

impl Importer {
    /// The queue's default name, or the only one that its workers run. If they run several, it adds a warning.
    pub(crate) async fn name_for_rows(&self, warnings: &mut Vec<String>) -> Result<Option<Name>> {
        if let Some(name) = self.config().await?.job_name {
            return Ok(Some(name));
        }
        let mut names = self.served_names().await?;
        if names.len() <= 1 {
            return Ok(names.pop_first());
        }
        let names = names.iter().map(Name::as_str).collect::<Vec<_>>().join(", ");
        warnings.push(format!(
            "the queue's workers skip items without a job name; they run {names}. To have one of them run these items, \
             use `orchestrator queues set {} --job-name NAME`, and start its worker again",
            self.namespace.path()
        ));
        Ok(None)
    }

    /// Whether an import has left jobs without a name that are meant for the jobdef `name`, because it is the queue's
    /// default or its only jobdef.
    pub async fn has_unnamed_rows(&self, name: &Name) -> Result<bool> {
        perform(&self.ledger).has_unnamed_rows(self.namespace.clone(), name.clone()).await
    }
}

impl ImportOps<'_> {
    pub(crate) async fn has_unnamed_rows(&self, namespace: Namespace, name: Name) -> Result<bool> {
        let queue = self.queue(Right::Consume, &namespace)?;
        let latest = IMPORTS.last(&self.ledger, None, BATCH).await?;
        // A failed row runs again once it is corrected.
        let has_rows = latest.iter().map(|stored| &stored.value).any(|import| {
            import.queue == namespace
                && import.has_unnamed
                && (import.finished_at.is_none() || import.counts.failed > 0)
        });
        if !has_rows || !queue.exists().await? {
            return Ok(false);
        }
        // Other jobs without a name show that the queue also has a robot which claims any name.
        let recent =
            self.ledger.jobs().list(JobQuery::new().queue(&namespace).without_payloads().limit(BATCH)).await?.jobs;
        let has_others = recent.iter().any(|job| {
            job.job.identity.name.is_none() && job.job.identity.attributes.import().is_none() && !job.state().is_final()
        });
        let is_default = queue.config().await?.job_name.as_ref() == Some(&name);
        Ok(is_default || (!has_others && queue.served_names().await?.iter().all(|served| *served == name)))
    }
}
