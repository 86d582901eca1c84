//! Delivers the rows of one poll to the ledger.

use std::collections::HashMap;
use std::future::Future;
use std::time::Duration;

use acta_core::interface::{Amendment, Amendments, Delivered};
use acta_core::loops::relay::{
    Cut, Deliverable, Delivery, DiscardAudit, Polled, Reason, RejectionAction, Row, Source, after_refusal, cut,
    take_followers,
};
use acta_core::{Error, Random, Result, Seeded, Span};
use acta_store::failpoint::failpoint;
use futures_util::future::join_all;
use tokio::time::{Instant, timeout_at};

use super::closing::{Closed, Closing};
use crate::Ledger;

/// How long a row waits before it looks again for an earlier row with its key.
const KEY_DELAY: Span = Span::of(Duration::from_secs(2));

/// The context of one delivery round.
#[derive(Clone, Copy)]
pub(super) struct Round<'l> {
    pub(super) source: &'l dyn Source,
    pub(super) ledger: &'l Ledger,
    /// The outbox id.
    pub(super) id: &'l str,
    /// The deadline for ledger calls.
    pub(super) until: Instant,
}

/// The result of a delivery round.
pub(super) struct RoundResult {
    /// Delivered rows, to be deleted from the outbox.
    pub(super) to_remove: Vec<Row>,
    /// Whether every row was delivered, so that the prefetched rows may follow.
    pub(super) is_complete: bool,
    pub(super) queues: Queues,
    pub(super) fault: Option<Failed>,
}

/// Queues by delivery result, identified by the `namespace` text of their rows.
#[derive(Default)]
pub(super) struct Queues {
    /// Queues whose ledger calls succeeded.
    pub(super) served: Vec<String>,
    /// Queues whose ledger calls failed.
    pub(super) failing: Vec<String>,
}

impl RoundResult {
    fn empty() -> Self {
        Self { to_remove: Vec::new(), is_complete: true, queues: Queues::default(), fault: None }
    }

    fn add(&mut self, other: Self) {
        self.to_remove.extend(other.to_remove);
        self.is_complete &= other.is_complete;
        self.queues.served.extend(other.queues.served);
        self.queues.failing.extend(other.queues.failing);
        self.fault = match (self.fault.take(), other.fault) {
            (Some(Failed { what, is_ledger_wide }), Some(later)) => {
                Some(Failed { what, is_ledger_wide: is_ledger_wide | later.is_ledger_wide })
            }
            (one, other) => one.or(other),
        };
    }

    /// Records an error. A timeout at `until` is not treated as an outage, because it may affect only one queue.
    fn failed(&mut self, done: Result<()>, until: Instant) {
        if let Err(what) = done {
            let is_unreachable = what.is_unavailable() && !what.is_busy() && Instant::now() < until;
            let is_ledger_wide = is_unreachable || what.is_closed() || what.is_not_admitted();
            self.add(Self { fault: Some(Failed { what, is_ledger_wide }), is_complete: false, ..Self::empty() });
        }
    }
}

