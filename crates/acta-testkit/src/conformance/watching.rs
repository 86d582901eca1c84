//! The worker registry and throughput statistics.

use acta_core::interface::{
    Action, Claim, ClaimOptions, Claimant, Contact, Failure, Heartbeats, Outcome, Overview, QueueFilter,
};
use acta_core::model::{FailureKind, Flow, JobSpec, Minute, Presence, WorkerInfo, WorkerView};
use acta_core::{Backoff, State};

use crate::fixture::{Fixture, label, namespace, new_job, with_key};
use crate::spec;

const Q: &str = "queues/q";

fn card(id: &str, running: u32) -> WorkerInfo {
    WorkerInfo {
        id: label(id),
        robot: label("robot \"1\""),
        host: label("host"),
        pid: u32::MAX,
        version: label("1.2.3"),
        concurrency: 8,
        running,
    }
}

async fn announce(fixture: &Fixture, path: &str, worker: Presence) {
    let beats = Heartbeats { namespace: namespace(path), beats: Vec::new(), lease: None, worker: Some(worker) };
    assert_eq!(fixture.store.heartbeat(beats).await.unwrap(), []);
}

async fn workers(fixture: &Fixture, path: &str) -> Vec<WorkerView> {
    fixture.activity(path, 0).await.workers
}

async fn ids(fixture: &Fixture, path: &str) -> Vec<String> {
    workers(fixture, path).await.into_iter().map(|view| view.worker.card.id.to_string()).collect()
}

/// A worker is listed with its latest metadata, only in the namespace that it reported to.
pub async fn worker_is_listed_until_it_deregisters(fixture: Fixture) {
    let beats = Heartbeats {
        namespace: namespace(Q),
        beats: Vec::new(),
        lease: None,
        worker: Some(Presence::Here(card("b", 0))),
    };
    assert!(
        fixture.store.heartbeat(beats).await.unwrap_err().is_not_found(),
        "a heartbeat should not create the queue"
    );
    fixture.add(Q, vec![new_job()]).await;
    fixture.add("queues/other", vec![new_job()]).await;
    assert!(workers(&fixture, Q).await.is_empty());
    announce(&fixture, Q, Presence::Here(card("b", 0))).await;
    fixture.pass(20);
    announce(&fixture, Q, Presence::Here(card("a", 1))).await;
    announce(&fixture, Q, Presence::Here(card("b", 3))).await;
    let [first, second] = &workers(&fixture, Q).await[..] else { panic!("two workers") };
    assert_eq!((&first.worker.card, &second.worker.card), (&card("b", 3), &card("a", 1)), "ordered by start time");
    assert_eq!((first.worker.started_at, first.worker.seen_at), (Fixture::at(0), Fixture::at(20)));
    assert_eq!((second.worker.started_at, second.worker.seen_at), (Fixture::at(20), Fixture::at(20)));
    assert!(workers(&fixture, "queues/other").await.is_empty());
    announce(&fixture, Q, Presence::Gone(label("b"))).await;
    assert_eq!(ids(&fixture, Q).await, ["a"]);
    announce(&fixture, Q, Presence::Gone(label("b"))).await;
    assert!(fixture.store.queues(QueueFilter::default()).await.unwrap().activity.is_empty(), "activity not requested");
}

/// A worker is marked lost after three missed heartbeat intervals.
pub async fn silent_worker_is_lost_until_it_reports(fixture: Fixture) {
    fixture.add(Q, vec![new_job()]).await;
    announce(&fixture, Q, Presence::Here(card("a", 0))).await;
    fixture.pass(90);
    assert!(!workers(&fixture, Q).await[0].lost);
    fixture.pass(1);
    assert!(workers(&fixture, Q).await[0].lost);
    announce(&fixture, Q, Presence::Here(card("a", 0))).await;
    let view = workers(&fixture, Q).await.remove(0);
    assert_eq!((view.lost, view.worker.started_at), (false, Fixture::at(0)));
}

