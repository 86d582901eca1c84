//! Drains and one-off workers report what happened in the ledger, and what they leave.

use serde_json::json;

use super::Served;
use super::drains::finished;
use crate::common::{Fixture, PROVIDERS, until, wait};

const DRAIN: &str = "drain --queue transactions/t --processor job.json";

fn add(fixture: &Fixture, count: usize, flags: &str) {
    fixture.write("items.jsonl", &"{\"payload\": 1}\n".repeat(count));
    fixture.ok(format!("buildout add --queue transactions/t --from items.jsonl --take repeats {flags}").trim());
}

#[test]
#[ignore = "slow, and needs PostgreSQL; runs in ./test full"]
fn a_drain_under_a_rate_works_every_item() {
    for provider in PROVIDERS {
        let fixture = Fixture::on(provider);
        fixture.shell("true", "");
        // Whatever the machine's speed, under one of these a start becomes possible just after an empty claim.
        for (rate, count) in [(5, 10), (10, 20), (20, 40), (50, 40)] {
            fixture.ok(&format!("limits set all --queue transactions/t --rate {rate}/1s"));
            add(&fixture, count, "");
            let drain = fixture.json(DRAIN).remove(0);
            assert!(drain["successful"] == count && drain["remaining"] == 0, "{provider}: {drain}");
        }
    }
}

#[test]
#[ignore = "needs PostgreSQL"]
fn an_empty_claim_under_a_rate_never_says_held() {
    let fixture = Fixture::on("postgres");
    fixture.ok("limits set all --queue transactions/t --rate 10/1s");
    add(&fixture, 40, "");
    let server = Served::start(&fixture, &[]);
    loop {
        let answer = server.send("POST Q/claim", &[], r#"{"robot": "r"}"#);
        match answer.headers.get("acta-reason") {
            Some(reason) if reason == "empty" => break,
            Some(reason) => assert_ne!(reason, "held"),
            None => {
                let done = json!({ "id": answer.json["items"][0]["id"], "fence": 1, "outcome": "succeeded" });
                server.ok("POST Q/settle", &json!({ "robot": "r", "settlements": [done] }).to_string());
            }
        }
    }
}

#[test]
#[ignore = "needs PostgreSQL"]
fn items_that_expire_or_end_elsewhere_count_even_when_they_are_pruned() {
    for provider in PROVIDERS {
        let fixture = Fixture::on(provider);
        fixture.shell("echo >started; until [ -e go ]; do sleep 0.05; done", "");
        let server = Served::start(&fixture, &[]);
        let reject = || {
            let id = server.add();
            fixture.ok("buildout claim --queue transactions/t --robot other");
            fixture.ok(&format!("buildout fail {id} --fence 1 --business --reason no"));
        };
        reject();
        server.add();
        let drain = fixture.start(&DRAIN.split(' ').collect::<Vec<_>>());
        until("it runs", || fixture.read("started") == "\n");
        server.ok("POST Q/items", &json!({ "items": vec![json!({ "expiresAt": "1ms" }); 15] }).to_string());
        server.ok("PUT Q?applyRetention=true", r#"{"retention": "1s"}"#);
        until("the expired items and the earlier failure are pruned", || fixture.jobs().len() == 1);
        server.ok("PUT Q", "{}");
        reject();
        fixture.write("go", "");
        let ended = wait(drain);
        let expected = "successful 1, business exceptions 1, system exceptions 15";
        assert!(ended.code == Some(1) && ended.out.contains(expected), "{provider}: {ended:?}");
    }
}

#[test]
fn a_stored_drain_counts_what_ended_while_no_server_ran_it() {
    let fixture = Fixture::new();
    fixture.shell("true", "");
    let server = Served::start(&fixture, &["--jobdefs", "job.json", "--no-drains"]);
    let [cancelled, paused, _] = [(); 3].map(|()| server.add());
    let drain = server.ok("POST Q/drains", r#"{"processor": "work"}"#);
    fixture.ok(&format!("jobs cancel {cancelled}"));
    fixture.ok(&format!("jobs pause {paused}"));
    let drain = finished(&Served::start(&fixture, &["--jobdefs", "job.json"]), &drain);
    assert_eq!(
        ["successful", "systemExceptions", "cancelled", "remaining"].map(|count| drain[count].clone()),
        [1, 0, 1, 1]
    );
    assert_eq!(drain["left"], json!([format!("1 ready ({paused}): the job is paused")]));
}

#[test]
fn a_drain_whose_queue_is_deleted_has_not_finished() {
    let fixture = Fixture::new();
    fixture.shell("true", "");
    let server = Served::start(&fixture, &["--jobdefs", "job.json"]);
    server.add();
    server.ok("POST Q/pause", "");
    let drain = server.ok("POST Q/drains", r#"{"processor": "work"}"#);
    server.ok("DELETE Q?force=true", "");
    assert_eq!(finished(&server, &drain)["state"], "failed");
}

#[test]
fn a_one_off_worker_says_what_it_leaves() {
    let fixture = Fixture::new();
    fixture.shell("true", r#", "queue": "t""#);
    fixture.ok("limits set slow --queue transactions/t --rate 1/1h");
    add(&fixture, 4, "--job-name work");
    add(&fixture, 1, "--job-name other --run-at 1h");
    let ended =
        fixture.run(&["worker", "--queue", "transactions/t", "--jobdefs", "job.json", "--robots", "2", "--once"]);
    for expected in ["left 3 ready", "allows the next start at", "left 1 scheduled", "no jobdef other"] {
        assert!(ended.code == Some(0) && ended.err.contains(expected), "{expected}: {ended:?}");
    }
}
