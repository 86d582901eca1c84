//! The command line and the HTTP API call the same operations, so they agree.

use serde_json::{Value, json};

use super::Served;
use crate::common::{Fixture, PROVIDERS, wait};

fn each<'v>(list: &'v Value, field: &str) -> Vec<&'v str> {
    list["items"].as_array().unwrap().iter().map(|item| item[field].as_str().unwrap()).collect()
}

#[test]
#[ignore = "slow, and needs PostgreSQL; runs in ./test full"]
fn concurrent_changes_of_different_settings_are_all_kept() {
    for fixture in PROVIDERS.map(Fixture::on) {
        let server = Served::start(&fixture, &[]);
        for round in 2..22 {
            let (count, span) = (round.to_string(), format!("{round}m"));
            let commands = [["--lease", &span], ["--retention", &span], ["--max-attempts", &count]]
                .map(|[flag, value]| fixture.start(&["queues", "set", "--queue", "transactions/t", flag, value]));
            let limit = fixture.start(&["limits", "set", "all", "--queue", "transactions/t", "--concurrency", &count]);
            server.ok("PATCH Q", &format!(r#"{{"maxLostLeases": {round}}}"#));
            for ended in commands.into_iter().chain([limit]).map(wait) {
                assert_eq!(ended.code, Some(0), "{ended:?}");
            }
            let settings = &server.ok("GET Q", "")["settings"];
            let found = ["lease", "retention", "maxAttempts", "maxLostLeases"].map(|name| settings[name].clone());
            assert_eq!(found, [json!(span), json!(span), json!(round), json!(round)], "{}", fixture.provider());
            assert_eq!(server.ok("GET Q/limits", "")["items"][0]["concurrency"], round);
        }
    }
}

#[test]
fn a_bulk_action_goes_page_by_page_and_meets_each_job_once() {
    let fixture = Fixture::new();
    let server = Served::start(&fixture, &[]);
    server.ok("POST Q/items", &json!({ "items": vec![json!({ "payload": 1 }); 5] }).to_string());
    let (mut request, mut changed) = (json!({ "filter": { "status": "ready" }, "name": "go", "limit": 2 }), Vec::new());
    loop {
        let page = server.ok("POST /jobs/bulk/signal", &request.to_string());
        changed.push(page["changed"].clone());
        let Some(next) = page.get("next") else { break };
        request["after"] = next.clone();
    }
    assert_eq!(changed, [2, 2, 1]);
    let erase = server.send("POST /jobs/bulk/erase", &[], &request.to_string());
    assert!(erase.status == 400 && erase.json["field"] == "limit", "{erase:?}");
    for (member, value, field) in [("limit", json!(1_001), "limit"), ("limit", Value::Null, "after")] {
        request[member] = value;
        let refused = server.send("POST /jobs/bulk/signal", &[], &request.to_string());
        assert!(refused.status == 400 && refused.json["field"] == field, "{refused:?}");
    }
}

#[test]
fn a_patch_changes_only_what_it_names() {
    let fixture = Fixture::new();
    let server = Served::start(&fixture, &[]);
    server.ok("PUT Q", r#"{"lease": "1m", "maxAttempts": 2, "uniqueKeys": true}"#);
    let settings = server.ok("PATCH Q", r#"{"lease": null, "maxAttempts": 5}"#)["settings"].clone();
    assert_eq!(settings, json!({"maxAttempts": 5, "uniqueKeys": true}));
    for (body, field) in
        [(r#"{"maxAttempts": 0}"#, "maxAttempts"), (r#"{"leese": "1m"}"#, "leese"), (r#"{"lease": 1.5}"#, "lease")]
    {
        let refused = server.send("PATCH Q", &[], body);
        assert!(refused.status == 400 && refused.json["field"] == field, "{refused:?}");
    }
    assert_eq!(server.ok("GET Q", "")["settings"], settings);
}

#[test]
#[ignore = "needs PostgreSQL"]
fn both_interfaces_write_the_same_audit_log() {
    for fixture in PROVIDERS.map(Fixture::on) {
        let server = Served::start(&fixture, &[]);
        fixture.ok("buildout add --queue transactions/t --payload 1 --lane north");
        let operations = [
            ("queues pause", "POST Q/pause", "{}"),
            ("queues resume", "POST Q/resume", "{}"),
            ("lanes pause north", "POST Q/lanes/north/pause", "{}"),
            ("lanes resume north", "POST Q/lanes/north/resume", "{}"),
            ("limits set all --concurrency 1", "PUT Q/limits/all", r#"{"concurrency": 1}"#),
            ("limits delete all", "DELETE Q/limits/all", ""),
        ];
        for (command, ..) in operations {
            fixture.ok(&format!("{command} --queue transactions/t --reason maintenance"));
        }
        let log = server.ok("GET /audit", "");
        assert_eq!((each(&log, "actor"), each(&log, "reason")), (vec!["operator"; 6], vec!["maintenance"; 6]));
        for (_, line, body) in operations {
            server.ok(line, body);
        }

        let (mut actions, mut cursor) = (Vec::new(), String::new());
        for _ in 0..3 {
            let page = server.ok(&format!("GET /audit?limit=4{cursor}"), "");
            actions.extend(each(&page, "action").into_iter().map(String::from));
            cursor = page["next"].as_str().map_or_default(|next| format!("&cursor={next}"));
        }
        assert_eq!((cursor.as_str(), actions[5].as_str()), ("", "pause transactions/t"), "{actions:?}");
        assert_eq!(actions[..6], actions[6..], "{}", fixture.provider());
    }
}

#[test]
#[ignore = "needs PostgreSQL"]
fn a_job_behind_a_full_limit_is_explained_as_limited() {
    for fixture in PROVIDERS.map(Fixture::on) {
        let server = Served::start(&fixture, &[]);
        fixture.ok("limits set all --queue transactions/t --concurrency 1");
        let [running, waiting] = [server.add(), server.add()];
        server.ok("POST Q/claim", r#"{"robot": "r"}"#);
        let printed = fixture.json(&format!("jobs explain {waiting}")).remove(0);
        assert_eq!((&printed["reason"], &printed["blocker"]["id"]), (&json!("limited"), &json!(running)));
        assert_eq!(printed, server.ok(&format!("GET /jobs/{waiting}/explanation"), ""));
    }
}

#[test]
fn import_hints_use_the_syntax_of_their_interface_and_leave_user_text_alone() {
    let fixture = Fixture::new();
    let server = Served::start(&fixture, &[]);
    let send = |query: &str, file| server.send(&format!("POST Q/items{query}"), &[("content-type", "text/csv")], file);
    for (query, file, parts) in [
        ("", "Max Attempts\n--keep going\n", ["`keep=Max+Attempts`", "--keep going"]),
        ("?keep=--map", "a\n1\n", ["`keep` names \"--map\"", "[\"a\"]"]),
        ("", "runAt\n27-03-25\n", ["`dateFormat=dmy`", "27-03-25"]),
        ("", "runAt\n2031-03-04 09:00\n", ["`timezone`", "Europe/Berlin"]),
    ] {
        let refused = send(query, file);
        let detail = refused.json["detail"].as_str().unwrap();
        assert!(refused.status == 400 && parts.iter().all(|part| detail.contains(part)), "{detail}");
    }
    let asked = send("", "runAt,lane\n03/04/2031,a&b\n").json;
    assert_eq!(
        (&asked["code"], &asked["questions"][1]["rows"][0]["text"]),
        (&json!("question"), &json!("03/04/2031 | a&b"))
    );
    let answers = [0, 1].map(|nth| asked["questions"][nth]["answers"][1]["options"].as_str().unwrap());
    assert_eq!(answers, ["map=lane=lane", "dateFormat=mdy"]);
    let file = "Max Attempts\n--keep going\n";
    assert!(send("?keep=Max+Attempts", file).status < 300, "the hint works as written");
    fixture.write("rows.csv", file);
    let refused = fixture.run(&["buildout", "add", "--queue", "transactions/t", "--from", "rows.csv"]);
    assert!(refused.err.contains("--keep 'Max Attempts'"), "{refused:?}");
}

#[test]
fn every_qualified_spelling_names_the_same_queue_everywhere() {
    let fixture = Fixture::new();
    let server = Served::start(&fixture, &[]);
    for (spellings, bare) in [
        (&["jobs/q", "queues/q"][..], "--queue q"),
        (&["transactions/q"], "--queue transactions/q"),
        (&["plain/q"], "--queue plain/q"),
    ] {
        for spelling in spellings {
            let id = fixture.ok(&format!("buildout add --queue {spelling} --payload 1")).trim().to_owned();
            assert_eq!(server.ok(&format!("GET /queues/{spelling}"), "")["path"], spellings[0]);
            for line in [format!("GET /queues/{spelling}/items"), format!("GET /jobs?queue={spelling}")] {
                assert_eq!(each(&server.ok(&line, ""), "id")[0], id, "{line}");
            }
            assert_eq!(server.send(&format!("GET /ui/queues/{spelling}"), &[], "").status, 200);
            assert_eq!(fixture.json(&format!("jobs list {bare}"))[0]["id"], id);
        }
    }
    let refused = fixture.run(&["jobs", "list", "--queue", "job/q"]);
    assert!(refused.code == Some(2) && refused.err.contains("jobs/"), "{refused:?}");
}

#[test]
fn a_robot_learns_of_the_namesakes_that_its_token_may_use() {
    let fixture = Fixture::new();
    for queue in ["jobs/t", "plain/t"] {
        fixture.ok(&format!("buildout add --queue {queue} --payload 1"));
    }
    let refused = fixture.run(&["buildout", "claim", "--queue", "transactions/t", "--robot", "r"]);
    assert!(refused.err.contains("did you mean jobs/t or plain/t?"), "{refused:?}");
    let token = fixture.ok("tokens create robot --grant consume=transactions/t --grant consume=queues/t");
    let (server, token) = (Served::start(&fixture, &[]), format!("Bearer {}", token.trim()));
    let empty = server.send("POST Q/claim", &[("authorization", &token)], r#"{"robot": "r"}"#);
    assert_eq!((empty.status, empty.headers["acta-other-queues"].to_str().unwrap()), (204, "jobs/t"));
}

#[test]
#[ignore = "needs PostgreSQL"]
fn an_attribute_reaches_the_robot_from_every_way_to_add() {
    const TICK: &str = "2031-03-04T09:00:00.000Z";
    for fixture in PROVIDERS.map(Fixture::on) {
        let server = Served::start(&fixture, &[]);
        fixture.ok(&format!("buildout add --queue transactions/t --payload 1 --scheduled-at {TICK}"));
        let body = format!(r#"{{"items": [{{"payload": 1, "scheduledAt": "{TICK}"}}]}}"#);
        server.ok("POST Q/items", &body);
        assert!(server.send("POST Q/items", &[("idempotency-key", "k")], &body).status < 300);
        fixture.write("rows.jsonl", &format!(r#"{{"payload": 1, "scheduledAt": "{TICK}"}}"#));
        fixture.ok("buildout add --queue transactions/t --from rows.jsonl");
        fixture.write("rows.csv", "Day,Amount\n04.03.2031 09:00,1\n");
        fixture
            .ok("buildout add --queue transactions/t --from rows.csv --map scheduledAt=Day --date-format dmy --timezone UTC");
        assert_eq!(each(&server.ok("POST Q/claim", r#"{"robot": "r", "count": 9}"#), "scheduledAt"), [TICK; 5]);
    }
}
