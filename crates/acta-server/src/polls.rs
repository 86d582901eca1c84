//! Long polls.
//!
//! Polls for the same queue and names wait in line, and only the first one queries the ledger.

use std::collections::HashMap;
use std::sync::{Arc, Mutex, PoisonError, Weak};
use std::time::Duration;

use acta_core::store::{Claim, ClaimOutcome, Claimant, EmptyClaim, Outcome, SettleAnswer, Settlement, Wave};
use acta_core::{Job, Name, Namespace, Result, Store};
use tokio::sync::{oneshot, watch};
use tokio::time::{Instant, sleep, sleep_until};

use crate::app::{App, SECOND};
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
pub(crate) async fn claim(app: &App, claim: Claim, wait: Duration) -> Result<ClaimOutcome, Problem> {
    let attempt = async || Ok::<_, Problem>(settle_and_claim(app, Vec::new(), claim.clone()).await?.1);
    if wait.is_zero() {
        return attempt().await;
    }
    let (_permit, line, deadline) = (app.admit_waiting()?, app.polls.line(&claim), Instant::now() + wait);
    let mut over = std::pin::pin!(app.config.shutdown.run_until_cancelled(sleep_until(deadline)));
    let _front = tokio::select! {
        biased;
        _ = &mut over => {
            let empty = *line.empty.borrow();
            return if empty.is_some() { Ok(ClaimOutcome::Nothing(empty)) } else { attempt().await };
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

/// Settles and claims in one write. If the client disconnects meanwhile, the claimed jobs are released.
pub(crate) async fn settle_and_claim(
    app: &App,
    settlements: Vec<Settlement>,
    claim: Claim,
) -> Result<(Vec<Result<SettleAnswer>>, ClaimOutcome), Problem> {
    let (store, (sender, receiver)) = (Arc::clone(app.ledger.store()), oneshot::channel());
    tokio::spawn(async move {
        let namespace = claim.namespace.clone();
        let result = if settlements.is_empty() {
            store.claim(claim).await.map(|claimed| (Vec::new(), claimed))
        } else {
            store.exchange(Wave { namespace: namespace.clone(), settlements }, claim).await
        };
        if let Err(Ok((_, ClaimOutcome::Claimed(jobs)))) =
            sender.send(result.map(|(settled, claimed)| (settled, claimed.outcome)))
        {
            release(&*store, namespace, jobs).await;
        }
    });
    Ok(receiver.await.map_err(Problem::internal)??)
}

async fn release(store: &dyn Store, namespace: Namespace, jobs: Vec<Job>) {
    let release = |job: Job| Settlement {
        id: job.identity.id,
        claimant: Claimant::fence(job.standing.fence),
        outcome: Outcome::Release,
    };
    if let Err(error) = store.settle(Wave { namespace, settlements: jobs.into_iter().map(release).collect() }).await {
        tracing::warn!(%error, "could not release the jobs of a disconnected client; their leases will expire");
    }
}
