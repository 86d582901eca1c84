//! Client-side encryption.

use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};
use std::time::Duration;

use acta::ops::{AddRequest, ClaimRequest, JobQuery, JobSpec};
use acta::testing::TestLedger;
use acta::{Context, Encryption, Job, JobError, JobId, Json, Ledger, Name, Schedule, Scheduler, State, Worker};
use acta_core::interface::ClaimOutcome;
use acta_core::snapshot::MemoryStore;
use acta_core::{Clock, Seeded, SystemClock, Timestamp};
use serde::{Deserialize, Serialize};

const MARKER: &str = "marker-4711";

#[derive(Serialize, Deserialize)]
struct Pay {
    tenant: u8,
    account: String,
}

impl Job for Pay {
    const NAME: &'static str = "pay";
    const QUEUE: &'static str = "payments";
}

fn pay(tenant: u8) -> Pay {
    Pay { tenant, account: MARKER.into() }
}

/// Each letter stands for a key.
fn keys(letters: &str) -> Encryption {
    let keys: Vec<_> = letters.chars().map(|letter| format!("{}A=", letter.to_string().repeat(42))).collect();
    Encryption::new(&keys.join(",")).unwrap().readable("/tenant").unwrap()
}

fn with_keys(test: &TestLedger, letters: &str) -> Ledger {
    test.ledger().clone().middleware(keys(letters))
}

/// The job of tenant 1 has a step, a signal and a child.
fn worker(ledger: &Ledger) -> Worker {
    Worker::new(ledger, Pay::QUEUE).handle(async |job: Pay, context: Context| {
        if job.tenant != 1 {
            return Ok::<_, JobError>(vec![job.account]);
        }
        let step = context.step("step", async move || Ok(job.account)).await?;
        let signal = context.named("go").wait_signal("go", None).await?.unwrap_or_default();
        context.spawn("child", &[pay(2)]).await?;
        let child = context.named("all").wait_for_children().await?.results().collect().await?.remove(0);
        Ok([vec![step, signal], child.output()?].concat())
    })
}

async fn assert_hidden(ledger: &Ledger) {
    let stored = (
        ledger.store().common().await,
        acta_core::interface::parts::contents(&**ledger.store(), Pay::QUEUE.parse().unwrap()).await,
    );
    let stored = format!("{:?}", (stored.0.unwrap(), stored.1.unwrap()));
    assert!(stored.contains("acta.encrypted") && !stored.contains(MARKER), "{stored}");
}

async fn add_raw(ledger: &Ledger, payload: &str) -> JobId {
    let mut job = JobSpec::new(Json::new(payload).unwrap());
    job.name = Some(Name::trusted(Pay::NAME));
    ledger.queue(Pay::QUEUE).unwrap().add(AddRequest::new(vec![job])).await.unwrap().items.remove(0).id
}

#[tokio::test]
async fn a_workflow_runs_through_a_rotation_and_waits_for_a_worker_with_its_keys() {
    let test = TestLedger::new();
    let id = with_keys(&test, "a").enqueue(&pay(1)).await.unwrap().id;
    let run = async |ledger: Ledger| {
        test.advance(Duration::from_mins(1));
        test.run(&worker(&ledger)).await.unwrap();
        let job = ledger.job(&id).await.unwrap().job.standing;
        (job.state, job.attempts)
    };
    assert_eq!(run(test.ledger().clone()).await, (State::Scheduled, 0));
    assert_eq!(run(with_keys(&test, "b")).await, (State::Scheduled, 0));
    assert!(format!("{:?}", test.ledger().jobs().explain(&id).await).contains(keys("a").key_ids()[0]));
    assert_eq!(run(with_keys(&test, "a")).await, (State::Waiting, 0));
    for is_first in [true, false] {
        assert_eq!(with_keys(&test, "ba").signal_once(&id, "go", &MARKER, "k").await.unwrap().changed, is_first);
    }
    assert_eq!(run(with_keys(&test, "a")).await, (State::Scheduled, 0), "it cannot read the signal");
    assert_eq!(run(with_keys(&test, "ba")).await, (State::Succeeded, 1));
    let output = with_keys(&test, "b").wait_for(&id).await.unwrap().output.unwrap();
    assert_eq!(output.as_str(), serde_json::to_string(&[MARKER; 3]).unwrap());
    assert!(test.ledger().wait_for(&id).await.unwrap_err().to_string().contains(keys("b").key_ids()[0]));
    assert_hidden(test.ledger()).await;
}

#[tokio::test]
async fn a_duplicate_is_recognised_and_a_correction_stays_encrypted() {
    let test = TestLedger::new();
    let ledger = with_keys(&test, "a");
    let id = ledger.prepare(&pay(2)).dedup_key("k").enqueue().await.unwrap().id;
    for (tenant, differs) in [(2, false), (3, true)] {
        let again = ledger.prepare(&pay(tenant)).dedup_key("k").enqueue().await.unwrap();
        assert_eq!((&again.id, again.payload_differs), (&id, differs));
    }
    let [stored, plain] = [test.ledger().jobs().get(&id).await, ledger.jobs().get(&id).await]
        .map(|job| Json::new(job.unwrap().payload().as_str().replace(":2", ":3")).unwrap());
    for payload in [&stored, &plain] {
        assert!(test.ledger().jobs().edit(&id, payload.clone()).await.unwrap_err().is_refused());
    }
    ledger.cancel(&id).await.unwrap();
    assert!(test.ledger().jobs().correct(&id, plain.clone()).await.unwrap_err().is_refused());
    ledger.jobs().correct(&id, plain.clone()).await.unwrap();
    assert_eq!(*ledger.jobs().get(&id).await.unwrap().payload(), plain);
    assert_hidden(&ledger).await;
}

