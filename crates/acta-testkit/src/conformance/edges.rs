//! The last value that a rule accepts, and the first that it does not.

use acta_core::State::{Cancelled, Ready, Waiting};
use acta_core::interface::{
    Action, Amendment, Claim, Claimant, Failure, Heartbeats, Hold, JobUpdate, LeftOut, Outcome, SettleAnswer,
    Settlement, Wave,
};
use acta_core::model::{DEPENDENCIES_SIGNAL, FailureKind, MAX_DEPENDENCIES, MAX_PER_CALL};
use acta_core::{Error, JobId, Name, OnDuplicate, StoreExt as _};

use super::amending::amend;
use crate::fixture::{Fixture, in_lane, json, label, namespace, new_job};
use crate::spec;
use crate::workflows::{Options as _, after, plain};

/// The job is ready at once, and does not wait for a claim to make it so.
pub async fn a_time_that_is_now_is_no_delay(fixture: Fixture) {
    let now = Fixture::at(0);
    let id = fixture.add_one("q", spec! { run_at: Some(now), ..in_lane("l") }).await;
    let next = fixture.add_one("q", spec! { run_at: Some(Fixture::at(5)), ..in_lane("l") }).await;
    assert_eq!(fixture.state(&id).await, Ready);
    assert_eq!(fixture.act("q", &id, Action::Postpone(now)).await.unwrap().state, Ready);
    assert_eq!(fixture.found(&id).await.job.standing.run_at, None);
    let snoozed = fixture.settle("q", &fixture.claim_one("q", "r").await, Outcome::Snooze(now)).await;
    assert_eq!(snoozed, Ok(SettleAnswer { state: Ready, run_at: None }));
    fixture.pass(5);
    fixture.done("q", &fixture.claim_one("q", "r").await).await;
    assert_eq!(fixture.state(&next).await, Ready);

    let replacing = || {
        plain().unique("k").with(|job| {
            (job.run_at, job.attributes.on_duplicate) = (Some(Fixture::at(5)), Some(OnDuplicate::Replace));
        })
    };
    let [debounced] = fixture.link("q", [replacing()]).await;
    fixture.link("q", [replacing()]).await;
    assert_eq!(fixture.state(&debounced).await, Ready);
}

/// A delay that ends is no wait that has timed out.
pub async fn a_wait_reports_its_deadline_and_only_it_times_out(fixture: Fixture) {
    let id = fixture.add_one("q", spec! { run_at: Some(Fixture::at(1)), ..new_job() }).await;
    fixture.pass(1);
    let job = fixture.claim_one("q", "r").await;
    assert_eq!(fixture.store.history(id).await.unwrap(), []);
    let wait = |signal| Outcome::Wait { until: Some(Fixture::at(9)), signal: Some(Name::trusted(signal)) };
    assert!(fixture.settle("q", &job, wait(DEPENDENCIES_SIGNAL)).await.unwrap_err().is_invalid());
    let waiting = SettleAnswer { state: Waiting, run_at: Some(Fixture::at(9)) };
    assert_eq!(fixture.settle("q", &job, wait("go")).await, Ok(waiting));
}

/// If the handler failed while it was asked to stop, that failure is kept.
pub async fn a_cancelled_attempt_says_why_it_ended(fixture: Fixture) {
    let failure = Failure { code: Some("E7".into()), ..Failure::new(FailureKind::System, "broke") };
    for (outcome, code) in [(Outcome::Cancelled, "cancelled"), (Outcome::Failed(failure), "E7")] {
        let id = fixture.add_one("q", new_job()).await;
        let job = fixture.claim_one("q", "r").await;
        for is_new in [true, false] {
            assert_eq!(fixture.act("q", &id, Action::Cancel { force: false }).await.unwrap().changed, is_new);
        }
        assert_eq!(fixture.store.history(id.clone()).await.unwrap().len(), 1, "a repeated request is not recorded");
        assert_eq!(fixture.settle("q", &job, outcome).await.unwrap().state, Cancelled);
        assert_eq!(fixture.item(&id).await.exception.unwrap().code.as_deref(), Some(code));
    }
}

