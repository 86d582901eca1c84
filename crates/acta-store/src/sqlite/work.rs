//! Counts the steps of SQLite's virtual machine and the bytes that it reads, for the guards of the test kit.

use std::cell::RefCell;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

use acta_testkit::Fixture;
use acta_testkit::work::{Meter, Rig, Work};
use async_trait::async_trait;

use super::session::Session;
use super::{Options, SqliteStore, Synchronous};

#[derive(Default)]
struct Counts {
    total: AtomicU64,
    /// The steps of the write transaction in progress.
    current: AtomicU64,
    largest: AtomicU64,
    bytes_before: AtomicU64,
}

struct StepMeter(Arc<SqliteStore>, Arc<Counts>);

/// Empties this thread's page cache, and returns how many bytes the thread has read from files.
#[expect(clippy::unnecessary_wraps, reason = "it runs as an operation")]
fn bytes_read(session: &mut Session<'_>) -> acta_core::Result<u64> {
    session.db.raw.execute_batch("PRAGMA shrink_memory").unwrap();
    let counters = std::fs::read_to_string("/proc/thread-self/io").unwrap();
    Ok(counters.split_whitespace().nth(1).unwrap().parse().unwrap())
}

#[async_trait]
impl Meter for StepMeter {
    async fn take(&self) -> Work {
        let Self(store, counts) = self;
        let (total, largest) = (counts.total.load(Relaxed), counts.largest.load(Relaxed));
        let bytes = store.writer.run(bytes_read).await.unwrap() + store.reader.run(bytes_read).await.unwrap();
        counts.total.store(0, Relaxed);
        counts.largest.store(0, Relaxed);
        Work { largest, total, statements: 0, bytes: bytes - counts.bytes_before.swap(bytes, Relaxed) }
    }

    async fn tidy(&self) {
        let connection = rusqlite::Connection::open(self.0.path()).unwrap();
        connection.execute_batch("PRAGMA busy_timeout = 30000; PRAGMA wal_checkpoint(TRUNCATE)").unwrap();
    }
}

thread_local! {
    /// The counts of the store that this thread is opening.
    static OPENING: RefCell<Option<Arc<Counts>>> = const { RefCell::new(None) };
}

/// Counts the steps of a new connection, if it belongs to a rig.
pub(super) fn watch(connection: &mut rusqlite::Connection, writes: bool) {
    let Some(counts) = OPENING.with_borrow(Clone::clone) else { return };
    let stepped = Arc::clone(&counts);
    let step = move || {
        stepped.total.fetch_add(1, Relaxed);
        stepped.current.fetch_add(writes.into(), Relaxed);
        false
    };
    let commit = move || {
        counts.largest.fetch_max(counts.current.swap(0, Relaxed), Relaxed);
        false
    };
    connection.progress_handler(1, Some(step)).unwrap();
    connection.commit_hook(Some(commit)).unwrap();
}

fn rig() -> Rig {
    let (mut opened, counts) = (None, Arc::<Counts>::default());
    OPENING.set(Some(Arc::clone(&counts)));
    let fixture = Fixture::open(|given| {
        let folder = tempfile::tempdir().unwrap();
        let options = Options { synchronous: Synchronous::Normal, clock: given.clock, random: Some(given.random) };
        let store = Arc::new(SqliteStore::open(folder.path().join("acta.db"), options).unwrap());
        (Arc::clone(opened.insert(store)) as _, Box::new(folder))
    });
    OPENING.set(None);
    assert!(counts.largest.swap(0, Relaxed) > 0, "creating the ledger was not counted");
    counts.total.store(0, Relaxed);
    counts.current.store(0, Relaxed);
    Rig::new(fixture, StepMeter(opened.unwrap(), counts))
}

acta_testkit::work_guards!(rig, "slow; runs in ./test full");
