//! Worker shutdown within and after the grace period.

use std::time::Duration;

use crate::common::{Bench, Order, Running, with_timeout};
use acta::{Context, JobError, State, StopReason};
use tokio::sync::{mpsc, watch};

on_every_store! {
    grace_period_finishes_running_jobs_and_claims_none,
    jobs_are_stopped_and_released_after_the_grace_period,
    unresponsive_handler_is_aborted_and_its_job_given_back,
    idle_worker_stops_immediately,
}

async fn grace_period_finishes_running_jobs_and_claims_none(bench: Bench) {
    let first = bench.ledger.enqueue(&Order::new(1)).await.unwrap().id;
    let (sender, mut began) = mpsc::unbounded_channel();
    let (go, going) = watch::channel(false);
    let worker = bench.worker().handle(move |order: Order, context: Context| {
        let (sender, mut going) = (sender.clone(), going.clone());
        async move {
            sender.send(order.number)?;
            going.wait_for(|going| *going).await?;
            assert!(!context.is_cancelled(), "no stop signal is expected during the grace period");
            Ok(())
        }
    });
    let mut running = Running::start(worker.grace(Duration::from_hours(1)));
    assert_eq!(with_timeout(began.recv()).await, Some(1));
    running.stop();
    let second = bench.ledger.enqueue(&Order::new(2)).await.unwrap().id;
    go.send(true).unwrap();
    running.end().await;
    assert_eq!(bench.state(&first).await, State::Succeeded);
    assert_eq!(bench.state(&second).await, State::Ready);
    assert!(began.recv().await.is_none());
}

async fn jobs_are_stopped_and_released_after_the_grace_period(bench: Bench) {
    let id = bench.ledger.enqueue(&Order::new(1)).await.unwrap().id;
    let (sender, mut messages) = mpsc::unbounded_channel();
    let worker = bench.worker().handle(move |_: Order, context: Context| {
        let sender = sender.clone();
        async move {
            sender.send(None)?;
            sender.send(Some(context.cancelled().await))?;
            Err::<(), _>(JobError::system("told to stop"))
        }
    });
    let mut running = Running::start(worker.grace(Duration::from_millis(20)).notice(Duration::from_secs(30)));
    assert_eq!(with_timeout(messages.recv()).await, Some(None));
    running.stop();
    assert_eq!(with_timeout(messages.recv()).await, Some(Some(StopReason::Stop)));
    running.end().await;
    let item = bench.item(&id).await;
    assert_eq!(
        (bench.state(&id).await, item.attempts, item.exception),
        (State::Ready, 0, None),
        "a release should not use an attempt"
    );
}

async fn unresponsive_handler_is_aborted_and_its_job_given_back(bench: Bench) {
    let id = bench.ledger.enqueue(&Order::new(1)).await.unwrap().id;
    let (sender, mut began) = mpsc::unbounded_channel();
    let worker = bench.worker().handle(move |_: Order, _: Context| {
        let sender = sender.clone();
        async move {
            sender.send(())?;
            std::future::pending::<()>().await;
            Ok(())
        }
    });
    let mut running = Running::start(worker.grace(Duration::from_millis(20)).notice(Duration::from_millis(20)));
    with_timeout(began.recv()).await.unwrap();
    running.stop();
    running.end().await;
    let standing = bench.ledger.job(&id).await.unwrap().job.standing;
    assert_eq!((standing.state, standing.attempts), (State::Ready, 0), "it should be given back at no cost");
    assert!(began.recv().await.is_none(), "the handler should be dropped");
    let (sender, mut ran) = mpsc::unbounded_channel();
    let worker = bench.worker().handle(move |_: Order, context: Context| {
        let sender = sender.clone();
        async move { Ok(sender.send(context.fence())?) }
    });
    let running = Running::start(worker);
    assert_eq!(with_timeout(ran.recv()).await, Some(2));
    running.end().await;
}

async fn idle_worker_stops_immediately(bench: Bench) {
    let worker = bench.worker().handle(|_: Order, _: Context| async { Ok(()) });
    let running = Running::start(worker.poll(Duration::from_hours(24)));
    with_timeout(bench.outage.until_called("changed", 1)).await;
    running.end().await;
}
