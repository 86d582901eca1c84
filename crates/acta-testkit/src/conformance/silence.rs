//! When one of Acta's workers loses its claims, and what that costs their jobs.

use acta_core::interface::{Action, Amendment, Amendments, Claim, ClaimOptions, ClaimOutcome, Contact, Outcome};
use acta_core::model::{EndReason, Holder, HolderId};
use acta_core::rules::timeouts::timed_out;
use acta_core::{Job, Span, State, StoreExt as _};

use crate::fixture::{Fixture, label, namespace, new_job};

const DAY: i64 = 86_400;

fn id(number: u8) -> HolderId {
    format!("{number:f>13x}").parse().unwrap()
}

/// All workers have the same name, and a lease of 20 seconds.
async fn claim_as(fixture: &Fixture, number: u8, is_behind_server: bool) -> Job {
    let mut options = ClaimOptions::new(None, true);
    options.holder = Some(Holder::new(id(number), is_behind_server));
    let claim = Claim { lease: Some(Span::from_millis(20_000)), ..Claim::one(namespace("q"), label("host~1")) };
    let answer = fixture.store.exchange(None, claim, options).await.unwrap().1;
    let ClaimOutcome::Claimed(mut jobs) = answer.outcome else { panic!("nothing was claimed") };
    assert_eq!(fixture.found(&jobs[0].identity.id).await.job, jobs[0]);
    jobs.remove(0)
}

async fn add_and_claim(fixture: &Fixture, is_behind_server: bool) -> Job {
    fixture.add_one("q", new_job()).await;
    claim_as(fixture, 1, is_behind_server).await
}

/// What a caller knows that has seen no outage for this many seconds.
fn contact(fixture: &Fixture, seconds: i64, is_server: bool) -> Contact {
    let (now, mut contact) = (Fixture::at(fixture.clock_at()), Contact::default());
    contact.direct = Some(now.plus_ms(-1_000 * seconds)..now);
    contact.served = contact.direct.clone().filter(|_| is_server);
    contact
}

async fn is_taken(fixture: &Fixture, job: &Job, contact: Contact) -> bool {
    fixture.store.recover(namespace("q"), contact).await.unwrap();
    !fixture.state(&job.identity.id).await.is_held()
}

/// How many seconds pass until the job is taken, if each has a caller that has only just started.
async fn seconds_until_taken(fixture: &Fixture, job: &Job, is_server: bool) -> i64 {
    let start = fixture.clock_at();
    while !is_taken(fixture, job, contact(fixture, 0, is_server)).await {
        assert!(fixture.clock_at() - start < 60, "the job is never taken");
        fixture.pass(1);
    }
    fixture.clock_at() - start
}

async fn report_death(fixture: &Fixture, job: &Job, number: u8) -> bool {
    let jobs = vec![(job.identity.id.clone(), Amendment::HolderDied { holder: id(number) })];
    fixture.store.amend(Amendments::new(namespace("q"), jobs)).await.unwrap().remove(0).unwrap().changed
}

/// That holds on both ways to the ledger.
pub async fn a_silent_worker_loses_its_lease_on_time_if_nothing_was_down(fixture: Fixture) {
    fixture.add_one("q", new_job()).await;
    for is_server in [false, true] {
        let job = claim_as(&fixture, 1, is_server).await;
        fixture.pass(19);
        assert!(!is_taken(&fixture, &job, contact(&fixture, 15, is_server)).await);
        fixture.pass(1);
        assert!(is_taken(&fixture, &job, contact(&fixture, 15, is_server)).await);
    }
}

/// The outages end just before the lease, or long after it. A heartbeat begins it all anew.
pub async fn a_worker_gets_time_to_report_after_an_outage(fixture: Fixture) {
    let job = add_and_claim(&fixture, false).await;
    for (silence, calm) in [(20, 2), (20, 0), (7 * DAY, 0)] {
        fixture.pass(silence);
        for second in calm..15 {
            assert!(!is_taken(&fixture, &job, contact(&fixture, second, false)).await);
            assert!(fixture.claim("q", "script", 1).await.is_empty());
            fixture.pass(1);
        }
        fixture.heartbeat("q", &job, 20).await.unwrap();
    }
    // This caller's call has waited for a frozen database.
    let stale = contact(&fixture, 600, false);
    fixture.pass(20);
    assert!(!is_taken(&fixture, &job, stale).await);
    fixture.done("q", &job).await;
    assert_eq!(fixture.item(&job.identity.id).await.attempts, 1);
}

