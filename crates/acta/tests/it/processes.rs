//! Kills worker processes while they drain the lanes of one ledger.
//!
//! Handlers log each run, and a checker compares the log with the ledger's final state.

#![expect(clippy::disallowed_methods, reason = "child processes can only be polled")]

mod checker;
mod fleet;
mod record;

use std::time::Duration;

use acta_testkit::postgres::{Database, Server, Stop};
use fleet::{Fleet, Workload};

/// The entry point of a child worker process. Does nothing in a normal test run.
#[test]
fn worker() {
    fleet::run_if_child();
}

fn is_long() -> bool {
    std::env::var_os("ACTA_LONG").is_some()
}

fn load() -> Workload {
    let (jobs, lanes) = if is_long() { (20_000, 500) } else { (2_000, 50) };
    Workload { jobs, lanes }
}

#[test]
#[ignore = "slow, and needs PostgreSQL; runs in ./test full"]
fn killed_workers_preserve_jobs_and_order_on_postgres() {
    let database = Database::new(Server::shared_url(), None);
    let mut fleet = Fleet::new(&database.url(), load());
    fleet.start(3);
    let kills = fleet.kill_until_drained(Duration::from_secs(1));
    assert!(kills > 0, "the queue drained before any worker was killed");
    fleet.finish();
}

#[test]
fn killed_workers_preserve_jobs_and_order_on_sqlite() {
    let folder = tempfile::tempdir().unwrap();
    let url = format!("sqlite:{}", folder.path().join("acta.db").display());
    let mut fleet = Fleet::new(&url, load());
    fleet.start(3);
    let kills = fleet.kill_until_drained(Duration::from_secs(1));
    assert!(kills > 0, "the queue drained before any worker was killed");
    fleet.finish();
}

#[test]
#[ignore = "slow, and needs PostgreSQL; runs in ./test full"]
fn workers_survive_database_restarts() {
    let server = Server::start(&[]);
    let url = server.url("postgres");
    let mut fleet = Fleet::new(&url, load());
    fleet.start(3);
    for how in [Stop::Fast, Stop::Immediate, Stop::Immediate] {
        fleet.wait_for_ends(load().jobs / 10);
        assert!(!fleet.is_drained(), "the server must be stopped under load");
        server.stop(how);
        // Long enough for every worker to see a connection failure.
        std::thread::sleep(Duration::from_millis(300));
        server.resume();
    }
    fleet.wait_until_drained();
    assert_eq!(fleet.alive(), 3, "all workers should survive");
    fleet.finish();
}

#[test]
#[ignore = "needs PostgreSQL"]
fn workers_shut_down_cleanly_under_load() {
    let database = Database::new(Server::shared_url(), None);
    let mut fleet = Fleet::new(&database.url(), load());
    fleet.start(2);
    for _ in 0..4 {
        fleet.wait_for_ends(load().jobs / 10);
        fleet.start(1);
        let took = fleet.terminate_one();
        assert!(took < Duration::from_secs(10), "shutdown took {took:?}");
    }
    fleet.wait_until_drained();
    fleet.finish();
}
