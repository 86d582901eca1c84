//! Working a whole queue: with the documented curl robot, with a drain on the server and with `drain`.

use std::process::Command;

use serde_json::{Value, json};

use super::{Q, Served};
use crate::common::{Fixture, PROVIDERS, repository, until};

pub(super) fn finished(server: &Served, drain: &Value) -> Value {
    let line = format!("GET Q/drains/{}", drain["id"].as_str().unwrap());
    until("the drain ends", || server.ok(&line, "")["state"] != "running");
    server.ok(&line, "")
}

#[test]
#[ignore = "slow, and needs PostgreSQL, curl and jq; runs in ./test full"]
fn a_thousand_transactions_are_worked_and_the_counts_agree() {
    let rows: Vec<_> =
        (0..1_000).map(|n| format!("INV-{n},{},{}", n % 10 - 1, if n % 20 == 1 { "yes" } else { "no" })).collect();
    let examples = repository("examples/robots");
    for (provider, by_curl) in PROVIDERS.into_iter().flat_map(|provider| [(provider, true), (provider, false)]) {
        let fixture = Fixture::on(provider);
        let server = Served::start(&fixture, &["--jobdefs", examples.to_str().unwrap()]);
        server.send("POST Q/items", &[("content-type", "text/csv")], &format!("key,amount,flaky\n{}", rows.join("\n")));
        if by_curl {
            let output = Command::new("sh")
                .arg(examples.join("curl-robot.sh"))
                .arg(format!("{}{Q}", server.url))
                .output()
                .unwrap();
            assert_eq!(
                (output.status.code(), String::from_utf8_lossy(&output.stdout).lines().count()),
                (Some(0), 1_050)
            );
        } else {
            let drain = finished(
                &server,
                &server.ok("POST Q/drains", r#"{"processor": "book-wave", "robots": 2, "waveSize": 100}"#),
            );
            assert_eq!(
                ["successful", "businessExceptions", "retries", "remaining"].map(|count| drain[count].clone()),
                [900, 100, 50, 0]
            );
        }
        assert_eq!(
            server.ok("GET Q", "")["statuses"],
            json!({ "successful": 900, "business-exception": 100 }),
            "{provider}"
        );
    }
}

#[test]
fn a_drain_survives_a_kill_and_can_be_cancelled() {
    let fixture = Fixture::new();
    fixture.shell("touch started; until [ -e go ]; do sleep 0.05; done", r#", "lease": "3s""#);
    let start = || Served::start(&fixture, &["--jobdefs", "job.json"]);
    let server = start();
    server.add();
    let drain = server.ok("POST Q/drains", r#"{"processor": "work"}"#);
    until("it runs", || fixture.path().join("started").exists());
    drop(server);
    fixture.write("go", "");
    let server = start();
    assert_eq!(finished(&server, &drain)["successful"], 1);

    server.ok("POST Q/pause", "");
    let drain = server.ok("POST Q/drains", r#"{"processor": "work"}"#);
    assert_eq!(server.send("POST Q/drains", &[], r#"{"processor": "work"}"#).status, 409);
    server.ok(&format!("POST Q/drains/{}/cancel", drain["id"].as_str().unwrap()), "");
    assert_eq!(finished(&server, &drain)["state"], "cancelled");
}

#[test]
fn an_unanswered_item_fails_and_a_missing_program_costs_no_attempt() {
    let fixture = Fixture::new();
    fixture.ok("queues set --queue transactions/t --backoff none");
    fixture.ok("buildout add --queue transactions/t --payload 1");
    fixture.ok("buildout add --queue transactions/t --payload 2 --run-at 1h30m");
    let drain = || fixture.run(&["drain", "--queue", "transactions/t", "--processor", "job.json", "--wave-size", "5"]);
    fixture.write("job.json", r#"{"name": "work", "command": ["no-such-program"]}"#);
    assert_eq!((drain().code, fixture.jobs()[0].job.standing.attempts), (Some(2), 0));
    fixture.shell("echo '{}'", "");
    let ended = drain();
    assert!(ended.code == Some(1) && ended.out.contains("system exceptions 1, retries 2, left 1"), "{ended:?}");
    assert_eq!(fixture.json("jobs list --status failed")[0]["exception"]["code"], "unanswered");
}

#[test]
#[ignore = "needs jq"]
fn answers_are_settled_while_the_wave_runs_and_a_forced_cancel_spares_the_rest() {
    let fixture = Fixture::new();
    let script = r#"echo >>starts; jq -c '{id, status, outcome: "succeeded"}' >all; head -1 all; until [ -e go ]; do sleep 0.05; done; sleep 0.5; tail -2 all"#;
    fixture.shell(script, r#", "lease": "10m""#);
    let server = Served::start(&fixture, &["--jobdefs", "job.json"]);
    let [_, _, last] = [(); 3].map(|()| server.add());
    let start = || server.send("POST Q/drains", &[], r#"{"processor": "work", "waveSize": 3}"#);
    let answers = std::thread::scope(|scope| [(); 4].map(|()| scope.spawn(start)).map(|thread| thread.join().unwrap()));
    let started: Vec<_> = answers.iter().filter(|answer| answer.status != 409).collect();
    assert_eq!(started.len(), 1);
    until("the first answer is settled", || server.ok("GET Q", "")["statuses"]["successful"] == 1);
    until("the robot is listed", || server.ok("GET /workers", "").to_string().contains("drain-1"));
    fixture.ok(&format!("jobs cancel {last} --force"));
    let expiry = || fixture.jobs().iter().filter_map(|found| found.job.standing.lease_expires_at).max();
    let before = expiry();
    until("a heartbeat has met the cancelled job", || expiry() != before);
    fixture.write("go", "");
    assert_eq!(finished(&server, &started[0].json)["successful"], 2);
    assert_eq!(std::fs::read_to_string(fixture.path().join("starts")).unwrap(), "\n");
}

#[test]
fn a_drain_refuses_items_that_do_not_fit_its_processor() {
    for (setting, item, error) in
        [("", r#", "name": "refund""#, "refund"), (r#", "retryable": false"#, "", "--max-attempts 1")]
    {
        let fixture = Fixture::new();
        fixture.shell("true", setting);
        let server = Served::start(&fixture, &["--jobdefs", "job.json"]);
        server.ok("POST Q/items", &format!(r#"{{"items": [{{"payload": 1{item}}}]}}"#));
        let drain = finished(&server, &server.ok("POST Q/drains", r#"{"processor": "work"}"#));
        assert!(drain["error"].to_string().contains(error), "{drain}");
        assert_eq!(fixture.jobs()[0].job.standing.attempts, 0);
    }
}

#[test]
#[ignore = "needs jq"]
fn an_item_that_crashes_the_processor_fails_alone() {
    for attempts in [1, 3] {
        let fixture = Fixture::new();
        let script = r#"jq -nc 'inputs | if .payload == 1 then error("crash") else {id, outcome: "succeeded"} end'"#;
        fixture.shell(script, "");
        fixture.ok(&format!("queues set --queue transactions/t --backoff none --max-attempts {attempts}"));
        for payload in 0..4 {
            fixture.ok(&format!("buildout add --queue transactions/t --payload {payload}"));
        }
        fixture.run(&["drain", "--queue", "transactions/t", "--processor", "job.json", "--wave-size", "4"]);
        let succeeded: Vec<_> =
            fixture.jobs().iter().map(|found| found.job.standing.state == acta_core::State::Succeeded).collect();
        assert_eq!(succeeded, [true, false, true, true], "with {attempts} attempts");
    }
}
