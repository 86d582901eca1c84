//! Refusing a request takes little memory.

use serde_json::{Value, json};

use super::Served;
use crate::common::{Fixture, until};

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
#[ignore = "slow; runs in ./test full"]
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

/// A schema with a list of rows, a map of rows, and a filter of `and`, `or` and `not` as pydantic describes it.
fn rows_and_filters() -> Value {
    let node = json!({"anyOf": (["and", "or", "not", "leaf"].map(|name| json!({"$ref": format!("#/$defs/{name}")})))});
    let operator = |name: &str| json!({"type": "object", "required": ["of"], "properties": {"op": {"const": name}, "of": {"items": node}}});
    let row = json!({"required": (0..200).map(|number| format!("m{number}")).collect::<Value>()});
    let short_row = json!({"required": (0..10).map(|number| format!("m{number}")).collect::<Value>()});
    json!({
        "properties": {
            "rows": {"items": short_row},
            "optional": {"anyOf": [{"items": short_row}, {"type": "null"}]},
            "map": {"additionalProperties": row},
            "text": {"type": "string"},
            "filter": node,
        },
        "$defs": {"and": operator("and"), "or": operator("or"), "not": operator("not"), "leaf": {"type": "string"}},
    })
}

#[test]
fn a_payload_with_countless_faults_is_refused_cheaply_at_an_add_and_at_a_claim() {
    let fixture = Fixture::on("sqlite");
    let server = Served::start(&fixture, &[]);
    server.ok("PUT Q", &json!({"schema": rows_and_filters()}).to_string());
    let rows = repeated("{}", 300_000);
    let tree = |depth, leaf: &str| r#"{"op": "not", "of": ["#.repeat(depth) + leaf + &"]}".repeat(depth);
    let add = |payload: &str| server.send("POST Q/items", &[], &format!(r#"{{"items": [{{"payload": {payload}}}]}}"#));
    let before = peak(&server);
    for (member, value, expected) in [
        ("rows", format!("[{rows}]"), r#""rows.0" breaks the rule required ("m0""#),
        ("optional", format!("[{rows}]"), r#""optional" breaks the rule anyOf"#),
        ("text", format!("[{}]", repeated(r#"{"a":1}"#, 120_000)), r#""text" breaks the rule type (the value"#),
        ("map", format!(r#"{{"{}": {{}}}}"#, "k".repeat(900_000)), "does not fit the queue's schema"),
        ("filter", tree(13, "1"), r#""filter" breaks the rule anyOf"#),
        ("filter", tree(60, "1"), r#""filter" breaks the rule anyOf"#),
    ] {
        let payload = format!(r#"{{"{member}": {value}}}"#);
        let answer = add(&payload);
        assert!(answer.status == 400 && answer.json["detail"].as_str().unwrap().contains(expected), "{answer:?}");

        let unchecked = fixture.put("transactions/t", &payload);
        assert_eq!(server.ok("POST Q/claim", r#"{"robot": "r"}"#)["items"][0], Value::Null);
        until("it fails", || server.ok(&format!("GET /jobs/{unchecked}"), "")["exception"]["code"] == "schema");
        assert!(peak(&server) < before + 100, "{member}: {before} MiB, then {}", peak(&server));
    }
    assert_eq!(add(&format!(r#"{{"filter": {}}}"#, tree(60, r#""a""#))).status, 200);
}
