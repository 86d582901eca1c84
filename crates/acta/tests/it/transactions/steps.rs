//! Steps that commit with the application's transaction.

use std::time::Duration;

use acta::testing::TestLedger;
use acta::{Context, JobError, JobId, Ledger, State, Worker};
use acta_core::StoreExt as _;
use acta_core::interface::{Action, LifeParts};
use acta_core::model::EndReason;
use sqlx::{Connection as _, PgConnection, SqliteConnection};

use super::controls::as_handlers;
use super::shop::{Shop, TestDb, on_postgres, on_sqlite};
use super::{Ship, postgres, ship, sqlite, state};

async fn saved(ledger: &Ledger, id: &JobId) -> Vec<String> {
    ledger.jobs().steps(id).await.unwrap().into_iter().map(|(name, value)| format!("{name} {value}")).collect()
}

pub(super) async fn add(ledger: &Ledger) -> JobId {
    ledger.prepare(&ship("ada", 1)).backoff(acta::Backoff::None).enqueue().await.unwrap().id
}

pub(super) fn message(result: Result<u32, JobError>) -> String {
    format!("{:?}", result.unwrap_err())
}

pub(super) async fn a_step_commits_or_rolls_back_with_its_writes<S: Shop>(db: TestDb) {
    let (ledger, mut shop) = (db.ledger().await, S::open(&db).await);
    let id = add(&ledger).await;
    as_handlers(&ledger, async |handed| {
        let (context, finish) = handed.recv().await.unwrap();
        shop.begin().await;
        assert_eq!(shop.step(&context, "reserve", 1, Ok(1)).await.unwrap(), 1);
        shop.rollback().await;

        shop.begin().await;
        assert!(
            message(shop.step(&context, "reserve", 1, Err(JobError::system("sold out"))).await).contains("sold out")
        );
        assert!(message(shop.step(&context, "order", 2, Err(JobError::system("declined"))).await).contains("declined"));
        assert_eq!(shop.step(&context, "order", 3, Ok(3)).await.unwrap(), 3);
        assert_eq!(shop.step(&context, "order", 4, Ok(4)).await.unwrap(), 4);
        assert!(saved(&ledger, &id).await.iter().all(|step| step.starts_with("acta.wait:")));
        shop.commit().await;
        finish.send(Err(JobError::system("after the commit"))).unwrap();

        // A later run repeats its transaction, and comes to the same calls again.
        let (context, finish) = handed.recv().await.unwrap();
        assert!(message(context.step("order", async || Ok(5)).await).contains("declined"));
        for commits in [false, true] {
            shop.begin().await;
            assert_eq!(shop.step(&context, "order", 5, Ok(5)).await.unwrap(), 3);
            assert_eq!(shop.step(&context, "order", 6, Ok(6)).await.unwrap(), 4);
            if commits { shop.commit().await } else { shop.rollback().await }
        }
        shop.begin().await;
        assert_eq!(shop.step(&context, "order", 7, Ok(7)).await.unwrap(), 7);
        shop.commit().await;
        finish.send(Ok(())).unwrap();
    })
    .await;
    assert_eq!((shop.orders().await, state(&ledger, &id).await), (3, State::Succeeded));
    let steps = ledger.jobs().life(&id, LifeParts::Steps).await.unwrap().steps;
    let times = steps.iter().find(|step| step.name == "acta.again:2:order").unwrap().times;
    assert!(times.fence == Some(1) && times.started_at.is_some() && times.started_at <= times.ended_at, "{times:?}");
}

