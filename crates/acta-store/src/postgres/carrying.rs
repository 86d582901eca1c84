//! An add that carries a waiting worker's claim, in one statement.

use std::sync::Arc;

use acta_core::interface::{CarriedClaim, ClaimOutcome, Delivered};
use acta_core::{Error, Result};
use tokio_postgres::Row;

use super::PostgresStore;
use super::claim::ClaimParams;
use super::connection::capacity::Call;
use super::enqueue::{Add, delivered};
use super::notify::Notifier;
use super::session::statement;

impl PostgresStore {
    /// Returns the add undone after an error, which may concern only the claim.
    pub(super) async fn add_and_claim(&self, add: Add, carried: Arc<CarriedClaim>) -> Result<Result<Vec<Row>, Add>> {
        let (notifier, now) = (Arc::clone(&self.notifier), self.given_now());
        // The worker needs the answer even if the add's caller stops waiting.
        let task = tokio::spawn(async move {
            match send(&notifier, &add, carried, now).await {
                Err(error) if !error.is_outcome_unknown() => Ok(Err(add)),
                rows => rows.map(Ok),
            }
        });
        task.await.map_err(|_| Error::outcome_unknown("the ledger", "the call was dropped"))?
    }
}

async fn send(notifier: &Arc<Notifier>, add: &Add, carried: Arc<CarriedClaim>, now: Option<i64>) -> Result<Vec<Row>> {
    let (call, queue) =
        (ClaimParams::new(&carried.claim, &carried.options, false, now), carried.claim.namespace.clone());
    let params = add.0.params(&[&add.key_params()[..], &call.further_params()].concat());
    notifier.called();
    let rows =
        notifier.db.all_as(Call::JoinedAdd, Some(queue.family()), statement!("enqueue_and_claim"), &params).await?;
    // The add has committed, so it must not go alone. A claim without an answer is repeated from its receipt.
    let outcome = call.result(&rows).ok().map(|answer| &carried.answer.get_or_init(|| answer).outcome);
    let claimed = if let Some(ClaimOutcome::Claimed(jobs)) = outcome { &jobs[..] } else { &[] };
    let is_taken = |added: &Delivered| match added {
        Delivered::Now { id, .. } | Delivered::Before(id) => claimed.iter().any(|job| job.identity.id == *id),
        Delivered::Closed => true,
    };
    let are_all_taken = delivered(&rows).is_ok_and(|added| added.iter().all(is_taken));
    drop(carried);
    if !are_all_taken {
        notifier.notify_now(&queue).await;
    }
    Ok(rows)
}
