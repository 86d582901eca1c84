//! Actions on many jobs: their results, their statements, and how long they hold their locks.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};

use acta_core::StoreExt as _;
use acta_core::interface::{
    Action, Amendment, Amendments, Claimant, Failure, JobUpdate, Operated, Operation, Outcome, Settlement, Wave,
};
use acta_core::model::{Dedup, FailureKind};
use acta_core::{Clock, JobId, Name, Result, Store, Timestamp};
use acta_store::{PostgresStore, SqliteStore, postgres, sqlite};
use acta_testkit::fixture::{Provider, START, json, label, namespace, new_job, reference};
use acta_testkit::invariants::{all_jobs, violations};
use acta_testkit::postgres::{Database, Server};
use acta_testkit::work::compare;
use acta_testkit::{Fixture, block_on, spec};

use crate::common;

/// Adds jobs with keys, most of them in lanes, and fails them. Some have a step.
async fn add_failed(fixture: &Fixture, count: usize) -> Vec<JobId> {
    let job = |nth: usize| {
        spec! {
            lane: (!nth.is_multiple_of(5)).then(|| label(&format!("lane {}", nth % (count / 4)))),
            dedup: Some(Dedup { key: label(&format!("key {nth}")), while_live: nth.is_multiple_of(2) }),
            ..new_job()
        }
    };
    let ids = fixture.add("q", (0..count).map(job).collect()).await;
    while let jobs @ [first, ..] = &fixture.claim("q", "r", count).await[..] {
        fixture.report("q", first, JobUpdate::Step { name: "step".into(), value: json("1") }).await.unwrap();
        let fail = |job: &acta_core::Job| Settlement {
            id: job.identity.id.clone(),
            claimant: Claimant::fence(job.standing.fence),
            outcome: Outcome::Failed(Failure::new(FailureKind::Business, "no")),
        };
        fixture
            .store
            .settle(Wave { namespace: namespace("q"), settlements: jobs.iter().map(fail).collect() })
            .await
            .unwrap();
    }
    ids
}

async fn operate(store: &dyn Store, ids: &[JobId], action: Action) -> Vec<Result<Operated>> {
    let operation = Operation { namespace: namespace("q"), ids: ids.to_vec(), action, actor: None, reason: None };
    store.operate(operation).await.unwrap()
}

async fn amend(store: &dyn Store, ids: &[JobId], amendment: Amendment) -> Vec<Result<Operated>> {
    let jobs = ids.iter().map(|id| (id.clone(), amendment.clone())).collect();
    store.amend(Amendments::new(namespace("q"), jobs)).await.unwrap()
}

const ACTIONS: [&str; 9] = ["handle", "reopen", "restart", "pause", "signal", "postpone", "resume", "cancel", "erase"];

async fn act(store: &dyn Store, ids: &[JobId], action: &str) -> Vec<Result<Operated>> {
    match action {
        "handle" => amend(store, ids, Amendment::Handle).await,
        "reopen" => amend(store, ids, Amendment::Reopen).await,
        "erase" => amend(store, ids, Amendment::Erase).await,
        "restart" => operate(store, ids, Action::Restart).await,
        "pause" => operate(store, ids, Action::Pause).await,
        "resume" => operate(store, ids, Action::Resume).await,
        "postpone" => operate(store, ids, Action::Postpone(Fixture::at(60))).await,
        "signal" => operate(store, ids, Action::Signal { name: Name::trusted("go"), payload: json("1") }).await,
        _ => operate(store, ids, Action::Cancel { force: false }).await,
    }
}

