//! What keeps PostgreSQL from reading dead rows under an old snapshot, and what that must not lose.

use std::cell::RefCell;

use acta_core::interface::{
    Action, Claim, Claimant, Contact, Failure, Hold, LaneFilter, Outcome, QueueFilter, Settlement, Wave,
};
use acta_core::model::{FailureKind, JobSpec, Tally};
use acta_core::{Backoff, Job, Name, State};
use acta_testkit::fixture::{ids, in_lane, label, namespace, new_job, with_key};
use acta_testkit::postgres::sql;
use acta_testkit::spec;
use acta_testkit::work::{Rig, compare, is_flat};
use acta_testkit::{Fixture, block_on};

use crate::common::session::Session;
use crate::work::rig_and_url;

const LANES: usize = 100;

fn task(lane: usize, key: usize) -> JobSpec {
    spec! {
        name: Some(Name::trusted("task")),
        lane: Some(label(&lane.to_string())),
        backoff: Some(Backoff::None),
        ..with_key(&key.to_string())
    }
}

/// Every third job fails its first attempt.
fn results(jobs: &[Job]) -> Wave {
    let settlement = |job: &Job| Settlement {
        id: job.identity.id.clone(),
        claimant: Claimant::fence(job.standing.fence),
        outcome: if job.standing.fence == 1 && job.row.is_multiple_of(3) {
            Outcome::Failed(Failure::new(FailureKind::System, "busy"))
        } else {
            Outcome::Succeeded(None)
        },
    };
    Wave { namespace: namespace("q"), settlements: jobs.iter().map(settlement).collect() }
}

async fn drain(fixture: &Fixture) {
    while let jobs @ [_, ..] = &fixture.claim("q", "r", 2 * LANES).await[..] {
        fixture.store.settle(results(jobs)).await.unwrap();
    }
}

/// Lets time pass, and runs maintenance after a change to the queue.
async fn maintain_after(fixture: &Fixture, seconds: i64) {
    fixture.add_one("q", spec! { run_at: Some(Fixture::at(86_400)), ..new_job() }).await;
    fixture.pass(seconds);
    fixture.store.recover(namespace("q"), Contact::unbroken()).await.unwrap();
}

