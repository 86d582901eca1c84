//! Repeated requests, and fields without effect.

use serde_json::{Value, json};

use super::Served;
use crate::common::{Fixture, PROVIDERS, until};

fn claims(answer: &Value) -> Vec<(u64, u64)> {
    let items = answer["items"].as_array().into_iter().flatten();
    items.map(|item| (item["payload"].as_u64().unwrap(), item["fence"].as_u64().unwrap())).collect()
}

#[test]
#[ignore = "needs PostgreSQL"]
fn a_repeated_claim_gets_the_same_items_from_any_server() {
    for provider in PROVIDERS {
        let fixture = Fixture::on(provider);
        let (first, second) = (Served::start(&fixture, &[]), Served::start(&fixture, &[]));
        let items: Vec<_> = (0..9).map(|number| json!({ "payload": number })).collect();
        let added = first.ok("POST Q/items", &json!({ "items": items }).to_string());
        let claim = |server: &Served, robot| {
            let body = json!({ "robot": robot, "count": 2, "wait": "5s" }).to_string();
            claims(&server.send("POST Q/claim", &[("idempotency-key", "one")], &body).json)
        };
        std::thread::scope(|scope| {
            for repeat in [&first, &second, &first, &second].map(|server| scope.spawn(|| claim(server, "r"))) {
                assert_eq!(repeat.join().unwrap(), [(0, 1), (1, 1)], "{provider}");
            }
        });
        drop(first);
        assert_eq!(claim(&second, "another"), [(2, 1), (3, 1)]);
        let settle = |index: usize| {
            let settlements = json!([{ "id": added["items"][index]["id"], "fence": 1, "outcome": "succeeded" }]);
            let body = json!({ "robot": "r", "settlements": settlements, "claim": {} }).to_string();
            claims(&second.send("POST Q/settle", &[("idempotency-key", "two")], &body).json)
        };
        assert_eq!([settle(0), settle(0), claim(&second, "r")], [[(4, 1)], [(4, 1)], [(1, 1)]]);
        settle(1);
        assert_eq!(claim(&second, "r"), [(5, 1), (6, 1)], "the key is free once its items are settled");
    }
}

