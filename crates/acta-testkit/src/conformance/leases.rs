//! Leases, heartbeats, lost leases and job expiry.

use acta_core::interface::{Action, Claim, Claimant, Contact, EmptyReason, Failure, JobUpdate, Outcome, QueueFilter};
use acta_core::model::{CauseCode, EventKind, FailureKind, JobSpec};
use acta_core::{Definition, Name, QueueSettings, Span, State, StoreExt as _};

use crate::fixture::{Fixture, ids, in_lane, json, label, namespace, new_job};
use crate::invariants::violations;
use crate::spec;

const Q: &str = "transactions/q";

#[expect(clippy::unnecessary_wraps, reason = "always assigned to an optional field")]
fn seconds(seconds: i64) -> Option<Span> {
    Some(Span::from_millis(seconds * 1_000))
}

/// No other job in a lane starts while the head's lease is being renewed.
pub async fn renewed_lease_keeps_the_lane_blocked(fixture: Fixture) {
    let jobs = fixture.add(Q, vec![in_lane("L"), in_lane("L")]).await;
    let head = fixture.claim_for(Q, "r", 2).await;
    for _ in 0..10 {
        fixture.pass(1);
        assert_eq!(fixture.heartbeat(Q, &head, 2).await, Ok(false));
        assert!(fixture.claim(Q, "s", 5).await.is_empty());
    }
    fixture.done(Q, &head).await;
    assert_eq!(ids(&fixture.claim(Q, "s", 5).await), jobs[1..]);
}

/// Every call with a stale fencing token fails with a lost lease and changes nothing.
pub async fn stale_fence_changes_nothing(fixture: Fixture) {
    let id = fixture.add_one(Q, new_job()).await;
    let zombie = fixture.claim_for(Q, "zombie", 2).await;
    fixture.pass(5);
    let second = fixture.claim_one(Q, "second").await;
    assert_eq!((second.identity.id.clone(), second.standing.fence), (id.clone(), 2));
    for when in ["while the second holds it", "after the second is done"] {
        let before = (fixture.found(&id).await, fixture.store.steps(id.clone()).await.unwrap());
        let outcomes = [
            Outcome::Succeeded(None),
            Outcome::Succeeded(Some(json("1"))),
            Outcome::Failed(Failure::new(FailureKind::System, "late")),
            Outcome::Snooze(Fixture::at(100)),
            Outcome::Wait { until: Some(Fixture::at(100)), signal: None },
            Outcome::Release,
            Outcome::Cancelled,
        ];
        for outcome in outcomes {
            let answer = fixture.settle(Q, &zombie, outcome.clone()).await;
            assert!(answer.unwrap_err().is_lease_lost(), "{outcome:?} {when}");
        }
        assert!(fixture.heartbeat(Q, &zombie, 60).await.unwrap_err().is_lease_lost(), "heartbeat {when}");
        let step = JobUpdate::Step { name: "s".into(), value: json("1") };
        for news in [JobUpdate::Started, JobUpdate::Progress("late".into()), step] {
            assert!(fixture.report(Q, &zombie, news.clone()).await.unwrap_err().is_lease_lost(), "{news:?} {when}");
        }
        let by_name = fixture.settle_as(Q, &id, Claimant::robot(label("zombie")), Outcome::Release).await;
        assert!(by_name.unwrap_err().is_lease_lost(), "by name {when}");
        assert_eq!((fixture.found(&id).await, fixture.store.steps(id.clone()).await.unwrap()), before, "{when}");
        if when.starts_with("while") {
            fixture.settle(Q, &second, Outcome::Succeeded(Some(json("2")))).await.unwrap();
        }
    }
    assert_eq!(fixture.item(&id).await.output, Some(json("2")));
}

/// An expired lease stays usable, with the same fencing token, until the next claim or recover.
pub async fn expired_lease_is_valid_until_reclaimed(fixture: Fixture) {
    let id = fixture.add_one(Q, new_job()).await;
    let job = fixture.claim_for(Q, "r", 1).await;
    fixture.pass(60);
    assert_eq!(fixture.state(&id).await, State::Claimed);
    assert_eq!(fixture.heartbeat(Q, &job, 1).await, Ok(false));
    assert!(fixture.claim(Q, "s", 1).await.is_empty(), "a late renewal should prevent the reclaim");
    fixture.pass(60);
    let taken = fixture.claim_one(Q, "s").await;
    assert_eq!(taken.standing.fence, 2);
    assert!(fixture.heartbeat(Q, &job, 1).await.unwrap_err().is_lease_lost());
    fixture.pass(600);
    fixture.done(Q, &taken).await;
}

