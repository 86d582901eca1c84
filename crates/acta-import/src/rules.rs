//! What the library's own operations do about imports.

use acta::Ledger;
use acta::internal::ImportRules;
use acta::ops::{Alert, QueueSummary};
use acta_core::interface::{Amendment, JobQuery, Operated};
use acta_core::{JobId, Namespace, Result};
use async_trait::async_trait;

use crate::remote::perform;
use crate::{Importer, correcting, records};

/// A handle that can correct and restart imported rows, and has the alerts of imports.
pub fn with_imports(ledger: Ledger) -> Ledger {
    ledger.with_import_rules(&Rules)
}

struct Rules;

#[async_trait]
impl ImportRules for Rules {
    async fn narrow(&self, ledger: &Ledger, import: &str, query: &mut JobQuery) -> Result<()> {
        perform(ledger).import_record(import.into()).await.map(|import| import.narrow(query))
    }

    async fn with_key(&self, ledger: &Ledger, id: &JobId, amendment: Amendment) -> Result<Amendment> {
        correcting::with_key(ledger, id, amendment).await
    }

    async fn correct(
        &self,
        ledger: &Ledger,
        queue: &Namespace,
        id: &JobId,
        given: Amendment,
    ) -> Result<Result<Operated>> {
        Importer::new(ledger, queue).correct(id, given).await
    }

    async fn reinstate(&self, ledger: &Ledger, queue: &Namespace, ids: &[&JobId]) -> Result<Vec<JobId>> {
        Importer::new(ledger, queue).reinstate(ids).await
    }

    async fn alerts(&self, ledger: &Ledger, queues: &[QueueSummary]) -> Result<Vec<Alert>> {
        records::conflicts::alerts(ledger, queues).await
    }
}
