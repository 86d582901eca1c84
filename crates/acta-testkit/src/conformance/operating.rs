//! Operator actions: cancel, pause, restart, postpone, prune and list.

use acta_core::interface::{
    Action, Claimant, Contact, Failure, Hold, JobFilter, LaneFilter, Operation, Outcome, QueueFilter, Settlement, Wave,
};
use acta_core::model::{CauseCode, FailureKind};
use acta_core::{Definition, Job, Name, QueueSettings, Span, State, StoreExt as _};

use crate::fixture::{Fixture, ids, in_lane, json, label, namespace, new_job, with_key};
use crate::spec;

const Q: &str = "transactions/q";
const CANCEL: Action = Action::Cancel { force: false };

/// After a cancellation request, a success still counts. Any other outcome cancels the job.
pub async fn only_success_overrides_a_cancel_request(fixture: Fixture) {
    let outcomes = [
        (Outcome::Succeeded(None), State::Succeeded),
        (Outcome::Failed(Failure::new(FailureKind::System, "boom")), State::Cancelled),
        (Outcome::Failed(Failure::new(FailureKind::Business, "no")), State::Cancelled),
        (Outcome::Wait { until: Some(Fixture::at(9)), signal: None }, State::Cancelled),
        (Outcome::Snooze(Fixture::at(9)), State::Cancelled),
        (Outcome::Release, State::Cancelled),
        (Outcome::Cancelled, State::Cancelled),
    ];
    for (outcome, state) in outcomes {
        let jobs = fixture.add(Q, vec![in_lane("L"), in_lane("L")]).await;
        let job = fixture.claim_one(Q, "r").await;
        let asked = fixture.act(Q, &jobs[0], CANCEL).await.unwrap();
        assert!(asked.cancel_requested && asked.changed);
        assert!(!fixture.act(Q, &jobs[0], CANCEL).await.unwrap().changed, "already requested");
        assert_eq!(fixture.settle(Q, &job, outcome.clone()).await.unwrap().state, state, "{outcome:?}");
        let item = fixture.item(&jobs[0]).await;
        assert_eq!(item.cancel_requested, None, "{outcome:?}");
        let next = fixture.claim_one(Q, "r").await;
        assert_eq!(next.identity.id, jobs[1], "the lane should advance after {outcome:?}");
        fixture.done(Q, &next).await;
    }
    // The holder of an expired lease may be working through an outage, so the job ends only once it is taken back.
    let id = fixture.add_one(Q, new_job()).await;
    let job = fixture.claim_for(Q, "r", 1).await;
    fixture.pass(2);
    let asked = fixture.act(Q, &id, CANCEL).await.unwrap();
    assert_eq!((asked.state, asked.cancel_requested), (State::Claimed, true));
    fixture.store.recover(namespace(Q), Contact::unbroken()).await.unwrap();
    assert_eq!(fixture.state(&id).await, State::Cancelled);
    assert!(fixture.settle(Q, &job, Outcome::Succeeded(None)).await.unwrap_err().is_lease_lost());
}

/// A forced cancellation ends a claimed job immediately and invalidates the worker's claim.
pub async fn claimed_job_can_be_force_cancelled(fixture: Fixture) {
    let jobs = fixture.add(Q, vec![in_lane("L"), in_lane("L")]).await;
    let job = fixture.claim_for(Q, "gone", 3_600).await;
    let item = fixture.item(&jobs[0]).await;
    assert_eq!((item.claimed_by, item.lease_expires_at), (Some(label("gone")), Some(Fixture::at(3_600))));
    let forced = fixture.act(Q, &jobs[0], Action::Cancel { force: true }).await.unwrap();
    assert_eq!(forced.state, State::Cancelled);
    assert!(fixture.settle(Q, &job, Outcome::Succeeded(None)).await.unwrap_err().is_lease_lost());
    assert!(fixture.heartbeat(Q, &job, 9).await.unwrap_err().is_lease_lost());
    assert_eq!(fixture.item(&jobs[0]).await.exception.unwrap().code.as_deref(), Some("cancelled"));
    assert_eq!(ids(&fixture.claim(Q, "r", 5).await), jobs[1..]);
}