#[test]
#[ignore = "slow, and needs PostgreSQL; runs in ./test full"]
fn the_cost_of_a_job_does_not_grow_under_an_old_snapshot() {
    let url = RefCell::new(String::new());
    let open = || {
        let (rig, address) = rig_and_url();
        url.replace(address);
        rig
    };
    let scenario = async |rig: &mut Rig, rounds: usize| {
        let (fixture, queue, address) = (&rig.fixture, || namespace("q"), url.borrow().clone());
        fixture.configure("q", r#"{"successRetention": "4s", "keyRetention": "8s"}"#).await;
        let reader = Session::open(&address).await;
        reader.run("BEGIN ISOLATION LEVEL REPEATABLE READ; SELECT 1").await;
        for round in 0..rounds {
            fixture.add("q", (0..LANES).map(|lane| task(lane, round * LANES + lane)).collect()).await;
            drain(fixture).await;
            fixture.pass(2);
            fixture.store.recover(queue(), Contact::unbroken()).await.unwrap();
            fixture.store.prune(queue(), 1_000).await.unwrap();
        }
        let by_name = || Claim { names: Some(vec![Name::trusted("task")]), ..Claim::one(queue(), label("r")) };
        rig.measure("an enqueue", async |fixture| fixture.add("q", vec![task(0, usize::MAX)]).await).await;
        let held = rig.measure("a claim", async |fixture| fixture.claim_with(by_name()).await).await;
        rig.measure("a claim of any name", async |fixture| fixture.claim("q", "r", 1).await).await;
        rig.measure("a settle", async |fixture| fixture.done("q", &held[0]).await).await;
        rig.measure("a prune", async |fixture| fixture.store.prune(queue(), 1_000).await.unwrap()).await;
        rig.measure("the due queues", async |fixture| fixture.store.due_queues(None).await.unwrap()).await;
    };
    compare(open, [20, 200], &scenario, |small, large| is_flat(small.total, large.total));
}

#[test]
#[ignore = "needs PostgreSQL"]
fn generations_wait_for_open_transactions_and_for_unclaimed_jobs() {
    let (Rig { fixture, .. }, url) = rig_and_url();
    let generation = || sql(&url, "SELECT generation::text FROM acta.namespaces").unwrap()[0].parse::<u64>().unwrap();
    let turns = async || {
        let before = generation();
        for _ in 0..5 {
            maintain_after(&fixture, 3).await;
        }
        generation() - before
    };
    block_on(async {
        maintain_after(&fixture, 3).await;
        assert_eq!(turns().await, 5);

        let application = Session::open(&url).await;
        let id = application.one("BEGIN; SELECT id FROM acta.enqueue('q', '1')").await;
        assert!(turns().await <= 1);
        application.run("COMMIT").await;
        assert!(turns().await <= 1);
        assert_eq!(fixture.claim_one("q", "r").await.identity.id.as_str(), id);
        assert_eq!(turns().await, 5);
    });
}

#[test]
#[ignore = "needs PostgreSQL"]
fn due_times_are_found_after_a_long_transaction_and_in_the_past() {
    let (Rig { fixture, .. }, url) = rig_and_url();
    block_on(async {
        maintain_after(&fixture, 3).await;
        let application = Session::open(&url).await;
        let soon = Fixture::at(4).as_millis();
        let job = format!("ROW('1', NULL, NULL, NULL, {soon}{})::acta.new_job", ", NULL".repeat(10));
        let add = format!("acta._add('q', false, ARRAY[{job}], NULL, {}, false, NULL)", soon - 1);
        let id = application.one(&format!("BEGIN; SELECT id FROM unnest({add})")).await;
        for _ in 0..10 {
            maintain_after(&fixture, 3).await;
        }
        application.run("COMMIT").await;
        let held = fixture.claim_one("q", "r").await;
        assert_eq!(held.identity.id.as_str(), id);

        maintain_after(&fixture, 3).await;
        let wait = Outcome::Wait { until: Some(Fixture::at(1)), signal: Some(Name::trusted("go")) };
        fixture.settle("q", &held, wait).await.unwrap();
        assert_eq!(fixture.claim_one("q", "r").await.identity.id.as_str(), id);
    });
}

/// Claims merge the generations, and jobs that an operator has put back belong to none.
#[test]
#[ignore = "needs PostgreSQL"]
fn promoted_jobs_keep_their_order_across_generations() {
    let (Rig { fixture, .. }, _) = rig_and_url();
    block_on(async {
        let added = fixture.add("q", vec![new_job(); 3]).await;
        let held = fixture.claim("q", "r", 3).await;
        fixture.settle("q", &held[1], Outcome::Release).await.unwrap();
        fixture.act("q", &added[1], Action::Pause).await.unwrap();
        for _ in 0..3 {
            maintain_after(&fixture, 3).await;
        }
        fixture.act("q", &added[1], Action::Resume).await.unwrap();
        fixture.settle("q", &held[2], Outcome::Release).await.unwrap();
        maintain_after(&fixture, 3).await;
        fixture.settle("q", &held[0], Outcome::Release).await.unwrap();
        maintain_after(&fixture, 3).await;
        assert_eq!(ids(&fixture.claim("q", "r", 5).await), added);
    });
}

#[test]
#[ignore = "needs PostgreSQL"]
fn empty_lanes_are_invisible_and_soon_deleted() {
    let (Rig { fixture, .. }, url) = rig_and_url();
    let stored = |table: &str| sql(&url, &format!("SELECT count(*)::text FROM acta.{table}")).unwrap().concat();
    let hold = |lane: usize, paused| {
        let lane = Some(label(&lane.to_string()));
        fixture.store.hold(Hold { namespace: namespace("q"), lane, paused, actor: None, reason: None })
    };
    block_on(async {
        fixture.add("q", (0..LANES).map(|lane| task(lane, lane)).collect()).await;
        drain(&fixture).await;
        assert_ne!(stored("lanes"), "0");
        assert_eq!(fixture.store.lanes(LaneFilter::all(namespace("q"))).await.unwrap().len(), 0);
        for lane in 0..LANES {
            assert!(hold(lane, false).await.unwrap_err().is_not_found());
        }

        for lane in 0..20 {
            hold(lane, true).await.unwrap();
        }
        let busy = fixture.add("q", (20..40).map(|lane| task(lane, LANES + lane)).collect()).await;
        maintain_after(&fixture, 11).await;
        assert_eq!(stored("lanes"), "40");
        assert_eq!(fixture.state(&busy[19]).await, State::Ready);

        for lane in 0..20 {
            hold(lane, false).await.unwrap();
        }
        drain(&fixture).await;
        maintain_after(&fixture, 11).await;
        assert_eq!([stored("lanes"), stored("lane_sizes")], ["0", "0"]);
    });
}

/// A concurrent restart could otherwise create the lane, and the action would then change it without its lock.
#[test]
#[ignore = "needs PostgreSQL"]
fn an_action_locks_a_missing_lane_and_leaves_none_behind() {
    let (Rig { fixture, .. }, url) = rig_and_url();
    block_on(async {
        let id = fixture.add_one("q", in_lane("a")).await;
        fixture.act("q", &id, Action::Skip).await.unwrap();
        maintain_after(&fixture, 11).await;
        let (action, other) = (Session::open(&url).await, Session::open(&url).await);
        let job = format!("'q', ARRAY[acta._row_of('{id}')], ARRAY['{id}']");
        action.run(&format!("BEGIN; SELECT acta._lock_for_action({job}, false, NULL)")).await;
        let joined = other.refused("SET lock_timeout = 50; SELECT acta._lock_lanes(1, '{a}')").await;
        assert_eq!(joined.state, "55P03");
        action.run("ROLLBACK").await;

        fixture.act("q", &id, Action::Pause).await.unwrap_err();
        assert_eq!(other.one("SELECT count(*) FROM acta.lanes").await, "0");
    });
}

#[test]
#[ignore = "needs PostgreSQL"]
fn counts_include_a_transaction_that_commits_after_later_ones_were_folded() {
    let (Rig { fixture, .. }, url) = rig_and_url();
    block_on(async {
        let tallies = async || fixture.store.queues(QueueFilter::default()).await.unwrap().queues.remove(0).1;
        let ready = async || tallies().await[&Tally(State::Ready, false)];
        fixture.add_one("q", new_job()).await;
        let application = Session::open(&url).await;
        application.run("BEGIN; SELECT acta.enqueue('plain/q', '1')").await;
        maintain_after(&fixture, 1).await;
        application.run("COMMIT").await;
        assert_eq!(ready().await, 2);
        maintain_after(&fixture, 1).await;
        assert_eq!(sql(&url, "SELECT count(*) FROM acta.changes").unwrap(), ["0"]);

        // As after a restore into a cluster whose transaction ids were lower, and have passed the watermark since.
        fixture.add_one("q", new_job()).await;
        sql(&url, "UPDATE acta.tide SET changes_from = pg_current_xact_id(), counted_by = '2020-01-01'").unwrap();
        assert_eq!(ready().await, 3);
        maintain_after(&fixture, 1).await;
        assert_eq!(sql(&url, "SELECT count(*) FROM acta.changes").unwrap(), ["0"]);
    });
}

#[test]
#[ignore = "needs PostgreSQL"]
fn maintenance_deletes_expired_records_even_below_its_watermark() {
    let (Rig { fixture, .. }, url) = rig_and_url();
    block_on(async {
        let keys = || sql(&url, "SELECT key FROM acta.records WHERE kind = 'claim' ORDER BY key").unwrap();
        let insert = |key: &str, seconds| {
            let until = Fixture::at(seconds).as_millis();
            sql(&url, &format!("INSERT INTO acta.records VALUES ('claim', '{key}', '[]', {until})")).unwrap();
        };
        insert("soon", 5);
        insert("kept", 3_600);
        maintain_after(&fixture, 10).await;
        assert_eq!(keys(), ["kept"]);
        insert("committed late", 5);
        maintain_after(&fixture, 600).await;
        assert_eq!(keys(), ["kept"]);
    });
}
