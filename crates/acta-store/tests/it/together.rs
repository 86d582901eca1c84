//! What concurrent callers and processes share on PostgreSQL: a commit, and the news of a job.

use std::collections::BTreeSet;
use std::time::Duration;

use acta_core::interface::{Claim, ClaimOutcome, Claimant, Delivered, JobBatch, Outcome, RequestKey, Settlement, Wave};
use acta_core::model::JobSpec;
use acta_core::{Clock as _, Error, JobId, QueueConfig, Result, Store, StoreExt as _, SystemClock};
use acta_store::{PostgresStore, postgres};
use acta_testkit::fixture::{label, namespace, new_job, with_key};
use acta_testkit::postgres::Database;
use futures_util::future::join_all;
use tokio::time::timeout;

use crate::common::session::{Session, ledger};

fn open(database: &Database) -> PostgresStore {
    PostgresStore::new(&database.url().parse().unwrap(), postgres::Options::default()).unwrap()
}

/// A ledger with one job in the queue `q`.
async fn with_queue() -> (PostgresStore, Session, Database) {
    let database = ledger();
    let store = open(&database);
    store.add(JobBatch::new(namespace("q"), vec![new_job()])).await.unwrap();
    (store, Session::open(&database.url()).await, database)
}

/// Sends a job as a client does, under the key with this number.
async fn add(store: &PostgresStore, number: u64, content: &str, jobs: Vec<JobSpec>) -> Result<Vec<Delivered>> {
    let key = format!("caller acta-{number:012x}-{number:020x}");
    let key = RequestKey::new(&namespace("q"), &key, content, SystemClock.now())?;
    store.add_request(JobBatch::new(namespace("q"), jobs), key).await
}

async fn add_one(store: &PostgresStore, number: u64, job: JobSpec) -> Result<Delivered> {
    Ok(add(store, number, "content", vec![job]).await?.remove(0))
}

fn is_created(answer: &Result<Delivered>) -> bool {
    matches!(answer, Ok(Delivered::Now { created: true, .. }))
}

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn concurrent_requests_share_a_commit_and_are_each_known_again() {
    let (store, observer, _database) = with_queue().await;
    let first = join_all((1..=8).map(|number| add_one(&store, number, new_job()))).await;
    assert!(first.iter().all(is_created), "{first:?}");
    assert_eq!(observer.one("SELECT count(DISTINCT xmin::text) FROM acta.jobs").await, "2");
    for (number, answer) in (1..).zip(first) {
        assert_eq!(add_one(&store, number, new_job()).await, answer.map(|answer| answer.again()));
        assert!(matches!(add(&store, number, "other", vec![new_job()]).await, Err(Error::Conflict { .. })));
    }
}

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn a_repeat_or_a_refusal_among_concurrent_requests_changes_no_other_answer() {
    let (store, observer, _database) = with_queue().await;
    add_one(&store, 1, new_job()).await.unwrap();
    // A client withdraws a try that may still arrive.
    add(&store, 2, "nothing", Vec::new()).await.unwrap();
    let mut invalid = new_job();
    invalid.max_attempts = Some(0);
    for (fresh, (number, job)) in (10..).step_by(2).zip([(1, new_job()), (2, new_job()), (3, invalid)]) {
        let (before, odd, after) = tokio::join!(
            add_one(&store, fresh, new_job()),
            add_one(&store, number, job),
            add_one(&store, fresh + 1, new_job())
        );
        assert!(is_created(&before) && is_created(&after), "{before:?} {after:?}");
        assert_eq!(odd.is_ok(), matches!(odd, Ok(Delivered::Before(_))), "{odd:?}");
        assert_eq!(odd.is_ok(), number == 1, "{odd:?}");
    }
    let twice = join_all([20, 20].map(|number| add_one(&store, number, new_job()))).await;
    assert_eq!(twice.iter().filter(|answer| is_created(answer)).count(), 1, "{twice:?}");
    let same_key = join_all([21, 22].map(|number| add_one(&store, number, with_key("k")))).await;
    assert_eq!(same_key.iter().map(is_created).collect::<Vec<_>>(), [true, false]);
    assert_eq!(observer.one("SELECT count(*) FROM acta.jobs").await, "10");
}

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn concurrent_requests_do_not_pass_a_full_backlog_together() {
    let (store, _, _database) = with_queue().await;
    let capped: QueueConfig = serde_json::from_str(r#"{"maxBacklog": 2}"#).unwrap();
    assert_eq!(store.swap_config(namespace("q"), QueueConfig::default(), capped).await, Ok(true));
    let answers = join_all((1..=20).map(|number| add_one(&store, number, new_job()))).await;
    assert!(answers.iter().any(|answer| answer.as_ref().is_err_and(Error::is_queue_full)), "{answers:?}");
}

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn a_locked_key_holds_up_only_its_own_request() {
    let (store, application, _database) = with_queue().await;
    application.run("BEGIN; SELECT id FROM acta.enqueue('q', '1', dedup_key => 'locked')").await;
    let others = async {
        let answers = join_all([add_one(&store, 2, with_key("free")), add_one(&store, 3, new_job())]).await;
        application.run("ROLLBACK").await;
        answers
    };
    let (blocked, others) = tokio::join!(add_one(&store, 1, with_key("locked")), others);
    assert!(is_created(&blocked) && others.iter().all(is_created), "{blocked:?} {others:?}");
}

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn another_process_tells_of_the_jobs_that_are_followed_and_of_no_others() {
    let (follower, observer, database) = with_queue().await;
    let (worker, queue) = (open(&database), namespace("q"));
    follower.add(JobBatch::new(queue.clone(), vec![new_job()])).await.unwrap();
    let mut ids = BTreeSet::new();
    for _ in 0..2 {
        let claimed = worker.claim(Claim::one(queue.clone(), label("r"))).await.unwrap().outcome;
        let ClaimOutcome::Claimed(jobs) = claimed else { panic!("{claimed:?}") };
        ids.insert((jobs[0].row, jobs[0].identity.id.clone()));
    }
    let ((_, other), (row, wanted)) = (ids.pop_first().unwrap(), ids.pop_first().unwrap());
    // A worker's process listens once it has waited for jobs.
    let seen = worker.changed(queue.clone(), None).await.unwrap();
    let seen = worker.changed(queue.clone(), Some(seen)).await.unwrap();
    let token = loop {
        match follower.followed(queue.clone(), vec![row], None).await.unwrap() {
            Some(token) => break token,
            None => drop(observer.one("SELECT 1").await),
        }
    };
    // Notifications arrive in order, so the worker has the announcement once it has this.
    follower.add(JobBatch::new(queue.clone(), vec![new_job()])).await.unwrap();
    worker.changed(queue.clone(), Some(seen)).await.unwrap();

    let settle = async |id: JobId| {
        let settlement = Settlement { id, claimant: Claimant::fence(1), outcome: Outcome::Succeeded(None) };
        worker.settle(Wave { namespace: queue.clone(), settlements: vec![settlement] }).await.unwrap();
    };
    settle(other).await;
    settle(wanted).await;
    let told = timeout(Duration::from_secs(40), follower.followed(queue.clone(), Vec::new(), Some(token))).await;
    assert_eq!(told, Ok(Ok(Some(token + 1))));
}
