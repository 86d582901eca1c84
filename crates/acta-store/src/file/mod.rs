//! A ledger in human-editable JSON files, safe to share between processes on one machine.
//!
//! Each namespace is one file (`queues/<queue>.json`, `transactions/<queue>.json` or `<name>.json`) that contains the
//! public `items` and the ledger's metadata. A write locks the root directory, reads the file and replaces it
//! atomically. Every call reads a whole file, because people may have edited it. So this store suits small queues.

mod attachments;
mod backend;
mod backup;
mod common;
mod disk;
mod document;
mod events;
mod job_record;
mod logs;
mod metadata;
mod reconcile;
mod stats;
mod streams;
mod text;

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::mpsc::{Receiver, RecvTimeoutError, Sender, channel};
use std::time::{Duration, Instant};

use acta_core::interface::{QueueFilter, Record, RecordKind};
use acta_core::snapshot::{Access, Shared, SnapshotBackend as _, SnapshotStore};
use acta_core::value::Random;
use acta_core::{Changes, Clock, Error, Format, Namespace, Process, Result, Store as _, SystemClock};
use tokio::sync::oneshot;

pub(crate) use backend::COMMON;
pub use backend::{Files, Traffic};

use crate::erased::Erased;
use crate::filesystem;
use crate::migration::{MigrateOptions, warn_of_first_workers};

/// Options for opening a file ledger.
pub struct Options {
    /// The time source.
    pub clock: Arc<dyn Clock>,
    /// The source of randomness for ids and jitter. Defaults to the operating system.
    pub random: Option<Box<dyn Random>>,
}

impl Default for Options {
    fn default() -> Self {
        Self { clock: Arc::new(SystemClock), random: None }
    }
}

type Work = Box<dyn FnOnce(&mut SnapshotStore<Files>) + Send>;
type Operation = Box<dyn FnOnce(&mut SnapshotStore<Files>) -> Result<Erased> + Send>;

/// How long the lock is kept after a call, so that an immediately following call need not reread the file.
const LINGER: Duration = Duration::from_millis(2);
/// Maximum time for which the lock is kept, so that other processes are not starved.
const MAX_TIME: Duration = Duration::from_millis(100);

/// A ledger stored as files in a directory.
#[derive(Debug)]
pub struct FileStore {
    root: PathBuf,
    changes: Arc<Changes>,
    sender: Sender<Work>,
}

impl FileStore {
    /// Opens the ledger in the directory `root`. The first write creates the directory if necessary.
    ///
    /// Rejects network file systems, a ledger that needs a migration, and one that does not admit this release.
    pub fn open(root: impl AsRef<Path>, options: Options) -> Result<Self> {
        let root = root.as_ref();
        backend::recorded_format(root).unwrap_or_default().check_migrated(root.display())?;
        Self::open_unmigrated(root.to_owned(), options)
    }

    fn open_unmigrated(root: PathBuf, options: Options) -> Result<Self> {
        if root.exists() && !root.is_dir() {
            return Err(disk::unavailable(&root, "is not a folder"));
        }
        filesystem::refuse_network(&root.join("queues"))?;
        backend::recorded_format(&root).unwrap_or_default().check_admitted(root.display())?;
        let random = match options.random {
            Some(random) => random,
            None => Box::new(crate::random::system_random()?),
        };
        let store = SnapshotStore::new(Files::new(root.clone(), Arc::clone(&options.clock)), options.clock, random);
        let changes = Arc::clone(store.changes());
        let (sender, receiver) = channel();
        std::thread::Builder::new()
            .name("acta-files".into())
            .spawn(move || work(store, &receiver))
            .map_err(|error| disk::unavailable(&root, format!("cannot start a thread: {error}")))?;
        Ok(Self { root, changes, sender })
    }

    /// Whether the ledger in `root` must be migrated before it opens.
    pub(crate) fn needs_migration(root: &Path) -> bool {
        backend::recorded_format(root).is_some_and(|format| !format.is_migrated())
    }

    /// Copies the ledger in `root`, whatever its format.
    #[cfg(feature = "sqlite")]
    pub(crate) async fn backup_unmigrated(root: PathBuf, to: PathBuf) -> Result<()> {
        Self::open_unmigrated(root, Options::default())?.backup(to).await
    }

    /// The ledger's directory.
    pub fn root(&self) -> &Path {
        &self.root
    }

