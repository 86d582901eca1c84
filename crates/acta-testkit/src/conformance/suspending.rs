//! The breaker, and jobs that run apart.

use acta_core::interface::{Claim, EmptyReason, Failure, Hold, Outcome, Record, RecordKind};
use acta_core::model::gate::Gate;
use acta_core::model::{CauseCode, FailureKind, JobSpec, Suspension};
use acta_core::{Job, JobId, Name, Span, State, StoreExt as _};

use crate::fixture::{Fixture, ids, in_lane, label, namespace, new_job};
use crate::invariants::violations;
use crate::spec;

const BREAKER: &str = r#"{"breaker": 5, "maxAttempts": 1}"#;

fn failure(kind: FailureKind) -> Outcome {
    Outcome::Failed(Failure::new(kind, "the \"ERP\" is\0away"))
}

fn named(name: &str) -> JobSpec {
    spec! { name: Some(Name::trusted(name)), ..new_job() }
}

/// Claims a job, if the robot gets one, and lets it succeed if `works` says so.
async fn work(fixture: &Fixture, robot: &str, works: impl Fn(&Job) -> bool) -> Option<JobId> {
    fixture.clock.advance_ms(1);
    let job = fixture.claim("q", robot, 1).await.pop()?;
    let outcome = if works(&job) { Outcome::Succeeded(None) } else { failure(FailureKind::System) };
    fixture.settle("q", &job, outcome).await.unwrap();
    Some(job.identity.id)
}

/// Works until the robot gets nothing, and returns how many jobs it got.
async fn work_off(fixture: &Fixture, robot: &str, works: impl Fn(&Job) -> bool + Copy) -> usize {
    let mut count = 0;
    while work(fixture, robot, works).await.is_some() {
        count += 1;
    }
    count
}

/// The numbers of the jobs that have succeeded and that have failed.
async fn ends(fixture: &Fixture) -> [usize; 2] {
    assert_eq!(violations(fixture.store.as_ref()).await, Ok(Vec::new()));
    let all = fixture.all("q").await;
    [State::Succeeded, State::Failed].map(|state| all.iter().filter(|found| found.job.standing.state == state).count())
}

async fn suspensions(fixture: &Fixture) -> Vec<Suspension> {
    let record = fixture.store.records(RecordKind::Gate.name().into(), None).await.unwrap().pop();
    let gate: Gate = record.map_or_default(|record| record.decode().unwrap());
    gate.suspensions(true, Fixture::at(fixture.clock_at()))
}

async fn subjects(fixture: &Fixture) -> Vec<String> {
    suspensions(fixture).await.iter().map(Suspension::subject).collect()
}

/// The robot's trials come at doubling intervals, and fail no job.
pub async fn a_broken_robot_is_suspended_while_the_others_work(fixture: Fixture) {
    fixture.configure("q", BREAKER).await;
    fixture.add("q", vec![new_job(); 30]).await;
    assert_eq!(work_off(&fixture, "r", |_| false).await, 5);
    assert_eq!((ends(&fixture).await, subjects(&fixture).await), ([0, 4], vec!["robot r".into()]));
    let empty = fixture.why("q").await;
    assert_eq!((empty.why, empty.next_at.map(|at| at.since_ms(empty.at))), (EmptyReason::Held, Some(999)));
    let mut trials = Vec::new();
    for second in 1..=16 {
        fixture.pass(1);
        assert!(work(&fixture, "healthy", |_| true).await.is_some());
        trials.extend(work(&fixture, "r", |_| false).await.map(|_| second));
    }
    assert_eq!((trials, ends(&fixture).await), (vec![1, 3, 7, 15], [16, 4]));
    fixture.pass(16);
    assert_eq!((work_off(&fixture, "r", |_| true).await, subjects(&fixture).await), (10, Vec::new()));
}

