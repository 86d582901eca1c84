//! What saved steps mean for a job's cancellation, attempts and restarts.

use acta_core::interface::{Action, Claimant, Contact, Failure, JobUpdate, Outcome, Relation, Report, Restart};
use acta_core::model::FailureKind;
use acta_core::{Backoff, Job, JobId, Span, State, StoreExt as _};

use crate::fixture::{Fixture, json, namespace};
use crate::workflows::{Options as _, plain, rejected};

fn step(name: &str) -> JobUpdate {
    JobUpdate::Step { name: name.into(), value: json("1") }
}

fn broken() -> Failure {
    Failure::new(FailureKind::System, "broken")
}

async fn saved(fixture: &Fixture, id: &JobId) -> Vec<String> {
    fixture.store.steps(id.clone()).await.unwrap().into_iter().map(|(name, _)| name).collect()
}

/// The step is saved all the same.
pub async fn the_answer_to_a_step_carries_a_cancel(fixture: Fixture) {
    let [id] = fixture.link("q", [plain()]).await;
    let Job { standing, .. } = fixture.claim_one("q", "r").await;
    for (name, is_cancelled) in [("first", false), ("second", true)] {
        let claimant = Claimant::fence(standing.fence);
        let report = Report { namespace: namespace("q"), id: id.clone(), claimant, news: step(name) };
        assert_eq!(fixture.store.report(report, None).await.unwrap().cancel_requested, is_cancelled);
        fixture.act("q", &id, Action::Cancel { force: false }).await.unwrap();
    }
    assert_eq!(saved(&fixture, &id).await, ["first", "second"]);
}

/// That also holds for a step of a claim that has not failed, and for a timeout. A note is no step.
pub async fn attempts_and_back_off_count_from_the_last_saved_step(fixture: Fixture) {
    let backoff = Backoff::Doubling { initial: Span::from_millis(10_000), max: Span::from_millis(900_000) };
    let job = plain().with(|job| (job.max_attempts, job.backoff) = (Some(2), Some(backoff)));
    let [id] = fixture.link("q", [job.with(|job| job.attributes.timeout = Some(Span::from_millis(5_000)))]).await;
    for turn in 0..6 {
        let mut job = fixture.claim_one("q", "r").await;
        fixture.report("q", &job, step(&turn.to_string())).await.unwrap();
        if turn % 2 == 1 {
            fixture.settle("q", &job, Outcome::Release).await.unwrap();
            job = fixture.claim_one("q", "r").await;
        }
        if turn < 4 {
            fixture.settle("q", &job, Outcome::Failed(broken())).await.unwrap();
        } else {
            fixture.pass(60);
            fixture.store.recover(namespace("q"), Contact::unbroken()).await.unwrap();
        }
        let standing = fixture.found(&id).await.job.standing;
        assert_eq!((standing.state, standing.attempts), (State::Scheduled, 1), "turn {turn}");
        fixture.pass(11);
    }
    let job = fixture.claim_one("q", "r").await;
    fixture.report("q", &job, step("acta.wait:retry:1:last")).await.unwrap();
    assert_eq!(fixture.settle("q", &job, Outcome::Failed(broken())).await.unwrap().state, State::Failed);

    fixture.link("q", [plain().with(|job| job.max_attempts = Some(1))]).await;
    let once = fixture.claim_one("q", "r").await;
    fixture.report("q", &once, step("first")).await.unwrap();
    assert_eq!(fixture.settle("q", &once, Outcome::Failed(broken())).await.unwrap().state, State::Failed);
}

/// It stays a system exception.
pub async fn a_final_failure_is_not_retried_and_names_its_step(fixture: Fixture) {
    let [id] = fixture.link("q", [plain().with(|job| job.max_attempts = Some(9))]).await;
    fixture.run("q", &id, Outcome::Failed(Failure { step: Some("pay#2".into()), is_final: true, ..broken() })).await;
    let Job { standing, detail, .. } = fixture.found(&id).await.job;
    assert_eq!((standing.state, standing.business), (State::Failed, false));
    assert_eq!(detail.exception.unwrap().step.as_deref(), Some("pay#2"));
    assert_eq!(fixture.store.history(id).await.unwrap()[0].step().as_deref(), Some("pay#2"));
}

