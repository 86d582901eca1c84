//! From a failure to its fix: trends, search, corrections and handled failures.

use acta_core::interface::{Action, Amendment, Amendments, Failure, JobQuery, Operated, Outcome, Restart};
use acta_core::model::{Dedup, EventKind, FailureKind, JobSpec};
use acta_core::rules::conclusion::{FailureOrigin, RunFacts, conclude};
use acta_core::rules::plan::Plan;
use acta_core::{Error, Job, JobId, Json, Result, State, StoreExt as _};

use crate::fixture::{Fixture, ids, in_lane, json, label, namespace, new_job};
use crate::spec;

fn failure(kind: FailureKind, message: &str) -> Outcome {
    Outcome::Failed(Failure { code: Some("erp".into()), ..Failure::new(kind, message) })
}

async fn reject(fixture: &Fixture, job: JobSpec) -> Job {
    fixture.add_one("q", job).await;
    let job = fixture.claim_one("q", "r").await;
    fixture.settle("q", &job, failure(FailureKind::Business, "Vendor unknown")).await.unwrap();
    job
}

pub(super) async fn amend(fixture: &Fixture, id: &JobId, amendment: Amendment) -> Result<Operated> {
    let mut amendments = Amendments::new(namespace("q"), vec![(id.clone(), amendment)]);
    (amendments.actor, amendments.reason) = (Some(label("editor")), Some("by \"hand\"".into()));
    fixture.store.amend(amendments).await.unwrap().remove(0)
}

fn correct(payload: &str) -> Amendment {
    Amendment::Restart(Restart::with_payload(json(payload)))
}

fn unique(payload: &str, while_live: bool) -> JobSpec {
    spec! { payload: json(payload), dedup: Some(Dedup { key: label("k"), while_live }), ..in_lane("a") }
}

