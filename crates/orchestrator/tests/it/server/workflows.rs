//! Children and dependencies over HTTP, with restricted tokens, and from programs.

use serde_json::{Value, json};

use super::Served;
use super::access::token;
use crate::common::{Fixture, PROVIDERS};

fn ids(page: &Value) -> Vec<&str> {
    page["items"].as_array().unwrap().iter().map(|item| item["id"].as_str().unwrap()).collect()
}

#[test]
#[ignore = "needs PostgreSQL"]
fn a_workflow_runs_and_is_retried_over_http_on_every_provider() {
    for fixture in PROVIDERS.map(Fixture::on) {
        let server = Served::start(&fixture, &[]);
        let post = |path: &str, body: Value| server.ok(&format!("POST {path}"), &body.to_string());
        let claim = |queue: &str| post(&format!("{queue}/claim"), json!({"robot": "r", "count": 9}));
        let settle = |queue: &str, id: &str, mut body: Value| {
            body["id"] = id.into();
            let results = post(&format!("{queue}/settle"), json!({"robot": "r", "settlements": [body]}));
            assert_eq!(results["results"][0]["fault"], Value::Null);
        };
        let items = json!([{"ref": "a", "payload": 1}, {"payload": 2, "after": ["a"]}]);
        let add = || {
            server
                .send("POST /queues/plain/p/items", &[("Idempotency-Key", "k")], &json!({"items": items}).to_string())
                .json
        };
        let added = add();
        assert_eq!(ids(&add()), ids(&added));
        let (parent, last) = (ids(&added)[0], ids(&added)[1]);
        for line in ["POST Q/items", "POST Q/items/preview"] {
            let refused = server.send(line, &[], r#"{"items": [{"payload": 1}, {"payload": 1, "after": ["a"]}]}"#);
            assert!(refused.status == 400 && refused.text.contains("neither the id"), "{refused:?}");
        }
        assert_eq!(ids(&claim("/queues/plain/p")), [parent]);

        let mut spawn = json!({"robot": "r", "fence": 1, "step": "s", "queue": "transactions/t", "items": [{"payload": 1}, {"payload": 2}]});
        let spawned = post(&format!("/jobs/{parent}/children"), spawn.clone());
        assert_eq!(post(&format!("/jobs/{parent}/children"), spawn.clone()), spawned);
        spawn["fence"] = 2.into();
        assert_eq!(server.send(&format!("POST /jobs/{parent}/children"), &[], &spawn.to_string()).status, 409);
        settle("/queues/plain/p", parent, json!({"fence": 1, "outcome": "wait", "signal": "acta.children"}));
        let children = claim("Q");
        let children = ids(&children);
        settle("Q", children[0], json!({"fence": 1, "outcome": "succeeded", "output": 7}));
        let explained = server.ok(&format!("GET /jobs/{parent}/explanation"), "").to_string();
        assert!(explained.contains(children[1]) && !explained.contains(children[0]), "{explained}");

        post(&format!("/jobs/{parent}/cancel"), json!({}));
        settle("Q", children[1], json!({"fence": 1, "outcome": "cancelled"}));
        assert_eq!(server.ok(&format!("GET /jobs/{last}"), "")["exception"]["code"], "dependency-failed");
        assert_eq!(post(&format!("/jobs/{parent}/retry"), json!({}))["changed"], 3);
        assert_eq!(ids(&claim("Q")), [children[1]]);
        let counts = server.ok(&format!("GET /jobs/{parent}/children/counts"), "");
        assert_eq!((&counts["succeeded"], &counts["unfinished"]), (&json!(1), &json!(1)));
        let first = server.ok(&format!("GET /jobs/{parent}/children?limit=1"), "");
        let second = server.ok(&format!("GET /jobs/{parent}/children?cursor={}", first["next"].as_str().unwrap()), "");
        assert_eq!(
            (&first["items"][0]["output"], ids(&second), &second["next"]),
            (&json!(7), vec![children[1]], &Value::Null)
        );
        assert_eq!(server.ok(&format!("GET /jobs/{last}/graph"), "")["nodes"].as_array().unwrap().len(), 4);
        assert_eq!(server.send(&format!("GET /ui/jobs/{parent}"), &[], "").status, 200);
        fixture.ok("doctor");
    }
}

#[test]
fn a_link_shows_nothing_of_a_queue_that_a_token_may_not_read() {
    let fixture = Fixture::new();
    let secret = fixture.ok(r#"buildout add --queue hidden --key confidential --payload "confidential""#);
    let secret = secret.trim();
    let waiter = fixture.ok(&format!("buildout add --queue transactions/t --after {secret}"));
    let (waiter, parent) = (waiter.trim(), fixture.ok("buildout add --queue transactions/t").trim().to_owned());
    fixture.ok(&format!("jobs cancel {secret}"));
    let operator = token(&fixture, "operator --role operator --queue transactions/t");
    let server = Served::start(&fixture, &[]);
    let send = |line: &str, body: Value| server.send(line, &[("authorization", &operator)], &body.to_string());
    for line in ["/jobs/ID", "/jobs/ID/dependencies", "/jobs/ID/graph", "/jobs/ID/explanation", "/ui/jobs/ID"] {
        let answer = server.send(&format!("GET {}", line.replace("ID", waiter)), &[("authorization", &operator)], "");
        assert!(answer.status == 200 && !answer.text.contains("confidential"), "{line}: {answer:?}");
    }
    let after = json!([{"payload": 1, "after": [secret], "always": true}]);
    let refused = send("POST Q/items", json!({"items": after}));
    assert!(refused.status == 403 && refused.json.to_string().contains("queue of a dependency"), "{}", refused.json);
    let shadowing = json!([{"payload": 1, "key": "k", "ref": secret}, {"payload": 1, "key": "n", "after": [secret]}]);
    assert_eq!(send("POST Q/items?replaceFailed=true", json!({"items": shadowing})).status, 403);
    assert_eq!(ids(&send("POST Q/claim", json!({"robot": "r"})).json), [parent.as_str()]);
    for (queue, items) in [("plain/hidden", json!([{"payload": 1}])), ("transactions/t", after)] {
        let spawn = json!({"robot": "r", "fence": 1, "step": "s", "queue": queue, "detached": true, "items": items});
        assert_eq!(send(&format!("POST /jobs/{parent}/children"), spawn).status, 403, "{queue}");
    }
    assert_eq!(send(&format!("POST /jobs/{waiter}/retry"), json!({})).json["changed"], 0);
}

#[test]
fn a_ref_opens_no_duplicate_to_a_token_that_may_not_read() {
    let fixture = Fixture::new();
    let robot = token(&fixture, "robot --grant add=transactions/t --grant consume=transactions/t");
    let server = Served::start(&fixture, &[]);
    for (unique, status) in [(false, 200), (true, 403)] {
        let items = json!([{"payload": 1, "key": "k", "unique": unique, "ref": "a"}, {"payload": 1, "after": ["a"]}]);
        assert_eq!(
            server.send("POST Q/items", &[("authorization", &robot)], &json!({"items": items}).to_string()).status,
            status
        );
    }
}

#[test]
fn the_ref_of_a_corrected_row_stands_for_its_job() {
    let fixture = Fixture::new();
    let server = Served::start(&fixture, &[]);
    let failed = fixture.ok("buildout add --queue transactions/t --key k --unique");
    let failed = failed.trim();
    fixture.ok("buildout claim --queue transactions/t --robot r");
    let reject = json!({"robot": "r", "settlements": [{"id": failed, "fence": 1, "outcome": "failed", "kind": "business", "message": "no"}]});
    server.ok("POST Q/settle", &reject.to_string());
    let items = |name| {
        json!({"items": [{"payload": {}, "key": "k", "ref": "a"}, {"payload": 1, "key": "n", "after": [name]}]})
            .to_string()
    };
    assert_eq!(server.send("POST Q/items?replaceFailed=true", &[], &items("b")).status, 400);
    let added = server.ok("POST Q/items?replaceFailed=true", &items("a"));
    assert_eq!(added["items"][0]["replaced"], true);
    assert_eq!(ids(&server.ok(&format!("GET /jobs/{}/dependencies", ids(&added)[1]), "")), [failed]);
}

const WORKER: [&str; 8] = ["worker", "--robots=1", "--queue", "jobs/q", "--jobdefs", "job.json", "--once", "--json"];

#[test]
fn a_bad_line_fails_the_attempt_with_its_number_and_spawns_nothing() {
    for (line, words) in [
        ("{", "line 2"),
        (r#"{"payload": 1, "lan": "x"}"#, "lan"),
        (r#"{"payload": 1, "detached": true, "after": ["x"]}"#, "line 2"),
    ] {
        let fixture = Fixture::new();
        fixture.write("lines", &format!("{{\"payload\": 1}}\n{line}\n"));
        fixture.shell(r#"cp lines "$ACTA_SPAWN_FILE""#, r#", "queue": "jobs/q", "maxAttempts": 1"#);
        fixture.ok("buildout add --queue jobs/q --job-name work");
        fixture.run(&WORKER);
        let [found] = &fixture.jobs()[..] else { panic!("{line} has spawned") };
        let failure = found.job.detail.exception.as_ref().unwrap();
        assert!(failure.code.as_deref() == Some("bad-spawn") && failure.message.contains(words), "{failure:?}");
    }
}

#[test]
fn lines_are_spawned_by_queue_and_may_not_change_once_they_are() {
    let fixture = Fixture::new();
    fixture.shell(r#"cp lines "$ACTA_SPAWN_FILE""#, r#", "queue": "jobs/q", "maxAttempts": 1"#);
    let parent = fixture.ok("buildout add --queue jobs/q --job-name work");
    let parent = parent.trim();
    let pairs = "{\"payload\": 1}\n{\"payload\": 2, \"queue\": \"plain/rows\"}\n".repeat(3);
    // Only the ledger refuses this line, after the others have been spawned.
    let refused = json!({"payload": 3, "queue": "plain/other", "after": [parent]});
    for (lines, words) in [(format!("{pairs}{refused}"), "line 7"), (pairs.replace('2', "4"), "other lines")] {
        fixture.write("lines", &lines);
        fixture.run(&WORKER);
        assert!(fixture.ok(&format!("jobs show {parent}")).contains(words), "{words}");
        fixture.ok(&format!("jobs retry {parent}"));
    }
    fixture.write("lines", &pairs);
    fixture.ok(&WORKER.join(" "));
    let children = fixture.json(&format!("jobs children {parent}"));
    assert_eq!(children.iter().map(|child| &child["payload"]).collect::<Vec<_>>(), [1, 1, 1, 2, 2, 2]);
}

/// On files, a spawn into another queue takes several writes.
#[test]
#[ignore = "slow; runs in ./test full"]
fn a_crash_at_any_write_of_a_spawn_neither_loses_nor_repeats_a_child() {
    for write in 1.. {
        let fixture = Fixture::on("file");
        let script = r#"[ "$ACTA_PHASE" = 2 ] || echo '{"queue": "plain/rows", "payload": 1}' > "$ACTA_SPAWN_FILE""#;
        fixture.shell(script, r#", "queue": "jobs/q", "maxAttempts": 2"#);
        let parent = fixture.ok("buildout add --queue jobs/q --job-name work");
        let parent = parent.trim();
        let ended = fixture.command(&WORKER).env("ACTA_FAILPOINT", format!("rename:{write}")).output().unwrap();
        if ended.status.success() {
            assert!(write > 4, "only {write} writes");
            return;
        }
        fixture.ok(&format!("jobs cancel {parent} --force"));
        fixture.ok(&format!("jobs retry {parent}"));
        fixture.ok(&WORKER.join(" "));
        let children = fixture.json(&format!("jobs children {parent}"));
        assert_eq!((children.len(), fixture.jobs().len()), (1, 2), "write {write}");
        assert_eq!(children[0]["status"], "unfinished");
        fixture.ok("doctor");
    }
}

#[test]
#[ignore = "needs PostgreSQL"]
fn a_correction_offers_the_retry_of_the_dependents_which_need_attention_until_then() {
    for fixture in PROVIDERS.map(Fixture::on) {
        let server = Served::start(&fixture, &[]);
        let plan = r#"{"items": [{"ref": "a", "key": "a", "payload": 1}, {"after": ["a"]}, {"after": ["a"]}]}"#;
        let added = server.ok("POST Q/items", plan);
        let [first, second, third] = ids(&added)[..] else { panic!("{added}") };
        let reject = || {
            let fence = server.ok("POST Q/claim", r#"{"robot": "r"}"#)["items"][0]["fence"].take();
            let failure = json!({ "id": first, "fence": fence, "outcome": "failed", "kind": "business" });
            server.ok("POST Q/settle", &json!({ "robot": "r", "settlements": [failure], "claim": {} }).to_string());
        };
        let alert = || fixture.json("alerts").into_iter().find(|alert| alert["kind"] == "cancelled-dependents");
        let offer = format!("jobs retry {first}");
        reject();
        assert_eq!(alert(), None, "the failure has its own alert");
        assert!(fixture.run(&["jobs", "restart", first, "--payload", "2"]).err.contains(&offer));
        reject();
        assert!(
            server
                .ok("POST Q/items?replaceFailed=true", r#"{"items": [{"key": "a", "payload": 3}]}"#)
                .to_string()
                .contains(&offer)
        );
        reject();
        assert!(server.ok(&format!("POST /jobs/{first}/restart"), "")["hint"].as_str().unwrap().contains(&offer));
        assert!(server.send(&format!("GET /ui/jobs/{first}"), &[], "").text.contains("Retry workflow"));
        assert_eq!(alert().unwrap()["job"], second);
        fixture.ok(&format!("jobs cancel {second}"));
        assert_eq!(alert().unwrap()["job"], third);
        fixture.ok(&offer);
        assert_eq!(alert(), None);
        assert_eq!([1, 2].map(|index| fixture.jobs()[index].job.standing.state.word()), ["cancelled", "waiting"]);
    }
}

#[test]
fn the_copies_of_a_report_keep_their_dependencies() {
    let fixture = Fixture::new();
    let first = fixture.ok("buildout add --queue old --payload 1");
    fixture.ok(&format!("buildout add --queue old --payload 2 --always --after {}", first.trim()));
    fixture.ok("jobs export --queue old --output report.jsonl");
    fixture.ok("buildout add --queue new --from report.jsonl");
    let copies = fixture.json("jobs list --queue new");
    assert_eq!((&copies[0]["after"], &copies[0]["always"]), (&json!([copies[1]["id"]]), &json!(true)));
}
