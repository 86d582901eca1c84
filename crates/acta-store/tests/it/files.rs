//! SQLite files that are corrupt, locked, shared or from another product.

use std::path::Path;
use std::sync::Arc;
use std::sync::mpsc::channel;
use std::time::Duration;

use crate::common::child::{add, claim, label, numbered, open, queue, settle};
use acta_core::interface::Outcome;
use acta_core::model::Dedup;
use acta_core::{Error, Item, State};
use acta_store::SqliteStore;
use acta_store::sqlite::Options;
use acta_testkit::block_on;
use acta_testkit::invariants::violations;
use acta_testkit::spec;
use rusqlite::Connection;

fn try_open(path: &Path) -> Result<SqliteStore, Error> {
    SqliteStore::open(path, Options::default())
}

/// Creates a ledger with jobs, closes it and returns its path.
fn ledger(folder: &Path, jobs: usize) -> std::path::PathBuf {
    let path = folder.join("acta.db");
    let store = &*open(&path);
    block_on(add(store, (0..jobs).map(numbered).collect())).unwrap();
    path
}

/// A corrupt file must not be treated as empty or overwritten.
#[test]
fn corrupt_file_is_rejected_and_left_unchanged() {
    let folder = tempfile::tempdir().unwrap();
    let whole = {
        let path = ledger(folder.path(), 20);
        Connection::open(&path).unwrap().pragma_update(None, "wal_checkpoint", "truncate").unwrap();
        std::fs::read(path).unwrap()
    };
    let mut garbled = whole.clone();
    garbled[..16].copy_from_slice(b"this is no ledge");
    let half = whole[..=whole.len() / 2].to_vec();
    for (what, bytes) in [("text", b"{\"items\": []}".repeat(100)), ("a garbled head", garbled), ("half a file", half)]
    {
        let path = folder.path().join("damaged.db");
        std::fs::write(&path, &bytes).unwrap();
        let outcome = try_open(&path).map(|store| block_on(async { violations(&store).await }));
        let error = match outcome {
            Ok(Ok(found)) => panic!("{what}: opened, and found {found:?}"),
            Ok(Err(error)) | Err(error) => error,
        };
        assert!(matches!(error, Error::Unreadable { .. }), "{what}: {error}");
        assert!(error.to_string().contains("damaged.db"), "{what}: {error}");
        assert_eq!(std::fs::read(&path).unwrap(), bytes, "{what}");
        std::fs::remove_file(&path).unwrap();
        let _ = std::fs::remove_file(folder.path().join("damaged.db-wal"));
    }
}