/// Blocked, ready, scheduled and waiting jobs are cancelled immediately. Finished jobs are unchanged.
pub async fn unclaimed_jobs_are_cancelled_immediately(fixture: Fixture) {
    let later = spec! { run_at: Some(Fixture::at(60)), ..new_job() };
    let jobs = fixture.add(Q, vec![new_job(), in_lane("L"), in_lane("L"), later]).await;
    let waiting = fixture.claim_one(Q, "r").await;
    let signal = Name::new("signal", "go").unwrap();
    fixture.settle(Q, &waiting, Outcome::Wait { until: None, signal: Some(signal) }).await.unwrap();
    for index in [2, 0, 1, 3] {
        let operated = fixture.act(Q, &jobs[index], CANCEL).await.unwrap();
        assert_eq!((operated.state, operated.changed), (State::Cancelled, true), "{index}");
        assert!(!fixture.act(Q, &jobs[index], CANCEL).await.unwrap().changed, "a second cancel changes nothing");
        let item = fixture.item(&jobs[index]).await;
        assert_eq!((item.status, item.wait), ("system-exception", None));
    }
    let done = fixture.add_one(Q, new_job()).await;
    let job = fixture.claim_one(Q, "r").await;
    fixture.done(Q, &job).await;
    assert!(fixture.act(Q, &done, CANCEL).await.unwrap_err().is_refused());
    let nobody = acta_core::JobId::new("nobody").unwrap();
    assert!(fixture.act(Q, &nobody, CANCEL).await.unwrap_err().is_not_found());
}

/// A paused job is not claimable. Pausing a claimed job takes effect when it is requeued.
pub async fn paused_job_keeps_state_and_position(fixture: Fixture) {
    let jobs = fixture.add(Q, vec![new_job(), new_job(), spec! { run_at: Some(Fixture::at(5)), ..new_job() }]).await;
    for id in &jobs {
        let operated = fixture.act(Q, id, Action::Pause).await.unwrap();
        assert!(operated.changed && !fixture.act(Q, id, Action::Pause).await.unwrap().changed);
    }
    assert_eq!(fixture.state(&jobs[2]).await, State::Scheduled);
    fixture.pass(10);
    assert!(fixture.claim(Q, "r", 9).await.is_empty());
    for id in [&jobs[1], &jobs[2], &jobs[0]] {
        fixture.act(Q, id, Action::Resume).await.unwrap();
    }
    let claimed = fixture.claim(Q, "r", 9).await;
    assert_eq!(ids(&claimed), jobs);
    fixture.act(Q, &jobs[0], Action::Pause).await.unwrap();
    assert_eq!(fixture.heartbeat(Q, &claimed[0], 9).await, Ok(false));
    fixture.settle(Q, &claimed[0], Outcome::Release).await.unwrap();
    assert!(fixture.claim(Q, "r", 9).await.is_empty());
    fixture.done(Q, &claimed[1]).await;
    assert!(fixture.act(Q, &jobs[1], Action::Pause).await.unwrap_err().is_refused());
    assert!(fixture.act(Q, &jobs[1], Action::Resume).await.unwrap_err().is_refused());
}

