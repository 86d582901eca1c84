//! Limits that several queues share.

use acta_core::interface::{Claim, EmptyReason, Hold};
use acta_core::model::CauseCode;
use acta_core::{Name, Namespace, State, StoreExt as _};

use crate::fixture::{Fixture, in_lane, json, label, namespace, new_job};
use crate::spec;

async fn join(fixture: &Fixture, queue: &str, other: &str, fields: &str) {
    fixture
        .configure(queue, &format!(r#"{{"limits": [{{"name": "api", {fields}, "sharedWith": ["{other}"]}}]}}"#))
        .await;
}

async fn sharers(fixture: &Fixture, queue: &str) -> Vec<Namespace> {
    fixture.store.config(namespace(queue)).await.unwrap().limits.remove(0).shared_with
}

async fn pause(fixture: &Fixture, queue: &str, lane: Option<&str>) {
    let hold = Hold { namespace: namespace(queue), lane: lane.map(label), paused: true, actor: None, reason: None };
    fixture.store.hold(hold).await.unwrap();
}

/// Neither of the joining queues has seen the other's change.
pub async fn two_queues_that_join_one_form_a_single_group(fixture: Fixture) {
    for queue in ["c", "a"] {
        join(&fixture, queue, "b", r#""concurrency": 1"#).await;
    }
    assert_eq!(sharers(&fixture, "c").await, ["a", "b"].map(namespace));
    for queue in ["a", "b", "c"] {
        fixture.add_one(queue, new_job()).await;
    }
    fixture.claim_one("c", "r").await;
    assert!(fixture.claim("a", "r", 1).await.is_empty() && fixture.claim("b", "r", 1).await.is_empty());
    let stored = fixture.store.common().await.unwrap().policies;
    let with_numbers = stored.iter().filter(|(_, policy)| policy.limits[0].quota.concurrency.is_some());
    assert!(with_numbers.map(|(queue, _)| queue).eq([&namespace("a")]), "{stored:?}");
}

/// A queue that joins brings its units, and one that leaves or is deleted takes none along.
pub async fn usage_outlasts_the_queues_of_a_limit(fixture: Fixture) {
    let (window, used) =
        (r#""windows": ["9/1d"]"#, async || fixture.store.limit_usage(namespace("d")).await.unwrap()[0].used[0]);
    join(&fixture, "c", "d", window).await;
    join(&fixture, "a", "b", window).await;
    for queue in ["a", "b", "c", "d"] {
        fixture.add(queue, vec![new_job(); 9]).await;
        fixture.claim(queue, "r", 2).await;
    }
    assert_eq!(used().await, 4);
    join(&fixture, "d", "b", window).await;
    assert_eq!(used().await, 8);
    fixture.store.delete_queue(namespace("a"), true).await.unwrap();
    fixture.configure("b", "{}").await;
    fixture.store.delete_queue(namespace("c"), true).await.unwrap();
    assert_eq!((used().await, sharers(&fixture, "d").await), (8, Vec::new()));
    assert_eq!(fixture.claim("d", "r", 9).await.len(), 1);
}

/// Nothing changes in any queue.
pub async fn a_join_that_would_drop_a_window_is_refused(fixture: Fixture) {
    join(&fixture, "a", "b", r#""windows": ["9/1d"]"#).await;
    let joining = serde_json::from_str(r#"{"limits": [{"name": "api", "concurrency": 5, "sharedWith": ["a"]}]}"#);
    let refused = fixture.store.swap_config(namespace("c"), acta_core::QueueConfig::default(), joining.unwrap()).await;
    assert!(refused.unwrap_err().to_string().contains("further numbers (at most 9/1d)"));
    assert_eq!(sharers(&fixture, "a").await, [namespace("b")]);
}

/// The explanation names the job that holds the slot.
pub async fn a_job_may_wait_for_the_slot_of_another_queue(fixture: Fixture) {
    join(&fixture, "a", "b", r#""concurrency": 1"#).await;
    let (holder, waiting) = (fixture.add_one("a", new_job()).await, fixture.add_one("b", new_job()).await);
    fixture.claim_one("a", "r").await;
    let diagnosis = fixture.store.diagnose(waiting).await.unwrap();
    assert_eq!((diagnosis.reason, &diagnosis.causes[0].blockers), (CauseCode::Limited, &vec![holder]));
}

/// The dead worker's queue has no other worker, and that queue or the job's lane is paused.
pub async fn a_dead_workers_slot_comes_back(fixture: Fixture) {
    join(&fixture, "a", "b", r#""concurrency": 1"#).await;
    let lost = fixture.add("a", vec![in_lane("x"), in_lane("y")]).await;
    fixture.add("b", vec![new_job(); 2]).await;
    for (id, lane) in lost.iter().zip([Some("x"), None]) {
        fixture.claim_for("a", "killed", 10).await;
        pause(&fixture, "a", lane).await;
        assert_eq!(fixture.store.demand(vec![namespace("b")]).await, Ok(vec![0]));
        fixture.pass(10);
        assert_eq!(fixture.store.demand(vec![namespace("b")]).await, Ok(vec![1]));
        fixture.done("b", &fixture.claim_one("b", "r").await).await;
        assert_eq!(fixture.state(id).await, State::Ready);
    }
}

/// The queue that has just finished a job always asks first.
pub async fn queues_with_work_and_a_worker_take_turns(fixture: Fixture) {
    for (first, second, fields) in [("a", "b", r#""concurrency": 1"#), ("c", "d", r#""by": "/t", "concurrency": 1"#)] {
        join(&fixture, first, second, fields).await;
        for queue in [first, second] {
            fixture.add(queue, vec![spec! { payload: json(r#"{"t": 1}"#), ..new_job() }; 9]).await;
        }
        let (mut running, mut waiting, mut job) = (first, second, fixture.claim_one(first, first).await);
        for _ in 0..4 {
            assert!(fixture.claim(waiting, waiting, 1).await.is_empty());
            fixture.done(running, &job).await;
            assert!(fixture.claim(running, running, 1).await.is_empty(), "it gives way");
            job = fixture.claim_one(waiting, waiting).await;
            (running, waiting) = (waiting, running);
        }
    }
}

/// The other queues wait five seconds for that queue. A worker that also serves that queue does not wait at all.
pub async fn a_queue_whose_worker_has_gone_loses_its_turn(fixture: Fixture) {
    join(&fixture, "a", "b", r#""concurrency": 1"#).await;
    fixture.add_one("b", new_job()).await;
    fixture.add("a", vec![new_job(); 3]).await;
    let job = fixture.claim_one("a", "r").await;
    assert!(fixture.claim("b", "gone", 1).await.is_empty());
    fixture.done("a", &job).await;
    fixture.register("b", "both").await;
    fixture.done("a", &fixture.claim_one("a", "both").await).await;
    let empty = fixture.why("a").await;
    assert_eq!((empty.why, empty.next_at), (EmptyReason::Deferred, Some(Fixture::at(5))));
    let usage = fixture.store.limit_usage(namespace("a")).await.unwrap().remove(0);
    assert!(usage.to_string().contains("waits for another queue to take its turn"), "{usage}");
    fixture.pass(5);
    fixture.claim_one("a", "r").await;
}

/// The queue's place in line is about to expire, which does not mean that it has kept the others waiting.
pub async fn a_queue_that_comes_without_an_offer_does_not_rest(fixture: Fixture) {
    join(&fixture, "a", "b", r#""concurrency": 1"#).await;
    for queue in ["a", "b"] {
        fixture.add(queue, vec![new_job(); 3]).await;
    }
    let job = fixture.claim_one("a", "a").await;
    assert!(fixture.claim("b", "b", 1).await.is_empty());
    fixture.pass(29);
    fixture.done("a", &job).await;
    fixture.done("b", &fixture.claim_one("b", "b").await).await;
    let job = fixture.claim_one("a", "a").await;
    assert!(fixture.claim("b", "b", 1).await.is_empty());
    fixture.done("a", &job).await;
    assert!(fixture.claim("a", "a", 1).await.is_empty(), "it gives way");
}

/// The first worker of `b` dies while it waits, and so misses its turn.
pub async fn a_new_worker_does_not_rest_for_its_predecessor(fixture: Fixture) {
    join(&fixture, "a", "b", r#""concurrency": 1"#).await;
    fixture.add("a", vec![new_job(); 9]).await;
    fixture.add_one("b", new_job()).await;
    fixture.register("b", "killed").await;
    let job = fixture.claim_one("a", "a").await;
    assert!(fixture.claim("b", "killed", 1).await.is_empty());
    fixture.done("a", &job).await;
    assert!(fixture.claim("a", "a", 1).await.is_empty(), "it gives way");
    fixture.pass(5);
    let job = fixture.claim_one("a", "a").await;
    assert!(fixture.claim("b", "new", 1).await.is_empty());
    fixture.done("a", &job).await;
    let job = fixture.claim_one("a", "a").await;
    fixture.register("b", "new").await;
    assert!(fixture.claim("b", "new", 1).await.is_empty());
    fixture.done("a", &job).await;
    assert!(fixture.claim("a", "a", 1).await.is_empty(), "it gives way again");
    fixture.claim_one("b", "new").await;
}

/// Another queue's slot comes back only with a claim that the ledger accepts.
pub async fn a_refused_claim_leaves_the_other_queues_alone(fixture: Fixture) {
    join(&fixture, "a", "b", r#""concurrency": 1"#).await;
    let lost = fixture.add_one("a", spec! { name: Some(Name::trusted("report")), ..new_job() }).await;
    fixture.claim_for("a", "killed", 10).await;
    fixture.pass(10);
    let claim = Claim { names: Some(vec![Name::trusted("Report")]), ..Claim::one(namespace("b"), label("r")) };
    assert!(fixture.store.claim(claim).await.unwrap_err().is_invalid());
    assert_eq!(fixture.state(&lost).await, State::Claimed);
}

/// The worker of `b` asks, is refused, and then runs a job of another queue for four seconds.
pub async fn a_busy_worker_costs_the_others_a_tenth_of_the_time(fixture: Fixture) {
    join(&fixture, "a", "b", r#""rate": "1/1s""#).await;
    for queue in ["a", "b"] {
        fixture.add(queue, vec![new_job(); 99]).await;
    }
    let (mut of_a, mut of_b) = (0, 0);
    for second in 0..80 {
        of_a += fixture.claim("a", "r", 1).await.len();
        if second % 4 == 0 {
            of_b += fixture.claim("b", "busy", 1).await.len();
        }
        fixture.pass(1);
    }
    assert_eq!((of_a, of_b), (68, 4));
}
