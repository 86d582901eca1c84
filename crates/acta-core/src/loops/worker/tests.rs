//! Example-based tests of the worker state machine.

use super::*;
use crate::interface::Failure;
use crate::model::{Detail, FailureKind, Identity, JobState};
use crate::value::{Json, Seeded, State, Timestamp};

const LEASE_MS: i64 = 30_000;

/// A job that was just claimed under `fence`.
pub(super) fn job(name: &str, fence: u64) -> Job {
    let now = Timestamp::from_millis(1_000_000);
    let identity = Identity {
        id: JobId::new(name).unwrap(),
        name: None,
        lane: None,
        key: None,
        dedup_key: None,
        payload: Json::null(),
        created_at: now,
        backoff: None,
        lease: None,
        traceparent: None,
        attributes: std::sync::Arc::default(),
    };
    let job_state = JobState {
        place: 1,
        priority: 50,
        attempts: 1,
        max_attempts: 3,
        retryable: true,
        fence,
        lease_expires_at: Some(now.plus_ms(LEASE_MS)),
        claimed_at: Some(now),
        ..JobState::blank(State::Claimed)
    };
    Job { row: 1, identity, standing: job_state, detail: Detail::default() }
}

pub(super) fn unavailable() -> Error {
    Error::Unavailable { place: "the ledger".into(), why: "is out of reach".into() }
}

fn lost(ticket: &Ticket) -> Error {
    let id = ticket.id.clone();
    Error::LeaseLost { id, given: String::new(), fence: ticket.fence + 1, state: State::Claimed, holder: None }
}

fn closed() -> Error {
    Error::Closed { place: "the ledger".into(), why: "was moved".into() }
}

/// A worker with a manual clock.
struct Harness {
    worker: Worker,
    now_ms: u64,
    random: Seeded,
}

impl Harness {
    fn with(settings: Settings) -> Self {
        Self { worker: Worker::new(settings), now_ms: 0, random: Seeded::new(7) }
    }

    fn of(slots: usize) -> Self {
        Self::with(Settings { slots, ..Settings::default() })
    }

    fn on(&mut self, events: Vec<Event>) -> Vec<String> {
        self.worker.step(self.now_ms, events, &mut self.random).iter().map(describe).collect()
    }

    fn at(&mut self, now_ms: u64) -> Vec<String> {
        self.now_ms = now_ms;
        self.on(vec![Event::Tick])
    }

    /// Completes the first claim with these jobs.
    fn begin(&mut self, jobs: Vec<Job>) -> Vec<String> {
        self.on(vec![]);
        self.on(vec![claimed(1, jobs)])
    }
}

fn claimed(number: u64, claimed: Vec<Job>) -> Event {
    Event::Exchanged { number, answer: Ok(Exchanged { settled: Vec::new(), claimed, next_in_ms: None }) }
}

fn settled(number: u64, answers: Vec<Result<SettleAnswer>>) -> Event {
    Event::Exchanged { number, answer: Ok(Exchanged { settled: answers, claimed: Vec::new(), next_in_ms: None }) }
}

fn failed(number: u64, error: Error) -> Event {
    Event::Exchanged { number, answer: Err(error) }
}

fn returned(job: &Job) -> Event {
    Event::Returned(Ticket::of(job), Outcome::Succeeded(None))
}

#[expect(clippy::unnecessary_wraps, reason = "it is always given as one of several answers")]
fn done() -> Result<SettleAnswer> {
    Ok(SettleAnswer { state: State::Succeeded, run_at: None })
}

#[expect(clippy::unnecessary_wraps, reason = "it is always given as one of several answers")]
fn beat(cancel_requested: bool) -> Result<Beat> {
    Ok(Beat { lease_expires_at: Timestamp::from_millis(1), cancel_requested })
}

