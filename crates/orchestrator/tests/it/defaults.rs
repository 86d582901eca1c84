//! With the defaults, a command acts on what its user means, or refuses.

use acta_core::State;

use crate::common::{Ended, Fixture, Running, ended, until};
use crate::server::Served;

/// Runs a command with only these variables for its ledger.
fn run_with(fixture: &Fixture, variables: &[(&str, &str)], line: &str) -> Ended {
    let mut command = fixture.command(&line.split(' ').collect::<Vec<_>>());
    command.env_remove("TS_QUEUE_PROVIDER").env_remove("ORCHESTRATOR_ROOT");
    ended(command.envs(variables.iter().copied()).output().unwrap())
}

#[test]
fn settings_that_name_two_ledgers_are_refused() {
    let fixture = Fixture::on("sqlite");
    let (file, server) = (("ACTA_URL", "sqlite:shop.db"), ("ACTA_URL", "http://127.0.0.1:1"));
    for (variables, flags, cause) in [
        (&[file, ("TS_QUEUE_PROVIDER", "file")][..], "", "two ledgers"),
        (&[file, ("ORCHESTRATOR_ROOT", "other")], "", "two ledgers"),
        (&[file, ("ORCHESTRATOR_SERVER", server.1)], "", "two ledgers"),
        (&[server, ("ORCHESTRATOR_SERVER", "http://127.0.0.1:2")], "", "two ledgers"),
        (&[server, ("TS_QUEUE_PROVIDER", "sqlite")], "", "two ledgers"),
        (&[], " --provider sqlite --database-url postgres://h/shop", "two ledgers"),
        (&[("ACTA_URL", "postgress://h/shop")], "", "ACTA_URL"),
        (&[("DATABASE_URL", "postgres://h/shop")], "", "add --provider postgres"),
    ] {
        let refusal = run_with(&fixture, variables, &format!("jobs add --queue jobs/mail --payload 1{flags}"));
        assert!(refusal.code == Some(2) && refusal.err.contains(cause), "{variables:?} {flags}: {refusal:?}");
    }
    for line in ["tokens create admin --role operator", "outbox relay --source sqlite:shop.db --until-idle"] {
        let refusal = run_with(&fixture, &[server], line);
        assert!(refusal.code == Some(2) && refusal.err.contains("ACTA_URL names a server"), "{line}: {refusal:?}");
    }
    assert_eq!(std::fs::read_dir(fixture.path()).unwrap().count(), 0);

    let same = [("ACTA_URL", "sqlite:data/acta.db"), ("ORCHESTRATOR_ROOT", "./data")];
    assert_eq!(run_with(&fixture, &same, "jobs add --queue jobs/mail --payload 1").code, Some(0));
    // The server's own commands work in a shell that is set up for its clients.
    assert_eq!(run_with(&fixture, &[server], "migrate").code, Some(0));
    assert_eq!(run_with(&fixture, &[server], "tokens create admin --role operator").code, Some(0));
    assert!(run_with(&fixture, &[server], "run job.json").err.contains("needs the ledger itself"));
}

#[test]
fn a_bare_name_is_refused_if_only_a_queue_of_another_kind_has_it() {
    let fixture = Fixture::new();
    fixture.put("transactions/mail", "1");
    fixture.shell("true", "");
    for line in [
        "queues pause mail",
        "queues set mail --max-attempts 2",
        "jobs add --queue mail --payload 1",
        "jobs cancel --queue mail --status ready --yes",
        "worker --queue mail=2 --jobdefs job.json --once",
    ] {
        let refusal = fixture.run(&line.split(' ').collect::<Vec<_>>());
        assert!(refusal.err.contains("jobs/mail") && refusal.err.contains("transactions/mail"), "{line}: {refusal:?}");
        assert_eq!(fixture.json("queues list").len(), 1, "{line}");
    }
    fixture.ok("queues create jobs/mail");
    fixture.ok("queues pause mail");
    assert_eq!(fixture.json("queues show jobs/mail")[0]["paused"], true);
}