/// The jobs that are in flight when the breaker trips, and the trials, keep their attempts.
pub async fn an_outage_suspends_the_name_and_costs_four_jobs(fixture: Fixture) {
    fixture.configure("q", BREAKER).await;
    let added = fixture.add("q", vec![named("book"); 30]).await;
    let (earlier, in_flight) = (fixture.claim_one("q", "a").await, fixture.claim("q", "a", 8).await);
    assert_eq!(work_off(&fixture, "b", |_| false).await, 5);
    // This job was claimed before the outage, so its success proves nothing.
    fixture.done("q", &earlier).await;
    for job in &in_flight {
        assert_eq!(fixture.settle("q", job, failure(FailureKind::System)).await.unwrap().state, State::Ready);
    }
    let suspended = suspensions(&fixture).await;
    assert_eq!(
        suspended.iter().map(ToString::to_string).collect::<Vec<_>>(),
        [
            "job name book is suspended until a trial job succeeds; the latest failure was \"the \\\"ERP\\\" is\u{fffd}away\""
        ]
    );
    let diagnosis = fixture.store.diagnose(added[29].clone()).await.unwrap();
    assert_eq!((diagnosis.reason, diagnosis.until), (CauseCode::Suspended, suspended[0].trial_at));

    let mut tried = Vec::new();
    for _ in 0..40 {
        fixture.pass(5);
        for robot in ["a", "b", "new"] {
            tried.extend(work(&fixture, robot, |_| false).await);
        }
    }
    let spread = [29, 19, 25, 15, 22, 28, 17, 24].map(|index| added[index].clone());
    assert_eq!((&tried[..], ends(&fixture).await), (&spread[..], [1, 4]), "each trial takes a job that has not failed");
    fixture.pass(120);
    let trial = fixture.claim("q", "a", 10).await;
    assert_eq!((trial.len(), fixture.claim("q", "b", 10).await.len()), (1, 0));
    fixture.done("q", &trial[0]).await;
    assert_eq!(work_off(&fixture, "b", |_| true).await, 24, "the jobs of the trials come back");
    fixture.pass(3_600);
    fixture.claim("q", "b", 1).await;
    assert!(fixture.store.records(RecordKind::Gate.name().into(), None).await.unwrap().is_empty());
}

/// This also holds for a robot that claims any name, and for jobs without a name.
pub async fn other_names_run_while_one_is_suspended(fixture: Fixture) {
    fixture.configure("q", BREAKER).await;
    fixture.add("q", [vec![named("book"); 10], vec![named("mail"); 3], vec![new_job(); 3]].concat()).await;
    work_off(&fixture, "r", |job| job.identity.name != Some(Name::trusted("book"))).await;
    assert_eq!((ends(&fixture).await, subjects(&fixture).await), ([6, 4], vec!["robot r (for book jobs)".into()]));
    let claim = |name| Claim { names: Some(vec![Name::trusted(name)]), ..Claim::one(namespace("q"), label("r")) };
    fixture.add_one("q", named("mail")).await;
    assert_eq!((fixture.claim_with(claim("book")).await.len(), fixture.claim_with(claim("mail")).await.len()), (0, 1));
}