/// Pruning removes lost workers in batches.
pub async fn workers_are_pruned_after_a_day(fixture: Fixture) {
    fixture.add(Q, vec![new_job()]).await;
    announce(&fixture, Q, Presence::Here(card("a", 0))).await;
    announce(&fixture, Q, Presence::Here(card("b", 0))).await;
    fixture.pass(1);
    announce(&fixture, Q, Presence::Here(card("c", 0))).await;
    fixture.pass(86_400 - 1);
    fixture.store.prune(namespace(Q), 10).await.unwrap();
    assert_eq!(ids(&fixture, Q).await, ["a", "b", "c"]);
    fixture.pass(1);
    fixture.store.prune(namespace(Q), 1).await.unwrap();
    assert_eq!(ids(&fixture, Q).await, ["b", "c"], "pruning should respect the limit");
    fixture.store.prune(namespace(Q), 10).await.unwrap();
    assert_eq!(ids(&fixture, Q).await, ["c"]);
}

/// A job heartbeat updates the worker's last-seen time, even if a renewal is refused.
pub async fn job_heartbeats_update_the_worker(fixture: Fixture) {
    fixture.add(Q, vec![new_job()]).await;
    let job = fixture.claim_for(Q, "r", 30).await;
    fixture.pass(10);
    let beat = |fence| (job.identity.id.clone(), Claimant::fence(fence));
    let beats = Heartbeats {
        namespace: namespace(Q),
        beats: vec![beat(1), beat(7)],
        lease: None,
        worker: Some(Presence::Here(card("a", 1))),
    };
    let answers = fixture.store.heartbeat(beats).await.unwrap();
    assert_eq!(answers.iter().map(Result::is_ok).collect::<Vec<_>>(), [true, false], "renewals are independent");
    assert_eq!(workers(&fixture, Q).await[0].worker.seen_at, Fixture::at(10));
    // A heartbeat without worker metadata leaves the registry unchanged.
    fixture.pass(10);
    fixture.heartbeat(Q, &job, 30).await.unwrap();
    assert_eq!(workers(&fixture, Q).await[0].worker.seen_at, Fixture::at(10));
}

/// The minutes from the beginning of the test on, by their number from there.
async fn minutes(fixture: &Fixture, path: &str) -> Vec<(i64, Flow)> {
    let began = acta_core::model::minute_of(Fixture::at(0));
    let numbered = |minute: Minute| (minute.at.since_ms(began) / 60_000, minute.flow);
    fixture.activity(path, 1_440).await.minutes.into_iter().map(numbered).collect()
}

fn flow([added, claimed, succeeded, failed, cancelled]: [u64; 5]) -> Flow {
    Flow { added, claimed, succeeded, failed, cancelled }
}

fn failure(kind: FailureKind) -> Outcome {
    Outcome::Failed(Failure::new(kind, "no"))
}

/// Enqueues, claims, successes, failures and cancellations are counted in the minute in which they occur.
pub async fn throughput_is_counted_per_minute(fixture: Fixture) {
    const T: &str = "transactions/t";
    let at_once = || spec! { backoff: Some(Backoff::None), ..new_job() };
    let expiring = spec! { expires_at: Some(Fixture::at(100)), ..new_job() };
    let added = fixture.add(T, vec![at_once(), at_once(), with_key("k"), expiring]).await;
    fixture.add(T, vec![with_key("k")]).await;
    assert_eq!(minutes(&fixture, T).await, [(0, flow([4, 0, 0, 0, 0]))], "duplicates are not counted");
    fixture.pass(60);
    let claimed = fixture.claim(T, "r", 3).await;
    fixture.done(T, &claimed[0]).await;
    fixture.settle(T, &claimed[1], failure(FailureKind::System)).await.unwrap();
    fixture.settle(T, &claimed[2], failure(FailureKind::Business)).await.unwrap();
    // Aggregation during maintenance must not change the counts.
    fixture.store.recover(namespace(T), Contact::unbroken()).await.unwrap();
    let so_far = [(0, flow([4, 0, 0, 0, 0])), (1, flow([0, 3, 1, 1, 0]))];
    assert_eq!(minutes(&fixture, T).await, so_far, "retries are not counted as failures");
    // Count an expiry, a reclaim and a cancellation.
    fixture.pass(60);
    assert_eq!(fixture.claim_for(T, "r", 5).await.identity.id, added[1]);
    fixture.pass(6);
    let again = fixture.claim_one(T, "s").await;
    assert_eq!(again.standing.fence, 3);
    fixture.act(T, &added[1], Action::Cancel { force: true }).await.unwrap();
    assert_eq!(fixture.state(&added[3]).await, State::Failed);
    assert_eq!(minutes(&fixture, T).await[2..], [(2, flow([0, 2, 0, 1, 1]))]);
    // A restart does not count as an enqueue, but the second finish is counted.
    fixture.pass(180);
    fixture.act(T, &added[1], Action::Restart).await.unwrap();
    let again = fixture.claim_one(T, "r").await;
    fixture.done(T, &again).await;
    fixture.store.recover(namespace(T), Contact::unbroken()).await.unwrap();
    assert_eq!(minutes(&fixture, T).await[3..], [(5, flow([0, 1, 1, 0, 0]))], "idle minutes are omitted");
    fixture.store.recover(namespace(T), Contact::unbroken()).await.unwrap();
    assert_eq!(minutes(&fixture, T).await.len(), 4);
    let activity = fixture.activity(T, 60).await;
    assert_eq!((activity.at, activity.over(0, 60)), (Fixture::at(306), flow([4, 6, 2, 2, 1])));
    assert_eq!(fixture.activity(T, 1).await.minutes.len(), 1, "only one minute was requested");
    assert!(fixture.activity(T, 0).await.minutes.is_empty());
}

