//! Ledger fixtures and worker helpers for the library's tests.

pub(crate) mod failing;
mod outage;

use std::future::Future;
use std::sync::Arc;
use std::time::Duration;

use acta::internal::Observed;
use acta::{Clock, Job, JobId, Ledger, State, Timestamp, Worker};
use acta_core::snapshot::MemoryStore;
use acta_core::{Item, ManualClock, Seeded, Store};
use acta_store::SqliteStore;
use acta_store::sqlite::{Options, Synchronous};
use acta_testkit::fixture::{Fixture, Provider};
use serde::{Deserialize, Serialize};
use tokio::sync::oneshot;
use tokio::task::JoinHandle;

pub(crate) use outage::Outage;

/// The start time of every test: 2026-10-03T09:12:00Z.
const START: i64 = 1_791_018_720_000;
const TIMEOUT: Duration = Duration::from_mins(10);

/// A ledger with a manual clock and failure injection.
pub(crate) struct Bench {
    pub(crate) ledger: Ledger,
    pub(crate) clock: Arc<ManualClock>,
    pub(crate) outage: Arc<Outage>,
    /// The same ledger without failure injection, which passes on only the calls that a plain worker makes.
    pub(crate) direct: Ledger,
}

impl Bench {
    fn over(clock: Arc<ManualClock>, store: Arc<dyn Store>) -> Self {
        let direct = Ledger::by_clock(Arc::clone(&store), Arc::clone(&clock) as Arc<dyn Clock>);
        let outage = Arc::new(Outage::over(Arc::new(Observed::over(store))));
        let ledger = Ledger::by_clock(Arc::clone(&outage) as Arc<dyn Store>, Arc::clone(&clock) as Arc<dyn Clock>);
        Self { ledger, clock, outage, direct }
    }

    /// The timestamp `seconds` after the start of the test.
    pub(crate) fn at(seconds: i64) -> Timestamp {
        Timestamp::from_millis(START + seconds * 1_000)
    }

    pub(crate) fn pass(&self, seconds: i64) {
        self.clock.advance_ms(seconds * 1_000);
    }

    pub(crate) async fn item(&self, id: &JobId) -> Item {
        let found = self.ledger.job(id).await.unwrap();
        Item::new(&found.namespace, &found.job)
    }

    pub(crate) async fn state(&self, id: &JobId) -> State {
        self.ledger.job(id).await.unwrap().job.standing.state
    }

    /// Waits until a job reaches `state`, rechecking after each store call.
    pub(crate) async fn until(&self, id: &JobId, state: State) {
        with_timeout(async {
            let mut answers = self.outage.answers();
            while self.state(id).await != state {
                answers.changed().await.unwrap();
            }
        })
        .await;
    }

    /// A worker for the `orders` queue with a short poll interval.
    pub(crate) fn worker(&self) -> Worker {
        Worker::new(&self.ledger, "orders").poll(Duration::from_millis(10))
    }
}

fn clock() -> Arc<ManualClock> {
    Arc::new(ManualClock::new(Timestamp::from_millis(START)))
}

/// Runs a scenario in memory on one thread, with Tokio's clock paused and auto-advancing.
pub(crate) fn memory<F: Future<Output = ()>>(scenario: impl FnOnce(Bench) -> F) {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().start_paused(true).build().unwrap();
    let clock = clock();
    let store = MemoryStore::new(Arc::clone(&clock) as Arc<dyn Clock>, Box::new(Seeded::new(1)));
    runtime.block_on(with_timeout(scenario(Bench::over(clock, Arc::new(store)))));
}

/// Runs a scenario on SQLite, on two threads.
pub(crate) fn sqlite<F: Future<Output = ()>>(scenario: impl FnOnce(Bench) -> F) {
    let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(2).enable_all().build().unwrap();
    let folder = tempfile::tempdir().unwrap();
    let clock = clock();
    let random = Some(Box::new(Seeded::new(1)) as Box<_>);
    let options = Options { synchronous: Synchronous::Normal, clock: Arc::clone(&clock) as Arc<dyn Clock>, random };
    let store = SqliteStore::open(folder.path().join("acta.db"), options).unwrap();
    runtime.block_on(with_timeout(scenario(Bench::over(clock, Arc::new(store)))));
}

/// Runs a scenario on another provider, on two threads.
pub(crate) fn on<F: Future<Output = ()>>(provider: Provider, scenario: impl FnOnce(Bench) -> F) {
    let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(2).enable_all().build().unwrap();
    let fixture = Fixture::open(provider);
    runtime.block_on(with_timeout(scenario(Bench::over(Arc::clone(&fixture.clock), Arc::clone(&fixture.store)))));
}

/// Generates one test per scenario and store.
macro_rules! on_every_store {
    ($($scenario:ident),* $(,)?) => {
        mod memory {
            $(#[test]
            fn $scenario() {
                crate::common::memory(super::$scenario);
            })*
        }
        mod sqlite {
            $(#[test]
            fn $scenario() {
                crate::common::sqlite(super::$scenario);
            })*
        }
    };
}

/// Like `on_every_store`, for what each provider implements by itself.
macro_rules! on_every_provider {
    ($($scenario:ident),* $(,)?) => {
        on_every_store!($($scenario),*);
        mod files {
            $(#[test]
            fn $scenario() {
                crate::common::on(crate::promises::on_files, super::$scenario);
            })*
        }
        mod postgres {
            $(#[test]
            #[ignore = "needs PostgreSQL"]
            fn $scenario() {
                crate::common::on(crate::promises::on_postgres, super::$scenario);
            })*
        }
    };
}

/// Awaits `future`, panicking on timeout.
pub(crate) async fn with_timeout<T>(future: impl Future<Output = T>) -> T {
    tokio::time::timeout(TIMEOUT, future).await.expect("timed out")
}

/// Runs a worker until it has nothing to do.
pub(crate) async fn drain(worker: Worker) {
    worker.until_idle().run(std::future::pending()).await.unwrap();
}

/// A worker running in a background task.
pub(crate) struct Running {
    stop: Option<oneshot::Sender<()>>,
    task: JoinHandle<acta::Result<()>>,
}

impl Running {
    pub(crate) fn start(worker: Worker) -> Self {
        let (stop, stopped) = oneshot::channel();
        let task = tokio::spawn(worker.run(async {
            let _ = stopped.await;
        }));
        Self { stop: Some(stop), task }
    }

    /// Starts the shutdown.
    pub(crate) fn stop(&mut self) {
        let _ = self.stop.take().map(|stop| stop.send(()));
    }

    /// Shuts the worker down and waits until it has settled all results and exited.
    pub(crate) async fn end(mut self) {
        self.stop();
        with_timeout(self.task).await.unwrap().unwrap();
    }
}

/// A minimal job type.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct Order {
    pub(crate) number: u32,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) customer: Option<String>,
}

impl Order {
    pub(crate) fn new(number: u32) -> Self {
        Self { number, customer: None }
    }

    pub(crate) fn of(customer: &str, number: u32) -> Self {
        Self { number, customer: Some(customer.into()) }
    }
}

impl Job for Order {
    const NAME: &'static str = "order";
    const QUEUE: &'static str = "orders";
    const MAX_ATTEMPTS: Option<u32> = Some(3);
    const BACKOFF: Option<acta::Backoff> = Some(acta::Backoff::None);
    const LEASE: Option<Duration> = Some(Duration::from_mins(1));

    fn lane(&self) -> Option<String> {
        self.customer.clone()
    }
}
