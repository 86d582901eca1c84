//! Timeouts, debouncing, kept steps, held lanes and turns.

use std::collections::BTreeMap;

use acta_core::interface::{
    Action, Amendment, Claimant, Enqueued, Failure, Hold, JobBatch, JobUpdate, Outcome, Restart,
};
use acta_core::model::{CauseCode, Dedup, EventKind, FailureKind, JobSpec};
use acta_core::rules::timeouts::timed_out;
use acta_core::{Definition, Error, Job, JobId, Name, OnDuplicate, Result, Span, State, StoreExt as _};

use super::amending::amend;
use crate::fixture::{Fixture, ids, in_lane, json, label, namespace, new_job};
use crate::invariants::violations;
use crate::spec;

fn seconds(count: i64) -> Span {
    Span::from_millis(count * 1_000)
}

fn name(text: &str) -> Name {
    Name::new("name", text).unwrap()
}

fn rejected() -> Outcome {
    Outcome::Failed(Failure::new(FailureKind::Business, "Vendor unknown"))
}

async fn add(fixture: &Fixture, jobs: Vec<JobSpec>) -> Result<Vec<Enqueued>> {
    fixture.store.add(JobBatch::new(namespace("q"), jobs)).await
}

async fn pause(fixture: &Fixture, lane: &str, paused: bool) {
    let hold = Hold { namespace: namespace("q"), lane: Some(label(lane)), paused, actor: None, reason: None };
    fixture.store.hold(hold).await.unwrap();
}

async fn reason(fixture: &Fixture, id: &JobId) -> CauseCode {
    fixture.store.diagnose(id.clone()).await.unwrap().reason
}

