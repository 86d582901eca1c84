//! The job name of imported rows that have none. Workers claim by name, and a sheet rarely has one.

use std::collections::BTreeSet;

use acta_core::internal::if_supported;
use acta_core::store::{JobQuery, RecordKind};
use acta_core::{Name, Namespace, Result};

use super::{IMPORTS, KEPT_MS};
use crate::internal::grants::Right;
use crate::internal::records::Records;
use crate::ops::{BATCH, Queue, Session};

/// The jobdefs that workers have started with, by queue and name. A robot may be switched off when a file arrives.
const JOBDEFS: Records<Name> = Records::of(RecordKind::Request);

impl Queue {
    fn jobdef_key(&self, name: &str) -> String {
        format!("jobdef {} {name}", self.namespace)
    }

    pub(in crate::ops) async fn note_jobdef(&self, name: &Name) -> Result<()> {
        let key = self.jobdef_key(name.as_str());
        let (stored, now) = (JOBDEFS.get(&self.ledger, &key).await?, self.ledger.clock().now());
        if stored.as_ref().is_none_or(|stored| stored.expires_at < now.plus_ms(KEPT_MS / 2)) {
            JOBDEFS.put(&self.ledger, &key, stored.map(|stored| stored.version), name, now.plus_ms(KEPT_MS)).await?;
        }
        Ok(())
    }

    /// The names that the queue's workers run, or have run lately.
    async fn served_names(&self) -> Result<BTreeSet<Name>> {
        let noted =
            JOBDEFS.first(&self.ledger, &self.jobdef_key(""), BATCH).await?.into_iter().map(|stored| stored.value);
        Ok(noted.chain(self.config().await?.jobdefs.into_keys()).chain(self.names_of_workers().await?).collect())
    }

    /// The queue's default name, or the only one that its workers run. If they run several, it adds a warning.
    pub(in crate::ops) async fn name_for_rows(&self, warnings: &mut Vec<String>) -> Result<Option<Name>> {
        if let Some(name) = self.config().await?.job_name {
            return Ok(Some(name));
        }
        let mut names = self.served_names().await?;
        if names.len() <= 1 {
            return Ok(names.pop_first());
        }
        let names = names.iter().map(Name::as_str).collect::<Vec<_>>().join(", ");
        warnings.push(format!("the queue's workers skip items without a job name; they run {names}"));
        Ok(None)
    }

    /// Whether an import that found no worker has left rows without a name, which only this jobdef can be meant for.
    #[doc(hidden)]
    pub async fn has_unnamed_rows(&self, name: &Name) -> Result<bool> {
        self.ledger
            .unless_unknown_call(self.ledger.perform().has_unnamed_rows(self.namespace.clone(), name.clone()).await)
    }
}

impl Session<'_> {
    pub(crate) async fn has_unnamed_rows(&self, namespace: Namespace, name: Name) -> Result<bool> {
        let queue = self.queue(Right::Consume, &namespace)?;
        let latest = if_supported(IMPORTS.last(&self.ledger, None, BATCH).await)?;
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
            job.job.identity.name.is_none()
                && job.job.identity.attributes().import().is_none()
                && !job.state().is_final()
        });
        Ok(!has_others && queue.served_names().await?.iter().all(|served| *served == name))
    }
}
