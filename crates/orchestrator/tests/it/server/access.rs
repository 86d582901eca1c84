//! Tokens, roles and the checks that replace them on loopback.

use std::process::Command;

use serde_json::json;

use super::Served;
use crate::common::{Fixture, PROVIDERS, until};

/// The method and path template of every route, and a request line for the queue `t`, an import and the job `id`.
pub(super) fn routes(fixture: &Fixture, server: &Served, id: &str) -> Vec<(String, String)> {
    fixture.write("rows.csv", "note\nconfidential\n");
    fixture.ok("buildout add --queue transactions/t --from rows.csv");
    let import = format!("/imports/{}", fixture.json("imports list")[0]["id"].as_str().unwrap());
    let values = [
        ("/imports/{id}", &*import),
        ("{family}", "transactions"),
        ("{name}", "t"),
        ("{id}", id),
        ("{lane}", "a"),
        ("{limit}", "l"),
        ("{schedule}", "s"),
        ("{attachment}", "0123456789abcdef0123456789abcdef"),
        ("{action}", "pause"),
        ("/lookup", "/lookup?key=k&queue=transactions%2Ft"),
    ];
    let mut routes = Vec::new();
    for (path, methods) in server.ok("GET /openapi.json", "")["paths"].as_object().unwrap() {
        for method in methods.as_object().unwrap().keys() {
            let template = format!("{} {path}", method.to_uppercase());
            let line = values.iter().fold(template.clone(), |line, (name, value)| line.replace(name, value));
            routes.push((template, line));
        }
    }
    routes
}

pub(super) fn token(fixture: &Fixture, arguments: &str) -> String {
    format!("Bearer {}", fixture.ok(&format!("tokens create {arguments}")).trim())
}

