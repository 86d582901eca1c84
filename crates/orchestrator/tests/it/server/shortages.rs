//! A machine that runs out of file descriptors for a while costs no job an attempt.

use acta_core::State;

use super::Served;
use super::drains::finished;
use crate::common::{Fixture, limit_resource, until};

/// Leaves the server enough descriptors for a result file, but not for a process.
fn starve(server: &Served) {
    let is_free = |number: &u32| std::fs::read_link(format!("/proc/{}/fd/{number}", server.process.0.id())).is_err();
    limit_resource(&server.process, &format!("nofile={}", (0..1_000).filter(is_free).nth(2).unwrap()));
}

/// Ends the shortage once the server has met it, and checks that every job succeeds at its first attempt.
fn recover(fixture: &Fixture, server: &Served) {
    let jobs = || fixture.jobs().into_iter().map(|found| found.job.standing);
    until("the server meets the shortage", || {
        fixture.read("log").contains("Too many open") || jobs().any(|job| job.state.is_final())
    });
    limit_resource(&server.process, "nofile=1000");
    until("the jobs end", || jobs().all(|job| job.state.is_final()));
    assert!(jobs().all(|job| (job.state, job.attempts) == (State::Succeeded, 1)), "{:?}", fixture.jobs());
    assert!(fixture.read("log").contains("Too many open"));
}

#[test]
fn a_worker_defers_jobs_that_it_cannot_start() {
    let fixture = Fixture::on("sqlite");
    fixture.shell("true", "");
    let server = Served::logged(&fixture, &["--jobdefs", "job.json"]);
    starve(&server);
    fixture.ok("buildout add --queue work --job-name work --payload 1");
    recover(&fixture, &server);
}

#[test]
fn a_result_is_read_after_the_shortage() {
    let fixture = Fixture::on("sqlite");
    fixture.shell(r#"echo >started; until [ -e go ]; do sleep 0.05; done; echo 7 >"$ACTA_RESULT_FILE""#, "");
    let server = Served::logged(&fixture, &["--jobdefs", "job.json"]);
    fixture.ok("buildout add --queue work --job-name work --payload 1");
    until("it runs", || fixture.read("started") == "\n");
    limit_resource(&server.process, "nofile=3");
    fixture.write("go", "");
    recover(&fixture, &server);
    assert_eq!(fixture.json("jobs list")[0]["output"], 7);
}

#[test]
#[ignore = "needs jq"]
fn a_stored_drain_waits_for_the_shortage_to_end() {
    for request in [r#"{"processor": "work"}"#, r#"{"processor": "work", "waveSize": 5}"#] {
        let fixture = Fixture::on("sqlite");
        fixture.shell(r#"jq -c 'objects | {id, outcome: "succeeded"}'"#, "");
        let server = Served::logged(&fixture, &["--jobdefs", "job.json"]);
        server.add();
        server.ok("POST Q/pause", "");
        let drain = server.ok("POST Q/drains", request);
        starve(&server);
        fixture.ok("queues resume --queue transactions/t");
        recover(&fixture, &server);
        assert_eq!(finished(&server, &drain)["state"], "finished");
    }
}
