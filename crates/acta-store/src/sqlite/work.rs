//! Counts the steps of SQLite's virtual machine and the bytes that it reads, for the guards of the test kit.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

use acta_testkit::work::{Meter, Rig, Work};
use acta_testkit::{Fixture, block_on};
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

fn rig() -> Rig {
    let mut opened = None;
    let fixture = Fixture::open(|given| {
        let folder = tempfile::tempdir().unwrap();
        let options = Options { synchronous: Synchronous::Normal, clock: given.clock, random: Some(given.random) };
        let store = Arc::new(SqliteStore::open(folder.path().join("acta.db"), options).unwrap());
        (Arc::clone(opened.insert(store)) as _, Box::new(folder))
    });
    let (store, counts) = (opened.unwrap(), Arc::<Counts>::default());
    for (thread, writes) in [(&store.writer, true), (&store.reader, false)] {
        let (stepped, committed) = (Arc::clone(&counts), Arc::clone(&counts));
        let step = move || {
            stepped.total.fetch_add(1, Relaxed);
            stepped.current.fetch_add(writes.into(), Relaxed);
            false
        };
        let commit = move || {
            committed.largest.fetch_max(committed.current.swap(0, Relaxed), Relaxed);
            false
        };
        let install = thread.run(|session| {
            session.db.raw.progress_handler(1, Some(step)).unwrap();
            session.db.raw.commit_hook(Some(commit)).unwrap();
            Ok(())
        });
        block_on(install).unwrap();
    }
    Rig::new(fixture, StepMeter(store, counts))
}

acta_testkit::work_guards!(rig, "slow; runs in ./test full");
