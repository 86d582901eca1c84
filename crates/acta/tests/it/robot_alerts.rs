//! Alerts about robots, and pausing one.

use acta::ops::{AddRequest, Alert, AlertKind, Renewal};
use acta::{FailureKind, Outcome};
use acta_core::model::{Presence, WorkerInfo};
use acta_testkit::fixture::{in_lane, label};

use crate::common::failing::{Failing, QUEUE, failed, keyed};

impl Failing {
    async fn alert(&self, kind: AlertKind) -> Option<Alert> {
        self.ledger.alerts().await.unwrap().into_iter().find(|alert| alert.kind == kind)
    }

    async fn set(&self, patch: &str) {
        self.queue.configure(|config| config.patch(&serde_json::from_str(patch).unwrap())).await.unwrap();
    }

    async fn add(&self, count: usize) {
        self.queue.add(AddRequest::new(vec![keyed("k", "1"); count])).await.unwrap();
    }

    async fn work(&self, robot: &str, count: usize, outcome: &Outcome) {
        for job in self.fixture.claim(QUEUE, robot, count).await {
            self.fixture.settle(QUEUE, &job, outcome.clone()).await.unwrap();
        }
    }

    async fn register(&self, robot: &str, host: &str) {
        let (id, robot, host, version) = (label(robot), label(robot), label(host), label("1"));
        let mut renewal = Renewal::default();
        renewal.worker =
            Some(Presence::Here(WorkerInfo { id, robot, host, pid: 1, version, concurrency: 1, running: 0 }));
        self.queue.claims().heartbeat(renewal).await.unwrap();
    }
}

fn down() -> Outcome {
    failed(FailureKind::System, None, "down".into())
}

#[tokio::test]
async fn a_failure_rate_names_its_robot_and_offers_the_breaker() {
    let failing = Failing::new();
    failing.set(r#"{"maxAttempts": 1}"#).await;
    failing.add(30).await;
    failing.work("broken~1", 3, &down()).await;
    failing.work("broken~2", 3, &down()).await;
    assert_eq!(failing.alert(AlertKind::FailureRate).await.unwrap().robot, None, "it may be the only robot");
    failing.work("healthy", 10, &Outcome::Succeeded(None)).await;
    let alert = failing.alert(AlertKind::FailureRate).await.unwrap();
    assert_eq!(alert.robot, Some(label("broken")));
    assert!(alert.detail.contains("Most failed on the robot broken. Turn the queue's breaker on"), "{alert:?}");
    failing.set(r#"{"alertFailurePercent": 50}"#).await;
    assert_eq!(failing.alert(AlertKind::FailureRate).await, None);
}

#[tokio::test]
async fn the_lane_of_a_failed_trial_is_not_reported_as_stuck() {
    let failing = Failing::new();
    failing.set(r#"{"breaker": 2, "maxAttempts": 1}"#).await;
    failing.fixture.add(QUEUE, vec![in_lane("l"); 3]).await;
    for robot in ["a", "b", "c"] {
        failing.fixture.pass(1);
        failing.work(robot, 1, &down()).await;
    }
    assert!(failing.alert(AlertKind::Suspended).await.is_some());
    assert_eq!(failing.alert(AlertKind::StuckLane).await, None);
}

#[tokio::test]
async fn an_operator_sees_and_ends_suspensions_and_pauses() {
    let (failing, claims) = (Failing::new(), async |of: &Failing, robot| of.fixture.claim(QUEUE, robot, 1).await.len());
    failing.set(r#"{"breaker": 2}"#).await;
    failing.add(30).await;
    failing.work("a", 2, &down()).await;
    let alert = failing.alert(AlertKind::Suspended).await.unwrap();
    assert!(alert.is_urgent && alert.subject == "t / a" && alert.detail.contains("\"down\""), "{alert:?}");
    failing.queue.resume_robot("a").await.unwrap();
    assert_eq!((claims(&failing, "a").await, failing.alert(AlertKind::Suspended).await), (1, None));

    failing.work("b", 1, &down()).await;
    failing.queue.pause_robot("c").await.unwrap();
    assert_eq!((claims(&failing, "a").await, failing.alert(AlertKind::Suspended).await.unwrap().robot), (0, None));
    failing.queue.resume().await.unwrap();
    assert_eq!((claims(&failing, "b").await, claims(&failing, "c").await), (1, 0));
    assert!(!failing.alert(AlertKind::RobotPaused).await.unwrap().is_urgent);

    failing.queue.pause_robot("d").await.unwrap();
    assert_eq!(claims(&failing, "desk/d").await, 0);
    failing.queue.delete(true).await.unwrap();
    failing.add(1).await;
    assert_eq!(claims(&failing, "c").await, 1);
}

#[tokio::test]
async fn a_long_job_is_judged_by_its_timeout_or_the_threshold() {
    let failing = Failing::new();
    failing.add(2).await;
    let untimed = failing.fixture.claim_for(QUEUE, "hung", 9_000).await;
    failing.set(r#"{"timeout": "2h"}"#).await;
    failing.fixture.claim_for(QUEUE, "patient", 9_000).await;
    failing.fixture.pass(1_800);
    assert_eq!(failing.alert(AlertKind::LongJob).await, None);
    failing.fixture.pass(60);
    let alert = failing.alert(AlertKind::LongJob).await.unwrap();
    assert_eq!(alert.detail, "1 job running for over 30m, the longest for 31m on hung.");
    assert_eq!(alert.job, Some(untimed.identity.id));
    failing.set(r#"{"alertRunTime": "5m"}"#).await;
    assert!(failing.alert(AlertKind::LongJob).await.unwrap().detail.starts_with("2 jobs"));
}

#[tokio::test]
async fn a_lost_worker_is_missed_until_another_starts_in_its_place() {
    let failing = Failing::new();
    failing.set(r#"{"alertSilence": "5m"}"#).await;
    failing.register("old", "desk").await;
    failing.fixture.pass(300);
    assert_eq!(failing.alert(AlertKind::WorkerLost).await, None);
    failing.fixture.pass(1);
    failing.register("other", "laptop").await;
    assert_eq!(failing.alert(AlertKind::WorkerLost).await.unwrap().robot, Some(label("old")));
    failing.register("new", "desk").await;
    assert_eq!(failing.alert(AlertKind::WorkerLost).await, None);
}

#[tokio::test]
async fn settings_that_cannot_work_are_refused() {
    for (name, value) in
        [("breaker", "1"), ("breaker", "true"), ("alertSilence", "\"30s\""), ("alertFailurePercent", "0")]
    {
        let patch = serde_json::from_str(&format!(r#"{{"{name}": {value}}}"#)).unwrap();
        let error = Failing::new().queue.configure(|config| config.patch(&patch)).await.unwrap_err();
        assert!(error.is_invalid() && error.to_string().contains(name), "{error}");
    }
}
