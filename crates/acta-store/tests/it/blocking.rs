//! What the stores do while another process holds a lock.

use std::sync::Arc;
use std::time::Duration;

use acta_core::interface::{Claim, ClaimOutcome, Claimant, Delivered, Enqueued, Heartbeats, JobBatch, RequestKey};
use acta_core::model::JobSpec;
use acta_core::{Clock as _, QueueConfig, Result, Span, Store, StoreExt as _, SystemClock};
use acta_store::{FileStore, PostgresStore, SqliteStore, file, postgres, sqlite};
use acta_testkit::fixture::{label, namespace, new_job, with_key};
use acta_testkit::postgres::Database;
use tokio::task::JoinHandle;

use crate::common::session::{Session, ledger};

struct Fixture {
    store: Arc<PostgresStore>,
    application: Session,
    observer: Session,
    _database: Database,
}

/// Turns a hang into a failure.
async fn eventually<T>(future: impl Future<Output = T>) -> T {
    tokio::time::timeout(Duration::from_secs(40), future).await.expect("the call hangs")
}

impl Fixture {
    /// A ledger with a job in each of the queues `a` and `b`.
    async fn new() -> Self {
        let database = ledger();
        let url = database.url();
        let fixture = Self {
            store: Arc::new(PostgresStore::new(&url.parse().unwrap(), postgres::Options::default()).unwrap()),
            application: Session::open(&url).await,
            observer: Session::open(&url).await,
            _database: database,
        };
        for queue in ["a", "b"] {
            fixture.add(queue, new_job()).await.unwrap().unwrap();
        }
        fixture
    }

    fn add(&self, queue: &str, job: JobSpec) -> JoinHandle<Result<Vec<Enqueued>>> {
        let (store, namespace) = (Arc::clone(&self.store), namespace(queue));
        tokio::spawn(async move { store.add(JobBatch::new(namespace, vec![job])).await })
    }

    /// Claims a job and returns its heartbeat.
    async fn claim(&self, queue: &str) -> Heartbeats {
        let claimed = eventually(self.store.claim(Claim::one(namespace(queue), label("r")))).await.unwrap();
        let ClaimOutcome::Claimed(jobs) = claimed.outcome else { panic!("{claimed:?}") };
        let beats = vec![(jobs[0].identity.id.clone(), Claimant::fence(1))];
        Heartbeats { namespace: namespace(queue), beats, lease: None, worker: None }
    }

