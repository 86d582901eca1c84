//! The id by which a client notices that its ledger was replaced. A backup or a copy keeps it.

use acta_core::interface::RecordKind;
use acta_core::{Result, Timestamp};

use crate::Ledger;
use crate::records::Records;

const IDENTITY: Records<String> = Records::of(RecordKind::Identity);

/// The ledger's id. The first call gives it one.
pub async fn ledger_id(ledger: &Ledger) -> Result<String> {
    loop {
        if let Some(stored) = IDENTITY.get(ledger, "").await? {
            return Ok(stored.value);
        }
        let id = crate::internal::random_hex::<16>()?;
        if IDENTITY.put(ledger, "", None, &id, Timestamp::MAX).await? {
            return Ok(id);
        }
    }
}
