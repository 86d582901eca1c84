//! A job's life on a time axis, on a clock that the test moves.

use acta::internal::phases::phases;
use acta_core::job::FailureKind;
use acta_core::store::{Action, Failure, Outcome};
use acta_core::{JobId, Json, Name};
use acta_testkit::fixture::{Fixture, new_job, reference};

/// Each phase with its seconds. `~` marks one that lies somewhere between them.
async fn life(fixture: &Fixture, id: &JobId) -> Vec<String> {
    let (store, second) = (&fixture.store, |at: acta_core::Timestamp| at.since_ms(Fixture::at(0)) / 1_000);
    let (job, history) = (store.job(id.clone()).await.unwrap().job, store.history(id.clone()).await.unwrap());
    let now = acta_core::Clock::now(&*fixture.clock);
    let line = |phase: acta::internal::phases::Phase| {
        let (actor, dash) = (phase.actor.map(|actor| format!(" by {actor}")), if phase.is_exact { "-" } else { "~" });
        format!("{}{dash}{} {}{}", second(phase.from), second(phase.to), phase.title, actor.unwrap_or_default())
    };
    phases(&job, &history, &[], now).into_iter().map(line).collect()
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
    assert_eq!(life(&fixture, &id).await, failed);

    fixture.act("q", &id, Action::Restart).await.unwrap();
    fixture.pass(2);
    let later = life(&fixture, &id).await;
    assert!(later[later.len() - 2].starts_with("118-118 Restarted"), "{later:?}");
    assert_eq!(later[later.len() - 1], "118-120 Waiting to start");
}
