//! Claim order: positions, lanes and priorities.

use acta_core::interface::{Action, Claim, EmptyReason, Failure, LaneFilter, Outcome};
use acta_core::model::FailureKind;
use acta_core::{Backoff, JobId, Span, State};

use crate::fixture::{Fixture, ids, in_lane, label, namespace, new_job};
use crate::spec;

const Q: &str = "transactions/q";

fn fail() -> Outcome {
    Outcome::Failed(Failure::new(FailureKind::System, "boom"))
}

/// Claims and completes jobs until none is left. Returns their ids in claim order.
async fn drain(fixture: &Fixture, path: &str) -> Vec<JobId> {
    let mut order = Vec::new();
    loop {
        let jobs = fixture.claim(path, "r", 1).await;
        let Some(job) = jobs.first() else { return order };
        fixture.done(path, job).await;
        order.push(job.identity.id.clone());
    }
}

/// A retried job stays at the head of its lane and blocks only that lane during the back-off.
pub async fn retried_job_stays_at_the_lane_head(fixture: Fixture) {
    let lane = fixture.add(Q, vec![in_lane("L"), in_lane("L"), in_lane("L")]).await;
    let first = fixture.claim_one(Q, "r").await;
    assert_eq!(first.identity.id, lane[0]);
    let answer = fixture.settle(Q, &first, fail()).await.unwrap();
    assert_eq!(answer.state, State::Scheduled);
    let other = fixture.add_one(Q, in_lane("M")).await;
    assert_eq!(ids(&fixture.claim(Q, "r", 10).await), vec![other]);
    fixture.pass(2);
    let again = fixture.claim(Q, "r", 10).await;
    assert_eq!(ids(&again), vec![lane[0].clone()]);
    assert_eq!(again[0].standing.attempts, 2);
    fixture.done(Q, &again[0]).await;
    assert_eq!(drain(&fixture, Q).await, lane[1..]);
}

/// At most one job per lane is claimed, and listings match individual lookups.
pub async fn lane_has_one_active_job(fixture: Fixture) {
    fixture.add(Q, (0..5).map(|_| in_lane("L")).collect()).await;
    assert_eq!(fixture.claim(Q, "r", 10).await.len(), 1);
    assert_eq!(fixture.claim(Q, "s", 10).await.len(), 0);
    let all = fixture.all(Q).await;
    assert_eq!(all.len(), 5);
    let blocked = all.iter().filter(|found| found.job.standing.state == State::Blocked).count();
    assert_eq!(blocked, 4);
    for found in &all {
        assert_eq!(fixture.found(&found.job.identity.id).await, *found);
    }
}

/// Other lanes proceed while one lane's head is claimed, backing off or paused.
pub async fn blocked_lane_does_not_block_others(fixture: Fixture) {
    let a = fixture.add(Q, vec![in_lane("A"), in_lane("A")]).await;
    let b = fixture.add(Q, vec![in_lane("B"), in_lane("B"), in_lane("B")]).await;
    let held = fixture.claim_one(Q, "r").await;
    assert_eq!(held.identity.id, a[0]);
    let next = fixture.claim_one(Q, "r").await;
    assert_eq!(next.identity.id, b[0], "while A is claimed");
    fixture.done(Q, &next).await;
    fixture.settle(Q, &held, fail()).await.unwrap();
    let next = fixture.claim_one(Q, "r").await;
    assert_eq!(next.identity.id, b[1], "while A backs off");
    fixture.done(Q, &next).await;
    fixture.act(Q, &a[0], Action::Pause).await.unwrap();
    assert_eq!(fixture.claim_one(Q, "r").await.identity.id, b[2], "while A is paused");
}

/// A head that fails through lost leases unblocks its lane, even on its last attempt.
pub async fn final_lost_lease_unblocks_the_lane(fixture: Fixture) {
    let one = spec! { max_attempts: Some(1), ..in_lane("L") };
    let jobs = fixture.add(Q, vec![one, in_lane("L")]).await;
    for claim in 1..=6 {
        let job = fixture.claim_for(Q, "r", 1).await;
        assert_eq!((job.identity.id, job.standing.fence), (jobs[0].clone(), claim));
        fixture.pass(2);
    }
    let next = fixture.claim_one(Q, "r").await;
    assert_eq!(next.identity.id, jobs[1]);
    let item = fixture.item(&jobs[0]).await;
    assert_eq!(item.status, "system-exception");
    assert_eq!(item.exception.unwrap().message, "lease lost 6 times");
}

