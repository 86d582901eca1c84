//! SQLite's write-ahead log under steady writes.

use acta_core::Store;
use acta_core::interface::JobBatch;
use acta_core::model::JobSpec;
use acta_store::{SqliteStore, sqlite};
use acta_testkit::fixture::{json, namespace};

/// Each writer begins while the other one checkpoints, so SQLite alone would never start the log over.
#[test]
#[ignore = "slow; runs in ./test full"]
fn the_log_stays_small_while_two_writers_never_pause() {
    let folder = tempfile::tempdir().unwrap();
    let log = folder.path().join("acta.db-wal");
    let write = || {
        let store = SqliteStore::open(folder.path().join("acta.db"), sqlite::Options::default()).unwrap();
        let job = JobSpec::new(json(&format!("\"{}\"", "x".repeat(250_000))));
        let add = |_| {
            let enqueue = JobBatch::new(namespace("q"), vec![job.clone()]);
            acta_testkit::block_on(store.add(enqueue)).unwrap();
            log.metadata().unwrap().len()
        };
        (0..600).map(add).max().unwrap()
    };
    let largest =
        std::thread::scope(|scope| [scope.spawn(write), scope.spawn(write)].map(|writer| writer.join().unwrap()));
    assert!(largest.iter().all(|bytes| *bytes < 100_000_000), "300 MB were written, and the log reached {largest:?}");
}