#[tokio::test]
async fn a_bad_value_fails_its_job_without_being_quoted() {
    let test = TestLedger::new();
    let ledger = with_keys(&test, "a");
    let good = ledger.enqueue(&pay(2)).await.unwrap().id;
    let tampered = test.item(&good).await.unwrap().payload.as_str().replace(":2", ":3");
    let large = Pay { tenant: 2, account: MARKER.repeat(80_000) };
    assert!(ledger.enqueue(&large).await.unwrap_err().to_string().contains("adds a third"));
    let too_large = test.ledger().prepare(&large).max_attempts(1).enqueue().await.unwrap().id;
    let bad = [
        (add_raw(test.ledger(), &tampered).await, "undecryptable"),
        (add_raw(&ledger, &format!("{MARKER:?}")).await, "undecodable"),
        (too_large, "output"),
    ];
    test.run(&worker(&ledger)).await.unwrap();
    for (id, code) in bad {
        let exception = test.item(&id).await.unwrap().exception.unwrap();
        assert!(exception.code.as_deref() == Some(code) && !exception.message.contains(MARKER), "{exception:?}");
    }
    assert_eq!(test.state(&good).await.unwrap(), State::Succeeded);
}

#[tokio::test]
async fn schedules_and_batches_are_encrypted() {
    let test = TestLedger::new().middleware(keys("a"));
    let (ledger, schedule) = (test.ledger(), |name| Schedule::new(name, "@hourly", &pay(2)).unwrap());
    ledger.store_schedule(schedule("stored")).await.unwrap();
    let scheduler = Scheduler::new(ledger).schedule(schedule("own")).with_stored();
    for _ in 0..2 {
        scheduler.tick().await.unwrap();
        test.advance(Duration::from_hours(1));
    }
    let batch = async |jobs: Vec<(Pay, Context)>| Ok(jobs.into_iter().map(|(job, _)| Ok(job.account)).collect());
    assert_eq!(
        test.run(&Worker::new(ledger, Pay::QUEUE).handle_batch(5, Duration::ZERO, batch)).await.unwrap().len(),
        2
    );
    for job in ledger.jobs().list(JobQuery::new()).await.unwrap().jobs {
        assert_eq!(keys("a").decrypt(job.output().unwrap()).unwrap().as_str(), format!("{MARKER:?}"));
    }
    assert_hidden(ledger).await;
}

#[tokio::test]
async fn a_transaction_enqueues_and_completes_encrypted() {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("acta.db");
    let ledger = Ledger::open(&format!("sqlite:{}", path.display())).await.unwrap().middleware(keys("a"));
    let (id, inner) = (ledger.enqueue(&pay(2)).await.unwrap().id, ledger.clone());
    let complete = move |job: Pay, context: Context| {
        let mut connection = rusqlite::Connection::open(&path).unwrap();
        let transaction = connection.transaction_with_behavior(rusqlite::TransactionBehavior::Immediate).unwrap();
        if job.tenant == 2 {
            drop(inner.blocking_enqueue_in(&transaction, &pay(3)).unwrap());
        }
        inner.blocking_complete_in(&transaction, &context, job.account).unwrap();
        std::future::ready(transaction.commit().map_err(JobError::from))
    };
    Worker::new(&ledger, Pay::QUEUE).handle(complete).until_idle().run(std::future::pending()).await.unwrap();
    assert_eq!(ledger.wait_for(&id).await.unwrap().output.unwrap().as_str(), format!("{MARKER:?}"));
    assert_eq!(ledger.jobs().list(JobQuery::new().limit(9)).await.unwrap().jobs.len(), 2);
    assert_hidden(&ledger).await;
}