/// A corrupt payload is shown as a string, and a corrupt back-off is ignored.
#[test]
fn corrupt_row_does_not_block_other_jobs() {
    let folder = tempfile::tempdir().unwrap();
    let path = ledger(folder.path(), 11);
    let broken = Connection::open(&path).unwrap().execute("UPDATE acta_jobs SET payload = '{oops' WHERE job = 1", []);
    assert_eq!(broken, Ok(1));
    let back_off = Connection::open(&path).unwrap().execute("UPDATE acta_jobs SET backoff = '{oops' WHERE job = 1", []);
    assert_eq!(back_off, Ok(1));
    let by_hand = Connection::open(&path).unwrap().execute("UPDATE acta_standing SET state = 'x' WHERE job = 2", []);
    assert!(by_hand.is_err(), "the schema should reject a value of the wrong type");
    let store = &*open(&path);
    block_on(async {
        let jobs = claim(store, "r", 20).await.unwrap();
        assert_eq!(jobs.len(), 11);
        assert_eq!(jobs[0].identity.backoff, None);
        let item = serde_json::to_string(&Item::new(&queue(), &jobs[0])).unwrap();
        assert!(item.contains(r#""payload":"{oops""#), "{item}");
        for job in &jobs {
            assert_eq!(settle(store, job, Outcome::Succeeded(None)).await, Ok(State::Succeeded));
        }
    });
}

#[test]
fn external_lock_delays_writes_but_not_reads() {
    let folder = tempfile::tempdir().unwrap();
    let path = ledger(folder.path(), 1);
    let store = &*open(&path);
    let other = Connection::open(&path).unwrap();
    other.execute_batch("BEGIN IMMEDIATE").unwrap();
    let (begun, has_begun) = channel();
    let (release, is_released) = channel::<()>();
    let holder = std::thread::spawn(move || {
        begun.send(()).unwrap();
        let _ = is_released.recv_timeout(Duration::from_secs(2));
        other.execute_batch("COMMIT").unwrap();
    });
    has_begun.recv().unwrap();
    block_on(async {
        let read = violations(store).await;
        assert_eq!(read, Ok(Vec::new()), "a reader does not wait");
        let added = add(store, vec![numbered(1)]).await;
        assert_eq!(added.map(|ids| ids.len()), Ok(1));
    });
    drop(release);
    holder.join().unwrap();
}

/// Of fifty concurrent enqueues with one key, one creates the job and the rest return its id.
#[test]
fn concurrent_duplicates_create_one_job() {
    let folder = tempfile::tempdir().unwrap();
    let path = ledger(folder.path(), 0);
    // Each store has its own writer, so two stores simulate two processes.
    let stores = [open(&path), open(&path)];
    let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(4).build().unwrap();
    runtime.block_on(async {
        for round in 0..20 {
            let key = label(&format!("key {round}"));
            let mut tasks = Vec::new();
            for task in 0..50 {
                let (store, key) = (Arc::clone(&stores[task % 2]), key.clone());
                let job = spec! { dedup: Some(Dedup { key, while_live: false }), ..numbered(task) };
                let enqueue = acta_core::interface::JobBatch::new(queue(), vec![job]);
                tasks.push(tokio::spawn(async move { store.add(enqueue).await }));
            }
            let mut added = Vec::new();
            for task in tasks {
                added.push(task.await.unwrap().unwrap().remove(0));
            }
            assert_eq!(added.iter().filter(|added| added.created).count(), 1);
            assert!(added.iter().all(|other| other.id == added[0].id));
        }
    });
}

/// A newer, unrelated or incomplete schema is rejected with an explanation.
#[test]
fn incompatible_schema_is_rejected() {
    let cases = [
        ("INSERT INTO acta_migrations VALUES (99, 'later', 0)", "use a newer release"),
        ("UPDATE acta_migrations SET name = 'other'", "another product"),
        ("DROP TABLE acta_migrations", "is incomplete"),
        ("DELETE FROM acta_migrations", "is incomplete"),
    ];
    for (sql, expected) in cases {
        let folder = tempfile::tempdir().unwrap();
        let path = ledger(folder.path(), 1);
        Connection::open(&path).unwrap().execute_batch(sql).unwrap();
        let error = try_open(&path).unwrap_err();
        assert!(matches!(error, Error::Unreadable { .. }) && error.to_string().contains(expected), "{error}");
    }
}

#[test]
fn a_ledger_can_share_a_file_with_other_tables() {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("shop.db");
    Connection::open(&path)
        .unwrap()
        .execute_batch("CREATE TABLE orders (id INTEGER); CREATE TABLE migrations (v)")
        .unwrap();
    let store = &*open(&path);
    block_on(async {
        add(store, vec![numbered(1)]).await.unwrap();
        assert_eq!(claim(store, "r", 1).await.unwrap().len(), 1);
    });
}

#[test]
fn invalid_path_is_rejected() {
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("file");
    std::fs::write(&file, "").unwrap();
    let error = try_open(&file.join("acta.db")).unwrap_err();
    assert!(error.is_unavailable() && error.to_string().contains("file"), "{error}");
    let error = try_open(folder.path()).unwrap_err();
    assert!(error.is_unavailable() || matches!(error, Error::Unreadable { .. }), "{error}");
}