/// Only failed and cancelled jobs can restart. They keep their id, fencing token and keys, and get a new position.
pub async fn restart_resets_the_job_and_queues_it_last(fixture: Fixture) {
    let first = spec! { run_at: Some(Fixture::at(1)), expires_at: Some(Fixture::at(100)), ..in_lane("L") };
    let jobs = fixture.add(Q, vec![first, in_lane("L"), new_job()]).await;
    assert!(fixture.act(Q, &jobs[0], Action::Restart).await.unwrap_err().is_refused(), "unfinished");
    fixture.pass(1);
    let head = fixture.claim_one(Q, "r").await;
    fixture.settle(Q, &head, Outcome::Failed(Failure::new(FailureKind::Business, "no"))).await.unwrap();
    let restarted = fixture.act(Q, &jobs[0], Action::Restart).await.unwrap();
    assert_eq!(restarted.state, State::Blocked, "should queue behind the lane's current head");
    let item = fixture.item(&jobs[0]).await;
    assert_eq!((item.attempts, item.fence, item.exception, item.finished_at), (0, Some(1), None, None));
    assert_eq!((item.run_at, item.expires_at, item.claimed_by), (None, None, Some(label("r"))));
    let claimed = fixture.claim(Q, "r", 9).await;
    assert_eq!(ids(&claimed), jobs[1..]);
    fixture.done(Q, &claimed[0]).await;
    let again = fixture.claim_one(Q, "r").await;
    assert_eq!((again.identity.id.clone(), again.standing.fence), (jobs[0].clone(), 2));
    assert!(fixture.settle(Q, &head, Outcome::Succeeded(None)).await.unwrap_err().is_lease_lost());
    fixture.done(Q, &again).await;
    assert!(fixture.act(Q, &jobs[0], Action::Restart).await.unwrap_err().is_refused(), "succeeded");

    let path = "transactions/unlaned";
    let jobs = fixture.add(path, vec![new_job(), new_job()]).await;
    fixture.act(path, &jobs[0], CANCEL).await.unwrap();
    fixture.act(path, &jobs[0], Action::Restart).await.unwrap();
    assert_eq!(ids(&fixture.claim(path, "r", 9).await), [jobs[1].clone(), jobs[0].clone()], "restarted job is last");
}

/// At most one unfinished job has a given deduplication key.
pub async fn restart_is_refused_while_another_live_job_has_the_key(fixture: Fixture) {
    let while_live = || {
        let mut job = with_key("k");
        job.dedup.as_mut().unwrap().while_live = true;
        job
    };
    let first = fixture.add_one(Q, while_live()).await;
    fixture.act(Q, &first, CANCEL).await.unwrap();
    let second = fixture.add_one(Q, while_live()).await;
    assert_ne!(first, second);
    let refusal = fixture.act(Q, &first, Action::Restart).await.unwrap_err();
    assert!(refusal.is_refused() && refusal.to_string().contains(second.as_str()), "{refusal}");
    fixture.act(Q, &second, CANCEL).await.unwrap();
    assert_eq!(fixture.act(Q, &first, Action::Restart).await.unwrap().state, State::Ready);
    let duplicate = fixture.try_add(Q, vec![while_live()]).await.unwrap();
    assert_eq!((&duplicate[0].id, duplicate[0].created), (&first, false), "the restart should retake the key");
}

/// A restarted job neither takes a key from its current owner nor releases it on finishing.
pub async fn restart_does_not_take_another_jobs_key(fixture: Fixture) {
    let mut while_live = with_key("k");
    while_live.dedup.as_mut().unwrap().while_live = true;
    let first = fixture.add_one(Q, while_live).await;
    fixture.act(Q, &first, CANCEL).await.unwrap();
    let second = fixture.add_one(Q, with_key("k")).await;
    let job = fixture.claim_one(Q, "r").await;
    fixture.done(Q, &job).await;
    fixture.act(Q, &first, Action::Restart).await.unwrap();
    let job = fixture.claim_one(Q, "r").await;
    fixture.done(Q, &job).await;
    let result = fixture.try_add(Q, vec![with_key("k")]).await.unwrap().remove(0);
    assert_eq!((result.id, result.created), (second, false));
}

/// The queue listing, lane listing and job explanation all show the details of a pause.
pub async fn pause_reports_time_actor_and_reason(fixture: Fixture) {
    let id = fixture.add_one(Q, in_lane("a")).await;
    let hold = |lane: Option<&str>, paused, actor: &str| Hold {
        namespace: namespace(Q),
        lane: lane.map(label),
        paused,
        actor: Some(label(actor)),
        reason: Some(format!("{actor}'s reason")),
    };
    fixture.store.hold(hold(None, true, "ann")).await.unwrap();
    fixture.pass(1);
    fixture.store.hold(hold(Some("a"), true, "bob")).await.unwrap();
    let overview = fixture.store.queues(QueueFilter::default()).await.unwrap();
    let pause = &overview.pauses[&namespace(Q)];
    assert_eq!(
        (pause.since, &pause.actor, pause.reason.as_deref()),
        (Fixture::at(0), &Some(label("ann")), Some("ann's reason"))
    );
    let lane = fixture.store.lanes(LaneFilter::all(namespace(Q))).await.unwrap().remove(0);
    let pause = lane.pause.unwrap();
    assert_eq!((pause.since, pause.actor), (Fixture::at(1), Some(label("bob"))));
    let result = fixture.store.diagnose(id.clone()).await.unwrap();
    assert!(result.since == Some(Fixture::at(1)) && result.advice.contains("by bob (bob's reason)"), "{result:?}");
    fixture.store.hold(hold(Some("a"), false, "bob")).await.unwrap();
    let result = fixture.store.diagnose(id).await.unwrap();
    assert!(result.since == Some(Fixture::at(0)) && result.advice.contains("by ann (ann's reason)"), "{result:?}");
    fixture.store.hold(hold(None, false, "ann")).await.unwrap();
    assert!(fixture.store.queues(QueueFilter::default()).await.unwrap().pauses.is_empty());
}