/// A delayed or snoozed job has no lease and is claimed once, when it is due.
pub async fn delayed_job_holds_no_lease(fixture: Fixture) {
    let delayed = spec! { run_at: Some(Fixture::at(15)), lease: seconds(2), ..new_job() };
    let id = fixture.add_one(Q, delayed).await;
    for _ in 0..14 {
        fixture.pass(1);
        assert!(fixture.claim(Q, "r", 3).await.is_empty());
    }
    fixture.pass(1);
    let job = fixture.claim_one(Q, "r").await;
    fixture.settle(Q, &job, Outcome::Snooze(Fixture::at(30))).await.unwrap();
    assert_eq!(fixture.item(&id).await.lease_expires_at, None);
    for _ in 0..14 {
        fixture.pass(1);
        assert!(fixture.claim(Q, "r", 3).await.is_empty());
    }
    fixture.pass(1);
    assert_eq!(fixture.claim_one(Q, "r").await.standing.fence, 2);
}

/// A job that crashes its workers eventually fails, and other jobs run in the meantime.
pub async fn poison_job_fails_after_six_lost_leases(fixture: Fixture) {
    let killers = fixture.add(Q, (0..3).map(|_| spec! { max_attempts: Some(1), ..new_job() }).collect()).await;
    let good = fixture.add(Q, (0..10).map(|_| new_job()).collect()).await;
    let mut done = Vec::new();
    for _ in 0..20 {
        for job in
            fixture.claim_with(Claim { count: 4, lease: seconds(1), ..Claim::one(namespace(Q), label("r")) }).await
        {
            if !killers.contains(&job.identity.id) {
                fixture.done(Q, &job).await;
                done.push(job.identity.id);
            }
        }
        fixture.pass(2);
    }
    assert_eq!(done, good);
    for id in &killers {
        let item = fixture.item(id).await;
        assert_eq!((item.status, item.fence, item.lost_leases), ("system-exception", Some(6), Some(6)));
        assert_eq!(item.exception.unwrap().code.as_deref(), Some("lease-lost"));
    }
}

/// A claim alone reclaims an expired lease. An empty claim reports when the lease will expire.
pub async fn next_claim_reclaims_an_expired_lease(fixture: Fixture) {
    let id = fixture.add_one(Q, new_job()).await;
    fixture.claim_for(Q, "gone", 10).await;
    let nothing = fixture.why(Q).await;
    assert_eq!((nothing.why, nothing.next_at), (EmptyReason::Leased, Some(Fixture::at(10))));
    fixture.pass(9);
    assert!(fixture.claim(Q, "r", 1).await.is_empty());
    fixture.pass(1);
    let again = fixture.claim_for(Q, "r", 10).await;
    assert_eq!(again.identity.id, id);
    // A running job is reclaimed in the same way.
    fixture.report(Q, &again, JobUpdate::Started).await.unwrap();
    fixture.pass(10);
    assert_eq!(fixture.claim_one(Q, "s").await.identity.id, id);
}

/// Jobs claimed together expire according to their own lease durations.
pub async fn lease_duration_is_per_job(fixture: Fixture) {
    let with = |lease| spec! { lease: seconds(lease), ..new_job() };
    let jobs = fixture.add(Q, vec![with(2), with(60)]).await;
    assert_eq!(fixture.claim(Q, "r", 2).await.len(), 2);
    fixture.pass(3);
    assert_eq!(ids(&fixture.claim(Q, "s", 2).await), jobs[..1]);
    fixture.pass(30);
    assert_eq!(ids(&fixture.claim(Q, "s", 2).await), jobs[..1]);
}

/// A job with a lost lease is always counted in exactly one state.
pub async fn lost_leases_keep_counts_consistent(fixture: Fixture) {
    fixture.add(Q, (0..5).map(|_| new_job()).collect()).await;
    let count = async || {
        let queues = fixture.store.queues(QueueFilter::default()).await.unwrap().queues;
        queues[0].1.values().sum::<u64>()
    };
    for _ in 0..8 {
        fixture.claim_for(Q, "gone", 1).await;
        assert_eq!(count().await, 5);
        fixture.pass(2);
        assert_eq!(count().await, 5);
        assert_eq!(violations(fixture.store.as_ref()).await.unwrap(), Vec::<String>::new());
    }
}

