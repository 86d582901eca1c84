//! Claims from several queues, and failure queues.

use serde_json::json;

use super::Served;
use super::access::token;
use crate::common::{Fixture, PROVIDERS};

#[test]
fn a_claim_takes_from_the_first_queue_that_has_jobs() {
    let fixture = Fixture::new();
    let (token, server) =
        (token(&fixture, "t --grant consume=jobs/a --grant consume=jobs/b"), Served::start(&fixture, &[]));
    let claim = |key, second| {
        let body =
            json!({ "robot": "r", "wait": "60s", "queues": [{ "queue": "jobs/a" }, { "queue": second, "count": 5 }] });
        server.send("POST /claim", &[("authorization", &token), ("idempotency-key", key)], &body.to_string()).json
    };
    let add = |queue| fixture.ok(&format!("buildout add --queue {queue}")).trim().to_owned();
    let first = std::thread::scope(|scope| {
        let (waiting, id) = (scope.spawn(|| claim("one", "jobs/b")), add("b"));
        assert_eq!(waiting.join().unwrap()["queue"], "jobs/b");
        id
    });
    let (_, urgent) = (add("b"), add("a"));
    assert_eq!(claim("one", "jobs/b")["items"][0]["id"], first, "a repeat gets the same job");
    let forbidden = claim("two", "jobs/secret");
    assert_eq!(json!([forbidden["status"], forbidden["field"]]), json!([403, "queues[1]"]));
    assert_eq!(claim("two", "jobs/b")["items"][0]["id"], urgent);
}

#[test]
#[ignore = "needs PostgreSQL"]
fn the_right_to_consume_a_queue_is_enough_to_handle_its_failures() {
    for fixture in PROVIDERS.map(Fixture::on) {
        let (token, server) = (
            token(&fixture, "t --grant consume=transactions/t --grant add=transactions/t"),
            Served::start(&fixture, &[]),
        );
        let send = |line, body| server.send(line, &[("authorization", &token)], body);
        assert_eq!(send("POST Q/on-failure", "{}").status, 204);
        assert_eq!(send("POST Q.on-failure/items", r#"{"items": [{}]}"#).status, 403);
        fixture.ok("queues set --queue transactions/t --reset");
        let id = fixture.ok("buildout add --queue transactions/t --key INV-1 --payload 1.10 --metadata tenant=north");
        fixture.ok("buildout claim --queue transactions/t --robot r");
        fixture.ok(&format!("buildout fail {} --fence 1 --business --reason unknown", id.trim()));
        let report = send("POST Q.on-failure/claim", r#"{"robot": "r", "wait": "60s"}"#);
        let item = &report.json["items"][0];
        assert_eq!(
            item["failure"],
            json!({ "id": id.trim(), "attempts": 1, "kind": "business", "message": "unknown" })
        );
        assert!(item["key"] == "INV-1" && item["metadata"]["tenant"] == "north" && report.text.contains(":1.10,"));
        assert_eq!(send("POST Q.on-failure/claim", r#"{"robot": "r"}"#).status, 204);
    }
}

#[test]
fn a_failure_that_a_crash_kept_from_its_file_is_not_reported() {
    let fixture = Fixture::on("file");
    fixture.ok("queues set --queue q --on-failure *");
    let id = fixture.ok("buildout add --queue q").trim().to_owned();
    fixture.ok("buildout claim --queue q --robot r");
    let before = fixture.read("root/queues/q.json");
    fixture.ok(&format!("buildout fail {id} --fence 1 --reason unsaved"));
    fixture.write("root/queues/q.json", &before);
    let claim = || fixture.run(&["buildout", "claim", "--queue", "q.on-failure", "--robot", "r"]).code;
    assert_eq!(claim(), Some(4));
    fixture.ok(&format!("buildout complete {id} --fence 1"));
    assert_eq!(claim(), Some(4));
}

#[test]
fn a_repeated_add_may_have_other_metadata() {
    let fixture = Fixture::new();
    let server = Served::start(&fixture, &[]);
    let add =
        |item: &str| server.send("POST Q/items", &[("idempotency-key", "k")], &format!(r#"{{"items": [{item}]}}"#));
    assert_eq!(add(r#"{"payload": 1, "metadata": {"request": "1"}}"#).json["items"][0]["created"], true);
    for repeat in
        [r#"{"payload": 1, "metadata": {"request": "2"}}"#, r#"{"metadata": {}, "payload": 1}"#, r#"{"payload": 1}"#]
    {
        assert_eq!(add(repeat).json["items"][0]["created"], false);
    }
    assert_eq!(add(r#"{"payload": 2, "metadata": {"request": "1"}}"#).status, 409);
}

#[test]
fn a_damaged_queue_does_not_stop_a_claim_from_the_others() {
    let fixture = Fixture::on("file");
    let (id, server) = (fixture.ok("buildout add --queue good"), Served::start(&fixture, &[]));
    fixture.write("root/queues/bad.json", "{");
    let body = r#"{"robot": "r", "wait": "60s", "queues": [{"queue": "jobs/bad"}, {"queue": "jobs/good"}]}"#;
    assert_eq!(server.ok("POST /claim", body)["items"][0]["id"], id.trim());
    assert_eq!(server.send("POST /claim", &[], body).status, 503);
}
