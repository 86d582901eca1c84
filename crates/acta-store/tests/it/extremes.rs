//! Limits and failures that a test reaches by editing the tables, because the way through the API is too long.

use std::sync::Arc;

use acta_core::StoreExt as _;
use acta_core::interface::{Action, Claimant, Heartbeats, JobUpdate, Operation, Settlement, Wave};
use acta_core::model::{MAX_CHILDREN, MAX_PER_CALL};
use acta_core::{Job, JobId, State};
use acta_store::{PostgresStore, postgres};
use acta_testkit::fixture::{Fixture, ids, json, namespace};
use acta_testkit::postgres::sql;
use acta_testkit::workflows::{plain, rejected};

use crate::common::child::open_at;
use crate::common::session::ledger;

/// Runs SQL in which `acta.` stands for the ledger's schema or prefix.
type Edit = Box<dyn Fn(&str)>;

fn on_sqlite() -> (Fixture, Edit) {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("acta.db");
    let fixture = Fixture::open(|given| (open_at(&path, given.clock), Box::new(folder)));
    let edit = move |script: &str| {
        rusqlite::Connection::open(&path).unwrap().execute_batch(&script.replace("acta.", "acta_")).unwrap();
    };
    (fixture, Box::new(edit))
}

fn on_postgres() -> (Fixture, Edit) {
    let database = ledger();
    let url = database.url();
    let store = PostgresStore::new(&url.parse().unwrap(), postgres::Options::default()).unwrap();
    let edit = move |script: &str| drop(sql(&url, script).unwrap());
    (Fixture::open(|_| (Arc::new(store), Box::new(database))), Box::new(edit))
}

async fn claimed<const N: usize>(fixture: &Fixture) -> Vec<Job> {
    fixture.link("q", [(); N].map(|()| plain())).await;
    fixture.claim("q", "r", N).await
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow, and needs PostgreSQL; runs in ./test full"]
async fn steps_and_spawns_share_one_limit_and_can_be_repeated_at_it() {
    for open in [on_sqlite, on_postgres] {
        let (fixture, edit) = open();
        let jobs = claimed::<2>(&fixture).await;
        edit(&format!(
            "WITH RECURSIVE numbers (number) AS (SELECT 1 UNION ALL SELECT number + 1 FROM numbers WHERE number < {})
             INSERT INTO acta.steps (job, name, value) SELECT job, 'step ' || number, '0' FROM numbers, acta.jobs",
            MAX_PER_CALL - 1
        ));
        let step = async |job, name: &str| {
            fixture.report("q", job, JobUpdate::Step { name: name.into(), value: json("1") }).await
        };
        let spawn = async |job, name| fixture.spawn(job, name, "rows", vec![plain()]).await.map(drop);
        for _ in 0..2 {
            assert_eq!((step(&jobs[0], "last").await, spawn(&jobs[1], "last").await), (Ok(()), Ok(())));
        }
        for job in &jobs {
            assert_eq!(step(job, "acta.wait:sleep:1:a").await, Ok(()), "waits have their own limit");
            for error in [step(job, "more").await, spawn(job, "more").await].map(Result::unwrap_err) {
                assert!(error.is_invalid() && error.to_string().contains("number of steps"), "{error}");
            }
        }
        assert_eq!(fixture.all("rows").await.len(), 1);
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow, and needs PostgreSQL; runs in ./test full"]
async fn awaited_children_are_limited_and_detached_ones_are_not() {
    for open in [on_sqlite, on_postgres] {
        let (fixture, edit) = open();
        let parent = claimed::<1>(&fixture).await.remove(0);
        let spawn = async |step, count, detached| {
            let mut spawn = fixture.spawn_of(&parent, step, "rows", vec![plain(); count]).await;
            spawn.detached = detached;
            fixture.store.spawn(spawn).await
        };
        spawn("first", 1, false).await.unwrap();
        edit(&format!("UPDATE acta.links SET position = {}", MAX_CHILDREN - 2));
        let error = spawn("last", 3, false).await.unwrap_err();
        assert!(error.is_invalid() && error.to_string().contains("1000001"), "{error}");
        assert_eq!(spawn("last", 2, false).await.unwrap().children, MAX_CHILDREN);
        assert!(spawn("more", 1, false).await.unwrap_err().is_invalid());
        assert_eq!(spawn("more", 1, true).await.unwrap().ids.len(), 1);
    }
}

/// A worker repeats a call that has failed, but takes an error for one job as final.
#[tokio::test(flavor = "multi_thread")]
async fn a_storage_failure_fails_the_whole_batch_and_changes_nothing() {
    let (fixture, edit) = on_sqlite();
    let jobs = claimed::<2>(&fixture).await;
    let settle = async || {
        let failed =
            |job: &Job| Settlement { id: job.identity.id.clone(), claimant: Claimant::fence(1), outcome: rejected() };
        fixture.store.settle(Wave { namespace: namespace("q"), settlements: jobs.iter().map(failed).collect() }).await
    };
    let action = Action::Cancel { force: true };
    let cancel = Operation { namespace: namespace("q"), ids: ids(&jobs), action, actor: None, reason: None };
    edit(&format!(
        "CREATE TRIGGER broken BEFORE INSERT ON acta.details WHEN new.job = {} BEGIN SELECT raise(ABORT, 'broken'); END",
        jobs[1].row
    ));
    for error in [settle().await.unwrap_err(), fixture.store.operate(cancel).await.unwrap_err()] {
        assert!(error.to_string().contains("broken"), "{error}");
    }
    for job in &jobs {
        assert_eq!(fixture.state(&job.identity.id).await, State::Claimed);
    }
    edit("DROP TRIGGER broken");
    assert!(settle().await.unwrap().into_iter().all(|answer| answer.unwrap().state == State::Failed));
}

/// A worker gives up a job for which a heartbeat returns an error.
#[tokio::test(flavor = "multi_thread")]
async fn a_storage_failure_in_a_heartbeat_is_no_lost_lease() {
    let (fixture, edit) = on_sqlite();
    let held = claimed::<1>(&fixture).await.remove(0).identity.id;
    // An imported id is looked up on its own, after the batch has been read.
    let beats = [held, JobId::trusted("imported")].map(|id| (id, Claimant::fence(1))).to_vec();
    let beats = Heartbeats { namespace: namespace("q"), beats, lease: None, worker: None };
    let answers = fixture.store.heartbeat(beats.clone()).await.unwrap();
    assert_eq!(answers.iter().map(Result::is_ok).collect::<Vec<_>>(), [true, false]);
    edit("ALTER TABLE acta.jobs RENAME is_foreign TO broken");
    let error = fixture.store.heartbeat(beats).await.unwrap_err();
    assert!(error.to_string().contains("is_foreign"), "{error}");
}
