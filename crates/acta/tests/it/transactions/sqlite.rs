//! SQLite drivers and SQLite-specific scenarios.

use std::time::{Duration, Instant};

use acta::{Context, Enqueued, Job, Ledger, Prepared, Result, Wake};
use rusqlite::{Connection, Transaction, TransactionBehavior};
use sqlx::sqlite::{Sqlite, SqliteConnectOptions, SqlitePool};

use super::shop::{Shop, StepResult, TestDb, on_sqlite};
use super::{Ship, TestWorker, jobs, ship};

const TABLE: &str = "CREATE TABLE IF NOT EXISTS orders (number INTEGER NOT NULL)";

pub(crate) struct Sqlx {
    pub(crate) pool: SqlitePool,
    open: Option<sqlx::Transaction<'static, Sqlite>>,
}

impl Sqlx {
    fn transaction(&mut self) -> &mut sqlx::Transaction<'static, Sqlite> {
        self.open.as_mut().unwrap()
    }
}

impl Shop for Sqlx {
    async fn open(db: &TestDb) -> Self {
        let options = SqliteConnectOptions::new().filename(db.file("acta.db"));
        let pool = SqlitePool::connect_with(options).await.unwrap();
        sqlx::query(TABLE).execute(&pool).await.unwrap();
        Self { pool, open: None }
    }

    async fn begin(&mut self) {
        self.open = Some(self.pool.begin_with("BEGIN IMMEDIATE").await.unwrap());
    }

    async fn commit(&mut self) {
        self.open.take().unwrap().commit().await.unwrap();
    }

    async fn rollback(&mut self) {
        self.open.take().unwrap().rollback().await.unwrap();
    }

    async fn order(&mut self, number: u32) {
        let insert = sqlx::query("INSERT INTO orders (number) VALUES (?)").bind(number);
        insert.execute(&mut **self.transaction()).await.unwrap();
    }

    async fn orders(&mut self) -> i64 {
        sqlx::query_scalar("SELECT count(*) FROM orders").fetch_one(&self.pool).await.unwrap()
    }

    async fn enqueue<J: Job>(&mut self, ledger: &Ledger, job: &J) -> Result<(Enqueued, Wake)> {
        ledger.enqueue_in(&mut **self.transaction(), job).await
    }

    async fn enqueue_many(&mut self, ledger: &Ledger, jobs: &[Ship]) -> Result<(Vec<Enqueued>, Wake)> {
        ledger.enqueue_many_in(&mut **self.transaction(), jobs).await
    }

    async fn enqueue_prepared(&mut self, job: Prepared<'_, Ship>) -> Result<(Enqueued, Wake)> {
        job.enqueue_in(&mut **self.transaction()).await
    }

    async fn complete(&mut self, ledger: &Ledger, context: &Context) -> Result<()> {
        ledger.complete_in(&mut **self.transaction(), context, "shipped").await
    }

    async fn signal(&mut self, ledger: &Ledger, id: &acta::JobId, number: u32) -> Result<Wake> {
        ledger.signal_in(&mut **self.transaction(), ("orders", id), "say", &number).await
    }

    async fn step(&mut self, context: &Context, name: &str, order: u32, result: StepResult) -> StepResult {
        let insert = sqlx::query("INSERT INTO orders (number) VALUES (?)").bind(order);
        context.step_in(&mut **self.transaction(), name, async |db| insert.execute(db).await.map(|_| result)?).await
    }
}

pub(crate) struct Rusqlite {
    /// Leaked, so that a transaction that borrows it can be stored in the same struct.
    connection: &'static Connection,
    open: Option<Transaction<'static>>,
}

impl Shop for Rusqlite {
    async fn open(db: &TestDb) -> Self {
        let connection = Connection::open(db.file("acta.db")).unwrap();
        connection.busy_timeout(Duration::from_secs(5)).unwrap();
        connection.execute_batch(TABLE).unwrap();
        Self { connection: Box::leak(Box::new(connection)), open: None }
    }

    async fn begin(&mut self) {
        self.open = Some(Transaction::new_unchecked(self.connection, TransactionBehavior::Immediate).unwrap());
    }

    async fn commit(&mut self) {
        self.open.take().unwrap().commit().unwrap();
    }

    async fn rollback(&mut self) {
        self.open.take().unwrap().rollback().unwrap();
    }

    async fn order(&mut self, number: u32) {
        self.open.as_ref().unwrap().execute("INSERT INTO orders (number) VALUES (?)", [number]).unwrap();
    }

    async fn orders(&mut self) -> i64 {
        self.connection.query_row("SELECT count(*) FROM orders", [], |row| row.get(0)).unwrap()
    }

    async fn enqueue<J: Job>(&mut self, ledger: &Ledger, job: &J) -> Result<(Enqueued, Wake)> {
        ledger.blocking_enqueue_in(self.open.as_ref().unwrap(), job)
    }

    async fn enqueue_many(&mut self, ledger: &Ledger, jobs: &[Ship]) -> Result<(Vec<Enqueued>, Wake)> {
        ledger.blocking_enqueue_many_in(self.open.as_ref().unwrap(), jobs)
    }

