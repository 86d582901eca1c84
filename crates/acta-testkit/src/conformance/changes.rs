//! Change notifications for idle workers.

use std::sync::Arc;
use std::time::Duration;

use acta_core::interface::{Action, Failure, Hold, Outcome};
use acta_core::model::FailureKind;
use acta_core::{Name, Namespace, Store};
use tokio::task::JoinHandle;
use tokio::time::timeout;

use crate::fixture::{Fixture, in_lane, json, namespace, new_job};
use crate::spec;

const Q: &str = "transactions/q";
/// A notification that takes longer than this counts as lost.
const TIMEOUT: Duration = Duration::from_secs(20);

/// A task waiting for a change. It uses the test's runtime, because connections do not outlive their runtime.
struct Waiter(JoinHandle<()>);

impl Waiter {
    /// Starts waiting for the next change.
    async fn begin(store: &Arc<dyn Store>, queue: Namespace) -> Self {
        let seen = store.changed(queue.clone(), None).await.unwrap();
        let waiter = Self::begin_after(store, queue, seen);
        // Let the task subscribe before the test changes anything.
        tokio::task::yield_now().await;
        waiter
    }

    /// Starts waiting for the change counter to differ from `seen`.
    fn begin_after(store: &Arc<dyn Store>, queue: Namespace, seen: u64) -> Self {
        let store = Arc::clone(store);
        Self(tokio::spawn(async move {
            assert_ne!(store.changed(queue, Some(seen)).await.unwrap(), seen, "the counter should change");
        }))
    }

    async fn assert_woken(self, why: &str) {
        let woken = timeout(TIMEOUT, self.0).await;
        woken.unwrap_or_else(|_| panic!("{why} should wake the waiter")).unwrap();
    }
}

/// Enqueueing a ready or scheduled job notifies watchers.
pub async fn enqueue_wakes_watchers(fixture: Fixture) {
    let waiter = Waiter::begin(&fixture.store, namespace(Q)).await;
    fixture.add_one(Q, new_job()).await;
    waiter.assert_woken("the first job of a namespace").await;
    let waiter = Waiter::begin(&fixture.store, namespace(Q)).await;
    fixture.add_one(Q, spec! { run_at: Some(Fixture::at(60)), ..new_job() }).await;
    waiter.assert_woken("a job that is for later").await;
}

/// Finishing a lane's head notifies watchers about the next job.
pub async fn lane_promotion_wakes_watchers(fixture: Fixture) {
    fixture.add(Q, vec![in_lane("L"), in_lane("L")]).await;
    let head = fixture.claim_one(Q, "r").await;
    let waiter = Waiter::begin(&fixture.store, namespace(Q)).await;
    fixture.done(Q, &head).await;
    waiter.assert_woken("a promotion").await;
}

/// A change between reading the counter and waiting is not missed.
pub async fn stale_change_counter_returns_immediately(fixture: Fixture) {
    let old = fixture.store.changed(namespace(Q), None).await.unwrap();
    fixture.add_one(Q, new_job()).await;
    Waiter::begin_after(&fixture.store, namespace(Q), old).assert_woken("what happened before the wait").await;
}

/// Every operation that makes a job claimable notifies watchers.
pub async fn retry_resume_and_signal_wake_watchers(fixture: Fixture) {
    let id = fixture.add_one(Q, new_job()).await;
    let job = fixture.claim_one(Q, "r").await;
    let waiter = Waiter::begin(&fixture.store, namespace(Q)).await;
    fixture.settle(Q, &job, Outcome::Failed(Failure::new(FailureKind::System, "no"))).await.unwrap();
    waiter.assert_woken("a retry").await;
    fixture.pass(60);
    let job = fixture.claim_one(Q, "r").await;
    let go = Name::new("signal", "go").unwrap();
    fixture.settle(Q, &job, Outcome::Wait { until: None, signal: Some(go.clone()) }).await.unwrap();
    let waiter = Waiter::begin(&fixture.store, namespace(Q)).await;
    fixture.act(Q, &id, Action::Signal { name: go, payload: json("1") }).await.unwrap();
    waiter.assert_woken("a signal").await;
    let hold = |paused| Hold { namespace: namespace(Q), lane: None, paused, actor: None, reason: None };
    fixture.store.hold(hold(true)).await.unwrap();
    let waiter = Waiter::begin(&fixture.store, namespace(Q)).await;
    fixture.store.hold(hold(false)).await.unwrap();
    waiter.assert_woken("a resume").await;
}

/// Claims and changes to other queues send no notification, so idle workers do not wake each other.
pub async fn claims_and_other_queues_do_not_wake_watchers(fixture: Fixture) {
    fixture.add_one("transactions/other", new_job()).await;
    fixture.add_one(Q, new_job()).await;
    let before = fixture.store.changed(namespace(Q), None).await.unwrap();
    fixture.claim_one(Q, "r").await;
    assert!(fixture.claim(Q, "s", 1).await.is_empty());
    fixture.add_one("transactions/other", new_job()).await;
    assert_eq!(fixture.store.changed(namespace(Q), None).await, Ok(before));
}

/// The end of a job makes no other claimable, unless it frees a slot.
pub async fn a_settle_wakes_watchers_only_under_a_limit(fixture: Fixture) {
    fixture.add(Q, vec![new_job(); 3]).await;
    let held = fixture.claim(Q, "r", 2).await;
    let before = fixture.store.changed(namespace(Q), None).await.unwrap();
    fixture.done(Q, &held[0]).await;
    // PostgreSQL does not say what a wave has promoted, so it always wakes the workers of its own process.
    if !fixture.store.is_parallel() {
        assert_eq!(fixture.store.changed(namespace(Q), None).await, Ok(before));
    }
    fixture.configure(Q, r#"{"limits": [{"name": "all", "concurrency": 1}]}"#).await;
    let waiter = Waiter::begin(&fixture.store, namespace(Q)).await;
    fixture.done(Q, &held[1]).await;
    waiter.assert_woken("a free slot").await;
}
