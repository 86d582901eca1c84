//! A ledger in a PostgreSQL database, for any number of machines.
//!
//! Producer and worker operations are SQL functions (see `sql/functions`), so any language can call them. Operator
//! actions run the rules of `acta-core` on rows inside one transaction.

mod admin;
mod attachments;
#[cfg(any(feature = "sqlx-postgres", feature = "tokio-postgres"))]
mod caller;
mod carrying;
mod claim;
mod claimants;
mod codec;
mod composite;
mod connection;
mod deliver;
#[cfg(any(feature = "sqlx-postgres", feature = "tokio-postgres"))]
mod driver;
mod enqueue;
mod errors;
mod examine;
mod following;
mod life;
mod limits;
mod links;
mod list;
mod listener;
mod lockstep;
mod logs;
mod lookups;
mod maintenance;
mod migrate;
mod notify;
mod outlook;
mod pipeline;
mod query;
mod random;
mod records;
mod report;
mod requests;
mod rows;
mod session;
mod settle;
mod stats;
mod store;
mod streams;
mod transaction;
mod transfer;

/// Shared with the PostgreSQL outbox.
pub(crate) mod client {
    pub(crate) use super::codec::get;
    pub(crate) use super::connection::{Connections, Param};
    pub(crate) use super::session::params;
}

use std::sync::{Arc, PoisonError};

use acta_core::interface::Outlook;
use acta_core::value::Random;
use acta_core::{Clock, Error, JobId, Namespace, Result, Seeded, SystemClock};
use tokio::sync::Mutex;

use crate::batcher::Batcher;
use crate::log_files::LogFiles;
use crate::migration::{MigrateOptions, Migration, Pending};
use crate::random::system_random;
use connection::Connections;
use notify::Notifier;
use random::{RandomBuffer, RandomValues};

pub(crate) use connection::conninfo::is_scheme;
#[cfg(all(feature = "sqlite", feature = "file"))]
pub(crate) use connection::tls::MORE_AUTHORITIES;
pub use connection::url::Url;
pub use migrate::pending;

/// The default connection limit per store.
pub const CONNECTIONS: usize = 5;

/// Options for opening a ledger.
pub struct Options {
    /// The maximum number of connections, including one that listens for notifications. With five or more, one is
    /// reserved, and opened only when slow statements keep a heartbeat or a readiness check waiting.
    pub connections: usize,
    /// The clock. Defaults to the database's clock, which all machines share.
    pub clock: Option<Arc<dyn Clock>>,
    /// The random source for ids and jitter. Defaults to the sources of this machine and the database.
    pub random: Option<Box<dyn Random>>,
}

impl Default for Options {
    fn default() -> Self {
        Self { connections: CONNECTIONS, clock: None, random: None }
    }
}

/// A ledger in the schema `acta` of a PostgreSQL database.
///
/// Open it once per process and share it. It reconnects automatically; a call that loses its connection returns an
/// error.
#[derive(Debug)]
pub struct PostgresStore {
    db: Arc<Connections>,
    notifier: Arc<Notifier>,
    clock: Option<Arc<dyn Clock>>,
    randoms: Option<Mutex<RandomBuffer>>,
    /// Generates ids when no random source is injected. It is locked only briefly.
    rng: std::sync::Mutex<Seeded>,
    reporter: Arc<report::Reporter>,
    requests: Arc<requests::Requests>,
    outlooks: Arc<Batcher<(), outlook::Claims, Vec<Outlook>>>,
    lookups: Arc<lookups::Lookups>,
    shared_records: Arc<records::Shared>,
    pub(crate) log_files: LogFiles,
}

impl PostgresStore {
    /// A store for the database at `url`. It does not connect until the first call; see
    /// [`PostgresStore::create_or_accept`].
    pub fn new(url: &Url, options: Options) -> Result<Self> {
        // Reserve one connection for LISTEN.
        let db = Arc::new(Connections::new(url, options.connections.saturating_sub(1))?);
        Ok(Self {
            notifier: Arc::new(Notifier::new(Arc::clone(&db))),
            reporter: Arc::new(report::Reporter::new(Arc::clone(&db), options.clock.clone())),
            db,
            clock: options.clock,
            randoms: options.random.map(|random| Mutex::new(RandomBuffer::new(random))),
            rng: std::sync::Mutex::new(system_random()?),
            requests: Arc::default(),
            outlooks: Arc::default(),
            lookups: Arc::default(),
            shared_records: Arc::default(),
            log_files: LogFiles::default(),
        })
    }