#[tokio::test]
async fn a_missing_key_raises_an_alert_and_a_held_limit_does_not() {
    let test = TestLedger::new();
    with_keys(&test, "a").enqueue(&pay(2)).await.unwrap();
    let alert_after = async |runs: u32, worker: Worker| {
        for _ in 0..runs {
            test.advance(Duration::from_mins(1));
            test.run(&worker).await.unwrap();
        }
        test.ledger().alerts().await.unwrap().into_iter().find(|alert| alert.kind == acta::ops::AlertKind::MissingKey)
    };
    assert_eq!(alert_after(3, worker(test.ledger())).await, None);
    let alert = alert_after(4, worker(&with_keys(&test, "b"))).await.unwrap();
    assert!(alert.detail.contains(keys("a").key_ids()[0]), "{alert:?}");
    let limit = serde_json::from_str(r#"{"concurrency": 1}"#).unwrap();
    test.ledger().queue(Pay::QUEUE).unwrap().limits().update("api", limit).await.unwrap();
    let polling = Worker::new(&with_keys(&test, "a"), Pay::QUEUE).handle(async |_: Pay, context: Context| {
        Err::<(), _>(context.hold_named_limit("api", Duration::from_secs(45)).await)
    });
    assert_eq!(alert_after(7, polling).await, None);
}

/// Gains two seconds at each reading, so postponed jobs are due again before a worker has seen the rest.
#[derive(Debug, Default)]
struct RacingClock(AtomicI64);

impl Clock for RacingClock {
    fn now(&self) -> Timestamp {
        SystemClock.now().plus_ms(self.0.fetch_add(2_000, Ordering::Relaxed))
    }
}

#[derive(Serialize, Deserialize)]
struct Remind;

impl Job for Remind {
    const NAME: &'static str = "remind";
    const QUEUE: &'static str = "reminders";
}

/// A ledger with more unreadable jobs than can be postponed in a minute, and the id of a readable one behind them.
async fn behind_an_unreadable_backlog(size: usize) -> (Ledger, JobId) {
    let clock: Arc<dyn Clock> = Arc::new(RacingClock::default());
    let ledger = Ledger::by_clock(Arc::new(MemoryStore::new(Arc::clone(&clock), Box::new(Seeded::new(0)))), clock);
    let backlog: Vec<_> = (0..size).map(|_| pay(2)).collect();
    ledger.clone().middleware(keys("a")).enqueue_many(&backlog).await.unwrap();
    let readable = ledger.enqueue(&pay(2)).await.unwrap().id;
    (ledger, readable)
}

async fn run_both_queues(ledger: &Ledger) {
    let worker = Worker::new(ledger, Pay::QUEUE).handle(async |_: Pay, _| Ok::<_, JobError>(()));
    let worker = worker.queue(Remind::QUEUE).handle(async |_: Remind, _| Ok::<_, JobError>(()));
    let run = worker.concurrency(1).prefetch(0).until_idle().run(std::future::pending());
    tokio::time::timeout(Duration::from_mins(1), run).await.expect("the run did not end").unwrap();
}

#[tokio::test]
async fn an_endless_unreadable_backlog_holds_up_neither_another_queue_nor_the_end_of_a_run() {
    let (ledger, readable) = behind_an_unreadable_backlog(400).await;
    let reminder = ledger.enqueue(&Remind).await.unwrap().id;

    run_both_queues(&ledger).await;

    assert_eq!(ledger.job(&reminder).await.unwrap().job.standing.state, State::Succeeded);
    assert_eq!(ledger.job(&readable).await.unwrap().job.standing.fence, 0, "the backlog was too short to be endless");
}

#[tokio::test]
async fn a_worker_gets_past_an_unreadable_backlog_and_ends_its_run() {
    let (ledger, readable) = behind_an_unreadable_backlog(50).await;
    let reminder = ledger.enqueue(&Remind).await.unwrap().id;

    run_both_queues(&ledger).await;

    for id in [readable, reminder] {
        assert_eq!(ledger.job(&id).await.unwrap().job.standing.state, State::Succeeded);
    }
    let left = ledger.jobs().list(JobQuery::new().queue(&Pay::QUEUE.parse().unwrap()).limit(51)).await.unwrap().jobs;
    assert_eq!(left.iter().filter(|job| job.job.standing.attempts == 0).count(), 50);
    assert!(ledger.alerts().await.unwrap().iter().any(|alert| alert.kind == acta::ops::AlertKind::MissingKey));
}

#[tokio::test]
async fn single_claims_get_past_an_unreadable_backlog() {
    let (ledger, readable) = behind_an_unreadable_backlog(50).await;
    let (claims, request) =
        (ledger.queue(Pay::QUEUE).unwrap().claims(), ClaimRequest::new(acta::Label::trusted("robot")));
    // On a slow machine, a claim is cut short.
    for _ in 0..10 {
        if let ClaimOutcome::Claimed(jobs) = claims.claim(&request).await.unwrap() {
            return assert_eq!(jobs[0].identity.id, readable);
        }
    }
    panic!("no claim reached the readable job");
}

#[tokio::test]
async fn a_few_unreadable_jobs_do_not_cost_a_queue_its_precedence() {
    let test = TestLedger::new();
    with_keys(&test, "a").enqueue_many(&[pay(2), pay(3)]).await.unwrap();
    let (ledger, urgent) = (test.ledger().clone(), test.ledger().enqueue(&pay(4)).await.unwrap().id);
    let reminder = ledger.enqueue(&Remind).await.unwrap().id;

    let worker = worker(&ledger).queue(Remind::QUEUE).handle(move |_: Remind, _| {
        let (ledger, urgent) = (ledger.clone(), urgent.clone());
        async move { Ok::<_, JobError>(ledger.job(&urgent).await?.job.standing.attempts) }
    });
    worker.concurrency(1).prefetch(0).until_idle().run(std::future::pending()).await.unwrap();

    assert_eq!(test.item(&reminder).await.unwrap().output.unwrap().as_str(), "1");
}
