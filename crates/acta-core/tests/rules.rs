//! What stores rely on in the rules, and the conformance suite cannot see.

use acta_core::interface::{Claim, ClaimOutcome, Claimant, Hold, JobBatch, Outcome, Settlement, Wave};
use acta_core::model::{JobSpec, MAX_ENQUEUED, MAX_PER_CALL};
use acta_core::{
    JobId, JobState, Json, Label, MemoryQueue, Name, Namespace, QueueSettings, Rules, Seeded, Span, State, Timestamp,
};

fn now() -> Timestamp {
    Timestamp::from_millis(1_000_000)
}

fn namespace() -> Namespace {
    "q".parse().unwrap()
}

fn queue(settings: &str) -> MemoryQueue {
    let mut queue = MemoryQueue::new(namespace());
    queue.common_mut().policies.insert(namespace(), serde_json::from_str(settings).unwrap());
    queue
}

fn of_tenant(tenant: u8) -> JobSpec {
    JobSpec::new(Json::new(format!(r#"{{"t": {tenant}}}"#)).unwrap())
}

fn claim() -> Claim {
    Claim::one(namespace(), Label::trusted("r"))
}

fn ready_job() -> JobState {
    let mut queue = queue("{}");
    let id = Rules::new(&mut queue, now(), &mut Seeded::new(1)).add(&[of_tenant(1)]).unwrap().remove(0).id;
    queue.job(&id).unwrap().standing.clone()
}

/// PostgreSQL repeats an empty claim on that answer. A wrong one would hide a job, or the reason why there is none.
#[test]
fn a_candidate_is_there_exactly_when_a_claim_finds_one() {
    for (settings, starts) in [
        ("{}", 3),
        (r#"{"fairBy": "/t"}"#, 3),
        (r#"{"limits": [{"name": "all", "concurrency": 1}]}"#, 1),
        (r#"{"limits": [{"name": "each", "by": "/t", "concurrency": 1}]}"#, 2),
    ] {
        let (mut queue, mut random) = (queue(settings), Seeded::new(1));
        let mut rules = Rules::new(&mut queue, now(), &mut random);
        rules.add(&[1, 2, 2].map(of_tenant)).unwrap();
        for paused in [true, false] {
            rules.hold(&Hold { namespace: namespace(), lane: None, paused, actor: None, reason: None }).unwrap();
            assert_eq!(rules.is_candidate_there(&claim()), Ok(!paused), "{settings}");
        }
        for started in 0..=starts {
            assert_eq!(rules.is_candidate_there(&claim()), Ok(started < starts), "{settings}");
            let outcome = rules.claim(&claim()).unwrap().outcome;
            assert_eq!(matches!(outcome, ClaimOutcome::Claimed(_)), started < starts, "{settings}");
        }
    }
}

/// Some stores keep what was written before an error.
#[test]
fn a_batch_whose_names_differ_by_case_writes_nothing() {
    let jobs = ["mail", "Mail"].map(|name| {
        let mut job = of_tenant(1);
        job.name = Some(Name::trusted(name));
        job
    });
    let mut queue = queue("{}");
    assert!(Rules::new(&mut queue, now(), &mut Seeded::new(1)).add(&jobs).unwrap_err().is_invalid());
    assert_eq!((queue.contents().jobs.len(), queue.common().names().count()), (0, 0));
}

#[test]
fn oversized_calls_are_refused_without_a_ledger() {
    let settlement = Settlement { id: JobId::trusted("a"), claimant: Claimant::fence(1), outcome: Outcome::Release };
    for excess in [0, 1] {
        let wave = Wave { namespace: namespace(), settlements: vec![settlement.clone(); MAX_PER_CALL + excess] };
        let batch = JobBatch::new(namespace(), vec![JobSpec::new(Json::null()); MAX_ENQUEUED + excess]);
        assert_eq!([wave.check().is_ok(), batch.check().is_ok()], [excess == 0; 2]);
    }
}

/// Marks are stored, and a settle may be repeated across an upgrade. Each is the first 60 bits, signed, of the SHA-256 of
/// the text beside it.
#[test]
fn the_marks_of_outcomes_never_change() {
    assert_eq!(Outcome::Succeeded(None).mark(), 0);
    for (outcome, text, mark) in [
        (Outcome::Succeeded(Some(Json::new("7").unwrap())), r#"["succeeded",7]"#, 275_717_455_803_206_943),
        (Outcome::Release, r#"["release"]"#, 34_730_679_905_386_193),
        (Outcome::Cancelled, r#"["cancelled"]"#, -57_727_563_176_652_849),
    ] {
        assert_eq!(outcome.mark(), mark, "{text}");
    }
}

#[test]
fn a_waiting_job_is_aside_unless_its_deadline_will_make_it_claimable() {
    for (paused, lane_paused, wait_until, is_aside) in [
        (false, false, Some(now()), false),
        (true, false, Some(now()), true),
        (false, true, Some(now()), true),
        (false, false, None, true),
    ] {
        let mut job = ready_job();
        (job.state, job.paused, job.lane_paused, job.wait_until) = (State::Waiting, paused, lane_paused, wait_until);
        assert_eq!((job.is_aside(), job.may_be_claimed()), (is_aside, !is_aside), "{job:?}");
    }
}

#[test]
fn retention_comes_from_the_job_its_queue_or_the_default() {
    for (of_job, of_queue, kept_ms) in [(Some(5), Some(7), 5), (None, Some(7), 7), (None, None, 30 * 86_400_000)] {
        let mut job = ready_job();
        job.retention = of_job.map(Span::from_millis);
        let settings = QueueSettings { retention: of_queue.map(Span::from_millis), ..QueueSettings::default() };
        assert_eq!(job.pruned_from(&settings, now()), now().plus_ms(kept_ms));
    }
}
