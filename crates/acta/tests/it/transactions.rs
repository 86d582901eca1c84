//! Transactional enqueue, with the same scenarios for every driver against real databases.

mod controls;
mod postgres;
mod refused;
mod rollbacks;
mod shop;
mod signals;
mod sqlite;
mod steps;

use std::sync::{Arc, Mutex};
use std::time::Duration;

use acta::{Context, Job, JobError, JobId, Ledger, State, Worker};
use acta_core::Name;
use acta_core::admin::checks;
use acta_core::interface::{JobBatch, QueueFilter};
use acta_core::model::JobSpec;
use acta_testkit::spec;
use controls::{
    a_chain_is_added_and_completed_in_transactions, a_full_queue_refuses_the_job,
    a_job_follows_the_predecessor_of_a_cancelled_successor, job_succeeds_with_the_commit, lost_job_cannot_be_completed,
    the_last_payload_survives_a_race_with_claims,
};
use rollbacks::{
    a_loop_that_skips_a_lost_step_repeats_no_other, a_replay_acts_on_no_result_of_another_turn,
    a_rollback_inside_a_plain_step_disturbs_no_other_branch, a_transaction_with_two_steps_is_repeated_as_a_whole,
    nothing_begins_after_a_rollback_but_its_repeat,
};
use serde::{Deserialize, Serialize};
use shop::{Shop, TestDb};
use signals::a_signal_commits_or_rolls_back_with_the_transaction;
use steps::{
    a_job_cannot_complete_past_a_failed_child, a_run_cannot_end_well_with_an_uncommitted_step,
    a_step_commits_or_rolls_back_with_its_writes, a_step_in_a_transaction_is_encrypted_and_keeps_its_place,
    a_step_needs_its_claim_and_its_ledger, no_step_begins_in_a_job_that_is_being_cancelled,
};
use tokio::sync::oneshot;
use tokio::task::JoinHandle;

const TIMEOUT: Duration = Duration::from_secs(30);
/// How long to wait before concluding that a job will not run: about thirty polls.
const QUIET_PERIOD: Duration = Duration::from_millis(300);

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
struct Ship {
    order: u32,
    customer: String,
    #[serde(default)]
    by: Option<String>,
}

impl Job for Ship {
    const NAME: &'static str = "ship";
    const QUEUE: &'static str = "orders";
    const MAX_ATTEMPTS: Option<u32> = Some(3);

    fn lane(&self) -> Option<String> {
        Some(self.customer.clone())
    }

    fn dedup_key(&self) -> Option<String> {
        Some(format!("order-{}", self.order))
    }
}

/// A type whose name differs from another's by case alone.
#[derive(Serialize, Deserialize)]
struct Shout;

impl Job for Shout {
    const NAME: &'static str = "SHIP";
    const QUEUE: &'static str = "fresh";
}

fn ship(customer: &str, order: u32) -> Ship {
    Ship { order, customer: customer.into(), by: None }
}

/// A running worker and the orders that it has processed, in sequence.
struct TestWorker {
    ran: Arc<Mutex<Vec<u32>>>,
    stop: oneshot::Sender<()>,
    task: JoinHandle<acta::Result<()>>,
}

impl TestWorker {
    fn start(ledger: &Ledger, poll: Duration) -> Self {
        let ran = Arc::new(Mutex::new(Vec::new()));
        let kept = Arc::clone(&ran);
        let handler = move |ship: Ship, _: Context| {
            kept.lock().unwrap().push(ship.order);
            async { Ok::<_, JobError>(()) }
        };
        let (stop, stopped) = oneshot::channel::<()>();
        let worker = Worker::new(ledger, "orders").poll(poll).handle(handler);
        let task = tokio::spawn(worker.run(async {
            let _ = stopped.await;
        }));
        Self { ran, stop, task }
    }

    fn quick(ledger: &Ledger) -> Self {
        Self::start(ledger, Duration::from_millis(10))
    }

    fn ran(&self) -> Vec<u32> {
        self.ran.lock().unwrap().clone()
    }

