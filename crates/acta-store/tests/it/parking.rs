//! Jobs that an application's transaction parks as it adds them.

use std::sync::Arc;

use acta_core::{QueueConfig, Store};
use acta_store::{PostgresStore, postgres};
use acta_testkit::fixture::namespace;

use crate::common::session::{Session, ledger};

const PARKED: &str =
    "SELECT limit_key || ' ' || count(*) FROM acta.standing WHERE limit_key IS NOT NULL GROUP BY limit_key ORDER BY 1";

fn limited_by(pointer: &str) -> QueueConfig {
    serde_json::from_value(serde_json::json!({ "limits": [{ "name": "each", "by": pointer, "concurrency": 1 }] }))
        .unwrap()
}

fn add(count: usize, payload: &str) -> String {
    format!(
        "SELECT acta.enqueue_many('q', json_agg(json_build_object('payload', {payload}))) FROM generate_series(1, {count}) n"
    )
}

/// A job that stayed parked under the earlier limit would start regardless of the new one.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs PostgreSQL"]
async fn a_change_of_partitions_waits_for_jobs_that_were_parked_under_the_old_ones() {
    let database = ledger();
    let store = Arc::new(PostgresStore::new(&database.url().parse().unwrap(), postgres::Options::default()).unwrap());
    let (application, observer) = (Session::open(&database.url()).await, Session::open(&database.url()).await);
    assert!(store.swap_config(namespace("q"), QueueConfig::default(), limited_by("/tenant")).await.unwrap());
    application.run(&format!("BEGIN; {}", add(1_100, "json_build_object('tenant', 'a', 'site', 'b')"))).await;
    assert_eq!(application.lines(PARKED).await, ["each:a 1100"]);

    let change =
        tokio::spawn(
            async move { store.swap_config(namespace("q"), limited_by("/tenant"), limited_by("/site")).await },
        );
    let is_waiting =
        "SELECT count(*) FROM pg_stat_activity WHERE datname = current_database() AND wait_event = 'advisory'";
    while observer.one(is_waiting).await == "0" {
        assert!(!change.is_finished(), "the change has not waited");
    }
    application.run("COMMIT").await;
    assert!(change.await.unwrap().unwrap());
    assert_eq!(observer.lines("SELECT id FROM acta.claim('q', 'r', 5)").await.len(), 1);
    assert_eq!(observer.lines(PARKED).await, ["each:b 1100"]);
}

/// Each partition with parked jobs costs every claim a little.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs PostgreSQL"]
async fn many_small_partitions_are_not_parked() {
    let database = ledger();
    let store = PostgresStore::new(&database.url().parse().unwrap(), postgres::Options::default()).unwrap();
    assert!(store.swap_config(namespace("q"), QueueConfig::default(), limited_by("/tenant")).await.unwrap());
    let application = Session::open(&database.url()).await;
    application.run(&add(2_100, "json_build_object('tenant', n)")).await;
    assert_eq!(application.lines(PARKED).await, ["each:1009 1", "each:2018 1"]);
}
