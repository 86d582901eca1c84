//! The ledger of a private server, which serves one process of an application and ends with it.
//!
//! It does background work only while that process has a worker, so that an idle web process costs the database nothing.

use std::collections::BTreeMap;
use std::future::pending;
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError};
use std::time::{Duration, Instant};

use acta_core::model::HolderId;
use acta_core::{Error, Result, SystemClock};
use acta_store::Address;
use acta_store::health::Health;
use acta_store::private::PrivateStore;
use futures_util::FutureExt;
use futures_util::future::select;
use tokio::sync::{Notify, OnceCell};
use tokio::time::{sleep, timeout};

use super::admission::Role;
pub use super::outboxes::{Outbox, OutboxFile, Outboxes};
use crate::ops::BATCH;
use crate::{Ledger, Scheduler};

const INTERVAL: Duration = Duration::from_secs(1);
/// How long a connection stays open without a call.
const IDLE: Duration = Duration::from_secs(10);
/// How long the background work goes on without a request from a worker. Each sends a heartbeat every 5 seconds.
const LINGER: Duration = Duration::from_secs(20);

/// Set once the jobs of the ticks and outbox rows that were due at a worker's start have been added.
type FirstTick = Arc<OnceCell<()>>;

#[derive(Debug)]
pub struct PrivateLedger {
    ledger: Ledger,
    store: PrivateStore,
    outboxes: Outboxes,
    /// The workers that have not signed off.
    workers: Mutex<BTreeMap<HolderId, FirstTick>>,
    /// When the first worker was heard from.
    first_heard: OnceLock<Instant>,
    /// Notified at each request of a worker, including its last.
    heard: Notify,
    /// Set once the ledger no longer admits this release.
    refusal: OnceLock<Error>,
}

impl PrivateLedger {
    pub async fn open(address: &Address, may_migrate: bool, outboxes: Vec<Outbox>) -> Result<Self> {
        let store = PrivateStore::open(address, may_migrate).await?;
        let ledger = Ledger::by_clock(store.store(), Arc::new(SystemClock)).with_signs();
        Ok(Self {
            outboxes: Outboxes::new(&ledger, &address.place(), outboxes),
            ledger,
            store,
            workers: Mutex::default(),
            first_heard: OnceLock::new(),
            heard: Notify::new(),
            refusal: OnceLock::new(),
        })
    }

    /// It is not a [serving](Ledger::serving) handle. No proxy or network lies before a private server, so its workers
    /// count as directly connected.
    pub fn ledger(&self) -> &Ledger {
        &self.ledger
    }

    pub fn outboxes(&self) -> &Outboxes {
        &self.outboxes
    }

    fn workers(&self) -> MutexGuard<'_, BTreeMap<HolderId, FirstTick>> {
        self.workers.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub fn has_workers(&self) -> bool {
        !self.workers().is_empty()
    }

    /// When the first worker began, if there are any now.
    pub fn workers_since(&self) -> Option<Instant> {
        self.first_heard.get().copied().filter(|_| self.has_workers())
    }

    pub fn hear_from(&self, worker: HolderId) {
        self.first_heard.get_or_init(Instant::now);
        self.workers().entry(worker).or_default();
        self.heard.notify_one();
    }

    pub fn forget(&self, worker: HolderId) {
        self.workers().remove(&worker);
        self.heard.notify_one();
    }

    /// Precedes each claim of a worker. It fails once the ledger no longer admits this release.
    pub async fn before_claim(&self, worker: HolderId) -> Result<()> {
        self.hear_from(worker);
        // A run until idle must find the jobs of the ticks that are due. The scheduler's loop logs any error.
        let first_tick = Arc::clone(self.workers().entry(worker).or_default());
        let add_due = async || {
            drop(self.scheduler().tick().await);
            Box::pin(self.outboxes.empty_all()).await;
        };
        first_tick.get_or_init(add_due).await;
        self.refusal.get().cloned().map_or(Ok(()), Err)
    }

    /// Fails if the ledger has to be opened again.
    pub fn check(&self) -> Result<()> {
        self.store.check()
    }

    /// Does the background work until `stop`, or until [`PrivateLedger::check`] fails during that work.
    pub async fn run(&self, stop: impl Future<Output = ()>) -> Result<()> {
        let stop = stop.shared();
        let duties = async {
            while self.refusal.get().is_none() {
                tokio::select! {
                    biased;
                    () = stop.clone() => return,
                    () = self.heard.notified() => {}
                }
                if !self.has_workers() {
                    continue;
                }
                let end = select(stop.clone(), Box::pin(self.workers_gone())).map(drop);
                if let Err(refusal) = self.serve_workers(end).await {
                    self.refusal.get_or_init(|| refusal);
                }
            }
            stop.await;
        };
        tokio::select! {
            () = duties => Ok(()),
            error = self.tend_store() => Err(error),
        }
    }

    /// Closes the connections to the database, for as long as the clients are closed. The database can then be dropped.
    pub async fn rest(&self, are_closed: impl Fn() -> bool) {
        // A client for each web request keeps its connection, and a worker's background work has time to end.
        for pause in [INTERVAL / 20, INTERVAL / 4, INTERVAL] {
            sleep(pause).await;
            if !are_closed() {
                return;
            }
            self.store.close_connections(Duration::ZERO);
        }
    }

    async fn workers_gone(&self) {
        while self.has_workers() && timeout(LINGER, self.heard.notified()).await.is_ok() {}
    }

    async fn tend_store(&self) -> Error {
        loop {
            sleep(INTERVAL).await;
            self.store.close_connections(IDLE);
            // Without background work, the next request notices it. There may be none, as after a test's clean-up.
            if (self.has_workers() || self.outboxes.has_own())
                && let Err(error) = self.check()
            {
                return error;
            }
        }
    }

    fn scheduler(&self) -> Scheduler {
        Scheduler::new(&self.ledger).with_stored()
    }

    /// Maintains the ledger, fires its schedules and relays outboxes until `end`, or until it refuses this release.
    async fn serve_workers(&self, end: impl Future<Output = ()>) -> Result<()> {
        self.store.allow_all_connections();
        let maintenance = async {
            let mut health = Health::new("maintenance");
            loop {
                health.observe(self.ledger.maintain().await);
                sleep(INTERVAL).await;
            }
        };
        let role = Role::new(&self.ledger, "private server");
        let end = role.refused_or(end);
        let work = async {
            tokio::select! {
                () = end => {}
                _ = self.scheduler().run(pending()) => {}
                () = maintenance => {}
                () = self.outboxes.relay_for_workers() => {}
            }
        };
        role.run(work).await
    }

    /// Takes back the jobs of the workers that have not signed off. Call it once their process has ended.
    pub async fn report_deaths(&self) -> Result<()> {
        let dead: Vec<_> = std::mem::take(&mut *self.workers()).into_keys().collect();
        for part in dead.chunks(BATCH) {
            self.ledger.report_deaths(part.to_vec()).await?;
        }
        Ok(())
    }
}
