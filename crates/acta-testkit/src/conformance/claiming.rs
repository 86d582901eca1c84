//! Which jobs a claim returns, and the reasons for an empty claim.

use acta_core::interface::{Action, Claim, ClaimOutcome, Contact, EmptyReason, Hold, LeftOut, Outcome};
use acta_core::{Name, Namespace, State, StoreExt as _};

use crate::fixture::{Fixture, ids, in_lane, label, namespace, new_job};
use crate::spec;

const Q: &str = "transactions/q";

fn name(text: &str) -> Name {
    Name::new("name", text).unwrap()
}

fn hold(path: &str, lane: Option<&str>, paused: bool) -> Hold {
    Hold { namespace: namespace(path), lane: lane.map(label), paused, actor: Some(label("operator")), reason: None }
}

/// A claim leases exactly the jobs it returns, up to the requested count.
pub async fn claim_leases_only_the_returned_jobs(fixture: Fixture) {
    fixture.add(Q, (0..50).map(|_| new_job()).collect()).await;
    let mut handed_out = 0;
    for count in [1, 7, 2, 30, 30] {
        let jobs = fixture.claim(Q, "r", count).await;
        assert!(jobs.len() <= count);
        handed_out += jobs.len();
        let leased = fixture.all(Q).await.iter().filter(|found| found.job.standing.state == State::Claimed).count();
        assert_eq!(leased, handed_out);
    }
    assert_eq!(handed_out, 50);
}

/// `claimedBy` and `claimedAt` survive a requeue and are overwritten by the next claim.
pub async fn claim_records_worker_and_time(fixture: Fixture) {
    let id = fixture.add_one(Q, new_job()).await;
    for (robot, second) in [("first", 0), ("second", 7)] {
        let job = fixture.claim_one(Q, robot).await;
        fixture.settle(Q, &job, Outcome::Release).await.unwrap();
        let item = fixture.item(&id).await;
        assert_eq!((item.claimed_by, item.claimed_at), (Some(label(robot)), Some(Fixture::at(second))));
        fixture.pass(7);
    }
}

/// A claim filtered by name skips other jobs and reports them as the reason for an empty result.
pub async fn name_filter_skips_other_definitions(fixture: Fixture) {
    let of = |text: &str| spec! { name: Some(name(text)), ..new_job() };
    let jobs = fixture.add(Q, vec![of("b"), new_job(), of("a"), of("c"), of("a")]).await;
    let claim = |names: &[&str], count| Claim {
        count,
        names: Some(names.iter().map(|text| name(text)).collect()),
        why: true,
        ..Claim::one(namespace(Q), label("r"))
    };
    assert_eq!(ids(&fixture.claim_with(claim(&["a"], 1)).await), vec![jobs[2].clone()]);
    assert_eq!(ids(&fixture.claim_with(claim(&["c", "a"], 9)).await), vec![jobs[3].clone(), jobs[4].clone()]);
    let why = async |names: &[&str]| match fixture.store.claim(claim(names, 1)).await.unwrap().outcome {
        ClaimOutcome::Nothing(Some(nothing)) => nothing.why,
        other => panic!("{other:?}"),
    };
    assert_eq!(why(&["unknown"]).await, EmptyReason::OtherNames);
    assert_eq!(why(&["a"]).await, EmptyReason::Leased);
    assert_eq!(why(&[]).await, EmptyReason::OtherNames);
    let differs = fixture.store.claim(claim(&["A"], 1)).await.unwrap_err();
    assert!(differs.is_invalid(), "{differs}");
    assert_eq!(ids(&fixture.claim(Q, "r", 9).await), jobs[..2]);
}

/// If the next job is not the expected one, the claim changes nothing and reports both ids.
pub async fn claim_requires_the_expected_job(fixture: Fixture) {
    let jobs = fixture.add(Q, vec![new_job(), new_job()]).await;
    let expecting =
        |index: usize| Claim { expect: Some(jobs[index].clone()), count: 2, ..Claim::one(namespace(Q), label("r")) };
    let outcome = fixture.store.claim(expecting(1)).await.unwrap().outcome;
    assert_eq!(outcome, ClaimOutcome::Mismatch { expected: jobs[1].clone(), found: Some(jobs[0].clone()) });
    for id in &jobs {
        let item = fixture.item(id).await;
        assert_eq!((item.state, item.attempts), (Some(State::Ready), 0));
    }
    let ClaimOutcome::Claimed(claimed) = fixture.store.claim(expecting(0)).await.unwrap().outcome else { panic!() };
    assert_eq!(ids(&claimed), jobs);
    let outcome = fixture.store.claim(expecting(0)).await.unwrap().outcome;
    assert_eq!(outcome, ClaimOutcome::Mismatch { expected: jobs[0].clone(), found: None });
}

