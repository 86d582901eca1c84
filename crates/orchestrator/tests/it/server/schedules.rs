//! Schedules of jobdefs, and those that applications store.

use std::collections::BTreeSet;

use serde_json::json;

use super::Served;
use super::access::token;
use crate::common::{Fixture, PROVIDERS, until};

#[test]
fn a_job_gets_its_tick_and_its_schedule_can_be_removed() {
    let fixture = Fixture::new();
    fixture.shell(r#"echo "$ACTA_ITEM_ID $ACTA_SCHEDULED_AT" >>ticks"#, r#", "schedule": "@every 1s""#);
    let server = Served::start(&fixture, &["--jobdefs", "job.json"]);
    until("a job has run", || fixture.read("ticks").contains('\n'));
    let ticks = fixture.read("ticks");
    let (id, tick) = ticks.lines().next().unwrap().split_once(' ').unwrap();
    assert_eq!(server.ok(&format!("GET /jobs/{id}"), "")["scheduledAt"], tick);
    assert_eq!(tick.parse::<acta_core::Timestamp>().unwrap().as_millis() % 1_000, 0);
    fixture.ok("schedules delete work");
    assert_eq!(server.ok("GET /audit", "")["items"][0]["action"], "remove schedule work");
    assert_eq!(server.send("POST /schedules/work/remove", &[], "").status, 404);
}

#[test]
#[ignore = "needs PostgreSQL"]
fn two_servers_fire_a_stored_schedule_once_for_each_tick_and_through_a_kill() {
    for provider in PROVIDERS {
        let fixture = Fixture::on(provider);
        let (first, second) = (Served::start(&fixture, &[]), Served::start(&fixture, &[]));
        let body = r#"{"schedule": "@every 1s", "job": "report", "payload": {"n": 1}, "maxAttempts": 7, "timeout": "1m",
            "cost": 3, "metadata": {"tenant": "north"}}"#;
        let stored = first.ok("PUT Q/schedules/often", body);
        assert_eq!((&stored["job"], &stored["storedBy"]), (&json!("report"), &json!("anonymous")));
        let jobs = || second.ok("GET /jobs", "")["items"].as_array().unwrap().clone();
        until("two ticks have fired", || jobs().len() >= 2);
        drop(first);
        let before = jobs().len();
        until("the other server goes on", || jobs().len() >= before + 2);
        second.ok("DELETE Q/schedules/often", "");
        let jobs = jobs();
        let ticks: BTreeSet<_> = jobs.iter().map(|job| job["scheduledAt"].as_str().unwrap()).collect();
        assert_eq!(ticks.len(), jobs.len(), "{provider}");
        let fields = ["name", "payload", "maxAttempts", "timeout"].map(|name| jobs[0][name].clone());
        assert_eq!(fields, [json!("report"), json!({ "n": 1 }), json!(7), json!("1m")]);
        assert_eq!((&jobs[0]["cost"], &jobs[0]["metadata"]), (&json!(3), &json!({ "tenant": "north" })));
        assert_eq!(second.ok("GET /schedules", "")["items"], json!([]));
    }
}

#[test]
fn a_stored_schedule_carries_no_command_and_replaces_only_its_own_kind() {
    let fixture = Fixture::new();
    fixture.write("job.json", r#"{"name": "own", "command": ["true"], "schedule": "@yearly", "maxAttempts": 4}"#);
    let token = token(&fixture, "shop --grant add");
    let server = Served::start(&fixture, &["--jobdefs", "job.json"]);
    until("the jobdef's schedule is registered", || !fixture.json("schedules list").is_empty());
    let send = |line: &str, body: &str| server.send(line, &[("authorization", &token)], body);
    let daily = r#"{"schedule": "@daily", "job": "own", "maxAttempts": 2}"#;
    assert_eq!(send("PUT Q/schedules/s", daily).json["storedBy"], "shop");
    let large = json!({ "schedule": "@daily", "payload": "x".repeat(16 << 10) }).to_string();
    for (line, body, status, text) in [
        ("PUT Q/schedules/s", r#"{"schedule": "@daily", "command": ["true"]}"#, 400, "unknown field"),
        ("PUT Q/schedules/s", r#"{"schedule": "0 0 31 2 *"}"#, 400, "never fires"),
        ("PUT Q/schedules/s", r#"{"schedule": "@daily", "timezone": "Mars"}"#, 400, "timezone"),
        ("PUT Q/schedules/s", r#"{"schedule": "@daily", "priority": 1}"#, 400, "priority"),
        ("PUT Q/schedules/s", r#"{"schedule": "@daily", "maxAttempts": 0}"#, 400, "maxAttempts"),
        ("PUT Q/schedules/s", &large, 400, "16384"),
        ("PUT Q/schedules/own", daily, 409, "a jobdef"),
        ("DELETE Q/schedules/own", "", 409, "a jobdef"),
        ("PUT /queues/plain/other/schedules/s", daily, 409, "another queue"),
        ("DELETE /queues/plain/other/schedules/s", "", 409, "another queue"),
        ("DELETE Q/schedules/absent", "", 204, ""),
    ] {
        let answer = send(line, body);
        assert!(
            answer.status == status && answer.text.contains(text) && answer.text.len() < 1_000,
            "{line}: {answer:?}"
        );
    }
    // The options are the schedule's own, and leave the jobdef's defaults as they were.
    for (name, attempts) in [("s", 2), ("own", 4)] {
        let id = fixture.json(&format!("schedules trigger {name}"))[0]["lastJob"].as_str().unwrap().to_owned();
        assert_eq!(fixture.json(&format!("jobs show {id}"))[0]["maxAttempts"], attempts);
    }
}

#[test]
fn a_producer_cannot_undo_a_pause_and_its_schedule_is_noticed_when_its_token_ends() {
    let fixture = Fixture::new();
    let [shop, next] = ["shop", "next"].map(|name| token(&fixture, &format!("{name} --grant add")));
    let server = Served::start(&fixture, &[]);
    let store =
        |token: &str| server.send("PUT Q/schedules/s", &[("authorization", token)], r#"{"schedule": "@yearly"}"#).json;
    let is_paused_again = || {
        for _ in 0..2 {
            assert_eq!(server.send("DELETE Q/schedules/s", &[("authorization", &shop)], "").status, 204);
        }
        store(&shop)["paused"] == true
    };
    store(&shop);
    for (actions, is_paused) in [("pause", true), ("resume", false), ("pause", true), ("delete", false)] {
        fixture.ok(&format!("schedules {actions} s"));
        assert_eq!(is_paused_again(), is_paused, "after {actions}");
    }

    let alerts = || fixture.json("alerts").iter().map(|alert| alert["kind"].clone()).collect::<Vec<_>>();
    assert!(alerts().is_empty());
    assert!(fixture.run(&["tokens", "revoke", "shop"]).err.contains("schedules delete s"));
    assert_eq!(alerts(), ["schedule-abandoned"]);
    assert!(fixture.ok("alerts").contains("transactions/t"));
    assert_eq!(store(&next)["storedBy"], "next");
    assert!(alerts().is_empty());
}
