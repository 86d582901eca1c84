//! Completing, linking and debouncing jobs in the application's transaction.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use acta::{Context, JobError, Ledger, Note, OnDuplicate, Prepared, State, Worker};
use acta_core::admin::checks;
use acta_core::interface::Action;
use tokio::sync::{mpsc, oneshot};

use super::shop::{Shop, TestDb};
use super::{Ship, TIMEOUT, jobs, ship, state};

/// A handler's context, and the way to make it return.
type Handed = (Context, oneshot::Sender<Result<(), JobError>>);

/// Runs a scenario that plays the handlers of a worker. Returns the worker's notes, apart from its settles.
pub(super) async fn as_handlers(
    ledger: &Ledger,
    scenario: impl AsyncFnOnce(&mut mpsc::UnboundedReceiver<Handed>),
) -> Vec<Note> {
    let ((sender, mut handed), (note, notes)) = (mpsc::unbounded_channel(), std::sync::mpsc::channel());
    let handler = move |_: Ship, context: Context| {
        let (finish, finished) = oneshot::channel();
        sender.send((context, finish)).unwrap();
        async { finished.await.unwrap() }
    };
    let worker = Worker::new(ledger, "orders").poll(Duration::from_millis(10)).heartbeat(Duration::from_millis(20));
    let worker = worker.handle(handler).on_note(move |new| note.send(new.clone()).unwrap());
    tokio::time::timeout(TIMEOUT, worker.run(scenario(&mut handed))).await.unwrap().unwrap();
    notes.try_iter().filter(|note| !matches!(note, Note::Settled(..))).collect()
}

pub(super) async fn job_succeeds_with_the_commit<S: Shop>(db: TestDb) {
    let (ledger, mut shop) = (db.ledger().await, S::open(&db).await);
    let first = ledger.prepare(&ship("ada", 1)).backoff(acta::Backoff::None).enqueue().await.unwrap().id;
    let second = ledger.enqueue(&ship("ada", 2)).await.unwrap().id;
    let notes = as_handlers(&ledger, async |handed| {
        for (id, commits) in [(&first, false), (&first, true), (&second, true)] {
            let (context, finish) = handed.recv().await.unwrap();
            assert_eq!(context.id(), id);
            shop.begin().await;
            shop.order(1).await;
            shop.complete(&ledger, &context).await.unwrap();
            assert_eq!(state(&ledger, id).await, State::Claimed);
            if commits {
                shop.commit().await;
                assert_eq!(ledger.jobs().get(id).await.unwrap().output().unwrap().as_str(), "\"shipped\"");
            } else {
                shop.rollback().await;
            }
            if *id == second {
                // A heartbeat finds that the lease has ended.
                context.cancelled().await;
            }
            finish.send(Ok(())).unwrap();
        }
    })
    .await;
    assert_eq!((notes, shop.orders().await, jobs(&ledger).await), (vec![], 2, 2));
    assert_eq!(ledger.wait_for(&first).await.unwrap().attempts, 2);
    assert_eq!(ledger.queue("orders").unwrap().lanes().list(None, 1).await.unwrap().items.len(), 0);
}

pub(super) async fn lost_job_cannot_be_completed<S: Shop>(db: TestDb) {
    let (ledger, mut shop) = (db.ledger().await, S::open(&db).await);
    let id = ledger.enqueue(&ship("ada", 1)).await.unwrap().id;
    as_handlers(&ledger, async |handed| {
        let (stale, finish_stale) = handed.recv().await.unwrap();
        ledger.jobs().apply(&id, &Action::Cancel { force: true }).await.unwrap();
        ledger.jobs().restart(&id).await.unwrap();
        let (_, finish) = handed.recv().await.unwrap();
        shop.begin().await;
        assert!(shop.complete(&ledger, &stale).await.unwrap_err().is_lease_lost());
        shop.commit().await;
        assert_eq!(state(&ledger, &id).await, State::Claimed);
        assert!(finish_stale.send(Ok(())).is_ok() && finish.send(Ok(())).is_ok());
    })
    .await;
    assert_eq!(ledger.wait_for(&id).await.unwrap().output, None);
}

