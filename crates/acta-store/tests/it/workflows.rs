//! Workflows under concurrent transactions, copies, backups and damage.

use std::path::Path;
use std::sync::Arc;

use acta_core::admin::{checks, copy};
use acta_core::interface::{Action, Outcome, Relation};
use acta_core::model::LinkStatus;
use acta_core::{Clock, JobId, State, Store, StoreExt as _, SystemClock};
use acta_store::{PostgresStore, postgres};
use acta_testkit::block_on;
use acta_testkit::fixture::{Fixture, Provider};
use acta_testkit::invariants::violations;
use acta_testkit::postgres::Database;
use acta_testkit::workflows::{Options, after, plain, rejected};

use crate::common;
use crate::common::child::open_at;
use crate::common::session::{Session, ledger};

const PROVIDERS: [Provider; 3] = [common::sqlite, common::files, common::postgres];

fn open(database: &Database) -> PostgresStore {
    PostgresStore::new(&database.url().parse().unwrap(), postgres::Options::default()).unwrap()
}

async fn sessions(database: &Database) -> [Session; 3] {
    let url = database.url();
    [Session::open(&url).await, Session::open(&url).await, Session::open(&url).await]
}

/// Returns the id.
async fn enqueue(session: &Session, arguments: &str) -> String {
    session.one(&format!("SELECT id FROM acta.enqueue({arguments})")).await
}

async fn claim(session: &Session, queue: &str) -> Vec<String> {
    session.lines(&format!("SELECT id FROM acta.claim('{queue}', 'r', 10)")).await
}