/// A short description of an action.
fn describe(action: &Action) -> String {
    let ids = |tickets: Vec<&Ticket>| tickets.iter().map(|ticket| ticket.id.to_string()).collect::<Vec<_>>().join("+");
    match action {
        Action::Exchange { settlements, wanted, .. } => {
            let outcomes: Vec<String> = settlements
                .iter()
                .map(|(ticket, outcome)| match &*outcome.without_reason() {
                    Outcome::Succeeded(_) => ticket.id.to_string(),
                    Outcome::Release => format!("-{}", ticket.id),
                    other => format!("{}:{other:?}", ticket.id),
                })
                .collect();
            format!("settle [{}] claim {wanted}", outcomes.join(" "))
        }
        Action::Start(job) => format!("start {}", job.identity.id),
        Action::Tell(ticket, word) => format!("tell {} {word:?}", ticket.id),
        Action::Heartbeat(tickets) => format!("beat {}", ids(tickets.iter().collect())),
        Action::Note(Note::Settled(ticket, ..)) => format!("settled {}", ticket.id),
        Action::Note(Note::Lost(ticket, _)) => format!("lost {}", ticket.id),
        Action::Note(Note::Dropped(ticket, ..)) => format!("dropped {}", ticket.id),
        Action::Note(Note::Failing(_, _)) => "failing".into(),
        Action::Note(Note::Recovered) => "recovered".into(),
        Action::Note(Note::Abandoned(ticket)) => format!("abandoned {}", ticket.id),
        Action::End => "end".into(),
    }
}

#[test]
fn claim_fills_free_slots_and_next_exchange_settles_results() {
    let mut harness = Harness::of(3);
    assert_eq!(harness.on(vec![]), ["settle [] claim 3"]);
    assert!(harness.on(vec![Event::Changed]).is_empty(), "one exchange at a time");
    let jobs = [job("a", 1), job("b", 1), job("c", 1)];
    assert_eq!(harness.on(vec![claimed(1, jobs[..2].to_vec())]), ["start a", "start b"]);
    assert_eq!(
        harness.worker.alarm_ms(),
        Some(0),
        "the next exchange is due, and takes along what these come to at once"
    );
    assert_eq!(harness.on(vec![Event::Tick]), ["settle [] claim 1"]);
    // Results that arrive during an exchange are batched into the next one.
    assert!(harness.on(vec![returned(&jobs[0])]).is_empty());
    assert!(harness.on(vec![returned(&jobs[1])]).is_empty());
    assert_eq!(harness.on(vec![claimed(2, Vec::new())]), ["settle [a b] claim 3"]);
    assert_eq!(harness.on(vec![settled(3, vec![done(), done()])]), ["settled a", "settled b"]);
    assert!(harness.worker.awaits_changes());
    assert_eq!(harness.on(vec![Event::Changed]), ["settle [] claim 3"]);
}

#[test]
fn two_exchanges_share_the_slots() {
    let mut harness = Harness::with(Settings { flights: 2, ..Settings::default().with_slots(4) });
    let jobs = [job("a", 1), job("b", 1), job("c", 1), job("d", 1)];
    assert_eq!(harness.on(vec![]), ["settle [] claim 2"]);
    assert_eq!(harness.on(vec![claimed(1, jobs[..2].to_vec())]), ["start a", "start b"]);
    assert_eq!(harness.on(vec![Event::Tick]), ["settle [] claim 2"], "there is more, as it seems");
    assert_eq!(
        harness.on(vec![returned(&jobs[0]), returned(&jobs[1])]),
        ["settle [a b] claim 2"],
        "beside the other one"
    );
    harness.on(vec![claimed(2, jobs[2..].to_vec())]);
    let three = vec![returned(&jobs[2]), returned(&jobs[3]), settled(3, vec![done(), done()])];
    assert_eq!(harness.on(three), ["settled a", "settled b", "settle [c d] claim 2"]);
}

#[test]
fn a_full_worker_claims_nothing_until_a_slot_is_free() {
    let mut harness = Harness::of(1);
    assert_eq!(harness.begin(vec![job("a", 1)]), ["start a"]);
    assert!(harness.on(vec![Event::Changed]).is_empty());
    assert!(!harness.worker.awaits_changes());
    assert_eq!(harness.on(vec![returned(&job("a", 1))]), ["settle [a] claim 1"]);
}

#[test]
fn polls_after_interval_or_at_next_due_time() {
    let mut harness = Harness::of(1);
    assert!(harness.begin(vec![]).is_empty());
    let poll_ms = harness.worker.alarm_ms().unwrap();
    assert!((900..=1_100).contains(&poll_ms), "{poll_ms}");
    assert!(harness.at(poll_ms - 1).is_empty());
    assert_eq!(harness.at(poll_ms), ["settle [] claim 1"]);
    let answer = Exchanged { settled: Vec::new(), claimed: Vec::new(), next_in_ms: Some(300) };
    harness.on(vec![Event::Exchanged { number: 2, answer: Ok(answer) }]);
    assert_eq!(harness.worker.alarm_ms(), Some(poll_ms + 300));
}

