//! A ledger in an SQLite file, which processes on one machine can share.

mod admin;
mod attachments;
mod bell;
#[cfg(any(feature = "rusqlite", feature = "sqlx-sqlite"))]
mod caller;
mod changes;
mod claim;
mod codec;
mod connection;
#[cfg(any(feature = "rusqlite", feature = "sqlx-sqlite"))]
mod driver;
mod errors;
mod life;
mod links;
mod list;
mod logs;
mod maintenance;
mod migrate;
#[cfg(test)]
mod plans;
mod records;
mod rows;
mod rules;
mod session;
mod state_cache;
mod stats;
mod store;
mod streams;
mod threads;
mod transfer;
mod wal;
mod wipe;
#[cfg(test)]
mod work;
mod writes;

use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};

use acta_core::value::Random;
use acta_core::{Changes, Clock, Error, Namespace, Result, Seeded, SystemClock};

use connection::Db;
pub use connection::Synchronous;
pub(crate) use migrate::MIGRATION_FRAME;
use session::Environment;
use threads::ConnectionThread;

use crate::filesystem;
use crate::log_files::LogFiles;
use crate::migration::{MigrateOptions, Migration, Pending};
use crate::turnstile::Turnstile;

/// How a ledger is opened.
pub struct Options {
    /// When a commit reaches the disk.
    pub synchronous: Synchronous,
    /// The source of the current time.
    pub clock: Arc<dyn Clock>,
    /// The source of ids and jitter. Defaults to one seeded by the operating system.
    pub random: Option<Box<dyn Random>>,
}

impl Default for Options {
    fn default() -> Self {
        Self { synchronous: Synchronous::Full, clock: Arc::new(SystemClock), random: None }
    }
}

/// A ledger in an SQLite file.
///
/// Open it once per process and share it: its writes go through one thread and share commits. Other processes may open
/// the same file. Dropping the store checkpoints and closes the file.
#[derive(Debug)]
pub struct SqliteStore {
    path: PathBuf,
    environment: Arc<Environment>,
    // Dropped in this order, so that the writer closes last and removes the write-ahead log.
    reader: ConnectionThread,
    writer: ConnectionThread,
    changes: Arc<Changes>,
    /// Changes with every commit of any process.
    commits: Arc<Changes>,
    pub(crate) log_files: LogFiles,
}

impl SqliteStore {
    /// Opens the ledger at `path`, creating the file and its directories if needed.
    ///
    /// Rejects a network file system, a file that is not a database, an older or unrelated schema, and a ledger that no
    /// longer admits this release.
    pub fn open(path: impl AsRef<Path>, options: Options) -> Result<Self> {
        let path = path.as_ref();
        filesystem::make_parents(path)?;
        filesystem::refuse_network(path)?;
        let random = match options.random {
            Some(random) => random,
            None => Box::new(crate::random::system_random()?),
        };
        let environment = Arc::new(Environment { clock: options.clock, random: Mutex::new(random) });
        let turn = Turnstile::of(path)?;
        // Switching to WAL mode does not wait for its lock, so only one process may try at a time.
        let db = turn.take(|| {
            let db = Db::open(path, options.synchronous, true)?;
            migrate::create_or_accept(&db)?;
            Ok(db)
        })?;
        // Reads use no random numbers. A separate generator avoids the writer's mutex.
        let beside =
            Environment { clock: Arc::clone(&environment.clock), random: Mutex::new(Box::new(Seeded::new(0))) };
        let (changes, commits) = <(Arc<Changes>, Arc<Changes>)>::default();
        let writer = ConnectionThread::writer(path, db, turn, Arc::clone(&environment), Arc::clone(&changes))?;
        let reader = ConnectionThread::reader(path, Arc::new(beside), Arc::clone(&changes), Arc::clone(&commits))?;
        Ok(Self {
            path: path.to_owned(),
            environment,
            reader,
            writer,
            changes,
            commits,
            log_files: LogFiles::default(),
        })
    }

    /// The pending migrations of the ledger at `path`: all of them if the file does not exist.
    pub fn pending(path: impl AsRef<Path>) -> Result<Pending> {
        let path = path.as_ref();
        if path.exists() {
            migrate::pending(&Db::open(path, Synchronous::Full, false)?)
        } else {
            Ok(migrate::pending_of(None))
        }
    }

    /// Creates or upgrades the ledger at `path` and returns the migrations applied.
    pub fn migrate(path: impl AsRef<Path>) -> Result<Vec<&'static Migration>> {
        Self::migrate_with(path.as_ref(), &MigrateOptions::default())
    }

    /// Like [`SqliteStore::migrate`], without blocking the caller's thread.
    pub(crate) async fn migrate_aside(path: PathBuf, options: MigrateOptions) -> Result<Vec<&'static Migration>> {
        on_own_thread("migration", path, move |path| Self::migrate_with(path, &options)).await
    }

    /// Copies the ledger at `from`, whatever the version of its schema.
    pub(crate) async fn backup_aside(from: PathBuf, to: PathBuf) -> Result<()> {
        on_own_thread("backup", from, move |from| transfer::backup(from, &to)).await
    }

    fn migrate_with(path: &Path, options: &MigrateOptions) -> Result<Vec<&'static Migration>> {
        filesystem::make_parents(path)?;
        filesystem::refuse_network(path)?;
        Turnstile::of(path)?.take(|| migrate::migrate(&Db::open(path, Synchronous::Full, true)?, options))
    }

    /// The ledger's file.
    pub fn path(&self) -> &Path {
        &self.path
    }

    /// Notifies waiting workers after an application's transaction added jobs to the namespace.
    pub fn wake(&self, namespace: &Namespace) {
        self.changes.note(namespace);
        self.writer.bell.ring();
    }
}

/// Runs a long task on the ledger's file, on a thread separate from the store's own.
async fn on_own_thread<T: Send + 'static>(
    task: &str,
    path: PathBuf,
    run: impl FnOnce(&Path) -> Result<T> + Send + 'static,
) -> Result<T> {
    let (sender, receiver) = tokio::sync::oneshot::channel();
    let gone = Error::Unavailable { place: path.display().to_string(), why: format!("the {task} thread failed") };
    let thread = std::thread::Builder::new().name(format!("acta-{task}"));
    thread.spawn(move || drop(sender.send(run(&path)))).map_err(|_| gone.clone())?;
    receiver.await.map_err(|_| gone)?
}
