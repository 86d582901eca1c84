use proptest::prelude::*;
use serde_json::json;

use super::children::ChildLookup;
use super::*;
use crate::interface::Outcome;
use crate::model::{Backoff, Span};
use crate::value::Name;

fn call(name: &str, within: Option<&str>) -> WaitCall {
    WaitCall { name: Some(name.into()), within: within.into_iter().map(String::from).collect(), count: 1 }
}

fn ask(steps: &mut SavedSteps, question: &WaitQuestion, now_ms: i64) -> WaitAnswer {
    let (answer, unsaved) = resolve(steps, question, Timestamp::from_millis(now_ms)).unwrap();
    steps.extend(unsaved);
    answer
}

fn sleep(name: &str, ms: i64) -> WaitQuestion {
    WaitQuestion::Sleep { call: call(name, None), until: Deadline::After(ms) }
}

fn signal(name: &str, timeout_ms: i64) -> WaitQuestion {
    WaitQuestion::Signal {
        call: call(name, None),
        signal: Name::trusted("go"),
        until: Some(Deadline::After(timeout_ms)),
    }
}

fn saved<const N: usize>(steps: [(&str, serde_json::Value); N]) -> SavedSteps {
    steps.into_iter().map(|(name, value)| (name.into(), Json::trusted(value.to_string()))).collect()
}

fn at(ms: i64) -> serde_json::Value {
    json!(Timestamp::from_millis(ms))
}

fn slot(ms: i64, until: i64) -> serde_json::Value {
    json!({ "ms": ms, "after": null, "inside": null, "until": at(until) })
}

fn deadline(answer: WaitAnswer) -> Option<i64> {
    answer.pending?.until.map(Timestamp::as_millis)
}

#[test]
fn every_name_is_parsed_as_it_is_written() {
    for name in ["pay", "acta.await:pay", "sleep:1", "wait:2", "acta.wait:slot:1:0:asked", "acta.wait:new:1", "acta.x"]
    {
        assert_eq!(StepName::parse(name).to_string(), name);
    }
    assert_eq!(StepName::parse("acta.wait:sleep:1:a"), StepName::Sleep("1:a"));
    assert_eq!(StepName::parse("acta.wait:new:1"), StepName::OtherNote("new:1"));
}

#[test]
fn a_wait_without_a_name_is_refused() {
    let question = WaitQuestion::Sleep { call: WaitCall::default(), until: Deadline::After(1) };
    assert!(resolve(&SavedSteps::new(), &question, Timestamp::default()).unwrap_err().is_invalid());
}

#[test]
fn named_sleeps_take_over_the_unnamed_ones_in_order() {
    let stored = saved([
        ("sleep:1", at(60)),
        ("acta.wait:slot:1:0", slot(60, 60)),
        ("sleep:2", at(9_070)),
        ("acta.wait:slot:2:0", slot(9_000, 9_070)),
    ]);
    let mut steps = stored.clone();
    for _ in 0..2 {
        let ends =
            [("short", 60), ("long", 9_000), ("new", 9_000)].map(|(name, ms)| ask(&mut steps, &sleep(name, ms), 100));
        assert_eq!(ends.map(deadline), [None, Some(9_070), Some(9_100)]);
    }
    assert_eq!(deadline(ask(&mut stored.clone(), &sleep("long", 9_000), 100)), Some(9_070), "the first is removed");
}

#[test]
fn a_long_sleep_does_not_end_at_the_deadline_of_a_removed_short_one() {
    let mut steps = saved([("sleep:1", at(60)), ("acta.wait:slot:1:0", slot(60, 60))]);
    assert_eq!(deadline(ask(&mut steps, &sleep("long", 9_000), 100)), Some(9_000));
}

#[test]
fn a_sleep_that_an_earlier_release_has_lengthened_stays_so() {
    let mut steps = saved([
        ("sleep:1", at(60)),
        ("acta.wait:slot:1:0", slot(60, 60)),
        ("acta.wait:slot:1:0:asked", json!(9_000)),
        ("acta.wait:slot:1:1", slot(9_000, 9_000)),
    ]);
    assert_eq!(deadline(ask(&mut steps, &sleep("rest", 9_000), 100)), Some(9_000));
}

#[test]
fn named_waits_take_over_the_signals_and_the_deadlines_of_unnamed_ones() {
    let mut steps = saved([
        ("wait:1", json!({ "signal": "go", "payload": 1 })),
        ("acta.wait:end:1:go:", json!({ "step": "wait:1", "after": "draft" })),
        ("acta.wait:until:2:go:", at(500)),
    ]);
    for _ in 0..2 {
        assert_eq!(ask(&mut steps, &signal("first", 900), 100).entry.as_deref(), Some("wait:1"));
        assert_eq!(deadline(ask(&mut steps, &signal("second", 900), 100)), Some(500));
    }
}

#[test]
fn a_named_wait_for_children_covers_those_of_the_unnamed_one_in_its_place() {
    let spawn = |children| json!({ "ids": [], "duplicates": [], "detached": false, "children": children });
    let mut steps = saved([
        ("acta.children:1", json!(1)),
        ("acta.wait:outer:acta.children:1", json!(["first"])),
        ("acta.wait:children:1:", json!(2)),
        ("acta.spawn:c", spawn(3)),
    ]);
    let covered = [("a", None), ("a", Some("first")), ("b", None)].map(|(name, within)| {
        ask(&mut steps, &WaitQuestion::Children { call: call(name, within), spawned: 0 }, 0).lookup
    });
    let first = |lookup| if let Some(Lookup::Children(ChildLookup::Counts { first, .. })) = lookup { first } else { 0 };
    assert_eq!(covered.map(first), [2, 1, 3]);
}

