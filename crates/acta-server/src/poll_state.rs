//! What the long polls of one server share.

use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};
use std::hash::{BuildHasher as _, Hash};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};
use std::time::Duration;

use acta::ops::ClaimRequest;
use acta_core::interface::{ClaimOutcome, EmptyClaim, Outlook};
use acta_core::model::HolderId;
use acta_core::{Label, Name, Namespace};
use tokio::sync::{Notify, RwLock, RwLockWriteGuard};
use tokio::time::{Instant, sleep};
use tokio_util::sync::CancellationToken;

/// How long a worker's stop also ends the polls that were still on their way.
const STOP_MEMORY: Duration = Duration::from_secs(5);

const MAX_REMEMBERED: usize = 10_000;

/// A queue and the names that a poll asks for in it.
pub(crate) type Wish = (Namespace, Option<Vec<Name>>);

/// A claim that took fewer jobs than it asked for. While its queue's version stays the same, an outlook is more likely
/// to be enough than another claim.
#[derive(Clone, Copy)]
pub(crate) struct Drained {
    /// The queue's version, and the time, before the claim.
    pub(crate) version: u64,
    pub(crate) at: Instant,
    /// The outlook, if the claim has given it.
    pub(crate) next: Option<Outlook>,
}

/// Why a claim has taken nothing.
#[derive(Clone, Copy)]
pub(crate) enum Empty {
    /// The claim was not made.
    Unmade(Outlook),
    Claimed(Option<EmptyClaim>),
}

/// An attempt that has found nothing.
#[derive(Clone)]
pub(crate) struct Look {
    /// The queues' versions before it.
    pub(crate) versions: Vec<u64>,
    pub(crate) empties: Vec<Empty>,
    /// When to look again, unless a queue changes first.
    pub(crate) again_at: Instant,
}

#[derive(Default)]
pub(crate) struct Waiters {
    pub(crate) front: tokio::sync::Mutex<()>,
    /// Wakes the polls that wait with an idempotency key.
    pub(crate) repeats: Mutex<HashMap<Label, Weak<Notify>>>,
    /// What the first poll has found, unless it has got jobs or has left the line. With the index of each wish in that
    /// poll, because others may list theirs in another order.
    pub(crate) latest: Mutex<Option<(Look, BTreeMap<Wish, usize>)>>,
}

#[derive(Default)]
pub(crate) struct Polls {
    pub(crate) lines: Mutex<HashMap<BTreeSet<Wish>, Weak<Waiters>>>,
    /// The latest claim for a queue and names, by their hash.
    drained: Mutex<HashMap<u64, Drained>>,
    /// The idempotency keys of the recent claims that may have taken jobs.
    used_keys: Mutex<HashSet<Label>>,
    /// Ends the polls of a worker, by its caller's name and its id.
    stops: Mutex<HashMap<(String, Label), Weak<CancellationToken>>>,
    /// Each claim holds it for reading while it is in the ledger.
    pub(crate) claiming: Arc<RwLock<()>>,
}

impl Polls {
    pub(crate) fn stop_of(&self, caller: &str, worker: HolderId) -> Arc<CancellationToken> {
        shared(&self.stops, (caller.to_owned(), worker.label()))
    }

    /// Makes the worker's polls return.
    pub(crate) fn end(&self, caller: &str, worker: HolderId) {
        let stop = self.stop_of(caller, worker);
        stop.cancel();
        tokio::spawn(async move {
            sleep(STOP_MEMORY).await;
            drop(stop);
        });
    }

    /// Waits for the claims in progress. No other is made until the result is dropped.
    pub(crate) async fn after_last_claim(&self) -> RwLockWriteGuard<'_, ()> {
        self.claiming.write().await
    }

    pub(crate) fn note_key(&self, claim: &ClaimRequest) {
        let mut used = lock(&self.used_keys);
        if used.len() >= MAX_REMEMBERED {
            used.clear();
        }
        used.extend(claim.idempotency_key.clone());
    }

    pub(crate) fn may_be_repeat(&self, claim: &ClaimRequest) -> bool {
        claim.idempotency_key.as_ref().is_some_and(|key| lock(&self.used_keys).contains(key))
    }

    pub(crate) fn note_claim(&self, queue: &Namespace, claim: &ClaimRequest, outcome: &ClaimOutcome, note: Drained) {
        if let (Some(key), ClaimOutcome::Nothing(_)) = (&claim.idempotency_key, outcome) {
            lock(&self.used_keys).remove(key);
        }
        let mut drained = lock(&self.drained);
        let key = drained.hasher().hash_one((queue, &claim.names));
        if matches!(outcome, ClaimOutcome::Claimed(jobs) if jobs.len() >= claim.count) {
            drained.remove(&key);
            return;
        }
        if drained.len() >= MAX_REMEMBERED {
            drained.clear();
        }
        drained.insert(key, note);
    }

    pub(crate) fn drained(&self, queue: &Namespace, claim: &ClaimRequest) -> Option<Drained> {
        let drained = lock(&self.drained);
        drained.get(&drained.hasher().hash_one((queue, &claim.names))).copied()
    }
}

pub(crate) fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    // No code panics while holding these locks.
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

/// The value that all current users of `key` share.
pub(crate) fn shared<K: Eq + Hash, V: Default>(values: &Mutex<HashMap<K, Weak<V>>>, key: K) -> Arc<V> {
    let mut values = lock(values);
    values.get(&key).and_then(Weak::upgrade).unwrap_or_else(|| {
        values.retain(|_, value| value.strong_count() > 0);
        let value = Arc::default();
        values.insert(key, Arc::downgrade(&value));
        value
    })
}
