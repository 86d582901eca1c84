//! The processes of the sustained-load benchmark.
//!
//! | Command | What it does |
//! | --- | --- |
//! | `prepare URL` | Stores the history and the other queues |
//! | `produce URL RATE SECONDS` | Adds `RATE` jobs per second, and prints how many it added |
//! | `work URL` | Prints `ready`, and then the [`Waits`] of each 250 ms until its input closes |
//! | `count URL` | Prints the number of unfinished jobs in the benchmark's queue, and of all stored jobs |

use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use acta::ops::SummaryOptions;
use acta::{Context, Job as _, Ledger, Worker};
use acta_core::interface::JobBatch;
use acta_core::model::JobSpec;
use acta_core::{Json, Namespace, State};
use anyhow::{Context as _, Result, bail};
use serde_json::json;

use super::HISTORY;
use super::waits::Waits;
use crate::latency::now_ns;
use crate::workload::{self, CONCURRENCY, Kind, Task};

const OTHER_QUEUES: usize = 300;
const TICKS_PER_SECOND: u64 = 50;
const MAX_BATCH: usize = 1_000;
/// Empty jobs end at once, so a worker needs more of them at hand than it has handlers.
const EMPTY_PREFETCH: usize = 1_000;

/// The jobs that have started since the last report.
static WAITS: Mutex<Waits> = Mutex::new(Waits::new());

fn now_us() -> u64 {
    now_ns().unsigned_abs() / 1_000
}

/// Runs `KIND COMMAND URL [RATE SECONDS]`.
pub async fn main(arguments: &[&str]) -> Result<()> {
    let [kind, command, url, rest @ ..] = arguments else { bail!("too few arguments: {arguments:?}") };
    let (kind, ledger) = (serde_json::from_value(json!(kind))?, Ledger::open(url).await?);
    match (*command, rest) {
        ("prepare", []) => prepare(&ledger, HISTORY.try_into()?).await,
        ("produce", [rate, seconds]) => produce(&ledger, kind, rate.parse()?, seconds.parse()?).await,
        ("work", []) => work(&ledger, kind).await,
        ("count", []) => count(&ledger).await,
        _ => bail!("expected prepare, produce, work or count"),
    }
}

/// The history is of mixed jobs, which have really run, in the queue that the trials use.
async fn prepare(ledger: &Ledger, history: usize) -> Result<()> {
    workload::fill(ledger, Kind::Mixed, history, 0..1_000).await?;
    workload::drain(ledger, history, 0).await?;
    for number in 0..OTHER_QUEUES {
        let namespace = Namespace::job_queue(&format!("other-{number}"))?;
        ledger.store().add(JobBatch::new(namespace, vec![JobSpec::new(Json::null())])).await?;
    }
    retain(ledger).await
}

/// A shorter retention keeps the history, but setting it reads all of that, which must not count as part of a trial.
async fn retain(ledger: &Ledger) -> Result<()> {
    let patch = json!({ "successRetention": "10s", "keyRetention": "10s" });
    let patch = patch.as_object().context("not an object")?;
    Ok(ledger.queue(Task::QUEUE)?.configure(|config| config.patch(patch)).await.map(drop)?)
}

/// Jobs fall due on a fixed schedule, so the time that a slow call delays them counts as waiting.
async fn produce(ledger: &Ledger, kind: Kind, rate: u64, seconds: u64) -> Result<()> {
    let (start, mut next) = (now_us(), 0);
    let due = |number: u64| start + number * TICKS_PER_SECOND / rate * (1_000_000 / TICKS_PER_SECOND);
    while let Some(time) = Some(now_us()).filter(|time| *time < start + seconds * 1_000_000) {
        let mut batch = Vec::new();
        while batch.len() < MAX_BATCH && due(next) <= time {
            // The keys of the history are taken.
            let number = usize::try_from(u64::from(HISTORY) + next)?;
            batch.push(Task { kind, number, tenant: number % 1_000, due: Some(due(next)) });
            next += 1;
        }
        if batch.is_empty() {
            tokio::time::sleep(Duration::from_micros(due(next) - time)).await;
        } else {
            ledger.enqueue_many(&batch).await?;
        }
    }
    println!("{next}");
    Ok(())
}

async fn work(ledger: &Ledger, kind: Kind) -> Result<()> {
    let handler = async |task: Task, context: Context| {
        if let (1, Some(due)) = (context.attempt(), task.due) {
            let wait_ms = u32::try_from((now_us() - due) / 1_000).unwrap_or(u32::MAX);
            WAITS.lock().unwrap_or_else(PoisonError::into_inner).add(wait_ms, 1);
        }
        task.run(&context).await
    };
    let prefetch = if kind == Kind::Empty { EMPTY_PREFETCH } else { 0 };
    let worker = Worker::new(ledger, Task::QUEUE).handle(handler).concurrency(CONCURRENCY).prefetch(prefetch);
    let report = || println!("{}", std::mem::take(&mut *WAITS.lock().unwrap_or_else(PoisonError::into_inner)));
    println!("ready");
    let reporter = tokio::spawn(async move {
        loop {
            tokio::time::sleep(Duration::from_millis(250)).await;
            report();
        }
    });
    let closed = tokio::task::spawn_blocking(|| std::io::copy(&mut std::io::stdin(), &mut std::io::sink()));
    worker.run(async { drop(closed.await) }).await?;
    reporter.abort();
    report();
    Ok(())
}

async fn count(ledger: &Ledger) -> Result<()> {
    let queue = ledger.queue(Task::QUEUE)?.summary(SummaryOptions::counts()).await?;
    println!("{} {}", queue.count(|state| state != State::Succeeded), ledger.storage().job_count().await?);
    Ok(())
}