#[test]
fn all_leases_are_extended_in_one_call_at_a_third_of_the_shortest() {
    let mut harness = Harness::of(2);
    let mut short = job("short", 1);
    short.standing.lease_expires_at = Some(Timestamp::from_millis(1_000_000 + 9_000));
    assert_eq!(harness.begin(vec![job("a", 1), short]), ["start a", "start short"]);
    assert_eq!(harness.worker.alarm_ms(), Some(3_000));
    assert!(harness.at(2_999).is_empty());
    assert_eq!(harness.at(3_000), ["beat a+short"]);
    assert!(harness.at(5_000).is_empty());
    harness.on(vec![Event::Beaten(Ok(vec![beat(false), beat(false)]))]);
    assert_eq!(harness.worker.alarm_ms(), Some(6_000), "counted from when the call began");
}

#[test]
fn heartbeat_interval_applies_to_long_leases() {
    let mut harness = Harness::with(Settings { slots: 1, beat_ms: 2_000, ..Settings::default() });
    harness.begin(vec![job("a", 1)]);
    assert_eq!(harness.worker.alarm_ms(), Some(2_000));
    assert_eq!(harness.at(2_000), ["beat a"]);
    let mut harness = Harness::with(Settings { slots: 1, beat_ms: 20_000, ..Settings::default() });
    harness.begin(vec![job("a", 1)]);
    assert!(harness.at(9_999).is_empty());
    assert_eq!(harness.at(10_000), ["beat a"], "never later than at a third");
}

#[test]
fn until_idle_exits_when_queue_is_empty_and_no_job_runs() {
    let of_two = || Harness::with(Settings { slots: 2, until_idle: true, ..Settings::default() });
    assert_eq!(of_two().begin(vec![]), ["end"]);
    let mut harness = of_two();
    harness.begin(vec![job("a", 1)]);
    assert_eq!(harness.on(vec![returned(&job("a", 1))]), ["settle [a] claim 2"], "it may have promoted another");
    let promoted = Exchanged { settled: vec![done()], claimed: vec![job("b", 1)], next_in_ms: None };
    assert_eq!(harness.on(vec![Event::Exchanged { number: 2, answer: Ok(promoted) }]), ["settled a", "start b"]);
    assert_eq!(harness.on(vec![returned(&job("b", 1))]), ["settle [b] claim 2"]);
    assert_eq!(harness.on(vec![failed(3, unavailable())]), ["failing"], "a call that was not done says nothing");
    let again_ms = harness.worker.alarm_ms().unwrap();
    assert_eq!(harness.at(again_ms), ["settle [b] claim 2"]);
    let put_off = Exchanged { settled: vec![done()], claimed: Vec::new(), next_in_ms: Some(5_000) };
    let answer = Event::Exchanged { number: 4, answer: Ok(put_off) };
    assert_eq!(harness.on(vec![answer]), ["recovered", "settled b", "end"], "what is put off is not waited for");
}

#[test]
fn a_requested_cancel_is_passed_on_once() {
    let mut harness = Harness::of(1);
    harness.begin(vec![job("a", 1)]);
    harness.at(10_000);
    assert_eq!(harness.on(vec![Event::Beaten(Ok(vec![beat(true)]))]), ["tell a Cancel"]);
    harness.at(20_000);
    assert!(harness.on(vec![Event::Beaten(Ok(vec![beat(true)]))]).is_empty());
    assert_eq!(harness.on(vec![returned(&job("a", 1))]), ["settle [a] claim 1"], "its success still counts");
}

#[test]
fn lost_lease_notifies_handler_and_drops_result() {
    let mut harness = Harness::of(1);
    harness.begin(vec![job("a", 1)]);
    harness.at(10_000);
    let error = lost(&Ticket::of(&job("a", 1)));
    assert_eq!(harness.on(vec![Event::Beaten(Ok(vec![Err(error)]))]), ["tell a Lost", "lost a"]);
    assert!(harness.at(40_000).is_empty(), "it is not renewed, and its handler has the slot");
    assert_eq!(harness.on(vec![returned(&job("a", 1))]), ["settle [] claim 1"]);
}