/// So a client may repeat it after a lost answer.
pub async fn a_repeated_pause_or_resume_leaves_no_trace(fixture: Fixture) {
    let id = fixture.add_one("q", new_job()).await;
    for action in [Action::Resume, Action::Pause, Action::Pause, Action::Resume, Action::Resume] {
        fixture.act("q", &id, action).await.unwrap();
    }
    assert_eq!(fixture.store.history(id).await.unwrap().len(), 2);
}

/// A call past a limit changes nothing.
pub async fn texts_and_calls_are_accepted_up_to_their_limits(fixture: Fixture) {
    let id = fixture.add_one("q", new_job()).await;
    let job = fixture.claim_one("q", "r").await;
    let (queue, claimant) = (|| namespace("q"), || Claimant::fence(1));
    for excess in [1, 0] {
        let text = |limit: usize| "x".repeat(limit + excess);
        let hold = Hold { namespace: queue(), lane: None, paused: true, actor: None, reason: Some(text(4_096)) };
        let absent = JobId::trusted("absent");
        let beats = vec![(absent.clone(), claimant()); MAX_PER_CALL + excess];
        let settlement = Settlement { id: absent, claimant: claimant(), outcome: Outcome::Release };
        let answers = [
            fixture.report("q", &job, JobUpdate::Progress(text(4_096))).await,
            fixture.report("q", &job, JobUpdate::Step { name: text(256), value: json("1") }).await,
            fixture.store.hold(hold).await,
            fixture
                .store
                .heartbeat(Heartbeats { namespace: queue(), beats, lease: None, worker: None })
                .await
                .map(drop),
            fixture
                .store
                .settle(Wave { namespace: queue(), settlements: vec![settlement; MAX_PER_CALL + excess] })
                .await
                .map(drop),
            fixture.try_link("q", vec![after(&vec![&id; MAX_DEPENDENCIES + excess])]).await.map(drop),
        ];
        for (index, answer) in answers.into_iter().enumerate() {
            assert_eq!(answer.map_err(|error| error.is_invalid()), [Ok(()), Err(true)][excess], "{index}");
        }
    }
    for (message, kept) in [("x".repeat(65_536), 65_536), ("x".repeat(65_537), 65_536 + "…".len())] {
        assert_eq!(Failure::new(FailureKind::System, message).exception().message.len(), kept);
    }
}

/// Even if neither name is known yet.
pub async fn names_in_one_batch_may_not_differ_by_case(fixture: Fixture) {
    let named = |name| spec! { name: Some(Name::trusted(name)), ..new_job() };
    let error = fixture.try_add("q", vec![named("mail"), named("Mail")]).await.unwrap_err();
    assert!(matches!(&error, Error::At { index: 1, .. }) && error.is_invalid(), "{error}");
    fixture.add("q", vec![named("Mail"), named("Mail")]).await;
}

/// A refusal names the claim that was given.
pub async fn a_lost_lease_names_the_stale_fence(fixture: Fixture) {
    fixture.add_one("q", new_job()).await;
    let stale = fixture.claim_for("q", "r", 1).await;
    fixture.pass(2);
    fixture.claim_one("q", "s").await;
    let error = fixture.settle("q", &stale, Outcome::Release).await.unwrap_err();
    assert!(matches!(&error, Error::LeaseLost { given, fence: 2, .. } if given == "fence 1"), "{error:?}");
}

/// It lists a hundred jobs beside those that were taken.
pub async fn a_trace_tells_other_names_from_pauses_and_is_bounded(fixture: Fixture) {
    let own = spec! { name: Some(Name::trusted("own")), ..new_job() };
    fixture.add("q", [vec![own; 3], vec![in_lane("l")], vec![new_job(); 150]].concat()).await;
    let pause = |lane| Hold { namespace: namespace("q"), lane, paused: true, actor: None, reason: None };
    let reasons = async || {
        let names = Some(vec![Name::trusted("own")]);
        let claim = Claim { trace: true, count: 3, names, ..Claim::one(namespace("q"), label("r")) };
        let trace = fixture.store.claim(claim).await.unwrap().trace.unwrap();
        trace.left_out.into_iter().map(|(_, why)| why).collect::<Vec<_>>()
    };
    fixture.store.hold(pause(Some(label("l")))).await.unwrap();
    assert_eq!(reasons().await, [vec![LeftOut::Paused], vec![LeftOut::OtherName; 99]].concat());
    fixture.store.hold(pause(None)).await.unwrap();
    assert_eq!(reasons().await, [vec![LeftOut::Leased; 3], vec![LeftOut::Paused; 97]].concat());
}

