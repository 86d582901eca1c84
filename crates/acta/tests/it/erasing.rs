//! Erasing finds a value wherever a job holds it, and leaves no copy.

use acta::internal::notifications::{Round, Subscription};
use acta::ops::{Amendment, JobQuery, JobSpec};
use acta::{Failure, FailureKind, Ledger, Outcome};
use acta_core::interface::JobUpdate;
use acta_core::{JobId, Name, Span};
use acta_testkit::fixture::{Fixture, Provider, block_on, json, label, namespace, reference};

use crate::promises::{on_postgres, on_sqlite};

const PLACES: [&str; 11] = [
    "payload.a",
    "key",
    "lane",
    "metadata.a",
    "previousPayload.a",
    "step tax",
    "log",
    "history.message",
    "exception",
    "exception.details.a",
    "progress",
];

fn open(provider: Provider) -> (Fixture, Ledger) {
    let fixture = Fixture::open(provider);
    let ledger = Ledger::by_clock(fixture.store.clone(), fixture.clock.clone());
    (fixture, ledger)
}

/// Runs a job that ends as a failure, and has `marker` in those places that are `wanted`.
async fn run_marked((fixture, ledger): &(Fixture, Ledger), marker: &str, wanted: impl Fn(&str) -> bool) -> JobId {
    let text = |place| if wanted(place) { marker } else { "other" };
    let object = |place| json(&format!(r#"{{"a": "{}"}}"#, text(place)));
    let mut spec = JobSpec::new(object("previousPayload.a"));
    (spec.key, spec.lane, spec.max_attempts) = (Some(label(text("key"))), Some(label(text("lane"))), Some(2));
    spec.attributes.metadata.insert("a".into(), text("metadata.a").into());
    let id = fixture.add_one("q", spec).await;
    ledger.jobs().apply(&id, Amendment::Edit { payload: object("payload.a"), fence: None }).await.unwrap();
    let job = fixture.claim_one("q", "r").await;
    fixture
        .settle("q", &job, Outcome::Failed(Failure::new(FailureKind::System, text("history.message"))))
        .await
        .unwrap();
    fixture.pass(3_600);
    let job = fixture.claim_one("q", "r").await;
    let step = JobUpdate::Step { name: "tax".into(), value: json(&format!("{:?}", text("step tax"))) };
    for update in [step, JobUpdate::Progress(text("progress").into())] {
        fixture.report("q", &job, update).await.unwrap();
    }
    ledger.jobs().append_log(&id, format!("booking {}\n", text("log"))).await.unwrap();
    let failure = Failure {
        details: Some(object("exception.details.a")),
        ..Failure::new(FailureKind::Business, text("exception"))
    };
    fixture.settle("q", &job, Outcome::Failed(failure)).await.unwrap();
    id
}

#[tokio::test]
async fn a_search_says_where_it_matched_and_leaves_out_longer_values() {
    let both = open(reference);
    let mut ids = Vec::new();
    for place in PLACES {
        ids.push(run_marked(&both, "4711", |other| other == place).await);
    }
    let longer = run_marked(&both, "14711.50", |_| true).await;
    let (jobs, query) = (both.1.jobs(), JobQuery::new().search("4711"));
    let erasure = jobs.select_to_erase(query.clone(), false).await.unwrap();
    assert!(erasure.selection.targets.iter().map(|target| &target.id).eq(&ids));
    assert_eq!(ids.iter().map(|id| &erasure.matches[id].place).collect::<Vec<_>>(), PLACES);
    assert!(erasure.partial.iter().map(|found| (&found.id, found.excerpt.as_str())).eq([(&longer, "14711.50")]));
    assert_eq!(jobs.select(query.clone(), Amendment::Erase, |_| true).await.unwrap().targets.len(), PLACES.len());
    assert_eq!(jobs.select_to_erase(query, true).await.unwrap().selection.targets.len(), PLACES.len() + 1);
    assert_eq!(jobs.select_to_erase(JobQuery::new().search("a=4711"), true).await.unwrap().matches.len(), 4);
}

/// All that a copy of the ledger would hold.
async fn dump((fixture, ledger): &(Fixture, Ledger)) -> String {
    let mut parts = Vec::new();
    for queue in ledger.queues(acta::ops::SummaryOptions::counts()).await.unwrap().queues {
        parts.push(acta_core::interface::parts::contents(&*fixture.store, queue.namespace).await.unwrap());
    }
    format!("{:?} {parts:?}", fixture.store.common().await.unwrap())
}

async fn no_copy_remains(both: &(Fixture, Ledger)) {
    const MARKER: &str = "marker-4711";
    let (fixture, ledger) = both;
    let limits = r#""limits": [{"name": "api", "by": "/a", "windows": ["99/1d"], "sharedWith": ["a"]}]"#;
    fixture.configure("q", &format!(r#"{{"breaker": 2, "fairBy": "/a", {limits}}}"#)).await;
    let of_tenant = |tenant: &str| {
        let mut job = JobSpec::new(json(&format!(r#"{{"a": "{tenant}"}}"#)));
        job.max_attempts = Some(1);
        job
    };
    let mut others = Vec::new();
    for _ in 0..2 {
        others.push(fixture.add_one("q", of_tenant("kept")).await);
        fixture.done("q", &fixture.claim_one("q", "r").await).await;
    }
    run_marked(both, MARKER, |_| true).await;
    for _ in 0..2 {
        fixture.add_one("q", of_tenant(MARKER)).await;
        let failure = Outcome::Failed(Failure::new(FailureKind::System, MARKER));
        fixture.settle("q", &fixture.claim_one("q", "r").await, failure).await.unwrap();
    }
    let (name, delay) = (Name::trusted("ops"), Span::from_millis(0));
    let subscription = Subscription { name, kinds: None, imports: false, queues: Vec::new(), delay };
    let (round, alerts) = (Round::begin(ledger, &subscription).await.unwrap(), ledger.alerts().await.unwrap());
    assert!(alerts.iter().any(|alert| alert.detail.contains(MARKER)), "{alerts:?}");
    round.finish(ledger, &alerts, &[], None, |_, _| String::new()).await.unwrap();

    let (jobs, own) = (ledger.jobs(), JobQuery::new().queue(&namespace("q")).search(MARKER));
    let unfinished = jobs.select(own.clone(), Amendment::CancelUnclaimed, |_| true).await.unwrap();
    jobs.apply_all(unfinished.targets, Amendment::CancelUnclaimed).await.unwrap();
    let targets = jobs.select_to_erase(own, false).await.unwrap().selection.targets;
    assert_eq!(jobs.apply_all(targets, Amendment::Erase).await.unwrap().changed, 3);
    let dump = dump(both).await;
    assert_eq!(dump.find(MARKER).map(|at| &dump[at.saturating_sub(200)..at]), None);

    jobs.erase(&others[0]).await.unwrap();
    let usage = fixture.store.limit_usage(namespace("q")).await.unwrap();
    assert!(usage.iter().map(|of| (of.partition.as_str(), of.used[0])).eq([("kept", 2)]), "{usage:?}");
}

#[test]
fn no_copy_remains_in_memory_or_on_sqlite() {
    for provider in [reference, on_sqlite] {
        block_on(no_copy_remains(&open(provider)));
    }
}

#[test]
#[ignore = "needs PostgreSQL"]
fn no_copy_remains_on_postgres() {
    block_on(no_copy_remains(&open(on_postgres)));
}