/// The reasons, by precedence: no such queue, queue paused, empty, leased, deferred, job or lane paused.
pub async fn empty_claim_reports_a_reason(fixture: Fixture) {
    let why = async |fixture: &Fixture| {
        let nothing = fixture.why(Q).await;
        (nothing.why, nothing.next_at)
    };
    assert_eq!(why(&fixture).await, (EmptyReason::NoSuchQueue, None));
    let id = fixture.add_one(Q, new_job()).await;
    fixture.store.hold(hold(Q, None, true)).await.unwrap();
    assert_eq!(why(&fixture).await, (EmptyReason::QueuePaused, None));
    fixture.store.hold(hold(Q, None, false)).await.unwrap();
    let job = fixture.claim_for(Q, "r", 100).await;
    let later = fixture.add_one(Q, spec! { run_at: Some(Fixture::at(50)), ..new_job() }).await;
    assert_eq!(why(&fixture).await, (EmptyReason::Leased, Some(Fixture::at(50))), "expected the earliest due time");
    fixture.done(Q, &job).await;
    assert_eq!(why(&fixture).await, (EmptyReason::Deferred, Some(Fixture::at(50))));
    fixture.act(Q, &later, Action::Pause).await.unwrap();
    assert_eq!(why(&fixture).await, (EmptyReason::Held, None));
    fixture.act(Q, &later, Action::Cancel { force: false }).await.unwrap();
    assert_eq!(why(&fixture).await, (EmptyReason::Empty, None));
    assert_eq!(fixture.state(&id).await, State::Succeeded);
    let path = "transactions/by-lane";
    let head = fixture.add_one(path, in_lane("L")).await;
    fixture.claim_for(path, "r", 5).await;
    fixture.store.hold(hold(path, Some("L"), true)).await.unwrap();
    let nothing = fixture.why(path).await;
    assert_eq!((nothing.why, nothing.next_at), (EmptyReason::Held, None), "leases in a paused lane are not reclaimed");
    fixture.act(path, &head, Action::Cancel { force: false }).await.unwrap();
    assert_eq!(fixture.why(path).await.why, EmptyReason::Leased, "a pending cancellation still takes effect");
    let unasked = fixture.store.claim(Claim::one(namespace(Q), label("r"))).await.unwrap();
    assert_eq!(unasked.outcome, ClaimOutcome::Nothing(None), "the reason is computed only on request");
}

/// A pause stops claims and reclaims but not settles, heartbeats or promotions. An empty lane can be paused.
pub async fn pause_stops_claims_but_not_settles(fixture: Fixture) {
    for lane in [None, Some("L")] {
        let path = if lane.is_some() { "transactions/by-lane" } else { Q };
        let jobs = fixture.add(path, vec![in_lane("L"), in_lane("L"), in_lane("L")]).await;
        let job = fixture.claim_for(path, "r", 10).await;
        fixture.store.hold(hold(path, lane, true)).await.unwrap();
        fixture.store.hold(hold(path, lane, true)).await.unwrap();
        assert_eq!(fixture.heartbeat(path, &job, 20).await, Ok(false));
        fixture.done(path, &job).await;
        assert_eq!(fixture.state(&jobs[1]).await, State::Ready, "promoted");
        assert!(fixture.claim(path, "r", 5).await.is_empty());
        fixture.store.hold(hold(path, lane, false)).await.unwrap();
        let job = fixture.claim_for(path, "r", 10).await;
        assert_eq!(job.identity.id, jobs[1]);
        fixture.store.hold(hold(path, lane, true)).await.unwrap();
        fixture.pass(100);
        assert!(fixture.claim(path, "s", 5).await.is_empty(), "no reclaim");
        assert_eq!(fixture.state(&jobs[1]).await, State::Claimed);
        assert_eq!(fixture.heartbeat(path, &job, 20).await, Ok(false), "the worker should keep its lease");
        fixture.done(path, &job).await;
        fixture.store.hold(hold(path, lane, false)).await.unwrap();
        assert_eq!(fixture.claim_one(path, "s").await.identity.id, jobs[2]);
    }
    fixture.store.hold(hold(Q, Some("future"), true)).await.unwrap();
    fixture.add_one(Q, in_lane("future")).await;
    assert!(fixture.claim(Q, "s", 5).await.is_empty(), "a lane can be paused before its first job");
    let unknown = fixture.store.hold(hold(Q, Some("nobody's"), false)).await;
    assert!(unknown.unwrap_err().is_not_found());
    assert!(fixture.store.hold(hold("transactions/none", None, true)).await.unwrap_err().is_not_found());
}

