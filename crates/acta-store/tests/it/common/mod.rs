//! Store providers for the testkit, and shared test helpers.

use std::any::Any;
use std::sync::Arc;

use acta_core::Store;
use acta_store::sqlite::{Options, Synchronous};
use acta_store::{FileStore, PostgresStore, SqliteStore, file, postgres};
use acta_testkit::fixture::Given;
use acta_testkit::postgres::{Database, Server, sql};

/// An empty SQLite ledger in a temporary folder.
pub(crate) fn sqlite(given: Given) -> (Arc<dyn Store>, Box<dyn Any + Send + Sync>) {
    let folder = tempfile::tempdir().unwrap();
    let options = Options { synchronous: Synchronous::Normal, clock: given.clock, random: Some(given.random) };
    let store = SqliteStore::open(folder.path().join("acta.db"), options).unwrap();
    (Arc::new(store), Box::new(folder))
}

/// An empty file ledger in a temporary folder.
pub(crate) fn files(given: Given) -> (Arc<dyn Store>, Box<dyn Any + Send + Sync>) {
    let folder = tempfile::tempdir().unwrap();
    let options = file::Options { clock: given.clock, random: Some(given.random) };
    let store = FileStore::open(folder.path().join("ledger"), options).unwrap();
    (Arc::new(store), Box::new(folder))
}

/// An empty PostgreSQL ledger in a new database.
pub(crate) fn postgres(given: Given) -> (Arc<dyn Store>, Box<dyn Any + Send + Sync>) {
    let database = Database::new(Server::shared_url(), Some(template()));
    let options =
        postgres::Options { clock: Some(given.clock), random: Some(given.random), ..postgres::Options::default() };
    let store = PostgresStore::new(&database.url().parse().unwrap(), options).unwrap();
    (Arc::new(store), Box::new(Checked(database)))
}

/// A database whose denormalised data is checked for consistency when the test ends.
struct Checked(Database);

impl Drop for Checked {
    fn drop(&mut self) {
        if !std::thread::panicking() {
            let drifted = sql(&self.0.url(), include_str!(concat!(env!("OUT_DIR"), "/postgres/drifted.sql")));
            assert_eq!(drifted.unwrap(), ["0"], "jobs that are not found when they are due");
        }
    }
}

/// A template database with an empty ledger.
pub(crate) fn template() -> &'static Database {
    Database::shared_template(|url| {
        let url = url.parse().unwrap();
        let migrate = async move {
            PostgresStore::new(&url, postgres::Options::default()).unwrap().create_or_accept().await.unwrap();
        };
        // Use a separate thread, because the caller may already be in a runtime.
        std::thread::spawn(|| acta_testkit::block_on(migrate)).join().unwrap();
    })
}

pub(crate) mod child;
pub(crate) mod lane_spellings;
pub(crate) mod session;
