use super::*;
use crate::interface::Restart;

/// Each step is a name, and after `=` its value.
fn journal(steps: &[&str]) -> Vec<(String, Json)> {
    let parts = steps.iter().map(|step| step.split_once('=').unwrap_or((step, "null")));
    parts.map(|(name, value)| (name.into(), Json::trusted(value))).collect()
}

fn calls(steps: &[&str]) -> Vec<(String, Option<String>, Option<usize>, u32)> {
    Replay::of(&journal(steps))
        .calls
        .into_iter()
        .map(|call| (call.id, call.within, call.position, call.tries))
        .collect()
}

fn cut(steps: &[&str], from: Option<&str>) -> Cut {
    let restart = Restart { from_step: from.map(String::from), ..Restart::default() };
    Cut::of(&journal(steps), &restart, Some("mail")).unwrap()
}

#[test]
fn calls_are_listed_by_number_with_the_step_around_them() {
    let steps = [
        "acta.wait:failed:pay",
        r#"acta.wait:outer:acta.again:2:pay=["order"]"#,
        r#"acta.wait:inner:acta.again:2:pay="acta.again:2:pay""#,
        "acta.await:acta.again:10:pay",
        "acta.wait:retry:1:acta.again:11:pay",
    ];
    let expected = [
        ("order".into(), None, None, 0),
        ("pay".into(), None, Some(0), 0),
        ("acta.again:2:pay".into(), Some("order".into()), None, 0),
        ("acta.again:10:pay".into(), None, Some(3), 0),
        ("acta.again:11:pay".into(), None, None, 1),
    ];
    assert_eq!(calls(&steps), expected);
}