#[test]
fn a_short_delay_between_tries_passes_in_place_and_a_long_one_suspends_the_job() {
    let backoff = Some(Backoff::Doubling { initial: Span::from_millis(1_500), max: Span::from_millis(60_000) });
    let failed = |tries| FailedTry { step: "llm".into(), tries, max_attempts: 3, backoff, ..FailedTry::default() };
    let (mut steps, retry) = (SavedSteps::new(), WaitQuestion::Retry);
    assert!((1_350..=1_650).contains(&ask(&mut steps, &retry(failed(1)), 0).pause_ms.unwrap()));
    let until = deadline(ask(&mut steps, &retry(failed(2)), 0)).unwrap();
    assert!((2_700..=3_300).contains(&until));
    assert_eq!(ask(&mut steps, &retry(failed(2)), until), WaitAnswer::default(), "a later run goes on");
    assert!(ask(&mut steps, &retry(failed(3)), until).spent);
    assert!(ask(&mut SavedSteps::new(), &retry(FailedTry { business: true, ..failed(1) }), 0).spent);
    let asked = FailedTry { retry_after: Some(Span::from_millis(60_000)), ..failed(1) };
    assert!(deadline(ask(&mut SavedSteps::new(), &retry(asked), 0)) >= Some(60_000));
}

#[test]
fn waits_for_several_signals_become_one_for_any_with_the_earliest_deadline() {
    let at = |ms: Option<i64>| ms.map(Timestamp::from_millis);
    let wait = |signal: Option<&str>, until| PendingWait { signal: signal.map(Name::trusted), until: at(until) };
    let waits = [wait(None, Some(1)), wait(Some("a"), Some(9)), wait(Some("b"), None)];
    let expected = Outcome::Wait { until: at(Some(1)), signal: Some(Name::trusted("acta.signals")) };
    assert_eq!(suspension(&waits, Timestamp::from_millis(0)), expected);
}

#[test]
fn a_timeout_at_the_deadline_of_a_sleep_does_not_end_a_wait_for_a_signal() {
    let mut steps = SavedSteps::new();
    ask(&mut steps, &signal("first", 9), 0);
    steps.insert("wait:1".into(), Json::trusted(r#"{"signal":"go","timedOut":true}"#));
    assert_eq!(deadline(ask(&mut steps, &signal("first", 9), 1)), Some(9));
    assert_eq!(deadline(ask(&mut steps, &signal("second", 9), 1)), Some(10));
}

/// A sleep or a wait for a signal.
fn any_question() -> impl Strategy<Value = WaitQuestion> {
    let one_of = |names: [&'static str; 2]| prop::sample::select(names.to_vec());
    let long = "a name that is too long to be a part of the name of a step as it stands";
    let (within, signal) = (prop::option::of(one_of(["s", long])), prop::option::of(one_of(["go", "stop"])));
    (one_of(["x", long]), within, signal, 1..3_u32, 1..4_i64).prop_map(|(name, within, signal, count, tens)| {
        let (call, until) = (WaitCall { count, ..call(name, within) }, Deadline::After(tens * 10));
        match signal {
            Some(signal) => WaitQuestion::Signal { call, signal: Name::trusted(signal), until: Some(until) },
            None => WaitQuestion::Sleep { call, until },
        }
    })
}

proptest! {
    #[test]
    fn a_known_answer_is_the_one_that_the_question_gets(runs in prop::collection::vec((any_question(), 0..4_usize), 40)) {
        let (mut steps, mut logged) = (SavedSteps::new(), 0);
        for (now, (question, news)) in (0..).zip(runs) {
            if let Some(entry) = [r#"{"signal":"go","payload":1}"#, r#"{"signal":"go","timedOut":true}"#].get(news) {
                logged += 1;
                steps.insert(format!("wait:{logged}"), Json::trusted(*entry));
            }
            let mut known = known_waits(&steps, Some(&[].into()), Timestamp::from_millis(now)).unwrap();
            let known = known.remove(&question.key().unwrap()).filter(|known| known.needs.is_empty());
            let (before, answer) = (steps.len(), ask(&mut steps, &question, now));
            if let Some(known) = known {
                prop_assert_eq!((&known.answer, steps.len()), (&answer, before));
            }
            // A request whose reply was lost is repeated.
            prop_assert_eq!(ask(&mut steps, &question, now), WaitAnswer { is_new: false, ..answer });
        }
    }
}

#[test]
fn a_wait_is_not_known_to_be_pending_once_its_signal_or_its_deadline_has_come() {
    let steps = [
        ("acta.wait:until:1:a:x", "null"),
        ("acta.wait:until:1:b:x", "null"),
        ("acta.wait:until:1:c:x", r#""1970-01-01T00:00:00.005Z""#),
    ];
    let steps = steps.into_iter().map(|(name, value)| (name.into(), Json::trusted(value))).collect();
    let known = known_waits(&steps, Some(&["b".into()].into()), Timestamp::from_millis(5)).unwrap();
    assert_eq!(known.keys().collect::<Vec<_>>(), ["signal:1:a:x"]);
}
