//! Timeouts, kept steps and keyed signals, through a worker.

use std::sync::atomic::{AtomicU32, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use acta::{Context, Job, JobError, State, StopReason};
use serde::{Deserialize, Serialize};

use crate::common::{Bench, Order, Running, memory};

on_every_store!(a_hung_handler_is_dropped_and_frees_its_lane, a_resumed_job_does_not_repeat_its_steps);

async fn a_hung_handler_is_dropped_and_frees_its_lane(bench: Bench) {
    let hung =
        bench.ledger.prepare(&Order::of("north", 1)).timeout(Duration::from_millis(300)).enqueue().await.unwrap().id;
    let next = bench.ledger.enqueue(&Order::of("north", 2)).await.unwrap().id;
    let contexts = Arc::new(Mutex::new(Vec::new()));
    let shared = Arc::clone(&contexts);
    let worker = Running::start(bench.worker().handle(move |order: Order, context: Context| {
        shared.lock().unwrap().push(context);
        async move { if order.number == 1 { std::future::pending().await } else { Ok::<_, JobError>(()) } }
    }));
    bench.until(&next, State::Succeeded).await;
    worker.end().await;
    let failed = bench.item(&hung).await;
    assert_eq!((failed.attempts, failed.exception.unwrap().code.as_deref()), (3, Some("timeout")));
    let reasons: Vec<_> = contexts.lock().unwrap().iter().map(Context::stop_reason).collect();
    assert_eq!(reasons, [Some(StopReason::Lost), Some(StopReason::Lost), Some(StopReason::Lost), None]);
}

#[derive(Serialize, Deserialize)]
struct Timed;

impl Job for Timed {
    const NAME: &'static str = "timed";
    const QUEUE: &'static str = "orders";
    const TIMEOUT: Option<Duration> = Some(Duration::from_secs(15));
}

#[test]
fn a_job_with_a_timeout_does_not_wait_for_a_handler() {
    memory(async |bench| {
        let added = bench.ledger.enqueue_many(&[Timed, Timed, Timed, Timed]).await.unwrap();
        let clock = Arc::clone(&bench.clock);
        let handler = move |_: Timed, context: Context| {
            let clock = Arc::clone(&clock);
            async move {
                let left = context.timeout_at().unwrap().since_ms(context.now());
                tokio::time::sleep(Duration::from_secs(10)).await;
                clock.advance_ms(10_000);
                Ok::<_, JobError>(left)
            }
        };
        bench
            .worker()
            .handle(handler)
            .concurrency(1)
            .prefetch(3)
            .until_idle()
            .run(std::future::pending())
            .await
            .unwrap();
        for job in added {
            let item = bench.item(&job.id).await;
            assert_eq!((item.attempts, item.output.unwrap().as_str()), (1, "15000"));
        }
    });
}

async fn a_resumed_job_does_not_repeat_its_steps(bench: Bench) {
    let id = bench.ledger.enqueue(&Order::new(1)).await.unwrap().id;
    for changed in [true, false] {
        assert_eq!(bench.ledger.signal_once(&id, "paid", &5, "payment-1").await.unwrap().changed, changed);
    }
    let counts = Arc::new([AtomicU32::new(0), AtomicU32::new(0)]);
    let worker = Running::start(bench.worker().handle(move |_: Order, context: Context| {
        let counts = Arc::clone(&counts);
        async move {
            let paid: Option<u32> = context.named("paid").wait_signal("paid", None).await?;
            let count = counts.clone();
            let charges = context.step("charge", async move || Ok(count[0].fetch_add(1, Ordering::SeqCst) + 1)).await?;
            let is_down = counts[1].fetch_add(1, Ordering::SeqCst) == 0;
            if is_down { Err(JobError::business("address", "the address is unknown")) } else { Ok((paid, charges)) }
        }
    }));
    bench.until(&id, State::Failed).await;
    bench.ledger.jobs().restart(&id).await.unwrap();
    bench.until(&id, State::Succeeded).await;
    worker.end().await;
    assert_eq!(bench.item(&id).await.output.unwrap().as_str(), "[5,1]");
}