#[test]
fn an_unfinished_step_keeps_its_number() {
    let steps = [r#"acta.wait:outer:acta.wait:children:1:all=["b","acta.again:2:b"]"#, "acta.wait:children:1:all=3"];
    assert_eq!(calls(&steps), [("b".into(), None, None, 0), ("acta.again:2:b".into(), Some("b".into()), None, 0)]);
}

const OUTCOMES: &str =
    r#"acta.wait:outcomes:1:all={"counts":{"unfinished":0,"succeeded":2,"failed":1,"cancelled":0,"missing":0}}"#;

#[test]
fn a_replay_knows_of_unsuccessful_children_even_if_it_skips_their_wait() {
    let steps = ["acta.wait:children:1:all=3", OUTCOMES, "outer"];
    assert_eq!(Replay::of(&journal(&steps)).children, 3);
    assert_eq!(Replay::of(&journal(&steps[..1])).children, 0);
}

#[test]
fn a_restart_keeps_the_outcomes_of_children_only_if_the_handler_has_gone_on_from_them() {
    let steps = ["acta.wait:children:1:all=3", OUTCOMES, "acta.wait:seen:3", "refund"];
    assert!(cut(&steps, None).discarded.is_empty());
    assert_eq!(cut(&steps[..3], None).discarded, ["acta.wait:outcomes:1:all"]);
    let chosen = Cut::of(&journal(&steps), &Restart::default().keeping_steps(true), None).unwrap();
    assert_eq!((chosen.discarded, chosen.repeats), (vec!["acta.wait:outcomes:1:all".into()], vec![]));
}

#[test]
fn a_cut_names_a_spawn_in_parts_once_and_the_signals_that_must_come_again() {
    let spawned = r#"={"ids":[],"children":0}"#;
    let parts = ["a", "b"].map(|part| format!("acta.spawn:acta.part:{part}:acta.again:2:fan{spawned}"));
    let steps = ["first", &parts[0], &parts[1], "wait:1", "acta.wait:end:1:paid:payment"];
    assert_eq!(cut(&steps, Some("fan#2")).repeats, ["fan#2", "payment"]);
}

#[test]
fn a_step_that_handled_a_failure_in_release_0_5_is_not_inside_the_failed_one() {
    let steps = ["refund", r#"acta.wait:outer:refund=["card"]"#, r#"acta.wait:inner:refund="refund""#];
    assert_eq!(calls(&steps), [("refund".into(), None, Some(0), 0)]);
}

#[test]
fn the_last_entry_is_one_that_a_run_reaches() {
    let steps =
        ["a", r#"acta.wait:outer:acta.wait:until:1:go:x=["b"]"#, "wait:1", "acta.wait:end:1:go:x", "acta.patch:p"];
    let Replay { last, around, .. } = Replay::of(&journal(&steps));
    assert_eq!((last.as_deref(), around), (Some("acta.wait:until:1:go:x"), vec!["b".into()]));
}

#[test]
fn a_restart_that_keeps_the_steps_gives_an_unfinished_one_new_tries() {
    let steps = ["acta.wait:retry:1:charge", "charge", "acta.wait:retry:1:mail"];
    for from in [None, Some("mail")] {
        assert_eq!(cut(&steps, from), Cut { discarded: vec!["acta.wait:retry:1:mail".into()], ..Cut::default() });
    }
    assert_eq!(cut(&["charge"], Some("mail")), Cut::default(), "the step that has failed may have no entry");
}

#[test]
fn a_cut_begins_with_the_first_entry_inside_its_step() {
    let steps = ["pay", r#"acta.wait:outer:tax=["acta.again:2:pay"]"#, "tax", "acta.again:2:pay", "end"];
    assert_eq!(cut(&steps, Some("pay#2")).repeats, ["tax", "pay#2", "end"]);
    assert_eq!(cut(&steps, Some("pay")).discarded.len(), steps.len());
}

#[test]
fn a_wait_that_loses_its_signal_begins_again() {
    let spawn = |name: &str, children: u32| {
        format!(r#"acta.spawn:{name}={{"ids":[],"duplicates":[],"detached":false,"children":{children}}}"#)
    };
    let steps = [
        &spawn("a", 2),
        "acta.wait:until:1:go:approval",
        "draft",
        "wait:1",
        "acta.wait:end:1:go:approval",
        &spawn("b", 5),
    ];
    for from in ["draft", "approval"] {
        let Cut { discarded, repeats, children } = cut(&steps, Some(from));
        assert_eq!(
            (discarded.len(), repeats, children),
            (5, vec!["draft".into(), "approval".into(), "b".into()], Some(2))
        );
    }
}

#[test]
fn an_unknown_step_is_refused_with_the_known_ones() {
    let steps = journal(&["pay", "acta.again:2:pay", "acta.wait:sleep:1:rest"]);
    let error = Cut::of(&steps, &Restart::default().from_step("pai"), None).unwrap_err();
    assert!(error.to_string().ends_with("pay, pay#2, rest"), "{error}");
}

#[test]
fn a_step_that_release_0_5_saved_after_a_wait_counts_as_a_look_at_its_children() {
    let seen = |steps: &[&str]| Replay::of(&journal(steps)).seen;
    assert_eq!(seen(&["acta.children:1=3", "report", "acta.wait:children:1:rest=5"]), 3);
    assert_eq!(seen(&["report", "acta.wait:children:1:all=3", "acta.wait:seen:0", "mail"]), 0);
    assert_eq!(seen(&["acta.wait:seen:0", "acta.wait:children:1:all=3", "mail"]), 0);
}

#[test]
fn a_call_waits_for_what_began_late_while_it_was_open() {
    let late = |key: &str, after_ms: u32| format!(r#"acta.wait:late:{key}={{"open":["card"],"afterMs":{after_ms}}}"#);
    let steps = ["first", &late("invoice", 100), "invoice", &late("acta.wait:sleep:1:rest", 400)];
    let by = vec!["invoice".into(), "acta.wait:sleep:1:rest".into()];
    assert_eq!(Replay::of(&journal(&steps)).calls[0].overtaken, Some(Overtaken { by, patience_ms: 5_800 }));
    assert_eq!(cut(&steps, Some("invoice")).discarded.len(), 3);
}

#[test]
fn the_doubt_about_a_repeated_call_ends_with_that_call_or_by_choice() {
    let steps = ["first", "acta.wait:undone:pay", "pay"];
    assert!(Replay::of(&journal(&steps)).calls[1].doubt.as_ref().is_some_and(|doubt| doubt.contains("--keep-steps")));
    assert!(cut(&steps, None).discarded.is_empty());
    assert_eq!(cut(&steps, Some("pay")).discarded, steps[1..]);
    let chosen = Cut::of(&journal(&steps), &Restart::default().keeping_steps(true), None).unwrap();
    assert_eq!(chosen.discarded, ["acta.wait:undone:pay"]);
}

#[test]
fn a_repeat_that_has_failed_is_in_doubt_only_once_something_else_follows() {
    let is_in_doubt = |next: &str| {
        let calls = Replay::of(&journal(&["acta.wait:undone:pay", "acta.wait:failed:pay", next])).calls;
        calls.iter().any(|call| call.doubt.is_some())
    };
    assert!(!is_in_doubt("acta.wait:failed:acta.again:2:pay"));
    assert!(["acta.again:2:pay", "invoice", "acta.wait:sleep:1:nap"].into_iter().all(is_in_doubt));
}
