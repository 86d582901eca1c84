//! The quarantined rows of outboxes that only private servers relay. Those record the counts in the ledger.

use acta_core::Result;
use acta_core::interface::RecordKind;
use acta_core::value::sha256;

use super::Alert;
use crate::Ledger;
use crate::records::Records;

/// An outbox's name, and its count.
const COUNTS: Records<(String, u64)> = Records::of(RecordKind::Outbox);
const PREFIX: &str = "quarantined:";
const REMEDY: &str = "Give its address to `orchestrator outbox quarantine list --source`.";
/// How long a count outlasts its last relay.
const KEPT_MS: i64 = 7 * 24 * 3_600_000;

#[cfg_attr(not(all(feature = "sqlite", feature = "file", feature = "postgres")), allow(dead_code))]
pub(crate) async fn record(ledger: &Ledger, outbox: &str, count: u64) -> Result<()> {
    let key = format!("{PREFIX}{}", sha256(outbox));
    let read = COUNTS.get(ledger, &key).await?.map(|stored| stored.version);
    let until = ledger.clock().now().plus_ms(KEPT_MS);
    match read {
        _ if count > 0 => COUNTS.put(ledger, &key, read, &(outbox.to_owned(), count), until).await.map(drop),
        Some(read) => COUNTS.remove(ledger, &key, read).await.map(drop),
        None => Ok(()),
    }
}

pub(super) async fn alerts(ledger: &Ledger) -> Result<Vec<Alert>> {
    let counts = COUNTS.all(ledger, PREFIX).await?.into_iter().map(|stored| stored.value);
    let alerts = counts.flat_map(|(outbox, count)| Alert::of_outbox(&outbox, None, 0, count));
    let with_remedy = |alert: Alert| Alert { detail: format!("{} {REMEDY}", alert.detail), ..alert };
    Ok(alerts.map(with_remedy).collect())
}