/// A later duplicate is compared with the payload that the job has now.
pub async fn a_replacement_changes_what_counts_as_the_same_payload(fixture: Fixture) {
    let job = |payload| plain().unique("k").with(|job| job.payload = json(payload));
    let replacing = job("2").with(|job| job.attributes.on_duplicate = Some(OnDuplicate::Replace));
    fixture.link("q", [job("1"), replacing]).await;
    for (payload, differs) in [("1", true), ("2", false)] {
        let answer = fixture.try_link("q", vec![job(payload)]).await.unwrap().remove(0);
        assert_eq!((answer.created, answer.payload_differs), (false, differs));
    }
}

/// Only a name that a job has is refused in another case, whatever else the duplicate's batch does.
pub async fn a_skipped_duplicate_reserves_no_name(fixture: Fixture) {
    let named = |name| plain().with(|job| job.name = Some(Name::trusted(name)));
    let replacing =
        |name, key| named(name).unique(key).with(|job| job.attributes.on_duplicate = Some(OnDuplicate::Replace));
    fixture.link("q", [plain().unique("k"), named("plain").unique("k")]).await;
    fixture.link("q", [replacing("first", "new"), named("twin").unique("new")]).await;
    fixture.link("q", [named("held").unique("k"), replacing("successor", "k"), named("added")]).await;
    for name in ["Plain", "Twin", "Held"] {
        assert!(fixture.try_link("q", vec![named(name)]).await.unwrap()[0].created, "{name}");
    }
    for name in ["Successor", "Added"] {
        let error = fixture.try_link("q", vec![named(name)]).await.unwrap_err();
        assert!(error.to_string().contains("only by case"), "{name}: {error}");
    }
}

/// Only a successor that has never run passes on the lane that it shared with its predecessor.
pub async fn a_finished_job_leaves_no_lane_to_its_replacement(fixture: Fixture) {
    let replacing = || plain().unique("k").with(|job| job.attributes.on_duplicate = Some(OnDuplicate::Replace));
    let [cancelled] = fixture.link("q", [replacing().lane("own")]).await;
    fixture.act("q", &cancelled, Action::Cancel { force: false }).await.unwrap();
    fixture.link("q", [replacing()]).await;
    let first = fixture.claim_one("q", "r").await;
    assert_eq!(first.identity.lane, None);
    fixture.link("q", [replacing()]).await;
    fixture.done("q", &first).await;
    fixture.done("q", &fixture.claim_one("q", "r").await).await;
    fixture.link("q", [replacing()]).await;
    assert_eq!(fixture.claim_one("q", "r").await.identity.lane, None);
}

/// From then on, the same key sends another signal.
pub async fn the_key_of_a_signal_is_kept_for_a_day(fixture: Fixture) {
    let id = fixture.add_one("q", new_job()).await;
    for (passed_ms, is_sent) in [(0, true), (86_399_999, false), (1, true)] {
        fixture.clock.advance_ms(passed_ms);
        let signal = Amendment::SignalOnce { name: Name::trusted("paid"), payload: json("1"), key: label("k") };
        assert_eq!(amend(&fixture, &id, signal).await.unwrap().changed, is_sent);
    }
}

/// Without dependencies, a job there cannot make the parent wait for itself.
pub async fn a_lane_of_children_refuses_only_jobs_with_dependencies(fixture: Fixture) {
    let [id] = fixture.link("q", [plain().lane("child:parent:a")]).await;
    let error = fixture.try_link("q", vec![after(&[&id]).lane("child:parent:a")]).await.unwrap_err();
    assert!(error.is_invalid(), "{error}");
}
