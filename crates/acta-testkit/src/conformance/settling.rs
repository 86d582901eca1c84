//! Settling: outcomes, batches, retries, waits and history.

use acta_core::interface::{
    Action, Claim, ClaimOptions, ClaimOutcome, Claimant, Contact, Failure, JobUpdate, Outcome, QueueFilter, Restart,
    Settlement, Wave,
};
use acta_core::model::{EventKind, FailureKind, Tally};
use acta_core::{Backoff, Job, Name, Span, State, StoreExt as _};

use crate::fixture::{Fixture, ids, in_lane, json, label, namespace, new_job, reference};
use crate::spec;

const Q: &str = "transactions/q";

fn fail(kind: FailureKind) -> Outcome {
    Outcome::Failed(Failure::new(kind, "boom"))
}

fn by_fence(job: &Job, outcome: Outcome) -> Settlement {
    Settlement { id: job.identity.id.clone(), claimant: Claimant::fence(job.standing.fence), outcome }
}

fn signal(name: &str) -> Name {
    Name::new("signal", name).unwrap()
}

/// The second of two conflicting settles is refused, and the job is counted once.
pub async fn job_finishes_only_once(fixture: Fixture) {
    let id = fixture.add_one(Q, new_job()).await;
    let job = fixture.claim_one(Q, "r").await;
    let wave = vec![
        by_fence(&job, Outcome::Succeeded(Some(json("1")))),
        by_fence(&job, Outcome::Failed(Failure::new(FailureKind::Business, "no"))),
    ];
    let results = fixture.store.settle(Wave { namespace: namespace(Q), settlements: wave }).await.unwrap();
    assert!(results[0].is_ok());
    assert!(results[1].as_ref().unwrap_err().is_refused());
    let item = fixture.item(&id).await;
    assert_eq!((item.status, item.output, item.exception), ("successful", Some(json("1")), None));
    assert_eq!(fixture.store.queues(QueueFilter::default()).await.unwrap().queues[0].1.values().sum::<u64>(), 1);
}

/// Empty settle and enqueue batches succeed without effect.
pub async fn empty_batches_succeed(fixture: Fixture) {
    assert_eq!(fixture.try_add(Q, Vec::new()).await, Ok(Vec::new()));
    let wave = Wave { namespace: namespace(Q), settlements: Vec::new() };
    assert_eq!(fixture.store.settle(wave).await, Ok(Vec::new()));
}

/// The item shows the failure exactly as reported.
pub async fn failures_keep_kind_message_and_code(fixture: Fixture) {
    let id = fixture.add_one(Q, new_job()).await;
    let job = fixture.claim_one(Q, "r").await;
    let failure = Failure {
        code: Some("E42".into()),
        details: Some(json("{\"row\": 3}")),
        ..Failure::new(FailureKind::Business, "o'brien \"\u{1b}[31m\" \u{0}")
    };
    fixture.settle(Q, &job, Outcome::Failed(failure)).await.unwrap();
    let item = fixture.item(&id).await;
    assert_eq!(item.status, "business-exception");
    let exception = item.exception.unwrap();
    assert_eq!(exception.message, "o'brien \"\u{1b}[31m\" \u{0}");
    assert_eq!((exception.code.as_deref(), exception.details), (Some("E42"), Some(json("{\"row\": 3}"))));
}

/// A response can be lost, so repeating a settle returns the original result. A different outcome is refused.
pub async fn settle_is_idempotent(fixture: Fixture) {
    let outcomes = [
        Outcome::Succeeded(None),
        Outcome::Succeeded(Some(json("[1]"))),
        fail(FailureKind::System),
        fail(FailureKind::Business),
        Outcome::Snooze(Fixture::at(1_000)),
        Outcome::Release,
        Outcome::Wait { until: Some(Fixture::at(1_000)), signal: None },
        Outcome::Wait { until: Some(Fixture::at(1_000)), signal: Some(signal("go")) },
        Outcome::Cancelled,
    ];
    for (index, outcome) in outcomes.iter().enumerate() {
        let path = format!("transactions/q{index}");
        let id = fixture.add_one(&path, new_job()).await;
        let job = fixture.claim_one(&path, "r").await;
        let first = fixture.settle(&path, &job, outcome.clone()).await.unwrap();
        let before = fixture.found(&id).await;
        fixture.pass(1);
        assert_eq!(fixture.settle(&path, &job, outcome.clone()).await, Ok(first), "{outcome:?}");
        let other = Outcome::Succeeded(Some(json("\"other\"")));
        let refusal = fixture.settle(&path, &job, other).await.unwrap_err();
        assert!(refusal.is_refused(), "{outcome:?}: {refusal}");
        assert_eq!(fixture.found(&id).await, before, "{outcome:?}");
        if first.state == State::Ready {
            let next = fixture.claim_one(&path, "s").await;
            assert_eq!(fixture.settle(&path, &job, outcome.clone()).await, Ok(first), "{outcome:?}");
            assert!(fixture.settle(&path, &job, Outcome::Succeeded(None)).await.unwrap_err().is_lease_lost());
            assert_eq!(fixture.found(&id).await.job.standing, next.standing, "{outcome:?}");
            fixture.done(&path, &next).await;
        }
    }
}

