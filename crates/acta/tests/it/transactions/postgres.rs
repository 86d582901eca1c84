//! PostgreSQL drivers and PostgreSQL-specific scenarios.

use std::time::{Duration, Instant};

use acta::{Context, Enqueued, Job, Ledger, Prepared, Result, State, Wake};
use acta_core::admin::copy;
use deadpool_postgres::{Manager, Pool};
use sqlx::postgres::{PgPool, Postgres};
use tokio_postgres::{Client, NoTls};

use super::shop::{Shop, StepResult, TestDb, on_postgres};
use super::{Ship, TestWorker, jobs, ship, state};

const TABLE: &str = "CREATE TABLE IF NOT EXISTS orders (number integer NOT NULL)";

pub(crate) struct Sqlx {
    pub(crate) pool: PgPool,
    open: Option<sqlx::Transaction<'static, Postgres>>,
}

impl Sqlx {
    fn transaction(&mut self) -> &mut sqlx::Transaction<'static, Postgres> {
        self.open.as_mut().unwrap()
    }
}

impl Shop for Sqlx {
    async fn open(db: &TestDb) -> Self {
        let pool = PgPool::connect(&db.url).await.unwrap();
        sqlx::query(TABLE).execute(&pool).await.unwrap();
        Self { pool, open: None }
    }

    async fn begin(&mut self) {
        self.open = Some(self.pool.begin().await.unwrap());
    }

    async fn commit(&mut self) {
        self.open.take().unwrap().commit().await.unwrap();
    }

    async fn rollback(&mut self) {
        self.open.take().unwrap().rollback().await.unwrap();
    }

    async fn order(&mut self, number: u32) {
        let insert = sqlx::query("INSERT INTO orders (number) VALUES ($1)").bind(number.cast_signed());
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
        let insert = sqlx::query("INSERT INTO orders (number) VALUES ($1)").bind(order.cast_signed());
        context.step_in(&mut **self.transaction(), name, async |db| insert.execute(db).await.map(|_| result)?).await
    }
}

/// A plain client that manages its transaction with SQL statements.
pub(crate) struct Tokio {
    client: Client,
}

impl Tokio {
    async fn run(&self, sql: &str) {
        self.client.batch_execute(sql).await.unwrap();
    }
}

async fn connect(db: &TestDb) -> Client {
    let (client, connection) = tokio_postgres::connect(&db.url, NoTls).await.unwrap();
    tokio::spawn(connection);
    client
}

impl Shop for Tokio {
    async fn open(db: &TestDb) -> Self {
        let shop = Self { client: connect(db).await };
        shop.run(TABLE).await;
        shop
    }

    async fn begin(&mut self) {
        self.run("BEGIN").await;
    }

    async fn commit(&mut self) {
        self.run("COMMIT").await;
    }

    async fn rollback(&mut self) {
        self.run("ROLLBACK").await;
    }

    async fn order(&mut self, number: u32) {
        let number = number.cast_signed();
        self.client.execute("INSERT INTO orders (number) VALUES ($1)", &[&number]).await.unwrap();
    }

    async fn orders(&mut self) -> i64 {
        self.client.query_one("SELECT count(*) FROM orders", &[]).await.unwrap().get(0)
    }

    async fn enqueue<J: Job>(&mut self, ledger: &Ledger, job: &J) -> Result<(Enqueued, Wake)> {
        ledger.enqueue_in(&mut self.client, job).await
    }

    async fn enqueue_many(&mut self, ledger: &Ledger, jobs: &[Ship]) -> Result<(Vec<Enqueued>, Wake)> {
        ledger.enqueue_many_in(&mut self.client, jobs).await
    }

    async fn enqueue_prepared(&mut self, job: Prepared<'_, Ship>) -> Result<(Enqueued, Wake)> {
        job.enqueue_in(&mut self.client).await
    }

    async fn complete(&mut self, ledger: &Ledger, context: &Context) -> Result<()> {
        ledger.complete_in(&mut self.client, context, "shipped").await
    }

