//! Long polls.
//!
//! Polls for the same queue and names wait in line, and only the first one queries the ledger.

use std::collections::HashMap;
use std::sync::{Arc, Mutex, PoisonError, Weak};
use std::time::Duration;

use acta_core::store::{Claim, ClaimOutcome, Claimant, EmptyClaim, Outcome, SettleAnswer, Settlement, Wave};
use acta_core::{Job, Label, Name, Namespace, Result, Store};
use acta_ops::idempotency;
use acta_store::health::Recurring;
use tokio::sync::{oneshot, watch};
use tokio::time::{Instant, sleep, sleep_until};

use crate::app::{App, SECOND};
use crate::auth::Caller;
use crate::problem::Problem;

type Key = (Namespace, Option<Vec<Name>>);

#[derive(Default)]
pub(crate) struct Polls(Mutex<HashMap<Key, Weak<Line>>>);

#[derive(Default)]
struct Line {
    front: tokio::sync::Mutex<()>,
    /// Why the latest claim was empty; `None` if it was not.
    empty: watch::Sender<Option<EmptyClaim>>,
}

impl Polls {
    fn line(&self, claim: &Claim) -> Arc<Line> {
        let mut lines = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let key = (claim.namespace.clone(), claim.names.clone());
        lines.get(&key).and_then(Weak::upgrade).unwrap_or_else(|| {
            lines.retain(|_, line| line.strong_count() > 0);
            let line = Arc::default();
            lines.insert(key, Arc::downgrade(&line));
            line
        })
    }
}

/// Claims, waiting up to `wait` for a job.
pub(crate) async fn claim(
    app: &App,
    caller: &Caller,
    claim: Claim,
    key: Option<Label>,
    wait: Duration,
) -> Result<ClaimOutcome, Problem> {
    let attempt = async || {
        caller.check_current(app).await?;
        Ok::<_, Problem>(settle_and_claim(app, Vec::new(), claim.clone(), key.clone()).await?.1)
    };
    if wait.is_zero() {
        return attempt().await;
    }
    let (_permit, line, deadline) = (app.admit_waiting()?, app.polls.line(&claim), Instant::now() + wait);
    // A repeat must not wait in line for the jobs that it already holds.
    let is_repeat = async || match &key {
        Some(key) => idempotency::find_receipt(app.store(), &claim, key).await.map(|receipt| receipt.is_some()),
        None => Ok(false),
    };
    if line.front.try_lock().is_err()
        && is_repeat().await?
        && let held @ ClaimOutcome::Claimed(_) = attempt().await?
    {
        return Ok(held);
    }
    let mut over = std::pin::pin!(app.config.shutdown.run_until_cancelled(sleep_until(deadline)));
    let _front = tokio::select! {
        biased;
        _ = &mut over => {
            let empty = *line.empty.borrow();
            return if empty.is_some() && !is_repeat().await? { Ok(ClaimOutcome::Nothing(empty)) } else { attempt().await };
        }
        front = line.front.lock() => front,
    };
    loop {
        // Read the version first, so that a job added during the claim wakes the poll.
        let seen = app.store().changed(claim.namespace.clone(), None).await?;
        let outcome = attempt().await?;
        let ClaimOutcome::Nothing(empty) = outcome else {
            line.empty.send_replace(None);
            return Ok(outcome);
        };
        line.empty.send_replace(empty);
        let due = empty.and_then(|empty| Some(empty.next_at?.since_ms(empty.at).max(10).unsigned_abs()));
        tokio::select! {
            biased;
            _ = &mut over => return Ok(outcome),
            changed = app.store().changed(claim.namespace.clone(), Some(seen)) => { changed?; }
            () = sleep(due.map_or(SECOND, Duration::from_millis).min(SECOND)) => {}
        }
    }
}

type Exchanged = (Vec<Result<SettleAnswer>>, ClaimOutcome);

/// Settles and claims in one write. If the client disconnects meanwhile, the claimed jobs are released, unless it has a
/// key: its repeat may be getting them at that moment.
pub(crate) async fn settle_and_claim(
    app: &App,
    settlements: Vec<Settlement>,
    claim: Claim,
    key: Option<Label>,
) -> Result<Exchanged, Problem> {
    let (store, (sender, receiver)) = (Arc::clone(app.ledger.store()), oneshot::channel());
    tokio::spawn(async move {
        let wave = Wave { namespace: claim.namespace.clone(), settlements };
        let result = exchange(&*store, wave, &claim, key.as_ref()).await;
        if let (Err(Ok((_, ClaimOutcome::Claimed(jobs)))), None) = (sender.send(result), key) {
            release(&*store, claim.namespace, jobs).await;
        }
    });
    Ok(receiver.await.map_err(Problem::internal)??)
}

async fn exchange(store: &dyn Store, wave: Wave, claim: &Claim, key: Option<&Label>) -> Result<Exchanged> {
    let result = match key {
        Some(key) => idempotency::exchange_once(store, wave.clone(), claim, key).await,
        None if wave.settlements.is_empty() => {
            store.claim(claim.clone()).await.map(|answer| (Vec::new(), answer.outcome))
        }
        None => store.exchange(wave.clone(), claim.clone()).await.map(|(settled, answer)| (settled, answer.outcome)),
    };
    match result {
        Err(error) if error.is_busy() && !wave.settlements.is_empty() => {
            // A blocked claim must not hold up results until their leases expire.
            let settled = store.settle(wave).await?;
            match key {
                Some(key) if idempotency::find_receipt(store, claim, key).await?.is_some() => Err(error),
                _ => Ok((settled, ClaimOutcome::Nothing(None))),
            }
        }
        result => result,
    }
}

async fn release(store: &dyn Store, namespace: Namespace, jobs: Vec<Job>) {
    static FAILURES: Recurring =
        Recurring::new("could not release the jobs of a disconnected client; their leases will expire");
    let release = |job: Job| Settlement {
        id: job.identity.id,
        claimant: Claimant::fence(job.standing.fence),
        outcome: Outcome::Release,
    };
    if let Err(error) = store.settle(Wave { namespace, settlements: jobs.into_iter().map(release).collect() }).await {
        FAILURES.warn(&error);
    }
}
