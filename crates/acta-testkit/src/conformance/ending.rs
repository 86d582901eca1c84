//! Why claims end, and what each reason costs.

use acta_core::interface::{Action, Claim, ClaimOptions, ClaimOutcome, Contact, Interruption, Outcome};
use acta_core::model::EndReason;
use acta_core::rules::timeouts::timed_out;
use acta_core::{Job, JobId, State, StoreExt as _};

use crate::fixture::{Fixture, label, namespace, new_job};
use crate::spec;

async fn endings(fixture: &Fixture, id: &JobId) -> Vec<EndReason> {
    fixture.store.history(id.clone()).await.unwrap().iter().filter_map(acta_core::model::Entry::ended).collect()
}

async fn claim_as_worker(fixture: &Fixture) -> Job {
    let claim = fixture.store.exchange(None, Claim::one(namespace("q"), label("r")), ClaimOptions::new(None, true));
    let ClaimOutcome::Claimed(mut jobs) = claim.await.unwrap().1.outcome else { panic!("nothing was claimed") };
    jobs.remove(0)
}

fn given_back(reason: EndReason) -> Outcome {
    Interruption::new(reason, "the \"ERP\" is\0away").into()
}

/// The next claimer does not report timeouts, so the ledger times out that claim.
pub async fn a_dead_worker_that_reports_timeouts_loses_its_lease(fixture: Fixture) {
    fixture.configure("q", r#"{"maxAttempts": 1, "timeout": "60s"}"#).await;
    let id = fixture.add_one("q", new_job()).await;
    let first = claim_as_worker(&fixture).await;
    assert_eq!(fixture.found(&id).await.job, first);
    fixture.pass(69);
    assert!(fixture.claim("q", "other", 1).await.is_empty(), "it has ten seconds for its report");
    fixture.heartbeat("q", &first, 999).await.unwrap();
    let advice = fixture.store.diagnose(id.clone()).await.unwrap().advice;
    assert!(advice.contains(&format!("last heard from at {}", Fixture::at(69))), "{advice}");
    fixture.pass(1);
    fixture.store.recover(namespace("q"), Contact::unbroken()).await.unwrap();
    assert!(fixture.settle("q", &first, timed_out()).await.unwrap_err().is_lease_lost());
    fixture.claim_one("q", "other").await;
    fixture.pass(60);
    fixture.store.recover(namespace("q"), Contact::unbroken()).await.unwrap();
    assert_eq!(endings(&fixture, &id).await, [EndReason::WorkerLost, EndReason::TimedOut]);
}

/// Each interruption shows in the history, and its settle is safe to repeat.
pub async fn an_interruption_is_free_a_number_of_times(fixture: Fixture) {
    use EndReason::{BatchFailed, Failed, Interrupted, Outage, ShutDown};
    fixture.configure("q", r#"{"maxAttempts": 1}"#).await;
    for (reason, is_retryable, free) in
        [(ShutDown, false, 20), (Outage, true, 20), (Outage, false, 0), (BatchFailed, true, 10), (Interrupted, true, 5)]
    {
        let id = fixture.add_one("q", spec! { retryable: Some(is_retryable), ..new_job() }).await;
        let mut earlier = None;
        for count in 0..=free {
            let job = fixture.claim_one("q", "r").await;
            assert_eq!((job.identity.interruptions().count(reason), &job.detail.exception), (count, &None));
            fixture.settle("q", &job, given_back(reason)).await.unwrap();
            if let Some(earlier) = earlier.replace(job) {
                assert_eq!(fixture.settle("q", &earlier, given_back(reason)).await.unwrap().state, State::Ready);
            }
        }
        assert_eq!(endings(&fixture, &id).await, [vec![reason; free as usize], vec![Failed]].concat());
        assert_eq!(fixture.item(&id).await.exception.unwrap().code.as_deref(), Some(reason.word()));
    }
}

/// An interruption, unlike a wait, keeps the count of lost leases.
pub async fn a_wait_and_a_restart_reset_the_counts(fixture: Fixture) {
    let id = fixture.add_one("q", new_job()).await;
    fixture.claim_for("q", "r", 1).await;
    fixture.pass(1);
    let after = async |outcome| {
        fixture.settle("q", &fixture.claim_one("q", "r").await, outcome).await.unwrap();
        let job = fixture.found(&id).await.job;
        (job.identity.interruptions().count(EndReason::ShutDown), job.standing.lost_leases)
    };
    assert_eq!(after(given_back(EndReason::ShutDown)).await, (1, 1));
    assert_eq!(after(given_back(EndReason::Held)).await, (1, 0));
    assert_eq!(after(Outcome::Snooze(Fixture::at(0))).await, (0, 0));
    assert_eq!(after(given_back(EndReason::ShutDown)).await, (1, 0));
    assert_eq!(after(Outcome::Cancelled).await, (1, 0));
    fixture.act("q", &id, Action::Restart).await.unwrap();
    assert!(fixture.found(&id).await.job.identity.attributes.is_empty());
}

/// The delay doubles up to a minute, and grows further only while other jobs are ready.
pub async fn the_ledger_delays_a_job_that_needs_another_worker(fixture: Fixture) {
    let is_delayed_by = async |seconds: i64| {
        let job = fixture.claim_one("q", "r").await;
        let due = fixture.settle("q", &job, given_back(EndReason::MissingKey)).await.unwrap().run_at.unwrap();
        let delay_ms = due.since_ms(job.standing.claimed_at.unwrap());
        assert!((seconds * 900..=seconds * 1_100).contains(&delay_ms), "{delay_ms} ms instead of {seconds} s");
        fixture.pass(seconds * 3 / 2 + 1);
    };
    fixture.add_one("q", new_job()).await;
    for seconds in [1, 2, 4, 8, 16, 32, 60, 60] {
        is_delayed_by(seconds).await;
    }
    let behind = fixture.add_one("q", new_job()).await;
    for seconds in [91, 228, 571, 1_428, 3_571, 3_600] {
        is_delayed_by(seconds).await;
    }
    fixture.act("q", &behind, Action::Cancel { force: false }).await.unwrap();
    is_delayed_by(60).await;
}
