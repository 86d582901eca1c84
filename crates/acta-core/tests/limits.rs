//! Which limits a queue accepts, and how they are written.

use acta_core::QueueConfig;
use acta_core::model::{Limit, Quota, Rate};

fn slots(count: u32) -> Quota {
    Quota::default().concurrency(count)
}

fn limit(name: &str) -> Limit {
    Limit::new(name, slots(1)).unwrap()
}

fn of_job(name: &str, job: &str) -> Limit {
    limit(name).job(job).unwrap()
}

fn config(limits: Vec<Limit>) -> QueueConfig {
    let mut config = QueueConfig::default();
    config.limits = limits;
    config
}

/// `refusal` is a part of the error, or empty if the limits are valid.
#[track_caller]
fn check(limits: Vec<Limit>, refusal: &str) {
    let error = config(limits).check().err().map_or_default(|error| error.to_string());
    assert!(error.contains(refusal) && error.is_empty() == refusal.is_empty(), "{error:?}");
}

#[test]
fn a_rate_has_bounds_and_reads_back() {
    for (text, written) in [("100/m", "100/1m"), ("1000000/1ms", "1000000/1ms"), ("1/744h", "1/31d")] {
        assert_eq!(String::from(text.parse::<Rate>().unwrap()), written);
    }
    for text in ["0/1m", "1000001/1m", "1/0s", "1/31d1ms", "1", "-1/1m"] {
        assert!(text.parse::<Rate>().unwrap_err().is_invalid(), "{text}");
    }
}

#[test]
fn the_builders_give_the_stored_form() {
    let quota = slots(5).rate("2/1s".parse::<Rate>().unwrap()).burst(3);
    let built = Limit::new("l", quota).unwrap().job("mail").unwrap().by("/t").partition("north", slots(9));
    let stored = r#"{"name":"l","job":"mail","by":"/t","concurrency":5,"rate":"2/1s","burst":3,"partitions":{"north":{"concurrency":9}}}"#;
    assert_eq!(serde_json::to_string(&built).unwrap(), stored);
    assert_eq!(serde_json::from_str::<Limit>(stored).unwrap(), built);
}

#[test]
fn a_quota_must_limit_something() {
    for (quota, refusal) in [
        (slots(1_000_000), ""),
        (slots(1_000_001), "is not between 1 and 1000000"),
        (slots(0), "is not between 1 and 1000000"),
        (slots(1).burst(2), "needs a rate"),
        (Quota::default(), "or a rate is required"),
    ] {
        check(vec![Limit::new("l", quota).unwrap()], refusal);
    }
}

#[test]
fn partitions_need_a_pointer_and_are_bounded() {
    let with = |values: Vec<String>| {
        vec![values.iter().fold(limit("l").by("/t"), |limit, value| limit.partition(value, slots(2)))]
    };
    let numbers = |count: u32| (0..count).map(|number| number.to_string()).collect();
    check(with(vec![String::new(), "ü".repeat(200)]), "");
    check(with(numbers(1_000)), "");
    check(with(vec!["ü".repeat(201)]), "up to 200 characters");
    check(with(numbers(1_001)), "may list 1000 partitions");
    check(with(vec!["a\nb".into()]), "control character");
    check(vec![limit("l").partition("north", slots(2))], "needs a limit with a pointer");
    check(vec![limit("l").by("/t").partition("north", slots(0))], "is not between");
    check(vec![limit("l").by("t")], "is not a JSON pointer");
}

#[test]
fn a_job_is_under_one_overall_limit_and_one_more() {
    for (limits, overlap) in [
        ([limit("x"), limit("y").by("/t")], false),
        ([of_job("x", "a"), limit("y")], false),
        ([of_job("x", "a"), of_job("y", "b")], false),
        ([limit("x"), limit("y")], true),
        ([of_job("x", "a"), of_job("y", "a")], true),
        ([of_job("x", "a"), of_job("x", "b")], true),
        ([of_job("x", "a"), limit("y").by("/t")], true),
        ([limit("x").by("/t"), of_job("y", "a")], true),
    ] {
        check(limits.into(), if overlap { "overlaps the limit x" } else { "" });
    }
    let many = |count: u32| (0..count).map(|number| of_job(&format!("l{number}"), &format!("j{number}"))).collect();
    check(many(100), "");
    check(many(101), "maximum of 100 limits");
}

#[test]
fn only_a_change_of_scope_gives_jobs_other_keys() {
    let first = config(vec![limit("l").by("/t")]);
    assert!(first.is_partitioned_like(&config(vec![Limit::new("l", slots(7)).unwrap().by("/t")])));
    let mut in_turns = first.clone();
    in_turns.fair_by = Some("/t".into());
    for other in [config(vec![limit("l").by("/u")]), config(vec![limit("m").by("/t")]), config(Vec::new()), in_turns] {
        assert!(!first.is_partitioned_like(&other), "{other:?}");
    }
}
