//! Controlled interleavings of two PostgreSQL sessions, where one acts while the other waits for a lock.

use std::sync::Arc;

use crate::common::session::{Session, ledger};
use acta_core::interface::{Claim, ClaimOptions, ClaimOutcome, Claimant, Hold, JobBatch, Outcome, Settlement, Wave};
use acta_core::model::JobSpec;
use acta_core::{Error, Name, OnDuplicate, Store, StoreExt as _};
use acta_store::{PostgresStore, postgres};
use acta_testkit::fixture::{in_lane, json, label, namespace, new_job};
use acta_testkit::postgres::{Database, Server, sql};
use acta_testkit::spec;
use acta_testkit::workflows::{Options as _, plain};

fn open(database: &Database) -> Arc<PostgresStore> {
    Arc::new(PostgresStore::new(&database.url().parse().unwrap(), postgres::Options::default()).unwrap())
}

/// Returns once a session in this database is waiting for a lock.
async fn until_blocked(session: &Session) {
    let waiting =
        "SELECT count(*) FROM pg_stat_activity WHERE datname = current_database() AND wait_event_type = 'Lock'";
    while session.one(waiting).await == "0" {}
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs PostgreSQL"]
async fn a_job_is_claimable_after_a_concurrent_definition() {
    let database = ledger();
    let (store, session, other) =
        (open(&database), Session::open(&database.url()).await, Session::open(&database.url()).await);
    // The watermark for the default priority already exists.
    store.add(JobBatch::new(namespace("q"), vec![new_job()])).await.unwrap();
    session.run("BEGIN; INSERT INTO acta.names (name, is_defined, priority) VALUES ('urgent', true, 70)").await;
    let adding = Arc::clone(&store);
    let added = tokio::spawn(async move {
        let urgent = spec! { name: Some(Name::new("name", "urgent").unwrap()), ..JobSpec::new(json("1")) };
        adding.add(JobBatch::new(namespace("q"), vec![urgent])).await
    });
    until_blocked(&other).await;
    session.run("COMMIT").await;
    added.await.unwrap().unwrap();
    let answer = store.claim(Claim { count: 5, ..Claim::one(namespace("q"), label("r")) }).await.unwrap();
    let ClaimOutcome::Claimed(jobs) = answer.outcome else { panic!("{answer:?}") };
    assert_eq!(jobs.iter().map(|job| job.standing.priority).collect::<Vec<_>>(), [70, 50]);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs PostgreSQL"]
async fn a_blocked_claim_sees_a_concurrent_queue_pause() {
    let database = ledger();
    let (store, session, other) =
        (open(&database), Session::open(&database.url()).await, Session::open(&database.url()).await);
    let jobs = vec![in_lane("a"), in_lane("a"), new_job()];
    store.add(JobBatch::new(namespace("q"), jobs)).await.unwrap();
    let claim = |count| Claim { count, ..Claim::one(namespace("q"), label("r")) };
    let ClaimOutcome::Claimed(head) = store.claim(claim(1)).await.unwrap().outcome else { panic!() };
    session.run("BEGIN; SELECT 1 FROM acta.lanes FOR UPDATE").await;
    let exchanging = Arc::clone(&store);
    let exchanged = tokio::spawn(async move {
        let (id, claimant) = (head[0].identity.id.clone(), Claimant::fence(head[0].standing.fence));
        let settlements = vec![Settlement { id, claimant, outcome: Outcome::Succeeded(None) }];
        exchanging
            .exchange(Some(Wave { namespace: namespace("q"), settlements }), claim(10), ClaimOptions::default())
            .await
    });
    until_blocked(&other).await;
    let hold = |paused| Hold { namespace: namespace("q"), lane: None, paused, actor: None, reason: None };
    store.hold(hold(true)).await.unwrap();
    session.run("COMMIT").await;
    let (settled, answer) = exchanged.await.unwrap().unwrap();
    assert!(settled[0].is_ok(), "{settled:?}");
    assert!(matches!(answer.outcome, ClaimOutcome::Nothing(_)), "{answer:?}");
    store.hold(hold(false)).await.unwrap();
    let ClaimOutcome::Claimed(rest) = store.claim(claim(10)).await.unwrap().outcome else { panic!() };
    assert_eq!(rest.len(), 2);
}

/// A claim waits for the lanes of pending jobs, and on a queue that takes turns, for other claims.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs PostgreSQL"]
async fn a_claim_takes_nothing_from_a_queue_that_was_paused_while_it_waited() {
    for obstacle in ["lane", "claim"] {
        let database = ledger();
        let (store, session, other) =
            (open(&database), Session::open(&database.url()).await, Session::open(&database.url()).await);
        let jobs = vec![in_lane("a"), new_job()];
        store.add(JobBatch::new(namespace("q"), jobs)).await.unwrap();
        if obstacle == "lane" {
            session.run("SELECT acta.enqueue('q', '1', lane => 'a')").await;
            session.run("BEGIN; SELECT 1 FROM acta.lanes FOR UPDATE").await;
        } else {
            let before = store.config(namespace("q")).await.unwrap();
            let mut after = before.clone();
            after.fair_by = Some("/tenant".into());
            store.swap_config(namespace("q"), before, after).await.unwrap();
            session.run("BEGIN; SELECT acta.claim('q', 'other')").await;
        }
        let claim = || Claim { count: 10, ..Claim::one(namespace("q"), label("r")) };
        let claiming = Arc::clone(&store);
        let claimed = tokio::spawn(async move { claiming.claim(claim()).await });
        until_blocked(&other).await;
        let hold = |paused| Hold { namespace: namespace("q"), lane: None, paused, actor: None, reason: None };
        store.hold(hold(true)).await.unwrap();
        session.run("ROLLBACK").await;
        let answer = claimed.await.unwrap().unwrap();
        assert!(matches!(answer.outcome, ClaimOutcome::Nothing(_)), "{obstacle}: {answer:?}");
        store.hold(hold(false)).await.unwrap();
        let ClaimOutcome::Claimed(rest) = store.claim(claim()).await.unwrap().outcome else { panic!("{obstacle}") };
        assert_eq!(rest.len(), 2, "{obstacle}");
    }
}

/// A session that has locked the first row can also lock the second, while a batch that lists them in reverse waits.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs PostgreSQL"]
async fn a_batch_locks_jobs_in_the_global_order() {
    let database = ledger();
    let (store, session, other) =
        (open(&database), Session::open(&database.url()).await, Session::open(&database.url()).await);
    store.add(JobBatch::new(namespace("q"), vec![new_job(), new_job()])).await.unwrap();
    let claim = Claim { count: 2, ..Claim::one(namespace("q"), label("r")) };
    let ClaimOutcome::Claimed(jobs) = store.claim(claim).await.unwrap().outcome else { panic!() };
    let settle = |job: &acta_core::Job| Settlement {
        id: job.identity.id.clone(),
        claimant: Claimant::fence(job.standing.fence),
        outcome: Outcome::Release,
    };
    let wave = Wave { namespace: namespace("q"), settlements: jobs.iter().rev().map(settle).collect() };
    session.run(&format!("BEGIN; SELECT 1 FROM acta.standing WHERE job = {} FOR UPDATE", jobs[0].row)).await;
    let settled = tokio::spawn(async move { store.settle(wave).await });
    until_blocked(&other).await;
    session.run(&format!("SELECT 1 FROM acta.standing WHERE job = {} FOR UPDATE NOWAIT; COMMIT", jobs[1].row)).await;
    assert!(settled.await.unwrap().unwrap().iter().all(Result::is_ok));
}

/// An English collation puts "a" before "B". Calls that mixed it with byte order would deadlock.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs PostgreSQL"]
async fn lanes_are_locked_in_byte_order_whatever_the_collation() {
    let server = Server::shared_url();
    let version: u32 = sql(server, "SHOW server_version_num").unwrap()[0].parse().unwrap();
    let database =
        Database::speaking(server, if version >= 150_000 { "LOCALE_PROVIDER icu ICU_LOCALE 'en'" } else { "" });
    let (store, session, other) =
        (open(&database), Session::open(&database.url()).await, Session::open(&database.url()).await);
    store.create_or_accept().await.unwrap();
    let both = || JobBatch::new(namespace("q"), vec![in_lane("a"), in_lane("B")]);
    store.add(both()).await.unwrap();
    session.run("BEGIN; SELECT 1 FROM acta.lanes WHERE name = 'B' FOR UPDATE").await;
    let second = both();
    let added = tokio::spawn(async move { store.add(second).await });
    until_blocked(&other).await;
    session.run("SELECT 1 FROM acta.lanes WHERE name = 'a' FOR UPDATE NOWAIT; COMMIT").await;
    added.await.unwrap().unwrap();
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs PostgreSQL"]
async fn a_replacement_waits_for_a_new_name_before_it_locks_a_lane() {
    let database = ledger();
    let (store, session, other) =
        (open(&database), Session::open(&database.url()).await, Session::open(&database.url()).await);
    let job = plain().lane("a").unique("k");
    store.add(JobBatch::new(namespace("q"), vec![job.clone()])).await.unwrap();
    let replacing = job.with(|job| {
        (job.name, job.attributes.on_duplicate) = (Some(Name::trusted("new")), Some(OnDuplicate::Replace));
    });
    session.run("BEGIN; INSERT INTO acta.names (name) VALUES ('new')").await;
    let added = tokio::spawn(async move { store.add(JobBatch::new(namespace("q"), vec![replacing])).await });
    until_blocked(&other).await;
    session.run("SELECT 1 FROM acta.lanes FOR UPDATE NOWAIT; COMMIT").await;
    assert!(added.await.unwrap().unwrap()[0].created);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs PostgreSQL"]
async fn a_name_that_is_registered_meanwhile_in_another_case_is_reported_at_its_place_in_the_batch() {
    let database = ledger();
    let (store, session, other) =
        (open(&database), Session::open(&database.url()).await, Session::open(&database.url()).await);
    let duplicate = plain().unique("k");
    store.add(JobBatch::new(namespace("q"), vec![duplicate.clone()])).await.unwrap();
    session.run("BEGIN; INSERT INTO acta.names (name) VALUES ('Mail')").await;
    let named = plain().with(|job| job.name = Some(Name::trusted("mail")));
    let batch = JobBatch::new(namespace("q"), vec![duplicate, named]);
    let added = tokio::spawn(async move { store.add(batch).await });
    until_blocked(&other).await;
    session.run("COMMIT").await;
    let error = added.await.unwrap().unwrap_err();
    assert!(matches!(error, Error::At { index: 1, .. }) && error.to_string().contains("only by case"), "{error}");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs PostgreSQL"]
async fn pending_jobs_are_left_to_the_session_that_locked_their_lane() {
    let database = ledger();
    let (session, other) = (Session::open(&database.url()).await, Session::open(&database.url()).await);
    session.run("SELECT acta.enqueue('q', '1', lane => 'a')").await;
    assert_eq!(session.lines("SELECT payload FROM acta.claim('q', 'r')").await, ["1"]);
    session
        .run("SELECT acta.enqueue('q', '2', lane => 'a', expires_at => clock_timestamp() + interval '1 millisecond')")
        .await;
    while session.one("SELECT count(*) FROM acta.standing WHERE expires_at <= acta._now(NULL)").await == "0" {}
    session.run("BEGIN; SELECT 1 FROM acta.lanes FOR UPDATE").await;
    other.run("SELECT acta.claim('q', 'r')").await;
    assert_eq!(session.one("SELECT count(*) FROM acta.standing WHERE arriving IS NOT NULL").await, "1");
    session.run("COMMIT").await;
    other.run("SELECT acta.claim('q', 'r')").await;
    assert_eq!(session.one("SELECT count(*) FROM acta.standing WHERE state = 7").await, "1");
}

/// Otherwise one unencodable string would fail its whole batch.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs PostgreSQL"]
async fn a_database_without_utf8_is_rejected() {
    let database = Database::speaking(Server::shared_url(), "ENCODING 'LATIN1' LC_COLLATE 'C' LC_CTYPE 'C'");
    let refused = open(&database).create_or_accept().await.unwrap_err();
    assert!(matches!(&refused, Error::Unreadable { why, .. } if why.contains("LATIN1")), "{refused}");
}

/// A locked job delays neither the rest of its batch nor later batches.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs PostgreSQL"]
async fn pruning_skips_a_locked_job() {
    let database = ledger();
    let (store, session, other) =
        (open(&database), Session::open(&database.url()).await, Session::open(&database.url()).await);
    let settle = |job: &acta_core::Job| Settlement {
        id: job.identity.id.clone(),
        claimant: Claimant::fence(job.standing.fence),
        outcome: Outcome::Succeeded(None),
    };
    for _ in 0..3 {
        store.add(JobBatch::new(namespace("q"), vec![new_job(); 120])).await.unwrap();
        let claim = Claim { count: 120, ..Claim::one(namespace("q"), label("r")) };
        let ClaimOutcome::Claimed(jobs) = store.claim(claim).await.unwrap().outcome else { panic!() };
        store.settle(Wave { namespace: namespace("q"), settlements: jobs.iter().map(settle).collect() }).await.unwrap();
    }
    session.run("UPDATE acta.standing SET prune_at = prune_at + 63072000000 WHERE job <= 110").await;
    session.run("BEGIN; SELECT 1 FROM acta.standing WHERE job = 111 FOR UPDATE").await;
    let prune = "SELECT pruned FROM acta._prune('q', 100, acta._now(NULL) + 31536000000)";
    let pruned = [other.one(prune).await, other.one(prune).await, other.one(prune).await, other.one(prune).await];
    assert_eq!(pruned.iter().map(|count| count.parse::<u32>().unwrap()).sum::<u32>(), 249, "{pruned:?}");
    session.run("COMMIT").await;
    assert_eq!(other.one(prune).await, "1");
}
