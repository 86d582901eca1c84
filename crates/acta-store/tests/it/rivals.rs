//! A PostgreSQL claim passes over the jobs that other open transactions have locked, and over no others.

use acta_testkit::block_on;

use crate::common::session::{Session, ledger};

const CLAIM: &str = "SELECT payload::text FROM acta.claim('q', 'r')";
const UNTAKEN: &str = "SELECT job FROM acta._candidates(1, NULL, 10, 0, skips_taken => true)";

async fn with_four_jobs(url: &str) -> Session {
    let session = Session::open(url).await;
    session.run("SELECT acta.enqueue('q', to_json(n)) FROM generate_series(1, 4) n").await;
    session
}

#[test]
#[ignore = "needs PostgreSQL"]
fn a_taken_job_is_no_candidate_until_its_claim_is_rolled_back() {
    let database = ledger();
    block_on(async {
        let (session, rival) = (with_four_jobs(&database.url()).await, Session::open(&database.url()).await);
        assert_eq!(rival.one(&format!("BEGIN; {CLAIM}")).await, "1");
        assert_eq!(session.lines(UNTAKEN).await, ["2", "3", "4"]);
        // A snapshot lists the rival once a later transaction has ended.
        assert_eq!(session.one(CLAIM).await, "2");
        assert_eq!(session.lines(UNTAKEN).await, ["3", "4"]);
        rival.run("ROLLBACK").await;
        assert_eq!(session.one(CLAIM).await, "1");
    });
}

#[test]
#[ignore = "needs PostgreSQL"]
fn own_locks_and_released_locks_hide_no_job() {
    let database = ledger();
    let lock = |job: u32| format!("SELECT FROM acta.standing WHERE job = {job} FOR UPDATE");
    block_on(async {
        let (session, other) = (with_four_jobs(&database.url()).await, Session::open(&database.url()).await);
        other.run(&lock(1)).await;
        other.run(&format!("BEGIN; SAVEPOINT s; {}; ROLLBACK TO s", lock(2))).await;
        session.run(&format!("BEGIN; {}; SAVEPOINT s; {}", lock(3), lock(4))).await;
        for payload in ["1", "2", "3", "4"] {
            assert_eq!(session.one(CLAIM).await, payload);
        }
    });
}

#[test]
#[ignore = "needs PostgreSQL"]
fn many_savepoints_do_not_make_many_rivals() {
    let database = ledger();
    block_on(async {
        let (session, loader) = (Session::open(&database.url()).await, Session::open(&database.url()).await);
        loader.run("CREATE TABLE loaded (n integer)").await;
        loader.run(&format!("BEGIN; {}", "SAVEPOINT s; INSERT INTO loaded VALUES (1); RELEASE s;".repeat(5_000))).await;
        let unlisted = "SELECT cardinality(acta._rivals()) - count(*) FROM pg_snapshot_xip(pg_current_snapshot())";
        assert!(session.one(unlisted).await.parse::<u32>().unwrap() <= 100);
    });
}