/// Settles, promotions and claims in one commit do not cancel out in the counters.
pub async fn exchange_counts_settles_and_claims(fixture: Fixture) {
    let jobs: Vec<JobSpec> = (0..6).map(|number| crate::fixture::in_lane(&format!("lane {}", number % 2))).collect();
    fixture.add(Q, jobs).await;
    let claimed = fixture.claim(Q, "r", 10).await;
    assert_eq!(claimed.len(), 2);
    let settlements = claimed
        .iter()
        .map(|job| acta_core::interface::Settlement {
            id: job.identity.id.clone(),
            claimant: Claimant::fence(1),
            outcome: Outcome::Succeeded(None),
        })
        .collect();
    let wave = acta_core::interface::Wave { namespace: namespace(Q), settlements };
    let claim = Claim { count: 10, ..Claim::one(namespace(Q), label("r")) };
    fixture.store.exchange(Some(wave), claim, ClaimOptions::default()).await.unwrap();
    assert_eq!(minutes(&fixture, Q).await, [(0, flow([6, 4, 2, 0, 0]))]);
    fixture.store.recover(namespace(Q), Contact::unbroken()).await.unwrap();
    assert_eq!(minutes(&fixture, Q).await, [(0, flow([6, 4, 2, 0, 0]))]);
}

/// Statistics older than a day are hidden even before they are pruned.
pub async fn throughput_is_kept_for_a_day(fixture: Fixture) {
    for minute in [0, 1, 1_439] {
        fixture.pass(minute * 60 - fixture.clock_at());
        fixture.add(Q, vec![new_job()]).await;
        fixture.store.recover(namespace(Q), Contact::unbroken()).await.unwrap();
    }
    let numbers = |minutes: Vec<(i64, Flow)>| minutes.into_iter().map(|(number, _)| number).collect::<Vec<_>>();
    fixture.store.prune(namespace(Q), 100).await.unwrap();
    assert_eq!(numbers(minutes(&fixture, Q).await), [0, 1, 1_439]);
    fixture.pass(60);
    assert_eq!(numbers(minutes(&fixture, Q).await), [1, 1_439], "old minutes should be hidden");
    fixture.store.prune(namespace(Q), 100).await.unwrap();
    assert_eq!(numbers(minutes(&fixture, Q).await), [1, 1_439]);
    fixture.pass(-60);
    assert_eq!(numbers(minutes(&fixture, Q).await), [1, 1_439], "old minutes should be pruned");
}

/// The overview can be limited to one namespace.
pub async fn overview_filters_by_queue(fixture: Fixture) {
    fixture.add(Q, vec![new_job()]).await;
    fixture.add("other", vec![new_job()]).await;
    let overview = fixture.store.queues(QueueFilter::closely(namespace("other"))).await.unwrap();
    let paths: Vec<String> = overview.queues.iter().map(|(queue, _)| queue.namespace.to_string()).collect();
    assert_eq!((paths, overview.activity.len()), (vec!["other".to_owned()], 1));
    let nobody = fixture.store.queues(QueueFilter::closely(namespace("nobody"))).await.unwrap();
    assert_eq!(nobody, Overview::default());
}
