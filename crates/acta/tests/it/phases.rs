//! A job's life on a time axis, on a clock that the test moves.

use acta::internal::phases::phases;
use acta::internal::timeline::Timeline;
use acta_core::interface::{Action, Claimant, Failure, Hold, JobUpdate, Life, LifeParts, Outcome, Report};
use acta_core::model::{EntryTimes, FailureKind, StepTimes};
use acta_core::{Job, JobId, Json, Name, StoreExt as _};
use acta_testkit::fixture::{Fixture, namespace, new_job, reference};
use acta_testkit::spec;

/// Each phase with its seconds. `~` marks one that lies somewhere between them.
fn describe(fixture: &Fixture, job: &Job, life: &Life) -> Vec<String> {
    let second = |at: acta_core::Timestamp| at.since_ms(Fixture::at(0)) / 1_000;
    let text = |phase: acta::internal::phases::Phase| {
        let (actor, dash) = (phase.actor.map(|actor| format!(" by {actor}")), if phase.is_exact { "-" } else { "~" });
        format!("{}{dash}{} {}{}", second(phase.from), second(phase.to), phase.title, actor.unwrap_or_default())
    };
    phases(job, life, acta_core::Clock::now(&*fixture.clock)).into_iter().map(text).collect()
}

async fn life(fixture: &Fixture, id: &JobId) -> Vec<String> {
    describe(fixture, &fixture.found(id).await.job, &fixture.store.life(id.clone(), LifeParts::All).await.unwrap())
}

/// As if an earlier release had run the job.
async fn old_life(fixture: &Fixture, id: &JobId) -> Vec<String> {
    let mut life = fixture.store.life(id.clone(), LifeParts::All).await.unwrap();
    life.pauses.clear();
    life.history.iter_mut().for_each(|(_, times)| *times = EntryTimes::default());
    life.steps.iter_mut().for_each(|step| step.times = StepTimes::default());
    describe(fixture, &fixture.found(id).await.job, &life)
}

#[tokio::test]
async fn delays_pauses_claims_and_steps_have_their_own_times() {
    let fixture = Fixture::open(reference);
    let id = fixture.add_one("q", spec! { run_at: Some(Fixture::at(10)), ..new_job() }).await;
    let hold = |paused| Hold { namespace: namespace("q"), lane: None, paused, actor: None, reason: None };
    let signal = || Action::Signal { name: Name::trusted("paid"), payload: Json::null() };
    let wait = || Outcome::Wait { until: None, signal: Some(Name::trusted("paid")) };
    let step = |name: &str| JobUpdate::Step { name: name.into(), value: Json::null() };
    fixture.store.hold(hold(true)).await.unwrap();
    fixture.pass(20);
    fixture.store.hold(hold(false)).await.unwrap();
    fixture.pass(47);
    let job = fixture.claim_one("q", "a").await;
    fixture.pass(3);
    let report = Report { namespace: namespace("q"), id: id.clone(), claimant: Claimant::fence(1), news: step("pay") };
    fixture.store.report(report, Some((Fixture::at(68), Fixture::at(69)))).await.unwrap();
    let failure =
        Failure { retry_after: Some(acta_core::Span::from_millis(0)), ..Failure::new(FailureKind::System, "no") };
    fixture.settle("q", &job, Outcome::Failed(failure)).await.unwrap();
    fixture.act("q", &id, Action::Pause).await.unwrap();
    fixture.pass(10);
    fixture.act("q", &id, Action::Resume).await.unwrap();
    fixture.act("q", &id, signal()).await.unwrap();
    for _ in 0..2 {
        let job = fixture.claim_one("q", "b").await;
        fixture.pass(1);
        fixture.report("q", &job, step("acta.wait:until:1:paid:payment")).await.unwrap();
        fixture.settle("q", &job, wait()).await.unwrap();
    }
    fixture.pass(8);
    fixture.act("q", &id, signal()).await.unwrap();
    fixture.pass(5);
    fixture.done("q", &fixture.claim_one("q", "c").await).await;
    let expected = [
        "0-10 Scheduled",
        "10-20 Queue paused",
        "20-67 Waiting to start",
        "67-70 Claim 1: failed by a",
        "68-69 Step “pay”",
        "70-80 Paused by operator",
        "80-80 Signal received by operator",
        "80-81 Claim 2: took a signal",
        "81-82 Claim 3: began to wait by b",
        "82-90 Wait for the signal “paid”",
        "90-90 Signal received by operator",
        "90-95 Waiting to start",
        "95-95 Claim 4: succeeded by c",
    ];
    assert_eq!(life(&fixture, &id).await, expected);

    let (job, life) = (fixture.found(&id).await.job, fixture.store.life(id, LifeParts::Outline).await.unwrap());
    let events = Timeline::new(&job, &life, usize::MAX, true).events;
    let titles: Vec<_> = events.iter().map(|event| event.title.as_str()).collect();
    assert_eq!(titles[..4], ["Enqueued", "Claimed", "Step “pay”", "Attempt failed"]);
    assert_eq!((events[1].at, events[2].ended_at), (Fixture::at(67), Some(Fixture::at(69))));
    assert_eq!(titles.iter().filter(|title| **title == "Claimed").count(), 4);
}

#[tokio::test]
async fn another_signal_does_not_end_a_wait() {
    let fixture = Fixture::open(reference);
    let id = fixture.add_one("q", new_job()).await;
    let wait = Outcome::Wait { until: None, signal: Some(Name::trusted("paid")) };
    fixture.settle("q", &fixture.claim_one("q", "a").await, wait).await.unwrap();
    fixture.pass(1);
    fixture.act("q", &id, Action::Signal { name: Name::trusted("other"), payload: Json::null() }).await.unwrap();
    fixture.pass(2);
    let life = life(&fixture, &id).await;
    assert_eq!((life[1].as_str(), life.len()), ("0-3 Wait for the signal “paid”", 3), "{life:?}");
}

#[tokio::test]
async fn only_recorded_times_are_shown_as_exact() {
    let fixture = Fixture::open(reference);
    let id = fixture.add_one("q", new_job()).await;
    fixture.pass(2);
    let first = fixture.claim_one("q", "a").await;
    fixture.pass(3);
    assert_eq!(life(&fixture, &id).await, ["0-2 Waiting to start", "2-5 Claim 1: running by a"]);

    fixture.settle("q", &first, Outcome::Snooze(Fixture::at(15))).await.unwrap();
    fixture.pass(12);
    let second = fixture.claim_one("q", "b").await;
    fixture.pass(1);
    fixture.settle("q", &second, Outcome::Failed(Failure::new(FailureKind::Business, "no"))).await.unwrap();
    fixture.pass(100);
    let failed =
        ["0~5 Claim 1: began to wait by a", "5-15 Postponed", "15-17 Waiting to start", "17-18 Claim 2: failed by b"];
    assert_eq!(old_life(&fixture, &id).await, failed);
    assert_eq!(life(&fixture, &id).await[..2], ["0-2 Waiting to start", "2-5 Claim 1: began to wait by a"]);

    fixture.act("q", &id, Action::Restart).await.unwrap();
    fixture.pass(2);
    let later = life(&fixture, &id).await;
    assert!(later[later.len() - 2].starts_with("118-118 Restarted"), "{later:?}");
    assert_eq!(later[later.len() - 1], "118-120 Waiting to start");
}
