//! Lets an add carry the claim of a worker that waits in this process, so that both take one commit.
//!
//! The add offers a [`Ride`], and the worker's side then claims as usual, with all its checks. Only the call to the
//! store is replaced. If the ride brings no jobs, for whatever reason, that call is made after all.

use std::collections::HashMap;
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError};
use std::time::Duration;

use acta_core::interface::{CarriedClaim, Claim, ClaimOptions, ClaimOutcome, JobBatch};
use acta_core::model::JobSpec;
use acta_core::{Job, Name, Namespace};
use tokio::sync::oneshot;
use tokio::time::timeout;

use super::{ClaimRequest, Claims};
use crate::Ledger;

/// How long an add waits for the checks before a claim, which seldom need the ledger.
const MAX_WAIT: Duration = Duration::from_millis(50);
/// A larger add gains little, and would hold its locks for longer.
const MAX_JOBS: usize = 100;

/// An add's offer to carry one claim. The add goes on alone once this is dropped.
#[derive(Debug)]
pub struct Ride(Mutex<Option<oneshot::Sender<CarriedClaim>>>);

impl Ride {
    /// The jobs that the add's commit is known to have claimed.
    pub(super) async fn take(&self, claim: &Claim, options: &ClaimOptions) -> Option<Vec<Job>> {
        let seat = lock(&self.0).take()?;
        let (claim, options) = (Claim { why: false, ..claim.clone() }, options.clone());
        let (answer, (guard, dropped)) = (Arc::<OnceLock<_>>::default(), oneshot::channel::<()>());
        seat.send(CarriedClaim { claim, options, answer: Arc::clone(&answer), guard: Box::new(guard) }).ok()?;
        let _ = dropped.await;
        match &answer.get()?.outcome {
            ClaimOutcome::Claimed(jobs) => Some(jobs.clone()),
            _ => None,
        }
    }
}

struct Waiting {
    names: Option<Vec<Name>>,
    offer: oneshot::Sender<Ride>,
}

impl Waiting {
    fn wants(&self, job: &JobSpec) -> bool {
        let name = job.name.as_ref().map_or("", Name::as_str);
        self.names.as_ref().is_none_or(|names| names.iter().any(|wanted| wanted.as_str() == name))
    }
}

/// Later adds may overtake one that carries a claim, which would matter in a lane.
fn may_carry(batch: &JobBatch) -> bool {
    batch.jobs.len() <= MAX_JOBS && batch.only_if.is_none() && batch.jobs.iter().all(|job| job.lane.is_none())
}

/// The claims that wait for an add to each queue, oldest first.
#[derive(Default)]
pub(crate) struct WaitingClaims(Mutex<HashMap<Namespace, Vec<Waiting>>>);

impl WaitingClaims {
    /// Takes the first that may get a job of this batch.
    fn take_for(&self, batch: &JobBatch) -> Option<Waiting> {
        let may_be_ready = |job: &&JobSpec| job.run_at.is_none() && job.attributes.after.is_empty();
        let is_served = |waiting: &Waiting| {
            !waiting.offer.is_closed() && batch.jobs.iter().filter(may_be_ready).any(|job| waiting.wants(job))
        };
        let mut queues = lock(&self.0);
        let waiting = queues.get_mut(&batch.namespace).filter(|_| may_carry(batch))?;
        Some(waiting.remove(waiting.iter().position(is_served)?))
    }

    /// Forgets those of this queue that no longer wait.
    fn tidy(&self, queue: &Namespace) {
        let mut queues = lock(&self.0);
        if let Some(waiting) = queues.get_mut(queue) {
            waiting.retain(|waiting| !waiting.offer.is_closed());
            if waiting.is_empty() {
                queues.remove(queue);
            }
        }
    }
}

/// The place of one claim among those that wait.
struct Place<'c> {
    claims: &'c Claims,
    offered: oneshot::Receiver<Ride>,
}

impl Drop for Place<'_> {
    fn drop(&mut self) {
        self.offered.close();
        self.claims.0.ledger.waiting_claims().tidy(&self.claims.0.namespace);
    }
}

impl Claims {
    /// Waits until an add in this process offers to carry this claim. Make the claim at once, with that ride.
    ///
    /// A claim without an idempotency key gets no offer: if the add's caller went away, its jobs would be left claimed.
    #[doc(hidden)]
    pub async fn next_ride(&self, request: &ClaimRequest) -> Ride {
        if request.idempotency_key.is_some() && request.expect.is_none() {
            let ((offer, offered), queue) = (oneshot::channel(), &self.0.namespace);
            let (mut place, waiting) =
                (Place { claims: self, offered }, Waiting { names: request.on(queue).names, offer });
            lock(&self.0.ledger.waiting_claims().0).entry(queue.clone()).or_default().push(waiting);
            if let Ok(ride) = (&mut place.offered).await {
                return ride;
            }
        }
        std::future::pending().await
    }
}

impl Ledger {
    /// A waiting claim for this batch to carry.
    pub(crate) async fn pick_up_claim(&self, batch: &JobBatch) -> Option<Arc<CarriedClaim>> {
        let (waiting, (seat, seated)) = (self.waiting_claims().take_for(batch)?, oneshot::channel());
        waiting.offer.send(Ride(Mutex::new(Some(seat)))).ok()?;
        timeout(MAX_WAIT, seated).await.ok()?.ok().map(Arc::new)
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    // No code panics while holding these locks.
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