/// Valid settlements in a batch are applied, and each invalid one gets its own error.
pub async fn batch_settlements_are_fenced_individually(fixture: Fixture) {
    let jobs = fixture.add(Q, vec![new_job(), new_job(), new_job()]).await;
    let claimed = fixture.claim(Q, "r", 2).await;
    let mut zombie = by_fence(&claimed[1], Outcome::Succeeded(None));
    zombie.claimant = Claimant::fence(7);
    let unknown =
        Settlement { id: acta_core::JobId::new("nobody").unwrap(), ..by_fence(&claimed[0], Outcome::Release) };
    let unclaimed = Settlement { id: jobs[2].clone(), ..by_fence(&claimed[0], Outcome::Release) };
    let wave = vec![zombie, unknown, by_fence(&claimed[0], Outcome::Succeeded(None)), unclaimed];
    let results = fixture.store.settle(Wave { namespace: namespace(Q), settlements: wave }).await.unwrap();
    assert!(results[0].as_ref().unwrap_err().is_lease_lost());
    assert!(results[1].as_ref().unwrap_err().is_not_found());
    assert_eq!(results[2].as_ref().map(|result| result.state), Ok(State::Succeeded));
    assert!(results[3].as_ref().unwrap_err().is_refused());
    assert_eq!(fixture.state(&jobs[0]).await, State::Succeeded);
    assert_eq!(fixture.state(&jobs[1]).await, State::Claimed);
    assert_eq!(fixture.state(&jobs[2]).await, State::Ready);
}

/// The default back-off doubles from 1 s with ±10% jitter. `retry_after` sets a minimum delay instead, and
/// `Backoff::None` retries immediately.
pub async fn a_failure_is_retried_after_the_back_off_while_attempts_remain(fixture: Fixture) {
    let id = fixture.add_one(Q, new_job()).await;
    for (attempt, base) in [(1, 1_000), (2, 2_000)] {
        let job = fixture.claim_one(Q, "r").await;
        assert_eq!((job.standing.attempts, job.standing.max_attempts), (attempt, 3));
        let now = acta_core::Clock::now(fixture.clock.as_ref());
        let result = fixture.settle(Q, &job, fail(FailureKind::System)).await.unwrap();
        let delay = result.run_at.unwrap().since_ms(now);
        assert!((base * 9 / 10..=base * 11 / 10).contains(&delay), "{delay}");
        assert_eq!(fixture.item(&id).await.run_at, result.run_at);
        fixture.pass(3);
    }
    let job = fixture.claim_one(Q, "r").await;
    assert_eq!(fixture.settle(Q, &job, fail(FailureKind::System)).await.unwrap().state, State::Failed);
    let item = fixture.item(&id).await;
    assert_eq!((item.status, item.attempts, item.claimed_by), ("system-exception", 3, Some(label("r"))));

    let at_once = spec! { backoff: Some(Backoff::None), ..new_job() };
    fixture.add_one(Q, at_once).await;
    let job = fixture.claim_one(Q, "r").await;
    assert_eq!(fixture.settle(Q, &job, fail(FailureKind::System)).await.unwrap().state, State::Ready);
    let job = fixture.claim_one(Q, "r").await;
    let failure = Failure { retry_after: Some(Span::from_millis(60_000)), ..Failure::new(FailureKind::System, "busy") };
    let now = acta_core::Clock::now(fixture.clock.as_ref());
    let result = fixture.settle(Q, &job, Outcome::Failed(failure)).await.unwrap();
    assert!((60_000..=66_000).contains(&result.run_at.unwrap().since_ms(now)));

    fixture.add_one(Q, spec! { retryable: Some(false), ..new_job() }).await;
    let job = fixture.claim_one(Q, "r").await;
    assert_eq!(fixture.settle(Q, &job, fail(FailureKind::System)).await.unwrap().state, State::Failed);
}