    /// Waits until the number of sessions that wait for a lock or sleep meets an SQL comparison.
    async fn until_waiting(&self, comparison: &str) {
        let query = format!(
            "SELECT count(*) {comparison} FROM pg_stat_activity
             WHERE datname = current_database() AND wait_event_type IN ('Lock', 'Timeout')"
        );
        eventually(async { while self.observer.one(&query).await != "t" {} }).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs PostgreSQL"]
async fn a_shared_add_gives_way_to_a_lock_unless_that_is_its_own_earlier_try() {
    let fixture = Fixture::new().await;
    let add = |request: &str, key: &str, is_shared| {
        let (store, queue) = (Arc::clone(&fixture.store), namespace("a"));
        let request = RequestKey::new(&queue, request, "digest", SystemClock.now()).unwrap();
        let batch = JobBatch::new(queue, vec![new_job(), with_key(key)]).shared(is_shared);
        tokio::spawn(async move { store.add_request(batch, request).await })
    };
    fixture.application.run("BEGIN; SELECT id FROM acta.enqueue('a', '1', dedup_key => 'k')").await;
    assert!(add("refused", "k", true).await.unwrap().unwrap_err().is_locked());
    assert_eq!(add("refused", "free", true).await.unwrap().unwrap().len(), 2, "the request's key is still unused");

    let first = add("repeated", "k", false);
    fixture.until_waiting("= 1").await;
    let repeat = add("repeated", "k", true);
    let waiting = "SELECT count(*) FROM pg_stat_activity WHERE datname = current_database() AND wait_event = 'advisory'
                   AND query NOT LIKE '%_add_request%'";
    eventually(async { while fixture.observer.one(waiting).await != "1" {} }).await;
    fixture.application.run("ROLLBACK").await;
    assert!(matches!(first.await.unwrap().unwrap()[0], Delivered::Now { created: true, .. }));
    assert!(matches!(repeat.await.unwrap().unwrap()[0], Delivered::Before(_)));
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow, and needs PostgreSQL; runs in ./test full"]
async fn blocked_enqueues_give_up_and_hold_up_no_other_call() {
    let fixture = Fixture::new().await;
    fixture
        .application
        .run("BEGIN; SELECT acta.enqueue(q, '1', dedup_key => 'k') FROM unnest('{a,b}'::text[]) q")
        .await;
    let blocked: Vec<_> = ["a", "b"].repeat(6).into_iter().map(|queue| fixture.add(queue, with_key("k"))).collect();
    fixture.until_waiting(">= 2").await;
    let beats = fixture.claim("b").await;
    assert!(fixture.store.heartbeat(beats).await.unwrap()[0].is_ok());
    fixture.add("a", with_key("another")).await.unwrap().unwrap();
    assert!(!blocked.iter().any(JoinHandle::is_finished), "the other calls waited for a blocked one");
    for call in blocked {
        assert!(eventually(call).await.unwrap().unwrap_err().is_busy());
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs PostgreSQL"]
async fn blocked_enqueues_succeed_when_the_lock_is_freed() {
    let fixture = Fixture::new().await;
    fixture.application.run("BEGIN; SELECT acta.enqueue('a', '1', dedup_key => 'k')").await;
    let blocked = [(); 6].map(|()| fixture.add("a", with_key("k")));
    fixture.until_waiting(">= 2").await;
    fixture.application.run("SELECT pg_sleep(0.5); ROLLBACK").await;
    let mut created = 0;
    for call in blocked {
        created += usize::from(call.await.unwrap().unwrap()[0].created);
    }
    assert_eq!(created, 1);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs PostgreSQL"]
async fn slow_statements_leave_room_for_heartbeats_and_are_cancelled_when_abandoned() {
    let fixture = Fixture::new().await;
    let beats = fixture.claim("b").await;
    let slow =
        "CREATE FUNCTION slow() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN PERFORM pg_sleep(600); RETURN NEW; END';
                CREATE TRIGGER slow BEFORE INSERT ON acta.jobs FOR EACH ROW EXECUTE FUNCTION slow()";
    fixture.application.run(slow).await;
    let slow = [(); 6].map(|()| fixture.add("a", new_job()));
    fixture.until_waiting("= 3").await;
    assert!(eventually(fixture.store.heartbeat(beats)).await.unwrap()[0].is_ok());
    slow.iter().for_each(JoinHandle::abort);
    fixture.until_waiting("= 0").await;
    fixture.claim("a").await;
    assert_eq!(fixture.observer.one("SELECT count(*) FROM acta.jobs").await, "2");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs PostgreSQL"]
async fn a_limit_change_that_waits_lets_heartbeats_through() {
    let fixture = Fixture::new().await;
    let beats = fixture.claim("b").await;
    fixture.application.run("BEGIN; SELECT acta.claim('a', 'sql')").await;
    let policy = serde_json::from_str(r#"{"limits": [{"name": "all", "concurrency": 1}]}"#).unwrap();
    let store = Arc::clone(&fixture.store);
    let change = tokio::spawn(async move { store.swap_config(namespace("a"), QueueConfig::default(), policy).await });
    fixture.until_waiting("= 1").await;
    assert!(fixture.store.heartbeat(beats).await.unwrap()[0].is_ok());
    fixture.application.run("COMMIT").await;
    assert_eq!(change.await.unwrap(), Ok(true));
}

/// Queues two writes behind a lock, which is freed when the first has given up.
async fn queued_writes_give_up_together(store: &dyn Store, lock: impl Sized) {
    let add = || store.add(JobBatch::new(namespace("q"), vec![new_job()]));
    let (first, second) = tokio::join!(async { add().await.inspect_err(|_| drop(lock)) }, add());
    assert!(first.unwrap_err().is_unavailable() && second.unwrap_err().is_unavailable());
    add().await.unwrap();
}

#[tokio::test]
#[ignore = "slow; runs in ./test full"]
async fn lock_waits_do_not_add_up_on_sqlite_and_files() {
    let folder = tempfile::tempdir().unwrap();
    let database = SqliteStore::open(folder.path().join("acta.db"), sqlite::Options::default()).unwrap();
    let transaction = rusqlite::Connection::open(database.path()).unwrap();
    transaction.execute_batch("BEGIN IMMEDIATE").unwrap();
    let files = FileStore::open(folder.path(), file::Options::default()).unwrap();
    let lock = std::fs::File::create(folder.path().join(".lock")).unwrap();
    lock.lock().unwrap();
    tokio::join!(queued_writes_give_up_together(&database, transaction), queued_writes_give_up_together(&files, lock));
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs PostgreSQL"]
async fn an_open_replacement_holds_up_only_its_own_lane() {
    let fixture = Fixture::new().await;
    let replace = "SELECT acta.enqueue('c', '1', lane => 'busy', dedup_key => 'k', on_duplicate => 'replace', max_delay => '1 minute')";
    fixture.application.run(replace).await;
    fixture.application.run("SELECT acta.enqueue('c', '2', lane => 'other', timeout => '90 seconds')").await;
    fixture.application.run(&format!("BEGIN; {}", replace.replace("'1'", "'3'"))).await;
    let claim = async || {
        let claimed = fixture.store.claim(Claim { count: 5, ..Claim::one(namespace("c"), label("r")) }).await.unwrap();
        let ClaimOutcome::Claimed(jobs) = claimed.outcome else { panic!("{claimed:?}") };
        jobs.iter()
            .map(|job| format!("{} {:?}", job.identity.payload, job.standing.timeout().map(Span::as_millis)))
            .collect::<Vec<_>>()
    };
    assert_eq!(claim().await, ["2 Some(90000)"]);
    fixture.application.run("COMMIT").await;
    assert_eq!(claim().await, ["3 None"]);
}