/// The job keeps its id and key, and joins the end of its lane. The history has each earlier payload, of any size.
pub async fn a_correction_keeps_the_job_and_its_old_payload(fixture: Fixture) {
    let largest = format!("\"{}\"", "x".repeat(Json::MAX_BYTES - 2));
    let id = reject(&fixture, unique("null", false)).await.identity.id;
    let next = fixture.add_one("q", in_lane("a")).await;
    assert_eq!(amend(&fixture, &id, correct(&largest)).await.unwrap().state, State::Blocked);
    for payload in [r#"{"amount": 1.50}"#, r#"{"amount": 1.50}"#] {
        fixture.act("q", &id, Action::Cancel { force: false }).await.unwrap();
        amend(&fixture, &id, correct(payload)).await.unwrap();
    }
    let head = fixture.claim_one("q", "r").await;
    assert_eq!(head.identity.id, next);
    fixture.done("q", &head).await;
    let job = fixture.claim_one("q", "r").await;
    assert_eq!((&job.identity.id, job.identity.payload.as_str()), (&id, r#"{"amount": 1.50}"#));

    let mut restarts = fixture.store.history(id.clone()).await.unwrap();
    restarts.retain(|entry| entry.event == EventKind::Restarted);
    let previous: Vec<_> = restarts.iter().map(acta_core::model::Entry::previous_payload).collect();
    assert!(previous == [Some(json("null")), Some(json(&largest)), None], "an unchanged payload is only a restart");
    assert_eq!(restarts[0].actor, Some(label("editor")));
    for (payload, differs) in [(r#"{"amount": 1.50}"#, false), ("null", true)] {
        let again = fixture.try_add("q", vec![unique(payload, false)]).await.unwrap().remove(0);
        assert_eq!((&again.id, again.created, again.payload_differs), (&id, false, differs));
    }
}

fn edit(payload: &str, fence: Option<u64>) -> Amendment {
    Amendment::Edit { payload: json(payload), fence }
}

/// The job keeps its place, its back-off and its attempts. One that a robot holds is neither edited nor cancelled.
pub async fn an_edit_changes_only_the_payload_of_an_unclaimed_job(fixture: Fixture) {
    let added = fixture.add("q", vec![unique("1", false), in_lane("a")]).await;
    let (id, first) = (&added[0], fixture.claim_one("q", "r").await);
    for amendment in [edit("2", None), Amendment::CancelUnclaimed] {
        assert!(amend(&fixture, id, amendment).await.unwrap_err().is_refused());
    }
    fixture.settle("q", &first, failure(FailureKind::System, "timeout")).await.unwrap();
    let before = fixture.found(id).await.job.standing;
    assert!(amend(&fixture, id, edit("2", Some(0))).await.unwrap_err().is_refused());
    assert!(amend(&fixture, id, edit("2.50", Some(1))).await.unwrap().changed);
    assert!(!amend(&fixture, id, edit("2.50", None)).await.unwrap().changed);
    assert_eq!(fixture.found(id).await.job.standing, before);
    let entry = fixture.store.history(id.clone()).await.unwrap().pop().unwrap();
    assert_eq!((entry.previous_payload(), entry.actor), (Some(json("1")), Some(label("editor"))));
    assert!(!fixture.try_add("q", vec![unique("2.50", false)]).await.unwrap()[0].payload_differs);

    fixture.pass(3_600);
    let second = fixture.claim_one("q", "r").await;
    assert_eq!((&second.identity.id, second.identity.payload.as_str(), second.standing.attempts), (id, "2.50", 2));
    fixture
        .report("q", &second, acta_core::interface::JobUpdate::Step { name: "tax".into(), value: json("1") })
        .await
        .unwrap();
    fixture.settle("q", &second, Outcome::Release).await.unwrap();
    assert!(amend(&fixture, id, edit("3", None)).await.unwrap_err().to_string().contains("saved steps"));
    assert_eq!(amend(&fixture, id, Amendment::CancelUnclaimed).await.unwrap().state, State::Cancelled);
    assert_eq!(fixture.claim_one("q", "r").await.identity.id, added[1]);
}

/// A limit follows the new payload, also for a job that a claim has parked.
pub async fn an_edit_moves_a_held_back_job_to_its_new_partition(fixture: Fixture) {
    fixture.configure("q", r#"{"limits": [{"name": "each", "by": "/t", "concurrency": 1}]}"#).await;
    let added = fixture.add("q", vec![JobSpec::new(json(r#"{"t": 1}"#)); 3]).await;
    assert_eq!(ids(&fixture.claim("q", "r", 9).await), added[..1]);
    assert_eq!(fixture.claim("q", "r", 9).await, []);
    amend(&fixture, &added[2], edit(r#"{"t": 2}"#, None)).await.unwrap();
    assert_eq!(ids(&fixture.claim("q", "r", 9).await), added[2..]);
}

/// A job that succeeded, is running, has run again or has lost its key to another keeps its payload.
pub async fn a_refused_correction_changes_nothing(fixture: Fixture) {
    let failed = reject(&fixture, unique("1", true)).await;
    let stale = Amendment::Restart(Restart::with_payload(json("2")).at_fence(Some(failed.standing.fence - 1)));
    assert!(matches!(amend(&fixture, &failed.identity.id, stale).await, Err(Error::Refused { .. })));
    fixture.add("q", vec![JobSpec::new(json("1")), unique("1", true)]).await;
    let others = fixture.claim("q", "r", 2).await;
    fixture.done("q", &others[0]).await;
    let before = fixture.all("q").await;
    for job in others.iter().chain([&failed]) {
        assert!(matches!(amend(&fixture, &job.identity.id, correct("2")).await, Err(Error::Refused { .. })));
    }
    assert_eq!(fixture.all("q").await, before);
}

/// No store keeps the partition of the old payload.
pub async fn a_corrected_job_is_limited_by_its_new_payload(fixture: Fixture) {
    fixture.configure("q", r#"{"limits": [{"name": "l", "by": "/t", "concurrency": 1}]}"#).await;
    let of = |tenant: &str| JobSpec::new(json(&format!(r#"{{"t":"{tenant}"}}"#)));
    let id = reject(&fixture, of("a")).await.identity.id;
    fixture.add_one("q", of("b")).await;
    let running = fixture.claim_one("q", "r").await;
    amend(&fixture, &id, correct(r#"{"t":"b"}"#)).await.unwrap();
    let other = fixture.add_one("q", of("a")).await;
    assert_eq!(ids(&fixture.claim("q", "r", 5).await), [other]);
    fixture.done("q", &running).await;
    assert_eq!(ids(&fixture.claim("q", "r", 5).await), [id]);
}

/// Open failures are the failed and the retrying jobs. A mark can be repeated and removed, and is pruned with its job.
pub async fn a_handled_failure_is_not_open_and_cannot_be_restarted(fixture: Fixture) {
    let id = reject(&fixture, new_job()).await.identity.id;
    let others = fixture.add("q", vec![new_job(), new_job()]).await;
    fixture.settle("q", &fixture.claim_one("q", "r").await, failure(FailureKind::System, "down")).await.unwrap();
    fixture.act("q", &others[1], Action::Cancel { force: false }).await.unwrap();
    let open = async || {
        let page = fixture.store.failures(vec![namespace("q")], None).await.unwrap();
        let handled = fixture.store.handled_counts(vec![namespace("none"), namespace("q")]).await.unwrap();
        let mut query = JobQuery::new();
        // No job has the row 0.
        query.rows = page.failures.iter().map(|failure| failure.row).chain([0]).collect();
        let jobs = fixture.store.search(query).await.unwrap().jobs;
        assert_eq!(jobs.len(), page.failures.len());
        (jobs.into_iter().map(|found| found.job.identity.id).collect::<Vec<_>>(), handled)
    };
    assert_eq!(open().await, (vec![others[0].clone(), id.clone()], vec![0, 0]));
    assert!(fixture.store.failures(vec![namespace("none")], None).await.unwrap().failures.is_empty());

    for changed in [true, false] {
        assert_eq!(amend(&fixture, &id, Amendment::Handle).await.unwrap().changed, changed);
    }
    assert_eq!(open().await, (vec![others[0].clone()], vec![0, 1]));
    let mark = fixture.found(&id).await.job.handled().cloned().unwrap();
    assert_eq!((mark.actor, mark.note.as_deref()), (Some(label("editor")), Some("by \"hand\"")));
    assert!(matches!(fixture.act("q", &id, Action::Restart).await, Err(Error::Refused { .. })));
    for (id, amendment) in [(&id, correct("1")), (&others[0], Amendment::Handle), (&others[1], Amendment::Handle)] {
        assert!(matches!(amend(&fixture, id, amendment).await, Err(Error::Refused { .. })));
    }

    assert!(amend(&fixture, &id, Amendment::Reopen).await.unwrap().changed);
    assert_eq!(open().await, (vec![others[0].clone(), id.clone()], vec![0, 0]));
    assert!(fixture.found(&id).await.job.identity.attributes.is_empty());
    amend(&fixture, &id, Amendment::Handle).await.unwrap();
    fixture.pass(31 * 86_400);
    fixture.store.prune(namespace("q"), 10).await.unwrap();
    assert_eq!(open().await.1, [0, 0]);
}

/// A text is found in the key, payload, output and error, however JSON spells it.
pub async fn a_search_finds_any_part_in_any_case(fixture: Fixture) {
    let payload = r#"{"Customer": {"name": "M\u00fcller Stra\u00dfe"}, "lines": [{"sku": 42}], "note": "say \"hi\""}"#;
    let failed = reject(&fixture, spec! { key: Some(label("INV-7")), ..JobSpec::new(json(payload)) }).await.identity.id;
    fixture.pass(60);
    let done = fixture.add_one("q", JobSpec::new(json(r#"{"sku": 421, "url": "x?a=b"}"#))).await;
    fixture.settle("q", &fixture.claim_one("q", "r").await, Outcome::Succeeded(Some(json(r#""ΟΔΟΣ""#)))).await.unwrap();
    let plain = JobSpec::new(json(r#"{"Order" : " A-17 ", "large": false}"#));
    let plain = fixture.add_one("q", spec! { key: Some(label("Ref-9")), ..plain }).await;
    let large = fixture.add_one("q", JobSpec::new(json(&format!(r#""{} Tail""#, "z".repeat(20_000))))).await;
    fixture.add_one("q", new_job()).await;
    let find = async |query: JobQuery| {
        let jobs = fixture.store.search(query.clone().without_payloads()).await.unwrap().jobs;
        // The sieve must let every match through. It lets the last job through in any case, so try both orders.
        for query in [query.clone(), query.oldest_first()] {
            let (query, scan) = query.split();
            let sifted = fixture.store.sift(query, scan.sieve()).await.unwrap();
            assert_eq!(
                sifted.page.jobs.iter().filter(|found| scan.matches(&found.job)).count(),
                jobs.len(),
                "{scan:?}"
            );
        }
        jobs.into_iter().map(|found| found.job.identity.id).collect::<Vec<_>>()
    };
    for text in ["order=a-17", "REF-9", "\"order\" :", plain.as_str()] {
        assert_eq!(find(JobQuery::new().search(text)).await, std::slice::from_ref(&plain), "{text}");
    }
    assert_eq!(find(JobQuery::new().search("z tail")).await, [large]);
    let (first, second, none) = (&[failed][..], &[done][..], &[][..]);
    for (text, expected) in [
        ("inv-", first),
        ("MÜLLER STRASSE", first),
        ("say \"HI\"", first),
        ("vendor UNK", first),
        ("οδος", second),
        ("sku=42", first),
        ("lines.sku = 42", first),
        ("customer.name=\"müller straße\"", first),
        ("name=müller", none),
        ("ku=42", none),
        ("a=b", second),
        ("%", none),
        ("a\0b", none),
    ] {
        assert_eq!(find(JobQuery::new().search(text)).await, expected, "{text}");
    }
    assert_eq!(find(JobQuery::new().code("erp")).await, first);
    assert_eq!(find(JobQuery::new().code("erp").state(State::Succeeded)).await, none);
    assert_eq!(find(JobQuery::new().finished_since(Fixture::at(60))).await, second);
    assert_eq!(find(JobQuery::new().finished_until(Fixture::at(60))).await, first);
}

/// Restarts count towards the backlog, lost leases as retries, and only a job's first claim as a wait.
pub async fn a_trend_has_retries_times_and_the_exact_backlog(fixture: Fixture) {
    fixture.add("q", vec![new_job(), new_job(), new_job(), new_job()]).await;
    fixture.pass(60);
    let jobs = fixture.claim("q", "r", 4).await;
    fixture.pass(60);
    fixture.settle("q", &jobs[0], failure(FailureKind::Business, "no")).await.unwrap();
    fixture.settle("q", &jobs[1], failure(FailureKind::System, "down")).await.unwrap();
    fixture.settle("q", &jobs[2], Outcome::Release).await.unwrap();
    fixture.pass(60);
    fixture.act("q", &jobs[0].identity.id, Action::Restart).await.unwrap();
    fixture.pass(120);
    assert_eq!(fixture.claim("q", "r", 4).await.len(), 4);
    // The second round reads what maintenance has aggregated.
    for _ in 0..2 {
        let trend = fixture.store.trends(Some(namespace("q")), 60).await.unwrap().remove(0);
        let minutes: Vec<_> = trend.minutes.iter().map(|minute| (minute.backlog, minute.measures.to_array())).collect();
        let expected = [
            (4, [0, 0, 0, 0, 0, 0]),
            (4, [0, 4, 240_000, 0, 0, 0]),
            (3, [1, 0, 0, 2, 120_000, 0]),
            (4, [0, 0, 0, 0, 0, 1]),
            (4, [1, 0, 0, 0, 0, 0]),
        ];
        assert_eq!((trend.initial_backlog, &minutes[..]), (0, &expected[..]));
        fixture.store.due_queues(None).await.unwrap();
    }
    assert_eq!(fixture.store.trends(None, 3).await.unwrap()[0].initial_backlog, 3);
}

/// An operator's payload has not passed the producer's type.
pub async fn a_typed_job_waits_for_a_newer_worker_for_an_hour_unless_it_is_edited(fixture: Fixture) {
    let mut typed = new_job();
    typed.attributes.typed = true;
    let (edited, kept) = (fixture.add_one("q", typed.clone()).await, fixture.add_one("q", typed).await);
    let edit = Amendment::Edit { payload: json("7"), fence: None };
    amend(&fixture, &edited, edit).await.unwrap();
    for minute in (0..=60).step_by(3) {
        for job in fixture.claim("q", "old", 2).await {
            let mut facts = RunFacts::under(Plan::of(&job));
            facts.origin = Some(FailureOrigin::Payload);
            let refusal = Outcome::Failed(Failure::new(FailureKind::Business, "unknown argument"));
            fixture.settle("q", &job, conclude(refusal, &facts)).await.unwrap();
        }
        let expected = if minute < 60 { State::Scheduled } else { State::Failed };
        assert_eq!((fixture.state(&edited).await, fixture.state(&kept).await), (State::Failed, expected), "{minute}");
        fixture.pass(180);
    }
}

/// The settlement that follows is a repeat.
pub async fn an_unstarted_job_returns_its_units_to_a_window_once(fixture: Fixture) {
    fixture.configure("q", r#"{"limits": [{"name": "api", "windows": ["3/1d"]}]}"#).await;
    fixture.add("q", vec![new_job(); 5]).await;
    let jobs = fixture.claim("q", "r", 9).await;
    fixture.pass(5);
    for job in &jobs[1..] {
        let claimant = acta_core::interface::Claimant::fence(job.standing.fence);
        let release = Amendment::ReleaseUnstarted { claimant };
        assert_eq!(amend(&fixture, &job.identity.id, release.clone()).await.unwrap().state, State::Ready);
        assert!(amend(&fixture, &job.identity.id, release).await.is_err());
        assert_eq!(fixture.settle("q", job, Outcome::Release).await.unwrap().state, State::Ready);
    }
    let again = fixture.claim("q", "r", 9).await;
    assert_eq!(crate::fixture::ids(&again), crate::fixture::ids(&jobs[1..]));
    assert_eq!(again[0].standing.attempts, 1);
}
