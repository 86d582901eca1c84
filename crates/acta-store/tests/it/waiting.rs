//! What a store does for workers that wait.

use acta_core::interface::receipt::{NOT_REPEATED, REPEATED};
use acta_core::interface::{
    Action, Claim, ClaimOptions, ClaimOutcome, Contact, Hold, JobBatch, NextOutlook, Outlook, Record, RecordKind,
};
use acta_core::{Name, Span, Store};
use acta_store::{SqliteStore, sqlite};
use acta_testkit::fixture::{in_lane, json, label, namespace, new_job};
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
        fixture.store.recover(namespace("q"), Contact::unbroken()).await.unwrap();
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
        fixture.store.exchange(None, claim, options).await.unwrap();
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
        let failure = acta_core::interface::Failure::new(acta_core::model::FailureKind::Business, "no");
        fixture.settle("q", &job, acta_core::interface::Outcome::Failed(failure)).await.unwrap();
        assert!(!outlook(&fixture, "q.on-failure", None).await.is_idle);
        assert!(outlook(&fixture, "q2.on-failure", None).await.is_idle);
    });
}

#[test]
#[ignore = "needs PostgreSQL"]
fn a_claim_that_leaves_no_job_behind_says_how_long_the_next_is_idle() {
    let fixture = Fixture::open(common::postgres);
    let idle_ms = async |queue, count, lease_ms: Option<i64>| {
        let (next, mut options) = (NextOutlook::new(Span::from_millis(2_000)), ClaimOptions::default());
        options.next_outlook = Some(next.clone());
        let claim = Claim { count, lease: lease_ms.map(Span::from_millis), ..claim_of(queue, None) };
        fixture.store.exchange(None, claim, options).await.unwrap();
        next.get().and_then(|outlook| outlook.next_in).map(Span::as_millis)
    };
    block_on(async {
        fixture.add("q", vec![new_job(); 2]).await;
        assert_eq!(idle_ms("q", 1, None).await, None, "a full claim");
        assert_eq!(idle_ms("q", 4, None).await, Some(2_000));
        assert_eq!(idle_ms("q", 1, None).await, Some(2_000), "an empty claim");
        fixture.add("q", vec![new_job(), spec! { run_at: Some(Fixture::at(1)), ..new_job() }]).await;
        assert_eq!(idle_ms("q", 4, None).await, Some(1_000), "a delayed job");

        fixture.add_one("short", new_job()).await;
        assert_eq!(idle_ms("short", 4, Some(1_500)).await, Some(1_500), "the claim's own lease");

        fixture.configure("rate", r#"{"limits": [{"name": "all", "rate": "1/1s"}]}"#).await;
        fixture.add("rate", vec![new_job(); 2]).await;
        assert_eq!(idle_ms("rate", 4, None).await, None, "a limit holds a job back");

        let large = spec! { payload: json(&format!(r#""{}""#, "x".repeat(1_000_000))), ..new_job() };
        for _ in 0..20 {
            fixture.add_one("large", large.clone()).await;
        }
        assert_eq!(idle_ms("large", 30, None).await, None, "a claim takes only so many bytes");
    });
}

/// The outlook of a robot that looks again within two seconds.
async fn near_outlook(fixture: &Fixture, queue: &str, robot: &str) -> Outlook {
    let mut options = ClaimOptions::default();
    options.horizon = Some(Span::from_millis(2_000));
    fixture.store.outlooks(vec![(Claim::one(namespace(queue), label(robot)), options)]).await.unwrap().remove(0)
}

#[test]
#[ignore = "needs PostgreSQL"]
fn a_claim_is_idle_while_a_limit_holds_its_jobs_back() {
    let fixture = Fixture::open(common::postgres);
    block_on(async {
        let is_idle = async |queue| near_outlook(&fixture, queue, "r").await.is_idle;
        fixture.configure("slots", r#"{"limits": [{"name": "all", "concurrency": 1}]}"#).await;
        fixture.add("slots", vec![new_job(); 2]).await;
        let job = fixture.claim_one("slots", "r").await;
        assert!(is_idle("slots").await);
        assert!(!outlook(&fixture, "slots", None).await.is_idle, "a caller that may not look again");
        fixture.done("slots", &job).await;
        assert!(!is_idle("slots").await);

        fixture.configure("rate", r#"{"limits": [{"name": "all", "rate": "1/10s"}]}"#).await;
        fixture.add("rate", vec![new_job(); 2]).await;
        fixture.claim_one("rate", "r").await;
        fixture.pass(7);
        assert!(is_idle("rate").await);
        fixture.pass(1);
        assert!(!is_idle("rate").await, "only a claim tells when exactly the next job may start");

        let of = |tenant: &str| spec! { payload: json(&format!(r#"{{"tenant": "{tenant}"}}"#)), ..new_job() };
        fixture.configure("parts", r#"{"limits": [{"name": "each", "by": "/tenant", "concurrency": 1}]}"#).await;
        fixture.add("parts", vec![of("a"); 3]).await;
        assert_eq!(fixture.claim("parts", "r", 3).await.len(), 1);
        assert!(is_idle("parts").await);
        fixture.add_one("parts", of("b")).await;
        assert!(!is_idle("parts").await);
    });
}

#[test]
#[ignore = "needs PostgreSQL"]
fn a_claim_under_a_shared_limit_is_idle_only_while_its_queue_is_in_line() {
    let fixture = Fixture::open(common::postgres);
    block_on(async {
        let is_idle = async || near_outlook(&fixture, "b", "r").await.is_idle;
        for (queue, other) in [("a", "b"), ("b", "a")] {
            let limit = format!(r#"{{"limits": [{{"name": "api", "concurrency": 1, "sharedWith": ["{other}"]}}]}}"#);
            fixture.configure(queue, &limit).await;
            fixture.add_one(queue, new_job()).await;
        }
        fixture.claim_for("a", "other", 20).await;
        for (seconds, why) in [(0, "it has no place"), (15, "its place must be renewed")] {
            fixture.pass(seconds);
            assert!(!is_idle().await, "{why}");
            assert!(fixture.claim("b", "r", 1).await.is_empty());
            assert!(is_idle().await, "{why}");
        }
        fixture.pass(6);
        assert!(!is_idle().await, "the other queue's lease has expired");
    });
}

#[test]
#[ignore = "needs PostgreSQL"]
fn the_claim_of_a_paused_robot_is_idle() {
    let fixture = Fixture::open(common::postgres);
    block_on(async {
        assert!(near_outlook(&fixture, "q", "desk").await.is_missing);
        fixture.add_one("q", new_job()).await;
        let pause = serde_json::json!({ "paused": { "desk": { "since": Fixture::at(0) } } });
        let gate = Record::new(RecordKind::Gate.name(), "q", &pause).unwrap();
        assert!(fixture.store.swap_record(None, gate).await.unwrap());
        for (robot, is_paused) in [("desk~7", true), ("other", false)] {
            let found = near_outlook(&fixture, "q", robot).await;
            assert_eq!((found.is_idle, found.is_suspended, found.is_missing), (is_paused, is_paused, false));
        }
        fixture.claim_one("q", "other").await;
        assert!(!near_outlook(&fixture, "q", "desk").await.is_suspended, "the pause holds no job back");
    });
}

#[test]
#[ignore = "needs PostgreSQL"]
fn an_empty_claim_tells_whether_it_is_a_repeat() {
    let fixture = Fixture::open(common::postgres);
    block_on(async {
        let claim = async |key: &str, denies_repeat| {
            let mut options = ClaimOptions::new(Some(key.into()), false);
            options.denies_repeat = denies_repeat;
            fixture.store.exchange(None, claim_of("q", None), options).await.unwrap().1.outcome
        };
        fixture.add_one("q", new_job()).await;
        assert!(matches!(claim("first", true).await, ClaimOutcome::Claimed(_)));
        assert_eq!(claim("first", true).await, REPEATED.outcome);
        assert_eq!(claim("second", true).await, NOT_REPEATED);
        assert_eq!(claim("second", false).await, ClaimOutcome::Nothing(None));
    });
}

#[test]
#[ignore = "needs PostgreSQL"]
fn a_change_wakes_its_own_process_once_and_a_plain_success_does_not() {
    let fixture = Fixture::open(common::postgres);
    block_on(async {
        let version = async |queue| fixture.store.changed(namespace(queue), None).await.unwrap();
        // The listener's start counts as a change.
        fixture.store.changed(namespace("q"), Some(version("q").await)).await.unwrap();
        let before = version("q").await;
        fixture.add("q", vec![new_job(), in_lane("a"), in_lane("a")]).await;
        let jobs = fixture.claim("q", "r", 3).await;
        fixture.done("q", &jobs[0]).await;
        assert_eq!(version("q").await, before + 1);
        fixture.done("q", &jobs[1]).await;
        assert_eq!(version("q").await, before + 2, "the lane has advanced");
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