pub(super) async fn a_run_cannot_end_well_with_an_uncommitted_step<S: Shop>(db: TestDb) {
    let (ledger, mut shop) = (db.ledger().await, S::open(&db).await);
    let id = add(&ledger).await;
    as_handlers(&ledger, async |handed| {
        for ending in ["return", "wait", "complete"] {
            let (context, finish) = handed.recv().await.unwrap();
            shop.begin().await;
            shop.step(&context, "order", 1, Ok(1)).await.unwrap();
            if ending == "complete" {
                shop.complete(&ledger, &context).await.unwrap();
                shop.commit().await;
            } else {
                shop.rollback().await;
            }
            let wait = context.named("later");
            finish.send(if ending == "wait" { wait.sleep(Duration::from_hours(1)).await } else { Ok(()) }).unwrap();
        }
    })
    .await;
    let history = ledger.jobs().history(&id).await.unwrap();
    let is_uncommitted = |entry: &acta_core::model::Entry| {
        let exception = entry.exception.as_ref().unwrap().as_str();
        exception.contains(r#""code":"uncommitted""#) && exception.contains(r#"the step \"order\""#)
    };
    assert!(history.len() == 2 && history.iter().all(is_uncommitted), "{history:?}");
    assert_eq!((shop.orders().await, state(&ledger, &id).await), (1, State::Succeeded));
    assert_eq!(saved(&ledger, &id).await.pop().unwrap(), "order 1");
}

/// The code of a job that has failed for good.
pub(super) async fn final_failure(ledger: &Ledger, id: &JobId) -> Option<String> {
    let found = ledger.jobs().get(id).await.unwrap();
    assert_eq!(found.state(), State::Failed);
    found.job.detail.exception.clone()?.code
}

pub(super) async fn a_job_cannot_complete_past_a_failed_child<S: Shop>(db: TestDb) {
    let (ledger, mut shop) = (db.ledger().await, S::open(&db).await);
    let id = add(&ledger).await;
    as_handlers(&ledger, async |handed| {
        let (context, finish) = handed.recv().await.unwrap();
        let child = context.prepare(&ship("bob", 2)).delay(Duration::from_hours(1));
        let spawned = context.spawn_set("parts", [child].into_iter().collect()).await.unwrap();
        ledger.jobs().cancel(&spawned.ids[0]).await.unwrap();
        context.named("all").wait_for_children().await.unwrap();
        shop.begin().await;
        shop.complete(&ledger, &context).await.unwrap_err();
        shop.commit().await;
        finish.send(Ok(())).unwrap();
    })
    .await;
    assert_eq!(final_failure(&ledger, &id).await.as_deref(), Some("child-failed"));
}

pub(super) async fn a_step_needs_its_claim_and_its_ledger<S: Shop>(db: TestDb) {
    let other = if db.url.starts_with("sqlite") { TestDb::sqlite() } else { TestDb::postgres() };
    let (ledger, mut shop) = (db.ledger().await, S::open(&db).await);
    add(&other.ledger().await).await;
    let (id, mut elsewhere) = (add(&ledger).await, S::open(&other).await);
    as_handlers(&ledger, async |handed| {
        let (context, finish) = handed.recv().await.unwrap();
        elsewhere.begin().await;
        let refusal = message(elsewhere.step(&context, "order", 1, Ok(1)).await);
        assert!(refusal.contains("must be on the same database") || refusal.contains("holds the ledger"), "{refusal}");
        elsewhere.order(2).await;
        elsewhere.commit().await;

        ledger.jobs().apply(&id, &Action::Cancel { force: true }).await.unwrap();
        shop.begin().await;
        let refusal = message(shop.step(&context, "order", 1, Ok(1)).await);
        assert!(refusal.contains("lease lost"), "{refusal}");
        shop.commit().await;
        finish.send(Ok(())).unwrap();
    })
    .await;
    assert_eq!((shop.orders().await, elsewhere.orders().await), (0, 1));
}

pub(super) async fn no_step_begins_in_a_job_that_is_being_cancelled<S: Shop>(db: TestDb) {
    let (ledger, mut shop) = (db.ledger().await, S::open(&db).await);
    let id = add(&ledger).await;
    as_handlers(&ledger, async |handed| {
        let (context, finish) = handed.recv().await.unwrap();
        ledger.jobs().cancel(&id).await.unwrap();
        shop.begin().await;
        shop.step(&context, "order", 1, Ok(1)).await.unwrap_err();
        shop.commit().await;
        finish.send(Ok(())).unwrap();
    })
    .await;
    assert_eq!((shop.orders().await, state(&ledger, &id).await), (0, State::Cancelled));
}

pub(super) async fn a_step_in_a_transaction_is_encrypted_and_keeps_its_place<S: Shop>(db: TestDb) {
    let key = acta::Encryption::new(&("A".repeat(43) + "=")).unwrap();
    let (plain, mut shop) = (db.ledger().await, S::open(&db).await);
    let ledger = plain.clone().middleware(key);
    let id = add(&ledger).await;
    as_handlers(&ledger, async |handed| {
        let (context, finish) = handed.recv().await.unwrap();
        let forgetful = context.step("outer", async || {
            shop.begin().await;
            let result = shop.step(&context, "order", 1, Ok(1)).await;
            shop.rollback().await;
            result
        });
        assert!(message(Box::pin(forgetful).await).contains("uncommitted"));
        finish.send(Ok(())).unwrap();

        let (context, finish) = handed.recv().await.unwrap();
        let outer = context.step("outer", async || {
            shop.begin().await;
            let results =
                [shop.step(&context, "order", 1, Ok(271_828)).await?, shop.step(&context, "order", 2, Ok(2)).await?];
            shop.commit().await;
            Ok(results)
        });
        assert_eq!(Box::pin(outer).await.unwrap(), [271_828, 2]);
        finish.send(Ok(())).unwrap();
    })
    .await;
    let stored = format!("{:?}", plain.store().steps(id.clone()).await.unwrap());
    assert!(stored.contains("acta.wait:inner:order") && !stored.contains("271828"), "{stored}");
    assert!(saved(&ledger, &id).await.contains(&"order 271828".into()));
}

/// The ledger's own connection would wait for the handler's lock until the lease ends.
#[test]
#[ignore = "slow; runs in ./test full"]
fn a_wait_inside_a_sqlite_transaction_fails_with_advice() {
    on_sqlite(async |db| {
        let (ledger, mut shop) = (db.ledger().await, sqlite::Sqlx::open(&db).await);
        add(&ledger).await;
        let worker = Worker::new(&ledger, "orders").until_idle();
        let (sender, mut handed) = tokio::sync::mpsc::unbounded_channel();
        let worker = worker.handle(move |_: Ship, context: Context| {
            sender.send(context).unwrap();
            std::future::pending::<Result<(), JobError>>()
        });
        let scenario = async {
            let context = handed.recv().await.unwrap();
            shop.begin().await;
            shop.step(&context, "order", 1, Ok(1)).await.unwrap();
            let error = context.named("later").sleep(Duration::from_secs(1)).await.unwrap_err();
            assert!(format!("{error:?}").contains("commit it before the handler waits"), "{error:?}");
            shop.rollback().await;
        };
        tokio::select! { ended = worker.run(std::future::pending()) => panic!("{ended:?}"), () = scenario => {} }
    });
}

/// A timeout or a `select!` drops a step between its writes.
async fn half_a_step_cannot_commit<C>(ledger: &Ledger, mut connection: C)
where
    C: acta::Caller + sqlx::Connection,
    for<'c> &'c mut C: sqlx::Executor<'c>,
{
    add(ledger).await;
    as_handlers(ledger, async |handed| {
        let ((context, finish), (wrote, has_written)) = (handed.recv().await.unwrap(), tokio::sync::oneshot::channel());
        sqlx::raw_sql("BEGIN").execute(&mut connection).await.unwrap();
        let step = context.step_in(&mut connection, "order", async |connection| {
            sqlx::raw_sql("INSERT INTO orders (number) VALUES (1)").execute(connection).await?;
            wrote.send(()).unwrap();
            std::future::pending::<Result<(), JobError>>().await
        });
        tokio::select! { _ = step => unreachable!(), _ = has_written => {} }
        assert!(sqlx::raw_sql("COMMIT").execute(&mut connection).await.is_err());
        connection.close().await.unwrap();
        finish.send(Ok(())).unwrap();
    })
    .await;
}

#[test]
fn half_a_step_cannot_commit_on_sqlite() {
    on_sqlite(async |db| {
        let (ledger, mut shop) = (db.ledger().await, sqlite::Sqlx::open(&db).await);
        half_a_step_cannot_commit(&ledger, SqliteConnection::connect(&db.url).await.unwrap()).await;
        assert_eq!(shop.orders().await, 0);
    });
}

#[test]
#[ignore = "needs PostgreSQL"]
fn half_a_step_cannot_commit_on_postgres() {
    on_postgres(async |db| {
        let (ledger, mut shop) = (db.ledger().await, postgres::Sqlx::open(&db).await);
        half_a_step_cannot_commit(&ledger, PgConnection::connect(&db.url).await.unwrap()).await;
        assert_eq!(shop.orders().await, 0);
    });
}

#[test]
#[ignore = "needs PostgreSQL"]
fn a_step_outside_a_transaction_is_refused() {
    on_postgres(async |db| {
        let (ledger, mut shop) = (db.ledger().await, postgres::Tokio::open(&db).await);
        add(&ledger).await;
        as_handlers(&ledger, async |handed| {
            let (context, finish) = handed.recv().await.unwrap();
            let refusal = message(shop.step(&context, "order", 1, Ok(1)).await);
            assert!(refusal.contains("has no open transaction"), "{refusal}");
            finish.send(Ok(())).unwrap();
        })
        .await;
        assert_eq!(shop.orders().await, 0);
    });
}

#[tokio::test]
async fn a_test_ledger_runs_a_step_with_any_connection() {
    let (test, folder) = (TestLedger::new(), tempfile::tempdir().unwrap());
    let file = folder.path().join("shop.db");
    rusqlite::Connection::open(&file).unwrap().execute_batch("CREATE TABLE orders (number INTEGER)").unwrap();
    let path = file.clone();
    let worker = Worker::new(test.ledger(), "orders").handle(move |_: Ship, context: Context| {
        let path = path.clone();
        async move {
            const INSERT: &str = "INSERT INTO orders VALUES (1)";
            {
                let mut connection = rusqlite::Connection::open(&path)?;
                let transaction = connection.transaction()?;
                context.blocking_step_in(&transaction, "first", || Ok(transaction.execute(INSERT, [])?))?;
                transaction.commit()?;
            }
            let mut connection = SqliteConnection::connect(path.to_str().unwrap()).await?;
            let mut transaction = connection.begin().await?;
            let insert = async |db: &mut SqliteConnection| Ok(sqlx::query(INSERT).execute(db).await?.rows_affected());
            context.step_in(&mut *transaction, "second", insert).await?;
            transaction.commit().await?;
            context.named("later").sleep(Duration::from_hours(1)).await
        }
    });
    let id = add(test.ledger()).await;
    test.run(&worker).await.unwrap();
    test.advance(Duration::from_hours(1));
    test.run(&worker).await.unwrap();
    let count =
        rusqlite::Connection::open(&file).unwrap().query_row("SELECT count(*) FROM orders", [], |row| row.get(0));
    assert_eq!((count, state(test.ledger(), &id).await), (Ok(2), State::Succeeded));
}

/// Runs a job with one attempt, whose first run executes `fault` in its step, and returns how its claims have ended.
async fn endings_after(db: &TestDb, fault: &'static str) -> Vec<Option<EndReason>> {
    let (ledger, mut shop, url) = (db.ledger().await, postgres::Sqlx::open(db).await, db.url.clone());
    let id = ledger.prepare(&ship("ada", 1)).max_attempts(1).enqueue().await.unwrap().id;
    let worker = Worker::new(&ledger, "orders").handle(move |_: Ship, context: Context| {
        let url = url.clone();
        async move {
            let mut connection = PgConnection::connect(&url).await?;
            let mut transaction = connection.begin_with("BEGIN ISOLATION LEVEL SERIALIZABLE").await?;
            let sql = if context.fence() == 1 { fault } else { "INSERT INTO orders VALUES (1)" };
            let work = async move |db: &mut PgConnection| Ok(sqlx::query(sql).execute(db).await?.rows_affected());
            context.prepare_step("order").max_attempts(3).run_in(&mut *transaction, work).await?;
            Ok(transaction.commit().await?)
        }
    });
    let finished = async {
        while !state(&ledger, &id).await.is_final() {
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    };
    worker.run(finished).await.unwrap();
    assert_eq!((shop.orders().await, state(&ledger, &id).await), (1, State::Succeeded));
    ledger.jobs().history(&id).await.unwrap().iter().map(acta_core::model::Entry::ended).collect()
}

#[test]
#[ignore = "needs PostgreSQL"]
fn a_conflict_or_a_lost_connection_in_a_step_uses_no_attempt() {
    for (fault, ending) in [
        ("DO $$ BEGIN RAISE serialization_failure; END $$", EndReason::Conflict),
        ("DO $$ BEGIN RAISE deadlock_detected; END $$", EndReason::Conflict),
        ("SELECT pg_terminate_backend(pg_backend_pid())", EndReason::Outage),
    ] {
        on_postgres(async |db| assert_eq!(endings_after(&db, fault).await, [Some(ending)], "{fault}"));
    }
}

#[test]
fn a_step_retries_inside_its_sqlite_transaction() {
    on_sqlite(async |db| {
        let (ledger, mut shop) = (db.ledger().await, sqlite::Sqlx::open(&db).await);
        let id = add(&ledger).await;
        as_handlers(&ledger, async |handed| {
            let ((context, finish), tries) = (handed.recv().await.unwrap(), std::cell::Cell::new(0));
            let mut connection = rusqlite::Connection::open(db.file("acta.db")).unwrap();
            let transaction = connection.transaction_with_behavior(rusqlite::TransactionBehavior::Immediate).unwrap();
            let work = || {
                transaction.execute("INSERT INTO orders (number) VALUES (1)", [])?;
                if tries.replace(tries.get() + 1) < 2 { Err(JobError::system("busy")) } else { Ok(tries.get()) }
            };
            let step = context.prepare_step("order").max_attempts(3).backoff(acta::Backoff::None);
            assert_eq!(step.blocking_run_in(&transaction, work).unwrap(), 3);
            transaction.commit().unwrap();
            finish.send(Ok(())).unwrap();
        })
        .await;
        assert_eq!((shop.orders().await, state(&ledger, &id).await), (1, State::Succeeded));
    });
}
