//! The recorded times of claims and steps, and waits that are resolved from only a few steps.

use acta_core::interface::{Action, Claimant, Hold, JobUpdate, LifeParts, Outcome, Report};
use acta_core::model::{EntryTimes, StepTimes};
use acta_core::rules::waits::{Excerpt, SavedSteps, WaitAnswer, WaitCall, WaitQuestion, resolve};
use acta_core::{Clock as _, Job, Name, StoreExt as _};

use crate::fixture::{Fixture, in_lane, json, label, namespace};
use crate::spec;

/// A claim keeps its start when the next one begins, and the times of a step are moved into its claim.
pub async fn claims_and_steps_keep_their_times(fixture: Fixture) {
    let at = |seconds| Some(Fixture::at(seconds));
    let id = fixture.add_one("q", spec! { run_at: at(5), ..in_lane("a") }).await;
    for (lane, paused) in [(Some("a"), true), (Some("b"), true), (None, true), (None, false), (Some("a"), false)] {
        let hold = Hold { namespace: namespace("q"), lane: lane.map(label), paused, actor: None, reason: None };
        fixture.store.hold(hold).await.unwrap();
    }
    fixture.pass(10);
    let job = fixture.claim_one("q", "r").await;
    fixture.pass(5);
    for (name, (start, end)) in [("inside", (11, 12)), ("skewed", (0, 99)), ("reversed", (14, 13))] {
        let (news, claimant) = (JobUpdate::Step { name: name.into(), value: json("1") }, Claimant::fence(1));
        let report = Report { namespace: namespace("q"), id: id.clone(), claimant, news };
        fixture.store.report(report, Some((Fixture::at(start), Fixture::at(end)))).await.unwrap();
    }
    fixture.settle("q", &job, Outcome::Snooze(Fixture::at(20))).await.unwrap();
    fixture.pass(7);
    fixture.claim_for("q", "r", 1).await;
    fixture.pass(1);
    fixture.claim_one("q", "r").await;

    let life = fixture.store.life(id, LifeParts::All).await.unwrap();
    let entries: Vec<_> = life.history.iter().map(|(_, times)| *times).collect();
    assert_eq!(entries, [EntryTimes::new(at(10), at(5)), EntryTimes::new(at(22), at(20))]);
    let steps: Vec<_> = life.steps.iter().map(|step| step.times).collect();
    assert_eq!(steps, [(11, 12), (10, 15), (13, 13)].map(|(start, end)| StepTimes::new(Some(1), at(start), at(end))));
    let lanes: Vec<_> = life.pauses.iter().map(|entry| entry.lane.clone()).collect();
    assert_eq!(lanes, [None, None, Some(label("a")), Some(label("a"))]);
}

/// Two entries with the same time and event keep their own times.
pub async fn entries_that_look_alike_keep_their_times(fixture: Fixture) {
    let id = fixture.add_one("q", in_lane("a")).await;
    for seconds in [5, 7, 9] {
        fixture.act("q", &id, Action::Postpone(Fixture::at(seconds))).await.unwrap();
    }
    let life = fixture.store.life(id, LifeParts::All).await.unwrap();
    let were_due: Vec<_> = life.history.iter().map(|(_, times)| times.was_due_at).collect();
    assert_eq!(were_due, [None, Some(Fixture::at(5)), Some(Fixture::at(7))]);
}

/// Asks as the server does for a client, and checks the answer against the one that all steps give.
async fn wait_for(fixture: &Fixture, job: &Job, name: &str, signal: &str) -> WaitAnswer {
    let (id, now) = (&job.identity.id, fixture.clock.now());
    let call = WaitCall { name: Some(name.into()), count: 1, ..WaitCall::default() };
    let question = WaitQuestion::Signal { call, signal: Name::trusted(signal), until: None };
    let all: SavedSteps = fixture.store.steps(id.clone()).await.unwrap().into_iter().collect();
    let (answer, unsaved) = Excerpt::default().resolve(&*fixture.store, id, &question, now).await.unwrap();
    assert_eq!(answer, resolve(&all, &question, now).unwrap().0);
    for (name, value) in unsaved {
        fixture.report("q", job, JobUpdate::Step { name, value }).await.unwrap();
    }
    answer
}

/// The first signal stays free while later ones are taken, also across a wait that another kind of worker has ended.
pub async fn each_signal_ends_one_wait_in_any_order(fixture: Fixture) {
    let id = fixture.add_one("q", in_lane("a")).await;
    for name in ["a", "b", "b", "b", "c"] {
        fixture.act("q", &id, Action::Signal { name: Name::trusted(name), payload: json("1") }).await.unwrap();
        let wait = Outcome::Wait { until: None, signal: Some(Name::trusted(name)) };
        fixture.settle("q", &fixture.claim_one("q", "r").await, wait).await.unwrap();
    }
    let job = fixture.claim_one("q", "r").await;
    let entry = async |name, signal| wait_for(&fixture, &job, name, signal).await.entry.unwrap_or_default();
    assert_eq!([entry("first", "b").await, entry("second", "c").await], ["wait:2", "wait:5"]);
    let foreign =
        JobUpdate::Step { name: "acta.wait:end:1:b:x".into(), value: json(r#"{"step":"wait:3","after":null}"#) };
    fixture.report("q", &job, foreign).await.unwrap();
    let later =
        [entry("third", "b").await, entry("fourth", "b").await, entry("fifth", "a").await, entry("first", "b").await];
    assert_eq!(later, ["wait:4", "", "wait:1", "wait:2"]);
}
