//! The rights of people who have signed in. The browser tests cover the identity provider, which is down here.

use acta::internal::sessions::{Person, SessionPolicy};
use acta_testkit::block_on;

use super::Served;
use super::access::{routes, token};
use crate::common::{Fixture, PROVIDERS, until};

const SETTINGS: &str = r#"
[sign_in]
issuer = "http://127.0.0.1:0"
client_id = "acta"
server_url = "http://localhost"

[sign_in.groups]
readers = ["read"]
clerks = ["add=transactions/t"]
others = ["operate=transactions/other"]
operators = ["operate"]
"#;

/// The cookie of a new session.
fn sign_in(fixture: &Fixture, group: &str, length: &str) -> String {
    let policy = SessionPolicy::new(&[(group.into(), vec!["operate".into()])].into(), length.parse().unwrap()).unwrap();
    let person = Person { name: format!("{group}@example.com"), subject: "1".into(), groups: vec![group.into()] };
    format!("acta_token={}", block_on(policy.begin(&acta::Ledger::over(fixture.store()), person)).unwrap())
}

#[test]
#[ignore = "slow; runs in ./test full"]
fn on_every_route_a_session_has_the_rights_of_a_token_with_its_grants() {
    let fixture = Fixture::new();
    fixture.write("orchestrator.toml", SETTINGS);
    let id = fixture.ok("buildout add --queue transactions/t --payload 1");
    let server = Served::closed(&fixture, &[]);
    let mut lines: Vec<_> = routes(&fixture, &server, id.trim()).into_iter().map(|(_, line)| line).collect();
    lines.retain(|line| !["GET /healthz", "GET /readyz", "GET /openapi.json"].contains(&line.as_str()));
    let pages = [
        "",
        "/queues",
        "Q",
        "/jobs",
        "/search",
        "/failures",
        "/imports",
        "/schedules",
        "/workers",
        "/drains",
        "/outbox",
        "/audit",
        "/api",
        "/lab",
    ];
    lines.extend(pages.map(|page| format!("GET /ui{page}")));
    lines.extend([
        format!("GET /ui/jobs/{}", id.trim()),
        format!("POST /jobs/{}/erase", id.trim()),
        "POST /remote/1".into(),
    ]);
    let ended = sign_in(&fixture, "operators", "1h");
    fixture.ok("sessions end Operators@example.com");
    let void = [ended, sign_in(&fixture, "operators", "1ms"), sign_in(&fixture, "removed", "1h"), String::new()];
    let pairs = [("readers", "read"), ("clerks", "add=transactions/t"), ("others", "operate=transactions/other")]
        .map(|(group, grant)| (sign_in(&fixture, group, "1h"), token(&fixture, &format!("{group} --grant {grant}"))));
    let operator = sign_in(&fixture, "operators", "1h");
    for line in &lines {
        let status = |header| server.send(line, &[header, ("acta-dashboard", "1")], "").status;
        for cookie in &void {
            assert_eq!(status(("cookie", cookie)), 401, "{line}");
        }
        for (cookie, token) in &pairs {
            assert_eq!(status(("cookie", cookie)), status(("authorization", token)), "{line}");
        }
        let without_header = server.send(line, &[("cookie", &operator)], "").status;
        assert_eq!(without_header == 403, !line.starts_with("GET"), "{line}");
    }
}

#[test]
#[ignore = "needs PostgreSQL"]
fn a_session_works_on_every_server_and_the_audit_log_names_its_person() {
    for provider in PROVIDERS {
        let fixture = Fixture::on(provider);
        fixture.write("orchestrator.toml", SETTINGS);
        fixture.ok("buildout add --queue transactions/t --payload 1");
        let (servers, cookie) = ([(); 2].map(|()| Served::closed(&fixture, &[])), sign_in(&fixture, "operators", "1h"));
        let status =
            |index: usize, line| servers[index].send(line, &[("cookie", &cookie), ("acta-dashboard", "1")], "").status;
        assert_eq!((status(0, "POST Q/pause"), status(1, "GET Q")), (200, 200));
        assert_eq!(fixture.json("sessions list")[0]["person"], "operators@example.com");
        assert_eq!((status(1, "DELETE /session"), status(0, "GET Q")), (204, 401));
        let entries = fixture.json("audit");
        assert!(
            entries.len() == 3 && entries.iter().all(|entry| entry["actor"] == "operators@example.com"),
            "{entries:?}"
        );
    }
}

#[test]
fn a_ledger_with_sign_in_is_never_open() {
    let fixture = Fixture::new();
    let earlier = Served::start(&fixture, &[]);
    fixture.write("orchestrator.toml", SETTINGS);
    assert_eq!(Served::closed(&fixture, &[]).send("GET /queues", &[], "").status, 401);
    until("a server without the settings closes", || earlier.send("GET /queues", &[], "").status == 401);
    assert!(fixture.run(&["serve", "--allow-anonymous"]).err.contains("never open"));
    assert_eq!(fixture.run(&["tokens", "create", "readers@example.com", "--role", "reader"]).code, Some(2));
    for (right, wrong, message) in
        [("//localhost", "//acta.example", "server_url must"), ("\"read\"", "\"write\"", "the rights are")]
    {
        fixture.write("orchestrator.toml", &SETTINGS.replace(right, wrong));
        let ended = fixture.run(&["serve"]);
        assert!(ended.code == Some(2) && ended.err.contains(message), "{ended:?}");
    }
}
