//! Durable sleeps, waits and steps. Completed steps are not repeated when a job resumes.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use crate::common::{Bench, Order, Running, drain, with_timeout};
use acta::{Context, State};
use acta_core::StoreExt as _;
use serde::{Deserialize, Serialize};
use tokio::sync::mpsc;

on_every_store! {
    sleep_frees_the_slot_and_reruns_the_handler,
    a_sleep_keeps_its_length_if_an_earlier_one_is_removed,
    a_wait_ends_with_its_signal,
    early_signal_is_received,
    a_wait_ends_with_its_deadline,
    consecutive_waits_receive_signals_in_order,
    step_runs_once,
    invalid_step_name_fails_the_attempt,
    progress_is_stored,
    many_callers_get_their_results,
    a_follower_sees_each_change_and_the_end,
}

/// Counts the runs of a handler and the steps that it takes.
fn counter() -> (Arc<AtomicUsize>, Arc<AtomicUsize>) {
    (Arc::default(), Arc::default())
}

async fn sleep_frees_the_slot_and_reruns_the_handler(bench: Bench) {
    let id = bench.ledger.enqueue(&Order::new(1)).await.unwrap().id;
    let (sender, mut ran) = mpsc::unbounded_channel();
    let worker = bench.worker().concurrency(1).handle(move |order: Order, context: Context| {
        let sender = sender.clone();
        async move {
            sender.send((order.number, "begins", context.fence()))?;
            if order.number == 1 {
                context.named("rest").sleep(Duration::from_mins(10)).await?;
                context.named("rest").sleep(Duration::from_mins(10)).await?;
            }
            Ok(sender.send((order.number, "ends", context.fence()))?)
        }
    });
    let running = Running::start(worker);
    assert_eq!(with_timeout(ran.recv()).await, Some((1, "begins", 1)));
    // The sleeping job does not occupy the only slot.
    bench.ledger.enqueue(&Order::new(2)).await.unwrap();
    assert_eq!(with_timeout(ran.recv()).await, Some((2, "begins", 1)));
    assert_eq!(with_timeout(ran.recv()).await, Some((2, "ends", 1)));
    bench.until(&id, State::Scheduled).await;
    assert_eq!(bench.item(&id).await.run_at, Some(Bench::at(600)));
    bench.pass(601);
    assert_eq!(with_timeout(ran.recv()).await, Some((1, "begins", 2)));
    bench.until(&id, State::Scheduled).await;
    assert_eq!(bench.item(&id).await.run_at, Some(Bench::at(1_201)), "each sleep is measured from its start");
    bench.pass(600);
    assert_eq!(with_timeout(ran.recv()).await, Some((1, "begins", 3)));
    assert_eq!(with_timeout(ran.recv()).await, Some((1, "ends", 3)));
    running.end().await;
    assert_eq!((bench.state(&id).await, bench.item(&id).await.attempts), (State::Succeeded, 1));
}

#[derive(Debug, PartialEq, Serialize, Deserialize)]
struct Payment {
    amount: u32,
}

/// A worker whose handler waits up to an hour for a payment and returns the amount.
fn cashier(bench: &Bench) -> acta::Worker {
    bench.worker().handle(|_: Order, context: Context| async move {
        let deadline = Some(context.after(Duration::from_hours(1)));
        context.named("paid").wait_signal::<Payment>("paid", deadline).await.map(|paid| paid.map(|paid| paid.amount))
    })
}

async fn a_sleep_keeps_its_length_if_an_earlier_one_is_removed(bench: Bench) {
    let id = bench.ledger.enqueue(&Order::new(1)).await.unwrap().id;
    let worker = || acta::Worker::new(&bench.direct, "orders");
    drain(worker().handle(async |_: Order, context: Context| {
        context.named("nap").sleep(Duration::from_mins(1)).await?;
        context.named("rest").sleep(Duration::from_hours(30 * 24)).await
    }))
    .await;
    bench.pass(61);
    drain(
        worker().handle(async |_: Order, context: Context| {
            context.named("rest").sleep(Duration::from_hours(30 * 24)).await
        }),
    )
    .await;
    assert_eq!(bench.state(&id).await, State::Scheduled);
}

async fn a_wait_ends_with_its_signal(bench: Bench) {
    let id = bench.ledger.enqueue(&Order::new(1)).await.unwrap().id;
    let running = Running::start(cashier(&bench));
    bench.until(&id, State::Waiting).await;
    bench.ledger.signal(&id, "paid", &Payment { amount: 7 }).await.unwrap();
    bench.until(&id, State::Succeeded).await;
    running.end().await;
    assert_eq!(bench.item(&id).await.output.unwrap().as_str(), "7");
}

async fn early_signal_is_received(bench: Bench) {
    let id = bench.ledger.enqueue(&Order::new(1)).await.unwrap().id;
    bench.ledger.signal(&id, "paid", &Payment { amount: 8 }).await.unwrap();
    let running = Running::start(cashier(&bench));
    bench.until(&id, State::Succeeded).await;
    running.end().await;
    assert_eq!(bench.item(&id).await.output.unwrap().as_str(), "8");
}

