//! A handler whose transaction is rolled back after its step has returned.

use std::time::Duration;

use acta::ops::{JobAction, Restart};
use acta::{Backoff, JobError, State};
use sqlx::{Connection as _, PgConnection};
use tokio::sync::Notify;

use super::controls::as_handlers;
use super::shop::{Shop, TestDb, on_postgres};
use super::steps::{add, final_failure, message};
use super::{ship, state};

pub(super) async fn nothing_begins_after_a_rollback_but_its_repeat<S: Shop>(db: TestDb) {
    let (ledger, mut shop) = (db.ledger().await, S::open(&db).await);
    for (order, next) in [(1, "step"), (2, "step_in"), (3, "wait")] {
        let id = ledger.prepare(&ship("ada", order)).backoff(Backoff::None).enqueue().await.unwrap().id;
        as_handlers(&ledger, async |handed| {
            let (context, finish) = handed.recv().await.unwrap();
            shop.begin().await;
            shop.step(&context, "card", 1, Ok(1)).await.unwrap();
            shop.rollback().await;
            let refusal = match next {
                "step" => context.step("invoice", async || -> Result<u32, _> { panic!("it has begun") }).await,
                "wait" => context.named("now").sleep(Duration::ZERO).await.map(|()| 0),
                _ => {
                    shop.begin().await;
                    let refusal = shop.step(&context, "invoice", 2, Ok(2)).await;
                    shop.commit().await;
                    refusal
                }
            };
            assert!(message(refusal).contains("uncommitted"));
            finish.send(Ok(())).unwrap();

            let (context, finish) = handed.recv().await.unwrap();
            shop.begin().await;
            shop.step(&context, "card", 1, Ok(1)).await.unwrap();
            shop.commit().await;
            finish.send(context.step("receipt", async || Ok(())).await).unwrap();
        })
        .await;
        assert_eq!(state(&ledger, &id).await, State::Succeeded);
    }
    assert_eq!(shop.orders().await, 3);
}

pub(super) async fn a_transaction_with_two_steps_is_repeated_as_a_whole<S: Shop>(db: TestDb) {
    let (ledger, mut shop) = (db.ledger().await, S::open(&db).await);
    let id = add(&ledger).await;
    as_handlers(&ledger, async |handed| {
        // Only the first run meets the conflict.
        for (commits, outcome) in [(&[false, true][..], Err(JobError::system("down"))), (&[true], Ok(()))] {
            let (context, finish) = handed.recv().await.unwrap();
            for commits in commits {
                shop.begin().await;
                shop.step(&context, "debit", 1, Ok(1)).await.unwrap();
                shop.step(&context, "credit", 2, Ok(2)).await.unwrap();
                if *commits { shop.commit().await } else { shop.rollback().await }
            }
            context.step("mail", async || Ok(())).await.unwrap();
            finish.send(outcome).unwrap();
        }
    })
    .await;
    assert_eq!((shop.orders().await, state(&ledger, &id).await), (2, State::Succeeded));
}

pub(super) async fn a_loop_that_skips_a_lost_step_repeats_no_other<S: Shop>(db: TestDb) {
    let (ledger, mut shop) = (db.ledger().await, S::open(&db).await);
    let id = add(&ledger).await;
    as_handlers(&ledger, async |handed| {
        let (context, finish) = handed.recv().await.unwrap();
        for (number, commits) in [(1, false), (2, true)] {
            shop.begin().await;
            shop.step(&context, "order", number, Ok(number)).await.unwrap();
            if commits { shop.commit().await } else { shop.rollback().await }
        }
        finish.send(Err(JobError::system("after the loop"))).unwrap();

        for is_confirmed in [false, true] {
            let (context, finish) = handed.recv().await.unwrap();
            for number in [1, 2] {
                shop.begin().await;
                let result = shop.step(&context, "order", number, Ok(number)).await;
                assert_eq!(result.is_ok(), number == 1 || is_confirmed);
                shop.commit().await;
            }
            finish.send(Ok(())).unwrap();
            if !is_confirmed {
                while state(&ledger, &id).await != State::Failed {
                    tokio::time::sleep(Duration::from_millis(5)).await;
                }
                assert_eq!((final_failure(&ledger, &id).await, shop.orders().await), (Some("uncommitted".into()), 1));
                ledger.jobs().apply(&id, JobAction::restart(Restart::default().keeping_steps(true))).await.unwrap();
            }
        }
    })
    .await;
    assert_eq!((shop.orders().await, state(&ledger, &id).await), (2, State::Succeeded));
}

