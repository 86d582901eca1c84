//! Staging jobs in the outbox with each driver, and relaying them.

use std::path::Path;
use std::sync::Arc;

use acta::outbox::{self, Dialect, Outbox, Relay, TableName};
use acta::{Job, Ledger};
use acta_core::Item;
use acta_core::interface::JobFilter;
use acta_testkit::mariadb;
use acta_testkit::postgres::{Database, Server, sql};
use serde::{Deserialize, Serialize};
use sqlx::Connection as _;

#[derive(Debug, Serialize, Deserialize)]
struct Ship {
    order: u32,
}

impl Job for Ship {
    const NAME: &'static str = "ship";
    const QUEUE: &'static str = "transactions/orders";
    const MAX_ATTEMPTS: Option<u32> = Some(4);

    fn lane(&self) -> Option<String> {
        Some("north".into())
    }

    fn key(&self) -> Option<String> {
        Some(format!("INV-{}", self.order))
    }

    fn dedup_key(&self) -> Option<String> {
        Some(format!("order {}", self.order))
    }
}

fn orders(numbers: impl IntoIterator<Item = u32>) -> Vec<Ship> {
    numbers.into_iter().map(|order| Ship { order }).collect()
}

/// Relays all staged rows and returns the ledger's items, oldest first.
async fn relayed(source: &str, folder: &Path) -> Vec<Item> {
    let ledger = Ledger::open(&format!("sqlite:{}", folder.join("acta.db").display())).await.unwrap();
    ledger.define::<Ship>().await.unwrap();
    let source = outbox::open(source, &TableName::default()).unwrap();
    Relay::new(&ledger).source(Arc::clone(&source)).until_idle(true).run(std::future::pending()).await.unwrap();
    let stats = source.standing().await.unwrap();
    assert_eq!((stats.pending, stats.parked, stats.quarantined), (0, 0, 0));
    let page = ledger.store().search(JobFilter { limit: 100, ..JobFilter::default() }.into()).await.unwrap();
    page.jobs.iter().rev().map(|found| Item::new(&found.namespace, &found.job)).collect()
}

/// Asserts that the items have the job type's settings and are in staging order.
fn check(items: &[Item], numbers: impl IntoIterator<Item = u32>) {
    let numbers: Vec<u32> = numbers.into_iter().collect();
    assert_eq!(items.len(), numbers.len());
    for (item, number) in items.iter().zip(numbers) {
        let json = serde_json::to_value(item).unwrap();
        assert_eq!(json["payload"]["order"], number);
        assert_eq!((&json["name"], &json["lane"], &json["maxAttempts"]), (&"ship".into(), &"north".into(), &4.into()));
        assert_eq!(
            (&json["key"], &json["dedupKey"]),
            (&format!("INV-{number}").into(), &format!("order {number}").into())
        );
    }
}

fn sqlite_shop(folder: &Path) -> (String, std::path::PathBuf) {
    let path = folder.join("shop.db");
    let db = rusqlite::Connection::open(&path).unwrap();
    db.execute_batch(&format!("PRAGMA journal_mode = wal; {}", Dialect::Sqlite.ddl(&TableName::default()))).unwrap();
    (format!("sqlite:{}", path.display()), path)
}

fn postgres_shop() -> Database {
    let database = Database::new(Server::shared_url(), None);
    sql(&database.url(), &Dialect::Postgres.ddl(&TableName::default())).unwrap();
    database
}

fn mysql_shop() -> mariadb::Database {
    let database = mariadb::Database::new(mariadb::Server::shared_url());
    mariadb::sql(&database.url(), &Dialect::Mysql.ddl(&TableName::default())).unwrap();
    database
}

#[tokio::test]
async fn stages_with_rusqlite() {
    let folder = tempfile::tempdir().unwrap();
    let (source, path) = sqlite_shop(folder.path());
    let mut db = rusqlite::Connection::open(path).unwrap();
    let outbox = Outbox::default();
    let committed = db.transaction().unwrap();
    outbox.blocking_stage_in(&committed, &orders(1..4)).unwrap();
    committed.commit().unwrap();
    let rolled_back = db.transaction().unwrap();
    outbox.blocking_stage_in(&rolled_back, &orders([9])).unwrap();
    rolled_back.rollback().unwrap();
    check(&relayed(&source, folder.path()).await, 1..4);
}

