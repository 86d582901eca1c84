//! The progress of an import.

use acta::internal::notifications::{self, Round, Subscription};
use acta::ops::JobQuery;
use acta::{Failure, FailureKind, Ledger, Outcome};
use acta_core::{Name, Span};
use acta_import::{Import, ImportRequest, Importer, Imports, with_imports};
use acta_testkit::fixture::{Fixture, new_job, reference};

fn open() -> (Fixture, Ledger) {
    let fixture = Fixture::open(reference);
    let ledger = Ledger::by_clock(fixture.store.clone(), fixture.clock.clone());
    (fixture, with_imports(ledger))
}

async fn import(ledger: &Ledger, rows: usize) -> Import {
    let request = ImportRequest::new(vec![new_job(); rows]).imported_from("rows.csv", &format!("{rows:064}"));
    Importer::new(ledger, &"q".parse().unwrap()).add(request).await.unwrap().import.unwrap()
}

#[tokio::test]
async fn the_finish_is_expected_at_the_recent_pace_and_the_counts_outlive_the_jobs() {
    let (fixture, ledger) = open();
    let (id, other) = (import(&ledger, 10).await.id, import(&ledger, 1).await.id);
    fixture.pass(600);
    assert_eq!(Imports::of(&ledger).get(id.as_str()).await.unwrap().expected_at, None);
    for _ in 0..2 {
        let job = fixture.claim_one("q", "r").await;
        fixture.pass(10);
        fixture.done("q", &job).await;
    }
    assert_eq!(Imports::of(&ledger).get(id.as_str()).await.unwrap().expected_at, Some(Fixture::at(700)));

    let running = fixture.claim_one("q", "r").await;
    let outcome = Imports::of(&ledger).cancel(id.as_str()).await.unwrap();
    assert_eq!((outcome.changed, outcome.refused), (7, 1));
    assert!(!fixture.found(&running.identity.id).await.job.standing.cancel_requested);
    fixture.done("q", &running).await;
    for days in [0, 40] {
        fixture.pass(days * 86_400);
        ledger.maintain().await.unwrap();
        let Import { counts, finished_at, .. } = Imports::of(&ledger).get(id.as_str()).await.unwrap();
        assert_eq!((&*counts.to_string(), finished_at), ("3 succeeded, 0 failed, 7 cancelled", Some(Fixture::at(620))));
    }
    assert_eq!(Imports::of(&ledger).get(other.as_str()).await.unwrap().counts.remaining, 1);
    ledger.queue("q").unwrap().delete(true).await.unwrap();
    assert_eq!(Imports::of(&ledger).list(None, 10).await.unwrap(), []);
}

#[tokio::test]
async fn a_recipient_hears_of_each_finish_once() {
    let (fixture, ledger) = open();
    let subscription = Subscription {
        name: Name::trusted("ops"),
        kinds: None,
        imports: true,
        queues: Vec::new(),
        delay: Span::from_millis(0),
    };
    let events = async || {
        fixture.pass(120);
        let round = Round::begin(&ledger, &subscription).await.unwrap();
        let imports = Imports::of(&ledger).list(None, 10).await.unwrap();
        let imports: Vec<_> = imports.iter().filter_map(Import::as_finished).collect();
        round.finish(&ledger, &[], &[], Some(&imports), |_, _| String::new()).await.unwrap();
        let jobs = ledger.jobs().list(JobQuery::new()).await.unwrap().jobs;
        jobs.iter().filter(|job| job.namespace == notifications::queue()).count()
    };
    import(&ledger, 1).await;
    fixture.done("q", &fixture.claim_one("q", "r").await).await;
    import(&ledger, 1).await;
    assert_eq!(events().await, 0, "the first import had finished before");
    let job = fixture.claim_one("q", "r").await;
    fixture.settle("q", &job, Outcome::Failed(Failure::new(FailureKind::Business, "no"))).await.unwrap();
    assert_eq!((events().await, events().await), (1, 1));
    ledger.jobs().restart(&job.identity.id).await.unwrap();
    fixture.done("q", &fixture.claim_one("q", "r").await).await;
    assert_eq!((events().await, events().await), (2, 2));
}

#[tokio::test]
async fn an_import_whose_failure_was_pruned_does_not_claim_to_have_none() {
    let (fixture, ledger) = open();
    fixture.configure("q", r#"{"retention": "1h", "successRetention": "9d"}"#).await;
    let id = import(&ledger, 2).await.id;
    fixture.done("q", &fixture.claim_one("q", "r").await).await;
    let failure = Outcome::Failed(Failure::new(FailureKind::Business, "no"));
    fixture.settle("q", &fixture.claim_one("q", "r").await, failure).await.unwrap();
    fixture.pass(7_200);
    ledger.maintain().await.unwrap();
    let counts = Imports::of(&ledger).get(id.as_str()).await.unwrap().counts;
    assert_eq!(counts.to_string(), "1 succeeded, 1 pruned with an unknown outcome");
}