/// Each transaction goes on to claim in the waiter's queue, while it still sees the other's job as unfinished.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs PostgreSQL"]
async fn the_last_two_jobs_finish_together_and_wake_their_waiter_once() {
    for (are_children, first_commits_first) in [(false, false), (false, true), (true, false), (true, true)] {
        let database = ledger();
        let [one, other, worker] = sessions(&database).await;
        let waiter = if are_children {
            let parent = enqueue(&worker, "'later', '0'").await;
            claim(&worker, "later").await;
            let children = r#"[{"payload": 1}, {"payload": 2}]"#;
            worker.run(&format!("SELECT acta.spawn('later', '{parent}', 1, 'all', '{children}', 'q')")).await;
            worker.run(&format!("SELECT acta.wait('later', '{parent}', 1, 'acta.children')")).await;
            parent
        } else {
            let ids = [enqueue(&worker, "'q', '1'").await, enqueue(&worker, "'q', '2'").await].join(",");
            enqueue(&worker, &format!("'later', '0', after => '{{{ids}}}'")).await
        };
        let ids = claim(&worker, "q").await;
        assert!(claim(&worker, "later").await.is_empty());
        for (session, id) in [&one, &other].into_iter().zip(&ids) {
            session.run(&format!("BEGIN; SELECT acta.complete('q', '{id}', 1)")).await;
            assert!(claim(session, "later").await.is_empty());
        }
        let (first, second) = if first_commits_first { (&one, &other) } else { (&other, &one) };
        first.run("COMMIT").await;
        assert!(claim(&worker, "later").await.is_empty());
        second.run("COMMIT").await;
        assert_eq!(claim(&worker, "later").await, [waiter]);
        assert!(claim(&worker, "later").await.is_empty());
        assert_eq!(violations(&open(&database)).await.unwrap(), [""; 0]);
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs PostgreSQL"]
async fn a_dependency_may_end_while_its_waiter_is_being_added() {
    for (settle, status) in
        [("complete('q', 'ID', 1)", "claimed"), ("fail('q', 'ID', 1, 'no', 'business')", "cancelled")]
    {
        for adder_commits_first in [false, true] {
            let database = ledger();
            let [adder, ender, worker] = sessions(&database).await;
            let id = enqueue(&worker, "'q', '1', max_attempts => 1").await;
            enqueue(&worker, "'later', '0', run_at => now() + interval '1 day'").await;
            claim(&worker, "q").await;
            ender.run(&format!("BEGIN; SELECT acta.{}", settle.replace("ID", &id))).await;
            adder.run("BEGIN").await;
            let waiter = enqueue(&adder, &format!("'later', '0', after => '{{{id}}}'")).await;
            let (first, second) = if adder_commits_first { (&adder, &ender) } else { (&ender, &adder) };
            first.run("COMMIT").await;
            assert!(claim(&worker, "later").await.is_empty());
            second.run("COMMIT").await;
            claim(&worker, "later").await;
            let found = open(&database).job(JobId::trusted(waiter)).await.unwrap();
            assert_eq!(found.job.standing.state.word(), status);
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs PostgreSQL"]
async fn a_dependency_is_not_pruned_under_an_open_transaction() {
    let database = ledger();
    let ([adder, _, worker], store) = (sessions(&database).await, open(&database));
    let settings = acta_core::QueueSettings { retention: Some(acta_core::Span::from_millis(0)), lease: None };
    acta_testkit::fixture::set_defaults(&store, "q".parse().unwrap(), settings).await.unwrap();
    let id = enqueue(&worker, "'q', '1'").await;
    claim(&worker, "q").await;
    worker.run(&format!("SELECT acta.complete('q', '{id}', 1, '42')")).await;
    adder.run("BEGIN").await;
    let waiter = enqueue(&adder, &format!("'later', '0', after => '{{{id}}}'")).await;
    assert_eq!(store.prune("q".parse().unwrap(), 10).await.unwrap().0, 0);
    adder.run("COMMIT").await;
    assert_eq!(store.prune("q".parse().unwrap(), 10).await.unwrap().0, 0);
    assert_eq!(claim(&worker, "later").await, [waiter.as_str()]);
    assert_eq!(worker.lines(&format!("SELECT output FROM acta.dependencies('{waiter}')")).await, ["42"]);
}

/// The transaction's jobs are older than the waiters, but join their lanes later.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs PostgreSQL"]
async fn jobs_from_a_late_transaction_do_not_deadlock_two_lanes() {
    let database = ledger();
    let ([adder, _, worker], store) = (sessions(&database).await, open(&database));
    let add = async |job| {
        store.add(acta_core::interface::JobBatch::new("q".parse().unwrap(), vec![job])).await.unwrap().remove(0).id
    };
    let gate = add(plain()).await;
    claim(&worker, "q").await;
    adder.run("BEGIN").await;
    let (in_a, in_b) = (enqueue(&adder, "'q', '1', lane => 'a'").await, enqueue(&adder, "'q', '2', lane => 'b'").await);
    add(after(&[&gate]).lane("a")).await;
    adder.run("COMMIT").await;
    add(after(&[&in_b]).lane("a")).await;
    add(after(&[&in_a]).lane("b")).await;
    worker.run(&format!("SELECT acta.complete('q', '{gate}', 1)")).await;
    let mut ran = 0;
    for _ in 0..5 {
        for id in claim(&worker, "q").await {
            worker.run(&format!("SELECT acta.complete('q', '{id}', 1)")).await;
            ran += 1;
        }
    }
    assert_eq!((ran, violations(&store).await.unwrap()), (5, vec![]));
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs PostgreSQL"]
async fn a_spawn_in_sql_is_fenced_replayed_and_rolled_back_with_its_transaction() {
    let database = ledger();
    let session = Session::open(&database.url()).await;
    let parent = enqueue(&session, "'q', '0'").await;
    claim(&session, "q").await;
    let spawn =
        |fence: u32, jobs: &str| format!("SELECT child_id FROM acta.spawn('q', '{parent}', {fence}, 's', '{jobs}')");
    let jobs = r#"[{"payload": 1, "ref": "a"}, {"payload": 2, "after": ["a"]}]"#;
    session.run(&format!("BEGIN; {}; ROLLBACK", spawn(1, jobs))).await;
    assert!(session.refused(&spawn(2, jobs)).await.message.contains("lease lost"));
    let refused = session.refused(&spawn(1, &jobs.replace(r#"["a"]"#, &format!(r#"["{parent}"]"#)))).await;
    assert!(refused.message.contains("job 1: after") && refused.message.contains("same parent"), "{refused:?}");
    let ids = session.lines(&spawn(1, jobs)).await;
    assert_eq!(session.lines(&spawn(1, "[]")).await, ids);
    assert_eq!(session.lines(&format!("SELECT id FROM acta.children('{parent}')")).await, ids);
    for (page, expected) in [("count => 1", &ids[..1]), ("after_nth => 1", &ids[1..])] {
        assert_eq!(session.lines(&format!("SELECT id FROM acta.children('{parent}', {page})")).await, expected);
    }
    assert_eq!(claim(&session, "q").await, ids[..1]);
}

/// A parent with a finished and an unfinished child, a job after it, and a failure whose dependent has not been cancelled yet.
async fn half_done(fixture: &Fixture) -> [JobId; 4] {
    let (parent, children) = fixture.family("children", vec![plain().lane("l"), plain().lane("l")]).await;
    let [failing] = fixture.link("transactions/t", [plain()]).await;
    let [last, doomed] = fixture.link("later", [after(&[&parent]), after(&[&failing])]).await;
    fixture.run("children", &children[0], Outcome::Succeeded(None)).await;
    fixture.run("transactions/t", &failing, rejected()).await;
    [children[1].clone(), parent, last, doomed]
}

async fn finish(fixture: &Fixture, [child, parent, last, doomed]: &[JobId; 4]) {
    assert_eq!(fixture.settled([parent, last, doomed]).await, [State::Waiting, State::Waiting, State::Cancelled]);
    let statuses = fixture.related(parent, Relation::Children).await.into_iter().map(|(_, status)| status);
    assert_eq!(statuses.collect::<Vec<_>>(), [LinkStatus::Succeeded, LinkStatus::Unfinished]);
    for (queue, id) in [("children", child), ("parents", parent), ("later", last)] {
        fixture.run(queue, id, Outcome::Succeeded(None)).await;
    }
    assert_eq!(violations(&*fixture.store).await.unwrap(), [""; 0]);
}

#[test]
#[ignore = "needs PostgreSQL"]
fn a_workflow_goes_on_after_a_copy_between_any_providers() {
    for (from, to) in PROVIDERS.into_iter().flat_map(|from| PROVIDERS.map(|to| (from, to))) {
        let (from, to) = (Fixture::open(from), Fixture::open(to));
        block_on(async {
            let ids = half_done(&from).await;
            copy(&*from.store, &*to.store, ("from", "to"), from.clock.now()).await.unwrap();
            finish(&to, &ids).await;
        });
    }
}

#[test]
fn a_workflow_goes_on_in_a_backup() {
    for (provider, name) in [(common::sqlite as Provider, "backup.db"), (common::files, "backup")] {
        let (fixture, folder) = (Fixture::open(provider), tempfile::tempdir().unwrap());
        let ids = block_on(half_done(&fixture));
        block_on(fixture.store.backup(folder.path().join(name))).unwrap();
        let restored = Fixture::open(|given| (open_at(&folder.path().join(name), given.clock), Box::new(())));
        block_on(finish(&restored, &ids));
    }
}

/// `lose_notices` stands for any damage that keeps the end of a job from its waiters.
async fn find_and_repair_stranded(fixture: &Fixture, lose_notices: impl Fn()) {
    let (parent, children) = fixture.family("children", vec![plain()]).await;
    let [waiter] = fixture.link("later", [after(&children)]).await;
    let findings = async || checks::check_queues(&*fixture.store, SystemClock.now(), &|_| {}).await.unwrap();
    fixture.run("children", &children[0], Outcome::Succeeded(None)).await;
    assert_eq!(findings().await, [], "a notice that has yet to be acted on is no fault");
    lose_notices();
    assert_eq!(fixture.settled([&parent, &waiter]).await, [State::Waiting; 2]);
    let found = findings().await;
    assert_eq!(found.len(), 2, "{found:?}");
    for (queue, id) in [("parents", &parent), ("later", &waiter)] {
        assert!(
            found
                .iter()
                .any(|finding| finding.what.contains("stranded") && finding.fix.contains(&format!("jobs resume {id}")))
        );
        fixture.act(queue, id, Action::Resume).await.unwrap();
    }
    assert_eq!(fixture.settled([&parent, &waiter]).await, [State::Ready; 2]);
    assert_eq!(findings().await, []);
}

#[test]
fn a_stranded_waiter_is_found_and_repaired_on_sqlite() {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("acta.db");
    let fixture = Fixture::open(|given| (open_at(&path, given.clock), Box::new(())));
    let damage = "DELETE FROM acta_notices; UPDATE acta_links SET status = 0";
    block_on(find_and_repair_stranded(&fixture, || {
        rusqlite::Connection::open(&path).unwrap().execute_batch(damage).unwrap();
    }));
}

#[test]
#[ignore = "needs PostgreSQL"]
fn a_stranded_waiter_is_found_and_repaired_on_postgres() {
    let database = ledger();
    let fixture = Fixture::open(|_| (Arc::new(open(&database)), Box::new(())));
    let damage = "DELETE FROM acta.notices; UPDATE acta.links SET status = 0";
    block_on(find_and_repair_stranded(&fixture, || {
        acta_testkit::postgres::sql(&database.url(), damage).unwrap();
    }));
}

/// Makes `waiter` depend on `awaited` in the file of the queue `q`, and returns the jobs that are then found deadlocked.
fn deadlocked_by_edit(fixture: &Fixture, root: &Path, waiter: &JobId, awaited: &JobId) -> Vec<String> {
    let check = || block_on(checks::check_queues(&*fixture.store, fixture.clock.now(), &|_| {})).unwrap();
    assert_eq!(check(), []);
    let mut files =
        std::fs::read_dir(root).unwrap().flat_map(|entry| std::fs::read_dir(entry.unwrap().path())).flatten();
    let path = files.find(|entry| entry.as_ref().unwrap().file_name() == "q.json").unwrap().unwrap().path();
    let mut file: serde_json::Value = serde_json::from_slice(&std::fs::read(&path).unwrap()).unwrap();
    file["ledger"][waiter.as_str()]["attributes"]["after"][0] = awaited.as_str().into();
    std::fs::write(&path, file.to_string()).unwrap();
    check()
        .into_iter()
        .filter(|finding| finding.what.contains("wait for each other"))
        .map(|found| found.place)
        .collect()
}

#[test]
fn jobs_that_were_edited_to_wait_for_each_other_are_found() {
    let folder = tempfile::tempdir().unwrap();
    let fixture = Fixture::open(|given| (open_at(folder.path(), given.clock), Box::new(())));
    let [_, second, third] =
        block_on(fixture.link("jobs/q", [plain().named("a"), after(&["a"]).named("b"), after(&["b"])]));
    assert_eq!(deadlocked_by_edit(&fixture, folder.path(), &second, &third), [second.as_str(), third.as_str()]);
}

#[test]
fn a_job_that_was_edited_to_wait_for_one_behind_it_in_its_lane_is_found() {
    let folder = tempfile::tempdir().unwrap();
    let fixture = Fixture::open(|given| (open_at(folder.path(), given.clock), Box::new(())));
    let in_lane = || plain().lane("l");
    let jobs = [plain().named("a"), after(&["a"]).lane("l"), in_lane(), in_lane(), after(&["a"]), after(&["a"])];
    let [_, head, _, last, ..] = block_on(fixture.link("jobs/q", jobs));
    assert_eq!(deadlocked_by_edit(&fixture, folder.path(), &head, &last), [head.as_str()]);
}

/// Admitting the late job gives the jobs behind it new positions.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs PostgreSQL"]
async fn a_waiter_that_is_restarted_after_a_late_commit_stays_behind_its_dependency() {
    let database = ledger();
    let ([adder, _, worker], fixture) =
        (sessions(&database).await, Fixture::open(|_| (Arc::new(open(&database)), Box::new(()))));
    let [gate] = fixture.link("gates", [plain()]).await;
    fixture.link("q", [plain()]).await;
    claim(&worker, "q").await;
    adder.run("BEGIN").await;
    let late = JobId::trusted(enqueue(&adder, "'q', '1', lane => 'l'").await);
    let [first, second] = fixture.link("q", [after(&[&gate]).lane("l").named("a"), after(&["a"]).lane("l")]).await;
    fixture.act("q", &second, Action::Cancel { force: false }).await.unwrap();
    adder.run("COMMIT").await;
    fixture.run("q", &late, Outcome::Succeeded(None)).await;
    fixture.act("q", &second, Action::Restart).await.unwrap();
    for (queue, id) in [("gates", &gate), ("q", &first), ("q", &second)] {
        fixture.run(queue, id, Outcome::Succeeded(None)).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs PostgreSQL"]
async fn the_notices_of_a_locked_dependency_hide_no_others() {
    let database = ledger();
    let ([ender, _, worker], fixture) =
        (sessions(&database).await, Fixture::open(|_| (Arc::new(open(&database)), Box::new(()))));
    let [locked, free] = fixture.link("q", [plain(), plain()]).await;
    claim(&worker, "q").await;
    worker.run(&format!("SELECT acta.complete('q', '{free}', 1)")).await;
    ender.run(&format!("BEGIN; SELECT acta.complete('q', '{locked}', 1)")).await;
    fixture.try_link("later", vec![after(&[&locked]); 2_500]).await.unwrap();
    let [other] = fixture.link("later", [after(&[&free])]).await;
    assert_eq!(claim(&worker, "later").await, [other.as_str()]);
    ender.run("COMMIT").await;
    assert_eq!(fixture.claim("later", "r", 5_000).await.len(), 2_500);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs PostgreSQL"]
async fn a_cancel_waits_for_a_transaction_that_spawns_and_then_waits() {
    let database = ledger();
    let ([spawner, _, other], fixture) =
        (sessions(&database).await, Fixture::open(|_| (Arc::new(open(&database)), Box::new(()))));
    let [parent] = fixture.link("q", [plain().lane("l").unique("k")]).await;
    claim(&spawner, "q").await;
    spawner.run(&format!(r#"BEGIN; SELECT acta.spawn('q', '{parent}', 1, 's', '[{{"payload": 1}}]')"#)).await;
    let settle = async {
        let waiting =
            "SELECT count(*) FROM pg_stat_activity WHERE datname = current_database() AND wait_event_type = 'Lock'";
        while other.one(waiting).await == "0" {}
        spawner
            .run(&format!(
                "SET LOCAL lock_timeout = 100; SELECT acta.wait('q', '{parent}', 1, 'acta.children'); COMMIT"
            ))
            .await;
    };
    let (cancelled, ()) = tokio::join!(fixture.act("q", &parent, Action::Cancel { force: false }), settle);
    assert_eq!(cancelled.unwrap().state, State::Cancelled);
}
