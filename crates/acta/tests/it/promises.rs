//! Random combinations of features, judged by what a user is promised. The model test compares the providers with each
//! other, and so cannot find a rule that is wrong on all of them.

mod observer;
mod scenario;

use std::any::Any;
use std::sync::Arc;
use std::time::Duration;

use acta::Ledger;
use acta::internal::remote::{self, Host, Request, Transport, Undelivered};
use acta::internal::rights::Rights;
use acta_core::Store;
use acta_store::sqlite::Synchronous;
use acta_store::{FileStore, PostgresStore, SqliteStore, file, postgres, sqlite};
use acta_testkit::fixture::{Fixture, Given, Provider, reference};
use acta_testkit::postgres::{Database, Server};
use acta_testkit::{block_on, scaled};

use scenario::Scenario;

/// The calls of `--server`, without the network.
struct InProcess(Host);

#[async_trait::async_trait]
impl Transport for InProcess {
    fn place(&self) -> &'static str {
        "the server"
    }

    async fn send(&self, message: Arc<[u8]>, _: Duration) -> Result<Vec<u8>, Undelivered> {
        Ok(self.0.answer(Rights(None), Request::decode(&message).unwrap()).await.unwrap_or_else(remote::refusal))
    }
}

/// Every other case goes through a server.
fn keep_promises(provider: Provider, cases: u32) {
    let first = acta_testkit::seed();
    for seed in (first * 100_000..).take(acta_testkit::share_of(cases) as usize) {
        let fixture = Fixture::open(provider);
        let local = Ledger::by_clock(Arc::clone(&fixture.store), fixture.clock.clone());
        let ledger = if seed % 2 == 0 {
            local.clone()
        } else {
            remote::connect(Box::new(InProcess(Host::new(&local))), fixture.clock.clone(), Duration::ZERO, None)
        };
        block_on(Box::pin(Scenario::new(&fixture, local, ledger, seed).run()));
    }
}

type Opened = (Arc<dyn Store>, Box<dyn Any + Send + Sync>);

pub(crate) fn on_sqlite(given: Given) -> Opened {
    let folder = tempfile::tempdir().unwrap();
    let options = sqlite::Options { synchronous: Synchronous::Normal, clock: given.clock, random: Some(given.random) };
    (Arc::new(SqliteStore::open(folder.path().join("acta.db"), options).unwrap()), Box::new(folder))
}

pub(crate) fn on_files(given: Given) -> Opened {
    let folder = tempfile::tempdir().unwrap();
    let options = file::Options { clock: given.clock, random: Some(given.random) };
    (Arc::new(FileStore::open(folder.path().join("ledger"), options).unwrap()), Box::new(folder))
}

pub(crate) fn on_postgres(given: Given) -> Opened {
    let database = Database::new(Server::shared_url(), None);
    drop(block_on(Ledger::open(&database.url())).unwrap());
    let options = postgres::Options { clock: Some(given.clock), ..postgres::Options::default() };
    (Arc::new(PostgresStore::new(&database.url().parse().unwrap(), options).unwrap()), Box::new(database))
}

#[test]
fn random_promises_hold_in_memory() {
    keep_promises(reference, scaled(150, 10_000));
}

#[test]
fn random_promises_hold_on_sqlite() {
    keep_promises(on_sqlite, scaled(20, 1_000));
}

#[test]
fn random_promises_hold_on_files() {
    keep_promises(on_files, scaled(4, 200));
}

#[test]
#[ignore = "needs PostgreSQL"]
fn random_promises_hold_on_postgres() {
    keep_promises(on_postgres, scaled(6, 300));
}