/// Invalid definitions and overlong reasons are rejected. Overlong failure messages are truncated.
pub async fn definitions_and_reasons_are_bounded(fixture: Fixture) {
    let name = Name::new("name", "report").unwrap();
    let bad = [
        Definition { max_attempts: Some(0), ..Definition::new(name.clone()) },
        Definition { lease: Some(Span::from_millis(0)), ..Definition::new(name.clone()) },
        Definition { priority: Some(101), ..Definition::new(name) },
    ];
    for definition in bad {
        assert!(fixture.store.define(definition.clone()).await.unwrap_err().is_invalid(), "{definition:?}");
    }
    let settings = QueueSettings { lease: Some(Span::from_millis(0)), ..QueueSettings::default() };
    assert!(crate::fixture::set_defaults(&*fixture.store, namespace(Q), settings).await.unwrap_err().is_invalid());
    let id = fixture.add_one(Q, new_job()).await;
    let operation = Operation {
        namespace: namespace(Q),
        ids: vec![id.clone()],
        action: Action::Pause,
        actor: None,
        reason: Some("x".repeat(4_097)),
    };
    assert!(fixture.store.operate(operation).await.unwrap_err().is_invalid());
    let job = fixture.claim_one(Q, "r").await;
    let failure =
        Failure { code: Some("ü".repeat(5_000)), ..Failure::new(FailureKind::Business, "ü".repeat(50_000)) };
    fixture.settle(Q, &job, Outcome::Failed(failure)).await.unwrap();
    let exception = fixture.item(&id).await.exception.unwrap();
    assert!(exception.message.len() < 65 * 1024 && exception.code.unwrap().len() < 1_100, "should be truncated");
}

/// Explain treats due jobs as claimable, and reports that a pause prevents a reclaim.
pub async fn explain_agrees_with_the_next_claim(fixture: Fixture) {
    let due = spec! { run_at: Some(Fixture::at(5)), ..new_job() };
    let jobs = fixture.add(Q, vec![due, new_job(), in_lane("L")]).await;
    fixture.pass(5);
    let explain = async |id: &acta_core::JobId| fixture.store.diagnose(id.clone()).await.unwrap();
    assert_eq!(explain(&jobs[0]).await.reason, CauseCode::Next);
    assert_eq!(explain(&jobs[1]).await.blocker.map(|blocker| blocker.id), Some(jobs[0].clone()));
    assert_eq!(ids(&fixture.claim(Q, "r", 2).await), jobs[..2]);
    fixture.claim_for(Q, "r", 1).await;
    let hold = Hold { namespace: namespace(Q), lane: Some(label("L")), paused: true, actor: None, reason: None };
    fixture.store.hold(hold).await.unwrap();
    fixture.pass(2);
    assert!(explain(&jobs[2]).await.advice.contains("resum"));
}