#[test]
fn only_leases_that_are_still_held_are_extended() {
    let mut harness = Harness::of(2);
    harness.begin(vec![job("a", 1), job("b", 1)]);
    harness.at(10_000);
    let error = lost(&Ticket::of(&job("a", 1)));
    harness.on(vec![Event::Beaten(Ok(vec![Err(error), beat(false)]))]);
    assert_eq!(harness.at(20_000), ["beat b"]);
}

#[test]
fn full_claim_is_followed_by_another() {
    let mut harness = Harness::with(Settings { slots: 1, poll_ms: 3_600_000, ..Settings::default() });
    harness.begin(vec![job("a", 1)]);
    harness.at(10_000);
    let error = lost(&Ticket::of(&job("a", 1)));
    harness.on(vec![Event::Beaten(Ok(vec![Err(error)]))]);
    assert_eq!(harness.on(vec![returned(&job("a", 1))]), ["settle [] claim 1"], "long before the poll");
}

#[test]
fn heartbeats_that_fail_are_repeated_and_lose_nothing() {
    let mut harness = Harness::of(1);
    harness.begin(vec![job("a", 1)]);
    harness.at(10_000);
    assert_eq!(harness.on(vec![Event::Beaten(Err(unavailable()))]), ["failing"]);
    let again_ms = harness.worker.alarm_ms().unwrap();
    assert!((10_090..=10_110).contains(&again_ms), "{again_ms}");
    assert_eq!(harness.at(again_ms), ["beat a"]);
}

#[test]
fn outage_is_retried_with_capped_backoff() {
    let mut harness = Harness::of(1);
    let mut long = job("a", 1);
    long.standing.lease_expires_at = long.standing.claimed_at.map(|at| at.plus_ms(10 * LEASE_MS));
    harness.begin(vec![long]);
    let mut pauses = Vec::new();
    harness.on(vec![returned(&job("a", 1))]);
    for number in 2..12 {
        assert_eq!(harness.on(vec![failed(number, unavailable())]), ["failing"]);
        let again_ms = harness.worker.alarm_ms().unwrap();
        pauses.push(again_ms - harness.now_ms);
        assert!(harness.at(again_ms - 1).is_empty());
        assert_eq!(harness.at(again_ms), ["settle [a] claim 1"]);
    }
    assert!(pauses[0] <= 110 && pauses[9] > 4_000 && pauses.iter().all(|pause| *pause <= 5_500), "{pauses:?}");
    assert_eq!(harness.on(vec![settled(12, vec![done()])]), ["recovered", "settled a"]);
}

#[test]
fn a_result_is_kept_through_an_outage_that_outlasts_its_lease() {
    let mut harness = Harness::of(1);
    harness.begin(vec![job("a", 1)]);
    harness.on(vec![returned(&job("a", 1))]);
    harness.now_ms = LEASE_MS.unsigned_abs() - 1;
    assert_eq!(harness.on(vec![failed(2, unavailable())]), ["failing", "beat a"]);
    let again_ms = harness.worker.alarm_ms().unwrap();
    assert_eq!(harness.at(again_ms), ["settle [a] claim 1"]);
    harness.now_ms *= 100;
    assert_eq!(harness.on(vec![failed(3, unavailable())]), ["failing"]);
    let again_ms = harness.worker.alarm_ms().unwrap();
    assert_eq!(harness.at(again_ms), ["settle [a] claim 1"]);
    assert_eq!(harness.on(vec![settled(4, vec![done()])]), ["recovered", "settled a"]);
}

#[test]
fn the_lease_of_a_result_is_extended_until_it_is_settled() {
    let mut harness = Harness::of(1);
    harness.begin(vec![job("a", 1)]);
    assert_eq!(harness.on(vec![returned(&job("a", 1))]), ["settle [a] claim 1"]);
    for third in 1..=6 {
        assert_eq!(harness.at(third * LEASE_MS.unsigned_abs() / 3), ["beat a"]);
        assert!(harness.on(vec![Event::Beaten(Ok(vec![beat(false)]))]).is_empty());
    }
    assert_eq!(harness.on(vec![failed(2, unavailable())]), ["failing"], "the result is kept");
    assert_eq!(harness.at(7 * LEASE_MS.unsigned_abs() / 3), ["settle [a] claim 1", "beat a"]);
    let overtaken = Event::Beaten(Ok(vec![Err(lost(&Ticket::of(&job("a", 1))))]));
    assert!(harness.on(vec![overtaken]).is_empty(), "the settle may have ended the lease");
    assert_eq!(harness.on(vec![settled(3, vec![done()])]), ["recovered", "settled a"]);
}