#[test]
fn a_jobdef_without_attempts_gets_those_of_its_queue() {
    let fixture = Fixture::new();
    fixture.shell("echo run >> runs; exit 1", r#", "queue": "jobs/mail", "backoff": "none""#);
    fixture.ok("queues set jobs/mail --max-attempts 5");
    let work = || fixture.run(&["worker", "--jobdefs", "job.json", "--once"]);
    work();
    fixture.ok("jobs add --queue jobs/mail --job-name work --payload 1");
    work();
    assert_eq!(fixture.read("runs").lines().count(), 5);
}

#[test]
fn a_worker_fires_the_schedule_of_its_jobdef_by_itself_or_through_its_server() {
    for has_server in [false, true] {
        let fixture = Fixture::on("sqlite");
        fixture.shell("true", r#", "schedule": "@every 1s""#);
        let server = has_server.then(|| Served::start(&fixture, &[]));
        let mut command = fixture.command(&["worker", "--jobdefs", "job.json"]);
        let _worker =
            Running(command.args(server.iter().flat_map(|server| ["--server", &server.url])).spawn().unwrap());
        let succeeded = || fixture.jobs().iter().filter(|found| found.job.standing.state == State::Succeeded).count();
        until("two ticks have run", || succeeded() >= 2);
    }
}

#[test]
fn a_file_with_an_outbox_can_become_the_ledger() {
    let fixture = Fixture::on("sqlite");
    let shop = rusqlite::Connection::open(fixture.path().join("shop.db")).unwrap();
    shop.execute_batch(&fixture.ok("outbox ddl --for sqlite")).unwrap();
    let added = run_with(&fixture, &[("ACTA_URL", "sqlite:shop.db")], "jobs add --queue jobs/mail --payload 1");
    assert_eq!(added.code, Some(0), "{added:?}");
}

#[test]
fn a_jobdef_without_retries_holds_for_a_job_that_was_added_before_it() {
    for setting in [r#""maxAttempts": 1"#, r#""retryable": false"#] {
        let fixture = Fixture::new();
        fixture.ok("queues set plain/pay --backoff none");
        fixture.ok("jobs add --queue plain/pay --job-name work --payload 1");
        fixture.shell("echo run >> runs; exit 1", &format!(r#", "queue": "plain/pay", {setting}"#));
        fixture.run(&["worker", "--jobdefs", "job.json", "--once"]);
        assert_eq!((&*fixture.read("runs"), fixture.jobs()[0].job.standing.state), ("run\n", State::Failed));
    }
}

/// Runs a job whose program calls `orchestrator` with these arguments, and returns what that has printed.
fn run_in_job(fixture: &Fixture, variables: &[(&str, &str)], passed: &str, line: &str) -> String {
    let script = format!("{} {line} > printed 2>&1", env!("CARGO_BIN_EXE_orchestrator"));
    fixture.shell(&script, &format!(r#", "passEnv": [{passed}]"#));
    run_with(fixture, &[variables, &[("ACTA_URL", "sqlite:shop.db")]].concat(), "run job.json");
    fixture.read("printed")
}

#[test]
fn a_program_starts_no_ledger_of_its_own() {
    let fixture = Fixture::on("sqlite");
    let printed = run_in_job(&fixture, &[], "", "jobs add --queue jobs/mail --payload 1");
    assert!(printed.contains("passEnv") && !fixture.path().join(".orchestrator/acta.db").exists(), "{printed}");
}

#[test]
fn the_program_of_a_worker_with_keys_stores_no_plain_text() {
    let fixture = Fixture::on("sqlite");
    let keys = [
        ("ACTA_ENCRYPTION_KEYS", "AAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAA="),
        ("ACTA_ENCRYPTION_READABLE", "/to/a~1b"),
    ];
    let add = r#"jobs add --queue jobs/mail --payload '{"to": {"a/b": "north"}, "account": "DE-4711"}'"#;
    let refusal = run_in_job(&fixture, &keys, r#""ACTA_URL""#, add);
    assert!(refusal.contains("add ACTA_ENCRYPTION_KEYS to the jobdef's passEnv"), "{refusal}");
    let progress =
        run_in_job(&fixture, &keys, r#""ACTA_URL""#, "buildout progress $ACTA_ITEM_ID --fence $ACTA_FENCE 1");
    assert!(progress.ends_with(": running\n"), "{progress}");

    run_in_job(&fixture, &keys, r#""ACTA_URL", "ACTA_ENCRYPTION_KEYS""#, add);
    let stored = run_with(&fixture, &[("ACTA_URL", "sqlite:shop.db")], "jobs list --queue jobs/mail --json").out;
    assert!(stored.lines().count() == 1 && stored.contains("north") && !stored.contains("DE-4711"), "{stored}");
}

#[test]
fn a_robot_whose_schedule_would_never_fire_does_not_start() {
    let fixture = Fixture::on("sqlite");
    fixture.shell("true", r#", "schedule": "@yearly""#);
    let token = fixture.ok("tokens create robot --grant consume=jobs/work");
    let work = |server: &Served| {
        let variables = [("ACTA_URL", &*server.url), ("ACTA_TOKEN", token.trim())];
        run_with(&fixture, &variables, "worker --jobdefs job.json --once")
    };
    let refusal = work(&Served::start(&fixture, &[]));
    assert!(refusal.code == Some(5) && refusal.err.contains("would not fire the schedule work"), "{refusal:?}");

    let server = Served::start(&fixture, &["--jobdefs", "job.json"]);
    until("the server has the schedule", || fixture.json("schedules list").len() == 1);
    assert_eq!(work(&server).code, Some(4));
}

#[test]
fn an_erasure_that_leaves_a_match_does_not_succeed() {
    let fixture = Fixture::new();
    let id = fixture.ok("jobs add --queue jobs/mail --payload 4711");
    let erase = || fixture.run(&["jobs", "erase", "--queue", "jobs/mail", "--search", "4711", "--yes"]).code;
    assert_eq!(erase(), Some(5));
    fixture.ok(&format!("jobs cancel {}", id.trim()));
    assert_eq!(erase(), Some(0));
}

#[test]
fn a_robots_name_settles_no_job_that_has_lost_a_lease() {
    let fixture = Fixture::new();
    let id = fixture.ok("jobs add --queue plain/q --payload 1");
    let run = |line: &str| fixture.run(&line.split(' ').collect::<Vec<_>>());
    fixture.ok("buildout claim --queue plain/q --robot r --lease 1s");
    until("the lease has expired", || run("buildout claim --queue plain/q --robot r").code == Some(0));
    let refusal = run(&format!("buildout complete {} --robot r", id.trim()));
    assert!(refusal.code == Some(3) && refusal.err.contains("--fence"), "{refusal:?}");
    fixture.ok(&format!("buildout complete {} --fence 2", id.trim()));
}