/// Heartbeats cannot keep a lane or a limit's slot beyond the deadline. Each timeout uses an attempt, and no lost lease.
pub async fn a_timeout_bounds_the_lease_and_fails_the_attempt(fixture: Fixture) {
    let limits = r#""limits": [{"name": "l", "concurrency": 1}]"#;
    fixture.configure("q", &format!(r#"{{"timeout": "10s", "maxAttempts": 2, "backoff": "none", {limits}}}"#)).await;
    let added = fixture.add("q", vec![in_lane("a"), in_lane("a")]).await;
    let first = fixture.claim_for("q", "r", 4).await;
    assert_eq!(
        (first.standing.lease_expires_at, first.standing.timeout_at()),
        (Some(Fixture::at(4)), Some(Fixture::at(10)))
    );
    fixture.heartbeat("q", &first, 60).await.unwrap();
    assert_eq!(fixture.found(&added[0]).await.job.standing.lease_expires_at, Some(Fixture::at(10)));
    fixture.pass(10);
    let second = fixture.claim_one("q", "r").await;
    assert_eq!((&second.identity.id, second.standing.attempts, second.standing.lost_leases), (&added[0], 2, 0));
    assert!(fixture.heartbeat("q", &first, 60).await.unwrap_err().is_lease_lost());
    fixture.pass(10);
    assert_eq!(fixture.claim_one("q", "r").await.identity.id, added[1]);
    let failed = fixture.found(&added[0]).await.job;
    assert_eq!(
        (failed.standing.state, failed.detail.exception.unwrap().code.as_deref()),
        (State::Failed, Some("timeout"))
    );
    let history = fixture.store.history(added[0].clone()).await.unwrap();
    assert_eq!(history.iter().map(|entry| entry.event).collect::<Vec<_>>(), [EventKind::Retried, EventKind::Failed]);
    assert_eq!(fixture.settle("q", &second, timed_out()).await.unwrap().state, State::Failed, "a repeat");
    assert!(fixture.settle("q", &second, Outcome::Succeeded(None)).await.unwrap_err().is_lease_lost());
}

/// A lease that ends before the deadline is lost as usual, and a wait does not inherit the deadline.
pub async fn a_timeout_comes_from_the_job_its_definition_or_its_queue(fixture: Fixture) {
    fixture.configure("q", r#"{"timeout": "30s"}"#).await;
    fixture.store.define(Definition { timeout: Some(seconds(20)), ..Definition::new(name("n")) }).await.unwrap();
    let mut jobs = [Some(name("n")), Some(name("n")), None].map(|name| spec! { name, ..new_job() });
    jobs[0].attributes.timeout = Some(seconds(0));
    assert!(add(&fixture, jobs.to_vec()).await.unwrap_err().is_invalid());
    jobs[0].attributes.timeout = Some(seconds(10));
    add(&fixture, jobs.into()).await.unwrap();
    let claimed =
        [fixture.claim_for("q", "r", 5).await, fixture.claim_one("q", "r").await, fixture.claim_one("q", "r").await];
    assert_eq!(claimed.each_ref().map(|job| job.standing.timeout()), [10, 20, 30].map(|count| Some(seconds(count))));
    fixture.settle("q", &claimed[1], Outcome::Wait { until: None, signal: Some(name("go")) }).await.unwrap();
    fixture.done("q", &claimed[2]).await;
    fixture.pass(40);
    let again = fixture.claim("q", "r", 3).await;
    assert_eq!(ids(&again), ids(&claimed[..1]));
    assert_eq!((again[0].standing.lost_leases, again[0].standing.timeout_at()), (1, Some(Fixture::at(50))));
}

fn debounced(payload: &str, due: i64) -> JobSpec {
    let mut job = JobSpec::new(json(payload));
    (job.dedup, job.run_at) = (Some(Dedup { key: label("k"), while_live: false }), Some(Fixture::at(due)));
    (job.attributes.on_duplicate, job.attributes.max_delay) = (Some(OnDuplicate::Replace), Some(seconds(25)));
    job
}

/// The job keeps its id, and is due by the maximum delay however often it is replaced.
pub async fn a_duplicate_replaces_a_job_that_has_not_started(fixture: Fixture) {
    let added = add(&fixture, vec![debounced("1", 10), debounced("2", 10)]).await.unwrap();
    assert_eq!((added[0].created, added[1].created, &added[1].id), (true, false, &added[0].id));
    for (payload, due) in [("3", 19), ("4", 28), ("5", 37)] {
        assert!(fixture.claim("q", "r", 1).await.is_empty());
        fixture.pass(8);
        assert_eq!(add(&fixture, vec![debounced(payload, due)]).await.unwrap()[0].id, added[0].id);
    }
    fixture.pass(1);
    assert_eq!(fixture.claim_one("q", "r").await.identity.payload.as_str(), "5");
    let mut keyless = debounced("6", 0);
    keyless.dedup = None;
    assert!(add(&fixture, vec![keyless]).await.unwrap_err().is_invalid());
}

/// The successor has the last payload, and waits through the retries of the job that has started.
pub async fn a_started_job_gets_exactly_one_successor(fixture: Fixture) {
    fixture.configure("q", r#"{"backoff": "none"}"#).await;
    for lane in [None, Some(label("a"))] {
        let job = |payload| {
            let mut job = debounced(payload, 0);
            job.lane.clone_from(&lane);
            job
        };
        assert!(add(&fixture, vec![job("1")]).await.unwrap()[0].created, "a finished job frees the key");
        let running = fixture.claim_one("q", "r").await;
        let added = add(&fixture, vec![job("2"), job("3")]).await.unwrap();
        assert_eq!((added[0].created, added[0].state, &added[1].id), (true, State::Blocked, &added[0].id));
        assert!(fixture.claim("q", "r", 5).await.is_empty());
        fixture.settle("q", &running, Outcome::Failed(Failure::new(FailureKind::System, "down"))).await.unwrap();
        assert!(!add(&fixture, vec![job("4")]).await.unwrap()[0].created);
        for payload in ["1", "4"] {
            let claimed = fixture.claim("q", "r", 5).await;
            assert_eq!(claimed.iter().map(|job| job.identity.payload.as_str()).collect::<Vec<_>>(), [payload]);
            fixture.done("q", &claimed[0]).await;
        }
    }
    assert_eq!(violations(fixture.store.as_ref()).await.unwrap(), [""; 0]);
}

/// Nor does a cancelled successor let the next one overtake the first job.
pub async fn a_job_of_another_name_is_followed_and_not_replaced(fixture: Fixture) {
    let named = |payload| {
        let mut job = debounced(payload, 3_600);
        job.name = Some(name("other"));
        job
    };
    let added = add(&fixture, vec![debounced("1", 0), named("2")]).await.unwrap();
    fixture.act("q", &added[1].id, Action::Cancel { force: false }).await.unwrap();
    let last = add(&fixture, vec![named("3")]).await.unwrap().remove(0);
    assert_eq!((last.created, last.state), (true, State::Blocked));
    fixture.pass(25);
    for payload in ["1", "3"] {
        let job = fixture.claim_one("q", "r").await;
        assert_eq!(job.identity.payload.as_str(), payload);
        fixture.done("q", &job).await;
    }
}

/// An old payload never runs after a newer one.
pub async fn a_replaced_job_restarts_only_while_it_holds_its_lane(fixture: Fixture) {
    fixture.configure("q", r#"{"onLaneFailure": "hold"}"#).await;
    add(&fixture, vec![debounced("1", 0)]).await.unwrap();
    let first = fixture.claim_one("q", "r").await;
    add(&fixture, vec![debounced("2", 0)]).await.unwrap();
    fixture.settle("q", &first, rejected()).await.unwrap();
    let id = &first.identity.id;
    assert_eq!(fixture.act("q", id, Action::Restart).await.unwrap().state, State::Ready);
    fixture.settle("q", &fixture.claim_one("q", "r").await, rejected()).await.unwrap();
    fixture.act("q", id, Action::Skip).await.unwrap();
    fixture.done("q", &fixture.claim_one("q", "r").await).await;
    assert!(fixture.act("q", id, Action::Restart).await.unwrap_err().to_string().contains("has replaced it"));
}

/// Only on request.
pub async fn a_restart_can_keep_the_saved_steps(fixture: Fixture) {
    let id = fixture.add_one("q", new_job()).await;
    for keeps in [true, false] {
        let job = fixture.claim_one("q", "r").await;
        fixture.report("q", &job, JobUpdate::Step { name: "charge".into(), value: json("1") }).await.unwrap();
        fixture.settle("q", &job, rejected()).await.unwrap();
        amend(&fixture, &id, Amendment::Restart(Restart::default().keeping_steps(keeps))).await.unwrap();
        assert_eq!(fixture.store.steps(id.clone()).await.unwrap().len(), usize::from(keeps));
    }
}

/// A repeat succeeds even after the job has finished. A key belongs to one job and one signal.
pub async fn a_signal_arrives_once_for_each_key(fixture: Fixture) {
    let added = fixture.add("q", vec![new_job(), new_job()]).await;
    let signal = |payload| Amendment::SignalOnce { name: name("paid"), payload: json(payload), key: label("k") };
    for (id, changed) in [(&added[0], true), (&added[0], false), (&added[1], true)] {
        assert_eq!(amend(&fixture, id, signal("1")).await.unwrap().changed, changed);
    }
    assert!(matches!(amend(&fixture, &added[0], signal("2")).await, Err(Error::Refused { .. })));
    for state in [State::Ready, State::Waiting] {
        let (job, wait) =
            (fixture.claim_one("q", "r").await, Outcome::Wait { until: None, signal: Some(name("paid")) });
        assert_eq!(fixture.settle("q", &job, wait).await.unwrap().state, state);
    }
    fixture.act("q", &added[0], Action::Cancel { force: false }).await.unwrap();
    assert!(!amend(&fixture, &added[0], signal("1")).await.unwrap().changed);
}

/// The job stays claimed, and a signal goes before a deadline that has passed.
pub async fn a_holder_collects_a_signal_or_its_timeout(fixture: Fixture) {
    let id = fixture.add("q", vec![new_job()]).await.remove(0);
    let job = fixture.claim_one("q", "r").await;
    let now = job.standing.claimed_at;
    let collect = async |fence, until| {
        let collect = Amendment::CollectSignal { claimant: Claimant::fence(fence), name: name("paid"), until };
        amend(&fixture, &id, collect).await.map(|done| done.changed)
    };
    let send = async |signal| fixture.act("q", &id, Action::Signal { name: name(signal), payload: json("1") }).await;
    send("other").await.unwrap();
    assert_eq!(collect(1, None).await, Ok(false));
    assert_eq!(collect(1, now.map(|now| now.plus_ms(3_600_000))).await, Ok(false));
    send("paid").await.unwrap();
    assert!(collect(2, None).await.unwrap_err().is_lease_lost());
    assert_eq!([collect(1, now).await, collect(1, now).await], [Ok(true), Ok(true)]);
    let steps: BTreeMap<_, _> = fixture.store.steps(id.clone()).await.unwrap().into_iter().collect();
    let log: Vec<_> = steps.iter().map(|(name, value)| (name.as_str(), value.as_str())).collect();
    assert_eq!(
        log,
        [("wait:1", r#"{"signal":"paid","payload":1}"#), ("wait:2", r#"{"signal":"paid","timedOut":true}"#)]
    );
    let wait = Outcome::Wait { until: None, signal: Some(name("other")) };
    assert_eq!(fixture.settle("q", &job, wait).await.unwrap().state, State::Ready);
}

/// A failed job that holds the lane `a`, and the job behind it.
async fn held_lane(fixture: &Fixture) -> Vec<JobId> {
    fixture.configure("q", r#"{"onLaneFailure": "hold", "retention": "1m"}"#).await;
    let added = fixture.add("q", vec![in_lane("a"), in_lane("a")]).await;
    fixture.settle("q", &fixture.claim_one("q", "r").await, rejected()).await.unwrap();
    added
}

/// It is not pruned meanwhile, later jobs wait too, and a pause of the lane still holds.
pub async fn a_failed_job_holds_its_lane_and_runs_first_when_restarted(fixture: Fixture) {
    let added = held_lane(&fixture).await;
    let last = fixture.add_one("q", in_lane("a")).await;
    fixture.pass(3_600);
    fixture.store.prune(namespace("q"), 100).await.unwrap();
    assert!(fixture.claim("q", "r", 5).await.is_empty());
    assert_eq!(reason(&fixture, &last).await, CauseCode::LaneHeld);
    assert_eq!(violations(fixture.store.as_ref()).await.unwrap(), [""; 0]);
    pause(&fixture, "a", true).await;
    amend(&fixture, &added[0], Amendment::Restart(Restart::with_payload(json("2")))).await.unwrap();
    assert!(fixture.claim("q", "r", 5).await.is_empty());
    pause(&fixture, "a", false).await;
    for id in [&added[0], &added[1], &last] {
        let claimed = fixture.claim("q", "r", 5).await;
        assert_eq!(ids(&claimed), std::slice::from_ref(id));
        fixture.done("q", &claimed[0]).await;
    }
}

/// The job stays failed, and its retention starts then.
pub async fn skipping_or_handling_a_failed_job_releases_its_lane(fixture: Fixture) {
    for skips in [true, false] {
        let added = held_lane(&fixture).await;
        fixture.pass(3_600);
        let released = if skips {
            fixture.act("q", &added[0], Action::Skip).await
        } else {
            amend(&fixture, &added[0], Amendment::Handle).await
        };
        assert_eq!(released.unwrap().state, State::Failed);
        assert_eq!(fixture.found(&added[0]).await.job.standing.prune_at, Some(Fixture::at(fixture.clock_at() + 60)));
        let next = fixture.claim_one("q", "r").await;
        assert_eq!(next.identity.id, added[1]);
        assert!(fixture.act("q", &added[0], Action::Skip).await.is_err());
        fixture.done("q", &next).await;
    }
    assert_eq!(violations(fixture.store.as_ref()).await.unwrap(), [""; 0]);
}

/// `count` jobs of a tenant, with keys such as `a0`.
fn of_tenant(tenant: &str, count: usize) -> Vec<JobSpec> {
    let job = |number| {
        spec! {
            key: Some(label(&format!("{tenant}{number}"))),
            ..JobSpec::new(json(&format!(r#"{{"t": "{tenant}"}}"#)))
        }
    };
    (0..count).map(job).collect()
}

fn keys(jobs: &[Job]) -> String {
    let mut keys: Vec<_> = jobs.iter().filter_map(|job| job.identity.key.as_ref()).map(ToString::to_string).collect();
    keys.sort();
    keys.join(" ")
}

/// Also for a backlog from before the setting. The turn carries over from one claim to the next.
pub async fn tenants_take_turns_by_their_weights(fixture: Fixture) {
    fixture.add("q", of_tenant("a", 30)).await;
    fixture.configure("q", r#"{"fairBy": "/t", "fairWeights": {"c": 2}}"#).await;
    let added = fixture.add("q", [of_tenant("b", 2), of_tenant("c", 4)].concat()).await;
    assert_eq!(reason(&fixture, &added[0]).await, CauseCode::TakingTurns);
    for key in ["a0", "b0", "c0", "c1", "a1"] {
        assert_eq!(keys(&fixture.claim("q", "r", 1).await), key);
    }
    assert_eq!(keys(&fixture.claim("q", "r", 6).await), "a2 a3 a4 b1 c2 c3");
    fixture.add("q", of_tenant("b", 1)).await;
    fixture.configure("q", "{}").await;
    assert_eq!(keys(&fixture.claim("q", "r", 2).await), "a5 a6");
}

/// A tenant that cannot start a job gives up its turn.
pub async fn turns_respect_priorities_lanes_limits_and_pauses(fixture: Fixture) {
    fixture.configure("q", r#"{"fairBy": "/t", "limits": [{"name": "l", "by": "/t", "concurrency": 3}]}"#).await;
    let laned = |tenant| of_tenant(tenant, 3).into_iter().map(move |job| spec! { lane: Some(label(tenant)), ..job });
    let urgent = of_tenant("z", 2).into_iter().map(|job| spec! { priority: Some(90), ..job });
    fixture.add("q", of_tenant("a", 9).into_iter().chain(laned("b")).chain(laned("c")).chain(urgent).collect()).await;
    pause(&fixture, "c", true).await;
    assert_eq!(keys(&fixture.claim("q", "r", 2).await), "z0 z1");
    let claimed = fixture.claim("q", "r", 9).await;
    assert_eq!(keys(&claimed), "a0 a1 a2 b0");
    for job in &claimed {
        fixture.done("q", job).await;
    }
    pause(&fixture, "c", false).await;
    assert_eq!(keys(&fixture.claim("q", "r", 3).await), "a3 b1 c0");
}