#[test]
fn a_heartbeat_that_a_stuck_settle_has_failed_is_repeated_for_the_running_jobs_first() {
    let mut harness = Harness::of(2);
    harness.begin(vec![job("a", 1), job("b", 1)]);
    harness.on(vec![returned(&job("a", 1))]);
    assert_eq!(harness.at(10_000), ["beat b+a"]);
    assert_eq!(harness.on(vec![Event::Beaten(Err(unavailable()))]), ["failing"]);
    assert_eq!(harness.at(11_000), ["beat b"]);
    assert_eq!(harness.on(vec![Event::Beaten(Ok(vec![beat(false)]))]), ["beat b+a"]);
}

#[test]
fn a_result_that_the_ledger_refuses_does_not_hold_its_job_for_ever() {
    let mut harness = Harness::of(1);
    harness.begin(vec![job("a", 1)]);
    harness.on(vec![returned(&job("a", 1))]);
    assert_eq!(harness.on(vec![failed(2, closed())]), ["failing", "settle [a] claim 0"]);
    assert_eq!(harness.on(vec![failed(3, closed())]), ["failing"]);
    assert!(!harness.at(LEASE_MS.unsigned_abs()).contains(&"beat a".into()));
    assert_eq!(harness.on(vec![failed(4, closed())]), ["failing", "dropped a"]);
}

#[test]
fn rejected_result_is_reported_and_others_are_settled() {
    let mut harness = Harness::of(2);
    let jobs = [job("a", 1), job("b", 1)];
    harness.begin(jobs.to_vec());
    assert_eq!(harness.on(vec![returned(&jobs[0]), returned(&jobs[1])]), ["settle [a b] claim 2"]);
    let answers = vec![Err(lost(&Ticket::of(&jobs[0]))), done()];
    assert_eq!(harness.on(vec![settled(2, answers)]), ["dropped a", "settled b"]);
}

#[test]
fn rejected_claim_backs_off_without_delaying_results() {
    let mut harness = Harness::of(2);
    harness.begin(vec![job("a", 1)]);
    harness.on(vec![returned(&job("a", 1))]);
    assert_eq!(harness.on(vec![failed(2, closed())]), ["failing", "settle [a] claim 0"]);
    assert_eq!(harness.on(vec![settled(3, vec![done()])]), ["settled a"]);
    let again_ms = harness.worker.alarm_ms().unwrap();
    assert!((4_500..=5_500).contains(&again_ms), "{again_ms}");
    assert!(harness.on(vec![Event::Changed]).is_empty(), "nor because something changed");
    assert_eq!(harness.at(again_ms), ["settle [] claim 2"]);
    assert_eq!(harness.on(vec![claimed(4, Vec::new())]), ["recovered"]);
}

#[test]
fn a_shutdown_lets_jobs_finish_and_claims_no_more() {
    let mut harness = Harness::of(2);
    harness.begin(vec![job("a", 1)]);
    assert!(harness.on(vec![Event::ShutDown]).is_empty());
    assert!(harness.on(vec![Event::Changed]).is_empty());
    assert_eq!(harness.on(vec![returned(&job("a", 1))]), ["settle [a] claim 0"]);
    assert_eq!(harness.on(vec![settled(2, vec![done()])]), ["settled a", "end"]);
    assert_eq!(harness.worker.alarm_ms(), None);
}

#[test]
fn jobs_claimed_during_shutdown_are_released() {
    let mut harness = Harness::of(2);
    harness.on(vec![]);
    harness.on(vec![Event::ShutDown]);
    assert_eq!(harness.on(vec![claimed(1, vec![job("a", 1)])]), ["settle [-a] claim 0"]);
    assert_eq!(harness.on(vec![settled(2, vec![done()])]), ["settled a", "end"]);
}

