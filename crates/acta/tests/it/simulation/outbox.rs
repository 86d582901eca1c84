//! An application's outbox table. The real ones use their database's clock, which cannot be simulated.

use std::sync::{Arc, Mutex};

use acta_core::loops::relay::{
    DiscardAudit, Discarded, OutboxStats, PollResult, QuarantineFilter, Quarantined, Reason, RelayLease, Requeue, Row,
    Source,
};
use acta_core::{Clock as _, ManualClock, Result, Span};
use acta_testkit::Fixture;

#[derive(Debug)]
pub(super) struct Outbox {
    pub(super) clock: Arc<ManualClock>,
    pub(super) rows: Mutex<Vec<Row>>,
}

impl Outbox {
    pub(super) fn stage(&self, number: u64, (queue, name): (&str, &str), lane: Option<String>, payload: String) {
        self.rows.lock().unwrap().push(Row {
            id: number.cast_signed(),
            message: format!("m{number}"),
            namespace: queue.into(),
            name: Some(name.into()),
            payload,
            lane,
            dedup_key: None,
            options: None,
            refusals: 0,
            staged_at: self.clock.now(),
            requeued_at: None,
            has_behind: false,
        });
    }
}

#[async_trait::async_trait]
impl Source for Outbox {
    async fn id(&self) -> Result<String> {
        Ok("shop".into())
    }

    /// Every relay gets the lease, because their overlap must be safe.
    async fn hold(&self, _: &str, _: Span, _: bool) -> Result<Option<RelayLease>> {
        Ok(Some(RelayLease { since: Fixture::at(0), now: self.clock.now() }))
    }

    async fn let_go(&self, _: &str) -> Result<()> {
        Ok(())
    }

    async fn look(&self, limit: usize, in_flight: &[i64], skipped: &[String]) -> Result<PollResult> {
        let mut rows = self.rows.lock().unwrap().clone();
        rows.retain(|row| !in_flight.contains(&row.id) && !skipped.contains(&row.namespace));
        rows.truncate(limit);
        Ok(PollResult { has_found: !rows.is_empty(), rows })
    }

    async fn remove(&self, rows: &[Row]) -> Result<u64> {
        Ok(self.rows.lock().unwrap().extract_if(.., |row| rows.contains(row)).count() as u64)
    }

    async fn defer(&self, row: &Row, _: &[i64], _: Span, error: &str) -> Result<()> {
        panic!("the valid {row:?} was refused: {error}")
    }

    async fn quarantine(&self, row: &Row, reason: &Reason) -> Result<()> {
        panic!("the valid {row:?} was quarantined: {reason:?}")
    }

    /// Its rows have no deduplication keys.
    async fn waiting_keys(&self) -> Result<Vec<(String, String, i64)>> {
        Ok(Vec::new())
    }

    async fn quarantined_with(&self, _: &[&str]) -> Result<Vec<(String, String, i64)>> {
        Ok(Vec::new())
    }

    async fn postpone(&self, _: &[i64], _: Span) -> Result<()> {
        unreachable!("only a row with a key is postponed")
    }

    async fn correct(&self, _: &Row, _: &acta_core::Json) -> Result<bool> {
        unreachable!()
    }

    async fn standing(&self) -> Result<OutboxStats> {
        unreachable!("only an operator calls this and the following")
    }

    async fn quarantined(&self, _: &QuarantineFilter) -> Result<Vec<Quarantined>> {
        unreachable!()
    }

    async fn requeue(&self, _: &[Requeue]) -> Result<u64> {
        unreachable!()
    }

    async fn keep(&self, _: &[i64], _: &DiscardAudit) -> Result<()> {
        unreachable!()
    }

    async fn discard(&self, _: &[i64]) -> Result<u64> {
        unreachable!()
    }

    async fn discarded(&self, _: &QuarantineFilter) -> Result<Vec<Discarded>> {
        unreachable!()
    }
}
