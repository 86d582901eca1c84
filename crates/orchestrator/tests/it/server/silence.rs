//! A forwarder leaves its old connections open after a failover. Every loop must replace them.

use std::process::Stdio;

use acta_testkit::proxy::Proxy;

use super::Served;
use crate::common::{Fixture, Running, until};
use crate::outbox::shop::Shop;

/// Starts the commands, which reach `url` as `URL` through a forwarder. `check` must pass before and after its failover.
fn through_a_failover(fixture: &Fixture, url: &str, lines: &[&str], check: impl Fn(usize)) {
    let runtime = tokio::runtime::Runtime::new().unwrap();
    let (proxy, through) = runtime.block_on(Proxy::before(url));
    let start = |line: &&str| {
        let mut command = fixture.command(&line.replace("URL", &through).split(' ').collect::<Vec<_>>());
        Running(command.stdout(Stdio::null()).spawn().unwrap())
    };
    let _processes: Vec<_> = lines.iter().map(start).collect();
    check(1);
    proxy.strand();
    check(2);
}

fn relay_goes_on(kind: &str) {
    let fixture = Fixture::on("sqlite");
    let shop = Shop::new(&fixture, kind);
    through_a_failover(&fixture, &shop.url(), &["outbox relay --source URL"], |round| {
        shop.order(round, "a", true);
        until("the row is delivered", || shop.left() == 0);
    });
}

#[test]
#[ignore = "runs in ./test long"]
fn a_relay_replaces_its_silent_connections_to_postgres() {
    relay_goes_on("postgres");
}

#[test]
#[ignore = "runs in ./test long"]
fn a_relay_replaces_its_silent_connections_to_mysql() {
    relay_goes_on("mysql");
}

fn worker_goes_on(fixture: &Fixture, url: &str, flag: &str) {
    fixture.shell("echo >> done", "");
    let worker = format!("worker --queue work --jobdefs job.json --robots 1 {flag} URL");
    through_a_failover(fixture, url, &[&worker], |round| {
        fixture.ok("buildout add --queue work --job-name work");
        until("the job succeeds", || fixture.json("jobs list --status succeeded").len() == round);
    });
}

#[test]
#[ignore = "runs in ./test long"]
fn a_worker_replaces_its_silent_connections_to_postgres() {
    let fixture = Fixture::on("postgres");
    worker_goes_on(&fixture, &fixture.database_url().unwrap(), "--database-url");
}

#[test]
#[ignore = "runs in ./test long"]
fn a_worker_replaces_its_silent_connections_to_its_server() {
    let fixture = Fixture::on("sqlite");
    worker_goes_on(&fixture, &Served::start(&fixture, &[]).url, "--server");
}

#[test]
#[ignore = "runs in ./test long"]
fn a_scheduler_and_maintenance_replace_their_silent_connections() {
    let fixture = Fixture::on("postgres");
    fixture.shell("true", r#", "schedule": "@every 1s", "overlap": "allow""#);
    let serve = "serve --listen 127.0.0.1:0 --jobdefs job.json --robots 0 --database-url URL";
    through_a_failover(&fixture, &fixture.database_url().unwrap(), &[serve], |round| {
        fixture.ok("buildout add --queue brief --expires-at 1s");
        let count =
            |filter: &str| fixture.run(&["jobs", "list", "--json", "--limit", "1000", filter]).out.lines().count();
        let ticks = count("--queue=work");
        until("ticks fire", || count("--queue=work") > ticks + 1);
        until("the job expires", || count("--status=failed") == round);
    });
}
