//! A freeze of its worker fails no job, at whatever moment it comes.

use std::time::Duration;

use acta::{Context, Job, JobError, State, Worker};
use serde::{Deserialize, Serialize};
use tokio::time::{advance, sleep};

use crate::common::{Bench, Running, memory, sqlite};

#[derive(Serialize, Deserialize)]
struct Timed;

impl Job for Timed {
    const NAME: &'static str = "timed";
    const QUEUE: &'static str = "orders";
    const MAX_ATTEMPTS: Option<u32> = Some(1);
    const TIMEOUT: Option<Duration> = Some(Duration::from_secs(4));
}

/// Runs a job, and `freeze` once it is claimed.
async fn assert_success(bench: &Bench, worker: Worker, freeze: impl Future<Output = ()>) {
    let id = bench.ledger.enqueue(&Timed).await.unwrap().id;
    let running = Running::start(worker);
    bench.until(&id, State::Claimed).await;
    freeze.await;
    while !bench.state(&id).await.is_final() {
        sleep(Duration::from_millis(50)).await;
    }
    assert_eq!(bench.state(&id).await, State::Succeeded);
    running.end().await;
}

async fn jump() {
    sleep(Duration::from_millis(100)).await;
    advance(Duration::from_secs(10)).await;
}

#[test]
fn in_the_workers_first_second() {
    memory(async |bench| {
        let worker = bench.worker().handle(async |_: Timed, _: Context| {
            sleep(Duration::from_secs(2)).await;
            Ok(())
        });
        assert_success(&bench, worker, jump()).await;
    });
}

#[test]
fn while_a_batch_of_one_job_waits_for_more() {
    memory(async |bench| {
        let worker = bench.worker().handle_batch(10, Duration::from_secs(1), async |_: Vec<(Timed, Context)>| {
            sleep(Duration::from_secs(2)).await;
            Ok::<_, JobError>(vec![Ok(())])
        });
        assert_success(&bench, worker, jump()).await;
    });
}

#[test]
#[ignore = "slow, and freezes its whole process; runs in ./test full"]
fn while_a_handler_blocks_its_thread_until_it_is_abandoned() {
    sqlite(async |bench| {
        let worker = bench.worker().handle(async |_: Timed, context: Context| {
            if context.fence() == 1 {
                let script = "kill -STOP $PPID; sleep 2; kill -CONT $PPID; sleep 9";
                std::process::Command::new("sh").args(["-c", script]).status()?;
            }
            Ok(())
        });
        assert_success(&bench, worker, async {}).await;
    });
}