/// A business failure is final in transaction queues and plain namespaces. A job queue retries it.
pub async fn business_failure_is_final_except_in_job_queues(fixture: Fixture) {
    for (path, state, status) in [
        ("transactions/q", State::Failed, "business-exception"),
        ("plain", State::Failed, "failed"),
        ("queues/q", State::Scheduled, "queued"),
    ] {
        let id = fixture.add_one(path, spec! { max_attempts: Some(5), ..new_job() }).await;
        let job = fixture.claim_one(path, "r").await;
        assert_eq!(fixture.settle(path, &job, fail(FailureKind::Business)).await.unwrap().state, state, "{path}");
        assert_eq!(fixture.item(&id).await.status, status, "{path}");
    }
}

/// Waits, snoozes and releases do not count as attempts, but every claim increments the fencing token.
pub async fn wait_snooze_and_release_refund_the_attempt(fixture: Fixture) {
    let id = fixture.add_one(Q, new_job()).await;
    let outcomes = [
        Outcome::Snooze(Fixture::at(0)),
        Outcome::Release,
        Outcome::Wait { until: Some(Fixture::at(0)), signal: None },
    ];
    for (index, outcome) in outcomes.into_iter().enumerate() {
        let job = fixture.claim_one(Q, "r").await;
        assert_eq!((job.standing.attempts, job.standing.fence), (1, index as u64 + 1));
        fixture.settle(Q, &job, outcome).await.unwrap();
        assert_eq!(fixture.item(&id).await.attempts, 0);
    }
}