/// Postponing changes only `runAt`. It is refused for claimed and waiting jobs.
pub async fn postpone_keeps_the_position(fixture: Fixture) {
    let jobs = fixture.add(Q, vec![in_lane("L"), in_lane("L"), new_job()]).await;
    let to = |seconds| Action::Postpone(Fixture::at(seconds));
    assert_eq!(fixture.act(Q, &jobs[0], to(10)).await.unwrap().state, State::Scheduled);
    assert_eq!(fixture.act(Q, &jobs[1], to(20)).await.unwrap().state, State::Blocked);
    let other = fixture.claim_one(Q, "r").await;
    assert_eq!(other.identity.id, jobs[2]);
    assert!(fixture.act(Q, &jobs[2], to(5)).await.unwrap_err().is_refused(), "claimed");
    fixture.pass(10);
    let head = fixture.claim_one(Q, "r").await;
    assert_eq!(head.identity.id, jobs[0]);
    fixture.done(Q, &head).await;
    assert_eq!(fixture.state(&jobs[1]).await, State::Scheduled);
    assert_eq!(fixture.act(Q, &jobs[1], to(0)).await.unwrap().state, State::Ready, "time in the past");
    let head = fixture.claim_one(Q, "r").await;
    let signal = Name::new("signal", "go").unwrap();
    fixture.settle(Q, &head, Outcome::Wait { until: None, signal: Some(signal) }).await.unwrap();
    assert!(fixture.act(Q, &jobs[1], to(30)).await.unwrap_err().is_refused(), "waiting");
}

/// Any unfinished job in a plain namespace accepts a priority from 0 to 100. FIFO queues reject it.
pub async fn reprioritise_requires_a_plain_namespace(fixture: Fixture) {
    let jobs = fixture.add("plain", vec![new_job(), new_job()]).await;
    fixture.act("plain", &jobs[1], Action::Reprioritise(60)).await.unwrap();
    assert_eq!(fixture.item(&jobs[1]).await.priority, Some(60));
    assert!(fixture.act("plain", &jobs[1], Action::Reprioritise(101)).await.unwrap_err().is_invalid());
    let claimed = fixture.claim("plain", "r", 2).await;
    assert_eq!(ids(&claimed), [jobs[1].clone(), jobs[0].clone()]);
    fixture.act("plain", &jobs[0], Action::Reprioritise(1)).await.unwrap();
    let id = fixture.add_one(Q, new_job()).await;
    assert!(fixture.act(Q, &id, Action::Reprioritise(60)).await.unwrap_err().is_invalid());
}

/// Skip cancels the head of a lane and is refused for other jobs.
pub async fn skip_requires_a_lane_head(fixture: Fixture) {
    let jobs = fixture.add(Q, vec![in_lane("L"), in_lane("L"), new_job()]).await;
    assert!(fixture.act(Q, &jobs[1], Action::Skip).await.unwrap_err().is_refused());
    assert!(fixture.act(Q, &jobs[2], Action::Skip).await.unwrap_err().is_refused());
    assert_eq!(fixture.act(Q, &jobs[0], Action::Skip).await.unwrap().state, State::Cancelled);
    assert_eq!(fixture.state(&jobs[1]).await, State::Ready);
}