#[test]
fn grace_expiry_stops_handlers_and_releases_those_that_return() {
    let mut harness = Harness::of(3);
    let jobs = [job("a", 1), job("b", 1), job("c", 1)];
    harness.begin(jobs.to_vec());
    harness.on(vec![Event::ShutDown]);
    harness.at(10_000);
    harness.on(vec![Event::Beaten(Ok(vec![beat(false), beat(false), beat(false)]))]);
    harness.at(20_000);
    harness.on(vec![Event::Beaten(Ok(vec![beat(false), beat(false), beat(false)]))]);
    assert!(harness.at(24_999).is_empty());
    assert_eq!(harness.at(25_000), ["tell a Stop", "tell b Stop", "tell c Stop"]);
    let gave_up = Outcome::Failed(Failure::new(FailureKind::System, "told to stop"));
    let given_up = Event::Returned(Ticket::of(&jobs[0]), gave_up);
    assert_eq!(harness.on(vec![given_up, returned(&jobs[1])]), ["settle [-a b] claim 0"]);
    assert_eq!(harness.on(vec![settled(2, vec![done(), done()])]), ["settled a", "settled b"]);
    assert_eq!(harness.worker.alarm_ms(), Some(28_000));
    assert_eq!(harness.at(28_000), ["abandoned c", "settle [-c] claim 0"]);
    assert_eq!(harness.on(vec![settled(3, vec![done()])]), ["settled c", "end"]);
}

#[test]
fn shutdown_completes_when_two_exchanges_fail_alternately() {
    let settings = Settings { slots: 2, flights: 2, grace_ms: 1_000, notice_ms: 1_000, ..Settings::default() };
    let mut harness = Harness::with(settings);
    let jobs = [job("a", 1), job("b", 1)];
    harness.begin(jobs[..1].to_vec());
    harness.on(vec![Event::Tick]);
    harness.on(vec![claimed(2, jobs[1..].to_vec())]);
    harness.on(vec![Event::ShutDown]);
    assert_eq!(harness.on(vec![returned(&jobs[0])]), ["settle [a] claim 0"]);
    assert_eq!(harness.on(vec![returned(&jobs[1])]), ["settle [b] claim 0"]);
    // Each call takes longer than the pause after a failure, and the two calls began at different times.
    for failing in 3.. {
        let mut describe = harness.at(harness.now_ms + 6_000);
        describe.extend(harness.on(vec![failed(failing, unavailable())]));
        if describe.contains(&"end".to_owned()) {
            break;
        }
        assert!(harness.now_ms < 25_000, "it ends before any lease lapses");
    }
}

#[test]
fn shutdown_completes_during_outage() {
    let mut harness = Harness::of(1);
    harness.begin(vec![job("a", 1)]);
    harness.on(vec![Event::ShutDown, returned(&job("a", 1))]);
    let mut ended_ms = None;
    for _ in 0..100 {
        let mut describe = harness.on(vec![failed(harness.worker.last_flight, unavailable())]);
        if let Some(alarm_ms) = harness.worker.alarm_ms() {
            describe.extend(harness.at(alarm_ms));
        }
        if describe.contains(&"end".to_owned()) {
            assert!(describe.contains(&"dropped a".to_owned()));
            ended_ms = Some(harness.now_ms);
            break;
        }
    }
    assert!(ended_ms.is_some_and(|at_ms| (28_000..34_000).contains(&at_ms)), "{ended_ms:?}");
}

#[test]
fn worker_that_stops_when_idle_goes_on_after_a_claim_that_was_cut_short() {
    let mut harness = Harness::with(Settings { slots: 2, until_idle: true, ..Settings::default() });
    harness.on(vec![]);
    let cut_short = Exchanged { settled: Vec::new(), claimed: Vec::new(), next_in_ms: Some(0) };
    assert!(harness.on(vec![Event::Exchanged { number: 1, answer: Ok(cut_short) }]).is_empty());
    let alarm_ms = harness.worker.alarm_ms().unwrap();
    assert_eq!(harness.at(alarm_ms), ["settle [] claim 2"]);
    assert_eq!(harness.on(vec![claimed(2, Vec::new())]), ["end"]);
}

#[test]
fn claim_that_reached_the_byte_budget_is_followed_by_another() {
    let mut large = job("a", 1);
    large.identity.payload = Json::trusted(format!("\"{}\"", "x".repeat(crate::model::MAX_BYTES_PER_CALL)));
    let mut harness = Harness::of(3);
    assert_eq!(harness.begin(vec![large]), ["start a"]);
    assert_eq!(harness.on(vec![Event::Tick]), ["settle [] claim 2"]);

    let mut harness = Harness::of(3);
    assert_eq!(harness.begin(vec![job("a", 1)]), ["start a"]);
    assert!(harness.on(vec![Event::Tick]).is_empty(), "a small claim that left slots free has emptied the queue");
}