/// A waiting job has no lease. A signal or the deadline makes it ready, and a step records which occurred.
pub async fn wait_ends_on_signal_or_deadline(fixture: Fixture) {
    let id = fixture.add_one(Q, new_job()).await;
    let wait = |until| Outcome::Wait { until, signal: Some(signal("go")) };
    let job = fixture.claim_one(Q, "r").await;
    assert_eq!(fixture.settle(Q, &job, wait(None)).await.unwrap().state, State::Waiting);
    let item = fixture.item(&id).await;
    assert_eq!((item.status, item.state, item.lease_expires_at), ("pending", Some(State::Waiting), None));
    assert_eq!(item.wait.unwrap().signal, signal("go"));
    fixture.act(Q, &id, Action::Signal { name: signal("other"), payload: json("0") }).await.unwrap();
    assert_eq!(fixture.state(&id).await, State::Waiting);
    fixture.act(Q, &id, Action::Signal { name: signal("go"), payload: json("{\"ok\": true}") }).await.unwrap();
    assert_eq!(fixture.state(&id).await, State::Ready);

    let job = fixture.claim_one(Q, "r").await;
    fixture.settle(Q, &job, wait(Some(Fixture::at(10)))).await.unwrap();
    fixture.pass(9);
    assert!(fixture.claim(Q, "r", 1).await.is_empty());
    fixture.pass(1);
    let job = fixture.claim_one(Q, "r").await;
    let steps = fixture.store.steps(id.clone()).await.unwrap();
    assert_eq!(steps[0], ("wait:1".into(), json(r#"{"signal":"go","payload":{"ok": true}}"#)));
    assert_eq!(steps[1], ("wait:2".into(), json(r#"{"signal":"go","timedOut":true}"#)));

    // After the deadline, a signal still counts if it arrives before the next claim.
    fixture.settle(Q, &job, wait(Some(Fixture::at(20)))).await.unwrap();
    fixture.pass(60);
    fixture.act(Q, &id, Action::Signal { name: signal("go"), payload: json("3") }).await.unwrap();
    let steps = fixture.store.steps(id.clone()).await.unwrap();
    assert_eq!(steps[2].1, json(r#"{"signal":"go","payload":3}"#));
    assert_eq!(fixture.claim_one(Q, "r").await.identity.id, id);
}

/// Signals sent before the wait are buffered and consumed once each, oldest first.
pub async fn early_signals_are_buffered(fixture: Fixture) {
    let id = fixture.add_one(Q, new_job()).await;
    for payload in ["1", "2"] {
        fixture.act(Q, &id, Action::Signal { name: signal("go"), payload: json(payload) }).await.unwrap();
    }
    let wait = Outcome::Wait { until: None, signal: Some(signal("go")) };
    for expected in [State::Ready, State::Ready, State::Waiting] {
        let job = fixture.claim_one(Q, "r").await;
        assert_eq!(fixture.settle(Q, &job, wait.clone()).await.unwrap().state, expected);
    }
    let steps = fixture.store.steps(id.clone()).await.unwrap();
    let values: Vec<&str> = steps.iter().map(|(_, value)| value.as_str()).collect();
    assert_eq!(values, [r#"{"signal":"go","payload":1}"#, r#"{"signal":"go","payload":2}"#]);
    fixture.act(Q, &id, Action::Cancel { force: false }).await.unwrap();
    let refusal = fixture.act(Q, &id, Action::Signal { name: signal("go"), payload: json("3") }).await;
    assert!(refusal.unwrap_err().is_refused());
}

/// A wait that could never end is rejected, and the job stays claimed.
pub async fn wait_requires_a_signal_or_deadline(fixture: Fixture) {
    let id = fixture.add_one(Q, new_job()).await;
    let job = fixture.claim_one(Q, "r").await;
    let refusal = fixture.settle(Q, &job, Outcome::Wait { until: None, signal: None }).await.unwrap_err();
    assert!(refusal.is_invalid());
    assert_eq!(fixture.state(&id).await, State::Claimed);
}

/// An exchange can claim the jobs that its own settlements unblock.
pub async fn exchange_settles_and_claims_in_one_commit(fixture: Fixture) {
    let jobs = fixture.add(Q, vec![in_lane("L"), in_lane("L"), new_job()]).await;
    let head = fixture.claim_one(Q, "r").await;
    let wave = Wave { namespace: namespace(Q), settlements: vec![by_fence(&head, Outcome::Succeeded(None))] };
    let claim = Claim { count: 5, ..Claim::one(namespace(Q), label("r")) };
    let (results, claimed) = fixture.store.exchange(Some(wave), claim, ClaimOptions::default()).await.unwrap();
    assert_eq!(results[0].as_ref().map(|result| result.state), Ok(State::Succeeded));
    let ClaimOutcome::Claimed(claimed) = claimed.outcome else { panic!("{claimed:?}") };
    assert_eq!(ids(&claimed), jobs[1..]);
    let nowhere = || Claim { why: true, ..Claim::one(namespace("transactions/none"), label("r")) };
    let wave = Wave { namespace: namespace("transactions/none"), settlements: Vec::new() };
    let (results, claimed) = fixture.store.exchange(Some(wave), nowhere(), ClaimOptions::default()).await.unwrap();
    assert!(results.is_empty());
    assert_eq!(claimed, fixture.store.claim(nowhere()).await.unwrap(), "should match a claim on a missing queue");
    let other = Wave { namespace: namespace("queues/q"), settlements: Vec::new() };
    let claim = Claim::one(namespace(Q), label("r"));
    assert!(fixture.store.exchange(Some(other), claim, ClaimOptions::default()).await.unwrap_err().is_invalid());
}

/// Completes `done` and claims up to `count` jobs in one exchange.
async fn settle_and_claim(fixture: &Fixture, path: &str, done: &[Job], count: usize) -> Vec<Job> {
    let settlements = done.iter().map(|job| by_fence(job, Outcome::Succeeded(None))).collect();
    let claim = Claim { count, ..Claim::one(namespace(path), label("r")) };
    let (results, claimed) = fixture
        .store
        .exchange(Some(Wave { namespace: namespace(path), settlements }), claim, ClaimOptions::default())
        .await
        .unwrap();
    assert!(results.iter().all(Result::is_ok), "{results:?}");
    match claimed.outcome {
        ClaimOutcome::Claimed(jobs) => jobs,
        _ => Vec::new(),
    }
}

/// Jobs unblocked by an exchange follow the usual claim rules for priority, count and pauses.
pub async fn exchange_claims_promoted_jobs_in_order(fixture: Fixture) {
    let path = "plain";
    let of = |lane: &str, priority| spec! { priority: Some(priority), ..in_lane(lane) };
    let heads = fixture.add(path, vec![of("A", 50), of("B", 50), of("C", 50), of("D", 50)]).await;
    let next = fixture.add(path, vec![of("A", 10), of("B", 60), in_lane("C"), in_lane("D"), in_lane("D")]).await;
    let alone = fixture.add_one(path, spec! { priority: Some(90), run_at: Some(Fixture::at(1)), ..new_job() }).await;
    let running = fixture.claim(path, "r", 10).await;
    assert_eq!(ids(&running), heads);
    fixture.pass(1);
    fixture.store.recover(namespace(path), Contact::unbroken()).await.unwrap();

    // With more claimable jobs than requested, the rest stay ready.
    let claimed = settle_and_claim(&fixture, path, &running[..2], 2).await;
    assert_eq!(ids(&claimed), [alone, next[1].clone()]);
    assert_eq!((fixture.state(&next[0]).await, fixture.state(&next[2]).await), (State::Ready, State::Blocked));
    assert_eq!(ids(&fixture.claim(path, "r", 10).await), next[..1]);

    // Even with spare capacity, paused and blocked jobs are not claimed.
    fixture.act(path, &next[2], Action::Pause).await.unwrap();
    let claimed = settle_and_claim(&fixture, path, &running[2..], 5).await;
    assert_eq!(ids(&claimed), next[3..4]);
    let job_state = &claimed[0].standing;
    assert_eq!((job_state.state, job_state.attempts, job_state.fence), (State::Claimed, 1, 1));
    assert_eq!((fixture.state(&next[2]).await, fixture.state(&next[4]).await), (State::Ready, State::Blocked));
    let seen = fixture.store.queues(QueueFilter::default()).await.unwrap();
    let counted = |state| seen.queues[0].1.get(&Tally(state, false)).copied().unwrap_or_default();
    assert_eq!((counted(State::Blocked), counted(State::Ready), counted(State::Claimed)), (1, 1, 4));
}

/// Settling a job that was never claimed is a state error, not a lost lease.
pub async fn settling_an_unclaimed_job_is_refused(fixture: Fixture) {
    let id = fixture.add_one(Q, new_job()).await;
    for claimant in [Claimant::fence(0), Claimant::fence(1), Claimant::robot(label("r"))] {
        let refusal = fixture.settle_as(Q, &id, claimant, Outcome::Succeeded(None)).await.unwrap_err();
        assert!(refusal.is_refused(), "{refusal}");
    }
    let nobody = Claimant { fence: None, robot: None };
    assert!(fixture.settle_as(Q, &id, nobody, Outcome::Succeeded(None)).await.unwrap_err().is_invalid());
}

/// Without a fencing token, the robot name must match the claim. If both are given, both must match.
pub async fn settle_accepts_a_robot_name_without_a_fence(fixture: Fixture) {
    let id = fixture.add_one(Q, new_job()).await;
    let job = fixture.claim_one(Q, "right").await;
    let wrong = Claimant::robot(label("wrong"));
    assert!(fixture.settle_as(Q, &id, wrong, Outcome::Succeeded(None)).await.unwrap_err().is_lease_lost());
    let both = Claimant { fence: Some(job.standing.fence), robot: Some(label("wrong")) };
    assert!(fixture.settle_as(Q, &id, both, Outcome::Succeeded(None)).await.unwrap_err().is_lease_lost());
    let right = Claimant::robot(label("right"));
    let result = fixture.settle_as(Q, &id, right, Outcome::Succeeded(None)).await.unwrap();
    assert_eq!(result.state, State::Succeeded);
}

/// A step keeps its first result, reserved names are rejected, and a restart clears all steps.
pub async fn step_keeps_its_first_result(fixture: Fixture) {
    let id = fixture.add_one(Q, new_job()).await;
    let job = fixture.claim_one(Q, "r").await;
    for value in ["1", "2"] {
        fixture.report(Q, &job, JobUpdate::Step { name: "charge".into(), value: json(value) }).await.unwrap();
    }
    assert_eq!(fixture.store.steps(id.clone()).await, Ok(vec![("charge".into(), json("1"))]));
    for name in ["", "wait:1", &"x".repeat(257)] {
        let refusal = fixture.report(Q, &job, JobUpdate::Step { name: name.into(), value: json("1") }).await;
        assert!(refusal.unwrap_err().is_invalid(), "{name}");
    }
    fixture.settle(Q, &job, Outcome::Cancelled).await.unwrap();
    fixture.restart(Q, &id, Restart::default().keeping_steps(false)).await.unwrap();
    assert_eq!(fixture.store.steps(id).await, Ok(Vec::new()));
}

/// A started job has the status `processing` in a transaction queue, and `claimed` plus a state in a job queue.
pub async fn start_makes_a_job_running(fixture: Fixture) {
    for (path, status, state) in
        [(Q, "processing", None), ("queues/q", "claimed", Some(State::Running)), ("plain", "running", None)]
    {
        let id = fixture.add_one(path, new_job()).await;
        let job = fixture.claim_one(path, "r").await;
        fixture.pass(1);
        fixture.report(path, &job, JobUpdate::Started).await.unwrap();
        let started = fixture.item(&id).await.started_at;
        fixture.pass(1);
        fixture.report(path, &job, JobUpdate::Started).await.unwrap();
        fixture.report(path, &job, JobUpdate::Progress("half".into())).await.unwrap();
        let item = fixture.item(&id).await;
        assert_eq!((item.status, item.state, item.progress.as_deref()), (status, state, Some("half")), "{path}");
        assert_eq!(item.started_at, started, "a second start should keep the start time");
        let long = fixture.report(path, &job, JobUpdate::Progress("x".repeat(4_097))).await;
        assert!(long.unwrap_err().is_invalid());
        fixture.done(path, &job).await;
    }
}

/// The job's row already records a first-attempt success.
pub async fn a_success_at_the_first_attempt_leaves_no_history(fixture: Fixture) {
    let id = fixture.add_one(Q, new_job()).await;
    let job = fixture.claim_one(Q, "r").await;
    fixture.report(Q, &job, JobUpdate::Started).await.unwrap();
    fixture.heartbeat(Q, &job, 60).await.unwrap();
    fixture.done(Q, &job).await;
    assert_eq!(fixture.store.history(id).await, Ok(Vec::new()));
}

/// The history records failures, lost leases and operator actions, with fencing token, actor and reason.
pub async fn history_records_failures_and_lost_leases(fixture: Fixture) {
    let id = fixture.add_one(Q, spec! { backoff: Some(Backoff::None), ..new_job() }).await;
    let job = fixture.claim_one(Q, "one").await;
    fixture.settle(Q, &job, fail(FailureKind::System)).await.unwrap();
    fixture.claim_for(Q, "two", 1).await;
    fixture.pass(2);
    let job = fixture.claim_one(Q, "three").await;
    fixture.act(Q, &id, Action::Pause).await.unwrap();
    fixture.settle(Q, &job, fail(FailureKind::Business)).await.unwrap();
    let history = fixture.store.history(id).await.unwrap();
    let actual: Vec<(EventKind, Option<u64>, Option<&str>)> = history
        .iter()
        .map(|entry| (entry.event, entry.fence, entry.actor.as_ref().map(acta_core::Label::as_str)))
        .collect();
    let expected = [
        (EventKind::Retried, Some(1), Some("one")),
        (EventKind::LeaseLost, Some(2), Some("two")),
        (EventKind::Paused, Some(3), Some("operator")),
        (EventKind::Failed, Some(3), Some("three")),
    ];
    assert_eq!(actual, expected);
    assert!(history[0].exception.as_ref().unwrap().as_str().contains("boom"));
    assert_eq!(history[2].reason.as_deref(), Some("test"));
}

/// The model test compares ids and retry times, so every provider must draw the same random values.
pub async fn a_refused_exchange_draws_no_random_value(fixture: Fixture) {
    let name = |text| Name::new("name", text).unwrap();
    let start = async |fixture: &Fixture| {
        fixture.add_one(Q, spec! { name: Some(name("report")), max_attempts: Some(2), ..new_job() }).await;
        fixture.claim_one(Q, "r").await
    };
    let untouched = Fixture::open(reference);
    let (job, _) = (start(&fixture).await, start(&untouched).await);
    let wave = Wave { namespace: namespace(Q), settlements: vec![by_fence(&job, fail(FailureKind::System))] };
    let claim = Claim { names: Some(vec![name("Report")]), ..Claim::one(namespace(Q), label("r")) };
    fixture.store.exchange(Some(wave), claim, ClaimOptions::default()).await.unwrap_err();
    assert_eq!(fixture.add_one(Q, new_job()).await, untouched.add_one(Q, new_job()).await);
}