#[tokio::test]
async fn a_staged_signal_arrives_once_although_its_row_is_delivered_again() {
    let folder = tempfile::tempdir().unwrap();
    let (source, path) = sqlite_shop(folder.path());
    let ledger = Ledger::open(&format!("sqlite:{}", folder.path().join("acta.db").display())).await.unwrap();
    let (id, mut db) =
        (ledger.enqueue(&Ship { order: 1 }).await.unwrap().id, rusqlite::Connection::open(path).unwrap());
    let (outbox, transaction) = (Outbox::default(), db.transaction().unwrap());
    outbox.blocking_signal_in(&transaction, (Ship::QUEUE, &id), "say", &1).unwrap();
    outbox.blocking_stage_in(&transaction, &orders([2])).unwrap();
    outbox.blocking_signal_in(&transaction, (Ship::QUEUE, &id), "say", &2).unwrap();
    transaction.execute_batch("CREATE TABLE copy AS SELECT * FROM acta_outbox").unwrap();
    transaction.commit().unwrap();
    for _ in 0..2 {
        check(&relayed(&source, folder.path()).await, 1..3);
        let signals = ledger.jobs().unread_signals(&id).await.unwrap();
        assert!(signals.iter().map(|signal| signal.payload.as_str()).eq(["1", "2"]), "{signals:?}");
        db.execute_batch("INSERT INTO acta_outbox SELECT * FROM copy").unwrap();
    }
}

#[tokio::test]
async fn stages_with_sqlx_on_sqlite() {
    let folder = tempfile::tempdir().unwrap();
    let (source, path) = sqlite_shop(folder.path());
    let mut db = sqlx::SqliteConnection::connect(path.to_str().unwrap()).await.unwrap();
    let outbox = Outbox::default();
    let mut committed = db.begin().await.unwrap();
    outbox.stage_in(&mut *committed, &Ship { order: 1 }).await.unwrap();
    outbox.stage_many_in(&mut *committed, &orders(2..4)).await.unwrap();
    committed.commit().await.unwrap();
    let mut rolled_back = db.begin().await.unwrap();
    outbox.stage_in(&mut *rolled_back, &Ship { order: 9 }).await.unwrap();
    rolled_back.rollback().await.unwrap();
    check(&relayed(&source, folder.path()).await, 1..4);
}

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn stages_with_sqlx_on_postgres() {
    let folder = tempfile::tempdir().unwrap();
    let shop = postgres_shop();
    let mut db = sqlx::PgConnection::connect(&shop.url()).await.unwrap();
    let outbox = Outbox::default();
    let mut committed = db.begin().await.unwrap();
    outbox.stage_in(&mut *committed, &Ship { order: 1 }).await.unwrap();
    outbox.stage_many_in(&mut *committed, &orders(2..4)).await.unwrap();
    committed.commit().await.unwrap();
    let mut rolled_back = db.begin().await.unwrap();
    outbox.stage_in(&mut *rolled_back, &Ship { order: 9 }).await.unwrap();
    rolled_back.rollback().await.unwrap();
    check(&relayed(&shop.url(), folder.path()).await, 1..4);
}

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn stages_with_tokio_postgres() {
    let folder = tempfile::tempdir().unwrap();
    let shop = postgres_shop();
    let (mut client, connection) = tokio_postgres::connect(&shop.url(), tokio_postgres::NoTls).await.unwrap();
    tokio::spawn(connection);
    let outbox = Outbox::default();
    let mut committed = client.transaction().await.unwrap();
    outbox.stage_many_in(&mut committed, &orders(1..4)).await.unwrap();
    committed.commit().await.unwrap();
    let mut rolled_back = client.transaction().await.unwrap();
    outbox.stage_in(&mut rolled_back, &Ship { order: 9 }).await.unwrap();
    rolled_back.rollback().await.unwrap();
    check(&relayed(&shop.url(), folder.path()).await, 1..4);
}

