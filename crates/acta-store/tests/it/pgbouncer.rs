//! `PgBouncer` in transaction mode, where any session state would leak to other clients.

use std::fs;
use std::net::TcpStream;
use std::process::{Child, Command, Stdio};
use std::sync::Arc;
use std::time::{Duration, Instant};

use crate::common::child::{add, label, numbered, queue};
use crate::common::session::{Session, ledger};
use acta_core::interface::{
    Action, Claim, ClaimOptions, ClaimOutcome, Claimant, Heartbeats, Operation, Outcome, Settlement, Wave,
};
use acta_core::{Job, State, Store, StoreExt as _};
use acta_store::{PostgresStore, postgres};
use acta_testkit::postgres::{Server, free_port, not_root};

/// The number of tasks that share the connections, and of jobs per task.
const TASKS: usize = 16;
const EACH: usize = 20;

struct Bouncer {
    process: Child,
    port: u16,
    _folder: tempfile::TempDir,
}

impl Bouncer {
    /// Starts `PgBouncer` in front of the test server.
    fn start() -> Self {
        let program = acta_testkit::server_program("pgbouncer", "pgbouncer");
        let folder = tempfile::tempdir().unwrap();
        let port = free_port();
        let server = Server::shared_url().rsplit_once('/').unwrap().0.rsplit_once(':').unwrap().1;
        let settings = format!(
            "[databases]\n* = host=127.0.0.1 port={server} user=postgres\n[pgbouncer]\nlisten_addr = 127.0.0.1\n\
             listen_port = {port}\nunix_socket_dir =\nauth_type = any\npool_mode = transaction\ndefault_pool_size = 2\n\
             application_name_add_host = 1\n"
        );
        let path = folder.path().join("pgbouncer.ini");
        fs::write(&path, settings).unwrap();
        Command::new("chmod").args(["-R", "a+rX"]).arg(folder.path()).status().unwrap();
        let mut command = not_root(&program);
        command.arg("--quiet").arg(&path).stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null());
        let bouncer = Self { process: command.spawn().unwrap(), port, _folder: folder };
        for _ in 0..100_000 {
            if TcpStream::connect(("127.0.0.1", port)).is_ok() {
                return bouncer;
            }
            std::thread::yield_now();
        }
        panic!("PgBouncer does not start");
    }
}

