//! The job name of imported rows that have none. Workers claim by name, and a sheet rarely has one.

use std::collections::BTreeSet;

use acta_core::interface::{JobQuery, RecordKind};
use acta_core::value::sha256;
use acta_core::{Name, Namespace, Result};

use super::{IMPORTS, KEPT_MS};
use crate::access::grants::Right;
use crate::ops::{BATCH, CallerOps, Queue};
use crate::records::Records;

/// The jobdefs that workers have started with, by queue and name. A robot may be switched off when a file arrives.
/// The value is the jobdef's current name, which differs from that in the key once it was renamed.
const JOBDEFS: Records<Name> = Records::of(RecordKind::Request);
/// The name that each jobdef file had when a worker last started with it, by queue and file.
const FILES: Records<Name> = Records::of(RecordKind::Request);

impl Queue {
    fn jobdef_key(&self, name: &str) -> String {
        format!("jobdef {} {name}", self.namespace)
    }

    pub(in crate::ops) async fn note_jobdef(&self, name: &Name) -> Result<()> {
        self.keep_name(&JOBDEFS, &self.jobdef_key(name.as_str()), name).await
    }

    async fn keep_name(&self, records: &Records<Name>, key: &str, name: &Name) -> Result<()> {
        let (stored, now) = (records.get(&self.ledger, key).await?, self.ledger.clock().now());
        if stored.as_ref().is_none_or(|stored| stored.value != *name || stored.expires_at < now.plus_ms(KEPT_MS / 2)) {
            records.put(&self.ledger, key, stored.map(|stored| stored.version), name, now.plus_ms(KEPT_MS)).await?;
        }
        Ok(())
    }

    /// Records that a worker starts with the jobdef `name` from `file`, which identifies it across machines. If the file
    /// had another name before, imports no longer count that one.
    #[doc(hidden)]
    pub async fn note_jobdef_file(&self, name: &Name, file: &str) -> Result<()> {
        self.ledger.perform().note_jobdef_file(self.namespace.clone(), name.clone(), sha256(file)).await
    }

    /// The names that the queue's workers run, or have run lately.
    async fn served_names(&self) -> Result<BTreeSet<Name>> {
        let noted = JOBDEFS.first(&self.ledger, &self.jobdef_key(""), BATCH).await?;
        let mut bound = self.config().await?.jobdefs;
        bound.retain(|name, _| noted.iter().all(|stored| stored.key != self.jobdef_key(name.as_str())));
        let noted = noted.into_iter().map(|stored| stored.value);
        Ok(noted.chain(bound.into_keys()).chain(self.names_of_workers().await?).collect())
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
        warnings.push(format!(
            "the queue's workers skip items without a job name; they run {names}. To have one of them run these items, \
             use `orchestrator queues set {} --job-name NAME`, and start its worker again",
            self.namespace.path()
        ));
        Ok(None)
    }

    /// Whether an import has left jobs without a name that are meant for the jobdef `name`, because it is the queue's
    /// default or its only jobdef.
    #[doc(hidden)]
    pub async fn has_unnamed_rows(&self, name: &Name) -> Result<bool> {
        self.ledger.perform().has_unnamed_rows(self.namespace.clone(), name.clone()).await
    }
}

impl CallerOps<'_> {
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

    pub(crate) async fn note_jobdef_file(&self, namespace: Namespace, name: Name, digest: String) -> Result<()> {
        let queue = self.queue(Right::Consume, &namespace)?;
        let key = format!("jobdef-file {namespace} {}", Name::new("digest", &digest)?);
        if let Some(old) = FILES.get(&self.ledger, &key).await?.filter(|old| old.value != name) {
            let noted = JOBDEFS.first(&self.ledger, &queue.jobdef_key(""), BATCH).await?;
            let earlier = noted.into_iter().filter(|stored| stored.value == old.value).map(|stored| stored.key);
            for key in earlier.chain([queue.jobdef_key(old.value.as_str())]) {
                queue.keep_name(&JOBDEFS, &key, &name).await?;
            }
        }
        queue.keep_name(&FILES, &key, &name).await
    }
}