/// The lease duration comes from the claim, job, definition, queue or queue kind, in that order.
pub async fn lease_duration_follows_precedence(fixture: Fixture) {
    let name = Name::new("name", "report").unwrap();
    let lease_of = async |fixture: &Fixture, job: JobSpec, asked: Option<Span>| {
        let id = fixture.add_one("plain", job).await;
        let claim = Claim { lease: asked, ..Claim::one(namespace("plain"), label("r")) };
        let job = fixture.claim_with(claim).await.remove(0);
        assert_eq!(job.identity.id, id);
        fixture.done("plain", &job).await;
        job.standing.lease_expires_at.unwrap().since_ms(Fixture::at(0)) / 1_000
    };
    let named = spec! { name: Some(name.clone()), ..new_job() };
    assert_eq!(lease_of(&fixture, named.clone(), None).await, 180, "default for the queue kind");
    let settings = QueueSettings { lease: seconds(40), ..QueueSettings::default() };
    crate::fixture::set_defaults(&*fixture.store, namespace("plain"), settings).await.unwrap();
    assert_eq!(lease_of(&fixture, named.clone(), None).await, 40, "queue setting");
    let definition = Definition { lease: seconds(30), ..Definition::new(name) };
    fixture.store.define(definition).await.unwrap();
    assert_eq!(lease_of(&fixture, named.clone(), None).await, 30, "definition setting");
    let own = spec! { lease: seconds(20), ..named };
    assert_eq!(lease_of(&fixture, own.clone(), None).await, 20, "job setting");
    assert_eq!(lease_of(&fixture, own, seconds(10)).await, 10, "claim setting");
    for (path, expected) in [("queues/q", 600), ("transactions/q", 300)] {
        fixture.add_one(path, new_job()).await;
        let job = fixture.claim_one(path, "r").await;
        assert_eq!(job.standing.lease_expires_at, Some(Fixture::at(expected)), "{path}");
    }
}

/// A heartbeat only extends the lease, and reports a pending cancellation request.
pub async fn heartbeat_extends_lease_and_reports_cancellation(fixture: Fixture) {
    let id = fixture.add_one(Q, new_job()).await;
    let job = fixture.claim_for(Q, "r", 100).await;
    assert_eq!(fixture.heartbeat(Q, &job, 5).await, Ok(false));
    assert_eq!(fixture.item(&id).await.lease_expires_at, Some(Fixture::at(100)));
    fixture.act(Q, &id, Action::Cancel { force: false }).await.unwrap();
    assert_eq!(fixture.heartbeat(Q, &job, 200).await, Ok(true));
    assert_eq!(fixture.item(&id).await.lease_expires_at, Some(Fixture::at(200)));
}

/// Recover requeues jobs with expired leases. The next claim does not count the loss again.
pub async fn recover_requeues_without_claiming(fixture: Fixture) {
    let lapsed = fixture.add_one(Q, new_job()).await;
    let job = fixture.claim_for(Q, "r", 1).await;
    let due = fixture.add_one(Q, spec! { run_at: Some(Fixture::at(2)), ..new_job() }).await;
    fixture.pass(2);
    assert_eq!(fixture.store.recover(namespace(Q), Contact::unbroken()).await, Ok(2));
    assert_eq!(fixture.store.recover(namespace(Q), Contact::unbroken()).await, Ok(0));
    assert_eq!((fixture.state(&lapsed).await, fixture.state(&due).await), (State::Ready, State::Ready));
    let item = fixture.item(&lapsed).await;
    assert_eq!((item.lost_leases, item.attempts, item.fence), (Some(1), 1, Some(1)));
    assert!(fixture.heartbeat(Q, &job, 1).await.unwrap_err().is_lease_lost(), "recover should end the lease");
    let again = fixture.claim(Q, "s", 5).await;
    assert_eq!(ids(&again), vec![lapsed, due]);
    assert_eq!((again[0].standing.lost_leases, again[0].standing.attempts), (1, 2));
}