#[test]
fn a_repeated_claim_renews_its_lease_and_does_not_wait_behind_other_polls() {
    let fixture = Fixture::new();
    let server = Served::start(&fixture, &[]);
    server.add();
    let claim = |key| server.send("POST Q/claim", &[("idempotency-key", key)], r#"{"robot": "r", "wait": "30s"}"#).json;
    let first = claim("one");
    std::thread::scope(|scope| {
        let other = scope.spawn(|| claim("two"));
        until("the other poll waits", || {
            !server.send("GET /metrics", &[], "").text.contains("calls_total{verb=\"claim\"} 1\n")
        });
        let again = claim("one");
        assert!(!other.is_finished() && again["items"][0]["id"] == first["items"][0]["id"]);
        assert!(again["items"][0]["leaseExpiresAt"].as_str() > first["items"][0]["leaseExpiresAt"].as_str());
        server.add();
    });
}

#[test]
#[ignore = "needs PostgreSQL"]
fn an_idempotent_add_reports_a_different_payload() {
    for provider in PROVIDERS {
        let fixture = Fixture::on(provider);
        let server = Served::start(&fixture, &[]);
        server.ok("PUT Q", r#"{"uniqueKeys": true}"#);
        server.ok("POST Q/items", r#"{"items": [{"key": "a", "payload": 1}, {"key": "b", "payload": 1}]}"#);
        let items =
            [("a", 2), ("b", 1), ("c", 1), ("c", 2)].map(|(key, payload)| json!({ "key": key, "payload": payload }));
        for _ in 0..2 {
            let answer =
                server.send("POST Q/items", &[("idempotency-key", "k")], &json!({ "items": items }).to_string());
            let differs = [0, 1, 2, 3].map(|index| answer.json["items"][index]["payloadDiffers"] == true);
            assert_eq!(differs, [true, false, false, true], "{provider}: {answer:?}");
        }
    }
}

#[test]
#[ignore = "needs PostgreSQL"]
fn a_refused_add_leaves_its_key_free() {
    for provider in PROVIDERS {
        let fixture = Fixture::on(provider);
        let server = Served::start(&fixture, &[]);
        server.ok("POST Q/items", r#"{"items": [{"name": "book"}]}"#);
        let add = |name| {
            server.send(
                "POST Q/items",
                &[("idempotency-key", "k")],
                &json!({ "items": [{ "name": name }] }).to_string(),
            )
        };
        assert_eq!(["Book", "book", "other"].map(|name| add(name).status), [400, 200, 409], "{provider}");
    }
}

#[test]
fn fields_that_do_not_apply_are_reported() {
    let fixture = Fixture::new();
    let server = Served::start(&fixture, &[]);
    let id = server.add();
    server.ok("POST Q/claim", r#"{"robot": "r"}"#);
    let failed = json!({ "id": id, "fence": 1, "outcome": "failed", "kind": "business", "output": 1 });
    let settled = server.ok("POST Q/settle", &json!({ "robot": "r", "settlements": [failed] }).to_string());
    assert_eq!(settled["results"][0]["ignored"], json!(["output"]));
    assert_eq!(server.ok(&format!("POST /jobs/{id}/restart"), r#"{"name": "go"}"#)["ignored"], json!(["name"]));
    assert_eq!(server.ok(&format!("POST /jobs/{id}/resume"), r#"{"payload": 2}"#)["ignored"], json!(["payload"]));
    assert_eq!(server.ok(&format!("POST /jobs/{id}/signal"), r#"{"name": "go", "payload": 2}"#).get("ignored"), None);
    let bulk = r#"{"filter": {"status": "pending"}, "force": true, "runAt": "1h"}"#;
    assert_eq!(server.ok("POST /jobs/bulk/pause", bulk)["ignored"], json!(["force", "runAt"]));
    assert!(
        server.ok("POST Q/items?map=key=Reference", r#"{"items": []}"#)["warnings"].to_string().contains("ignored map")
    );
}

#[test]
fn a_repeat_that_waits_in_line_gets_what_its_first_request_takes() {
    let fixture = Fixture::new();
    let server = Served::start(&fixture, &[]);
    let claim = |key| server.send("POST Q/claim", &[("idempotency-key", key)], r#"{"robot": "r", "wait": "30s"}"#).json;
    let calls = || {
        let metrics = server.send("GET /metrics", &[], "").text;
        let count = metrics.lines().find_map(|line| line.strip_prefix(r#"acta_calls_total{verb="claim"} "#));
        count.map_or(0, |count| count.parse().unwrap())
    };
    std::thread::scope(|scope| {
        let [first, other, repeat] = ["one", "two", "one"].map(|key| {
            let (before, poll) = (calls(), scope.spawn(move || claim(key)));
            until("the line has been polled since", || calls() > before + 1);
            poll
        });
        let id = server.add();
        assert!([first, repeat].into_iter().all(|poll| poll.join().unwrap()["items"][0]["id"] == id));
        assert!(!other.is_finished());
        server.add();
    });
}

#[test]
fn the_traceparent_header_applies_to_items_without_one_and_spares_an_idempotency_key() {
    let fixture = Fixture::new();
    let server = Served::start(&fixture, &[]);
    let [first, second, own] = ["1", "2", "3"].map(|digit| format!("00-{}-{}-01", digit.repeat(32), digit.repeat(16)));
    let body = json!({ "items": [{}, { "traceparent": own }] }).to_string();
    for (key, context) in [("a", first.as_str()), ("a", &second), ("b", "invalid")] {
        assert_eq!(
            server.send("POST Q/items", &[("idempotency-key", key), ("traceparent", context)], &body).status,
            200
        );
    }
    let jobs = server.ok("GET /jobs", "");
    let contexts: Vec<_> = jobs["items"].as_array().unwrap().iter().map(|job| job["traceparent"].as_str()).collect();
    assert_eq!(contexts, [Some(own.as_str()), None, Some(&own), Some(&first)]);
}
