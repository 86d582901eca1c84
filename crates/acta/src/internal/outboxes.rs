//! The outboxes that a private server relays: those that its client names, and the SQLite files that producers announce.

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use acta_core::interface::RecordKind;
use acta_core::{Result, Timestamp};
use acta_store::health::Health;
use futures_util::FutureExt as _;
use futures_util::future::join_all;
use serde::{Deserialize, Serialize};
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};
use tokio_util::sync::CancellationToken;

use super::sha256;
use crate::Ledger;
use crate::ops::alerts::quarantines;
use crate::outbox::{self, Relay, Source, TableName};
use crate::records::Records;

const ANNOUNCED: Records<OutboxFile> = Records::of(RecordKind::Outbox);
/// How soon a worker finds an outbox that another process has announced. Until then, that process relays it.
const LOOK_INTERVAL: Duration = Duration::from_secs(5);
/// How long a first claim or an exit waits for the rows that are there.
const EMPTYING: Duration = Duration::from_secs(3);

/// An outbox in a SQLite file.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct OutboxFile {
    path: PathBuf,
    table: String,
}

impl OutboxFile {
    fn open(&self) -> Result<Outbox> {
        Outbox::open(&format!("sqlite:{}", self.path.display()), &TableName::new(&self.table)?)
    }
}

/// An outbox to relay.
#[derive(Clone, Debug)]
pub struct Outbox {
    /// Its table and its address, without a password.
    name: String,
    source: Arc<dyn Source>,
}

impl Outbox {
    pub fn open(address: &str, table: &TableName) -> Result<Self> {
        let name = format!("{} in {}", table.as_str(), acta_store::redacted(address));
        Ok(Self { name, source: outbox::open(address, table)? })
    }

    /// Relays it until `stop`, and keeps the ledger's count of its quarantined rows, because no server may know it.
    async fn relay(self, ledger: Ledger, stop: CancellationToken) {
        let count = async {
            let mut may_be_recorded = true;
            loop {
                may_be_recorded = self.count_quarantined(&ledger, may_be_recorded).await;
                sleep(LOOK_INTERVAL).await;
            }
        };
        let relay = Relay::new(&ledger).source(Arc::clone(&self.source));
        if let Err(error) = relay.run(stop.run_until_cancelled(count).map(drop)).await {
            tracing::warn!(%error, "an outbox is no longer relayed");
        }
    }

    /// Delivers the rows that are there.
    async fn empty(self, ledger: &Ledger) {
        let relay = Relay::new(ledger).source(Arc::clone(&self.source)).until_idle(true);
        if let Err(error) = relay.run(sleep(EMPTYING)).await {
            tracing::warn!(%error, outbox = self.name, "could not empty an outbox");
        }
        drop(timeout(EMPTYING, self.count_quarantined(ledger, false)).await);
    }

    /// Returns whether the ledger may now have a count. The relay logs the faults of both databases.
    async fn count_quarantined(&self, ledger: &Ledger, may_be_recorded: bool) -> bool {
        match self.source.standing().await.map(|standing| standing.quarantined) {
            Ok(count) if count > 0 || may_be_recorded => {
                quarantines::record(ledger, &self.name, count).await.is_err() || count > 0
            }
            _ => may_be_recorded,
        }
    }
}

/// The outboxes of one private server.
#[derive(Debug)]
pub struct Outboxes {
    ledger: Ledger,
    /// Begins the keys of this ledger's records. A restored backup at another address must not take the rows.
    prefix: String,
    named: Vec<Outbox>,
    /// The files that this process has announced.
    own: Mutex<BTreeSet<OutboxFile>>,
    /// They are stopped and not dropped, so that they release their leases.
    relays: Mutex<JoinSet<()>>,
    stop: CancellationToken,
}

impl Outboxes {
    pub(super) fn new(ledger: &Ledger, place: &str, named: Vec<Outbox>) -> Self {
        Self {
            ledger: ledger.relaying(),
            prefix: sha256(place)[..16].to_owned(),
            named,
            own: Mutex::default(),
            relays: Mutex::default(),
            stop: CancellationToken::new(),
        }
    }

    /// Records the file for workers. This process relays it too, because they may be on other machines.
    pub async fn announce(&self, file: OutboxFile) -> Result<()> {
        let outbox = file.open()?;
        if lock(&self.own).insert(file.clone()) {
            self.start(outbox, &self.stop);
        }
        let key = format!("{}:{}", self.prefix, sha256(format!("{} {}", file.table, file.path.display())));
        if ANNOUNCED.get(&self.ledger, &key).await?.is_none() {
            ANNOUNCED.put(&self.ledger, &key, None, &file, Timestamp::MAX).await?;
        }
        Ok(())
    }

    /// Whether this process has announced any.
    pub(super) fn has_own(&self) -> bool {
        !lock(&self.own).is_empty()
    }

    /// Relays all of them, until it is dropped.
    pub(super) async fn relay_for_workers(&self) {
        let stop = self.stop.child_token();
        let _stops_relays = stop.drop_guard_ref();
        self.named.iter().for_each(|outbox| self.start(outbox.clone(), &stop));
        let (mut known, mut health) = (BTreeSet::new(), Health::new("the search for outboxes"));
        loop {
            for file in health.observe(self.announced().await).unwrap_or_default() {
                if !lock(&self.own).contains(&file)
                    && known.insert(file.clone())
                    && let Some(outbox) = health.observe(file.open())
                {
                    self.start(outbox, &stop);
                }
            }
            sleep(LOOK_INTERVAL).await;
        }
    }

    /// Precedes a worker's first claim, so that a run until idle finds their jobs.
    pub(super) async fn empty_all(&self) {
        let files = self.announced().await.unwrap_or_default();
        self.empty(files.iter().flat_map(OutboxFile::open).chain(self.named.iter().cloned())).await;
    }

    /// Stops the relays, and delivers what this process has written just before its end.
    pub async fn end(&self) {
        self.stop.cancel();
        let (relays, files) = (std::mem::take(&mut *lock(&self.relays)), lock(&self.own).clone());
        relays.join_all().await;
        self.empty(files.iter().flat_map(OutboxFile::open)).await;
    }

    async fn empty(&self, outboxes: impl Iterator<Item = Outbox>) {
        join_all(outboxes.map(|outbox| outbox.empty(&self.ledger)).collect::<Vec<_>>()).await;
    }

    /// The announced files that are on this machine.
    async fn announced(&self) -> Result<Vec<OutboxFile>> {
        let records = ANNOUNCED.all(&self.ledger, &self.prefix).await?;
        Ok(records.into_iter().map(|record| record.value).filter(|file| file.path.is_file()).collect())
    }

    fn start(&self, outbox: Outbox, stop: &CancellationToken) {
        let mut relays = lock(&self.relays);
        while relays.try_join_next().is_some() {}
        relays.spawn(outbox.relay(self.ledger.clone(), stop.clone()));
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