/// Explain gives the reason for each state, and the blocking job's id, worker and lease times.
pub async fn explain_names_the_blocker(fixture: Fixture) {
    let explain = async |id: &acta_core::JobId| fixture.store.diagnose(id.clone()).await.unwrap();
    let jobs = fixture.add(Q, vec![in_lane("L"), in_lane("L"), new_job(), new_job()]).await;
    let head = fixture.claim_for(Q, "robot-1", 60).await;
    let behind_head = explain(&jobs[1]).await;
    assert_eq!(behind_head.reason, CauseCode::BehindHead);
    let blocker = behind_head.blocker.unwrap();
    assert_eq!((blocker.id, blocker.holder), (jobs[0].clone(), Some(label("robot-1"))));
    assert_eq!((blocker.since, blocker.until), (Some(Fixture::at(0)), Some(Fixture::at(60))));
    let in_work = explain(&jobs[0]).await;
    assert_eq!(
        (in_work.reason, in_work.since, in_work.until),
        (CauseCode::Held, Some(Fixture::at(0)), Some(Fixture::at(60)))
    );
    assert_eq!(explain(&jobs[2]).await.reason, CauseCode::Next);
    let behind = explain(&jobs[3]).await;
    assert_eq!(
        (behind.reason, behind.blocker.map(|blocker| blocker.id)),
        (CauseCode::BehindOthers, Some(jobs[2].clone()))
    );
    fixture.act(Q, &jobs[3], Action::Postpone(Fixture::at(30))).await.unwrap();
    let deferred = explain(&jobs[3]).await;
    assert_eq!((deferred.reason, deferred.until), (CauseCode::Deferred, Some(Fixture::at(30))));
    fixture.act(Q, &jobs[2], Action::Pause).await.unwrap();
    assert_eq!(explain(&jobs[2]).await.reason, CauseCode::Paused);
    fixture.act(Q, &jobs[2], Action::Resume).await.unwrap();
    let hold = |lane: Option<&str>, paused| Hold {
        namespace: namespace(Q),
        lane: lane.map(label),
        paused,
        actor: None,
        reason: None,
    };
    fixture.store.hold(hold(None, true)).await.unwrap();
    assert_eq!(explain(&jobs[2]).await.reason, CauseCode::QueuePaused);
    fixture.store.hold(hold(None, false)).await.unwrap();
    fixture.done(Q, &head).await;
    fixture.store.hold(hold(Some("L"), true)).await.unwrap();
    assert_eq!(explain(&jobs[1]).await.reason, CauseCode::LanePaused);
    fixture.store.hold(hold(Some("L"), false)).await.unwrap();
    let head = fixture.claim_for(Q, "robot-2", 1).await;
    fixture.pass(2);
    assert_eq!(explain(&jobs[1]).await.reason, CauseCode::LeaseLapsed);
    let signal = Name::new("signal", "go").unwrap();
    fixture.settle(Q, &head, Outcome::Wait { until: None, signal: Some(signal) }).await.unwrap();
    let waiting = explain(&jobs[1]).await;
    assert_eq!(waiting.reason, CauseCode::WaitingForSignal);
    assert!(waiting.advice.contains("go"));
    assert_eq!(explain(&jobs[0]).await.reason, CauseCode::Ended);
}

