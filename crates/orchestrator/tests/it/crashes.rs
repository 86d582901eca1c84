//! Robots that die, and the diagnostics that an operator then relies on.

use std::process::Command;

use crate::common::{Fixture, PROVIDERS, Running, until, wait};

const WORKER: [&str; 7] = ["worker", "--queue", "work", "--robots", "1", "--jobdefs", "job.json"];
const GATED: &str = "touch started; until [ -e go ]; do sleep 0.05; done";

fn child_is_gone(fixture: &Fixture) -> bool {
    let pid = std::fs::read_to_string(fixture.path().join("pid")).unwrap();
    std::fs::read_to_string(format!("/proc/{}/stat", pid.trim())).ok().is_none_or(|stat| stat.contains(") Z "))
}

#[test]
fn a_process_group_dies_with_its_worker_and_with_a_failed_attempt() {
    let fixture = Fixture::new();
    fixture.shell("sleep 200 & echo $! >pid; kill -9 $$", "");
    assert!(fixture.run(&["run", "job.json"]).code == Some(1) && child_is_gone(&fixture));
    fixture.shell("sleep 200 & echo $! >pid; touch started; wait", "");
    fixture.ok("buildout add --queue work --job-name work");
    let worker = Running(fixture.start(&WORKER));
    until("it runs", || fixture.path().join("started").exists());
    assert!(!child_is_gone(&fixture));
    drop(worker);
    until("the child dies", || child_is_gone(&fixture));
}

#[test]
fn a_hangup_is_ignored_under_nohup() {
    let fixture = Fixture::new();
    fixture.shell("kill -HUP $PPID; sleep 0.5", "");
    let mut nohup = Command::new("nohup");
    nohup.args([env!("CARGO_BIN_EXE_orchestrator"), "run", "job.json", "--root=root", "--provider=sqlite"]);
    assert_eq!(nohup.current_dir(fixture.path()).output().unwrap().status.code(), Some(0));
    fixture.shell("kill -HUP $PPID; sleep 200", "");
    assert_eq!(fixture.run(&["run", "job.json"]).code, Some(130));
}

#[test]
#[ignore = "needs PostgreSQL"]
fn the_first_concurrent_run_succeeds_and_with_wait_all_do() {
    let fixture = Fixture::on("postgres");
    fixture.shell("true", "");
    let codes = |arguments: &[&str]| [(); 3].map(|()| fixture.start(arguments)).map(|run| wait(run).code.unwrap());
    assert_eq!(codes(&["run", "job.json", "--wait"]), [0; 3]);
    for _ in 0..8 {
        assert!(codes(&["run", "job.json"]).contains(&0));
        fixture.ok("jobs cancel --status queued --yes");
    }
}

#[test]
fn the_hint_after_a_killed_run_unblocks_the_queue() {
    let fixture = Fixture::new();
    fixture.shell(GATED, r#", "lease": "1s""#);
    let run = Running(fixture.start(&["run", "job.json"]));
    until("it runs", || fixture.path().join("started").exists());
    drop(run);
    fixture.write("go", "");
    let id = fixture.jobs()[0].job.identity.id.clone();
    until("the lease expires", || fixture.json(&format!("jobs explain {id}"))[0]["reason"] == "lease-lapsed");
    let refused = fixture.run(&["run", "job.json"]);
    assert_eq!(refused.code, Some(3));
    assert!(fixture.ok("jobs list").contains("0/1 +1 lost"));
    fixture.ok(refused.err.split('`').nth(1).unwrap().strip_prefix("orchestrator ").unwrap());
    fixture.ok("run job.json");
}

#[test]
#[ignore = "needs PostgreSQL"]
fn explain_gives_every_cause() {
    for provider in PROVIDERS {
        let fixture = Fixture::on(provider);
        fixture.shell("true", "");
        let first = fixture.ok("buildout add --queue work --lane a");
        let second = fixture.ok("buildout add --queue work --lane a --job-name other --run-at 1h");
        let _worker = Running(fixture.start(&WORKER));
        assert!(fixture.ok(&format!("jobs explain {}", first.trim())).contains("it has no job name"));
        fixture.ok("queues pause --queue work");
        until("the worker is listed", || fixture.json("queues show --queue work")[0]["workers"][0].is_object());
        let causes = fixture.json(&format!("jobs explain {}", second.trim()))[0]["causes"].take();
        let codes: Vec<_> = causes.as_array().unwrap().iter().map(|cause| &cause["code"]).collect();
        assert_eq!(codes, ["queue-paused", "behind-head", "deferred", "unknown-name"]);
    }
}

#[test]
fn unique_warns_about_a_key_that_was_not_unique_or_was_pruned() {
    let fixture = Fixture::new();
    fixture.ok("queues set --queue q --retention 0s");
    fixture.ok("buildout add --queue q --key k");
    let add = || fixture.run(&["buildout", "add", "--queue", "q", "--key", "k", "--unique"]).err;
    assert!(add().contains("was not added as unique"));
    fixture.ok("jobs cancel --queue q --yes");
    acta_testkit::block_on(fixture.store().prune("queues/q".parse().unwrap(), 9)).unwrap();
    assert!(add().contains("was pruned"));
}