    /// Creates the ledger if it is missing. Rejects an older, incomplete or unrelated schema, and a ledger that no
    /// longer admits this release.
    pub async fn create_or_accept(&self) -> Result<()> {
        migrate::create_or_accept(&self.db).await
    }

    /// Creates or upgrades the schema and returns the migrations applied.
    pub async fn migrate(&self) -> Result<Vec<&'static Migration>> {
        self.migrate_with(&MigrateOptions::default()).await
    }

    pub(crate) async fn migrate_with(&self, options: &MigrateOptions) -> Result<Vec<&'static Migration>> {
        migrate::migrate(&self.db, &migrate::RELEASE, options).await
    }

    /// What is left to migrate, and a script that does it as [`PostgresStore::migrate`] would.
    pub(crate) async fn pending(&self) -> Result<(Pending, Option<String>)> {
        let plan = migrate::plan(&self.db).await?;
        Ok((plan.pending(), plan.script()))
    }

    /// Whether there is a ledger, of any version.
    pub async fn exists(&self) -> Result<bool> {
        Ok(self.version().await?.is_some())
    }

    /// The version of the ledger's schema, if there is a ledger.
    pub async fn version(&self) -> Result<Option<i64>> {
        migrate::version(&self.db).await
    }

    /// Notifies the namespace's workers in all processes, after an external transaction has added jobs. Returns once
    /// the notification is sent. Errors are ignored, because workers also poll.
    pub async fn wake(&self, namespace: &Namespace) {
        self.notifier.notify_now(namespace).await;
    }

    /// Raises the connection limit to the default.
    #[cfg_attr(not(all(feature = "sqlite", feature = "file")), allow(dead_code, reason = "for private servers"))]
    pub(crate) fn allow_all_connections(&self) {
        self.db.grow(CONNECTIONS - 1);
    }

    #[cfg_attr(not(all(feature = "sqlite", feature = "file")), allow(dead_code, reason = "for private servers"))]
    pub(crate) fn close_idle_connections(&self, idle: std::time::Duration) {
        if !self.db.close_idle(idle) {
            self.notifier.stop_listening();
        }
    }

    #[cfg_attr(not(all(feature = "sqlite", feature = "file")), allow(dead_code, reason = "for private servers"))]
    pub(crate) fn check_sameness(&self) -> Result<()> {
        self.db.connector().sameness.check(self.db.place())
    }

    /// The current time, if a clock is injected.
    fn given_now(&self) -> Option<i64> {
        self.clock.as_ref().map(|clock| clock.now().as_millis())
    }

    /// Generates ids for new jobs, without their row numbers.
    fn stems(&self, randoms: &mut RandomValues<'_>, namespace: &Namespace, count: usize) -> Vec<String> {
        let now = self.clock.as_ref().map_or_else(|| SystemClock.now(), |clock| clock.now());
        let stem = |bits| JobId::stem(namespace.name(), now, bits);
        randoms.peek(count, stem).unwrap_or_else(|| {
            // No code panics while holding this lock.
            let mut rng = self.rng.lock().unwrap_or_else(PoisonError::into_inner);
            (0..count).map(|_| stem(rng.next_u64())).collect()
        })
    }

    /// The random numbers of a call.
    async fn randoms(&self) -> RandomValues<'_> {
        match &self.randoms {
            Some(randoms) => RandomValues(Some(randoms.lock().await)),
            None => RandomValues(None),
        }
    }

    /// The error for a call that fails validation. A missing queue takes precedence.
    async fn refuse<T>(&self, namespace: &Namespace, error: Error) -> Result<T> {
        match self.query(namespace, |_| Ok(())).await? {
            Some(()) => Err(error),
            None => Err(Error::not_found("queue", &namespace.to_string())),
        }
    }
}