/// Among lane heads and jobs without a lane, a higher priority is always claimed first.
pub async fn priority_orders_heads_and_unlaned_jobs_strictly(fixture: Fixture) {
    let priority =
        |priority, lane: Option<&str>| spec! { priority: Some(priority), lane: lane.map(label), ..new_job() };
    let jobs = vec![
        priority(10, None),
        priority(50, Some("A")),
        priority(100, Some("A")),
        priority(60, None),
        priority(60, Some("B")),
        new_job(),
    ];
    let jobs = fixture.add("plain", jobs).await;
    let order = drain(&fixture, "plain").await;
    // The high-priority job in lane A waits for its head, which is ordered by its own priority.
    let expected = [3, 4, 1, 2, 5, 0].map(|index: usize| jobs[index].clone());
    assert_eq!(order, expected);
}

/// Cancelling a head or a blocked job leaves the rest of the lane in order.
pub async fn cancellation_preserves_lane_order(fixture: Fixture) {
    let jobs = fixture.add(Q, (0..4).map(|_| in_lane("L")).collect()).await;
    let cancel = Action::Cancel { force: false };
    let head = fixture.claim_one(Q, "r").await;
    fixture.act(Q, &jobs[1], cancel.clone()).await.unwrap();
    assert_eq!(fixture.state(&jobs[1]).await, State::Cancelled);
    let asked = fixture.act(Q, &jobs[0], cancel.clone()).await.unwrap();
    assert!(asked.cancel_requested && asked.state == State::Claimed);
    assert_eq!(fixture.claim(Q, "s", 5).await.len(), 0, "the head is not settled yet");
    fixture.settle(Q, &head, Outcome::Release).await.unwrap();
    assert_eq!(fixture.state(&jobs[0]).await, State::Cancelled);
    assert_eq!(fixture.state(&jobs[2]).await, State::Ready);
    fixture.act(Q, &jobs[2], cancel).await.unwrap();
    assert_eq!(drain(&fixture, Q).await, jobs[3..]);
    assert!(fixture.store.lanes(LaneFilter::all(namespace(Q))).await.unwrap().is_empty(), "no lane should remain");
}

/// The next due time is the earliest one, regardless of enqueue order.
pub async fn empty_claim_reports_the_earliest_due_time(fixture: Fixture) {
    let at = |seconds| spec! { run_at: Some(Fixture::at(seconds)), ..new_job() };
    fixture.add(Q, vec![at(3_600)]).await;
    assert_eq!(fixture.why(Q).await.next_at, Some(Fixture::at(3_600)));
    let soon = fixture.add_one(Q, at(2)).await;
    let nothing = fixture.why(Q).await;
    assert_eq!((nothing.why, nothing.next_at), (EmptyReason::Deferred, Some(Fixture::at(2))));
    fixture.pass(2);
    assert_eq!(fixture.claim_one(Q, "r").await.identity.id, soon);
}

/// A requeued job runs before jobs that were enqueued after it.
pub async fn requeued_job_keeps_its_position(fixture: Fixture) {
    let jobs = fixture.add(Q, vec![new_job(), new_job(), new_job()]).await;
    let first = fixture.claim_one(Q, "r").await;
    fixture.settle(Q, &first, Outcome::Release).await.unwrap();
    let first = fixture.claim_one(Q, "r").await;
    assert_eq!(first.identity.id, jobs[0], "released");
    fixture.settle(Q, &first, fail()).await.unwrap();
    fixture.pass(2);
    let first = fixture.claim_one(Q, "r").await;
    assert_eq!(first.identity.id, jobs[0], "after its back-off");
    fixture.settle(Q, &first, Outcome::Snooze(Fixture::at(5))).await.unwrap();
    fixture.pass(5);
    assert_eq!(drain(&fixture, Q).await, jobs, "after a snooze");
}

/// A lane is FIFO regardless of priority.
pub async fn priority_does_not_reorder_a_lane(fixture: Fixture) {
    let with = |priority| spec! { priority: Some(priority), ..in_lane("L") };
    let jobs = fixture.add("plain", vec![with(50), with(10), with(100), with(0)]).await;
    assert_eq!(drain(&fixture, "plain").await, jobs);
}