#[test]
fn every_route_refuses_a_missing_token_a_wrong_role_and_another_queues_token() {
    let fixture = Fixture::new();
    fixture.write("job.json", r#"{"name": "t", "command": ["true"], "schedule": "@yearly"}"#);
    let id = fixture.ok("buildout add --queue transactions/t --payload 1");
    let roles = ["reader", "producer", "robot"].map(|role| (role, token(&fixture, &format!("{role} --role {role}"))));
    let stranger = token(&fixture, "stranger --role operator --queue transactions/other");
    let server = Served::start(&fixture, &["--jobdefs", "job.json"]);
    until("the schedule is registered", || !fixture.json("schedules list").is_empty());
    let mut checked = 0;
    for (template, line) in routes(&fixture, &server, id.trim()) {
        let (method, path) = line.split_once(' ').unwrap();
        let allowed = match (method, path.rsplit('/').next().unwrap()) {
            ("GET", "healthz" | "readyz" | "openapi.json") => continue,
            ("GET", "metrics" | "audit" | "outbox" | "quarantine") => "reader",
            ("GET", "mapping") | ("POST", "items" | "preview" | "uploads") | ("PUT" | "DELETE", "s") => "producer",
            ("GET", _) => "reader producer robot",
            (
                "POST",
                "claim" | "settle" | "heartbeat" | "start" | "progress" | "steps" | "logs" | "children" | "attachments"
                | "hold" | "waits" | "on-failure" | "stopping" | "deaths" | "stream",
            ) => "robot",
            _ => "",
        };
        let body = match path {
            "/claim" => r#"{"robot": "r", "queues": [{"queue": "transactions/t", "names": ["other"]}]}"#,
            "/workers/deaths" => r#"{"workers": ["0123456789abc"]}"#,
            _ if path.contains("bulk") => r#"{"filter": {"queue": "transactions/t"}}"#,
            _ => "",
        };
        let send = |token: &str| server.send(&line, &[("authorization", token)], body);
        assert_eq!((server.send(&line, &[], body).status, send("Bearer wrong").status), (401, 401), "{line}");
        for (role, token) in &roles {
            assert_eq!(send(token).status == 403, !allowed.contains(role), "{line} as {role}");
        }
        let answer = send(&stranger);
        let is_empty_list = answer.text.contains(r#""items":[]"#)
            || answer.text == r#"{"failed":0,"retrying":0,"handled":0,"groups":[]}"#
            || answer.text == r#"{"count":0}"#
            || path == "/workers/stopping"
            || (path == "/jobs/export" && answer.text.lines().count() == 1);
        assert!(answer.status == 403 || (is_empty_list && !template.contains('{')), "{line}: {answer:?}");
        checked += 1;
    }
    assert!(checked >= 40, "{checked}");
}

#[test]
fn a_token_is_hashed_acts_only_for_itself_and_can_be_revoked() {
    let fixture = Fixture::on("file");
    let id = fixture.ok("buildout add --queue transactions/t --payload 1");
    let (one, two) = (token(&fixture, "one --role robot"), token(&fixture, "two --role robot"));
    assert!(!std::fs::read_to_string(fixture.path().join("root/.ledger.json")).unwrap().contains(&one[12..]));
    let server = Served::start(&fixture, &[]);
    let claimed = server.send("POST Q/claim", &[("authorization", &one)], r#"{"robot": "r"}"#);
    assert_eq!(claimed.json["items"][0]["claimedBy"], "one/r");
    let body = json!({ "robot": "one/r", "settlements": [{ "id": id.trim(), "fence": 1, "outcome": "succeeded" }] })
        .to_string();
    assert_eq!(
        server.send("POST Q/settle", &[("authorization", &two)], &body).json["results"][0]["fault"],
        "lease-lost"
    );
    assert_eq!(server.send("POST Q/settle", &[("cookie", &one.replace("Bearer ", "acta_token="))], &body).status, 403);
    fixture.ok("tokens revoke two");
    fixture.ok("tokens revoke one");
    until("the token is refused", || server.send("GET Q", &[("authorization", &one)], "").status == 401);
    assert_eq!(server.send("GET Q", &[], "").status, 401);
}

#[test]
fn without_tokens_only_local_requests_are_served() {
    let fixture = Fixture::new();
    assert_eq!(fixture.run(&["serve", "--listen", "0.0.0.0:0"]).code, Some(2));
    let server = Served::start(&fixture, &[]);
    for (header, status) in [
        (("host", "other.example"), 403),
        (("origin", "http://localhost:1"), 403),
        (("content-type", "text/plain"), 415),
        (("origin", &server.url), 200),
    ] {
        assert_eq!(server.send("POST Q/items", &[header], r#"{"items": []}"#).status, status, "{header:?}");
    }
}

#[test]
#[ignore = "needs curl"]
fn https_is_served_from_a_certificate_and_a_key() {
    let fixture = Fixture::new();
    let identity = rcgen::generate_simple_self_signed(["127.0.0.1".into()]).unwrap();
    let certificate = fixture.write("cert.pem", &identity.cert.pem());
    fixture.write("key.pem", &identity.signing_key.serialize_pem());
    let server = Served::start(&fixture, &["--tls-cert", "cert.pem", "--tls-key", "key.pem"]);
    let output =
        Command::new("curl").arg("--cacert").arg(certificate).arg(format!("{}/queues", server.url)).output().unwrap();
    assert!(server.url.starts_with("https:") && output.stdout == br#"{"items":[]}"#, "{output:?}");
}

#[test]
#[ignore = "needs PostgreSQL"]
fn a_copy_takes_tokens_settings_and_logs_along() {
    let (fixture, postgres) = (Fixture::on("sqlite"), Fixture::on("postgres"));
    token(&fixture, "kept --role reader");
    fixture.ok("queues set --queue work --max-lost-leases 0");
    fixture.shell("echo hello", "");
    let id = fixture.json("run job.json")[0]["id"].take();
    for pair in
        ["sqlite:root/acta.db", &postgres.database_url().unwrap(), "file:files", "sqlite:new/acta.db"].windows(2)
    {
        fixture.ok(&format!("copy --from {} --to {}", pair[0], pair[1]));
    }
    for line in ["tokens list", "queues list --json", &format!("jobs logs {}", id.as_str().unwrap())] {
        assert_eq!(fixture.ok(&format!("{line} --root new")), fixture.ok(line));
    }
}

#[test]
#[ignore = "needs PostgreSQL"]
fn a_ledger_that_has_had_tokens_stays_closed() {
    for provider in PROVIDERS {
        let fixture = Fixture::on(provider);
        let running = Served::start(&fixture, &[]);
        running.ok("GET /queues", "");
        let revoked = token(&fixture, "last --role reader");
        fixture.ok("tokens revoke last");
        let statuses = |server: &Served| {
            [&[][..], &[("authorization", &*revoked)]].map(|headers| server.send("GET /queues", headers, "").status)
        };
        assert_eq!(statuses(&Served::closed(&fixture, &[])), [401, 401]);
        until("the server that never saw the token closes", || statuses(&running) == [401, 401]);
        assert_eq!(statuses(&Served::start(&fixture, &[])), [200, 401]);
        token(&fixture, "new --role reader");
        let flagged = Served::start(&fixture, &[]);
        fixture.ok("tokens revoke new");
        assert_eq!(statuses(&flagged), [401, 401]);
    }
}

#[test]
fn a_revocation_by_an_earlier_release_closes_the_ledger_too() {
    let fixture = Fixture::new();
    let entry = json!({ "at": "2026-10-03T09:12:00Z", "action": "revoke token last" });
    let record = acta_core::interface::Record::new("audit", "1", &entry).unwrap();
    acta_testkit::block_on(fixture.store().swap_record(None, record)).unwrap();
    assert_eq!(Served::closed(&fixture, &[]).send("GET /queues", &[], "").status, 401);
}

#[test]
fn an_open_server_says_so() {
    let fixture = Fixture::new();
    let _server = Served::logged(&fixture, &[]);
    assert!(fixture.read("log").contains("this server is open"));
}

#[test]
fn a_bound_token_uses_and_lists_only_the_processors_of_its_queues() {
    let fixture = Fixture::new();
    fixture.write("ours.json", r#"{"name": "book", "queue": "t", "command": ["true"]}"#);
    fixture.write("theirs.json", r#"{"name": "payroll", "command": ["true"]}"#);
    fixture.ok("buildout add --queue transactions/t --payload 1");
    let bound = token(&fixture, "bound --role operator --queue transactions/t");
    let server = Served::start(&fixture, &["--jobdefs", "ours.json", "theirs.json"]);
    let drain =
        |name| server.send("POST Q/drains", &[("authorization", &bound)], &json!({ "processor": name }).to_string());
    let refused = drain("payroll");
    assert_eq!((refused.status, &refused.text), (403, &drain("unknown").text));
    for text in [refused.text, server.send("GET /uiQ", &[("authorization", &bound)], "").text] {
        assert!(text.contains("book") && !text.contains("payroll"), "{text}");
    }
    assert_eq!(drain("book").status, 200);
}

#[test]
fn a_revocation_ends_a_long_poll() {
    let fixture = Fixture::new();
    let (robot, reader) = (token(&fixture, "robot --role robot"), token(&fixture, "reader --role reader"));
    let server = Served::start(&fixture, &[]);
    std::thread::scope(|scope| {
        let poll = scope
            .spawn(|| server.send("POST Q/claim", &[("authorization", &robot)], r#"{"robot": "r", "wait": "60s"}"#));
        until("it waits", || {
            server.send("GET /metrics", &[("authorization", &reader)], "").text.contains(r#"verb="claim""#)
        });
        fixture.ok("tokens revoke robot");
        until("the token is refused", || server.send("GET Q", &[("authorization", &robot)], "").status == 401);
        fixture.ok("buildout add --queue transactions/t --payload 1");
        assert_eq!(poll.join().unwrap().status, 401);
    });
}

#[test]
fn a_token_can_report_only_the_deaths_of_its_own_workers() {
    let fixture = Fixture::new();
    fixture.ok("buildout add --queue transactions/t --payload 1");
    let (one, two) = (token(&fixture, "one --role robot"), token(&fixture, "two --role robot"));
    let server = Served::start(&fixture, &[]);
    let claim = |id| server.send("POST Q/claim", &[("authorization", &one), ("acta-worker", id)], r#"{"robot": "r"}"#);
    assert_eq!((claim("worker-1").status, claim("0123456789abc").status), (400, 200));
    for (token, count) in [(&two, 0), (&one, 1)] {
        let answer =
            server.send("POST /workers/deaths", &[("authorization", token)], r#"{"workers": ["0123456789abc"]}"#);
        assert_eq!(answer.json["count"], count);
    }
}
