//! A request that is past a limit is refused while it is parsed.

use super::Served;
use crate::common::Fixture;

/// The most memory that the server has had, in MiB.
fn peak(server: &Served) -> usize {
    let status = std::fs::read_to_string(format!("/proc/{}/status", server.process.0.id())).unwrap();
    let line = status.lines().find_map(|line| line.strip_prefix("VmHWM:")).unwrap();
    line.trim().trim_end_matches(" kB").parse::<usize>().unwrap() >> 10
}

/// `count` copies of a JSON value, with commas between them.
fn repeated(value: &str, count: usize) -> String {
    format!("{value},").repeat(count - 1) + value
}

#[test]
fn a_long_list_is_refused_before_it_is_in_memory() {
    const MANY: usize = 4_000_000;
    const ITEMS: &str = "POST Q/items";
    const REMOTE: &str = "POST /remote/1";
    let fixture = Fixture::on("sqlite");
    let server = Served::start(&fixture, &[]);
    let children = format!("POST /jobs/{}/children", server.add());
    let (names, numbers) = (repeated(r#""a""#, MANY), repeated("1", 2 * MANY));
    let after = format!(r#"{{"after": [{}]}}"#, repeated(r#""a""#, 1_000));
    let (items, jobs) = (
        repeated(&after, MANY / 1_000),
        repeated(&format!(r#"{{"payload": "1", "attributes": {after}}}"#), MANY / 1_000),
    );
    let members = (0..MANY / 3).map(|number| format!(r#""{number:x}":1"#)).collect::<Vec<_>>().join(",");
    let call =
        |name: &str, fields: String| format!(r#"[{{"is": "{name}", "queue": "transactions/t", {fields}}}, null]"#);
    let before = peak(&server);
    for (line, body, expected) in [
        (ITEMS, format!(r#"{{"items": [{{"after": [{names}]}}]}}"#), "items[0].after"),
        (ITEMS, format!(r#"{{"items": [{items}]}}"#), "100000 dependencies"),
        (ITEMS, format!("[{items}]"), "100000 dependencies"),
        (ITEMS, format!(r#"{{"items": [{{"backoff": [{numbers}]}}]}}"#), "items[0].backoff"),
        (ITEMS, format!(r#"{{"{}": 1}}"#, "x".repeat(MANY)), "unknown field"),
        (&children, format!(r#"{{"robot": "r", "fence": 1, "step": "s", "items": [{items}]}}"#), "100000 dependencies"),
        ("PUT Q", format!(r#"{{"lease": [{numbers}]}}"#), "1 MiB"),
        (REMOTE, call("Preview", format!(r#""jobs": [{jobs}]"#)), "number of dependencies"),
        (REMOTE, call("Policies", format!(r#""queues": [{numbers}]"#)), "250000 elements"),
        (REMOTE, call("Config", members.clone()), "members"),
        (REMOTE, call("Configure", format!(r#""before": {{"fairWeights": {{{members}}}}}"#)), "1000 members"),
        (REMOTE, call("RememberMapping", format!(r#""mapping": {{"map": [{names}]}}"#)), "elements"),
    ] {
        let media_type = if line == REMOTE { acta::internal::remote::MEDIA_TYPE } else { "application/json" };
        let answer = server.send(line, &[("content-type", media_type)], &body);
        assert!(
            answer.text.contains(expected) && answer.text.len() < 5_000,
            "{line}, {expected}: {:.300}",
            answer.text
        );
        // A body has 16 MiB. Parsed whole, each took 150 MiB or more.
        assert!(peak(&server) < before + 120, "{line}, {expected}: {before} MiB, then {}", peak(&server));
    }
}
