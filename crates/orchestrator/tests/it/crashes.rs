//! Robots that die, and the diagnostics that an operator then relies on.

use std::process::Command;

use crate::common::{Desk, PROVIDERS, Running, until, wait};

const WORKER: [&str; 7] = ["worker", "--queue", "work", "--robots", "1", "--jobdefs", "job.json"];
const GATED: &str = "touch started; until [ -e go ]; do sleep 0.05; done";

fn child_is_gone(desk: &Desk) -> bool {
    let pid = std::fs::read_to_string(desk.path().join("pid")).unwrap();
    std::fs::read_to_string(format!("/proc/{}/stat", pid.trim())).ok().is_none_or(|stat| stat.contains(") Z "))
}

#[test]
fn a_process_group_dies_with_its_worker_and_with_a_failed_attempt() {
    let desk = Desk::new();
    desk.shell("sleep 200 & echo $! >pid; kill -9 $$", "");
    assert!(desk.run(&["run", "job.json"]).code == Some(1) && child_is_gone(&desk));
    desk.shell("sleep 200 & echo $! >pid; touch started; wait", "");
    desk.ok("buildout add --queue work --name work");
    let worker = Running(desk.start(&WORKER));
    until("it runs", || desk.path().join("started").exists());
    assert!(!child_is_gone(&desk));
    drop(worker);
    until("the child dies", || child_is_gone(&desk));
}

#[test]
fn a_hangup_is_ignored_under_nohup() {
    let desk = Desk::new();
    desk.shell("kill -HUP $PPID; sleep 0.5", "");
    let mut nohup = Command::new("nohup");
    nohup.args([env!("CARGO_BIN_EXE_orchestrator"), "run", "job.json", "--root=root", "--provider=sqlite"]);
    assert_eq!(nohup.current_dir(desk.path()).output().unwrap().status.code(), Some(0));
    assert_eq!(desk.run(&["run", "job.json"]).code, Some(130));
}

#[test]
fn of_simultaneous_runs_the_first_one_runs_and_with_wait_all_do() {
    let desk = Desk::on("postgres");
    desk.shell("true", "");
    let codes = |arguments: &[&str]| [(); 3].map(|()| desk.start(arguments)).map(|run| wait(run).code.unwrap());
    assert_eq!(codes(&["run", "job.json", "--wait"]), [0; 3]);
    for _ in 0..8 {
        assert!(codes(&["run", "job.json"]).contains(&0));
        desk.ok("jobs cancel --status queued --yes");
    }
}

#[test]
fn the_hint_after_a_killed_run_clears_the_way() {
    let desk = Desk::new();
    desk.shell(GATED, r#", "lease": "1s""#);
    let run = Running(desk.start(&["run", "job.json"]));
    until("it runs", || desk.path().join("started").exists());
    drop(run);
    desk.write("go", "");
    let id = desk.jobs()[0].job.identity.id.clone();
    until("the lease expires", || desk.json(&format!("jobs explain {id}"))[0]["reason"] == "lease-lapsed");
    let refused = desk.run(&["run", "job.json"]);
    assert_eq!(refused.code, Some(3));
    assert!(desk.ok("jobs list").contains("0/1 +1 lost"));
    desk.ok(refused.err.split('`').nth(1).unwrap().strip_prefix("orchestrator ").unwrap());
    desk.ok("run job.json");
}

#[test]
fn explain_gives_every_cause() {
    for provider in PROVIDERS {
        let desk = Desk::on(provider);
        desk.shell("true", "");
        let first = desk.ok("buildout add --queue work --lane a");
        let second = desk.ok("buildout add --queue work --lane a --name other --run-at 1h");
        let _worker = Running(desk.start(&WORKER));
        assert!(desk.ok(&format!("jobs explain {}", first.trim())).contains("it has no job name"));
        desk.ok("queues pause --queue work");
        until("the worker is listed", || desk.json("queues show --queue work")[0]["workers"][0].is_object());
        let causes = desk.json(&format!("jobs explain {}", second.trim()))[0]["causes"].take();
        let codes: Vec<_> = causes.as_array().unwrap().iter().map(|cause| &cause["code"]).collect();
        assert_eq!(codes, ["queue-paused", "behind-head", "deferred", "unknown-name"]);
    }
}

#[test]
fn unique_warns_about_a_key_that_was_not_unique_or_was_pruned() {
    let desk = Desk::new();
    desk.ok("queues set --queue q --retention 0s");
    desk.ok("buildout add --queue q --key k");
    let add = || desk.run(&["buildout", "add", "--queue", "q", "--key", "k", "--unique"]).err;
    assert!(add().contains("without --unique"));
    desk.ok("jobs cancel --queue q --yes");
    acta_testkit::block_on(desk.store().prune("queues/q".parse().unwrap(), 9)).unwrap();
    assert!(add().contains("was pruned"));
}
