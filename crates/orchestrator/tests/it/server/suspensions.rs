//! The breaker, paused robots and the health probe, from the command line and over HTTP.

use serde_json::json;

use super::Served;
use super::remote::Desktop;
use crate::common::{Fixture, PROVIDERS, Running, until};

fn add(server: &Served, count: usize) {
    server.ok("POST Q/items", &json!({ "items": vec![json!({ "payload": 1 }); count] }).to_string());
}

#[test]
#[ignore = "slow, and needs PostgreSQL; runs in ./test full"]
fn a_broken_robot_of_a_drain_fails_at_most_five_rows() {
    for provider in PROVIDERS {
        let fixture = Fixture::on(provider);
        fixture.ok("queues set --queue transactions/t --breaker on --max-attempts 1");
        fixture.write("rows.jsonl", &"{\"payload\": 1}\n".repeat(200));
        fixture.ok("buildout add --queue transactions/t --from rows.jsonl");
        fixture.shell("case $ACTA_ROBOT in *-1~*) echo no Excel >&2; exit 1;; esac; sleep 0.02", "");
        let ended = fixture.run(&["drain", "--queue", "transactions/t", "--processor", "job.json", "--robots", "4"]);
        let states = &fixture.json("queues show --queue transactions/t")[0]["states"];
        assert_eq!(*states, json!({ "failed": 4, "succeeded": 196 }), "{provider}: {ended:?}");
        assert!(ended.err.contains("/drain-1 is suspended") && ended.err.contains("no Excel"), "{ended:?}");
    }
}

