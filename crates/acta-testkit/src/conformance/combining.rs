//! Features that are used together.

use acta_core::State::{Blocked, Cancelled, Failed, Ready, Succeeded, Waiting};
use acta_core::interface::{Action, Amendment, Failure, Outcome, Relation, Restart};
use acta_core::model::{CauseCode, Dedup, FailureKind, JobSpec, LinkStatus};
use acta_core::{JobId, Name, OnDuplicate, Span, StoreExt as _};

use super::amending::amend;
use crate::fixture::{Fixture, ids, json, label, namespace};
use crate::invariants::violations;
use crate::workflows::{Options as _, after, plain, rejected};

const DONE: Outcome = Outcome::Succeeded(None);
const CANCEL: Action = Action::Cancel { force: false };

fn debounced(payload: &str, while_live: bool) -> JobSpec {
    JobSpec::new(json(payload)).with(|job| {
        job.dedup = Some(Dedup { key: label("k"), while_live });
        job.attributes.on_duplicate = Some(OnDuplicate::Replace);
    })
}

async fn prune(fixture: &Fixture, path: &str) -> usize {
    fixture.store.prune(namespace(path), 100).await.unwrap().0
}

/// The parent could otherwise read another producer's payload among its children.
pub async fn a_replacement_follows_a_child_and_does_not_change_it(fixture: Fixture) {
    let (parent, children) = fixture.family("q", vec![plain().unique("k")]).await;
    let [newer] = fixture.link("q", [debounced(r#""secret""#, false)]).await;
    assert_eq!(fixture.related(&parent, Relation::Children).await, [(children[0].clone(), LinkStatus::Unfinished)]);
    assert_eq!(fixture.found(&children[0]).await.job.identity.payload, json("{}"));
    assert_eq!(fixture.found(&newer).await.job.identity.parent(), None);
    for id in [&children[0], &newer] {
        fixture.run("q", id, DONE).await;
    }
}

/// Only its id and its place in its lane stay.
pub async fn a_replaced_job_has_only_the_options_of_its_replacement(fixture: Fixture) {
    let first = debounced("1", false).lane("l").with(|job| {
        (job.key, job.priority, job.max_attempts, job.retryable) = (Some(label("A-1")), Some(90), Some(1), Some(false));
        (job.lease, job.attributes.timeout) = (Some(Span::from_millis(5)), Some(Span::from_millis(9)));
        job.traceparent =
            Some(acta_core::Traceparent::trusted("00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01"));
    });
    let second = || debounced("2", true).lane("l").with(|job| job.priority = Some(10));
    let ([id], [same], [alone]) = (
        fixture.link("q", [first]).await,
        fixture.link("q", [second()]).await,
        fixture.link("other", [second()]).await,
    );
    assert_eq!(same, id);
    let (replaced, alone) = (fixture.found(&id).await.job, fixture.found(&alone).await.job);
    let options = |job: &acta_core::Job| {
        let (identity, state) = (job.identity.clone(), &job.standing);
        let own = (
            acta_core::Attributes::clone(&identity.attributes),
            identity.payload,
            identity.key,
            identity.lease,
            identity.traceparent,
        );
        (own, state.priority, state.max_attempts, state.retryable, state.key_hold)
    };
    assert_eq!(options(&replaced), options(&alone));
    fixture.run("q", &id, DONE).await;
}

/// It makes no difference whether the key is held only while its job is live.
pub async fn the_last_debounced_payload_runs_last(fixture: Fixture) {
    for (path, while_live) in [("kept", false), ("live", true)] {
        let [first] = fixture.link(path, [debounced("1", while_live)]).await;
        let running = fixture.claim_one(path, "r").await;
        let [second] = fixture.link(path, [debounced("2", while_live)]).await;
        fixture.act(path, &second, CANCEL).await.unwrap();
        let [third] = fixture.link(path, [debounced("3", while_live)]).await;
        assert_eq!(fixture.state(&third).await, Blocked, "{path}");
        fixture.settle(path, &running, rejected()).await.unwrap();
        fixture.run(path, &third, DONE).await;
        let refusal = fixture.act(path, &first, Action::Restart).await.unwrap_err();
        assert!(refusal.to_string().contains("has replaced it"), "{refusal}");
    }
    // The key is still free for a job that replaces nothing, before and after its last holder is pruned.
    for seconds in [0, 31 * 86_400] {
        let [last] = fixture.link("live", [debounced("4", true)]).await;
        fixture.run("live", &last, DONE).await;
        fixture.pass(seconds);
        prune(&fixture, "live").await;
        assert_eq!(fixture.store.key_holder(namespace("live"), label("k")).await, Ok(None));
        let unique = debounced("5", true).with(|job| job.attributes.on_duplicate = None);
        let [added] = fixture.link("live", [unique]).await;
        fixture.run("live", &added, DONE).await;
    }
}

/// A cancelled successor passes on a lane of the user's too.
pub async fn a_successor_keeps_to_the_lane_of_the_running_job(fixture: Fixture) {
    fixture.link("q", [debounced("1", false).lane("l")]).await;
    fixture.claim_one("q", "r").await;
    let [second] = fixture.link("q", [debounced("2", false)]).await;
    fixture.act("q", &second, CANCEL).await.unwrap();
    let [third] = fixture.link("q", [debounced("3", false)]).await;
    assert_eq!(fixture.state(&third).await, Blocked);
}

/// Only the latest one stays, and only until its predecessor has ended.
pub async fn a_cancelled_successor_outlives_its_retention_while_its_predecessor_is_live(fixture: Fixture) {
    for (path, while_live) in [("kept", false), ("live", true)] {
        let [first] = fixture.link(path, [debounced("1", while_live)]).await;
        let running = fixture.claim_one(path, "r").await;
        fixture.settle(path, &running, Outcome::Release).await.unwrap();
        for payload in ["2", "3"] {
            let [successor] = fixture.link(path, [debounced(payload, while_live)]).await;
            fixture.act(path, &successor, CANCEL).await.unwrap();
        }
        fixture.pass(31 * 86_400);
        assert_eq!(prune(&fixture, path).await, 1, "{path}");
        let [last] = fixture.link(path, [debounced("4", while_live)]).await;
        assert_eq!(fixture.state(&last).await, Blocked, "{path}");
        for id in [&first, &last] {
            fixture.run(path, id, DONE).await;
        }
        fixture.pass(2 * 86_400);
        assert_eq!(prune(&fixture, path).await, 1, "{path}");
    }
}

/// The user's lane and the successor both go on.
pub async fn a_successor_gets_a_lane_that_no_other_job_uses(fixture: Fixture) {
    let [first] = fixture.link("q", [debounced("1", false)]).await;
    let running = fixture.claim_one("q", "r").await;
    let [other] = fixture.link("q", [plain().lane(&format!("after:{first}"))]).await;
    let [second] = fixture.link("q", [debounced("2", false)]).await;
    assert_eq!(violations(fixture.store.as_ref()).await.unwrap(), [""; 0]);
    assert_eq!(ids(&fixture.claim("q", "r", 9).await), [other]);
    fixture.done("q", &running).await;
    fixture.run("q", &second, DONE).await;
}

/// A pruned failure is refused with its cause, unless the job runs always.
pub async fn a_plan_can_be_sent_again_after_its_first_jobs_were_pruned(fixture: Fixture) {
    fixture.configure("q", r#"{"retention": "0s"}"#).await;
    let [good, bad] = fixture.link("q", [plain().unique("good"), plain().unique("bad")]).await;
    fixture.run("q", &good, DONE).await;
    fixture.run("q", &bad, rejected()).await;
    assert_eq!(prune(&fixture, "q").await, 2);

    let known = |key| plain().unique(key).named(key);
    let refusal = fixture.try_link("q", vec![known("bad"), after(&["bad"])]).await.unwrap_err();
    assert!(refusal.is_invalid() && refusal.to_string().contains("without success and was pruned"), "{refusal}");
    let plan = [
        known("good"),
        known("bad"),
        after(&["good"]).named("next"),
        after(&["good", "next"]),
        after(&["bad"]).always(),
    ];
    let [_, _, next, last, cleanup] = fixture.link("q", plan).await;
    assert_eq!(fixture.settled([&next, &last, &cleanup]).await, [Ready, Waiting, Ready]);
    assert_eq!(fixture.related(&last, Relation::Dependencies).await, [(next.clone(), LinkStatus::Unfinished)]);
    for id in [&next, &last, &cleanup] {
        fixture.run("q", id, DONE).await;
    }
}

/// The failed job can be restarted for as long as it exists.
pub async fn a_raised_retention_keeps_the_dependencies_of_a_failed_job(fixture: Fixture) {
    for (of_first, of_second) in [("q", "q"), ("one", "other")] {
        for path in [of_first, of_second] {
            fixture.configure(path, r#"{"retention": "1m", "successRetention": "1s"}"#).await;
        }
        let [first] = fixture.link(of_first, [plain()]).await;
        let [second] = fixture.link(of_second, [after(&[&first])]).await;
        fixture.run(of_first, &first, DONE).await;
        fixture.run(of_second, &second, rejected()).await;
        fixture.configure(of_second, r#"{"retention": "1h", "successRetention": "1s"}"#).await;
        fixture.pass(120);
        assert_eq!((prune(&fixture, of_first).await, prune(&fixture, of_second).await), (0, 0));
        fixture.act(of_second, &second, Action::Restart).await.unwrap();
        fixture.run(of_second, &second, DONE).await;
    }
}

/// A retry of the workflow needs all three jobs.
pub async fn a_dependency_stays_while_a_later_job_keeps_its_waiter(fixture: Fixture) {
    fixture.configure("q", r#"{"retention": "1m"}"#).await;
    fixture.configure("other", r#"{"retention": "1h"}"#).await;
    let [first, second] = fixture.link("q", [plain().named("a"), after(&["a"])]).await;
    let [third] = fixture.link("other", [after(&[&second])]).await;
    fixture.run("q", &first, DONE).await;
    fixture.run("q", &second, rejected()).await;
    assert_eq!(fixture.settled([&third]).await, [Cancelled]);
    fixture.pass(120);
    assert_eq!(prune(&fixture, "q").await, 0);
    fixture.pass(3_600);
    assert_eq!((prune(&fixture, "q").await, prune(&fixture, "other").await), (2, 1));
}

/// A new spawn would find their keys taken, and so await none of them.
pub async fn a_parent_of_unique_children_restarts_only_with_its_steps(fixture: Fixture) {
    let (parent, children) = fixture.family("q", vec![plain(), plain().unique("k")]).await;
    for child in &children {
        fixture.run("q", child, DONE).await;
    }
    fixture.run("parents", &parent, rejected()).await;
    for restart in [Restart::default().keeping_steps(false), Restart::default().from_step("all")] {
        let refusal = fixture.restart("parents", &parent, restart).await.unwrap_err().to_string();
        assert!(refusal.contains(children[1].as_str()) && refusal.contains("restart it with its steps"), "{refusal}");
    }
    fixture.act("parents", &parent, Action::Restart).await.unwrap();
    assert_eq!(fixture.store.child_counts(parent, None).await.unwrap().succeeded, 2);
}

/// The lane goes on when the dependency has succeeded after all, or when the job is skipped, or without the setting.
pub async fn a_failed_dependency_holds_the_lane_of_its_waiter(fixture: Fixture) {
    fixture.configure("q", r#"{"onLaneFailure": "hold"}"#).await;
    let held = async || -> [JobId; 3] {
        let [dependency] = fixture.link("other", [plain()]).await;
        let [waiter, behind, unlaned] =
            fixture.link("q", [after(&[&dependency]).lane("l"), plain().lane("l"), after(&[&dependency])]).await;
        fixture.run("other", &dependency, rejected()).await;
        assert_eq!(fixture.settled([&waiter, &behind, &unlaned]).await, [Waiting, Blocked, Cancelled]);
        assert!(fixture.claim("q", "r", 9).await.is_empty());
        [dependency, waiter, behind]
    };

    let [dependency, waiter, behind] = held().await;
    let diagnosis = fixture.store.diagnose(waiter.clone()).await.unwrap();
    assert_eq!(diagnosis.reason, CauseCode::WaitingForDependencies);
    assert!(diagnosis.advice.contains(&format!("{dependency} failed")), "{}", diagnosis.advice);
    let findings = acta_core::admin::checks::check_queues(fixture.store.as_ref(), Fixture::at(0), &|_| ()).await;
    assert_eq!(findings, Ok(Vec::new()));
    fixture.act("other", &dependency, Action::Restart).await.unwrap();
    for (path, id) in [("other", &dependency), ("q", &waiter), ("q", &behind)] {
        fixture.run(path, id, DONE).await;
    }

    let [_, waiter, behind] = held().await;
    fixture.act("q", &waiter, Action::Skip).await.unwrap();
    fixture.run("q", &behind, DONE).await;

    let [_, waiter, behind] = held().await;
    fixture.configure("q", "{}").await;
    assert_eq!(fixture.settled([&waiter, &behind]).await, [Cancelled, Ready]);
}

/// Even a success is needed until the jobs that run after it have succeeded.
pub async fn a_queue_that_others_wait_for_is_deleted_only_by_force(fixture: Fixture) {
    let [first, own] = fixture.link("doomed", [plain().named("a"), after(&["a"])]).await;
    let [waiter] = fixture.link("q", [after(&[&first])]).await;
    fixture.run("doomed", &first, DONE).await;
    fixture.run("doomed", &own, rejected()).await;
    let refusal = fixture.store.delete_queue(namespace("doomed"), false).await.unwrap_err().to_string();
    assert!(refusal.contains(waiter.as_str()) && refusal.contains("force"), "{refusal}");
    fixture.run("q", &waiter, DONE).await;
    fixture.store.delete_queue(namespace("doomed"), false).await.unwrap();
    assert_eq!(fixture.state(&waiter).await, Succeeded);
}

/// An outcome that differs from the recorded one has lost its lease.
pub async fn a_repeated_settlement_is_acknowledged_after_the_next_claim(fixture: Fixture) {
    fixture.configure("q", r#"{"backoff": "none"}"#).await;
    let [id] = fixture.link("q", [plain()]).await;
    let failure = |message| Outcome::Failed(Failure::new(FailureKind::System, message));
    let wait = Outcome::Wait { until: None, signal: Some(Name::trusted("go")) };
    let outcomes = [failure("down"), Outcome::Release, Outcome::Snooze(Fixture::at(5)), wait, rejected()];
    let mut settled = Vec::new();
    for outcome in outcomes {
        let job = fixture.claim_one("q", "r").await;
        let answer = fixture.settle("q", &job, outcome.clone()).await.unwrap();
        match answer.state {
            Waiting => {
                drop(fixture.act("q", &id, Action::Signal { name: Name::trusted("go"), payload: json("1") }).await);
            }
            Failed => drop(amend(&fixture, &id, Amendment::Restart(Restart::default())).await),
            _ => fixture.pass(2),
        }
        fixture.pass(i64::from(answer.run_at.is_some()));
        settled.push((job, outcome, answer));
    }
    let lapsed = fixture.claim_for("q", "r", 1).await;
    fixture.pass(1);
    let current = fixture.claim_one("q", "r").await;
    for (job, outcome, answer) in settled {
        assert_eq!(fixture.settle("q", &job, outcome).await, Ok(answer));
        assert!(fixture.settle("q", &job, failure("other")).await.unwrap_err().is_lease_lost());
    }
    assert!(fixture.settle("q", &lapsed, Outcome::Release).await.unwrap_err().is_lease_lost());
    assert_eq!(fixture.found(&id).await.job.standing, current.standing);
}

/// It follows a running predecessor whichever lane it names, and no other job.
pub async fn a_debounced_job_takes_the_lane_of_a_cancelled_one_only_behind_its_own_key(fixture: Fixture) {
    let debounced =
        |key: &str| plain().unique(key).with(|job| job.attributes.on_duplicate = Some(OnDuplicate::Replace));
    fixture.link("q", [debounced("k").lane("x")]).await;
    fixture.claim_one("q", "r").await;
    for (key, next, state) in [("k", debounced("k").lane("y"), Blocked), ("other", debounced("other"), Ready)] {
        let [cancelled] = fixture.link("q", [debounced(key).lane("x")]).await;
        fixture.act("q", &cancelled, Action::Cancel { force: false }).await.unwrap();
        assert_eq!(fixture.try_link("q", vec![next]).await.unwrap()[0].state, state, "{key}");
    }
}
