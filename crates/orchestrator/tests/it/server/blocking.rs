//! Servers and workers behind an application's open PostgreSQL transaction.

use std::io::{BufRead, BufReader, Write};
use std::process::{Command, Stdio};

use acta_testkit::postgres::{program, sql};
use serde_json::json;

use super::Served;
use crate::common::{Fixture, Running, until};

/// Runs a query in a transaction that stays open until it is dropped, or for 90 s.
pub(super) fn keep_open(fixture: &Fixture, query: &str) -> Running {
    let mut psql = Command::new(program("psql"));
    psql.args(["-qAtX", "-v", "ON_ERROR_STOP=1"]).args(fixture.database_url());
    let mut psql = Running(psql.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().unwrap());
    writeln!(psql.0.stdin.as_mut().unwrap(), "SET idle_in_transaction_session_timeout = '90s'; BEGIN; {query};")
        .unwrap();
    BufReader::new(psql.0.stdout.as_mut().unwrap()).lines().next().unwrap().unwrap();
    psql
}

pub(super) fn until_blocked(fixture: &Fixture) {
    let query = "SELECT count(*) FROM pg_stat_activity WHERE datname = current_database() AND wait_event_type = 'Lock'";
    until("a call waits", || sql(&fixture.database_url().unwrap(), query).unwrap() != ["0"]);
}

#[test]
#[ignore = "slow, and needs PostgreSQL; runs in ./test full"]
fn blocked_requests_get_503_while_others_are_served() {
    let fixture = Fixture::on("postgres");
    let server = Served::start(&fixture, &[]);
    server.add();
    let _open = keep_open(&fixture, "SELECT acta.enqueue('a', '1', dedup_key => 'k')");
    std::thread::scope(|scope| {
        let post = || server.send("POST /queues/plain/a/items", &[], r#"{"items": [{"dedupKey": "k"}]}"#);
        let blocked = [(); 6].map(|()| scope.spawn(post));
        until_blocked(&fixture);
        assert_eq!(server.ok("POST Q/claim", r#"{"robot": "r"}"#)["items"][0]["fence"], 1);
        server.ok("GET /readyz", "");
        for answer in blocked.map(|request| request.join().unwrap()) {
            assert!(answer.status == 503 && answer.headers.contains_key("retry-after"), "{answer:?}");
        }
    });
}

#[test]
#[ignore = "slow, and needs PostgreSQL; runs in ./test full"]
fn jobs_keep_their_leases_and_are_settled_behind_an_open_claim() {
    let fixture = Fixture::on("postgres");
    fixture.shell("echo >>runs; until [ -e go ]; do sleep 0.05; done; sleep 6", r#", "queue": "t", "lease": "5s""#);
    fixture.ok("limits set all --queue transactions/t --concurrency 9");
    let server = Served::start(&fixture, &[]);
    let id = server.add();
    server.ok("POST Q/claim", r#"{"robot": "r"}"#);
    server.ok("POST Q/items", r#"{"items": [{"name": "work"}]}"#);
    let _worker =
        Running(fixture.start(&["worker", "--queue", "transactions/t", "--robots", "3", "--jobdefs", "job.json"]));
    until("the job runs", || fixture.read("runs") == "\n");
    let _open = keep_open(&fixture, "SELECT count(*) FROM acta.claim('transactions/t', 'sql')");
    until_blocked(&fixture);
    fixture.write("go", "");
    until("the worker's job is settled", || server.ok("GET Q", "")["statuses"]["successful"] == 1);
    assert_eq!(fixture.jobs()[1].job.standing.fence, 1);
    assert_eq!(server.send("POST Q/claim", &[], r#"{"robot": "r"}"#).status, 503);
    let settle =
        json!({ "robot": "r", "settlements": [{ "id": id, "fence": 1, "outcome": "succeeded" }], "claim": {} });
    assert_eq!(server.ok("POST Q/settle", &settle.to_string())["results"][0]["state"], "succeeded");
}

#[test]
#[ignore = "needs PostgreSQL"]
fn the_step_of_a_locked_job_holds_up_no_other_step() {
    let fixture = Fixture::on("postgres");
    let server = Served::start(&fixture, &[]);
    let [locked, free] = [server.add(), server.add()];
    server.ok("POST Q/claim", r#"{"robot": "r", "count": 2}"#);
    let step = r#"{"robot": "r", "fence": 1, "name": "s", "value": 1}"#;
    let save = |id: &str| server.ok(&format!("POST /jobs/{id}/steps"), step);
    std::thread::scope(|scope| {
        let open = keep_open(&fixture, "SELECT job FROM acta.standing ORDER BY job LIMIT 1 FOR UPDATE");
        let blocked = scope.spawn(|| save(&locked));
        until_blocked(&fixture);
        save(&free);
        assert!(!blocked.is_finished());
        drop(open);
    });
    assert_eq!(sql(&fixture.database_url().unwrap(), "SELECT count(*) FROM acta.steps").unwrap(), ["2"]);
}

#[test]
#[ignore = "needs PostgreSQL"]
fn the_reports_on_a_locked_job_keep_their_order() {
    let fixture = Fixture::on("postgres");
    let server = Served::start(&fixture, &[]);
    let [locked, free] = [server.add(), server.add()];
    server.ok("POST Q/claim", r#"{"robot": "r", "count": 2}"#);
    let report = |id: &str, text: &str| {
        let body = json!({ "robot": "r", "fence": 1, "text": text }).to_string();
        assert!(server.send(&format!("POST /jobs/{id}/progress"), &[], &body).status < 300);
    };
    std::thread::scope(|scope| {
        let open = keep_open(&fixture, "SELECT job FROM acta.standing ORDER BY job LIMIT 1 FOR UPDATE");
        scope.spawn(|| report(&locked, "first"));
        until_blocked(&fixture);
        scope.spawn(|| report(&locked, "second"));
        report(&free, "other");
        drop(open);
    });
    assert_eq!(server.ok(&format!("GET /jobs/{locked}"), "")["progress"], "second");
}

#[test]
#[ignore = "slow, and needs PostgreSQL; runs in ./test full"]
fn a_bulk_action_that_stops_part_of_the_way_fails_and_can_be_repeated() {
    let fixture = Fixture::on("postgres");
    let server = Served::start(&fixture, &[]);
    server.ok("POST Q/items", &json!({ "items": vec![json!({ "payload": 1 }); 300] }).to_string());
    let cancel = r#"{"filter": {"status": "ready"}}"#;
    let open = keep_open(&fixture, "SELECT job FROM acta.standing ORDER BY job DESC LIMIT 1 FOR UPDATE");
    let stopped = server.send("POST /jobs/bulk/cancel", &[], cancel);
    assert!(stopped.status == 503 && stopped.json.to_string().contains("part of the way"), "{stopped:?}");
    drop(open);
    let left = server.ok("GET Q", "")["states"]["ready"].as_u64().unwrap();
    assert!((1..300).contains(&left), "{left}");
    assert_eq!(server.ok("POST /jobs/bulk/cancel", cancel)["changed"], left);
}