    async fn enqueue_prepared(&mut self, job: Prepared<'_, Ship>) -> Result<(Enqueued, Wake)> {
        job.blocking_enqueue_in(self.open.as_ref().unwrap())
    }

    async fn complete(&mut self, ledger: &Ledger, context: &Context) -> Result<()> {
        ledger.blocking_complete_in(self.open.as_ref().unwrap(), context, "shipped")
    }

    async fn signal(&mut self, ledger: &Ledger, id: &acta::JobId, number: u32) -> Result<Wake> {
        ledger.blocking_signal_in(self.open.as_ref().unwrap(), ("orders", id), "say", &number)
    }

    async fn step(&mut self, context: &Context, name: &str, order: u32, result: StepResult) -> StepResult {
        let open = self.open.as_ref().unwrap();
        let insert = || open.execute("INSERT INTO orders (number) VALUES (?)", [order]);
        context.blocking_step_in(open, name, || insert().map(|_| result)?)
    }
}

/// A transaction that read before another connection's write cannot upgrade to a write lock.
#[test]
fn stale_snapshot_error_suggests_begin_immediate() {
    on_sqlite(async |db: TestDb| {
        let (ledger, shop) = (db.ledger().await, Sqlx::open(&db).await);
        let mut transaction = shop.pool.begin().await.unwrap();
        let _: i64 = sqlx::query_scalar("SELECT count(*) FROM orders").fetch_one(&mut *transaction).await.unwrap();
        ledger.enqueue(&ship("ada", 1)).await.unwrap();
        let error = ledger.enqueue_in(&mut *transaction, &ship("ada", 2)).await.unwrap_err();
        assert!(error.is_unavailable() && error.to_string().contains("BEGIN IMMEDIATE"), "{error}");
        transaction.rollback().await.unwrap();
        assert_eq!(jobs(&ledger).await, 1);
    });
}

/// A plain `BEGIN` works if the transaction's first statement is a write.
#[test]
fn enqueue_takes_the_write_lock_in_a_deferred_transaction() {
    on_sqlite(async |db: TestDb| {
        let (ledger, shop) = (db.ledger().await, Sqlx::open(&db).await);
        let runner = TestWorker::quick(&ledger);
        for order in 0..100 {
            let (ledger, pool) = (ledger.clone(), shop.pool.clone());
            // Spawning checks that the future is `Send`.
            let task = tokio::spawn(async move {
                let mut transaction = pool.begin().await.unwrap();
                let (_, wake) = ledger.enqueue_in(&mut *transaction, &ship("ada", order)).await.unwrap();
                transaction.commit().await.unwrap();
                wake.send().await;
            });
            task.await.unwrap();
        }
        assert_eq!(runner.until(100).await, (0..100).collect::<Vec<_>>());
        runner.end().await;
        assert_eq!(jobs(&ledger).await, 100);
    });
}

#[test]
fn enqueue_without_a_transaction_is_atomic() {
    on_sqlite(async |db: TestDb| {
        let (ledger, shop) = (db.ledger().await, Sqlx::open(&db).await);
        let mut connection = shop.pool.acquire().await.unwrap();
        let many: Vec<Ship> = (0..500).map(|order| ship(&format!("customer {}", order % 7), order)).collect();
        let (added, _wake) = ledger.enqueue_many_in(&mut *connection, &many).await.unwrap();
        assert!(added.iter().all(|added| added.created));
        assert_eq!(jobs(&ledger).await, 500);
        let runner = TestWorker::quick(&ledger);
        runner.until(500).await;
        runner.end().await;
        assert_eq!(jobs(&ledger).await, 500);
    });
}

#[test]
fn dropped_enqueue_future_leaves_no_partial_writes() {
    on_sqlite(async |db: TestDb| {
        let (ledger, shop) = (db.ledger().await, Sqlx::open(&db).await);
        let many: Vec<Ship> = (0..500).map(|order| ship(&format!("customer {}", order % 7), order)).collect();
        let began = Instant::now();
        let mut transaction = shop.pool.begin_with("BEGIN IMMEDIATE").await.unwrap();
        let _ = ledger.enqueue_many_in(&mut *transaction, &many).await.unwrap();
        transaction.rollback().await.unwrap();
        let full_time = began.elapsed();
        let mut dropped = 0;
        for tenth in 1..10 {
            let mut transaction = shop.pool.begin_with("BEGIN IMMEDIATE").await.unwrap();
            let call = ledger.enqueue_many_in(&mut *transaction, &many);
            if tokio::time::timeout(full_time * tenth / 10, call).await.is_ok() {
                transaction.rollback().await.unwrap();
                continue;
            }
            dropped += 1;
            ledger.enqueue_in(&mut *transaction, &ship("ada", 1_000 + tenth)).await.unwrap().1.send().await;
            transaction.commit().await.unwrap();
            assert_eq!(jobs(&ledger).await, dropped, "dropped after {tenth} tenths of {full_time:?}");
        }
        assert!(dropped > 2, "{dropped}");
    });
}