/// Succeeded, failed, cancelled and expired jobs are pruned with their history after the retention period.
pub async fn every_final_state_is_pruned_after_its_retention(fixture: Fixture) {
    let day = 86_400;
    let name = Name::new("name", "short").unwrap();
    let definition = Definition { retention: Some(Span::from_millis(day * 1_000)), ..Definition::new(name.clone()) };
    fixture.store.define(definition).await.unwrap();
    let jobs = vec![
        new_job(),
        new_job(),
        new_job(),
        spec! { expires_at: Some(Fixture::at(1)), ..new_job() },
        spec! { name: Some(name), ..new_job() },
        new_job(),
    ];
    let jobs = fixture.add(Q, jobs).await;
    let claimed = fixture.claim(Q, "r", 2).await;
    fixture.settle(Q, &claimed[0], Outcome::Succeeded(Some(json("1")))).await.unwrap();
    fixture.settle(Q, &claimed[1], Outcome::Failed(Failure::new(FailureKind::Business, "no"))).await.unwrap();
    fixture.act(Q, &jobs[2], CANCEL).await.unwrap();
    fixture.pass(1);
    fixture.store.recover(namespace(Q), Contact::unbroken()).await.unwrap();
    let short = fixture.claim_one(Q, "r").await;
    assert_eq!(short.identity.id, jobs[4]);
    fixture.done(Q, &short).await;
    let prune = async || fixture.store.prune(namespace(Q), 100).await.unwrap().0;
    assert_eq!(prune().await, 0);
    fixture.pass(day);
    assert_eq!(prune().await, 1, "its definition's retention");
    fixture.pass(29 * day);
    // Without a retention, the open failures would stay.
    fixture.configure(Q, r#"{"retention": "30d"}"#).await;
    assert_eq!(fixture.store.prune(namespace(Q), 3).await.unwrap().0, 3, "in batches");
    assert_eq!(prune().await, 1);
    assert_eq!(ids(&fixture.all(Q).await.into_iter().map(|found| found.job).collect::<Vec<_>>()), jobs[5..]);
    assert!(fixture.store.job(jobs[1].clone()).await.unwrap_err().is_not_found());
    let settings = QueueSettings { retention: Some(Span::from_millis(1_000)), ..QueueSettings::default() };
    crate::fixture::set_defaults(&*fixture.store, namespace(Q), settings).await.unwrap();
    fixture.act(Q, &jobs[5], CANCEL).await.unwrap();
    fixture.pass(1);
    assert_eq!(prune().await, 1, "its queue's retention");
}

/// Covers large batches, for which a store may track retention differently.
pub async fn batch_settled_jobs_keep_individual_retention(fixture: Fixture) {
    const DAY: i64 = 86_400;
    let name = Name::new("name", "short").unwrap();
    let retention = Some(Span::from_millis(DAY * 1_000));
    fixture.store.define(Definition { retention, ..Definition::new(name.clone()) }).await.unwrap();
    let prune = async |most| fixture.store.prune(namespace(Q), most).await.unwrap().0;
    for _ in 0..2 {
        fixture.add(Q, (0..119).map(|_| new_job()).collect()).await;
        fixture.add(Q, vec![spec! { name: Some(name.clone()), ..new_job() }]).await;
        let settle = |job: &Job| Settlement {
            id: job.identity.id.clone(),
            claimant: Claimant::fence(job.standing.fence),
            outcome: Outcome::Succeeded(None),
        };
        let settlements = fixture.claim(Q, "r", 200).await.iter().map(settle).collect();
        let answers = fixture.store.settle(Wave { namespace: namespace(Q), settlements }).await.unwrap();
        assert_eq!(answers.iter().filter(|answer| answer.is_ok()).count(), 120);
        fixture.pass(DAY);
        assert_eq!(prune(1_000).await, 1, "its definition's retention");
    }
    fixture.pass(28 * DAY);
    assert_eq!(prune(1_000).await, 119, "the first wave");
    fixture.pass(DAY);
    let mut rest = 0;
    while rest < 119 {
        rest += prune(50).await;
    }
    assert_eq!((rest, prune(1_000).await, fixture.all(Q).await.len()), (119, 0, 0));
}

/// Listings apply their filters and return each job once, newest first.
pub async fn pagination_returns_each_job_once(fixture: Fixture) {
    let jobs = fixture.add(Q, (0..7).map(|_| new_job()).collect()).await;
    fixture.add("queues/q", vec![new_job()]).await;
    fixture.pass(10);
    let marked = spec! { key: Some(label("INV-1042")), ..in_lane("L") };
    let marked = fixture.add(Q, vec![marked.clone(), marked]).await;
    let filter = JobFilter { namespace: Some(namespace(Q)), limit: 4, ..JobFilter::default() };
    let mut seen = Vec::new();
    let mut after_row = None;
    loop {
        let page = fixture.store.search(JobFilter { after_row, ..filter.clone() }.into()).await.unwrap();
        seen.extend(page.jobs.into_iter().map(|found| found.job.identity.id));
        after_row = page.next;
        if after_row.is_none() {
            break;
        }
    }
    let newest_first: Vec<_> = jobs.iter().chain(&marked).rev().cloned().collect();
    assert_eq!(seen, newest_first);
    let found = async |filter: JobFilter| {
        let page = fixture.store.search(JobFilter { limit: 100, ..filter }.into()).await.unwrap();
        page.jobs.into_iter().map(|found| found.job.identity.id).collect::<Vec<_>>()
    };
    let by_key = JobFilter { key: Some(label("INV-1042")), ..JobFilter::default() };
    assert_eq!(found(by_key).await.len(), 2);
    let by_lane = JobFilter { lane: Some(label("L")), status: Some("blocked".into()), ..JobFilter::default() };
    assert_eq!(found(by_lane).await, marked[1..]);
    let since = JobFilter { since: Some(Fixture::at(10)), ..JobFilter::default() };
    assert_eq!(found(since).await.len(), 2);
    fixture.act(Q, &jobs[0], CANCEL).await.unwrap();
    let failed = JobFilter { status: Some("system-exception".into()), ..JobFilter::default() };
    assert_eq!(found(failed).await, jobs[..1]);
    let pending = JobFilter { status: Some("pending".into()), ..JobFilter::default() };
    assert_eq!(found(pending).await.len(), 8);
    let wrong = JobFilter { status: Some("broken".into()), ..JobFilter::default() };
    assert!(fixture.store.search(wrong.into()).await.unwrap_err().is_invalid());
}