/// When its lease expires, a paused job is requeued, still paused. In a paused queue or lane, an expired lease only
/// completes a pending cancellation.
pub async fn paused_queue_or_lane_recovers_only_cancellations(fixture: Fixture) {
    let jobs = fixture.add(Q, vec![in_lane("L"), in_lane("M"), new_job(), new_job()]).await;
    for _ in &jobs {
        fixture.claim_for(Q, "gone", 1).await;
    }
    fixture.act(Q, &jobs[1], Action::Cancel { force: false }).await.unwrap();
    fixture.act(Q, &jobs[2], Action::Pause).await.unwrap();
    fixture.store.hold(hold(Q, Some("L"), true)).await.unwrap();
    fixture.store.hold(hold(Q, Some("M"), true)).await.unwrap();
    fixture.pass(2);
    assert_eq!(ids(&fixture.claim(Q, "r", 9).await), jobs[3..]);
    let states = [State::Claimed, State::Cancelled, State::Ready];
    for (id, state) in jobs.iter().zip(states) {
        assert_eq!(fixture.state(id).await, state);
    }
    let item = fixture.item(&jobs[2]).await;
    assert_eq!((item.paused, item.lost_leases), (Some(true), Some(1)));

    let path = "transactions/whole";
    let jobs =
        fixture.add(path, vec![new_job(), new_job(), spec! { run_at: Some(Fixture::at(60)), ..new_job() }]).await;
    fixture.claim_for(path, "gone", 1).await;
    fixture.claim_for(path, "gone", 1).await;
    fixture.act(path, &jobs[0], Action::Cancel { force: false }).await.unwrap();
    fixture.store.hold(hold(path, None, true)).await.unwrap();
    fixture.pass(100);
    assert_eq!(fixture.store.recover(namespace(path), Contact::unbroken()).await, Ok(2));
    let states = [State::Cancelled, State::Claimed, State::Ready];
    for (id, state) in jobs.iter().zip(states) {
        assert_eq!(fixture.state(id).await, state);
    }
}

/// A claim trace lists the promoted, claimed and skipped jobs, with reasons.
pub async fn claim_trace_lists_considered_jobs(fixture: Fixture) {
    let due = spec! { run_at: Some(Fixture::at(5)), ..new_job() };
    let later = spec! { run_at: Some(Fixture::at(500)), ..new_job() };
    let jobs = fixture.add(Q, vec![in_lane("L"), in_lane("L"), due, later, new_job(), new_job(), new_job()]).await;
    let head = fixture.claim_for(Q, "r", 100).await;
    fixture.act(Q, &jobs[4], Action::Pause).await.unwrap();
    fixture.pass(5);
    let claim = Claim { trace: true, ..Claim::one(namespace(Q), label("s")) };
    let trace = fixture.store.claim(claim).await.unwrap().trace.unwrap();
    assert_eq!(trace.brought_in, vec![(jobs[2].clone(), State::Ready)]);
    assert_eq!(trace.taken, vec![jobs[2].clone()]);
    assert_eq!(trace.blocked, 1);
    let expected = [
        (head.identity.id, LeftOut::Leased),
        (jobs[3].clone(), LeftOut::Deferred),
        (jobs[4].clone(), LeftOut::Paused),
        (jobs[5].clone(), LeftOut::LaterInOrder),
        (jobs[6].clone(), LeftOut::LaterInOrder),
    ];
    assert_eq!(trace.left_out, expected);
}

/// Invalid counts and leases are rejected without side effects.
pub async fn out_of_range_counts_are_rejected(fixture: Fixture) {
    fixture.add(Q, vec![new_job()]).await;
    let claim = |count| Claim { count, ..Claim::one(namespace(Q), label("r")) };
    for count in [0, 10_001, usize::MAX] {
        assert!(fixture.store.claim(claim(count)).await.unwrap_err().is_invalid(), "{count}");
    }
    let no_time = Claim { lease: Some(acta_core::Span::from_millis(0)), ..claim(1) };
    assert!(fixture.store.claim(no_time).await.unwrap_err().is_invalid());
    assert!(fixture.try_add(Q, vec![new_job(); acta_core::model::MAX_ENQUEUED + 1]).await.unwrap_err().is_invalid());
    let job = fixture.claim_one(Q, "r").await;
    fixture.settle(Q, &job, Outcome::Release).await.unwrap();
    let unknown: Namespace = namespace("queues/none");
    assert!(fixture.store.recover(unknown, Contact::unbroken()).await.unwrap_err().is_not_found());
}