impl Round<'_> {
    /// Delivers valid rows and quarantines invalid ones. Rows affected by a transient error stay unchanged.
    pub(super) async fn run(mut self, rows: Polled, random: &mut Seeded) -> RoundResult {
        let Polled { batches, bad, .. } = rows;
        let mut queues = batches.iter().filter_map(|batch| batch.first()).map(|(_, delivery)| &delivery.namespace);
        let first = queues.next();
        if queues.any(|queue| Some(queue) != first) {
            // Halve the timeout, to limit how long an unresponsive queue delays the others.
            self.until -= self.until.saturating_duration_since(Instant::now()) / 2;
        }
        let mut outcome = RoundResult::empty();
        let each = batches.into_iter().map(|batch| self.deliver(batch, Seeded::new(random.next_u64())));
        let quarantined = async {
            let mut outcome = RoundResult::empty();
            if !bad.is_empty() {
                let done = self.close_and_quarantine(bad, &mut outcome).await;
                outcome.failed(done, self.until);
            }
            outcome
        };
        let (delivered, quarantined) = tokio::join!(join_all(each), quarantined);
        for one in delivered.into_iter().chain([quarantined]) {
            outcome.add(one);
        }
        outcome
    }

    async fn deliver(self, batch: Deliverable, random: Seeded) -> RoundResult {
        let mut outcome = RoundResult::empty();
        let queues = queues(&batch);
        let done = self.deliver_all(batch, random, &mut outcome).await;
        let Queues { served, failing } = &mut outcome.queues;
        if done.is_ok() { served } else { failing }.extend(queues);
        outcome.failed(done, self.until);
        outcome
    }

    async fn deliver_all(self, mut batch: Deliverable, mut random: Seeded, outcome: &mut RoundResult) -> Result<()> {
        self.keep_order_of_keys(&mut batch, outcome).await?;
        while !batch.is_empty() {
            match self.with_deadline(self.deliver_first(&batch)).await {
                Ok(results) => self.settle(batch.drain(..results.len()).collect(), results, outcome).await?,
                Err(Error::At { index, source }) if source.is_job_specific() => {
                    let Some(cut) = cut(&mut batch, index) else { return Err(*source) };
                    self.refused(cut, &source, &mut random, outcome).await?;
                }
                // The rejection applies to the queue, and therefore to every row.
                Err(error) if error.is_job_specific() => {
                    while let Some(cut) = cut(&mut batch, 0) {
                        self.refused(cut, &error, &mut random, outcome).await?;
                    }
                }
                Err(error) => return Err(error),
            }
        }
        Ok(())
    }

    /// Delivers the first row if it is a signal, and else the jobs up to the next signal.
    async fn deliver_first(self, batch: &Deliverable) -> Result<Vec<Delivered>> {
        let (store, Delivery { namespace, key, job, signal }) = (self.ledger.store(), &batch[0].1);
        let Some((target, name)) = signal else {
            let jobs = batch.iter().map(|(_, delivery)| delivery).take_while(|delivery| delivery.signal.is_none());
            return store.add_once(namespace.clone(), jobs.map(|it| (it.key.clone(), it.job.clone())).collect()).await;
        };
        let sent = async {
            let id = self.ledger.jobs().id_in(namespace, target.as_str()).await?;
            let signal =
                Amendment::DeliverSignal { name: name.clone(), payload: job.payload.clone(), key: key.clone() };
            let sent = store.amend(Amendments::new(namespace.clone(), vec![(id.clone(), signal)])).await?.remove(0)?;
            Ok(vec![Delivered::Now { id, created: sent.changed, state: sent.state }])
        };
        sent.await.map_err(|error: Error| if error.is_job_specific() { error.at(0) } else { error })
    }

    /// Postpones the rows that would replace a job while an earlier row with their key still waits.
    async fn keep_order_of_keys(self, batch: &mut Deliverable, outcome: &mut RoundResult) -> Result<()> {
        let Some((_, first)) = batch.iter().find(|(_, delivery)| delivery.job.attributes.replaces()) else {
            return Ok(());
        };
        let (queue, waiting) = (first.namespace.to_string(), self.source.waiting_keys().await?);
        let waiting = waiting.into_iter().filter(|(of, ..)| *of == queue).map(|(_, key, id)| (key, id));
        let ids: Vec<_> = take_followers(batch, waiting).iter().map(|row| row.id).collect();
        if ids.is_empty() {
            return Ok(());
        }
        outcome.is_complete = false;
        self.source.postpone(&ids, KEY_DELAY).await
    }

    async fn with_deadline<T>(&self, result: impl Future<Output = Result<T>>) -> Result<T> {
        let late = || Error::Unavailable { place: "the ledger".into(), why: "did not respond in time".into() };
        timeout_at(self.until, result).await.unwrap_or_else(|_| Err(late()))
    }

    async fn refused(&self, cut: Cut, error: &Error, random: &mut Seeded, outcome: &mut RoundResult) -> Result<()> {
        outcome.is_complete = false;
        let Cut { refused, behind } = cut;
        match after_refusal(refused.refusals, random) {
            RejectionAction::Later(delay_ms) => {
                let delay = Span::from_millis(delay_ms);
                self.source.defer(&refused, &behind, delay, &error.to_string()).await
            }
            RejectionAction::Quarantine => {
                self.close_and_quarantine(vec![(refused, Reason::Refused(error.to_string()))], outcome).await
            }
        }
    }

    async fn settle(&self, batch: Deliverable, results: Vec<Delivered>, outcome: &mut RoundResult) -> Result<()> {
        self.discard_replaced(&batch, &results).await?;
        let (mut closed, before) = (Vec::new(), outcome.to_remove.len() as u64);
        for ((row, _), result) in batch.into_iter().zip(results) {
            match result {
                Delivered::Now { .. } | Delivered::Before(_) => outcome.to_remove.push(row),
                Delivered::Closed => closed.push(row),
            }
        }
        metrics::counter!("acta_outbox_delivered_total").increment(outcome.to_remove.len() as u64 - before);
        failpoint("outbox-delivered");
        for row in closed {
            self.quarantine(&row, &Reason::Closed, outcome).await?;
        }
        Ok(())
    }

    /// Discards the quarantined rows that these delivered rows replace. Requeued, they would undo the newer payloads.
    async fn discard_replaced(&self, batch: &Deliverable, results: &[Delivered]) -> Result<()> {
        let arrived = batch.iter().zip(results).filter(|(_, result)| !matches!(result, Delivered::Closed));
        let replacing = arrived.map(|(row, _)| row).filter(|(_, delivery)| delivery.job.attributes.replaces());
        // The last row of a key is its newest.
        let newest: HashMap<_, _> =
            replacing.filter_map(|(row, _)| Some((row.dedup_key.as_deref()?, row.id))).collect();
        if newest.is_empty() {
            return Ok(());
        }
        let (queue, keys) = (batch[0].1.namespace.to_string(), newest.keys().copied().collect::<Vec<_>>());
        let mut replaced = self.source.quarantined_with(&keys).await?;
        replaced.retain(|(of, key, id)| *of == queue && newest.get(key.as_str()).is_some_and(|newest| id < newest));
        let ids: Vec<_> = replaced.iter().map(|(.., id)| *id).collect();
        if ids.is_empty() {
            return Ok(());
        }
        let reason = "a later row with its key has replaced it";
        tracing::info!(rows = ?ids, reason, "discarding quarantined outbox rows");
        // A relay needs no privilege on the archive.
        if let Err(error) = self.source.keep(&ids, &DiscardAudit { actor: None, reason: Some(reason.into()) }).await {
            tracing::warn!(rows = ?ids, %error, "could not archive the replaced outbox rows");
        }
        self.source.discard(&ids).await.map(drop)
    }

    /// Quarantines rows. Closes their deliveries first, so that another relay cannot deliver a stale copy.
    async fn close_and_quarantine(&self, rows: Vec<(Row, Reason)>, outcome: &mut RoundResult) -> Result<()> {
        outcome.is_complete = false;
        let (closings, invalid) = Closing::of(self.id, rows, |(row, _)| row);
        for (row, reason) in invalid {
            self.quarantine(&row, &reason, outcome).await?;
        }
        let mut done = Ok(());
        for closing in closings {
            let queue = closing.namespace.clone();
            match self.with_deadline(closing.close(&**self.ledger.store())).await {
                Ok(Closed { closed, arrived }) => {
                    outcome.to_remove.extend(arrived.into_iter().map(|(row, _)| row));
                    for (row, reason) in closed {
                        self.quarantine(&row, &reason, outcome).await?;
                    }
                }
                // Continue, because other queues may still work.
                Err(error) => {
                    outcome.queues.failing.extend(queue.spellings());
                    done = done.and(Err(error));
                }
            }
        }
        done
    }

    async fn quarantine(&self, row: &Row, reason: &Reason, outcome: &mut RoundResult) -> Result<()> {
        outcome.is_complete = false;
        tracing::warn!(row = row.id, %reason, "quarantining an outbox row");
        metrics::counter!("acta_outbox_quarantined_total").increment(1);
        self.source.quarantine(row, reason).await
    }
}

/// Every `namespace` spelling of a batch's queue. If a poll excluded only some, later rows could overtake earlier ones.
fn queues(rows: &Deliverable) -> Vec<String> {
    rows.first().map_or_default(|(_, delivery)| delivery.namespace.spellings())
}

/// The first error of a round.
pub(super) struct Failed {
    pub(super) what: Error,
    /// Whether the whole ledger is unavailable, so that trying other queues is pointless.
    pub(super) is_ledger_wide: bool,
}
