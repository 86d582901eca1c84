//! A job's stream over HTTP and on the command line, and the events of a robot's program.

use std::io::{BufRead as _, BufReader};

use serde_json::{Value, json};

use super::Served;
use super::access::token;
use super::remote::Desktop;
use crate::common::{Fixture, PROVIDERS};

const EVENTS: (&str, &str) = ("accept", "text/event-stream");

fn emit(server: &Served, id: &str, batch: u32, values: &Value) {
    let body = json!({"robot": "r", "fence": 1, "batch": batch, "items": [{"step": "llm", "values": values}]});
    server.ok(&format!("POST /jobs/{id}/stream"), &body.to_string());
}

fn succeed(server: &Served, id: &str) {
    let settlement = json!({"id": id, "fence": 1, "outcome": "succeeded", "output": 7});
    server.ok("POST Q/settle", &json!({"robot": "r", "settlements": [settlement]}).to_string());
}

fn data_of(line: &str) -> Option<Value> {
    line.strip_prefix("data: ").map(|data| serde_json::from_str(data).unwrap())
}

#[test]
#[ignore = "needs PostgreSQL"]
fn server_sent_events_come_live_from_another_server_and_resume() {
    for fixture in PROVIDERS.map(Fixture::on) {
        let (watched, other) = (Served::start(&fixture, &[]), Served::start(&fixture, &[]));
        let id = other.add();
        other.ok("POST Q/claim", r#"{"robot": "r"}"#);
        let agent = ureq::Agent::config_builder().proxy(None).build().new_agent();
        let response = agent.get(format!("{}/jobs/{id}/stream", watched.url)).header(EVENTS.0, EVENTS.1).call();
        let lines = BufReader::new(response.unwrap().into_body().into_reader()).lines();
        let mut events = lines.filter_map(|line| data_of(&line.unwrap()));
        assert_eq!(events.next().unwrap()["state"], "claimed");
        emit(&other, &id, 1, &json!(["two\nlines"]));
        let first = events.next().unwrap();
        assert_eq!(json!([first["step"], first["value"]]), json!(["llm", "two\nlines"]));
        emit(&other, &id, 2, &json!([{"a": 1}]));
        let second = events.next().unwrap();
        succeed(&other, &id);
        let rest: Vec<_> = std::iter::once(second).chain(events).collect();
        assert_eq!(json!([rest[0]["value"], rest[1]["output"], rest.len()]), json!([{"a": 1}, 7, 2]));

        let resume = |event: &Value| {
            let last = ("last-event-id", event["cursor"].as_str().unwrap());
            other.send(&format!("GET /jobs/{id}/stream"), &[EVENTS, last], "")
        };
        assert_eq!(resume(&first).text.lines().filter_map(data_of).collect::<Vec<_>>(), rest);
        assert_eq!(resume(&rest[1]).status, 204);
    }
}

#[test]
fn the_follow_right_reads_the_streams_of_the_tokens_own_jobs() {
    let fixture = Fixture::new();
    let both = "--grant add=transactions/t --grant follow=transactions/t";
    let [own, other] = ["one", "two"].map(|name| token(&fixture, &format!("{name} {both}")));
    let server = Served::start(&fixture, &[]);
    let added = server.send("POST Q/items", &[("authorization", &own)], r#"{"items": [{}]}"#).json;
    let path = format!("/jobs/{}/stream", added["items"][0]["id"].as_str().unwrap());
    let send = |method, token: &str, body| server.send(&format!("{method} {path}"), &[("authorization", token)], body);
    assert_eq!([send("GET", &own, "").status, send("GET", &other, "").status], [200, 403]);
    assert_eq!(send("POST", &own, r#"{"robot": "r", "fence": 1, "batch": 1}"#).status, 403);
}

#[test]
#[ignore = "needs PostgreSQL"]
fn a_stream_keeps_its_cursors_in_a_copy_and_a_backup() {
    let [sqlite, file, postgres] = PROVIDERS.map(Fixture::on);
    let (server, second) = (Served::start(&sqlite, &[]), Fixture::on("sqlite"));
    let id = server.add();
    server.ok("POST Q/claim", r#"{"robot": "r"}"#);
    emit(&server, &id, 1, &json!(["Hel", "lo", [1]]));
    emit(&server, &id, 2, &json!(vec!["x".repeat(100_000); 9]));
    succeed(&server, &id);
    let line = format!("jobs stream {id}");
    let expected = sqlite.json(&line);
    assert!(sqlite.ok(&line).starts_with("Hello\n[1]\nxxx") && expected.len() == 13);
    let desk = Desktop::new(&sqlite, &server.url, "desk --grant read");
    assert_eq!(desk.expect(0, &format!("{line} --follow")), sqlite.ok(&line).trim());
    drop(server);
    for (from, to) in [(&sqlite, &postgres), (&postgres, &file), (&file, &second)] {
        from.ok(&format!("copy --from {} --to {}", from.location(), to.location()));
        assert!(to.json(&line) == expected, "{}", to.provider());
        assert_eq!(to.json(&format!("{line} --after {}", expected[0]["cursor"].as_str().unwrap())), expected[1..]);
    }
    for fixture in [&sqlite, &file] {
        fixture.ok("backup saved");
        assert!(fixture.json(&format!("{line} --root saved")) == expected, "{}", fixture.provider());
    }
}