pub(super) async fn a_replay_acts_on_no_result_of_another_turn<S: Shop>(db: TestDb) {
    let (ledger, mut shop) = (db.ledger().await, S::open(&db).await);
    let id = add(&ledger).await;
    as_handlers(&ledger, async |handed| {
        let (context, finish) = handed.recv().await.unwrap();
        for (number, commits) in [(1, false), (2, true)] {
            shop.begin().await;
            shop.step(&context, "order", number, Ok(number)).await.unwrap();
            if commits { shop.commit().await } else { shop.rollback().await }
        }
        context.step("mail-2", async || Ok(())).await.unwrap();
        finish.send(Err(JobError::system("after the loop"))).unwrap();

        let (context, finish) = handed.recv().await.unwrap();
        shop.begin().await;
        shop.step(&context, "order", 1, Ok(1)).await.unwrap();
        shop.commit().await;
        finish.send(context.step("mail-1", async || -> Result<(), _> { panic!("it has begun") }).await).unwrap();
    })
    .await;
    assert_eq!(final_failure(&ledger, &id).await.as_deref(), Some("uncommitted"));
}

pub(super) async fn a_rollback_inside_a_plain_step_disturbs_no_other_branch<S: Shop>(db: TestDb) {
    let (ledger, mut shop) = (db.ledger().await, S::open(&db).await);
    let id = add(&ledger).await;
    as_handlers(&ledger, async |handed| {
        let (context, finish) = handed.recv().await.unwrap();
        let (is_lost, has_mailed) = (Notify::new(), Notify::new());
        let payment = context.step("payment", async || {
            shop.begin().await;
            shop.step(&context, "card", 1, Ok(1)).await?;
            shop.rollback().await;
            is_lost.notify_one();
            has_mailed.notified().await;
            Err(JobError::system("declined"))
        });
        let mail = async {
            is_lost.notified().await;
            let mailed = context.step("mail", async || Ok(())).await;
            has_mailed.notify_one();
            mailed
        };
        let (paid, mailed) = tokio::join!(Box::pin(payment), mail);
        assert!(message(paid).contains("declined"));
        finish.send(mailed).unwrap();
    })
    .await;
    assert_eq!((shop.orders().await, state(&ledger, &id).await), (0, State::Succeeded));
}

#[test]
#[ignore = "needs PostgreSQL"]
fn a_transaction_that_is_dropped_never_leads_to_both_paths() {
    on_postgres(async |db| {
        let (ledger, pool) = (db.ledger().await, sqlx::PgPool::connect(&db.url).await.unwrap());
        let id = add(&ledger).await;
        as_handlers(&ledger, async |handed| {
            let (context, finish) = handed.recv().await.unwrap();
            let mut transaction = pool.begin().await.unwrap();
            context.step_in(&mut *transaction, "card", async |_| Ok(1)).await.unwrap();
            drop(transaction);
            // The database may learn of the rollback only after this step has begun.
            let has_invoiced = context.step("invoice", async || Ok(())).await.is_ok();
            finish.send(Ok(())).unwrap();
            if !has_invoiced {
                handed.recv().await.unwrap().1.send(Err(JobError::business("retried", "as it may be"))).unwrap();
            }
            while state(&ledger, &id).await != State::Failed {
                tokio::time::sleep(Duration::from_millis(5)).await;
            }
            assert_eq!(
                final_failure(&ledger, &id).await.unwrap(),
                if has_invoiced { "uncommitted" } else { "retried" }
            );
        })
        .await;
    });
}

#[test]
#[ignore = "needs PostgreSQL"]
fn a_rollback_to_a_savepoint_counts_and_an_open_transaction_does_not() {
    on_postgres(async |db| {
        let (ledger, mut connection) = (db.ledger().await, PgConnection::connect(&db.url).await.unwrap());
        let id = add(&ledger).await;
        as_handlers(&ledger, async |handed| {
            let (context, finish) = handed.recv().await.unwrap();
            let mut outer = connection.begin().await.unwrap();
            let mut inner = outer.begin().await.unwrap();
            context.step_in(&mut *inner, "card", async |_| Ok(1)).await.unwrap();
            assert_eq!(context.step("log", async || Ok(2)).await.unwrap(), 2);
            inner.rollback().await.unwrap();
            assert!(message(context.step("invoice", async || Ok(3)).await).contains("was rolled back"));
            outer.commit().await.unwrap();
            finish.send(Ok(())).unwrap();
        })
        .await;
        // `log` was saved after the lost step, so no retry can be right.
        assert_eq!(final_failure(&ledger, &id).await.as_deref(), Some("uncommitted"));
    });
}
