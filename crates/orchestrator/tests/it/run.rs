//! `orchestrator run`: success, failure, cancellation and lost claims.

use std::io::{BufRead, BufReader};
use std::process::{Child, Command};

use crate::common::{Fixture, until, wait};
use acta_core::interface::{Claim, JobQuery};
use acta_core::{State, StoreExt as _};
use acta_testkit::block_on;
use acta_testkit::process::kill;

fn signal(child: &Child, name: &str) {
    assert!(kill(name, &[child.id()]));
}

/// Reads a child's stderr until a line contains `text`.
fn until_says(child: &mut Child, text: &str) -> Vec<String> {
    let mut lines = Vec::new();
    for line in BufReader::new(child.stderr.as_mut().unwrap()).lines() {
        let line = line.unwrap();
        let is_it = line.contains(text);
        lines.push(line);
        if is_it {
            return lines;
        }
    }
    panic!("it never said {text:?}: {lines:?}");
}

#[test]
fn a_run_reports_outcome_output_log_and_timing() {
    let fixture = Fixture::new();
    fixture.shell(
        r#"read input; echo "got $input"; echo "attempt $ACTA_ATTEMPT of $ACTA_QUEUE by $ACTA_ROBOT" >&2
           echo '{ "total": 1.10 }' > "$ACTA_RESULT_FILE""#,
        r#", "input": {"a": [1, 2]}"#,
    );
    let ended = fixture.run(&["run", "job.json", "--robot", "r2"]);
    assert_eq!(ended.code, Some(0), "{ended:?}");
    assert!(ended.out.starts_with("completed work-item-"), "{ended:?}");
    assert!(ended.out.contains("output { \"total\": 1.10 }\n"), "{ended:?}");
    assert!(ended.err.contains("got {\"a\": [1, 2]}\n"), "the log is live: {ended:?}");
    let job = &fixture.jobs()[0].job;
    let id = job.identity.id.as_str();
    let listed = fixture.run(&["jobs", "list", "--queue", "work", "--status", "completed"]);
    assert!(listed.out.contains(id) && listed.out.contains("1/1") && listed.out.contains("r2"), "{listed:?}");
    let run_id = job.identity.dedup_key.as_ref().unwrap().as_str();
    for name in [id, run_id] {
        let shown = fixture.run(&["jobs", "show", name]);
        for part in
            ["status       completed", "attempts     1 of 1", "output       { \"total\": 1.10 }", "started", "took"]
        {
            assert!(shown.out.contains(part), "{part}: {shown:?}");
        }
        let logs = fixture.run(&["jobs", "logs", name]);
        assert_eq!(logs.out, "got {\"a\": [1, 2]}\nattempt 1 of work by r2\n");
    }
    let json = fixture.run(&["jobs", "show", id, "--json"]);
    let item: serde_json::Value = serde_json::from_str(&json.out).unwrap();
    assert_eq!(item["payload"]["jobId"], run_id);
    assert!(json.out.contains(r#""output":{ "total": 1.10 }"#), "{json:?}");
}

#[test]
fn the_environment_is_clean_except_for_defined_variables() {
    let fixture = Fixture::new();
    fixture.shell("env", r#", "env": {"COLOUR": "blue"}"#);
    let mut command = fixture.command(&["run", "job.json"]);
    let ended = command.env("SHOP_TOKEN", "secret").env("LANG", "C").output().unwrap();
    let err = String::from_utf8(ended.stderr).unwrap();
    assert!(err.contains("COLOUR=blue") && err.contains("LANG=C") && err.contains("PATH="), "{err}");
    for name in
        ["ACTA_JOB_ID=job-work-", "ACTA_ITEM_ID=work-item-", "ACTA_QUEUE=work", "ACTA_FENCE=1", "ACTA_RESULT_FILE="]
    {
        assert!(err.contains(name), "{name}: {err}");
    }
    assert!(!err.contains("secret") && !err.contains("ORCHESTRATOR_ROOT") && !err.contains("DATABASE_URL"), "{err}");
}

#[test]
fn an_invalid_definition_enqueues_nothing() {
    let fixture = Fixture::new();
    fixture.write("bad.json", "{\n  \"name\": \"work\",\n  \"comand\": [\"true\"]\n}\n");
    let ended = fixture.run(&["run", "bad.json"]);
    assert_eq!((ended.code, ended.out.as_str()), (Some(2), ""));
    assert!(ended.err.contains("error: bad.json: line 3, column 10: unknown field `comand`"), "{ended:?}");
    assert!(ended.err.contains("hint: nothing was enqueued"), "{ended:?}");
    assert!(!fixture.path().join("root").exists());
    let missing = fixture.run(&["run", "none.json"]);
    assert!(missing.code == Some(2) && missing.err.contains("none.json"), "{missing:?}");
}

#[test]
fn an_earlier_item_causes_a_claim_failure_and_both_stay_queued() {
    let fixture = Fixture::new();
    fixture.shell("echo ran", "");
    let first = fixture.put("work", "1");
    let ended = fixture.run(&["run", "job.json"]);
    assert_eq!((ended.code, ended.out.as_str()), (Some(3), ""), "{ended:?}");
    let jobs = fixture.jobs();
    let ours = &jobs[1].job.identity.id;
    assert!(ended.err.contains(first.as_str()) && ended.err.contains(ours.as_str()), "{ended:?}");
    assert!(ended.err.contains("jobs cancel --queue jobs/work --status queued --yes"), "the way out: {ended:?}");
    for found in &jobs {
        assert_eq!((found.job.standing.state, found.job.standing.attempts), (State::Ready, 0));
    }
    assert!(!ended.err.contains("ran"));
    let printed = fixture.run(&["jobs", "explain", ours.as_str()]);
    assert!(
        printed.out.contains("other ready jobs are ahead of it") && printed.out.contains(first.as_str()),
        "{printed:?}"
    );
    let cancelled = fixture.run(&["jobs", "cancel", first.as_str(), "--reason", "in the way"]);
    assert_eq!(cancelled.code, Some(0));
    let printed = fixture.run(&["jobs", "explain", ours.as_str()]);
    assert!(printed.out.contains("it is first in its queue"), "{printed:?}");
}

#[test]
fn failures_have_their_kind_and_exit_code_1() {
    let cases = [
        ("echo 'no such customer' >&2; exit 65", "", "business exception: no such customer"),
        ("echo 'disk on fire' >&2; exit 3", "", "system exception: disk on fire"),
        ("kill -9 $$", "", "system exception: killed by signal 9"),
        ("kill -TERM $$", "", "system exception: killed by signal 15"),
        ("sleep 60 & sleep 60", r#", "timeout": "200ms""#, "system exception: the job exceeded its timeout of 200ms"),
        ("echo '{' > $ACTA_RESULT_FILE", "", "system exception: invalid result file"),
    ];
    for (script, more, expected) in cases {
        let fixture = Fixture::new();
        fixture.shell(script, more);
        let ended = fixture.run(&["run", "job.json"]);
        assert_eq!(ended.code, Some(1), "{script}: {ended:?}");
        assert!(ended.out.starts_with("failed work-item-") && ended.out.contains(expected), "{script}: {ended:?}");
    }
    let fixture = Fixture::new();
    fixture.write("job.json", r#"{"name": "work", "command": ["no-such-program"]}"#);
    let ended = fixture.run(&["run", "job.json"]);
    assert!(ended.code == Some(1) && ended.out.contains("\"no-such-program\" cannot be started"), "{ended:?}");
}

#[test]
fn a_bare_name_is_found_on_the_jobs_own_path() {
    let fixture = Fixture::new();
    let run = |command: &str| {
        let jobdef = format!(r#"{{"name": "work", "command": {command}, "env": {{"PATH": "bin:/usr/bin:/bin"}}}}"#);
        fixture.write("robot/job.json", &jobdef);
        fixture.run(&["run", "robot/job.json"])
    };
    for (file, text) in [
        ("robot/bin/task", "#!/bin/sh\necho 1 | tee -a starts > $ACTA_RESULT_FILE"),
        ("robot/bin/headless", "echo 2 | tee -a starts > $ACTA_RESULT_FILE"),
        ("robot/beside", "#!/bin/sh"),
        ("bin/elsewhere", "#!/bin/sh"),
    ] {
        assert!(Command::new("chmod").arg("+x").arg(fixture.write(file, text)).status().unwrap().success());
    }
    let own_name = r#"["sh", "-c", "test $0 = sh && echo 3 > $ACTA_RESULT_FILE"]"#;
    for (command, expected) in [
        (r#"["task"]"#, "output 1"),
        (r#"["headless"]"#, "output 2"),
        (own_name, "output 3"),
        (r#"["beside"]"#, r#"(write "./beside" for the file in that folder)"#),
        (r#"["elsewhere"]"#, r#""elsewhere" cannot be started"#),
    ] {
        let ended = run(command);
        assert!(ended.out.contains(expected), "{command}: {ended:?}");
    }
    assert_eq!(fixture.read("robot/starts"), "1\n2\n");
}

#[test]
fn a_failed_attempt_is_retried_after_its_backoff() {
    let fixture = Fixture::new();
    let more = r#", "maxAttempts": 3, "backoff": {"initial": "50ms", "max": "1s"}"#;
    fixture.shell("echo attempt $ACTA_ATTEMPT; test $ACTA_ATTEMPT = 3 || exit 1", more);
    let ended = fixture.run(&["run", "job.json"]);
    assert_eq!(ended.code, Some(0), "{ended:?}");
    assert_eq!(ended.err.matches("failed: exit code 1; next attempt at").count(), 2, "{ended:?}");
    let job = &fixture.jobs()[0].job;
    assert_eq!((job.standing.attempts, job.standing.fence), (3, 3));
    let shown = fixture.run(&["jobs", "show", job.identity.id.as_str()]);
    assert_eq!(shown.out.matches("retried, claim").count(), 2, "{shown:?}");
    let logs = fixture.run(&["jobs", "logs", job.identity.id.as_str()]);
    assert_eq!(logs.out, "attempt 1\nattempt 2\nattempt 3\n");
}

#[test]
fn ctrl_c_and_term_end_the_whole_process_group_and_cancel_the_job() {
    for name in ["-INT", "-TERM"] {
        let fixture = Fixture::new();
        fixture.shell("trap '' INT; sleep 300 & echo child $!; wait", "");
        let mut child = fixture.start(&["run", "job.json"]);
        let said = until_says(&mut child, "child ");
        let sleeper = said.last().unwrap().split(' ').nth(1).unwrap().to_owned();
        signal(&child, name);
        let ended = wait(child);
        assert_eq!(ended.code, Some(130), "{ended:?}");
        assert!(ended.out.starts_with("failed work-item-"), "{ended:?}");
        assert_eq!(fixture.jobs()[0].job.standing.state, State::Cancelled);
        assert!(!kill("-0", &[sleeper]), "its child is gone, too");
    }
}

#[test]
fn ctrl_c_between_attempts_cancels_the_job() {
    let fixture = Fixture::new();
    fixture.shell("exit 1", r#", "maxAttempts": 2, "backoff": {"initial": "1h", "max": "1h"}"#);
    let mut child = fixture.start(&["run", "job.json"]);
    until_says(&mut child, "next attempt at");
    signal(&child, "-INT");
    let ended = wait(child);
    assert_eq!(ended.code, Some(130), "{ended:?}");
    assert_eq!(fixture.jobs()[0].job.standing.state, State::Cancelled);
}

#[test]
fn a_cancel_from_elsewhere_reaches_the_robot() {
    let fixture = Fixture::new();
    fixture.shell("echo started; sleep 300", "");
    let mut child = fixture.start(&["run", "job.json"]);
    until_says(&mut child, "started");
    let id = fixture.jobs()[0].job.identity.id.clone();
    let asked = fixture.run(&["jobs", "cancel", id.as_str()]);
    assert!(asked.code == Some(0) && asked.out.contains("cancellation requested"), "{asked:?}");
    let ended = wait(child);
    assert_eq!(ended.code, Some(1), "{ended:?}");
    assert_eq!(fixture.jobs()[0].job.standing.state, State::Cancelled);
    let again = fixture.run(&["jobs", "cancel", id.as_str()]);
    assert!(again.code == Some(0) && again.out.contains("nothing to do"), "{again:?}");
}

/// Waits until the only job has been renewed for three leases of 300 ms, and checks that no other robot can claim it.
fn outlast_the_lease(fixture: &Fixture) {
    let (store, mut is_timely) = (fixture.store(), false);
    let expiry = || {
        let jobs = block_on(store.search(JobQuery::new().limit(1))).unwrap().jobs;
        jobs[0].job.standing.lease_expires_at.expect("the job is held")
    };
    let first = expiry();
    let mut last = first;
    until("the lease is renewed before it expires", || {
        let previous = std::mem::replace(&mut last, expiry());
        is_timely |= (1..300).contains(&last.since_ms(previous));
        is_timely && last.since_ms(first) >= 900
    });
    // The thief's clock stands still, so a renewal that a busy machine delays gives it no chance.
    let thief = fixture.store_at(acta_core::Timestamp::from_millis(last.as_millis() - 1));
    let namespace = acta_core::Namespace::job_queue("work").unwrap();
    let claim = Claim::one(namespace, acta_core::Label::new("robot", "thief").unwrap());
    assert!(!matches!(block_on(thief.claim(claim)).unwrap().outcome, acta_core::interface::ClaimOutcome::Claimed(_)));
}

#[test]
fn a_job_longer_than_its_lease_runs_once() {
    let fixture = Fixture::new();
    fixture.shell("echo run >> runs; until [ -e go ]; do sleep 0.05; done", r#", "lease": "300ms""#);
    let mut child = fixture.start(&["run", "job.json"]);
    until_says(&mut child, "attempt 1");
    outlast_the_lease(&fixture);
    fixture.write("go", "");
    let ended = wait(child);
    assert_eq!(ended.code, Some(0), "{ended:?}");
    assert_eq!(std::fs::read_to_string(fixture.path().join("runs")).unwrap(), "run\n");
}

/// Suspends a process between writes, so that it does not keep SQLite's write lock.
fn stop_between_writes(fixture: &Fixture, child: &Child) {
    let stop = || {
        signal(child, "-STOP");
        let is_stopped = || std::fs::read_to_string(format!("/proc/{}/stat", child.id())).unwrap().contains(") T ");
        while !is_stopped() {
            std::thread::yield_now();
        }
    };
    // A write to PostgreSQL is one statement, so a stopped client holds no lock.
    if fixture.provider() == "postgres" {
        return stop();
    }
    if fixture.provider() == "file" {
        let lock = std::fs::File::open(fixture.path().join("root/.lock")).unwrap();
        lock.lock().unwrap();
        stop();
        return;
    }
    let lock = rusqlite::Connection::open(fixture.path().join("root/acta.db")).unwrap();
    lock.busy_timeout(std::time::Duration::from_secs(10)).unwrap();
    lock.execute_batch("BEGIN IMMEDIATE").unwrap();
    stop();
    lock.execute_batch("COMMIT").unwrap();
}

#[test]
fn a_stopping_job_keeps_its_lease() {
    let fixture = Fixture::new();
    fixture.shell(
        "trap 'echo cleaning up; until [ -e go ]; do sleep 0.05; done; echo clean; exit 0' TERM; echo started; sleep 300 & wait",
        r#", "lease": "300ms""#,
    );
    let mut child = fixture.start(&["run", "job.json"]);
    until_says(&mut child, "started");
    signal(&child, "-TERM");
    outlast_the_lease(&fixture);
    fixture.write("go", "");
    let ended = wait(child);
    assert_eq!(ended.code, Some(130), "{ended:?}");
    let job = &fixture.jobs()[0].job;
    assert_eq!((job.standing.state, job.standing.fence), (State::Cancelled, 1));
    let logs = fixture.run(&["jobs", "logs", job.identity.id.as_str()]);
    assert_eq!(logs.out, "started\ncleaning up\nclean\n", "what it wrote while it was stopped is kept");
}

#[test]
fn an_interrupt_during_a_timeout_ends_the_run() {
    // On a busy machine, a short timeout can come before the script has set its trap.
    for timeout in ["100ms", "2s", "30s"] {
        let fixture = Fixture::new();
        let more =
            format!(r#", "timeout": "{timeout}", "maxAttempts": 3, "backoff": {{"initial": "1h", "max": "1h"}}"#);
        fixture.shell("trap 'echo ending' TERM; while :; do sleep 0.05; done", &more);
        let mut child = fixture.start(&["run", "job.json"]);
        let said = BufReader::new(child.stderr.as_mut().unwrap())
            .lines()
            .map(Result::unwrap)
            .find(|line| line.contains("ending") || line.contains("next attempt at"));
        signal(&child, "-INT");
        let ended = wait(child);
        assert_eq!(ended.code, Some(130), "{ended:?}");
        assert_eq!(fixture.jobs()[0].job.standing.state, State::Cancelled);
        if said.unwrap().contains("ending") {
            return;
        }
    }
    panic!("the script was never asked to end");
}

#[test]
fn output_after_the_group_leader_exits_is_logged() {
    let fixture = Fixture::new();
    let script =
        "(trap 'sleep 0.3; echo worker is done; exit' TERM; echo started; while :; do sleep 0.05; done) & wait";
    fixture.shell(script, "");
    let mut child = fixture.start(&["run", "job.json"]);
    until_says(&mut child, "started");
    signal(&child, "-TERM");
    assert_eq!(wait(child).code, Some(130));
    let id = fixture.jobs()[0].job.identity.id.clone();
    assert!(fixture.run(&["jobs", "logs", id.as_str()]).out.contains("worker is done"));
}

#[test]
fn a_robot_without_a_temporary_folder_enqueues_nothing() {
    let fixture = Fixture::new();
    fixture.shell("true", "");
    let ended = crate::common::ended(fixture.command(&["run", "job.json"]).env("TMPDIR", "missing").output().unwrap());
    assert!(ended.code == Some(7) && ended.err.contains("result file"), "{ended:?}");
    assert!(fixture.jobs().is_empty());
}

#[test]
fn a_cancel_between_attempts_is_not_a_claim_failure() {
    let fixture = Fixture::new();
    fixture.shell("exit 1", r#", "maxAttempts": 2, "backoff": {"initial": "8s", "max": "8s"}"#);
    let mut child = fixture.start(&["run", "job.json"]);
    until_says(&mut child, "next attempt at");
    let id = fixture.jobs()[0].job.identity.id.clone();
    fixture.put("work", "2");
    assert_eq!(fixture.run(&["jobs", "cancel", id.as_str()]).code, Some(0));
    let ended = wait(child);
    assert!(ended.code == Some(1) && ended.out.contains("cancelled"), "{ended:?}");
}

#[test]
fn a_broken_pipe_does_not_hide_a_failed_job() {
    let fixture = Fixture::new();
    fixture.shell("exit 3", "");
    let mut child = fixture.start(&["run", "job.json"]);
    drop(child.stdout.take());
    assert_eq!(child.wait().unwrap().code(), Some(1));
}

#[test]
fn one_item_is_one_line_of_json() {
    let fixture = Fixture::new();
    fixture.shell("true", ", \"input\": {\n  \"a\":\n    [1,\r\n 2]\n}");
    assert_eq!(fixture.run(&["run", "job.json", "--json"]).out.lines().count(), 1);
    let listed = fixture.run(&["jobs", "list", "--json"]).out;
    let item: serde_json::Value = serde_json::from_str(&listed).unwrap();
    assert!(listed.lines().count() == 1 && item["payload"]["input"]["a"][1] == 2, "{listed}");
}

#[test]
fn a_suspended_robot_is_fenced_off() {
    let fixture = Fixture::new();
    fixture.shell("echo started; sleep 300", r#", "lease": "200ms""#);
    let mut child = fixture.start(&["run", "job.json"]);
    until_says(&mut child, "started");
    stop_between_writes(&fixture, &child);
    let store = fixture.store();
    let namespace = acta_core::Namespace::job_queue("work").unwrap();
    let second = acta_core::Label::new("robot", "second").unwrap();
    let taken = loop {
        let lease = Some(acta_core::Span::from_millis(600_000));
        let claim = Claim { lease, ..Claim::one(namespace.clone(), second.clone()) };
        if let acta_core::interface::ClaimOutcome::Claimed(mut jobs) = block_on(store.claim(claim)).unwrap().outcome {
            break jobs.remove(0);
        }
    };
    assert_eq!(taken.standing.fence, 2);
    signal(&child, "-CONT");
    let ended = wait(child);
    assert_eq!(ended.code, Some(3), "{ended:?}");
    assert!(ended.err.contains("lease lost"), "{ended:?}");
    let job = &fixture.jobs()[0].job;
    assert_eq!((job.standing.state, job.standing.claimed_by.as_ref()), (State::Claimed, Some(&second)));
}

#[test]
fn job_output_is_logged_verbatim_and_escaped_on_a_terminal() {
    let fixture = Fixture::new();
    fixture.shell(r"printf 'a\033[2Jb\nlast'; printf '\377\n' >&2; exit 65", "");
    let ended = fixture.run(&["run", "job.json"]);
    assert_eq!(ended.code, Some(1));
    let id = fixture.jobs()[0].job.identity.id.clone();
    let shown = fixture.run(&["jobs", "show", id.as_str()]);
    assert!(!shown.out.contains('\u{1b}'), "{shown:?}");
    let logs = fixture.run(&["jobs", "logs", id.as_str()]);
    assert!(
        logs.out.contains("a\u{1b}[2Jb\n") && logs.out.contains("last\n"),
        "a file gets what was written: {logs:?}"
    );
    let mut script = Command::new("script");
    let binary = env!("CARGO_BIN_EXE_orchestrator");
    let line = format!("{binary} --root root --provider {} jobs logs {id}", fixture.provider());
    script.envs(fixture.database_url().map(|url| ("DATABASE_URL", url)));
    let output =
        script.args(["-qec", &line, "/dev/null"]).current_dir(fixture.path()).output().expect("script is installed");
    let text = String::from_utf8_lossy(&output.stdout).into_owned();
    assert!(text.contains("a\\u{1b}[2Jb") && !text.contains("\u{1b}[2J"), "{text:?}");
}