pub(super) async fn a_chain_is_added_and_completed_in_transactions<S: Shop>(db: TestDb) {
    let (ledger, mut shop) = (db.ledger().await, S::open(&db).await);
    let first = ledger.enqueue(&ship("ada", 1)).await.unwrap().id;
    shop.begin().await;
    let second = shop.enqueue_prepared(ledger.prepare(&ship("bob", 2)).after([&first])).await.unwrap().0.id;
    let third = shop.enqueue_prepared(ledger.prepare(&ship("ada", 3)).after([&second])).await.unwrap().0.id;
    shop.commit().await;
    shop.begin().await;
    let refused = shop.enqueue_prepared(ledger.prepare(&ship("eve", 4)).after(["unknown"])).await.unwrap_err();
    assert!(refused.to_string().contains("neither the id of an existing job"), "{refused}");
    shop.rollback().await;
    let notes = as_handlers(&ledger, async |handed| {
        for (id, waiting) in [(&first, Some(&second)), (&second, Some(&third)), (&third, None)] {
            let (context, finish) = handed.recv().await.unwrap();
            assert_eq!(context.id(), id);
            shop.begin().await;
            shop.complete(&ledger, &context).await.unwrap();
            if let Some(waiting) = waiting {
                assert_eq!(state(&ledger, waiting).await, State::Waiting);
            }
            shop.commit().await;
            finish.send(Ok(())).unwrap();
        }
    })
    .await;
    assert_eq!(
        (notes, checks::check_queues(&**ledger.store(), ledger.clock().now(), &|_| {}).await.unwrap()),
        (vec![], vec![])
    );
}

/// Debounced by its customer.
fn debounced<'l>(ledger: &'l Ledger, job: &Ship) -> Prepared<'l, Ship> {
    ledger.prepare(job).dedup_key(&job.customer).on_duplicate(OnDuplicate::Replace)
}

pub(super) async fn a_job_follows_the_predecessor_of_a_cancelled_successor<S: Shop>(db: TestDb) {
    let (ledger, mut shop) = (db.ledger().await, S::open(&db).await);
    let version = |order, lane| debounced(&ledger, &ship("ada", order)).lane(lane);
    version(1, "x").enqueue().await.unwrap();
    let claims = ledger.queue("orders").unwrap().claims();
    claims.claim(&acta::ops::ClaimRequest::new(acta_testkit::fixture::label("r"))).await.unwrap();
    ledger.jobs().cancel(&version(2, "x").enqueue().await.unwrap().id).await.unwrap();
    shop.begin().await;
    let last = shop.enqueue_prepared(version(3, "y")).await.unwrap().0.id;
    shop.commit().await;
    assert_eq!(ledger.job(&last).await.unwrap().job.identity.lane.unwrap().as_str(), "x");
}

/// One producer uses transactions and another does not, while two workers claim.
pub(super) async fn the_last_payload_survives_a_race_with_claims<S: Shop>(db: TestDb) {
    const LAST: u32 = 60;
    let (ledger, other, mut shop) = (db.ledger().await, db.ledger().await, S::open(&db).await);
    let runs = Arc::new(Mutex::new(BTreeMap::<String, Vec<u32>>::new()));
    let (shutdown, stopped) = tokio::sync::watch::channel(());
    let workers = [&ledger, &other].map(|ledger| {
        let (runs, mut stopped) = (Arc::clone(&runs), stopped.clone());
        let worker = Worker::new(ledger, "orders").poll(Duration::from_millis(2)).handle(move |job: Ship, _| {
            runs.lock().unwrap().entry(job.customer).or_default().push(job.order);
            async { Ok::<_, JobError>(()) }
        });
        tokio::spawn(worker.run(async move { stopped.changed().await.unwrap() }))
    });
    let direct = tokio::spawn(async move {
        for order in 1..LAST {
            debounced(&other, &ship("bea", order)).enqueue().await.unwrap();
        }
        debounced(&other, &ship("bea", LAST)).enqueue().await.unwrap().id
    });
    let mut last = Vec::new();
    for order in 1..=LAST {
        shop.begin().await;
        last = vec![shop.enqueue_prepared(debounced(&ledger, &ship("ada", order))).await.unwrap().0.id];
        shop.commit().await;
    }
    last.push(direct.await.unwrap());
    for id in last {
        tokio::time::timeout(TIMEOUT, ledger.wait_for(&id)).await.unwrap().unwrap();
    }
    shutdown.send(()).unwrap();
    for worker in workers {
        worker.await.unwrap().unwrap();
    }
    let runs = runs.lock().unwrap().clone();
    assert!(
        runs.values().all(|orders| orders.is_sorted_by(|one, next| one < next) && orders.last() == Some(&LAST)),
        "{runs:?}"
    );
    assert_eq!(jobs(&ledger).await.to_string(), runs.values().map(Vec::len).sum::<usize>().to_string());
}

pub(super) async fn a_full_queue_refuses_the_job<S: Shop>(db: TestDb) {
    let (ledger, mut shop, cap) = (db.ledger().await, S::open(&db).await, serde_json::json!({ "maxBacklog": 2 }));
    ledger.queue("orders").unwrap().configure(|config| config.patch(cap.as_object().unwrap())).await.unwrap();
    ledger.enqueue(&ship("ada", 1)).await.unwrap();
    shop.begin().await;
    assert!(shop.enqueue(&ledger, &ship("ada", 2)).await.unwrap().0.created);
    assert!(shop.enqueue(&ledger, &ship("ada", 3)).await.unwrap_err().is_queue_full());
    shop.rollback().await;
}
