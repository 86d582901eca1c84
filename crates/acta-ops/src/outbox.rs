//! Outboxes and their quarantine as operators see them.

use std::time::Duration;

use acta::ops::Alert;
use acta::outbox::{OutboxStats, Quarantined, Source};
use acta_core::Timestamp;
use serde::Serialize;
use utoipa::ToSchema;

#[derive(Clone, Debug, Serialize, ToSchema)]
#[serde(rename_all = "camelCase")]
pub struct OutboxStatus {
    pub source: String,
    pub pending: u64,
    /// Rows behind a deferred row of their lane.
    pub parked: u64,
    /// Rows that the ledger refused and that will be retried.
    pub deferred: u64,
    pub quarantined: u64,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub oldest: Option<Timestamp>,
    pub lag_ms: i64,
    /// The relay that has the lease on the outbox.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub relay: Option<String>,
    /// Why the outbox could not be read. The counts are then zero.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub error: Option<String>,
}

impl OutboxStatus {
    /// Reads an outbox, and waits at most three seconds for it.
    pub async fn read(name: &str, source: &dyn Source) -> Self {
        let error = match tokio::time::timeout(Duration::from_secs(3), source.standing()).await {
            Ok(Ok(stats)) => return Self::of(name, stats),
            Ok(Err(error)) => error.to_string(),
            Err(_) => "the database is not answering".into(),
        };
        Self { error: Some(error), ..Self::of(name, OutboxStats::default()) }
    }

    pub fn alerts(&self) -> Vec<Alert> {
        Alert::of_outbox(&self.source, self.error.as_deref(), self.lag_ms, self.quarantined)
    }

    pub fn of(source: &str, stats: OutboxStats) -> Self {
        let OutboxStats { pending, parked, deferred, quarantined, oldest, now, relay } = stats;
        let (lag_ms, relay) = (oldest.map_or(0, |oldest| now.since_ms(oldest).max(0)), relay.map(|(relay, _)| relay));
        Self { source: source.into(), pending, parked, deferred, quarantined, oldest, lag_ms, relay, error: None }
    }
}

#[derive(Clone, Debug, Serialize, ToSchema)]
#[serde(rename_all = "camelCase")]
pub struct QuarantinedRow {
    pub id: i64,
    pub message: String,
    pub namespace: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub name: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub lane: Option<String>,
    pub payload: String,
    pub refusals: u32,
    pub staged_at: Timestamp,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub quarantined_at: Option<Timestamp>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub reason: Option<String>,
}

impl QuarantinedRow {
    pub fn of(quarantined: &Quarantined) -> Self {
        let Quarantined { row, quarantined_at, fault } = quarantined.clone();
        let acta::outbox::Row { id, message, namespace, name, lane, payload, refusals, staged_at, .. } = row;
        Self { id, message, namespace, name, lane, payload, refusals, staged_at, quarantined_at, reason: fault }
    }
}