/// With a concurrency limit of one, a claim sees only the first job.
pub async fn bad_jobs_do_not_keep_a_queue_suspended(fixture: Fixture) {
    fixture.configure("q", r#"{"breaker": 5, "maxAttempts": 1, "limits": [{"name": "l", "concurrency": 1}]}"#).await;
    let bad = fixture.add("q", vec![new_job(); 8]).await;
    fixture.add("q", vec![new_job(); 5]).await;
    for _ in 0..7 {
        work_off(&fixture, "r", |job| !bad.contains(&job.identity.id)).await;
        fixture.pass(60);
    }
    assert_eq!(ends(&fixture).await, [5, 8]);
}

/// The trials use the jobs behind the block.
pub async fn a_block_of_bad_jobs_is_tried_only_once(fixture: Fixture) {
    fixture.configure("q", BREAKER).await;
    let bad = fixture.add("q", vec![new_job(); 14]).await;
    fixture.add("q", vec![new_job(); 12]).await;
    for _ in 0..12 {
        work_off(&fixture, "r", |job| !bad.contains(&job.identity.id)).await;
        fixture.pass(60);
    }
    assert_eq!(ends(&fixture).await, [12, 14]);
}

/// When the retries run, no healthy job is left to end a suspension.
pub async fn the_retries_of_scattered_bad_jobs_suspend_nothing(fixture: Fixture) {
    fixture.configure("q", r#"{"breaker": 5, "maxAttempts": 3, "backoff": {"initial": "1m", "max": "1m"}}"#).await;
    let bad: Vec<_> = fixture.add("q", vec![new_job(); 24]).await.into_iter().step_by(3).collect();
    for expected in [24, 8, 8] {
        assert_eq!(work_off(&fixture, "r", |job| !bad.contains(&job.identity.id)).await, expected);
        fixture.pass(120);
    }
    assert_eq!((ends(&fixture).await, subjects(&fixture).await), ([16, 8], Vec::new()));
}

/// No success has shown that the jobs are at fault.
pub async fn retries_count_when_the_breaker_is_turned_on_during_an_outage(fixture: Fixture) {
    fixture.configure("q", r#"{"maxAttempts": 2, "backoff": "none"}"#).await;
    fixture.add("q", vec![new_job(); 9]).await;
    for job in fixture.claim("q", "r", 9).await {
        fixture.settle("q", &job, failure(FailureKind::System)).await.unwrap();
    }
    fixture.configure("q", BREAKER).await;
    assert_eq!((work_off(&fixture, "r", |_| false).await, ends(&fixture).await), (5, [0, 4]));
}

/// The broken robots always ask first, and stay suspended when the suspension of the job name ends.
pub async fn robots_that_stay_broken_do_not_keep_a_healthy_one_out(fixture: Fixture) {
    fixture.configure("q", BREAKER).await;
    fixture.add("q", vec![new_job(); 40]).await;
    work_off(&fixture, "broken", |_| false).await;
    work_off(&fixture, "healthy", |_| false).await;
    for _ in 0..3 {
        fixture.pass(1);
        work(&fixture, "broken", |_| false).await;
        work(&fixture, "healthy", |_| true).await;
    }
    assert_eq!(ends(&fixture).await, [1, 4]);
    work_off(&fixture, "broken", |_| false).await;
    for _ in 0..5 {
        work(&fixture, "second", |_| false).await;
        work(&fixture, "healthy", |_| true).await;
    }
    let before = ends(&fixture).await;
    for _ in 0..6 {
        fixture.pass(60);
        for robot in ["broken", "second"] {
            assert_eq!(work_off(&fixture, robot, |_| false).await, 1);
        }
    }
    assert_eq!(subjects(&fixture).await, ["robot broken", "robot second"]);
    assert_eq!(ends(&fixture).await, before);
}

/// Otherwise the job would hold its lane for ever.
pub async fn the_only_job_to_try_fails_in_the_end(fixture: Fixture) {
    fixture.configure("q", BREAKER).await;
    let bad = fixture.add("q", vec![in_lane("l"); 5]).await;
    fixture.add("q", vec![in_lane("l"); 2]).await;
    for minute in 0..12 {
        work_off(&fixture, "r", |job| !bad.contains(&job.identity.id)).await;
        assert_eq!(fixture.state(&bad[4]).await == State::Failed, minute >= 10, "{minute}");
        fixture.pass(60);
    }
    assert_eq!(ends(&fixture).await, [2, 5]);
}

/// PostgreSQL runs a claim with a trace or an expected id in several statements.
pub async fn every_kind_of_claim_takes_the_same_trial(fixture: Fixture) {
    fixture.configure("q", BREAKER).await;
    let added = fixture.add("q", vec![new_job(); 10]).await;
    work_off(&fixture, "r", |_| false).await;
    fixture.pass(1);
    let plain = Claim::one(namespace("q"), label("r"));
    let expecting = |index: usize| Claim { expect: Some(added[index].clone()), ..plain.clone() };
    for claim in [expecting(9), Claim { trace: true, ..plain.clone() }, plain.clone()] {
        fixture.store.claim(expecting(4)).await.unwrap();
        let trial = fixture.claim_with(claim).await;
        assert_eq!(ids(&trial), added[9..]);
        fixture.settle("q", &trial[0], Outcome::Release).await.unwrap();
    }
}

/// Twenty adjacent bad jobs delay a drain by only seconds.
pub async fn adjacent_bad_jobs_hardly_delay_the_others(fixture: Fixture) {
    fixture.configure("q", BREAKER).await;
    let added = fixture.add("q", vec![new_job(); 40]).await;
    for _ in 0..5 {
        work_off(&fixture, "r", |job| !added[5..25].contains(&job.identity.id)).await;
        fixture.pass(1);
    }
    assert_eq!(ends(&fixture).await, [20, 20]);
}

/// Each job gets ten failures that use no attempt.
pub async fn bad_jobs_that_take_turns_as_trials_fail_in_the_end(fixture: Fixture) {
    fixture.configure("q", BREAKER).await;
    fixture.add("q", vec![new_job(); 6]).await;
    let mut runs = 0;
    for _ in 0..23 {
        runs += work_off(&fixture, "r", |_| false).await;
        fixture.pass(60);
    }
    assert_eq!((runs, ends(&fixture).await), (26, [0, 6]));
}

/// The name of the new process differs only after its `~`.
pub async fn a_suspension_outlasts_a_restart_of_its_robot(fixture: Fixture) {
    fixture.configure("q", BREAKER).await;
    fixture.add("q", vec![new_job(); 8]).await;
    assert_eq!(work_off(&fixture, "desk~1", |_| false).await, 5);
    assert_eq!(
        (work_off(&fixture, "desk~2", |_| false).await, subjects(&fixture).await),
        (0, vec!["robot desk".into()])
    );
    assert_eq!(work_off(&fixture, "desk-2~1", |_| true).await, 4);
}

/// A claimer's name is `TOKEN/ROBOT~PROCESS`.
pub async fn a_pause_binds_a_token_a_robot_and_their_processes(fixture: Fixture) {
    fixture.add("q", vec![new_job(); 9]).await;
    let pause = serde_json::json!({ "paused": { "desk-4": { "since": Fixture::at(0) } } });
    let record = Record::new(RecordKind::Gate.name(), &namespace("q").to_string(), &pause).unwrap();
    assert!(fixture.store.swap_record(None, record).await.unwrap());
    for claimer in ["desk-4", "desk-4~7", "desk-4/host~7", "fleet/desk-4~7"] {
        assert!(fixture.claim("q", claimer, 1).await.is_empty(), "{claimer}");
    }
    for claimer in ["desk-40~7", "desk~desk-4", "fleet/desk-40"] {
        assert_eq!(fixture.claim("q", claimer, 1).await.len(), 1, "{claimer}");
    }
}

/// A job that has failed a trial does not wait for a robot that stays broken.
pub async fn an_idle_robot_gets_the_job_of_another_robots_trial(fixture: Fixture) {
    fixture.configure("q", BREAKER).await;
    let added = fixture.add("q", vec![new_job(); 5]).await;
    work_off(&fixture, "broken", |_| false).await;
    fixture.pass(1);
    assert_eq!(work(&fixture, "broken", |_| false).await.as_ref(), Some(&added[4]));
    assert_eq!(work(&fixture, "healthy", |_| true).await.as_ref(), Some(&added[4]));
}

/// A business failure neither counts nor ends a suspension.
pub async fn only_system_failures_of_different_jobs_count(fixture: Fixture) {
    fixture.configure("q", r#"{"breaker": 2, "maxAttempts": 6, "backoff": "none"}"#).await;
    fixture.add_one("q", new_job()).await;
    assert_eq!(work_off(&fixture, "r", |_| false).await, 6);
    fixture.add("q", vec![new_job(); 4]).await;
    for job in fixture.claim("q", "r", 4).await {
        fixture.settle("q", &job, failure(FailureKind::Business)).await.unwrap();
    }
    assert_eq!((ends(&fixture).await, subjects(&fixture).await), ([0, 5], Vec::new()));

    fixture.add("q", vec![spec! { retryable: Some(false), ..new_job() }, new_job(), new_job()]).await;
    assert_eq!(work_off(&fixture, "r", |_| false).await, 1);
    assert_eq!(ends(&fixture).await, [0, 6], "a job that is not retryable never runs twice");
    fixture.pass(299);
    assert!(fixture.claim("q", "r", 1).await.is_empty(), "and the next trial could cost another");
    fixture.pass(1);
    let trial = fixture.claim_one("q", "r").await;
    fixture.settle("q", &trial, failure(FailureKind::Business)).await.unwrap();
    assert_eq!(subjects(&fixture).await, ["robot r"]);
    assert!(work(&fixture, "r", |_| true).await.is_some(), "the next trial follows at once");
}

/// The ledger records these timeouts itself.
pub async fn timeouts_count_and_turning_the_breaker_off_ends_it(fixture: Fixture) {
    fixture.configure("q", r#"{"breaker": 2, "maxAttempts": 1, "timeout": "10s"}"#).await;
    fixture.add("q", vec![new_job(); 5]).await;
    fixture.claim("q", "r", 4).await;
    fixture.pass(10);
    assert_eq!((fixture.claim("q", "r", 4).await.len(), ends(&fixture).await), (0, [0, 1]));
    fixture.pass(1);
    assert_eq!(work_off(&fixture, "r", |_| false).await, 1);
    fixture.configure("q", "{}").await;
    assert_eq!(fixture.claim("q", "r", 9).await.len(), 4);
}

async fn claim_briefly(fixture: &Fixture, robot: &str, count: usize) -> Vec<Job> {
    let lease = Some(Span::from_millis(60_000));
    fixture.claim_with(Claim { count, lease, ..Claim::one(namespace("q"), label(robot)) }).await
}

/// After two lost leases, each job runs alone.
pub async fn only_the_job_that_crashes_its_worker_fails(fixture: Fixture) {
    let added = fixture.add("q", vec![new_job(); 4]).await;
    let mut sizes = Vec::new();
    for restart in 0..7 {
        let robot = format!("r{restart}");
        loop {
            let jobs = claim_briefly(&fixture, &robot, 4).await;
            sizes.push(jobs.len());
            if jobs.is_empty() || ids(&jobs).contains(&added[2]) {
                break;
            }
            assert!(claim_briefly(&fixture, &robot, 3).await.is_empty(), "it gets nothing beside a suspect");
            fixture.done("q", &jobs[0]).await;
        }
        fixture.pass(60);
    }
    assert_eq!(sizes, [4, 4, 1, 1, 1, 1, 1, 1, 1, 0], "one lost lease changes nothing");
    assert_eq!((ends(&fixture).await, fixture.state(&added[2]).await), ([3, 1], State::Failed));
}

/// A robot with a long job must not keep the queue waiting.
pub async fn a_busy_robot_waits_for_a_suspect_but_not_for_ever(fixture: Fixture) {
    let added = fixture.add("q", vec![new_job(); 2]).await;
    for _ in 0..2 {
        claim_briefly(&fixture, "crashing", 2).await;
        fixture.pass(59);
        if fixture.clock_at() > 60 {
            fixture.add("q", vec![new_job(); 4]).await;
            fixture.claim_for("q", "r", 999).await;
        }
        fixture.pass(1);
    }
    let empty = fixture.why("q").await;
    assert_eq!((empty.why, empty.next_at), (EmptyReason::Held, Some(Fixture::at(150))));
    assert!(fixture.store.diagnose(added[0].clone()).await.unwrap().advice.contains("runs apart"));
    fixture.pass(30);
    assert_eq!(ids(&fixture.claim("q", "r", 9).await), added[..1]);
    assert_eq!(ids(&fixture.claim("q", "idle", 9).await), added[1..]);
    assert_eq!(fixture.claim("q", "third", 9).await.len(), 3, "the other robots go on");
}

/// The suspect before it has lost more leases.
pub async fn a_probation_is_as_long_as_its_own_losses_say(fixture: Fixture) {
    let added = fixture.add("q", vec![new_job(); 3]).await;
    for count in [2, 2, 1] {
        claim_briefly(&fixture, "killed", count).await;
        fixture.pass(60);
    }
    let worse = fixture.claim_one("q", "r").await;
    fixture.done("q", &worse).await;
    assert_eq!(ids(&claim_briefly(&fixture, "r", 9).await), added[1..2]);
    let advice = fixture.store.diagnose(added[2].clone()).await.unwrap().advice;
    assert!(advice.contains("has lost 2 leases"), "{advice}");
    fixture.pass(4);
    assert!(claim_briefly(&fixture, "r", 9).await.is_empty());
    fixture.pass(1);
    assert_eq!(ids(&claim_briefly(&fixture, "r", 9).await), added[2..]);
}

/// The job in between may be what crashes the workers. If it is a long one, the process waits for it only once.
pub async fn a_suspect_waits_for_a_job_that_was_claimed_after_another_suspect(fixture: Fixture) {
    let suspects = fixture.add("q", vec![new_job(); 4]).await;
    for _ in 0..2 {
        claim_briefly(&fixture, "killed", 4).await;
        fixture.pass(60);
    }
    let first = fixture.claim_one("q", "r").await;
    fixture.done("q", &first).await;
    let urgent = fixture.add("q", vec![spec! { priority: Some(90), ..new_job() }]).await;
    assert_eq!(ids(&claim_briefly(&fixture, "r", 9).await), urgent);
    assert!(claim_briefly(&fixture, "r", 9).await.is_empty());
    fixture.pass(29);
    assert!(claim_briefly(&fixture, "r", 9).await.is_empty());
    fixture.pass(1);
    let second = fixture.claim_one("q", "r").await;
    fixture.done("q", &second).await;
    assert_eq!(ids(&claim_briefly(&fixture, "r", 9).await), suspects[2..]);
}

/// Another job that runs beside it might crash the process.
pub async fn a_job_that_a_loss_would_fail_waits_for_an_idle_process(fixture: Fixture) {
    fixture.configure("q", r#"{"maxLostLeases": 2}"#).await;
    let added = fixture.add("q", vec![new_job(); 2]).await;
    claim_briefly(&fixture, "killed", 1).await;
    fixture.pass(60);
    claim_briefly(&fixture, "killed", 1).await;
    let neighbour = fixture.claim_for("q", "r", 999).await;
    for _ in 0..3 {
        fixture.pass(60);
        assert!(fixture.claim("q", "r", 9).await.is_empty());
    }
    fixture.done("q", &neighbour).await;
    assert_eq!(ids(&fixture.claim("q", "r", 9).await), added[..1]);
}

/// A job of another queue might crash the process too. The process gets no more such jobs, but only while the suspect
/// is waiting for it.
pub async fn a_job_that_a_loss_would_fail_waits_for_the_jobs_of_other_queues(fixture: Fixture) {
    fixture.configure("q", r#"{"maxLostLeases": 2}"#).await;
    let added = fixture.add("q", vec![new_job(); 2]).await;
    let others = fixture.add("other", vec![new_job(); 9]).await;
    for _ in 0..2 {
        claim_briefly(&fixture, "killed", 2).await;
        fixture.pass(60);
    }
    let neighbour = fixture.claim_for("other", "r", 999).await;
    fixture.claim_for("other", "slow", 999).await;
    for robot in ["r", "slow"] {
        for queue in ["q", "q", "other"] {
            assert!(fixture.claim(queue, robot, 9).await.is_empty(), "{robot} in {queue}");
        }
    }
    let advice = fixture.store.diagnose(others[8].clone()).await.unwrap().advice;
    assert!(advice.contains("runs apart, so r takes no other job"), "{advice}");
    fixture.done("other", &neighbour).await;
    assert_eq!(ids(&fixture.claim("q", "r", 9).await), added[..1]);
    assert_eq!(ids(&fixture.claim("q", "idle", 9).await), added[1..]);
    assert_eq!(fixture.claim("other", "slow", 2).await.len(), 2, "no job waits for it any more");
}

/// Sixteen long jobs all run again within 20 seconds, and other jobs beside them soon after.
pub async fn two_kills_do_not_make_a_worker_serial(fixture: Fixture) {
    let added = fixture.add("q", vec![new_job(); 18]).await;
    for _ in 0..2 {
        claim_briefly(&fixture, "killed", 16).await;
        fixture.pass(60);
    }
    for expected in [1, 2, 4, 8, 1] {
        assert_eq!(fixture.claim("q", "r", 32).await.len(), expected);
        fixture.pass(4);
        assert_eq!(fixture.why("q").await.next_at, Some(Fixture::at(fixture.clock_at() + 1)));
        let advice = fixture.store.diagnose(added[17].clone()).await.unwrap().advice;
        assert!(advice.contains("has lost 2 leases and runs apart, so r takes no other job until"), "{advice}");
        fixture.pass(1);
    }
    assert_eq!(ids(&fixture.claim("q", "r", 16).await), added[16..]);
}

/// The job outlives every probation. A job that one more lost lease would fail never runs beside it.
pub async fn a_job_that_crashes_its_worker_late_fails_alone(fixture: Fixture) {
    let added = fixture.add("q", vec![new_job(); 3]).await;
    for restart in 0..9 {
        let mut held = Vec::new();
        for _ in 0..3 {
            let (robot, lease) = (label(&format!("r~{restart}")), Some(Span::from_millis(1_000_000)));
            held.extend(fixture.claim_with(Claim { count: 3, lease, ..Claim::one(namespace("q"), robot) }).await);
            fixture.pass(200);
        }
        for job in held.iter().filter(|_| !ids(&held).contains(&added[1])) {
            fixture.done("q", job).await;
        }
        fixture.pass(1_000);
    }
    assert_eq!((ends(&fixture).await, fixture.state(&added[1]).await), ([2, 1], State::Failed));
}

/// The process has another queue, and a second worker.
pub async fn a_last_run_has_its_whole_process_to_itself(fixture: Fixture) {
    fixture.configure("q", r#"{"maxLostLeases": 2}"#).await;
    let suspect = fixture.add("q", vec![new_job(); 3]).await.remove(0);
    fixture.add("other", vec![new_job(); 9]).await;
    for _ in 0..2 {
        claim_briefly(&fixture, "killed", 1).await;
        fixture.pass(60);
    }
    let neighbour = fixture.claim_one("other", "host~7-2").await;
    assert!(fixture.claim("q", "host~7-1", 9).await.is_empty());
    fixture.done("other", &neighbour).await;
    assert!(fixture.claim("other", "host~7-2", 9).await.is_empty(), "the suspect goes first");
    let running = fixture.claim_for("q", "host~7-1", 999).await;
    assert_eq!(running.identity.id, suspect);
    fixture.pass(500);
    for (queue, worker) in [("other", "host~7-1"), ("other", "host~7-2"), ("q", "host~7-2")] {
        assert!(fixture.claim(queue, worker, 9).await.is_empty(), "{worker} in {queue}");
    }
    fixture.claim_one("other", "host~71-2").await;
    fixture.done("q", &running).await;
    fixture.claim_one("other", "host~7-2").await;
}

/// The suspect's worker has stopped claiming.
pub async fn a_process_is_not_reserved_for_ever(fixture: Fixture) {
    fixture.configure("q", r#"{"maxLostLeases": 2}"#).await;
    fixture.add_one("q", new_job()).await;
    fixture.add("other", vec![new_job(); 2]).await;
    for _ in 0..2 {
        claim_briefly(&fixture, "killed", 1).await;
        fixture.pass(60);
    }
    fixture.claim_for("other", "r", 999).await;
    assert!(fixture.claim("q", "r", 1).await.is_empty());
    fixture.pass(30);
    assert_eq!(fixture.claim("other", "r", 1).await.len(), 1);
}

/// However many trials have failed before it arrives.
pub async fn a_job_that_has_never_failed_is_the_next_trial(fixture: Fixture) {
    fixture.configure("q", r#"{"breaker": 5, "maxAttempts": 9, "backoff": {"initial": "1s", "max": "1s"}}"#).await;
    fixture.add("q", vec![new_job(); 6]).await;
    work_off(&fixture, "r", |_| false).await;
    for _ in 0..4 {
        fixture.pass(60);
        assert_eq!(work_off(&fixture, "r", |_| false).await, 1);
        let late = fixture.add_one("q", new_job()).await;
        fixture.pass(60);
        assert_eq!(work(&fixture, "r", |_| false).await, Some(late));
    }
}

/// A trial is not held back by the suspension that it tests.
pub async fn claimed_jobs_are_held_back_by_what_would_stop_their_claim(fixture: Fixture) {
    fixture.configure("q", r#"{"breaker": 2, "limits": [{"name": "api", "concurrency": 9}]}"#).await;
    let added = fixture.add("q", vec![in_lane("l"), named("a"), named("a"), named("a"), named("a")]).await;
    let jobs = fixture.claim("q", "r", 4).await;
    let held_back = async || fixture.store.held_back(namespace("q"), added.clone()).await.unwrap();
    for (lane, count) in [(None, 4), (Some(label("l")), 1)] {
        for (paused, count) in [(true, count), (false, 0)] {
            let hold = Hold { namespace: namespace("q"), lane: lane.clone(), paused, actor: None, reason: None };
            fixture.store.hold(hold).await.unwrap();
            assert_eq!(held_back().await, added[..count]);
        }
    }
    fixture.store.hold_limit(namespace("q"), "api:".into(), Some(Fixture::at(5))).await.unwrap();
    assert_eq!(held_back().await, added[..4]);
    fixture.pass(5);
    for job in &jobs[2..] {
        assert_eq!(held_back().await, []);
        fixture.settle("q", job, failure(FailureKind::System)).await.unwrap();
    }
    fixture.pass(1);
    fixture.claim_one("q", "r").await;
    assert_eq!(held_back().await, added[1..2]);
}