/// A head keeps blocking its lane through a delay, a pause, a wait and a lost lease.
pub async fn suspended_head_blocks_its_lane(fixture: Fixture) {
    let jobs = fixture.add(Q, vec![in_lane("L"), in_lane("L")]).await;
    let head = fixture.claim_one(Q, "r").await;
    fixture.settle(Q, &head, Outcome::Snooze(Fixture::at(10))).await.unwrap();
    assert!(fixture.claim(Q, "r", 5).await.is_empty(), "a delay");
    fixture.pass(10);
    fixture.act(Q, &jobs[0], Action::Pause).await.unwrap();
    assert!(fixture.claim(Q, "r", 5).await.is_empty(), "a pause");
    fixture.act(Q, &jobs[0], Action::Resume).await.unwrap();
    let head = fixture.claim_one(Q, "r").await;
    assert_eq!(head.identity.id, jobs[0]);
    let signal = acta_core::Name::new("signal", "go").unwrap();
    let wait = Outcome::Wait { until: None, signal: Some(signal.clone()) };
    fixture.settle(Q, &head, wait).await.unwrap();
    assert!(fixture.claim(Q, "r", 5).await.is_empty(), "a wait");
    fixture.act(Q, &jobs[0], Action::Signal { name: signal, payload: crate::fixture::json("1") }).await.unwrap();
    let head = fixture.claim_for(Q, "r", 5).await;
    assert_eq!(head.identity.id, jobs[0]);
    fixture.pass(6);
    let again = fixture.claim(Q, "s", 5).await;
    assert_eq!(ids(&again), vec![jobs[0].clone()], "a lost lease");
    fixture.done(Q, &again[0]).await;
    assert_eq!(drain(&fixture, Q).await, jobs[1..]);
}

/// A claim of any size returns at most one job per lane.
pub async fn claim_takes_one_job_per_lane(fixture: Fixture) {
    let mut jobs = Vec::new();
    for lane in ["A", "B", "C"] {
        jobs.extend((0..3).map(|_| in_lane(lane)));
    }
    jobs.push(new_job());
    fixture.add(Q, jobs).await;
    let claimed = fixture.claim(Q, "r", 100).await;
    let lanes: Vec<Option<String>> =
        claimed.iter().map(|job| job.identity.lane.as_ref().map(ToString::to_string)).collect();
    assert_eq!(lanes, ["A", "B", "C"].map(|lane| Some(lane.to_owned())).into_iter().chain([None]).collect::<Vec<_>>());
}

/// A new head stays scheduled until it is due, and stays paused if it was paused.
pub async fn promotion_preserves_delay_and_pause(fixture: Fixture) {
    let delayed = spec! { run_at: Some(Fixture::at(60)), ..in_lane("L") };
    let jobs = fixture.add(Q, vec![in_lane("L"), delayed, in_lane("L")]).await;
    fixture.act(Q, &jobs[2], Action::Pause).await.unwrap();
    let head = fixture.claim_one(Q, "r").await;
    fixture.done(Q, &head).await;
    assert_eq!(fixture.state(&jobs[1]).await, State::Scheduled);
    fixture.pass(60);
    let head = fixture.claim_one(Q, "r").await;
    fixture.done(Q, &head).await;
    assert_eq!(fixture.state(&jobs[2]).await, State::Ready);
    assert_eq!(fixture.item(&jobs[2]).await.paused, Some(true));
    assert!(fixture.claim(Q, "r", 1).await.is_empty());
    fixture.act(Q, &jobs[2], Action::Resume).await.unwrap();
    assert_eq!(drain(&fixture, Q).await, jobs[2..]);
}

/// Lanes with the same name in different namespaces are independent.
pub async fn lanes_are_scoped_to_a_namespace(fixture: Fixture) {
    let fast = spec! { backoff: Some(Backoff::None), lease: Some(Span::from_millis(1_000)), ..in_lane("L") };
    let one = fixture.add_one(Q, fast.clone()).await;
    let other = fixture.add_one("queues/q", fast).await;
    let claim = |path: &str| Claim { count: 5, ..Claim::one(namespace(path), label("r")) };
    assert_eq!(ids(&fixture.claim_with(claim(Q)).await), vec![one]);
    assert_eq!(ids(&fixture.claim_with(claim("queues/q")).await), vec![other]);
}