    async fn signal(&mut self, ledger: &Ledger, id: &acta::JobId, number: u32) -> Result<Wake> {
        ledger.signal_in(&mut self.client, ("orders", id), "say", &number).await
    }

    async fn step(&mut self, context: &Context, name: &str, order: u32, result: StepResult) -> StepResult {
        let insert = format!("INSERT INTO orders (number) VALUES ({order})");
        context.step_in(&mut self.client, name, async |db| db.batch_execute(&insert).await.map(|()| result)?).await
    }
}

/// How long a transaction stays open.
fn open_duration() -> Duration {
    if std::env::var_os("ACTA_LONG").is_some() { Duration::from_mins(1) } else { Duration::from_secs(2) }
}

/// While two transactions with jobs in a lane stay open, other jobs in that lane run normally. The committed job joins
/// the end of the lane, and the rolled-back job never appears.
#[test]
#[ignore = "needs PostgreSQL"]
fn open_transaction_does_not_block_its_lane() {
    // An order's number is its deduplication key, so the loop below must never reach these.
    const COMMITTED: u32 = 1_000_000_000;
    const ROLLED_BACK: u32 = 2_000_000_000;
    on_postgres(async |db: TestDb| {
        let ledger = db.ledger().await;
        let (mut committed, mut rolled_back) = (Sqlx::open(&db).await, Tokio::open(&db).await);
        let runner = TestWorker::quick(&ledger);
        let (mut number, mut prompt) = (0, 0);
        for at in [0, 1] {
            number += 1;
            ledger.enqueue(&ship("ada", number)).await.unwrap();
            runner.until(number as usize).await;
            if at == 0 {
                committed.begin().await;
                committed.order(COMMITTED).await;
                rolled_back.begin().await;
                rolled_back.order(ROLLED_BACK).await;
            }
        }
        let (added, wake) = committed.enqueue(&ledger, &ship("ada", COMMITTED)).await.unwrap();
        let (never, _wake) = rolled_back.enqueue(&ledger, &ship("ada", ROLLED_BACK)).await.unwrap();
        let opened = Instant::now();
        // The transactions outlast this loop, so a job that waited for them would never run.
        while opened.elapsed() < open_duration() || prompt < 10 {
            assert!(opened.elapsed() < open_duration() + super::TIMEOUT, "only {prompt} of {number} jobs were prompt");
            number += 1;
            let began = Instant::now();
            ledger.enqueue(&ship("ada", number)).await.unwrap();
            runner.until(number as usize).await;
            prompt += u32::from(began.elapsed() < Duration::from_secs(1));
        }
        assert_eq!(runner.ran(), (1..=number).collect::<Vec<_>>(), "only committed jobs should run, in order");
        rolled_back.rollback().await;
        committed.commit().await;
        wake.send().await;
        let ran = runner.until(number as usize + 1).await;
        assert_eq!(ran.last(), Some(&COMMITTED));
        tokio::time::sleep(super::QUIET_PERIOD).await;
        assert_eq!(runner.end().await.len(), number as usize + 1);
        assert_eq!(state(&ledger, &added.id).await, State::Succeeded);
        assert!(ledger.job(&never.id).await.unwrap_err().is_not_found());
        assert_eq!((jobs(&ledger).await, committed.orders().await), (u64::from(number) + 1, 1));
    });
}

#[test]
#[ignore = "needs PostgreSQL"]
fn tokio_postgres_and_deadpool_transactions_are_accepted() {
    on_postgres(async |db: TestDb| {
        let ledger = db.ledger().await;
        let mut client = connect(&db).await;
        let mut transaction = client.transaction().await.unwrap();
        ledger.prepare(&ship("ada", 1)).lane("own").enqueue_in(&mut transaction).await.unwrap().1.send().await;
        transaction.commit().await.unwrap();
        let pool = Pool::builder(Manager::new(db.url.parse().unwrap(), NoTls)).build().unwrap();
        let mut client = pool.get().await.unwrap();
        let mut transaction = client.transaction().await.unwrap();
        let (added, wake) = ledger.enqueue_in(&mut *transaction, &ship("ada", 2)).await.unwrap();
        transaction.commit().await.unwrap();
        // Spawning checks that the future is `Send`.
        tokio::spawn(wake.send()).await.unwrap();
        ledger.enqueue_in(&mut **client, &ship("ada", 3)).await.unwrap().1.send().await;
        assert_eq!(jobs(&ledger).await, 3);
        assert!(added.created);
    });
}

