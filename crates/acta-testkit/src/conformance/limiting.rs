//! Concurrency and rate limits.

use acta_core::interface::{Claim, ClaimOutcome, EmptyReason};
use acta_core::model::JobSpec;
use acta_core::{JobId, Name, StoreExt as _, Timestamp};

use crate::fixture::{Fixture, START, ids, json, label, namespace, new_job};
use crate::spec;

const ONE_PER_TENANT: &str = r#"{"limits": [{"name": "each", "by": "/t", "concurrency": 1}]}"#;

fn of_tenant(tenant: u8) -> JobSpec {
    JobSpec::new(json(&format!(r#"{{"t": {tenant}}}"#)))
}

fn named(name: &str) -> JobSpec {
    spec! { name: Some(Name::trusted(name)), ..new_job() }
}

async fn claim_all(fixture: &Fixture) -> Vec<JobId> {
    ids(&fixture.claim("q", "r", 100).await)
}

/// For each limit in use, the time of its next start in milliseconds since the start of the test.
async fn next_starts(fixture: &Fixture) -> Vec<Option<i64>> {
    let usage = fixture.store.limit_usage(namespace("q")).await.unwrap();
    assert!(usage.iter().all(|usage| usage.is_blocking() == usage.next_start_at.is_some()), "{usage:?}");
    usage.iter().map(|usage| usage.next_start_at.map(|at| at.as_millis() - START)).collect()
}

/// The announced time is the first at which a claim succeeds, and an idle time saves up no more than the burst.
pub async fn a_rate_allows_its_burst_and_then_spaces_the_starts(fixture: Fixture) {
    fixture.configure("q", r#"{"limits": [{"name": "api", "rate": "6/1m", "burst": 3}]}"#).await;
    fixture.add("q", vec![new_job(); 10]).await;
    let run = async || {
        let jobs = fixture.claim("q", "r", 100).await;
        for job in &jobs {
            fixture.done("q", job).await;
        }
        jobs.len()
    };
    assert_eq!((run().await, next_starts(&fixture).await), (3, vec![Some(10_000)]));
    fixture.clock.advance_ms(9_999);
    let empty = fixture.why("q").await;
    assert_eq!((empty.why, empty.next_at), (EmptyReason::Deferred, Some(Fixture::at(10))));
    fixture.clock.advance_ms(1);
    assert_eq!(next_starts(&fixture).await, [None]);
    assert_eq!((run().await, next_starts(&fixture).await), (1, vec![Some(20_000)]));
    fixture.pass(30);
    assert_eq!(next_starts(&fixture).await, [], "the whole burst is back");
    fixture.pass(3_600);
    assert_eq!(run().await, 3);
}

/// A third of a second is 333,334 microseconds, so that the rate is never exceeded.
pub async fn an_uneven_interval_is_rounded_up(fixture: Fixture) {
    fixture.configure("q", r#"{"limits": [{"name": "api", "rate": "3/1s", "burst": 3}]}"#).await;
    fixture.add("q", vec![new_job(); 9]).await;
    assert_eq!(claim_all(&fixture).await.len(), 3);
    assert_eq!(fixture.why("q").await.next_at, Some(Timestamp::from_millis(START + 334)));
    fixture.pass(1);
    assert_eq!(claim_all(&fixture).await.len(), 2);
    fixture.clock.advance_ms(1);
    assert_eq!(claim_all(&fixture).await.len(), 1);
}

/// A job counts against the overall limit and against that of its name, and against no other.
pub async fn an_overall_limit_and_that_of_a_name_both_hold(fixture: Fixture) {
    let limits = r#"[{"name": "all", "concurrency": 4}, {"name": "slow", "job": "a", "concurrency": 1}]"#;
    fixture.configure("q", &format!(r#"{{"limits": {limits}}}"#)).await;
    let all = fixture.add("q", vec![named("a"), named("a"), named("b"), named("b"), new_job(), new_job()]).await;
    let held = fixture.claim("q", "r", 100).await;
    assert_eq!(ids(&held), [&all[..1], &all[2..5]].concat());
    fixture.done("q", &held[1]).await;
    assert_eq!(claim_all(&fixture).await, all[5..]);
    fixture.done("q", &held[0]).await;
    assert_eq!(claim_all(&fixture).await, all[1..2]);
}

/// Running and held-back jobs move to their new partitions.
pub async fn a_new_pointer_applies_to_the_jobs_that_are_there(fixture: Fixture) {
    fixture.configure("q", ONE_PER_TENANT).await;
    let job = |region: u8| JobSpec::new(json(&format!(r#"{{"t": 1, "region": {region}}}"#)));
    let all = fixture.add("q", vec![job(1), job(1), job(2)]).await;
    assert_eq!(claim_all(&fixture).await, all[..1]);
    fixture.configure("q", &ONE_PER_TENANT.replace("/t", "/region")).await;
    assert_eq!(claim_all(&fixture).await, all[2..]);
}

/// A worker that waits for a slot must look again when the lease of any holder may end.
pub async fn a_slot_held_under_another_name_gives_the_time_to_look_again(fixture: Fixture) {
    fixture.configure("q", r#"{"limits": [{"name": "all", "concurrency": 1}]}"#).await;
    fixture.add("q", vec![named("a"), named("b")]).await;
    fixture.claim_for("q", "r", 30).await;
    let claim = Claim { why: true, names: Some(vec![Name::trusted("b")]), ..Claim::one(namespace("q"), label("s")) };
    let ClaimOutcome::Nothing(Some(empty)) = fixture.store.claim(claim).await.unwrap().outcome else {
        panic!("the limit is full")
    };
    assert_eq!((empty.why, empty.next_at), (EmptyReason::Leased, Some(Fixture::at(30))));
}

/// However many rounds it takes to pass a full partition, no job overtakes an older one that may start.
pub async fn a_parked_job_keeps_its_place_around_a_large_backlog(fixture: Fixture) {
    fixture.configure("q", ONE_PER_TENANT).await;
    let early = fixture.add("q", vec![of_tenant(1), of_tenant(2), of_tenant(3), of_tenant(1), of_tenant(2)]).await;
    let held = fixture.claim("q", "r", 100).await;
    assert_eq!(ids(&held), early[..3]);
    let urgent = |job| spec! { priority: Some(90), ..job };
    fixture.add("q", vec![urgent(of_tenant(3)); 2_500]).await;
    let hidden = fixture.add_one("q", urgent(of_tenant(4))).await;
    fixture.done("q", &held[0]).await;
    assert_eq!(fixture.claim_one("q", "r").await.identity.id, hidden);

    fixture.add("q", vec![of_tenant(3); 2_500]).await;
    let late = fixture.add_one("q", of_tenant(5)).await;
    fixture.done("q", &held[1]).await;
    let mut order = Vec::new();
    while order.len() < 3 {
        let wave = claim_all(&fixture).await;
        assert!(!wave.is_empty(), "only {order:?} started");
        order.extend(wave);
    }
    assert_eq!(order, [early[3].clone(), early[4].clone(), late]);
}

/// A tenant behind more jobs than one transaction parks still gets the next turn.
pub async fn turns_reach_a_tenant_behind_a_large_backlog(fixture: Fixture) {
    let large = JobSpec::new(json(&format!(r#"{{"t": 1, "filling": "{}"}}"#, "x".repeat(1_000_000))));
    for (queue, backlog) in [("many", vec![of_tenant(1); 4_500]), ("large", vec![large; 18])] {
        let first = fixture.add(queue, backlog).await.remove(0);
        let last = fixture.add_one(queue, of_tenant(2)).await;
        fixture.configure(queue, r#"{"fairBy": "/t"}"#).await;
        assert_eq!(ids(&fixture.claim(queue, "r", 2).await), [first, last], "{queue}");
    }
}

/// Each priority has its own turn, and that is remembered over midnight.
pub async fn the_turn_is_kept_for_a_day(fixture: Fixture) {
    fixture.configure("q", r#"{"fairBy": "/t"}"#).await;
    let job = |(priority, tenant)| spec! { priority: Some(priority), ..of_tenant(tenant) };
    let all = fixture.add("q", [(60, 1), (61, 2), (61, 2), (61, 3), (0, 0)].map(job).into()).await;
    for index in [1, 3, 2, 0, 4] {
        let job = fixture.claim_one("q", "r").await;
        assert_eq!(job.identity.id, all[index]);
        fixture.done("q", &job).await;
        fixture.pass(86_400);
    }
}

/// So an idle queue leaves nothing behind, and its next round starts with the first tenant.
pub async fn the_turn_is_forgotten_after_two_days(fixture: Fixture) {
    fixture.configure("q", r#"{"fairBy": "/t"}"#).await;
    let all = fixture.add("q", [1, 1, 2].map(of_tenant).into()).await;
    fixture.done("q", &fixture.claim_one("q", "r").await).await;
    fixture.pass(2 * 86_400);
    assert_eq!(fixture.claim_one("q", "r").await.identity.id, all[1]);
}

/// That holds with a limit and with turns too.
pub async fn the_empty_name_claims_the_jobs_that_have_none(fixture: Fixture) {
    let limit = r#"{"limits": [{"name": "all", "concurrency": 5}]}"#;
    for (queue, settings) in [("q", "{}"), ("limited", limit), ("fair", r#"{"fairBy": "/t"}"#)] {
        fixture.configure(queue, settings).await;
        let added = fixture.add(queue, vec![named("other"), new_job(), named("own")]).await;
        let names = Some(vec![Name::trusted("own"), Name::trusted("")]);
        let claimed = fixture.claim_with(Claim { count: 9, names, ..Claim::one(namespace(queue), label("r")) }).await;
        assert_eq!(ids(&claimed), added[1..], "{queue}");
    }
}