#[test]
fn empty_claims_explanations_and_metrics_say_what_is_suspended() {
    let fixture = Fixture::new();
    let server = Served::start(&fixture, &[]);
    server.ok("PUT Q", r#"{"breaker": 2, "maxAttempts": 1}"#);
    add(&server, 9);
    let held = ["a", "b"].map(|robot| (robot, server.ok("POST Q/claim", &json!({ "robot": robot }).to_string())));
    for (robot, claimed) in held {
        let failed =
            json!({ "id": claimed["items"][0]["id"], "fence": 1, "outcome": "failed", "message": "Köln\nis down" });
        server.ok("POST Q/settle", &json!({ "robot": robot, "settlements": [failed] }).to_string());
    }
    // The trial keeps the suspension as it is for the rest of the test.
    server.ok("POST Q/claim", r#"{"robot": "c", "wait": "30s"}"#);
    let empty = server.send("POST Q/claim", &[], r#"{"robot": "d"}"#);
    assert_eq!((empty.status, empty.headers["acta-reason"].to_str().unwrap()), (204, "held"));
    assert!(empty.headers["acta-suspended"].to_str().unwrap().ends_with(r#"failure was "K?ln\nis down""#), "{empty:?}");
    let refused = fixture.run(&["buildout", "claim", "--queue", "transactions/t", "--robot", "d"]);
    assert!(refused.code == Some(4) && refused.err.contains("is suspended until a trial"), "{refused:?}");
    assert!(fixture.ok(&format!("jobs explain {}", server.add())).contains("the breaker has suspended it"));
    assert!(fixture.ok("alerts").contains("Suspended"));
    until("the metric", || server.send("GET /metrics", &[], "").text.contains("kind=\"name\"} 1"));
    fixture.ok("queues resume --queue transactions/t");
    assert_eq!(server.send("POST Q/claim", &[], r#"{"robot": "d"}"#).status, 200);
}

#[test]
fn a_paused_robot_does_not_keep_jobs_from_the_polls_behind_it() {
    let fixture = Fixture::new();
    let server = Served::start(&fixture, &[]);
    add(&server, 1);
    server.ok("POST Q/robots/desk%2F1/pause", r#"{"reason": "updates"}"#);
    std::thread::scope(|scope| {
        let paused = scope.spawn(|| server.ok("POST Q/claim", r#"{"robot": "desk/1", "wait": "60s"}"#));
        // Each of these waits in line, and ends with the answer of the first if that stays there.
        for _ in 0..20 {
            assert_eq!(server.send("POST Q/claim", &[], r#"{"robot": "other", "wait": "20s"}"#).status, 200);
            add(&server, 1);
        }
        assert!(!paused.is_finished());
        fixture.ok("queues resume --queue transactions/t --robot desk/1");
        assert_eq!(paused.join().unwrap()["items"][0]["claimedBy"], "desk/1");
    });
    assert!(fixture.ok("audit").contains("pause robot desk/1 on transactions/t"));
}

#[test]
fn a_remote_robot_learns_of_its_pause_and_cannot_end_it() {
    let fixture = Fixture::on("sqlite");
    fixture.ok("buildout add --queue work");
    let server = Served::start(&fixture, &[]);
    let robot = Desktop::new(&fixture, &server.url, "desk --grant consume=jobs/work");
    let operator = Desktop::new(&fixture, &server.url, "boss --role operator");
    operator.expect(0, "queues pause --queue work --robot desk/r --reason updates");
    assert!(robot.expect(4, "buildout claim --queue work --robot r").contains("(updates)"));
    assert!(robot.expect(0, "queues show --queue work").contains("robot desk/r is paused"));
    assert!(robot.expect(5, "queues resume --queue work --robot desk/r").contains("lacks the operate right"));
    assert!(operator.run("queues resume --queue work").err.contains("robot desk/r is paused"));
    assert!(operator.run("queues resume --queue work --robot nobody").err.contains("no robot called nobody"));
    operator.expect(0, "queues resume --queue work --robot desk/r");
    robot.expect(0, "buildout claim --queue work --robot r");
}

#[test]
#[ignore = "needs PostgreSQL"]
fn only_the_robot_of_an_attempt_that_has_timed_out_adds_its_files_late() {
    for provider in PROVIDERS {
        let fixture = Fixture::on(provider);
        fixture.ok("queues set --queue work --timeout 1ms --max-attempts 9 --backoff none");
        let id = fixture.ok("buildout add --queue work").trim().to_owned();
        let server = Served::start(&fixture, &[]);
        let [late, next] = ["late", "next"]
            .map(|name| Desktop::new(&fixture, &server.url, &format!("{name} --grant consume=jobs/work")));
        let attach = format!("buildout attach {id} --fence 1 {}", fixture.write("shot.png", "x").display());
        late.expect(0, "buildout claim --queue work --robot r");
        next.expect(0, "buildout claim --queue work --robot r");
        next.expect(3, &attach);
        late.expect(0, &attach);
        assert_eq!(fixture.json(&format!("jobs attachments {id}"))[0]["fence"], 1);
    }
}

#[test]
fn a_worker_is_healthy_while_its_server_is_away() {
    let fixture = Fixture::on("sqlite");
    fixture.shell("true", "");
    let ports = [(); 2].map(|()| acta_testkit::postgres::free_port());
    let (server, health) = (format!("http://127.0.0.1:{}", ports[0]), format!("127.0.0.1:{}", ports[1]));
    let line = format!("worker --server {server} --health {health} --queue work --robots 1 --jobdefs job.json");
    let process = Running(fixture.start(&line.split(' ').collect::<Vec<_>>()));
    let probe = Served { process, url: format!("http://{health}") };
    until("the probe", || probe.try_send("GET /", &[], "").is_ok_and(|answer| answer.text == "ok\n"));
    let second = fixture.run(&line.split(' ').collect::<Vec<_>>());
    assert!(second.code == Some(2) && second.err.contains("give a free HOST:PORT"), "{second:?}");
}

#[test]
fn the_open_poll_of_a_worker_that_a_job_has_frozen_takes_no_other() {
    let fixture = Fixture::new();
    let server = Served::start(&fixture, &[]);
    server.ok("POST Q/items", r#"{"items": [{}]}"#);
    for lease in ["1s", "1s", "5s"] {
        server.ok("POST Q/claim", &format!(r#"{{"robot": "r", "lease": "{lease}", "wait": "30s"}}"#));
    }
    let poll = || server.send("POST Q/claim", &[], r#"{"robot": "r", "wait": "30s"}"#).status;
    assert_eq!(poll(), 204);
    crate::common::until("a new poll gets the job", || poll() == 200);
}