#[test]
#[ignore = "needs PostgreSQL"]
fn payload_and_options_are_preserved() {
    on_postgres(async |db: TestDb| {
        let (ledger, mut client) = (db.ledger().await, connect(&db).await);
        let odd = Ship { by: Some("\u{0}\u{1F4E6}\\u0000\"~0~".into()), ..ship("ada", 1) };
        let prepared = ledger.prepare(&odd).lane("o'clock").key("k").priority(90).max_attempts(7);
        let prepared = prepared.delay(Duration::from_mins(10)).expires_in(Duration::from_mins(20));
        let prepared = prepared.lease(Duration::from_secs(5)).backoff(acta::Backoff::None);
        let (added, _wake) = prepared.enqueue_in(&mut client).await.unwrap();
        let job = ledger.job(&added.id).await.unwrap().job;
        assert_eq!(job.identity.payload.as_str(), serde_json::to_string(&odd).unwrap());
        assert_eq!((job.identity.lane.unwrap().as_str(), job.identity.key.unwrap().as_str()), ("o'clock", "k"));
        assert_eq!((job.standing.priority, job.standing.max_attempts), (90, 7));
        assert_eq!(job.standing.expires_at.unwrap().since_ms(job.standing.run_at.unwrap()), 600_000);
        assert_eq!((job.identity.lease.unwrap().as_millis(), job.identity.backoff), (5_000, Some(acta::Backoff::None)));
    });
}

/// Registering the definition would otherwise wait forever for the caller's own transaction.
#[test]
#[ignore = "needs PostgreSQL"]
fn name_introduced_by_the_same_transaction_reports_an_error() {
    on_postgres(async |db: TestDb| {
        let (ledger, mut shop) = (db.ledger().await, Tokio::open(&db).await);
        shop.begin().await;
        shop.run("SELECT acta.enqueue('orders', '1', name => 'ship')").await;
        let error = shop.enqueue(&ledger, &ship("ada", 1)).await.unwrap_err();
        assert!(error.is_unavailable() && error.to_string().contains("Ledger::define"), "{error}");
        shop.commit().await;
        shop.begin().await;
        assert!(shop.enqueue(&ledger, &ship("ada", 1)).await.unwrap().0.created);
        shop.commit().await;
        assert_eq!(jobs(&ledger).await, 2);
    });
}

/// A committed job that is not yet attached to its lane passes the audit and is copied.
#[test]
#[ignore = "needs PostgreSQL"]
fn copy_includes_unattached_lane_jobs() {
    on_postgres(async |db: TestDb| {
        let (ledger, mut client) = (db.ledger().await, connect(&db).await);
        ledger.enqueue(&ship("ada", 1)).await.unwrap();
        for (customer, order) in [("ada", 2), ("bob", 3)] {
            ledger.enqueue_in(&mut client, &ship(customer, order)).await.unwrap().1.send().await;
        }
        assert_eq!(jobs(&ledger).await, 3);
        let (files, now) = (TestDb::sqlite(), ledger.clock().now());
        let copied = files.ledger().await;
        let names = (db.url.as_str(), files.url.as_str());
        copy(&**ledger.store(), &**copied.store(), names, now).await.unwrap();
        assert_eq!((jobs(&copied).await, jobs(&ledger).await), (3, 3));
        let runner = TestWorker::quick(&copied);
        let mut ran = runner.until(3).await;
        runner.end().await;
        ran.retain(|order| *order != 3);
        assert_eq!(ran, [1, 2]);
    });
}
