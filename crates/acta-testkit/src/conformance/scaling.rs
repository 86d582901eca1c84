//! The demand of a queue.

use acta_core::Name;
use acta_core::interface::{Action, Failure, Hold, Outcome, wait_for_children};
use acta_core::model::{FailureKind, JobSpec};

use crate::fixture::{Fixture, in_lane, json, label, namespace, new_job};
use crate::spec;
use crate::workflows::plain;

async fn demand(fixture: &Fixture) -> u64 {
    let demand = fixture.store.demand(vec![namespace("missing"), namespace("q")]).await.unwrap();
    assert_eq!(demand[0], 0);
    demand[1]
}

async fn pause(fixture: &Fixture, lane: Option<&str>) {
    let hold = Hold { namespace: namespace("q"), lane: lane.map(label), paused: true, actor: None, reason: None };
    fixture.store.hold(hold).await.unwrap();
}

/// No claim or maintenance pass runs between the steps.
pub async fn due_jobs_and_expired_leases_are_demand_unless_they_are_paused(fixture: Fixture) {
    let (later, expiring) = (
        spec! { run_at: Some(Fixture::at(10)), ..new_job() },
        spec! { expires_at: Some(Fixture::at(30)), ..new_job() },
    );
    let added = fixture.add("q", vec![new_job(), in_lane("a"), in_lane("a"), new_job(), later, expiring]).await;
    fixture.claim_for("q", "r", 100).await;
    fixture.claim_for("q", "r", 20).await;
    fixture.act("q", &added[3], Action::Pause).await.unwrap();
    for expected in [3, 4, 4, 3] {
        assert_eq!(demand(&fixture).await, expected, "after {} s", fixture.clock_at());
        fixture.pass(10);
    }
    pause(&fixture, Some("a")).await;
    assert_eq!(demand(&fixture).await, 2);
    pause(&fixture, None).await;
    assert_eq!(demand(&fixture).await, 1);
    fixture.pass(100);
    assert_eq!(demand(&fixture).await, 0);
}

/// One claim ends both children, and so releases their parent.
pub async fn a_job_that_a_claim_would_end_is_demand(fixture: Fixture) {
    fixture.link("q", [plain()]).await;
    let parent = fixture.claim_one("q", "r").await;
    let child = spec! { expires_at: Some(Fixture::at(5)), ..plain() };
    fixture.spawn(&parent, "all", "q", vec![child; 2]).await.unwrap();
    fixture.settle("q", &parent, wait_for_children()).await.unwrap();
    fixture.pass(5);
    assert_eq!(demand(&fixture).await, 1);
    fixture.run("q", &parent.identity.id, Outcome::Succeeded(None)).await;
    assert_eq!(demand(&fixture).await, 0);
}

/// Each new setting finds the jobs of the previous one with expired leases, and some others parked.
pub async fn demand_is_what_a_claim_would_take_under_limits(fixture: Fixture) {
    let tenants = [1, 1, 1, 1, 1, 2, 2, 2, 3].map(|tenant| JobSpec::new(json(&format!(r#"{{"t": {tenant}}}"#))));
    fixture.add("q", tenants.into()).await;
    let each = r#"{"name": "each", "by": "/t", "concurrency": 2}"#;
    for (settings, expected) in [
        (format!(r#"{{"limits": [{each}]}}"#), 5),
        (format!(r#"{{"limits": [{each}, {{"name": "all", "concurrency": 4}}]}}"#), 4),
        (format!(r#"{{"limits": [{each}], "fairBy": "/t"}}"#), 5),
        (r#"{"fairBy": "/t"}"#.into(), 9),
        (r#"{"limits": [{"name": "api", "rate": "1/1m", "burst": 3}]}"#.into(), 3),
    ] {
        fixture.configure("q", &settings).await;
        let before = demand(&fixture).await;
        // A job that has lost two leases runs apart, so each gets its own robot.
        let mut claimed = 0;
        while !fixture.claim("q", &format!("r{claimed}"), 1).await.is_empty() {
            claimed += 1;
        }
        assert_eq!([before, claimed, demand(&fixture).await], [expected; 3], "{settings}");
        fixture.pass(600);
    }
}

/// Only the trial counts, once it is due.
pub async fn a_suspended_name_is_no_demand(fixture: Fixture) {
    fixture.configure("q", r#"{"breaker": 2}"#).await;
    fixture.add("q", vec![spec! { name: Some(Name::trusted("broken")), ..new_job() }; 6]).await;
    for robot in ["one", "two"] {
        let job = fixture.claim_one("q", robot).await;
        fixture.settle("q", &job, Outcome::Failed(Failure::new(FailureKind::System, "away"))).await.unwrap();
    }
    assert_eq!(demand(&fixture).await, 0);
    fixture.add("q", vec![new_job(), spec! { name: Some(Name::trusted("sound")), ..new_job() }]).await;
    assert_eq!(demand(&fixture).await, 2);
    fixture.pass(5);
    assert_eq!(demand(&fixture).await, 3);
}

/// The third job of each tenant is beyond its window.
pub async fn demand_counts_the_cost_of_each_job(fixture: Fixture) {
    let mut jobs = [1, 2, 1, 2, 1, 2].map(|tenant| JobSpec::new(json(&format!(r#"{{"t": {tenant}}}"#))));
    for job in &mut jobs {
        job.attributes.cost = Some(4);
    }
    fixture.add("q", jobs.into()).await;
    fixture.configure("q", r#"{"limits": [{"name": "all", "windows": ["13/1h"]}]}"#).await;
    assert_eq!(demand(&fixture).await, 3);
    fixture.configure("q", r#"{"limits": [{"name": "each", "by": "/t", "windows": ["10/1h"]}]}"#).await;
    assert_eq!(demand(&fixture).await, 4);
    assert_eq!(fixture.claim("q", "r", 9).await.len(), 4);
    assert_eq!(demand(&fixture).await, 4);
}

/// The oldest waiting job costs more than the window has left.
pub async fn a_costly_job_hides_no_demand_of_the_tenant_whose_turn_it_is(fixture: Fixture) {
    fixture.configure("q", r#"{"fairBy": "/t", "limits": [{"name": "all", "windows": ["5/1h"]}]}"#).await;
    let jobs = [(1, 4), (1, 4), (2, 1)].map(|(tenant, cost)| {
        let mut job = JobSpec::new(json(&format!(r#"{{"t": {tenant}}}"#)));
        job.attributes.cost = Some(cost);
        job
    });
    fixture.add("q", jobs.into()).await;
    fixture.claim_one("q", "one").await;
    assert_eq!(demand(&fixture).await, 2);
    fixture.claim_one("q", "two").await;
    assert_eq!(demand(&fixture).await, 2);
}
