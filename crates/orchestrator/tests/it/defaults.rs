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
