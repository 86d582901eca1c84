//! Tokens, roles and the checks that replace them on loopback.

use std::process::Command;

use serde_json::json;

use super::Served;
use crate::common::{Desk, until};

fn token(desk: &Desk, arguments: &str) -> String {
    format!("Bearer {}", desk.ok(&format!("tokens create {arguments}")).trim())
}

#[test]
fn every_route_refuses_a_missing_token_a_wrong_role_and_another_queues_token() {
    let desk = Desk::new();
    desk.write("job.json", r#"{"name": "t", "command": ["true"], "schedule": "@yearly"}"#);
    let id = desk.ok("buildout add --transactions t --payload 1");
    let roles = ["reader", "producer", "robot"].map(|role| (role, token(&desk, &format!("{role} --role {role}"))));
    let stranger = token(&desk, "stranger --role operator --transactions other");
    let server = Served::start(&desk, &["--jobdefs", "job.json"]);
    until("the schedule is registered", || !desk.json("schedules list").is_empty());
    let mut checked = 0;
    for (template, methods) in server.ok("GET /openapi.json", "")["paths"].as_object().unwrap() {
        let values = [
            ("{family}", "transactions"),
            ("{name}", "t"),
            ("{id}", id.trim()),
            ("{lane}", "a"),
            ("{limit}", "l"),
            ("{action}", "pause"),
        ];
        let path = values.iter().fold(template.clone(), |path, (name, value)| path.replace(name, value));
        for method in methods.as_object().unwrap().keys() {
            let allowed = match (method.as_str(), path.rsplit('/').next().unwrap()) {
                ("get", "healthz" | "readyz" | "openapi.json") => continue,
                ("get", "metrics" | "audit" | "outbox" | "quarantine") => "reader",
                ("get", _) => "reader producer robot",
                ("post", "items" | "preview") => "producer",
                ("post", "claim" | "settle" | "heartbeat" | "start" | "progress" | "steps" | "logs") => "robot",
                _ => "",
            };
            let line = format!("{} {path}", method.to_uppercase());
            let body = if path.contains("bulk") { r#"{"filter": {"queue": "transactions/t"}}"# } else { "" };
            let send = |token: &str| server.send(&line, &[("authorization", token)], body);
            assert_eq!((server.send(&line, &[], body).status, send("Bearer wrong").status), (401, 401), "{line}");
            for (role, token) in &roles {
                assert_eq!(send(token).status == 403, !allowed.contains(role), "{line} as {role}");
            }
            let answer = send(&stranger);
            let is_empty_list =
                answer.text.contains(r#""items":[]"#) || (path == "/jobs/export" && answer.text.lines().count() == 1);
            assert!(answer.status == 403 || (is_empty_list && !template.contains('{')), "{line}: {answer:?}");
            checked += 1;
        }
    }
    assert!(checked >= 40, "{checked}");
}

#[test]
fn a_token_is_hashed_acts_only_for_itself_and_can_be_revoked() {
    let desk = Desk::on("file");
    let id = desk.ok("buildout add --transactions t --payload 1");
    let (one, two) = (token(&desk, "one --role robot"), token(&desk, "two --role robot"));
    assert!(!std::fs::read_to_string(desk.path().join("root/.ledger.json")).unwrap().contains(&one[12..]));
    let server = Served::start(&desk, &[]);
    let claimed = server.send("POST Q/claim", &[("authorization", &one)], r#"{"robot": "r"}"#);
    assert_eq!(claimed.json["items"][0]["claimedBy"], "one/r");
    let body = json!({ "robot": "one/r", "settlements": [{ "id": id.trim(), "fence": 1, "outcome": "succeeded" }] })
        .to_string();
    assert_eq!(
        server.send("POST Q/settle", &[("authorization", &two)], &body).json["results"][0]["fault"],
        "lease-lost"
    );
    assert_eq!(server.send("POST Q/settle", &[("cookie", &one.replace("Bearer ", "acta_token="))], &body).status, 403);
    desk.ok("tokens revoke two");
    desk.ok("tokens revoke one");
    until("the token is refused", || server.send("GET Q", &[("authorization", &one)], "").status == 401);
    assert_eq!(server.send("GET Q", &[], "").status, 401);
}

#[test]
fn without_tokens_only_local_requests_are_served() {
    let desk = Desk::new();
    assert_eq!(desk.run(&["serve", "--listen", "0.0.0.0:0"]).code, Some(2));
    let server = Served::start(&desk, &[]);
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
fn https_is_served_from_a_certificate_and_a_key() {
    let desk = Desk::new();
    let identity = rcgen::generate_simple_self_signed(["127.0.0.1".into()]).unwrap();
    let certificate = desk.write("cert.pem", &identity.cert.pem());
    desk.write("key.pem", &identity.signing_key.serialize_pem());
    let server = Served::start(&desk, &["--tls-cert", "cert.pem", "--tls-key", "key.pem"]);
    let output =
        Command::new("curl").arg("--cacert").arg(certificate).arg(format!("{}/queues", server.url)).output().unwrap();
    assert!(server.url.starts_with("https:") && output.stdout == br#"{"items":[]}"#, "{output:?}");
}

#[test]
fn a_copy_takes_tokens_settings_and_logs_along() {
    let (desk, postgres) = (Desk::on("sqlite"), Desk::on("postgres"));
    token(&desk, "kept --role reader");
    desk.ok("queues set --queue work --max-lost-leases 0");
    desk.shell("echo hello", "");
    let id = desk.json("run job.json")[0]["id"].take();
    for pair in
        ["sqlite:root/acta.db", &postgres.database_url().unwrap(), "file:files", "sqlite:new/acta.db"].windows(2)
    {
        desk.ok(&format!("copy --from {} --to {}", pair[0], pair[1]));
    }
    for line in ["tokens list", "queues list --json", &format!("jobs logs {}", id.as_str().unwrap())] {
        assert_eq!(desk.ok(&format!("{line} --root new")), desk.ok(line));
    }
}
