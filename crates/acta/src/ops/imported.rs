//! What the library does about imported jobs. The rules of imports are in a crate above it.

use std::collections::HashSet;

use acta_core::interface::{Amendment, JobQuery, Operated, RecordKind};
use acta_core::{Error, JobId, Json, Namespace, Result};
use async_trait::async_trait;
use serde_json::{Value, json};

use super::{Alert, Queue, QueueSummary};
use crate::Ledger;
use crate::records::{Records, Stored};

/// The parts of the library's operations that depend on an import.
#[async_trait]
pub trait ImportRules: Send + Sync {
    /// Narrows a query to the indexed fields that all jobs of this import share.
    async fn narrow(&self, ledger: &Ledger, import: &str, query: &mut JobQuery) -> Result<()>;

    /// Adds the key that the amendment's payload gives the job.
    async fn with_key(&self, ledger: &Ledger, id: &JobId, amendment: Amendment) -> Result<Amendment>;

    /// Applies an amendment that has a payload.
    async fn correct(
        &self,
        ledger: &Ledger,
        queue: &Namespace,
        id: &JobId,
        given: Amendment,
    ) -> Result<Result<Operated>>;

    /// Makes those of these jobs restartable that were cancelled with their import, and whose keys are still free.
    /// Returns their ids.
    async fn reinstate(&self, ledger: &Ledger, queue: &Namespace, ids: &[&JobId]) -> Result<Vec<JobId>>;

    /// The alerts about the imports of these queues.
    async fn alerts(&self, ledger: &Ledger, queues: &[QueueSummary]) -> Result<Vec<Alert>>;
}

/// The rules of an application's handle. They refuse whatever could make a later file book a row twice.
pub(crate) struct WithoutImports;

fn needs_orchestrator(id: &JobId, action: &str) -> Error {
    Error::conflict(format!("{id} is a row of an imported file; {action} it with `orchestrator jobs` or over HTTP"))
}

#[async_trait]
impl ImportRules for WithoutImports {
    async fn narrow(&self, _: &Ledger, _: &str, _: &mut JobQuery) -> Result<()> {
        Ok(())
    }

    async fn with_key(&self, _: &Ledger, _: &JobId, amendment: Amendment) -> Result<Amendment> {
        Ok(amendment)
    }

    async fn correct(
        &self,
        ledger: &Ledger,
        queue: &Namespace,
        id: &JobId,
        given: Amendment,
    ) -> Result<Result<Operated>> {
        let jobs = ledger.jobs().by_ids(&[id], false).await?;
        if jobs.values().any(|job| job.job.identity.attributes.import().is_some()) {
            return Ok(Err(needs_orchestrator(id, "correct")));
        }
        ledger.jobs().amend_one(queue, id, given).await
    }

    async fn reinstate(&self, ledger: &Ledger, _: &Namespace, ids: &[&JobId]) -> Result<Vec<JobId>> {
        let jobs = ledger.jobs().by_ids(ids, false).await?;
        let withdrawn = jobs.values().find(|job| job.job.detail.is_withdrawn());
        withdrawn.map_or(Ok(Vec::new()), |job| Err(needs_orchestrator(job.id(), "restart")))
    }

    async fn alerts(&self, _: &Ledger, _: &[QueueSummary]) -> Result<Vec<Alert>> {
        Ok(Vec::new())
    }
}

/// Every handle must remove what imports have stored about a queue or a job, whatever its rules.
impl Queue {
    pub(super) async fn forget_imports(&self) -> Result<()> {
        let [imports, mappings, notes] =
            [RecordKind::Import, RecordKind::Mapping, RecordKind::Conflicts].map(Records::<Json>::of);
        let is_own = |stored: &Stored<Json>| {
            serde_json::from_str::<Value>(stored.value.as_str())
                .is_ok_and(|import| import["queue"] == json!(self.namespace))
        };
        for stored in imports.all(&self.ledger, "").await?.into_iter().filter(is_own) {
            imports.remove(&self.ledger, &stored.key, stored.version).await?;
        }
        for part in ["open", "rows", "ties", "moved", "prints"] {
            for stored in notes.all(&self.ledger, &format!("{part} {} ", self.namespace)).await? {
                notes.remove(&self.ledger, &stored.key, stored.version).await?;
            }
        }
        if let Some(stored) = mappings.get(&self.ledger, &self.namespace.path()).await? {
            mappings.remove(&self.ledger, &stored.key, stored.version).await?;
        }
        Ok(())
    }

    /// Removes the keys and the values of these jobs from the conflicts that quote them.
    pub(super) async fn erase_quotes(&self, ids: &HashSet<&JobId>) -> Result<()> {
        const PAGES: Records<Vec<Value>> = Records::of(RecordKind::Conflicts);
        let is_erased = |conflict: &&mut Value| {
            conflict["job"].as_str().is_some_and(|id| JobId::new(id).is_ok_and(|id| ids.contains(&id)))
        };
        let mut pages = PAGES.all(&self.ledger, &format!("rows {} ", self.namespace)).await?;
        while let Some(Stored { key, value: mut page, version, expires_at }) = pages.pop() {
            let mut has_changed = false;
            for conflict in page.iter_mut().filter(is_erased) {
                (conflict["key"], conflict["job"], conflict["differences"]) = (Value::Null, Value::Null, json!([]));
                (conflict["reason"], has_changed) = ("its job was erased".into(), true);
            }
            if has_changed && !PAGES.put(&self.ledger, &key, Some(version), &page, expires_at).await? {
                pages.extend(PAGES.get(&self.ledger, &key).await?);
            }
        }
        Ok(())
    }
}