/// The results and the jobs after each action. More jobs take part than one transaction locks, in changing orders.
async fn story(provider: Provider) -> Vec<String> {
    let fixture = Fixture::open(provider);
    let (mut ids, mut story) = (add_failed(&fixture, 300).await, Vec::new());
    let again = ["restart", "cancel", "restart"];
    for (round, action) in (1..).zip(ACTIONS[..8].iter().chain(&again).chain(&ACTIONS[7..])) {
        ids.sort_by_key(|id| id.row().unwrap() * (2 * round + 1) % 307);
        // Some stay, so that the others' lanes have a next job.
        let some = if round < 4 { &ids[..] } else { &ids[..280] };
        let mut some = some.to_vec();
        if *action == "restart" {
            // A refusal leaves a position unused, which would depend on the size of the parts.
            let ended = all_jobs(&*fixture.store)
                .await
                .unwrap()
                .into_iter()
                .filter(|found| found.job.standing.state.is_final());
            let ended: BTreeSet<_> = ended.map(|found| found.job.identity.id).collect();
            some.retain(|id| ended.contains(id));
        }
        let results = act(&*fixture.store, &some, action).await;
        assert!(results.iter().filter(|result| result.is_ok()).count() > 200, "{action}: {results:?}");
        story.extend(results.iter().map(|result| format!("{action}: {result:?}")));
        for mut found in all_jobs(&*fixture.store).await.unwrap() {
            let has_lane = found.job.standing.lane.take().is_some();
            story.push(format!("after {action}: {has_lane} {found:?}"));
        }
        assert_eq!(violations(&*fixture.store).await.unwrap(), Vec::<String>::new(), "{action}");
    }
    story
}

fn agrees_with_the_model(provider: Provider) {
    let (expected, actual) = (block_on(story(reference)), block_on(story(provider)));
    assert_eq!(expected.len(), actual.len());
    expected.iter().zip(&actual).for_each(|(expected, actual)| assert_eq!(actual, expected));
}

#[test]
#[ignore = "needs PostgreSQL"]
fn large_actions_on_postgres_agree_with_the_model() {
    agrees_with_the_model(common::postgres);
}

#[test]
#[ignore = "slow, and needs PostgreSQL; runs in ./test full"]
fn the_statements_of_an_action_do_not_grow_with_its_jobs() {
    let scenario = async |rig: &mut acta_testkit::work::Rig, size| {
        let ids = add_failed(&rig.fixture, size).await;
        for action in ACTIONS {
            let results = rig.measure(action, async |fixture| act(&*fixture.store, &ids, action).await).await;
            assert!(results.iter().all(Result::is_ok), "{action}: {results:?}");
        }
    };
    // A notification may or may not be counted.
    compare(
        || crate::work::rig_and_url().0,
        [20, 200],
        &scenario,
        |small, large| large.statements <= small.statements + 2,
    );
}

/// A clock by which every step takes 10 ms.
#[derive(Debug)]
struct Slow(AtomicI64);

impl Clock for Slow {
    fn now(&self) -> Timestamp {
        Timestamp::from_millis(self.0.fetch_add(10, Ordering::Relaxed))
    }
}

fn slow() -> Arc<Slow> {
    Arc::new(Slow(AtomicI64::new(START)))
}

async fn commits_in_parts(store: Arc<dyn Store>) {
    let fixture = Fixture::open(|_| (store, Box::new(())));
    let ids = fixture.add("q", vec![new_job(); 50]).await;
    let results = operate(&*fixture.store, &ids, Action::Cancel { force: false }).await;
    assert!(results.len() == 50 && results.iter().all(|result| result.as_ref().is_ok_and(|done| done.changed)));
    // The jobs of one transaction end at the same time.
    let times: BTreeSet<_> = fixture.all("q").await.iter().map(|found| found.job.standing.finished_at).collect();
    assert_eq!(times.len(), 5);
}

#[test]
fn a_slow_action_on_sqlite_commits_in_parts() {
    let folder = tempfile::tempdir().unwrap();
    let options = sqlite::Options { clock: slow(), ..sqlite::Options::default() };
    block_on(commits_in_parts(Arc::new(SqliteStore::open(folder.path().join("acta.db"), options).unwrap())));
}

#[test]
#[ignore = "needs PostgreSQL"]
fn a_slow_action_on_postgres_commits_in_parts() {
    let database = Database::new(Server::shared_url(), Some(common::template()));
    let options = postgres::Options { clock: Some(slow()), ..postgres::Options::default() };
    block_on(commits_in_parts(Arc::new(PostgresStore::new(&database.url().parse().unwrap(), options).unwrap())));
}
