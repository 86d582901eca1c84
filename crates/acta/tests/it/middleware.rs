//! Middleware, and the metadata that jobs inherit.

use std::sync::mpsc::{Sender, channel};
use std::time::Duration;

use acta::ops::{AddRequest, JobQuery, JobSpec};
use acta::testing::TestLedger;
use acta::{Context, Error, JobError, JobSet, Json, Middleware, Namespace, Next, NextBatch, Worker};

use crate::common::Order;

/// Logs the calls that it wraps.
struct Logger(&'static str, Sender<String>);

impl Logger {
    fn around<T: 'static>(&self, jobs: usize, next: Next<T>) -> Next<T> {
        let (name, log) = (self.0, self.1.clone());
        Box::pin(async move {
            log.send(format!("{name} {jobs}")).unwrap();
            let result = next.await;
            log.send(format!("{name} ends")).unwrap();
            result
        })
    }
}

impl Middleware for Logger {
    fn handle(&self, _: &Context, next: Next) -> Next {
        self.around(1, next)
    }

    fn handle_batch(&self, contexts: &[Context], next: NextBatch) -> NextBatch {
        self.around(contexts.len(), next)
    }
}

#[tokio::test]
async fn the_first_middleware_is_outermost() {
    let (test, (sender, log)) = (TestLedger::new(), channel());
    let ledger = test.ledger().clone().middleware(Logger("outer", sender.clone()));
    let worker = || Worker::new(&ledger, "orders").middleware(Logger("inner", sender.clone()));
    let own = sender.clone();
    ledger.enqueue(&Order::new(1)).await.unwrap();
    test.run(&worker().handle(move |_: Order, _| std::future::ready(Ok(own.send("handler".into()).is_ok()))))
        .await
        .unwrap();
    assert_eq!(log.try_iter().collect::<Vec<_>>(), ["outer 1", "inner 1", "handler", "inner ends", "outer ends"]);
    ledger.enqueue_many(&[2, 3].map(Order::new)).await.unwrap();
    let batch = |_: Vec<(Order, Context)>| async { Ok(vec![Ok(()), Ok(())]) };
    test.run(&worker().handle_batch(2, Duration::ZERO, batch)).await.unwrap();
    assert_eq!(log.try_iter().collect::<Vec<_>>(), ["outer 2", "inner 2", "inner ends", "outer ends"]);
}

/// Adds a letter to the entry `hops`, and refuses jobs that have a lane.
struct Stamp;

impl Middleware for Stamp {
    fn enqueue(&self, _: &Namespace, job: &mut JobSpec) -> acta::Result<()> {
        job.attributes.metadata.entry("hops".into()).or_default().push('x');
        if job.lane.is_some() { Err(Error::conflict("no lanes")) } else { Ok(()) }
    }

    fn handle_batch(&self, _: &[Context], next: NextBatch) -> NextBatch {
        next
    }
}

#[tokio::test]
async fn every_enqueue_passes_the_middleware_once_and_inherits_from_its_handler() {
    let test = TestLedger::new();
    let ledger = test.ledger().clone().middleware(Stamp);
    assert!(ledger.enqueue_many(&[Order::new(1), Order::of("lane", 2)]).await.unwrap_err().is_refused());
    ledger.prepare(&Order::new(0)).metadata("tenant", "north").enqueue().await.unwrap();
    let shared = ledger.clone();
    let worker = Worker::new(&ledger, "orders").handle(move |order: Order, context: Context| {
        let ledger = shared.clone();
        async move {
            if order.number == 0 {
                ledger.enqueue_many(&[Order::new(1)]).await?;
                ledger.enqueue_set(JobSet::new().with(ledger.prepare(&Order::new(2)))).await?;
                ledger.queue("other")?.add(AddRequest::new(vec![JobSpec::new(Json::null())])).await?;
                context.spawn("child", &[Order::new(3)]).await?;
            }
            Ok::<_, JobError>(())
        }
    });
    test.run(&worker).await.unwrap();
    ledger.enqueue(&Order::new(4)).await.unwrap();
    let jobs = ledger.jobs().list(JobQuery::new().oldest_first().limit(9)).await.unwrap().jobs;
    let values: Vec<String> = jobs.iter().map(|job| job.attributes().metadata.into_values().collect()).collect();
    assert_eq!(values, ["xnorth", "xxnorth", "xxnorth", "xxnorth", "xxnorth", "x"]);
}