/// So a dead worker's job comes back, even if the ledger never stays up for long.
pub async fn the_seconds_between_outages_add_up(fixture: Fixture) {
    let job = add_and_claim(&fixture, false).await;
    for _ in 0..10 {
        fixture.pass(100);
        assert!(!is_taken(&fixture, &job, contact(&fixture, 0, false)).await);
    }
    assert_eq!(seconds_until_taken(&fixture, &job, false).await, 6);
}

/// A direct caller cannot tell whether the server or its proxy is down. It waits a day, or five minutes if it
/// could run the job, and does not keep asking.
pub async fn a_worker_behind_a_server_keeps_its_job_until_others_reach_one(fixture: Fixture) {
    let job = add_and_claim(&fixture, true).await;
    fixture.pass(DAY);
    assert!(!is_taken(&fixture, &job, contact(&fixture, DAY, false)).await);
    assert_eq!(fixture.why("q").await.next_at, Some(Fixture::at(DAY + 1)));
    assert_eq!(seconds_until_taken(&fixture, &job, true).await, 15);
    let job = claim_as(&fixture, 2, true).await;
    fixture.pass(20 + DAY);
    assert_eq!(seconds_until_taken(&fixture, &job, false).await, 15);
    let job = claim_as(&fixture, 3, true).await;
    for (seconds, is_given_up) in [(20 + 299, false), (1, true)] {
        fixture.pass(seconds);
        let mut of_worker = contact(&fixture, 600, false);
        of_worker.is_direct_worker = true;
        assert_eq!(is_taken(&fixture, &job, of_worker).await, is_given_up);
    }
}

/// Heartbeats neither shorten nor prolong the time for that.
pub async fn a_result_may_arrive_after_an_outage_that_outlasts_the_timeout(fixture: Fixture) {
    fixture.configure("q", r#"{"timeout": "5s"}"#).await;
    let job = add_and_claim(&fixture, false).await;
    fixture.pass(100);
    for _ in 0..15 {
        fixture.heartbeat("q", &job, 20).await.unwrap();
        assert!(!is_taken(&fixture, &job, contact(&fixture, 0, false)).await);
        fixture.pass(1);
    }
    fixture.heartbeat("q", &job, 20).await.unwrap();
    assert!(is_taken(&fixture, &job, contact(&fixture, 0, false)).await);
}

/// A namesake keeps its job. A pause does not keep a dead worker's, and a cancel takes effect.
pub async fn a_death_ends_only_that_workers_claims(fixture: Fixture) {
    fixture.configure("q", r#"{"timeout": "5s"}"#).await;
    fixture.add("q", vec![new_job(); 2]).await;
    let (first, second) = (claim_as(&fixture, 1, true).await, claim_as(&fixture, 2, true).await);
    fixture.pass(6);
    assert!(!report_death(&fixture, &second, 1).await);
    assert!(report_death(&fixture, &first, 1).await && !report_death(&fixture, &first, 1).await);
    assert!(fixture.settle("q", &first, Outcome::Succeeded(None)).await.unwrap_err().is_lease_lost());
    let history = fixture.store.history(first.identity.id.clone()).await.unwrap();
    assert_eq!(history.last().unwrap().ended(), Some(EndReason::WorkerLost));
    fixture.act("q", &second.identity.id, Action::Cancel { force: false }).await.unwrap();
    assert!(report_death(&fixture, &second, 2).await);
    assert_eq!(fixture.state(&second.identity.id).await, State::Cancelled);
}

/// It makes no difference how the loss is found, or whether a wait follows. A restart begins the count anew.
pub async fn a_lost_worker_uses_no_attempt(fixture: Fixture) {
    fixture.configure("q", r#"{"maxAttempts": 2, "backoff": "none"}"#).await;
    let job = add_and_claim(&fixture, false).await;
    report_death(&fixture, &job, 1).await;
    claim_as(&fixture, 2, false).await;
    fixture.pass(20);
    assert!(is_taken(&fixture, &job, Contact::unbroken()).await);
    let after = async |outcome| fixture.settle("q", &claim_as(&fixture, 3, false).await, outcome).await.unwrap().state;
    assert_eq!(after(Outcome::Snooze(Fixture::at(0))).await, State::Ready);
    assert_eq!([after(timed_out()).await, after(timed_out()).await], [State::Ready, State::Failed]);
    let failed = fixture.found(&job.identity.id).await.job;
    assert_eq!((failed.standing.attempts, failed.counted_attempts()), (4, 2));
    fixture.act("q", &job.identity.id, Action::Restart).await.unwrap();
    assert_eq!([after(timed_out()).await, after(timed_out()).await], [State::Ready, State::Failed]);
}
