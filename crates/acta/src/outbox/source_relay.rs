//! Relays the rows of one outbox.
//!
//! While a batch is being delivered, the relay deletes the previous batch and polls for the next. It does not modify
//! rows before delivery, so after a crash the next relay finds them in the same order. The ledger alone prevents
//! duplicates, using the delivery keys.

use std::sync::Arc;
use std::time::Duration;

use acta_core::loops::relay::{MAX_TAKEN, PATIENCE, PollOutcome, Polled, QueueBackoff, RelayLease, Row, Source};
use acta_core::{Error, Random, Result, Seeded, Span};
use tokio::sync::watch;
use tokio::time::{Instant, timeout};

use super::round::{Failed, Queues, Round, RoundResult};
use crate::ledger::Ledger;
use acta_store::host_name as host;

/// The relay's state for one outbox.
pub(super) struct SourceRelay {
    source: Arc<dyn Source>,
    ledger: Ledger,
    hold: Span,
    random: Seeded,
    /// The relay's name, as stored in the lease.
    relay: String,
    /// The cached outbox id.
    id: Option<String>,
    /// The lease, the time of its last renewal, and the time since which it has been held continuously.
    held: Option<(RelayLease, Instant, Instant)>,
    /// Whether the outbox was seen empty since the last renewal.
    is_clear: bool,
    is_standby: bool,
    /// The queues in back-off. Their times are relative to `begun`.
    failing: QueueBackoff,
    begun: Instant,
    batches: watch::Sender<Option<Error>>,
}

impl SourceRelay {
    pub(super) fn new(source: Arc<dyn Source>, ledger: &Ledger, hold: Span, mut random: Seeded) -> Self {
        let host: String = host().chars().filter(char::is_ascii).take(30).collect();
        let relay = format!("{host}:{}:{:016x}", std::process::id(), random.next_u64());
        Self {
            source,
            ledger: ledger.clone(),
            hold,
            random,
            relay,
            id: None,
            held: None,
            is_clear: false,
            is_standby: false,
            failing: QueueBackoff::default(),
            begun: Instant::now(),
            batches: watch::Sender::new(None),
        }
    }

    /// Changes with every batch. Holds the ledger's error while some queues fail and the others are served.
    pub(super) fn batches(&self) -> watch::Receiver<Option<Error>> {
        self.batches.subscribe()
    }

    /// Delivers rows until the outbox is empty or delivery is blocked.
    pub(super) async fn round(&mut self, ending: &watch::Receiver<bool>) -> Result<PollOutcome> {
        if self.is_standby && self.hold().await?.is_none() {
            return Ok(PollOutcome::Another);
        }
        let mut polled_at = Instant::now();
        let left_out = self.failing.left_out(self.begun.elapsed());
        let polled = self.source.look(MAX_TAKEN, &[], &left_out).await?;
        let unmoved = PollOutcome::Unmoved(u64::try_from(polled_at.elapsed().as_millis()).unwrap_or(u64::MAX));
        let is_empty = !polled.has_found && left_out.is_empty();
        self.is_clear |= is_empty;
        if is_empty {
            self.batches.send_replace(None);
        }
        let mut found = match (polled.has_found, polled.rows.is_empty()) {
            (false, _) if is_empty => PollOutcome::Nothing,
            (true, true) => PollOutcome::Something,
            _ => unmoved,
        };
        let is_parallel = self.ledger.store().is_parallel();
        let mut rows = Polled::default();
        if !polled.rows.is_empty() {
            let id = self.id().await?;
            match self.hold().await? {
                Some((held, ..)) => rows = Polled::of(polled.rows, &id, held, is_parallel),
                None => found = PollOutcome::Another,
            }
        }
        let (mut to_remove, mut removed) = (Vec::new(), 0);
        let mut error = None;
        while !rows.ids.is_empty() && !*ending.borrow() {
            let Some((held, _, begun)) = self.hold().await? else {
                found = PollOutcome::Another;
                break;
            };
            // Another relay may have changed the polled rows while this one had no lease.
            if polled_at < begun && polled_at.elapsed() > self.hold.to_std() / 3 {
                found = PollOutcome::Something;
                break;
            }
            let (source, id, in_flight) = (Arc::clone(&self.source), self.id().await?, rows.ids.clone());
            // Recompute for each poll: a round lasts as long as rows keep coming, but a back-off lasts only seconds.
            let left_out = self.failing.left_out(self.begun.elapsed());
            let arrived = std::mem::take(&mut to_remove);
            let prefetch = async {
                let removed = remove(&*source, &arrived).await?;
                let at = Instant::now();
                let polled = source.look(MAX_TAKEN, &in_flight, &left_out).await?;
                Ok::<_, Error>((removed, at, Polled::of(polled.rows, &id, held, is_parallel)))
            };
            let started_at = Instant::now();
            let (outcome, next) = tokio::join!(self.deliver(rows, &id), prefetch);
            to_remove = outcome.to_remove;
            error = self.update_backoff(&outcome.queues, outcome.fault, started_at.elapsed());
            let (before, at, next) = next?;
            removed += before;
            // Drop the prefetched rows if they may follow an undelivered row, or if locks prevented all deletions.
            let is_stuck = before == 0 && !arrived.is_empty();
            rows = if outcome.is_complete && !is_stuck { next } else { Polled::default() };
            polled_at = at;
        }
        removed += remove(&*self.source, &to_remove).await?;
        match error {
            Some(error) => Err(error),
            None if found == unmoved && removed > 0 => Ok(PollOutcome::Something),
            None => Ok(found),
        }
    }

