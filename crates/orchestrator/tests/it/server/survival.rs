//! Servers that are killed or stopped, and clients that go away.

use std::process::Command;
use std::time::Duration;

use acta_core::{State, Timestamp};

use super::{Q, Served};
use crate::common::{Fixture, PROVIDERS, until};

#[test]
#[ignore = "slow, and needs PostgreSQL; runs in ./test full"]
fn two_servers_fire_each_tick_once_while_one_is_killed_repeatedly() {
    let fixture = Fixture::on("postgres");
    fixture.shell("true", r#", "schedule": "* * * * * *""#);
    let start = || Served::start(&fixture, &["--jobdefs", "job.json"]);
    let _steady = start();
    for round in 0..acta_testkit::scaled(10, 100) {
        let _killed = start();
        std::thread::park_timeout(Duration::from_millis(300 + round * 137 % 900));
    }
    let keys = fixture.jobs().into_iter().map(|found| found.job.identity.dedup_key.unwrap());
    let ticks: Vec<Timestamp> =
        keys.map(|key| key.as_str().strip_prefix("schedule:work:").unwrap().parse().unwrap()).collect();
    assert!(ticks.len() >= 4 && ticks.windows(2).all(|pair| pair[1].since_ms(pair[0]) == 1_000), "{ticks:?}");
}

#[test]
#[ignore = "slow, and needs PostgreSQL; runs in ./test full"]
fn a_kill_under_load_loses_no_acknowledged_write() {
    for provider in PROVIDERS {
        let fixture = Fixture::on(provider);
        let server = Served::start(&fixture, &[]);
        let (sender, acknowledged) = std::sync::mpsc::channel();
        let mut ids = Vec::new();
        std::thread::scope(|scope| {
            for _ in 0..4 {
                scope.spawn(|| {
                    while let Ok(mut answer) = server.try_send("POST Q/items", &[], r#"{"items": [{}]}"#) {
                        sender.send(answer.json["items"][0]["id"].take()).unwrap();
                    }
                });
            }
            ids.extend(acknowledged.iter().take(60));
            server.signal("-KILL");
        });
        let stored = fixture.json("jobs list --limit 1000");
        assert!(
            ids.into_iter().chain(acknowledged.try_iter()).all(|id| stored.iter().any(|item| item["id"] == id)),
            "{provider}"
        );
    }
}

#[test]
fn sigterm_ends_long_polls_and_lets_running_work_finish() {
    let fixture = Fixture::new();
    fixture.shell("touch started; until [ -e go ]; do sleep 0.05; done", "");
    let mut server = Served::start(&fixture, &["--jobdefs", "job.json"]);
    // The address is printed before the first connection is accepted.
    server.ok("GET /healthz", "");
    std::thread::scope(|scope| {
        let poll = scope.spawn(|| server.send("POST Q/claim", &[], r#"{"robot": "r", "wait": "60s"}"#));
        fixture.ok("buildout add --queue work --job-name work");
        until("it runs", || fixture.path().join("started").exists());
        server.signal("-TERM");
        assert_eq!(poll.join().unwrap().status, 204);
    });
    fixture.write("go", "");
    assert!(server.process.0.wait().unwrap().success());
    assert_eq!(fixture.jobs()[0].job.standing.state, State::Succeeded);
}

#[test]
#[ignore = "needs curl"]
fn a_long_poll_whose_client_has_gone_claims_nothing() {
    let fixture = Fixture::new();
    let server = Served::start(&fixture, &[]);
    let arguments = ["-sm1", "-HContent-Type: application/json", "-d", r#"{"robot": "gone", "wait": "60s"}"#];
    assert_eq!(
        Command::new("curl").args(arguments).arg(format!("{}{Q}/claim", server.url)).status().unwrap().code(),
        Some(28)
    );
    std::thread::scope(|scope| {
        let poll = scope.spawn(|| server.ok("POST Q/claim", r#"{"robot": "here", "wait": "30s"}"#));
        fixture.ok("buildout add --queue transactions/t");
        assert_eq!(poll.join().unwrap()["items"][0]["fence"], 1);
    });
}