/// With the same payload, they are kept.
pub async fn a_correction_must_say_what_becomes_of_the_saved_steps(fixture: Fixture) {
    let [id] = fixture.link("q", [plain()]).await;
    let job = fixture.claim_one("q", "r").await;
    for name in ["price", "charge", "acta.wait:retry:1:mail"] {
        fixture.report("q", &job, step(name)).await.unwrap();
    }
    fixture.settle("q", &job, rejected()).await.unwrap();
    let corrected = |payload| Restart::with_payload(json(payload));
    let refusal = fixture.restart("q", &id, corrected("1000")).await.unwrap_err();
    assert!(refusal.is_refused() && refusal.to_string().contains("--start-over"), "{refusal}");
    assert!(fixture.restart("q", &id, corrected("1000").from_step("unknown")).await.unwrap_err().is_refused());
    for (choice, left) in [
        (Restart::default(), &["price", "charge"][..]),
        (Restart::with_payload(job.identity.payload.clone()), &["price", "charge"]),
        (corrected("1000").keeping_steps(true), &["price", "charge"]),
        (corrected("1001").from_step("charge"), &["price"]),
        (corrected("1002").keeping_steps(false), &[]),
        (corrected("1003"), &[]),
    ] {
        fixture.restart("q", &id, choice.clone()).await.unwrap();
        assert_eq!(saved(&fixture, &id).await, left, "{choice:?}");
        fixture.run("q", &id, rejected()).await;
    }
}

/// The next spawn follows them.
pub async fn a_restart_from_a_step_keeps_the_earlier_children(fixture: Fixture) {
    let [id] = fixture.link("q", [plain()]).await;
    let parent = fixture.claim_one("q", "r").await;
    let kept = fixture.spawn(&parent, "a", "rows", vec![plain(), plain()]).await.unwrap();
    fixture.report("q", &parent, step("between")).await.unwrap();
    fixture.spawn(&parent, "b", "rows", vec![plain()]).await.unwrap();
    fixture.settle("q", &parent, rejected()).await.unwrap();
    fixture.restart("q", &id, Restart::default().from_step("between")).await.unwrap();
    let parent = fixture.claim_one("q", "r").await;
    let new = fixture.spawn(&parent, "b", "rows", vec![plain()]).await.unwrap();
    let children: Vec<_> = fixture.related(&id, Relation::Children).await.into_iter().map(|(id, _)| id).collect();
    assert_eq!((new.children, children), (3, [kept.ids, new.ids].concat()));
}

/// They may still be on their way to being cancelled.
pub async fn a_cancelled_parent_does_not_resume_without_its_children(fixture: Fixture) {
    let (id, _) = fixture.family("q", vec![plain()]).await;
    fixture.act("parents", &id, Action::Cancel { force: true }).await.unwrap();
    let refusal = fixture.act("parents", &id, Action::Restart).await.unwrap_err();
    assert!(refusal.is_refused() && refusal.to_string().contains("jobs retry"), "{refusal}");
    fixture.restart("parents", &id, Restart::default().keeping_steps(true)).await.unwrap();
}

/// Not even the failure that trips the breaker.
pub async fn the_breaker_gives_no_free_run_after_a_final_failure(fixture: Fixture) {
    fixture.configure("q", r#"{"breaker": 2}"#).await;
    for id in fixture.link("q", [plain(), plain()]).await {
        fixture.clock.advance_ms(1);
        fixture.run("q", &id, Outcome::Failed(Failure { is_final: true, ..broken() })).await;
        assert_eq!(fixture.state(&id).await, State::Failed);
    }
}
