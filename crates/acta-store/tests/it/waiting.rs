//! What a store does for workers that wait.

use acta_core::store::{Action, Claim, ClaimOptions, Hold, JobBatch, Outlook};
use acta_core::{Name, Span, Store};
use acta_store::{SqliteStore, sqlite};
use acta_testkit::fixture::{label, namespace, new_job};
use acta_testkit::{Fixture, block_on, spec};

use crate::common;

fn claim_of(queue: &str, names: Option<&[&str]>) -> Claim {
    let names = names.map(|names| names.iter().copied().map(Name::trusted).collect());
    Claim { names, ..Claim::one(namespace(queue), label("r")) }
}

async fn outlook(fixture: &Fixture, queue: &str, names: Option<&[&str]>) -> Outlook {
    fixture.store.outlooks(vec![(claim_of(queue, names), ClaimOptions::default())]).await.unwrap().remove(0)
}

#[test]
#[ignore = "needs PostgreSQL"]
fn a_claim_is_idle_until_it_has_something_to_do() {
    let fixture = Fixture::open(common::postgres);
    block_on(async {
        let is_idle = async |queue, names| outlook(&fixture, queue, names).await.is_idle;
        assert!(is_idle("q", None).await, "a missing queue");
        let name = Some(Name::trusted("mail"));
        let id = fixture.add_one("q", spec! { name, run_at: Some(Fixture::at(5)), ..new_job() }).await;
        let before = outlook(&fixture, "q", None).await;
        assert_eq!((before.is_idle, before.next_in), (true, Some(Span::from_millis(5_000))));
        assert!(!is_idle("Q", None).await && !is_idle("q", Some(&["Mail"])).await, "the claim reports a misspelling");

        fixture.pass(5);
        assert!(!is_idle("q", Some(&["other"])).await, "any claim processes a due job");
        fixture.store.recover(namespace("q")).await.unwrap();
        assert!(is_idle("q", Some(&["other", ""])).await && is_idle("q", Some(&[])).await);
        assert!(!is_idle("q", Some(&["other", "mail"])).await && !is_idle("q", None).await);

        let hold = |paused| Hold { namespace: namespace("q"), lane: None, paused, actor: None, reason: None };
        fixture.store.hold(hold(true)).await.unwrap();
        assert!(is_idle("q", None).await, "a paused queue");
        fixture.store.hold(hold(false)).await.unwrap();
        fixture.act("q", &id, Action::Pause).await.unwrap();
        assert!(is_idle("q", None).await, "a paused job");
        fixture.act("q", &id, Action::Resume).await.unwrap();

        let with_receipt = |key: &str| (claim_of("q", None), ClaimOptions::new(Some(key.into()), false));
        let (claim, options) = with_receipt("taken");
        fixture.store.exchange_with(None, claim, options).await.unwrap();
        let outlooks = fixture.store.outlooks(vec![with_receipt("other"), with_receipt("taken")]).await.unwrap();
        let found: Vec<_> = outlooks.iter().map(|outlook| (outlook.is_idle, outlook.has_receipt)).collect();
        assert_eq!(found, [(true, false), (true, true)]);
    });
}

#[test]
#[ignore = "needs PostgreSQL"]
fn a_failure_queue_is_not_idle_while_a_failure_is_on_its_way() {
    let fixture = Fixture::open(common::postgres);
    block_on(async {
        fixture.configure("q", r#"{"onFailure": ["*"]}"#).await;
        fixture.add_one("q", new_job()).await;
        let job = fixture.claim_one("q", "r").await;
        assert!(outlook(&fixture, "q.on-failure", None).await.is_idle);
        let failure = acta_core::store::Failure::new(acta_core::job::FailureKind::Business, "no");
        fixture.settle("q", &job, acta_core::store::Outcome::Failed(failure)).await.unwrap();
        assert!(!outlook(&fixture, "q.on-failure", None).await.is_idle);
        assert!(outlook(&fixture, "q2.on-failure", None).await.is_idle);
    });
}

#[test]
fn a_commit_on_sqlite_wakes_only_the_queues_that_it_concerns() {
    let folder = tempfile::tempdir().unwrap();
    let [waiting, adding] =
        [(); 2].map(|()| SqliteStore::open(folder.path().join("acta.db"), sqlite::Options::default()).unwrap());
    block_on(async {
        let token = async |queue| waiting.changed(namespace(queue), None).await.unwrap();
        let add_and_wake = async |queue, job| {
            let seen = token(queue).await;
            adding.add(JobBatch::new(namespace(queue), vec![job])).await.unwrap();
            waiting.changed(namespace(queue), Some(seen)).await.unwrap();
        };
        add_and_wake("later", spec! { run_at: Some(acta_core::Timestamp::MAX.plus_ms(-1)), ..new_job() }).await;
        let before = (token("later").await, token("empty").await);
        for _ in 0..3 {
            add_and_wake("busy", new_job()).await;
        }
        assert_eq!((token("later").await, token("empty").await), before);
    });
}
