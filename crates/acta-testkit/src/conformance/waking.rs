//! What wakes a job that has several waits, and one that sleeps.

use acta_core::State::{Ready, Waiting};
use acta_core::interface::{Action, JobUpdate, Outcome};
use acta_core::model::waits::{ANY_SIGNAL, ANY_SIGNAL_OR_CHILDREN, woken_note};
use acta_core::{JobId, Name, StoreExt as _, Timestamp};

use crate::fixture::{Fixture, json, new_job};
use crate::workflows::plain;

fn wait(signal: &str, until: Option<Timestamp>) -> Outcome {
    Outcome::Wait { until, signal: Some(Name::trusted(signal)) }
}

fn signal(name: &str) -> Action {
    Action::Signal { name: Name::trusted(name), payload: json("1") }
}

async fn steps(fixture: &Fixture, id: &JobId, prefix: &str) -> Vec<String> {
    let steps = fixture.store.steps(id.clone()).await.unwrap().into_iter();
    steps.filter(|(name, _)| name.starts_with(prefix)).map(|(name, value)| format!("{name} {value}")).collect()
}

/// Stored signals come first, oldest first. The deadline logs nothing.
pub async fn a_wait_for_any_signal_logs_the_one_that_came(fixture: Fixture) {
    let id = fixture.add_one("q", new_job()).await;
    for name in ["b", "a"] {
        fixture.act("q", &id, signal(name)).await.unwrap();
    }
    for expected in [Ready, Ready, Waiting] {
        let job = fixture.claim_one("q", "r").await;
        assert_eq!(fixture.settle("q", &job, wait(ANY_SIGNAL, Some(Fixture::at(5)))).await.unwrap().state, expected);
    }
    fixture.pass(5);
    let job = fixture.claim_one("q", "r").await;
    fixture.settle("q", &job, wait(ANY_SIGNAL, None)).await.unwrap();
    for reserved in [ANY_SIGNAL, ANY_SIGNAL_OR_CHILDREN] {
        assert!(fixture.act("q", &id, signal(reserved)).await.unwrap_err().is_invalid());
    }
    assert_eq!(fixture.act("q", &id, signal("c")).await.unwrap().state, Ready);
    let logged =
        [(1, "b"), (2, "a"), (3, "c")].map(|(n, name)| format!(r#"wait:{n} {{"signal":"{name}","payload":1}}"#));
    assert_eq!(steps(&fixture, &id, "wait:").await, logged);
}

/// Either ends the wait.
pub async fn a_job_waits_for_a_signal_and_its_children_at_once(fixture: Fixture) {
    let id = fixture.add_one("q", new_job()).await;
    let parent = fixture.claim_one("q", "r").await;
    let child = fixture.spawn(&parent, "s", "rows", vec![plain()]).await.unwrap().ids.remove(0);
    fixture.settle("q", &parent, wait(ANY_SIGNAL_OR_CHILDREN, None)).await.unwrap();
    assert_eq!(fixture.settled([&id]).await, [Waiting]);
    fixture.act("q", &id, signal("a")).await.unwrap();
    fixture.run("q", &id, wait(ANY_SIGNAL_OR_CHILDREN, None)).await;
    fixture.run("rows", &child, Outcome::Succeeded(None)).await;
    assert_eq!(fixture.settled([&id]).await, [Ready]);
    assert_eq!(steps(&fixture, &id, "wait:").await.len(), 1);

    // The finished children do not end a wait that is only for signals.
    fixture.run("q", &id, wait(ANY_SIGNAL, None)).await;
    assert_eq!(fixture.settled([&id]).await, [Waiting]);
}

/// The note has the deadline of the sleep, whatever the job was postponed to meanwhile.
pub async fn postponing_a_sleeping_job_ends_its_sleep(fixture: Fixture) {
    let ids = fixture.add("q", vec![new_job(), new_job()]).await;
    let jobs = fixture.claim("q", "r", 2).await;
    fixture.report("q", &jobs[0], JobUpdate::Step { name: "sleep:1".into(), value: json("0") }).await.unwrap();
    for (id, job) in ids.iter().zip(&jobs) {
        fixture.settle("q", job, Outcome::Snooze(Fixture::at(100))).await.unwrap();
        for time in [Fixture::at(50), Timestamp::MIN] {
            fixture.act("q", id, Action::Postpone(time)).await.unwrap();
        }
    }
    assert_eq!(steps(&fixture, &ids[0], "acta.").await, [format!("{} true", woken_note(Fixture::at(100)))]);
    assert!(steps(&fixture, &ids[1], "").await.is_empty(), "a plain snooze needs no note");
}
