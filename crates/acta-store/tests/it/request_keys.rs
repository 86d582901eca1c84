//! How the key of a client's request is stored.

use acta_core::admin::copy;
use acta_core::interface::{Delivered, JobBatch, RecordKind, RequestKey};
use acta_core::{Clock as _, Error, Store, SystemClock};
use acta_store::{FileStore, PostgresStore, SqliteStore, file, postgres, sqlite};
use acta_testkit::block_on;
use acta_testkit::fixture::{namespace, new_job};
use acta_testkit::postgres::{Database, Server};

use crate::common;

fn key_at(time_ms: u64, random: u64) -> RequestKey {
    key_with(time_ms, random, "content")
}

fn key_with(time_ms: u64, random: u64, content: &str) -> RequestKey {
    let key = format!("caller acta-{time_ms:012x}-{random:020x}");
    RequestKey::new(&namespace("q"), &key, content, SystemClock.now()).unwrap()
}

async fn is_refused(store: &dyn Store, key: RequestKey) -> bool {
    let added = store.add_request(JobBatch::new(namespace("q"), vec![new_job()]), key).await;
    matches!(added, Err(Error::Conflict { .. }))
}

async fn add(store: &dyn Store, key: &RequestKey) -> Delivered {
    store.add_request(JobBatch::new(namespace("q"), vec![new_job()]), key.clone()).await.unwrap().remove(0)
}

/// Whether the request has a record, an untimed delivery key, and a timed key.
async fn traces(store: &dyn Store, key: &RequestKey) -> [bool; 3] {
    let records = store.records(RecordKind::Request.name().into(), Some(key.record().key.clone())).await.unwrap();
    let keys = key.delivery_keys().take(1).chain(key.timed_keys().take(1)).collect();
    let owners = store.key_records(namespace("q"), keys).await.unwrap();
    [!records.is_empty(), owners[0].is_some(), owners[1].is_some()]
}

async fn is_stored_once(store: &dyn Store) {
    let (before, after) = (key_at(1, 7), key_at(2, 7));
    // A file ledger stores a request in this way, and so did release 0.4.
    before.take(store).await.unwrap();
    let first = store.add_once(namespace("q"), before.deliveries(vec![new_job()])).await.unwrap().remove(0);
    assert_eq!(traces(store, &before).await, [true, true, false]);

    let no_jobs = JobBatch::new(namespace("q"), vec![]);
    store.add_request(no_jobs, key_with(3, 7, "nothing")).await.unwrap();

    assert!(is_refused(store, key_at(3, 7)).await);
    assert!(is_refused(store, key_with(1, 7, "other")).await);
    assert!(!after.was_accepted(store, &namespace("q")).await.unwrap());
    let second = add(store, &after).await;
    assert_eq!(traces(store, &after).await, [false, false, true]);
    for (key, answer) in [(before, first), (after, second)] {
        assert_eq!(add(store, &key).await, answer.again());
        assert!(key.was_accepted(store, &namespace("q")).await.unwrap());
    }
}

#[test]
fn a_key_is_stored_once_on_sqlite() {
    let folder = tempfile::tempdir().unwrap();
    let store = SqliteStore::open(folder.path().join("acta.db"), sqlite::Options::default()).unwrap();
    block_on(is_stored_once(&store));
}

#[test]
#[ignore = "needs PostgreSQL"]
fn a_key_is_stored_once_on_postgres() {
    let database = Database::new(Server::shared_url(), Some(common::template()));
    let store = PostgresStore::new(&database.url().parse().unwrap(), postgres::Options::default()).unwrap();
    block_on(is_stored_once(&store));
}

#[test]
fn keys_are_stored_in_the_order_of_their_times() {
    let keys: Vec<_> = (0..100).map(|nth| key_at(nth * 37, 1_000 - nth).timed_keys().next().unwrap()).collect();
    assert!(keys.is_sorted());
}

#[test]
fn only_a_key_in_the_form_of_the_clients_is_timed() {
    for key in [
        "order-1",
        "0194a1b2-c3d4-7123-8456-0123456789ab",
        "acta-0194a1b2c3d4-01",
        "acta-0194a1b2c3dé-0123456789abcdef0123",
    ] {
        let key = RequestKey::new(&namespace("q"), key, "content", SystemClock.now()).unwrap();
        assert_eq!(key.timed_keys().next(), None);
    }
}

#[test]
fn a_repeat_is_recognised_after_a_copy_to_files() {
    let folder = tempfile::tempdir().unwrap();
    let source = SqliteStore::open(folder.path().join("acta.db"), sqlite::Options::default()).unwrap();
    let target = FileStore::open(folder.path().join("files"), file::Options::default()).unwrap();
    block_on(async {
        let first = add(&source, &key_at(1, 7)).await;
        copy(&source, &target, ("source", "target"), SystemClock.now()).await.unwrap();
        assert_eq!(add(&target, &key_at(1, 7)).await, first.again());
        assert!(is_refused(&target, key_with(1, 7, "other")).await);
    });
}
