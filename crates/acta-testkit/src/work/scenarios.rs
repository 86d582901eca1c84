//! Ledgers of a given size, and the operations whose work must not grow with it.

use std::fmt::Write as _;

use acta_core::interface::{
    Action, Claim, ClaimOptions, ClaimOutcome, Claimant, Contact, EmptyReason, JobQuery, JobUpdate, LaneFilter,
    Outcome, QueueFilter, Settlement, Wave,
};
use acta_core::model::JobSpec;
use acta_core::rules::waits::{Deadline, Excerpt, WaitCall, WaitQuestion};
use acta_core::{Job, Name, Random as _, Seeded, State, StoreExt as _};

use super::Rig;
use crate::fixture::{Fixture, ids, in_lane, json, label, namespace, new_job, with_key};
use crate::spec;

const ONE_PER_TENANT: &str = r#"{"limits": [{"name": "each", "by": "/tenant", "concurrency": 1}]}"#;

fn of_tenant(tenant: usize) -> JobSpec {
    JobSpec::new(json(&format!(r#"{{"tenant": {tenant}}}"#)))
}

fn successes(jobs: &[Job]) -> Wave {
    let settlement = |job: &Job| Settlement {
        id: job.identity.id.clone(),
        claimant: Claimant::fence(job.standing.fence),
        outcome: Outcome::Succeeded(None),
    };
    Wave { namespace: namespace("q"), settlements: jobs.iter().map(settlement).collect() }
}

/// Adds `size` finished jobs that have deduplication keys.
async fn add_history(fixture: &Fixture, size: usize) {
    for first in (0..size).step_by(5_000) {
        fixture.add("q", (first..first + 5_000).map(|number| with_key(&number.to_string())).collect()).await;
        fixture.store.settle(successes(&fixture.claim("q", "r", 5_000).await)).await.unwrap();
    }
}

fn asking_why() -> Claim {
    Claim { why: true, ..Claim::one(namespace("q"), label("r")) }
}

/// One tenant's backlog from before its limit stands ahead of two others' jobs. The order of the claims is still exact.
pub async fn held_back_jobs_are_parked_and_unparked_in_rounds(rig: &mut Rig, size: usize) {
    let early = rig.fixture.add_one("q", of_tenant(9)).await;
    let backlog = rig.fixture.add("q", vec![of_tenant(0); size]).await;
    let late = rig.fixture.add("q", vec![of_tenant(1), of_tenant(2)]).await;
    rig.fixture.configure("q", ONE_PER_TENANT).await;
    let held = rig.measure("a claim that finds some", async |fixture| fixture.claim("q", "r", 3).await).await;
    assert_eq!(ids(&held), [early, backlog[0].clone()]);

    let exchange = async |fixture: &Fixture| {
        fixture.store.exchange(Some(successes(&held[..1])), asking_why(), ClaimOptions::default()).await.unwrap()
    };
    let (settled, answer) = rig.measure("an exchange", exchange).await;
    let ClaimOutcome::Nothing(Some(empty)) = answer.outcome else {
        panic!("results wait for no more rounds: {answer:?}")
    };
    assert!(settled[0].is_ok() && empty.why == EmptyReason::Deferred && empty.next_at == Some(empty.at), "{empty:?}");

    let expecting = Claim { expect: Some(late[0].clone()), ..asking_why() };
    let behind = rig.measure("a claim behind the backlog", async |fixture| fixture.claim_with(expecting).await).await;
    assert_eq!(ids(&behind), late[..1]);

    rig.measure("removing the limit", async |fixture| fixture.configure("q", "{}").await).await;
    let (_, answer) =
        rig.fixture.store.exchange(Some(successes(&[])), asking_why(), ClaimOptions::default()).await.unwrap();
    assert!(matches!(answer.outcome, ClaimOutcome::Nothing(_)), "running jobs wait for no more rounds: {answer:?}");
    let first = rig.measure("the next claim", async |fixture| fixture.claim("q", "r", 2).await).await;
    assert_eq!(ids(&first), backlog[1..3]);
}

/// Two tenants' backlogs are added in small batches while no worker runs.
pub async fn a_held_back_backlog_delays_no_other_job(rig: &mut Rig, size: usize) {
    rig.fixture.configure("q", ONE_PER_TENANT).await;
    let mut firsts = Vec::new();
    for tenant in 0..2 {
        firsts.push(rig.fixture.add_one("q", of_tenant(tenant)).await);
        for _ in 0..size / 500 {
            rig.fixture.add("q", vec![of_tenant(tenant); 250]).await;
        }
    }
    firsts.push(rig.fixture.add_one("q", of_tenant(2)).await);
    let held = rig.measure("the first claim", async |fixture| fixture.claim("q", "r", 10).await).await;
    assert_eq!(ids(&held), firsts);
}

/// Expired jobs stand before one that can be claimed.
pub async fn expired_jobs_are_ended_in_rounds(rig: &mut Rig, size: usize) {
    rig.fixture.add("q", vec![spec! { expires_at: Some(Fixture::at(1)), ..new_job() }; size]).await;
    let fresh = rig.fixture.add_one("q", new_job()).await;
    rig.fixture.pass(1);
    assert_eq!(ids(&rig.measure("a claim", async |fixture| fixture.claim("q", "r", 1).await).await), [fresh]);
}

/// A deleted queue is gone at once, and its name is free, while its data is still being purged.
pub async fn a_queue_is_deleted_in_rounds(rig: &mut Rig, size: usize) {
    let in_own_lane = |number: usize| spec! { lane: Some(label(&number.to_string())), ..with_key(&number.to_string()) };
    let old = rig.fixture.add("q", (0..size).map(in_own_lane).collect()).await;
    rig.measure("the deletion", async |fixture| fixture.store.delete_queue(namespace("q"), true).await.unwrap()).await;
    let new = rig.fixture.add_one("q", in_own_lane(0)).await;
    let check = async |fixture: &Fixture| {
        assert!(fixture.store.job(old[size - 1].clone()).await.unwrap_err().is_not_found());
        assert_eq!(fixture.store.queues(QueueFilter::default()).await.unwrap().queues.len(), 1);
        assert_eq!(fixture.store.search(JobQuery::new()).await.unwrap().jobs.len(), 1);
    };
    check(&rig.fixture).await;
    assert!(rig.measure("a purge", async |fixture| fixture.store.purge().await.unwrap()).await);
    while rig.fixture.store.purge().await.unwrap() {}
    check(&rig.fixture).await;
    assert_eq!(ids(&rig.fixture.claim("q", "r", 10).await), [new]);
}

/// Finished, blocked and scheduled jobs, and ready ones of another name, cost the daily operations nothing.
pub async fn nothing_reads_the_history_or_the_backlog(rig: &mut Rig, size: usize) {
    let (fixture, queue) = (&rig.fixture, || namespace("q"));
    add_history(fixture, size).await;
    let named = |name: &str, job| spec! { name: Some(Name::trusted(name)), ..job };
    fixture.add("q", vec![named("other", in_lane("long")); size]).await;
    fixture.add("q", vec![named("other", new_job()); size]).await;
    fixture.add("q", vec![named("other", spec! { run_at: Some(Fixture::at(400 * 86_400)), ..new_job() }); size]).await;
    let by_name = || Claim { names: Some(vec![Name::trusted("own")]), count: 10, ..Claim::one(queue(), label("r")) };
    fixture.store.recover(queue(), Contact::unbroken()).await.unwrap();
    rig.tidy().await;

    rig.measure("an enqueue", async |fixture| fixture.add("q", vec![named("own", new_job()); 10]).await).await;
    let held = rig.measure("a claim", async |fixture| fixture.claim_with(by_name()).await).await;
    rig.measure("a settle", async |fixture| fixture.store.settle(successes(&held)).await.unwrap()).await;
    // A parallel store finds the reason in a transaction that only reads.
    let empty = Claim { why: !rig.fixture.store.is_parallel(), ..by_name() };
    rig.measure("an empty claim", async |fixture| assert!(fixture.claim_with(empty).await.is_empty())).await;
    rig.measure("setting a limit", async |fixture| fixture.configure("q", ONE_PER_TENANT).await).await;
    rig.measure("removing it", async |fixture| fixture.configure("q", "{}").await).await;
    rig.measure("idle maintenance", async |fixture| {
        assert_eq!(fixture.store.due_queues(None).await.unwrap(), []);
        fixture.store.recover(queue(), Contact::unbroken()).await.unwrap();
    })
    .await;
    rig.measure("an overview", async |fixture| {
        fixture.store.queues(QueueFilter::closely(queue())).await.unwrap();
        assert_eq!(fixture.store.oldest_ready(vec![queue()], 5).await.unwrap().len(), 5);
    })
    .await;
    rig.fixture.pass(31 * 86_400);
    rig.measure("a prune", async |fixture| assert_eq!(fixture.store.prune(queue(), 100).await.unwrap().0, 100)).await;
}

/// One customer's few jobs are older than another's many. All are in one region.
pub async fn a_search_by_metadata_reads_no_other_jobs(rig: &mut Rig, size: usize) {
    for (customer, count) in [("rare", 30), ("common", size)] {
        let mut job = new_job();
        job.attributes.metadata = [("customer".into(), customer.into()), ("area".into(), "east".into())].into();
        rig.fixture.add("q", vec![job; count]).await;
    }
    rig.tidy().await;
    let of = |customer| JobQuery::new().queue(&namespace("q")).metadata("customer", customer).limit(20);
    for (what, query, found) in [
        ("the few", of("rare"), 20),
        ("the many", of("common").without_children(), 20),
        ("two entries", of("rare").metadata("area", "east"), 20),
        ("statuses that all have", of("rare").status("ready,running"), 20),
        ("statuses that none has", of("common").status("waiting,running"), 0),
        ("nobody's", of("nobody"), 0),
    ] {
        let page = rig.measure(what, async |fixture| fixture.store.search(query).await.unwrap()).await;
        assert_eq!(page.jobs.len(), found, "{what}");
    }
}

/// Running, parked and finished jobs have payloads of `size` bytes, and the finished ones such outputs too.
pub async fn counts_and_explanations_read_no_payloads(rig: &mut Rig, size: usize) {
    let (filling, queue) = (filling(size), || namespace("q"));
    let payload = |tenant: usize| json(&format!(r#"{{"tenant": {tenant}, "filling": "{filling}"}}"#));
    let fixture = &rig.fixture;
    fixture.configure("q", ONE_PER_TENANT).await;
    let job = |number: usize| spec! { payload: payload(number % 4), ..in_lane(&number.to_string()) };
    let all = fixture.add("q", (0..16).map(job).collect()).await;
    for done in fixture.claim("q", "r", 4).await {
        fixture.settle("q", &done, Outcome::Succeeded(Some(payload(0)))).await.unwrap();
    }
    let held = fixture.claim("q", "r", 4).await;
    assert_eq!((held.len(), fixture.claim("q", "r", 4).await.len()), (4, 0));

    rig.measure("an empty claim", async |fixture| fixture.why("q").await).await;
    rig.measure("the use of limits", async |fixture| fixture.store.limit_usage(queue()).await.unwrap()).await;
    rig.measure("an explanation", async |fixture| fixture.store.diagnose(all[15].clone()).await.unwrap()).await;
    rig.measure("the oldest jobs", async |fixture| fixture.store.oldest_ready(vec![queue()], 5).await.unwrap()).await;
    rig.measure("the lanes", async |fixture| fixture.store.lanes(LaneFilter::all(queue())).await.unwrap()).await;
    rig.measure("an outline", async |fixture| fixture.store.outline(all[0].clone()).await.unwrap()).await;
    rig.measure("a history", async |fixture| fixture.store.history(all[0].clone()).await.unwrap()).await;
    let query = JobQuery::new().state(State::Succeeded).without_payloads();
    rig.measure("a list", async |fixture| assert_eq!(fixture.store.search(query).await.unwrap().jobs.len(), 4)).await;
    rig.measure("a heartbeat", async |fixture| fixture.heartbeat("q", &held[0], 600).await.unwrap()).await;
    rig.measure("a pause", async |fixture| fixture.act("q", &all[14], Action::Pause).await.unwrap()).await;
}

/// Text that does not compress.
fn filling(size: usize) -> String {
    let (mut random, mut filling) = (Seeded::new(1), String::new());
    while filling.len() < size {
        write!(filling, "{:016x}", random.next_u64()).unwrap();
    }
    filling
}

/// A job has saved steps of `size` bytes each.
pub async fn saving_a_step_reads_no_other_value(rig: &mut Rig, size: usize) {
    let step = |name: &str, value: &str| JobUpdate::Step { name: name.into(), value: json(&format!("{value:?}")) };
    rig.fixture.add_one("q", new_job()).await;
    let job = rig.fixture.claim_one("q", "r").await;
    for number in 0..30 {
        rig.fixture.report("q", &job, step(&number.to_string(), &filling(size))).await.unwrap();
    }
    rig.measure("a small step", async |fixture| fixture.report("q", &job, step("small", "x")).await.unwrap()).await;
}

/// Resolves a wait and saves its notes, as the server does for a client. Returns whether the wait is over.
async fn ask(fixture: &Fixture, job: &Job, name: String, question: fn(WaitCall) -> WaitQuestion) -> bool {
    let question = question(WaitCall { name: Some(name), count: 1, ..WaitCall::default() });
    let (store, id) = (&*fixture.store, &job.identity.id);
    let (answer, unsaved) = Excerpt::default().resolve(store, id, &question, Fixture::at(0)).await.unwrap();
    for (name, value) in unsaved {
        fixture.report("q", job, JobUpdate::Step { name, value }).await.unwrap();
    }
    answer.pending.is_none()
}

/// A job has run `size` turns of a loop with a step, a sleep and a signal, which is five saved steps for each.
pub async fn a_step_or_a_wait_costs_the_same_after_many_others(rig: &mut Rig, size: usize) {
    let sleep = |call| WaitQuestion::Sleep { call, until: Deadline::After(0) };
    let signal = |call| WaitQuestion::Signal { call, signal: Name::trusted("go"), until: None };
    let children = |call| WaitQuestion::Children { call, spawned: 0 };
    let go = || Action::Signal { name: Name::trusted("go"), payload: json("1") };
    let wait = || Outcome::Wait { until: None, signal: Some(Name::trusted("go")) };
    let step = |turn: usize| JobUpdate::Step { name: turn.to_string(), value: json("1") };
    let id = rig.fixture.add_one("q", new_job()).await;
    let mut job = rig.fixture.claim_one("q", "r").await;
    for turn in 0..size {
        let fixture = &rig.fixture;
        fixture.report("q", &job, step(turn)).await.unwrap();
        assert!(
            ask(fixture, &job, turn.to_string(), sleep).await && !ask(fixture, &job, turn.to_string(), signal).await
        );
        fixture.settle("q", &job, wait()).await.unwrap();
        fixture.act("q", &id, go()).await.unwrap();
        job = fixture.claim_one("q", "r").await;
        assert!(ask(fixture, &job, turn.to_string(), signal).await);
    }
    rig.tidy().await;

    let last = || "last".to_owned();
    rig.measure("a step", async |fixture| fixture.report("q", &job, step(size)).await.unwrap()).await;
    rig.measure("a spawn", async |fixture| fixture.spawn(&job, "s", "rows", Vec::new()).await.unwrap()).await;
    rig.measure("a sleep", async |fixture| ask(fixture, &job, last(), sleep).await).await;
    rig.measure("a wait for children", async |fixture| ask(fixture, &job, last(), children).await).await;
    rig.measure("a wait for a signal", async |fixture| ask(fixture, &job, last(), signal).await).await;
    rig.fixture.settle("q", &job, wait()).await.unwrap();
    rig.measure("the signal", async |fixture| fixture.act("q", &id, go()).await.unwrap()).await;
    let job = rig.fixture.claim_one("q", "r").await;
    assert!(rig.measure("the end of that wait", async |fixture| ask(fixture, &job, last(), signal).await).await);
}