    /// Records this release's format. The files need no other change.
    pub(crate) async fn migrate(root: PathBuf, options: &MigrateOptions) -> Result<()> {
        let store = Self::open_unmigrated(root, Options::default())?;
        let before = store.format().await?;
        let after = before.migrated_by(Format::RELEASE);
        if after == before {
            return Ok(());
        }
        options.check_format(before)?;
        let processes = store.records(RecordKind::Process.name().into(), None).await?;
        options.check_processes(&processes, after.oldest)?;
        if before == Format::UNRECORDED {
            warn_of_first_workers(&store.unrecorded_workers(&processes).await?);
        }
        store
            .run(Access::Change, |store| {
                let mut common = store.keeper.common()?;
                common.format = common.format.migrated_by(Format::RELEASE);
                store.keeper.save_common(&common)
            })
            .await
    }

    /// The live workers that belong to none of these processes.
    async fn unrecorded_workers(&self, processes: &[Record]) -> Result<Vec<String>> {
        let processes = processes.iter().map(Record::decode).collect::<Result<Vec<Process>>>()?;
        let activity = self.queues(QueueFilter { namespace: None, activity: Some(0) }).await?.activity;
        let live = activity.into_values().flat_map(|activity| activity.workers).filter(|view| !view.lost);
        Ok(live
            .map(|view| view.worker.card)
            .filter(|card| {
                !processes.iter().any(|process| (&*process.host, process.pid) == (card.host.as_str(), card.pid))
            })
            .map(|card| format!("{} on {}, pid {}", card.robot, card.host, card.pid))
            .collect())
    }

    /// Counts this store's reads and writes of queue files.
    pub async fn traffic(&self) -> Result<Traffic> {
        self.run(Access::Look, |store| Ok(store.keeper.traffic)).await
    }

    /// Runs an operation on the store's thread.
    async fn call(&self, access: Access, operation: Operation) -> Result<Erased> {
        let (sender, receiver) = oneshot::channel();
        let asked_at = Instant::now();
        let work = move |store: &mut SnapshotStore<Files>| {
            // Readers need no lock, because files are replaced atomically.
            let is_ready = if access == Access::Change { store.keeper.lock(asked_at) } else { Ok(()) };
            if sender.is_closed() {
                return;
            }
            let mut result = is_ready.and_then(|()| operation(store));
            if access == Access::Change {
                result = result.and_then(|answer| store.keeper.sync_read().map(|()| answer));
            }
            // The caller may have stopped waiting.
            let _ = sender.send(result);
        };
        self.sender.send(Box::new(work)).map_err(|_| self.thread_ended())?;
        receiver.await.map_err(|_| self.thread_ended())?
    }

    fn thread_ended(&self) -> Error {
        disk::unavailable(&self.root, "the store's thread has stopped")
    }
}

/// How often files are checked for changes while a worker is waiting.
const POLL_INTERVAL: Duration = Duration::from_millis(25);

fn work(mut store: SnapshotStore<Files>, receiver: &Receiver<Work>) {
    let changes = Arc::clone(store.changes());
    let mut polled_at = Instant::now();
    loop {
        let lingers = store.keeper.locked_for().is_some_and(|since| since < MAX_TIME);
        let next = if lingers {
            receiver.recv_timeout(LINGER)
        } else {
            store.keeper.unlock();
            if changes.is_awaited() {
                receiver.recv_timeout(POLL_INTERVAL)
            } else {
                receiver.recv().map_err(|_| RecvTimeoutError::Disconnected)
            }
        };
        match next {
            Ok(work) => work(&mut store),
            Err(RecvTimeoutError::Timeout) => store.keeper.unlock(),
            Err(RecvTimeoutError::Disconnected) => return,
        }
        if polled_at.elapsed() >= POLL_INTERVAL {
            changes.awaited().iter().for_each(|namespace| poll(&mut store, namespace));
            polled_at = Instant::now();
        }
    }
}

/// Wakes the namespace's watchers if its file was replaced since the last poll.
fn poll(store: &mut SnapshotStore<Files>, namespace: &Namespace) {
    if store.keeper.is_replaced(namespace) {
        store.changes().note(namespace);
    }
}

impl Shared for FileStore {
    type Keeper = Files;

    async fn run<T: Send + 'static>(
        &self,
        access: Access,
        operation: impl FnOnce(&mut SnapshotStore<Files>) -> Result<T> + Send + 'static,
    ) -> Result<T> {
        self.call(access, Box::new(move |store| operation(store).map(Erased::new))).await.map(Erased::restore)
    }

    async fn changed(&self, namespace: Namespace, seen: Option<u64>) -> Result<u64> {
        let watch = self.changes.watch(&namespace);
        // This call also wakes the store's thread, which then starts polling for the new watcher.
        self.run(Access::Look, move |store| {
            poll(store, &namespace);
            Ok(())
        })
        .await?;
        Ok(watch.after(seen).await)
    }
}
