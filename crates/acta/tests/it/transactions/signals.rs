//! Signals in the application's transaction.

use acta::{Context, JobError, State, Worker};
use acta_core::model::EventKind;

use super::shop::{Shop, TestDb};
use super::{Ship, jobs, ship, state};
use crate::common::drain;

pub(super) async fn a_signal_commits_or_rolls_back_with_the_transaction<S: Shop>(db: TestDb) {
    let (ledger, mut shop) = (db.ledger().await, S::open(&db).await);
    let handler = async |_: Ship, context: Context| {
        let wait = async || context.named("next").wait_signal::<u32>("say", None).await;
        Ok::<_, JobError>([wait().await?, wait().await?, wait().await?])
    };
    shop.begin().await;
    let id = shop.enqueue(&ledger, &ship("ada", 1)).await.unwrap().0.id;
    drop(shop.signal(&ledger, &id, 1).await.unwrap());
    shop.commit().await;
    drain(Worker::new(&ledger, "orders").handle(handler)).await;

    shop.begin().await;
    drop(shop.signal(&ledger, &id, 9).await.unwrap());
    shop.rollback().await;
    shop.begin().await;
    for number in 2..5 {
        drop(shop.signal(&ledger, &id, number).await.unwrap());
    }
    assert_eq!(state(&ledger, &id).await, State::Waiting);
    shop.commit().await;
    assert_eq!((state(&ledger, &id).await, jobs(&ledger).await), (State::Ready, 1));
    drain(Worker::new(&ledger, "orders").handle(handler)).await;
    assert_eq!(ledger.jobs().get(&id).await.unwrap().output().unwrap().as_str(), "[1,2,3]");
    assert_eq!(ledger.jobs().unread_signals(&id).await.unwrap()[0].payload.as_str(), "4");
    let history = ledger.jobs().history(&id).await.unwrap();
    let signalled = history.iter().filter(|entry| entry.event == EventKind::Signalled);
    assert!(signalled.map(|entry| entry.reason.as_deref()).eq([Some("say"); 4]), "{history:?}");

    for (id, why) in [(id, "succeeded"), (acta::JobId::new("unknown").unwrap(), "unknown")] {
        shop.begin().await;
        let error = shop.signal(&ledger, &id, 5).await.unwrap_err();
        assert!(error.to_string().contains(why) && !error.is_unavailable(), "{error}");
        shop.rollback().await;
    }
}
