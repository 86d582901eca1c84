//! `serve --test-clock`

use serde_json::json;

use super::Served;
use crate::common::Fixture;

#[test]
fn a_test_server_skips_to_a_tick_and_never_goes_back() {
    let fixture = Fixture::on("sqlite");
    let server = Served::start(&fixture, &["--test-clock"]);
    server.ok("PUT Q/schedules/yearly", r#"{"schedule": "@yearly"}"#);
    let tick = server.ok("POST /test/clock", "{}")["nextTickAt"].clone();
    let moved = server.ok("POST /test/clock", &json!({ "to": tick }).to_string());
    assert!(moved["now"].as_str() >= tick.as_str() && moved["nextTickAt"].as_str() > tick.as_str(), "{moved}");
    assert_eq!(server.ok("POST Q/claim", r#"{"robot": "r"}"#)["items"][0]["scheduledAt"], tick);
    assert!(server.ok("POST /test/clock", r#"{"to": "2020-01-01T00:00:00Z"}"#)["now"].as_str() >= tick.as_str());
}

#[test]
fn a_test_server_keeps_jobs_past_their_retention() {
    let fixture = Fixture::on("sqlite");
    let server = Served::start(&fixture, &["--test-clock"]);
    let id = server.ok("POST Q/items", r#"{"items": [{}]}"#)["items"][0]["id"].as_str().unwrap().to_owned();
    server.ok(&format!("POST /jobs/{id}/cancel"), "{}");
    server.ok("POST /test/clock", r#"{"to": "2999-01-01T00:00:00Z"}"#);
    assert_eq!(server.ok(&format!("GET /jobs/{id}"), "")["id"], id);
}

#[test]
fn a_real_ledger_refuses_a_test_clock() {
    for fixture in ["sqlite", "file"].map(Fixture::on) {
        fixture.ok("buildout add --queue transactions/t --payload 1");
        let refused = fixture.run(&["serve", "--listen", "127.0.0.1:0", "--test-clock"]);
        assert!(refused.code == Some(2) && refused.err.contains("needs a new SQLite ledger"), "{refused:?}");
        assert_eq!(Served::start(&fixture, &[]).send("POST /test/clock", &[], "{}").status, 409);
    }
}