    /// Updates the per-queue back-off after a delivery that lasted `duration`. Returns the error if it affects all
    /// queues.
    fn update_backoff(&mut self, queues: &Queues, fault: Option<Failed>, duration: Duration) -> Option<Error> {
        for queue in &queues.served {
            self.failing.record_success(queue);
        }
        let is_recovered = self.failing.left_out(self.begun.elapsed()).is_empty();
        self.batches.send_modify(|error| drop(error.take_if(|_| is_recovered)));
        let Failed { what, is_ledger_wide } = fault?;
        if is_ledger_wide {
            return Some(what);
        }
        self.batches.send_replace(Some(what));
        for queue in &queues.failing {
            self.failing.failed(queue, duration, self.begun.elapsed());
        }
        None
    }

    async fn id(&mut self) -> Result<String> {
        if self.id.is_none() {
            self.id = Some(self.source.id().await?);
        }
        Ok(self.id.clone().unwrap_or_default())
    }

    async fn deliver(&mut self, rows: Polled, id: &str) -> RoundResult {
        let round = Round { source: &*self.source, ledger: &self.ledger, id, until: Instant::now() + PATIENCE };
        round.run(rows, &mut self.random).await
    }

    /// Renews the lease unless two thirds of it remain. Returns `None` if another relay holds it.
    async fn hold(&mut self) -> Result<Option<(RelayLease, Instant, Instant)>> {
        if let Some(held) = self.held.filter(|(_, at, _)| at.elapsed() < self.hold.to_std() / 3) {
            return Ok(Some(held));
        }
        let at = Instant::now();
        let unbroken = self.held.filter(|(_, before, _)| at.duration_since(*before) < self.hold.to_std());
        let begun = unbroken.map_or(at, |(.., begun)| begun);
        let held = self.source.hold(&self.relay, self.hold, self.is_clear).await?;
        self.is_clear &= held.is_none();
        self.is_standby = held.is_none();
        self.held = held.map(|held| (held, at, begun));
        Ok(self.held)
    }

    /// Releases the lease, on a best-effort basis.
    pub(super) async fn end(self) {
        if self.held.is_some() {
            let released = timeout(PATIENCE, self.source.let_go(&self.relay)).await;
            if let Err(fault) = released.unwrap_or_else(|_| Err(timed_out())) {
                tracing::warn!(%fault, "cannot release the relay lease; delivery resumes when it expires");
            }
        }
    }
}

fn timed_out() -> Error {
    Error::Unavailable { place: "the outbox".into(), why: "did not respond".into() }
}

async fn remove(source: &dyn Source, to_remove: &[Row]) -> Result<u64> {
    if to_remove.is_empty() { Ok(0) } else { source.remove(to_remove).await }
}