#[tokio::test]
#[ignore = "needs MariaDB; runs in ./test full"]
async fn stages_with_sqlx_on_mysql() {
    let folder = tempfile::tempdir().unwrap();
    let shop = mysql_shop();
    let mut db = sqlx::MySqlConnection::connect(&shop.url()).await.unwrap();
    let outbox = Outbox::default();
    let mut committed = db.begin().await.unwrap();
    outbox.stage_in(&mut *committed, &Ship { order: 1 }).await.unwrap();
    outbox.stage_many_in(&mut *committed, &orders(2..4)).await.unwrap();
    committed.commit().await.unwrap();
    let mut rolled_back = db.begin().await.unwrap();
    outbox.stage_in(&mut *rolled_back, &Ship { order: 9 }).await.unwrap();
    rolled_back.rollback().await.unwrap();
    check(&relayed(&shop.url(), folder.path()).await, 1..4);
}

#[tokio::test]
#[ignore = "needs MariaDB; runs in ./test full"]
async fn stages_with_mysql_async() {
    use mysql_async::prelude::Queryable as _;
    let folder = tempfile::tempdir().unwrap();
    let shop = mysql_shop();
    let mut conn = mysql_async::Conn::from_url(shop.url()).await.unwrap();
    let outbox = Outbox::default();
    let mut committed = conn.start_transaction(mysql_async::TxOpts::default()).await.unwrap();
    outbox.stage_many_in(&mut committed, &orders(1..3)).await.unwrap();
    committed.commit().await.unwrap();
    let mut rolled_back = conn.start_transaction(mysql_async::TxOpts::default()).await.unwrap();
    outbox.stage_in(&mut rolled_back, &Ship { order: 9 }).await.unwrap();
    rolled_back.rollback().await.unwrap();
    // Also stage in a transaction started with plain SQL.
    conn.query_drop("BEGIN").await.unwrap();
    outbox.stage_in(&mut conn, &Ship { order: 3 }).await.unwrap();
    conn.query_drop("COMMIT").await.unwrap();
    check(&relayed(&shop.url(), folder.path()).await, 1..4);
    conn.disconnect().await.unwrap();
}

/// A relay in the staging process can be woken after the commit instead of polling.
#[tokio::test]
async fn waker_triggers_an_immediate_poll() {
    let folder = tempfile::tempdir().unwrap();
    let (source, path) = sqlite_shop(folder.path());
    let ledger = Ledger::open(&format!("sqlite:{}", folder.path().join("acta.db").display())).await.unwrap();
    // With this interval, only the waker can trigger a poll during the test.
    let relay = Relay::new(&ledger)
        .poll_interval(std::time::Duration::from_mins(10))
        .source(outbox::open(&source, &TableName::default()).unwrap());
    let waker = relay.waker();
    let (stop, stopped) = tokio::sync::oneshot::channel::<()>();
    let running = tokio::spawn(relay.run(async { drop(stopped.await) }));
    let mut db = rusqlite::Connection::open(path).unwrap();
    let filter = JobFilter { limit: 10, ..JobFilter::default() };
    for order in 1..4 {
        let transaction = db.transaction().unwrap();
        Outbox::default().blocking_stage_in(&transaction, &orders([order])).unwrap();
        transaction.commit().unwrap();
        waker.wake();
        let arrives = async {
            while ledger.store().search(filter.clone().into()).await.unwrap().jobs.len()
                < usize::try_from(order).unwrap()
            {
                tokio::time::sleep(std::time::Duration::from_millis(2)).await;
            }
        };
        tokio::time::timeout(std::time::Duration::from_mins(1), arrives).await.expect("the relay was not woken");
    }
    drop(stop);
    running.await.unwrap().unwrap();
}

/// The application's transaction stays usable after the rejection.
#[tokio::test]
async fn invalid_job_is_rejected_at_staging() {
    #[derive(Serialize, Deserialize)]
    struct Wrong;
    impl Job for Wrong {
        const NAME: &'static str = "wrong";
        const QUEUE: &'static str = "transactions/orders";

        fn lane(&self) -> Option<String> {
            Some("a\nb".into())
        }
    }
    let folder = tempfile::tempdir().unwrap();
    let (source, path) = sqlite_shop(folder.path());
    let mut db = rusqlite::Connection::open(path).unwrap();
    let transaction = db.transaction().unwrap();
    let refusal = Outbox::default().blocking_stage_in(&transaction, &[Wrong]).unwrap_err();
    assert!(refusal.to_string().contains("lane"), "{refusal}");
    Outbox::default().blocking_stage_in(&transaction, &orders([1])).unwrap();
    transaction.commit().unwrap();
    check(&relayed(&source, folder.path()).await, [1]);
}