/// Only consecutive lost leases count.
pub async fn settle_resets_lost_leases(fixture: Fixture) {
    let id = fixture.add_one(Q, new_job()).await;
    for _ in 0..3 {
        fixture.claim_for(Q, "gone", 1).await;
        fixture.pass(2);
    }
    let job = fixture.claim_one(Q, "r").await;
    assert_eq!(job.standing.lost_leases, 3);
    fixture.settle(Q, &job, Outcome::Release).await.unwrap();
    assert_eq!(fixture.item(&id).await.lost_leases, None);
}

/// An expired job that was never claimed fails from any unfinished state and unblocks its lane.
pub async fn expiry_fails_unclaimed_jobs(fixture: Fixture) {
    let expiring = |lane: Option<&str>| spec! { expires_at: Some(Fixture::at(10)), lane: lane.map(label), ..new_job() };
    let late = spec! { run_at: Some(Fixture::at(60)), ..expiring(None) };
    let jobs = vec![expiring(None), expiring(None), expiring(Some("L")), expiring(Some("L")), in_lane("L"), late];
    let jobs = fixture.add(Q, jobs).await;
    let claimed = fixture.claim_for(Q, "r", 100).await;
    assert_eq!(claimed.identity.id, jobs[0]);
    fixture.act(Q, &jobs[1], Action::Pause).await.unwrap();
    fixture.pass(10);
    let rest = fixture.claim(Q, "r", 10).await;
    assert_eq!(ids(&rest), vec![jobs[4].clone()], "expired jobs should not block the lane");
    for index in [1, 2, 3, 5] {
        let item = fixture.item(&jobs[index]).await;
        assert_eq!(item.exception.unwrap().code.as_deref(), Some("expired"), "{index}");
        assert_eq!(item.status, "system-exception", "{index}");
    }
    fixture.done(Q, &claimed).await;
    let history = fixture.store.history(jobs[2].clone()).await.unwrap();
    assert_eq!(history[0].event, EventKind::Expired);
}

/// An expired job is not claimed, even if the per-call limit prevents the claim from failing it.
pub async fn expired_job_is_never_claimed(fixture: Fixture) {
    let expiring = spec! { expires_at: Some(Fixture::at(1)), ..new_job() };
    let mut jobs = vec![expiring; 1_005];
    jobs.push(new_job());
    let jobs = fixture.add(Q, jobs).await;
    fixture.pass(10);
    assert_eq!(fixture.store.diagnose(jobs[0].clone()).await.unwrap().reason, CauseCode::Expired);
    assert_eq!(ids(&fixture.claim(Q, "r", 10).await), jobs[1_005..]);
    assert_eq!(fixture.store.recover(namespace(Q), Contact::unbroken()).await, Ok(5));
}

/// One call promotes at most 1,000 due jobs, ordered by due time and then position.
pub async fn promotion_is_limited_to_a_thousand_due_jobs(fixture: Fixture) {
    let due = |seconds| spec! { run_at: Some(Fixture::at(seconds)), ..new_job() };
    let mut jobs: Vec<JobSpec> = (0..1_005).map(|_| due(20)).collect();
    jobs.push(due(10));
    let jobs = fixture.add(Q, jobs).await;
    fixture.pass(30);
    assert_eq!(fixture.store.recover(namespace(Q), Contact::unbroken()).await, Ok(1_000));
    assert_eq!(fixture.state(&jobs[1_005]).await, State::Ready, "the earliest due time comes first");
    assert_eq!(fixture.state(&jobs[998]).await, State::Ready, "position breaks ties");
    assert_eq!(fixture.state(&jobs[999]).await, State::Scheduled);
    assert_eq!(fixture.store.recover(namespace(Q), Contact::unbroken()).await, Ok(6));
}

/// The message counts the lost leases in words.
pub async fn one_lost_lease_is_reported_as_once(fixture: Fixture) {
    fixture.configure("q", r#"{"maxLostLeases": 0}"#).await;
    let id = fixture.add("q", vec![new_job()]).await.remove(0);
    fixture.claim_for("q", "r", 10).await;
    fixture.pass(11);
    assert!(fixture.claim("q", "r", 1).await.is_empty());
    assert_eq!(fixture.item(&id).await.exception.unwrap().message, "lease lost once");
}
