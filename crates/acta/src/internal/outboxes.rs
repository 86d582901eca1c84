//! The outboxes that a private server relays: those that its client names, and the SQLite files that producers announce.

use std::collections::BTreeSet;
use std::future::pending;
use std::path::PathBuf;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use acta_core::store::RecordKind;
use acta_core::{Result, Timestamp};
use acta_store::internal::health::Health;
use futures_util::future::join_all;
use serde::{Deserialize, Serialize};
use tokio::task::JoinSet;
use tokio::time::sleep;

use super::sha256;
use crate::Ledger;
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
    fn open(&self) -> Result<Arc<dyn Source>> {
        outbox::open(&format!("sqlite:{}", self.path.display()), &TableName::new(&self.table)?)
    }
}

/// The outboxes of one private server.
#[derive(Debug)]
pub struct Outboxes {
    ledger: Ledger,
    /// Begins the keys of this ledger's records. A restored backup at another address must not take the rows.
    prefix: String,
    named: Vec<Arc<dyn Source>>,
    /// The files that this process has announced, and their relays.
    own: Mutex<(BTreeSet<OutboxFile>, JoinSet<()>)>,
}

impl Outboxes {
    pub(super) fn new(ledger: &Ledger, place: &str, named: Vec<Arc<dyn Source>>) -> Self {
        Self { ledger: ledger.relaying(), prefix: sha256(place)[..16].to_owned(), named, own: Mutex::default() }
    }

    /// Records the file for workers. This process relays it too, because they may be on other machines.
    pub async fn announce(&self, file: OutboxFile) -> Result<()> {
        let source = file.open()?;
        {
            let (files, relays) = &mut *self.own.lock().unwrap_or_else(PoisonError::into_inner);
            if files.insert(file.clone()) {
                relays.spawn(self.relay(source));
            }
        }
        let key = format!("{}:{}", self.prefix, sha256(format!("{} {}", file.table, file.path.display())));
        if ANNOUNCED.get(&self.ledger, &key).await?.is_none() {
            ANNOUNCED.put(&self.ledger, &key, None, &file, Timestamp::MAX).await?;
        }
        Ok(())
    }

    /// Relays all of them, until it is dropped.
    pub(super) async fn relay_for_workers(&self) {
        let mut relays: JoinSet<()> = self.named.iter().map(|source| self.relay(Arc::clone(source))).collect();
        let (mut known, mut health) = (BTreeSet::new(), Health::new("the search for outboxes"));
        loop {
            for file in health.observe(self.announced().await).unwrap_or_default() {
                if !self.own_files().contains(&file)
                    && known.insert(file.clone())
                    && let Some(source) = health.observe(file.open())
                {
                    relays.spawn(self.relay(source));
                }
            }
            sleep(LOOK_INTERVAL).await;
        }
    }

    /// Precedes a worker's first claim, so that a run until idle finds their jobs. The relays' loops log any error.
    pub(super) async fn empty_all(&self) {
        let files = self.announced().await.unwrap_or_default();
        self.empty(files.iter().flat_map(OutboxFile::open).chain(self.named.iter().cloned())).await;
    }

    /// Delivers what this process has written just before its end.
    pub async fn empty_own(&self) {
        self.empty(self.own_files().iter().flat_map(OutboxFile::open)).await;
    }

    async fn empty(&self, sources: impl Iterator<Item = Arc<dyn Source>>) {
        let relay = |source| Relay::new(&self.ledger).source(source).until_idle(true).run(sleep(EMPTYING));
        join_all(sources.map(relay).collect::<Vec<_>>()).await;
    }

    fn own_files(&self) -> BTreeSet<OutboxFile> {
        self.own.lock().unwrap_or_else(PoisonError::into_inner).0.clone()
    }

    /// The announced files that are on this machine.
    async fn announced(&self) -> Result<Vec<OutboxFile>> {
        let records = ANNOUNCED.all(&self.ledger, &self.prefix).await?;
        Ok(records.into_iter().map(|record| record.value).filter(|file| file.path.is_file()).collect())
    }

    fn relay(&self, source: Arc<dyn Source>) -> impl Future<Output = ()> + use<> {
        let relay = Relay::new(&self.ledger).source(source);
        async {
            if let Err(error) = relay.run(pending()).await {
                tracing::warn!(%error, "an outbox is no longer relayed");
            }
        }
    }
}