async fn a_wait_ends_with_its_deadline(bench: Bench) {
    let id = bench.ledger.enqueue(&Order::new(1)).await.unwrap().id;
    let running = Running::start(cashier(&bench));
    bench.until(&id, State::Waiting).await;
    bench.pass(3_599);
    with_timeout(bench.outage.until_called_again("claim", 2)).await;
    assert_eq!(bench.state(&id).await, State::Waiting);
    bench.pass(1);
    bench.until(&id, State::Succeeded).await;
    running.end().await;
    assert_eq!(bench.item(&id).await.output, None);
}

async fn consecutive_waits_receive_signals_in_order(bench: Bench) {
    let id = bench.ledger.enqueue(&Order::new(1)).await.unwrap().id;
    let worker = bench.worker().handle(|_: Order, context: Context| async move {
        let one: Option<String> = context.named("word").wait_signal("word", None).await?;
        let other: Option<String> = context.named("word").wait_signal("word", None).await?;
        Ok(one.zip(other))
    });
    let running = Running::start(worker);
    for word in ["hello", "world"] {
        bench.ledger.signal(&id, "word", &word).await.unwrap();
    }
    bench.until(&id, State::Succeeded).await;
    running.end().await;
    assert_eq!(bench.item(&id).await.output.unwrap().as_str(), r#"["hello","world"]"#);
}

async fn step_runs_once(bench: Bench) {
    let id = bench.ledger.enqueue(&Order::new(1)).await.unwrap().id;
    let (runs, steps) = counter();
    let (counted, stepped) = (Arc::clone(&runs), Arc::clone(&steps));
    let worker = bench.worker().handle(move |_: Order, context: Context| {
        let stepped = Arc::clone(&stepped);
        let run = counted.fetch_add(1, Ordering::SeqCst) + 1;
        async move {
            let step = async || Ok(stepped.fetch_add(1, Ordering::SeqCst) + 100);
            let number: usize = context.step("charge", step).await?;
            if run < 3 { Err(acta::JobError::system("not yet")) } else { Ok(number) }
        }
    });
    let running = Running::start(worker);
    bench.until(&id, State::Succeeded).await;
    running.end().await;
    assert_eq!((runs.load(Ordering::SeqCst), steps.load(Ordering::SeqCst)), (3, 1));
    assert_eq!(bench.item(&id).await.output.unwrap().as_str(), "100");
    let kept = bench.ledger.store().steps(id).await.unwrap();
    assert_eq!((kept.len(), kept[0].0.as_str(), kept[0].1.as_str()), (1, "charge", "100"));
}

async fn invalid_step_name_fails_the_attempt(bench: Bench) {
    for name in ["wait:1", "sleep:1", ""] {
        let id = bench.ledger.prepare(&Order::new(1)).max_attempts(1).enqueue().await.unwrap().id;
        let worker = bench
            .worker()
            .handle(move |_: Order, context: Context| async move { context.step(name, async || Ok(1)).await });
        let running = Running::start(worker);
        bench.until(&id, State::Failed).await;
        running.end().await;
        let message = bench.item(&id).await.exception.unwrap().message;
        assert!(message.starts_with("step"), "{message}");
    }
}

async fn progress_is_stored(bench: Bench) {
    let id = bench.ledger.enqueue(&Order::new(1)).await.unwrap().id;
    // The first two reports fail and must be retried.
    bench.outage.fail("report", 2);
    let worker = bench.worker().handle(|_: Order, context: Context| async move { context.progress("half").await });
    let running = Running::start(worker);
    bench.until(&id, State::Succeeded).await;
    running.end().await;
    assert_eq!(bench.item(&id).await.progress.as_deref(), Some("half"));
    assert_eq!((bench.outage.calls("report"), bench.item(&id).await.fence), (3, Some(1)), "expected a single attempt");
}

async fn a_follower_sees_each_change_and_the_end(bench: Bench) {
    let id = bench.ledger.enqueue(&Order::new(1)).await.unwrap().id;
    let (mut following, proceed) = (bench.ledger.jobs().follow(&id), Arc::new(tokio::sync::Semaphore::new(0)));
    let mut next = async || {
        let job = with_timeout(following.next()).await.unwrap()?;
        Some((job.state(), job.item().progress))
    };
    assert_eq!(next().await, Some((State::Ready, None)));
    let permits = Arc::clone(&proceed);
    let running = Running::start(bench.worker().handle(move |_: Order, context: Context| {
        let permits = Arc::clone(&permits);
        async move {
            permits.acquire().await?.forget();
            context.progress("half").await?;
            Ok(permits.acquire().await.map(drop)?)
        }
    }));
    assert_eq!(next().await, Some((State::Claimed, None)));
    for state in [State::Claimed, State::Succeeded] {
        proceed.add_permits(1);
        assert_eq!(next().await, Some((state, Some("half".into()))));
    }
    assert_eq!(next().await, None);
    running.end().await;
}

async fn many_callers_get_their_results(bench: Bench) {
    let mut callers = Vec::new();
    for number in 0..20 {
        let id = bench.ledger.enqueue(&Order::new(number)).await.unwrap().id;
        let mut following = bench.ledger.jobs().follow(&id);
        following.next().await.unwrap();
        callers.push((id, tokio::spawn(async move { following.next().await.unwrap().unwrap().state() })));
    }
    for (id, caller) in callers {
        assert!(!caller.is_finished());
        bench.ledger.cancel(&id).await.unwrap();
        assert_eq!(with_timeout(caller).await.unwrap(), State::Cancelled);
    }
}
