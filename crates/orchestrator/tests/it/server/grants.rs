//! Tokens with single rights, and their expiry.

use super::Served;
use super::access::{routes, token};
use crate::common::{Fixture, until};

#[test]
fn each_right_opens_only_its_routes_and_shows_no_payload() {
    let fixture = Fixture::new();
    let id = fixture.ok(r#"buildout add --queue transactions/t --payload "confidential""#);
    let server = Served::start(&fixture, &[]);
    let mut lines: Vec<_> = routes(&fixture, &server, id.trim()).into_iter().map(|(_, line)| line).collect();
    lines.extend([format!("POST /jobs/{}/signal", id.trim()), format!("GET /ui/jobs/{}", id.trim())]);
    lines.extend(["POST /jobs/bulk/signal", "GET /ui", "GET /ui/jobs", "POST /session"].map(String::from));
    let grants = [
        ("add=transactions/t", "DELETE s, GET mapping, POST items, POST preview, POST uploads, PUT s"),
        ("add", "DELETE s, GET mapping, POST items, POST preview, POST uploads, PUT s"),
        ("signal=transactions/t", "GET lookup, POST signal"),
        ("metrics", "GET demand, GET metrics"),
        (
            "consume=transactions/t",
            "GET demand, GET lookup, GET t, POST attachments, POST children, POST claim, POST claim, POST deaths, POST heartbeat, POST hold, POST logs, POST on-failure, POST progress, POST settle, POST start, POST steps, POST stopping, POST stream, POST waits",
        ),
        // Only their bodies, which are empty here, say what these routes concern.
        (
            "add=jobs/t --grant consume=plain/t --grant signal=transactions/other",
            "POST claim, POST deaths, POST stopping",
        ),
    ];
    for (index, (grant, expected)) in grants.into_iter().enumerate() {
        let (token, mut opened) = (token(&fixture, &format!("t{index} --grant {grant}")), Vec::new());
        for line in &lines {
            let answer = server.send(line, &[("authorization", &token)], "");
            let last = line.rsplit('/').next().unwrap().split('?').next().unwrap();
            assert!(answer.status != 401 && !answer.text.contains("confidential"), "{grant}: {line}");
            if answer.status != 403 && !["healthz", "readyz", "openapi.json"].contains(&last) {
                opened.push(format!("{} {last}", line.split(' ').next().unwrap()));
            }
        }
        opened.sort();
        assert_eq!(opened.join(", "), expected, "{grant}");
    }
}

#[test]
fn rights_differ_by_queue() {
    let fixture = Fixture::new();
    let [own, other, watched, _] = ["t", "t", "watched", "managed"]
        .map(|queue| fixture.ok(&format!("buildout add --queue transactions/{queue} --payload 1")).trim().to_owned());
    let grants = "consume=transactions/t --grant add=jobs/out --grant read=transactions/watched --grant operate=transactions/managed";
    let token = token(&fixture, &format!("mixed --grant {grants}"));
    let server = Served::start(&fixture, &[]);
    let send = |line: &str, body| server.send(line, &[("authorization", &token)], body);
    let (claim, items) = (r#"{"robot": "r"}"#, r#"{"items": [{"payload": 1}]}"#);
    for (line, body, status) in [
        ("POST Q/claim", claim, 200),
        ("POST Q/items", items, 403),
        ("POST /queues/jobs/out/items", items, 200),
        ("POST /queues/jobs/out/claim", claim, 403),
        (&format!("GET /jobs/{own}/steps"), "", 200),
        (&format!("GET /jobs/{other}"), "", 403),
        (&format!("POST /jobs/{own}/cancel"), "", 403),
        (&format!("POST /jobs/{watched}/cancel"), "", 403),
    ] {
        assert_eq!(send(line, body).status, status, "{line}");
    }
    assert_eq!(send("GET /jobs", "").json["items"].as_array().unwrap().len(), 2);
    assert_eq!(send("POST /jobs/bulk/cancel", r#"{"filter": {"status": "pending"}}"#).json["matched"], 1);
    for (queue, has_actions) in [("watched", false), ("managed", true)] {
        assert_eq!(send(&format!("GET /ui/queues/transactions/{queue}"), "").text.contains("data-post"), has_actions);
    }
}

#[test]
fn naming_a_queue_opens_no_job_of_another() {
    let fixture = Fixture::new();
    let server = Served::start(&fixture, &[]);
    let [own, other] = ["t", "other"].map(|queue| {
        let id = fixture.ok(&format!("buildout add --queue transactions/{queue} --payload 1"));
        server.ok(&format!("POST /queues/transactions/{queue}/claim"), r#"{"robot": "r"}"#);
        id.trim().to_owned()
    });
    let token = token(&fixture, "r --grant consume=transactions/t");
    for (id, queue, status) in [
        (&own, "transactions/t", 204),
        (&own, "no queue", 400),
        (&other, "transactions/t", 404),
        (&other, "transactions/other", 403),
    ] {
        let headers = [("authorization", &*token), ("acta-queue", queue)];
        let step = r#"{"robot": "r", "fence": 1, "name": "n", "value": 1}"#;
        assert_eq!(server.send(&format!("POST /jobs/{id}/steps"), &headers, step).status, status, "{id} in {queue}");
    }
}

#[test]
fn a_token_expires_and_leaves_the_server_closed() {
    let fixture = Fixture::new();
    let server = Served::start(&fixture, &[]);
    let get = |token: &str| server.send("GET /queues", &[("authorization", token)], "");
    let brief = token(&fixture, "brief --role reader --expires 1s");
    until("it expires", || get(&brief).text.contains("has expired"));
    assert_eq!(server.send("GET /queues", &[], "").status, 401);
    assert!(fixture.ok("tokens list").contains("expired"));
    assert_eq!(get(&token(&fixture, "long --role reader --expires 90d")).status, 200);
}

#[test]
fn a_grant_that_could_be_misread_is_refused() {
    let fixture = Fixture::new();
    for (flags, fix) in [
        ("--grant add=t", "transactions/NAME"),
        ("--grant write", "consume"),
        ("--grant metrics=jobs/t", "whole ledger"),
        ("--grant add --queue transactions/t", "cannot be used with"),
        ("--grant add --expires 2020-01-01T00:00:00Z", "not in the future"),
    ] {
        let ended = fixture.run(&format!("tokens create x {flags}").split(' ').collect::<Vec<_>>());
        assert!(ended.code == Some(2) && ended.err.contains(fix), "{flags}: {ended:?}");
    }
}
