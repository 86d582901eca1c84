//! Who did what and why, for actions that appear in no job's history.

use acta::Ledger;
use acta_core::store::Record;
use acta_core::{Error, Label, Result, Timestamp};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

const KIND: &str = "audit";
const KEPT_MS: i64 = 90 * 86_400_000;
const MAX_REASON: usize = 4_096;

/// The author of an operator action.
#[derive(Clone, Debug, Default)]
pub struct Author {
    pub actor: Option<Label>,
    pub reason: Option<String>,
}

#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "camelCase")]
pub struct AuditEntry {
    pub at: Timestamp,
    pub action: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub actor: Option<Label>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub reason: Option<String>,
}

impl Author {
    pub fn new(actor: Option<&str>, reason: Option<String>) -> Result<Self> {
        if let Some(reason) = reason.as_ref().filter(|reason| reason.len() > MAX_REASON || reason.contains('\0')) {
            return Err(Error::invalid("reason", reason, format!("must be at most {MAX_REASON} bytes, without NUL")));
        }
        let actor = actor.filter(|actor| !actor.is_empty()).map(|actor| Label::new("actor", actor)).transpose()?;
        Ok(Self { actor, reason })
    }

    /// Records an action that has taken effect. A failure is only logged, so that the caller does not repeat it.
    pub async fn record(&self, ledger: &Ledger, action: String) {
        let entry =
            AuditEntry { at: ledger.clock().now(), action, actor: self.actor.clone(), reason: self.reason.clone() };
        let write = async {
            let record = Record::new(KIND, &format!("{}-{}", entry.at, crate::random_hex::<4>()?), &entry)?;
            ledger.store().swap_record(None, record.expiring(entry.at.plus_ms(KEPT_MS))).await
        };
        if let Err(error) = write.await {
            tracing::warn!(%error, ?entry, "could not record an operator action");
        }
    }
}

/// The latest 1,000 entries, newest first.
pub async fn list(ledger: &Ledger) -> Result<Vec<AuditEntry>> {
    ledger.store().records(KIND.into(), None).await?.iter().rev().take(1_000).map(Record::decode).collect()
}

/// Whether any entry's action starts with `prefix`.
pub(crate) async fn has_action(ledger: &Ledger, prefix: &str) -> Result<bool> {
    let records = ledger.store().records(KIND.into(), None).await?;
    Ok(records.iter().flat_map(Record::decode::<AuditEntry>).any(|entry| entry.action.starts_with(prefix)))
}