    /// Waits until `count` jobs have run.
    async fn until(&self, count: usize) -> Vec<u32> {
        let ran = async {
            while self.ran().len() < count {
                tokio::time::sleep(Duration::from_millis(2)).await;
            }
        };
        tokio::time::timeout(TIMEOUT, ran).await.unwrap_or_else(|_| panic!("timed out after running {:?}", self.ran()));
        self.ran()
    }

    async fn end(self) -> Vec<u32> {
        let _ = self.stop.send(());
        self.task.await.unwrap().unwrap();
        self.ran.lock().unwrap().clone()
    }
}

async fn state(ledger: &Ledger, id: &JobId) -> State {
    ledger.job(id).await.unwrap().job.standing.state
}

/// Counts the ledger's jobs and checks its invariants.
async fn jobs(ledger: &Ledger) -> u64 {
    let mut jobs = 0;
    for (queue, tallies) in ledger.store().queues(QueueFilter::default()).await.unwrap().queues {
        let contents = acta_core::interface::parts::contents(&**ledger.store(), queue.namespace).await.unwrap();
        assert_eq!(checks::contradictions(&contents, &tallies), []);
        jobs += tallies.values().sum::<u64>();
    }
    jobs
}

async fn job_commits_with_application_data<S: Shop>(db: TestDb) {
    let (ledger, mut shop) = (db.ledger().await, S::open(&db).await);
    shop.begin().await;
    shop.order(1).await;
    let (added, wake) = shop.enqueue(&ledger, &ship("ada", 1)).await.unwrap();
    assert!(added.created && !added.payload_differs);
    assert!(ledger.job(&added.id).await.unwrap_err().is_not_found(), "visible before the commit");
    shop.commit().await;
    wake.send().await;
    assert_eq!((shop.orders().await, jobs(&ledger).await), (1, 1));
    let job = ledger.job(&added.id).await.unwrap().job;
    assert_eq!(job.identity.payload.as_str(), r#"{"order":1,"customer":"ada","by":null}"#);
    assert_eq!((job.identity.lane.unwrap().as_str(), job.standing.max_attempts), ("ada", 3));
    assert_eq!(job.identity.dedup_key.unwrap().as_str(), "order-1");
    let runner = TestWorker::quick(&ledger);
    assert_eq!(runner.until(1).await, [1]);
    runner.end().await;
    assert_eq!(state(&ledger, &added.id).await, State::Succeeded);
    assert_eq!(jobs(&ledger).await, 1);
}

async fn rollback_discards_the_job<S: Shop>(db: TestDb) {
    let (ledger, mut shop) = (db.ledger().await, S::open(&db).await);
    shop.begin().await;
    shop.order(1).await;
    let (gone, _wake) = shop.enqueue(&ledger, &ship("ada", 1)).await.unwrap();
    shop.rollback().await;
    assert_eq!((shop.orders().await, jobs(&ledger).await), (0, 0));
    assert!(ledger.job(&gone.id).await.unwrap_err().is_not_found());
    // After the rollback the key and lane are free, and the definition still gets registered.
    let added = ledger.enqueue(&ship("ada", 1)).await.unwrap();
    assert!(added.created && added.state == State::Ready, "{added:?}");
    assert_eq!(ledger.job(&added.id).await.unwrap().job.standing.max_attempts, 3);
    let runner = TestWorker::quick(&ledger);
    assert_eq!(runner.until(1).await, [1]);
    runner.end().await;
    assert_eq!(jobs(&ledger).await, 1);
}

async fn no_handler_starts_before_the_commit<S: Shop>(db: TestDb) {
    let (ledger, mut shop) = (db.ledger().await, S::open(&db).await);
    let runner = TestWorker::quick(&ledger);
    ledger.enqueue(&ship("ada", 1)).await.unwrap();
    runner.until(1).await;
    shop.begin().await;
    shop.order(2).await;
    let (added, wake) = shop.enqueue(&ledger, &ship("ada", 2)).await.unwrap();
    tokio::time::sleep(QUIET_PERIOD).await;
    assert_eq!(runner.ran(), [1], "the uncommitted job must not run");
    shop.commit().await;
    wake.send().await;
    assert_eq!(runner.until(2).await, [1, 2]);
    runner.end().await;
    assert_eq!(state(&ledger, &added.id).await, State::Succeeded);
}

/// Covers workers on the same and on a separate ledger handle, both with a one-minute poll interval.
async fn wake_starts_idle_workers<S: Shop>(db: TestDb) {
    let (ledger, other, mut shop) = (db.ledger().await, db.ledger().await, S::open(&db).await);
    for (order, at) in [(1, &ledger), (2, &other)] {
        let runner = TestWorker::start(at, Duration::from_mins(1));
        // Let the worker become idle.
        tokio::time::sleep(QUIET_PERIOD).await;
        shop.begin().await;
        shop.order(order).await;
        let (_, wake) = shop.enqueue(&ledger, &ship("ada", order)).await.unwrap();
        shop.commit().await;
        wake.send().await;
        assert_eq!(runner.until(1).await, [order]);
        runner.end().await;
    }
}

async fn duplicate_returns_the_existing_job<S: Shop>(db: TestDb) {
    let (ledger, mut shop) = (db.ledger().await, S::open(&db).await);
    let first = ledger.enqueue(&ship("ada", 1)).await.unwrap();
    shop.begin().await;
    shop.order(1).await;
    let (again, _wake) = shop.enqueue(&ledger, &ship("ada", 1)).await.unwrap();
    assert_eq!((&again.id, again.created, again.payload_differs), (&first.id, false, false));
    assert_eq!(again.state, State::Ready);
    let other = Ship { by: Some("plane".into()), ..ship("ada", 1) };
    let two = ship("ada", 2);
    let (results, _wake) = shop.enqueue_many(&ledger, &[two.clone(), other, two]).await.unwrap();
    assert_eq!(results.iter().map(|result| result.created).collect::<Vec<_>>(), [true, false, false]);
    assert_eq!((&results[1].id, results[1].payload_differs), (&first.id, true));
    assert_eq!((&results[2].id, results[2].payload_differs), (&results[0].id, false));
    shop.commit().await;
    assert_eq!(jobs(&ledger).await, 2);
    let runner = TestWorker::quick(&ledger);
    runner.until(2).await;
    runner.end().await;
    // A finished job still reserves its key.
    shop.begin().await;
    let (ended, _wake) = shop.enqueue(&ledger, &ship("ada", 1)).await.unwrap();
    shop.commit().await;
    assert_eq!((ended.id, ended.created, ended.state), (first.id, false, State::Succeeded));
}

async fn jobs_of_a_lane_keep_their_order<S: Shop>(db: TestDb) {
    let (ledger, mut shop) = (db.ledger().await, S::open(&db).await);
    ledger.enqueue(&ship("ada", 1)).await.unwrap();
    shop.begin().await;
    shop.order(2).await;
    let (added, _wake) = shop.enqueue_many(&ledger, &[ship("ada", 2), ship("ada", 3)]).await.unwrap();
    let (bob, _wake) = shop.enqueue(&ledger, &ship("bob", 4)).await.unwrap();
    shop.commit().await;
    ledger.enqueue(&ship("ada", 5)).await.unwrap();
    assert_eq!(state(&ledger, &added[1].id).await, State::Blocked);
    let runner = TestWorker::quick(&ledger);
    runner.until(5).await;
    let ran = runner.end().await;
    let of_ada: Vec<u32> = ran.iter().copied().filter(|order| *order != 4).collect();
    assert_eq!(of_ada, [1, 2, 3, 5], "{ran:?}");
    assert_eq!(state(&ledger, &bob.id).await, State::Succeeded);
    assert_eq!(jobs(&ledger).await, 5);
}

/// The job type, queue and lane are all new, and the transaction has already written.
async fn first_enqueue_registers_the_definition<S: Shop>(db: TestDb) {
    let (ledger, mut shop) = (db.ledger().await, S::open(&db).await);
    shop.begin().await;
    shop.order(1).await;
    let enqueued = tokio::time::timeout(TIMEOUT, shop.enqueue(&ledger, &ship("ada", 1))).await;
    let (_, wake) = enqueued.expect("registration must not wait for the caller's commit").unwrap();
    shop.commit().await;
    wake.send().await;
    // A job enqueued by name gets the type's settings.
    let job = spec! { name: Some(Name::new("name", "ship").unwrap()), ..JobSpec::new(acta::Json::null()) };
    let enqueue = JobBatch::new("orders".parse().unwrap(), vec![job]);
    let added = ledger.store().add(enqueue).await.unwrap().remove(0);
    assert_eq!(ledger.job(&added.id).await.unwrap().job.standing.max_attempts, 3);
}

async fn rejected_job_leaves_the_transaction_usable<S: Shop>(db: TestDb) {
    let (ledger, mut shop) = (db.ledger().await, S::open(&db).await);
    shop.begin().await;
    shop.order(1).await;
    let error = shop.enqueue(&ledger, &ship(&"x".repeat(600), 1)).await.unwrap_err();
    assert!(error.is_invalid(), "{error}");
    let error = shop.enqueue_many(&ledger, &[ship("ada", 2), ship("", 3)]).await.unwrap_err();
    assert!(error.to_string().starts_with("element 1:"), "{error}");
    let (none, _wake) = shop.enqueue_many(&ledger, &[]).await.unwrap();
    assert_eq!(none, []);
    shop.enqueue(&ledger, &ship("ada", 4)).await.unwrap().1.send().await;
    // This error can only be detected by querying the ledger.
    let error = shop.enqueue(&ledger, &Shout).await.unwrap_err();
    assert!(error.is_invalid() && error.to_string().contains("only by case"), "{error}");
    shop.commit().await;
    assert_eq!((shop.orders().await, jobs(&ledger).await), (1, 1));
    assert_eq!(
        ledger.store().queues(QueueFilter::default()).await.unwrap().queues.len(),
        1,
        "the rejected job should not create its queue"
    );
}

macro_rules! with_every_driver {
    ($($scenario:ident),* $(,)?) => {
        mod sqlx_sqlite { $(#[test] fn $scenario() { super::shop::on_sqlite(super::$scenario::<super::sqlite::Sqlx>); })* }
        mod rusqlite { $(#[test] fn $scenario() { super::shop::on_sqlite(super::$scenario::<super::sqlite::Rusqlite>); })* }
        mod sqlx_postgres {
            $(#[test]
            #[ignore = "needs PostgreSQL"]
            fn $scenario() { super::shop::on_postgres(super::$scenario::<super::postgres::Sqlx>); })*
        }
        mod tokio_postgres {
            $(#[test]
            #[ignore = "needs PostgreSQL"]
            fn $scenario() { super::shop::on_postgres(super::$scenario::<super::postgres::Tokio>); })*
        }
    };
}

with_every_driver! {
    job_commits_with_application_data,
    rollback_discards_the_job,
    a_signal_commits_or_rolls_back_with_the_transaction,
    no_handler_starts_before_the_commit,
    wake_starts_idle_workers,
    duplicate_returns_the_existing_job,
    jobs_of_a_lane_keep_their_order,
    first_enqueue_registers_the_definition,
    rejected_job_leaves_the_transaction_usable,
    job_succeeds_with_the_commit,
    lost_job_cannot_be_completed,
    a_full_queue_refuses_the_job,
    a_chain_is_added_and_completed_in_transactions,
    a_job_follows_the_predecessor_of_a_cancelled_successor,
    the_last_payload_survives_a_race_with_claims,
    a_step_commits_or_rolls_back_with_its_writes,
    a_run_cannot_end_well_with_an_uncommitted_step,
    nothing_begins_after_a_rollback_but_its_repeat,
    a_transaction_with_two_steps_is_repeated_as_a_whole,
    a_rollback_inside_a_plain_step_disturbs_no_other_branch,
    a_replay_acts_on_no_result_of_another_turn,
    a_loop_that_skips_a_lost_step_repeats_no_other,
    a_job_cannot_complete_past_a_failed_child,
    a_step_needs_its_claim_and_its_ledger,
    no_step_begins_in_a_job_that_is_being_cancelled,
    a_step_in_a_transaction_is_encrypted_and_keeps_its_place,
}
