//! A sample application with an orders table and an explicit transaction.

use std::future::Future;
use std::path::PathBuf;

use acta::{Context, Enqueued, Job, JobId, Ledger, Prepared, Result, Wake};
use acta_testkit::postgres::{Database, Server};
use tempfile::TempDir;

use super::Ship;

/// A temporary database for one ledger.
pub(crate) struct TestDb {
    pub(crate) url: String,
    folder: Option<TempDir>,
    _database: Option<Database>,
}

impl TestDb {
    pub(crate) fn sqlite() -> Self {
        let folder = tempfile::tempdir().unwrap();
        let url = format!("sqlite:{}", folder.path().join("acta.db").display());
        Self { url, folder: Some(folder), _database: None }
    }

    pub(crate) fn postgres() -> Self {
        let database = Database::new(Server::shared_url(), None);
        Self { url: database.url(), folder: None, _database: Some(database) }
    }

    /// Opens a separate ledger handle, as another process would.
    pub(crate) async fn ledger(&self) -> Ledger {
        Ledger::open(&self.url).await.unwrap()
    }

    /// The path of a file in the ledger's directory.
    pub(crate) fn file(&self, name: &str) -> PathBuf {
        self.folder.as_ref().unwrap().path().join(name)
    }
}

pub(crate) type StepResult = Result<u32, acta::JobError>;

/// The application's connection, implemented for each driver.
pub(crate) trait Shop: Sized {
    async fn open(db: &TestDb) -> Self;
    async fn begin(&mut self);
    async fn commit(&mut self);
    async fn rollback(&mut self);
    /// Inserts an order.
    async fn order(&mut self, number: u32);
    /// Counts the orders.
    async fn orders(&mut self) -> i64;
    async fn enqueue<J: Job>(&mut self, ledger: &Ledger, job: &J) -> Result<(Enqueued, Wake)>;
    async fn enqueue_many(&mut self, ledger: &Ledger, jobs: &[Ship]) -> Result<(Vec<Enqueued>, Wake)>;
    async fn enqueue_prepared(&mut self, job: Prepared<'_, Ship>) -> Result<(Enqueued, Wake)>;
    async fn complete(&mut self, ledger: &Ledger, context: &Context) -> Result<()>;
    async fn signal(&mut self, ledger: &Ledger, id: &JobId, number: u32) -> Result<Wake>;
    /// Runs a step that inserts an order and then returns `result`.
    async fn step(&mut self, context: &Context, name: &str, order: u32, result: StepResult) -> StepResult;
}

fn run(scenario: impl Future<Output = ()>) {
    let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(2).enable_all().build().unwrap();
    runtime.block_on(scenario);
}

pub(crate) fn on_sqlite<F: Future<Output = ()>>(scenario: impl FnOnce(TestDb) -> F) {
    run(scenario(TestDb::sqlite()));
}

pub(crate) fn on_postgres<F: Future<Output = ()>>(scenario: impl FnOnce(TestDb) -> F) {
    run(scenario(TestDb::postgres()));
}
