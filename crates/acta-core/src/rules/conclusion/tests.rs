//! Facts in their JSON form, and what they amount to.

use serde_json::{Value, json};

use super::*;
use crate::rules::timeouts::timed_out;
use crate::value::Timestamp;

fn failed(kind: FailureKind) -> Outcome {
    Outcome::Failed(Failure::new(kind, "it broke"))
}

fn after(reported: Outcome, facts: Value) -> Outcome {
    conclude(reported, &serde_json::from_value(facts).unwrap())
}

/// Checks the reason for which each run is given back, if the job is retryable and if it is not.
fn check(reported: &Outcome, cases: &[(Value, &str, &str)]) {
    for (facts, if_retryable, if_once) in cases {
        for (once, expected) in [(false, if_retryable), (true, if_once)] {
            let mut facts = facts.clone();
            facts["plan"]["once"] = once.into();
            let outcome = after(reported.clone(), facts.clone());
            let found = match (Interruption::of(&outcome), outcome) {
                (Some(interruption), _) => interruption.reason.word(),
                (None, Outcome::Failed(_)) => "failed",
                (None, Outcome::Release) => "released",
                (None, Outcome::Cancelled) => "cancelled",
                (None, other) => panic!("{other:?}"),
            };
            assert_eq!(found, *expected, "{facts}");
        }
    }
}

#[test]
fn a_system_failure_is_free_if_something_else_may_have_caused_it() {
    check(
        &failed(FailureKind::System),
        &[
            (json!({}), "failed", "failed"),
            (json!({ "frozen": "1h", "waited": "1h", "leaseLapsed": true }), "failed", "failed"),
            (json!({ "origin": "ledger" }), "outage", "failed"),
            (json!({ "afterSignal": true }), "interrupted", "failed"),
            (json!({ "origin": "signal" }), "failed", "failed"),
            (json!({ "origin": "signal", "afterSignal": true }), "interrupted", "interrupted"),
            (json!({ "origin": "worker" }), "interrupted", "interrupted"),
            (json!({ "unstarted": true }), "interrupted", "interrupted"),
            (json!({ "stop": "shutdown", "afterSignal": true }), "shut-down", "shut-down"),
            (json!({ "batch": 1 }), "failed", "failed"),
            (json!({ "batch": 2 }), "batch-failed", "failed"),
            (json!({ "batch": 2, "origin": "ledger" }), "outage", "failed"),
            (json!({ "batch": 2, "afterSignal": true }), "interrupted", "failed"),
            (json!({ "batch": 2, "afterSignal": true, "plan": { "wasInterrupted": true } }), "batch-failed", "failed"),
        ],
    );
}

#[test]
fn only_its_batch_excuses_a_business_failure() {
    let hindered = json!({ "stop": "shutdown", "origin": "ledger", "afterSignal": true, "unstarted": true });
    let cases = [(hindered, "failed", "failed"), (json!({ "batch": 2 }), "batch-failed", "failed")];
    check(&failed(FailureKind::Business), &cases);
}

#[test]
fn a_handler_that_only_stopped_ends_by_what_stopped_it() {
    check(
        &Outcome::Cancelled,
        &[
            (json!({ "stop": "cancel" }), "cancelled", "cancelled"),
            (json!({ "stop": "lost" }), "released", "released"),
            (json!({ "stop": "shutdown" }), "shut-down", "shut-down"),
            (json!({ "stop": "shutdown", "unstarted": true }), "released", "released"),
            (json!({ "stop": "shutdown", "stillRunning": "task" }), "shut-down", "shut-down"),
            (json!({ "stop": "shutdown", "stillRunning": "thread" }), "shut-down", "failed"),
            (json!({ "stop": "timeout", "afterSignal": true }), "failed", "failed"),
            (json!({ "stop": "timeout", "waited": "1ms" }), "outage", "failed"),
            (json!({ "stop": "timeout", "leaseLapsed": true }), "interrupted", "failed"),
            (json!({ "stop": "timeout", "unstarted": true }), "interrupted", "interrupted"),
            (json!({ "stop": "timeout", "batch": 2 }), "batch-failed", "failed"),
        ],
    );
    assert_eq!(after(Outcome::Cancelled, json!({ "stop": "timeout" })), timed_out());
}

#[test]
fn a_timeout_is_free_after_two_lost_seconds_or_a_fifth_of_a_short_one() {
    let lost = |timeout, frozen, blocked| json!({ "stop": "timeout", "plan": { "timeout": timeout }, "frozen": frozen, "blocked": blocked });
    check(
        &Outcome::Cancelled,
        &[
            (lost("60s", "11s", "0s"), "interrupted", "failed"),
            (lost("60s", "1s", "1s"), "interrupted", "failed"),
            (lost("60s", "1s", "999ms"), "failed", "failed"),
            (lost("3s", "0s", "600ms"), "interrupted", "failed"),
            (lost("3s", "0s", "599ms"), "failed", "failed"),
            (lost("1ms", "0s", "0s"), "failed", "failed"),
        ],
    );
    let message = Interruption::of(&after(Outcome::Cancelled, lost("60s", "11s", "0s"))).unwrap().message;
    assert_eq!(message, "the attempt did not finish within its timeout; it was frozen or blocked for 11s");
}

#[test]
fn delays_count_from_the_end_of_the_run() {
    let end = Timestamp::from_millis(1_000_000);
    let until = |outcome| Interruption::of(&outcome).unwrap().until;
    let unstopped = json!({ "endedAt": end, "stop": "shutdown", "stillRunning": "task" });
    assert_eq!(until(after(Outcome::Cancelled, unstopped)), Some(end.plus_ms(5_000)));
    assert_eq!(until(after(Outcome::Cancelled, json!({ "endedAt": end, "stop": "shutdown" }))), None);
    let busy = Failure { retry_after: Some(Span::from_millis(700)), ..Failure::new(FailureKind::System, "busy") };
    assert_eq!(until(after(Outcome::Failed(busy), json!({ "endedAt": end, "batch": 2 }))), Some(end.plus_ms(700)));
}

#[test]
fn any_other_outcome_stands_whatever_happened() {
    let facts = json!({ "stop": "shutdown", "origin": "worker", "afterSignal": true, "batch": 2 });
    let held = Interruption::new(EndReason::Held, "held").into();
    for outcome in [Outcome::Succeeded(None), Outcome::Release, Outcome::Snooze(Timestamp::MAX), held] {
        assert_eq!(after(outcome.clone(), facts.clone()), outcome);
    }
}