impl Drop for Bouncer {
    fn drop(&mut self) {
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}

/// Runs a mix of producer, worker and operator calls. Returns the number of jobs settled.
async fn work(store: Arc<PostgresStore>, task: usize) -> usize {
    add(&*store, (0..EACH).map(|index| numbered(task * EACH + index)).collect()).await.unwrap();
    let claim = Claim { count: 3, ..Claim::one(queue(), label(&format!("w{task}"))) };
    let mut held: Vec<Job> = Vec::new();
    let mut done = 0;
    loop {
        let beats = held.iter().map(|job| (job.identity.id.clone(), Claimant::fence(job.standing.fence))).collect();
        for beat in store.heartbeat(Heartbeats { namespace: queue(), beats, lease: None, worker: None }).await.unwrap()
        {
            assert!(!beat.unwrap().cancel_requested);
        }
        if let Some(job) = held.first() {
            for action in [Action::Pause, Action::Resume] {
                let ids = vec![job.identity.id.clone()];
                let act = Operation { namespace: queue(), ids, action, actor: None, reason: None };
                assert!(store.operate(act).await.unwrap().remove(0).unwrap().changed);
            }
        }
        let settlements = held
            .iter()
            .map(|job| Settlement {
                id: job.identity.id.clone(),
                claimant: Claimant::fence(job.standing.fence),
                outcome: Outcome::Succeeded(None),
            })
            .collect();
        let (answers, claimed) = store
            .exchange(Some(Wave { namespace: queue(), settlements }), claim.clone(), ClaimOptions::default())
            .await
            .unwrap();
        done += answers.into_iter().map(|answer| assert_eq!(answer.unwrap().state, State::Succeeded)).count();
        match claimed.outcome {
            ClaimOutcome::Claimed(jobs) => held = jobs,
            _ => return done,
        }
    }
}

#[test]
#[ignore = "needs PostgreSQL and PgBouncer; runs in ./test full"]
fn sixteen_tasks_share_four_client_and_two_server_connections() {
    let bouncer = Bouncer::start();
    let database = ledger();
    let url = database.url();
    let name = url.rsplit_once('/').unwrap().1;
    let pooled = format!("postgres://postgres@127.0.0.1:{}/{name}", bouncer.port);
    let options = postgres::Options { connections: 4, ..postgres::Options::default() };
    let store = Arc::new(PostgresStore::new(&pooled.parse().unwrap(), options).unwrap());
    let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(2).enable_all().build().unwrap();
    let done = runtime.block_on(async {
        let tasks: Vec<_> = (0..TASKS).map(|task| tokio::spawn(work(Arc::clone(&store), task))).collect();
        let mut done = 0;
        for task in tasks {
            done += task.await.unwrap();
        }
        let session = Session::open(&url).await;
        let left = session.lines("SELECT state, count(*) FROM acta.standing GROUP BY 1").await;
        assert_eq!(left, [format!("6|{}", TASKS * EACH)]);
        // The public SQL functions also work in any session.
        let shop = Session::open(&pooled).await;
        let id = shop.one("SELECT id FROM acta.enqueue('shop', '1')").await;
        assert_eq!(shop.one("SELECT fence FROM acta.claim('shop', 'w')").await, "1");
        assert_eq!(shop.one(&format!("SELECT state FROM acta.complete('shop', '{id}', 1)")).await, "succeeded");
        assert_eq!(store.job(acta_core::JobId::new(&id).unwrap()).await.unwrap().job.standing.state, State::Succeeded);
        // After enough calls the store detects the pooler and leaves no session state.
        let begun = Instant::now();
        let mut calls = 0;
        while calls < 100 || begun.elapsed() < Duration::from_millis(500) {
            add(&*store, vec![numbered(calls)]).await.unwrap();
            calls += 1;
        }
        let other = Session::open(&pooled).await;
        shop.run("BEGIN").await;
        for session in [&shop, &other] {
            assert_eq!(session.one("SELECT count(*) FROM pg_listening_channels()").await, "0");
            assert_eq!(session.one("SELECT count(*) FROM pg_prepared_statements").await, "0");
        }
        shop.run("COMMIT").await;
        done
    });
    assert_eq!(done, TASKS * EACH, "each was done once");
    drop(store);
    drop(runtime);
    drop(bouncer);
}

#[test]
#[ignore = "needs PostgreSQL and PgBouncer; runs in ./test full"]
fn a_success_wakes_the_workers_of_its_own_process() {
    let (bouncer, database) = (Bouncer::start(), ledger());
    let url = database.url();
    let pooled = format!("postgres://postgres@127.0.0.1:{}/{}", bouncer.port, url.rsplit_once('/').unwrap().1);
    acta_testkit::block_on(async {
        let store = PostgresStore::new(&pooled.parse().unwrap(), postgres::Options::default()).unwrap();
        // Finding the pooler counts as a change.
        store.changed(queue(), Some(store.changed(queue(), None).await.unwrap())).await.unwrap();
        add(&store, vec![numbered(0)]).await.unwrap();
        let ClaimOutcome::Claimed(jobs) = store.claim(Claim::one(queue(), label("w"))).await.unwrap().outcome else {
            panic!("the job is ready");
        };
        let before = store.changed(queue(), None).await.unwrap();
        let (id, claimant) = (jobs[0].identity.id.clone(), Claimant::fence(1));
        let settlements = vec![Settlement { id, claimant, outcome: Outcome::Succeeded(None) }];
        store.settle(Wave { namespace: queue(), settlements }).await.unwrap();
        assert_ne!(store.changed(queue(), None).await.unwrap(), before, "a job may have waited for this one");
    });
}

/// The store asks the server after eight quiet seconds, and would give up two seconds later.
#[tokio::test]
#[ignore = "needs PostgreSQL and PgBouncer; runs in ./test full"]
async fn a_slow_statement_is_not_cut_although_the_pooler_renames_each_client() {
    let (bouncer, database) = (Bouncer::start(), ledger());
    let url = database.url();
    let pooled = format!("postgres://postgres@127.0.0.1:{}/{}", bouncer.port, url.rsplit_once('/').unwrap().1);
    let store = PostgresStore::new(&pooled.parse().unwrap(), postgres::Options::default()).unwrap();
    let session = Session::open(&url).await;
    session
        .run("CREATE FUNCTION slow() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN PERFORM pg_sleep(12); RETURN NEW; END'")
        .await;
    session.run("CREATE TRIGGER slow BEFORE INSERT ON acta.jobs FOR EACH ROW EXECUTE FUNCTION slow()").await;
    assert_eq!(add(&store, vec![numbered(1)]).await.map(|ids| ids.len()), Ok(1));
}
