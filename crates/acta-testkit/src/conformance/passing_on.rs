//! What a job passes on to its children and to its on-failure handler.

use acta_core::interface::{Action, Claimant, Contact, Failure, JobBatch, Outcome, RecordKind, Spawn};
use acta_core::model::failure_queue::{Notice, Withdrawal};
use acta_core::model::{FailureKind, JobSpec};
use acta_core::{Name, QueueConfig, Span};

use crate::fixture::{Fixture, json, namespace, new_job};
use crate::spec;

fn with_metadata(entries: &[(&str, &str)]) -> JobSpec {
    let mut job = new_job();
    job.attributes.metadata = entries.iter().map(|&(key, value)| (key.into(), value.into())).collect();
    job
}

/// A child's own entries win, and the size limit applies to both together.
pub async fn children_inherit_metadata(fixture: Fixture) {
    fixture.add_one("q", with_metadata(&[("after", r"\u0000"), ("locale", "de")])).await;
    let parent = fixture.claim_one("q", "r").await.identity.id;
    let spawn = async |jobs| {
        let children = JobBatch::new(namespace("other"), jobs);
        fixture.store.spawn(Spawn::new(namespace("q"), parent.clone(), Claimant::fence(1), "step", children)).await
    };
    let largest = with_metadata(&[("ab", &"é".repeat(2_047))]);
    fixture.add_one("q", largest.clone()).await;
    let error = spawn(vec![new_job(), largest]).await.unwrap_err().to_string();
    assert!(
        error.starts_with(r#"element 1: metadata "3 entries, 4115 bytes" is more than the 32 entries and 4096"#),
        "{error}"
    );
    spawn(vec![new_job(), with_metadata(&[("locale", "fr")])]).await.unwrap();
    for locale in ["de", "fr"] {
        let expected = with_metadata(&[("after", r"\u0000"), ("locale", locale)]).attributes.metadata;
        assert_eq!(fixture.claim_one("other", "r").await.identity.attributes.metadata, expected);
    }
    for bad in [("", "x"), ("a", "\0"), ("a", &"x".repeat(4_096))] {
        assert!(fixture.try_add("q", vec![with_metadata(&[bad])]).await.unwrap_err().is_invalid());
    }
}

/// A retry, a cancel and a job without a handler leave no notice. A notice outlives its job.
pub async fn every_kind_of_final_failure_leaves_a_notice(fixture: Fixture) {
    let settings =
        r#"{"onFailure": ["a"], "maxAttempts": 1, "maxLostLeases": 0, "backoff": "none", "retention": "1s"}"#;
    fixture.configure("q", settings).await;
    let payload = json(r#"{ "exact": [1.10, "\u0000"] }"#);
    let job =
        || spec! { name: Some(Name::trusted("a")), payload: payload.clone(), ..with_metadata(&[("tenant", "x")]) };
    let fail = async |code: &str| {
        let failure = Failure { code: Some(code.into()), ..Failure::new(FailureKind::System, "with \0") };
        fixture.settle("q", &fixture.claim_one("q", "r").await, Outcome::Failed(failure)).await.unwrap();
    };
    let ids = fixture.add("q", vec![spec! { max_attempts: Some(2), ..job() }, new_job(), job(), job()]).await;
    fixture.act("q", &ids[3], Action::Cancel { force: false }).await.unwrap();
    for code in ["retried", "last", "unnamed", "first"] {
        fail(code).await;
    }
    fixture.act("q", &ids[2], Action::Restart).await.unwrap();
    fail("restarted").await;
    let mut timed = job();
    timed.attributes.timeout = Some(Span::from_millis(1_000));
    fixture.add("q", vec![timed, job(), spec! { expires_at: Some(Fixture::at(5)), ..job() }]).await;
    fixture.claim("q", "r", 2).await;
    fixture.pass(3_600);
    fixture.store.recover(namespace("q"), Contact::unbroken()).await.unwrap();
    let restarted = fixture.add_one("q", spec! { expires_at: Some(Fixture::at(3_605)), ..job() }).await;
    fixture.pass(10);
    fixture.store.recover(namespace("q"), Contact::unbroken()).await.unwrap();
    fixture.act("q", &restarted, Action::Restart).await.unwrap();
    fixture.pass(3_600);
    assert_eq!(fixture.store.prune(namespace("q"), 100).await.unwrap().0, 7);
    let mut codes = Vec::new();
    let records = fixture.store.records(RecordKind::Failure.name().into(), None).await.unwrap();
    let (withdrawals, notices): (Vec<_>, Vec<_>) =
        records.iter().partition(|record| record.decode::<Withdrawal>().is_ok());
    assert_eq!(withdrawals.len(), 2, "each restart takes the place of its failure's notice");
    for record in notices {
        fixture
            .add_one("q.on-failure", record.decode::<Notice>().unwrap().into_job(&QueueConfig::default()).unwrap())
            .await;
        let report = fixture.claim_one("q.on-failure", "r").await.identity;
        assert_eq!((&report.payload, &report.attributes.metadata), (&payload, &job().attributes.metadata));
        codes.extend(report.attributes.failure.clone().unwrap().code);
    }
    codes.sort();
    assert_eq!(codes, ["expired", "last", "lease-lost", "restarted", "timeout"]);
}

/// The failure queue also follows later changes of its source, until it has a setting of its own.
pub async fn a_failure_queue_has_the_lease_timeout_and_retention_of_its_source(fixture: Fixture) {
    fixture.add("q.on-failure", vec![new_job(); 2]).await;
    let run = async || {
        let job = fixture.claim_one("q.on-failure", "r").await;
        fixture.done("q.on-failure", &job).await;
        let prune_at = fixture.found(&job.identity.id).await.job.standing.prune_at;
        [job.standing.lease_expires_at, job.standing.timeout_at(), prune_at]
    };
    fixture.configure("q", r#"{"lease": "7s", "timeout": "9s", "retention": "1h", "successRetention": "1m"}"#).await;
    assert_eq!(run().await, [7, 9, 60].map(|seconds| Some(Fixture::at(seconds))));
    fixture.configure("q.on-failure", r#"{"timeout": "20s", "retention": "2m"}"#).await;
    assert_eq!(run().await, [7, 20, 120].map(|seconds| Some(Fixture::at(seconds))));
}
