//! Awa under sustained load. The commands are described in `../sustained/protocol.mjs`.
//!
//! Awa stores the jobs of all queues in one ring of partitions, and prunes by truncating the oldest partition.
//! Completed jobs cannot outlast a turn of the ring, so there is no history.

use std::collections::BTreeMap;
use std::sync::Mutex;
use std::time::{Duration, SystemTime};

use awa::model::insert::params_with;
use awa::{Client, InsertOpts, JobArgs, JobResult, QueueConfig, QueueStorage, QueueStorageConfig};
use rustix::time::{ClockId, clock_gettime};
use serde::{Deserialize, Serialize};
use sqlx::PgPool;
use sqlx::postgres::PgPoolOptions;

/// A job holds its slot until its completion is stored, so this also limits the size of claims and completions.
const MAX_WORKERS: u32 = 1024;
const CLAIM_BATCH_SIZE: usize = 512;
const POOL_SIZE: u32 = 20;
const KEEP: Duration = Duration::from_secs(10);

const QUEUE: &str = "bench";
const TICKS_PER_SECOND: u64 = 50;
const MAX_BATCH: usize = 1000;

/// How many handlers have started since the last report, by their wait in milliseconds.
static WAITS: Mutex<BTreeMap<u64, u64>> = Mutex::new(BTreeMap::new());

type Result<T = ()> = std::result::Result<T, Box<dyn std::error::Error>>;

#[derive(Serialize, Deserialize, JobArgs)]
struct Task {
    number: u64,
    due: u64,
}

#[tokio::main(worker_threads = 2)]
async fn main() -> Result {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let [command, url, rest @ ..] = &arguments[..] else { return Err("expected a command and a URL".into()) };
    let pool = PgPoolOptions::new().max_connections(POOL_SIZE).connect(url).await?;
    let store = QueueStorage::new(QueueStorageConfig::default())?;
    match (command.as_str(), rest) {
        ("prepare", []) => prepare(&pool, &store).await,
        ("produce", [rate, seconds]) => produce(&pool, &store, rate.parse()?, seconds.parse()?).await,
        ("work", []) => work(pool).await,
        ("count", []) => count(&pool).await,
        _ => Err("expected prepare, produce, work or count".into()),
    }
}

/// The monotonic clock in microseconds.
fn now() -> u64 {
    let time = clock_gettime(ClockId::Monotonic);
    time.tv_sec as u64 * 1_000_000 + time.tv_nsec as u64 / 1000
}

async fn prepare(pool: &PgPool, store: &QueueStorage) -> Result {
    awa::migrations::run(pool).await?;
    store.install(pool).await?;
    // One unclaimed job in the ring would stop all pruning. Scheduled jobs wait outside it.
    let run_at = Some((SystemTime::now() + Duration::from_secs(365 * 86_400)).into());
    let job = |number| {
        let options = InsertOpts { queue: format!("other-{number}"), run_at, ..InsertOpts::default() };
        Ok(params_with(&Task { number, due: 0 }, options)?)
    };
    store.enqueue_params_copy(pool, &(0..300).map(job).collect::<Result<Vec<_>>>()?).await?;
    Ok(())
}

async fn produce(pool: &PgPool, store: &QueueStorage, rate: u64, seconds: u64) -> Result {
    let options = InsertOpts { queue: QUEUE.into(), ..InsertOpts::default() };
    let start = now();
    let due = |number: u64| start + number * TICKS_PER_SECOND / rate * (1_000_000 / TICKS_PER_SECOND);
    let (mut next, mut time) = (0, start);
    while time < start + seconds * 1_000_000 {
        let mut batch = Vec::new();
        while batch.len() < MAX_BATCH && due(next) <= time {
            batch.push(params_with(&Task { number: next, due: due(next) }, options.clone())?);
            next += 1;
        }
        if batch.is_empty() {
            tokio::time::sleep(Duration::from_micros(due(next) - time)).await;
        } else {
            store.enqueue_params_copy(pool, &batch).await?;
        }
        time = now();
    }
    println!("{next}");
    Ok(())
}

async fn work(pool: PgPool) -> Result {
    let queue = QueueConfig {
        max_workers: MAX_WORKERS,
        claim_batch_size: CLAIM_BATCH_SIZE,
        poll_interval: Duration::from_millis(50),
        // Without a deadline, Awa records a claim with one row per batch instead of one per job.
        deadline_duration: Duration::ZERO,
        ..QueueConfig::default()
    };
    let storage = QueueStorageConfig::default();
    // A partition is truncated one rotation before it is used again. The other two rings keep their default interval.
    let (rotation, default_rotation) = (KEEP / (storage.queue_slot_count as u32 - 1), Duration::from_secs(1));
    let client = Client::builder(pool)
        .queue(QUEUE, queue)
        .queue_storage(storage, rotation, default_rotation)
        .claim_rotate_interval(default_rotation)
        .register::<Task, _, _>(|task, _| async move {
            let wait = (now() - task.due) / 1000;
            *WAITS.lock().unwrap().entry(wait).or_default() += 1;
            Ok(JobResult::Completed)
        })
        .build()?;
    client.start().await?;
    println!("ready");
    let reporter = tokio::spawn(async {
        let mut interval = tokio::time::interval(Duration::from_millis(250));
        interval.tick().await;
        loop {
            interval.tick().await;
            report();
        }
    });
    tokio::task::spawn_blocking(|| std::io::copy(&mut std::io::stdin(), &mut std::io::sink())).await??;
    client.shutdown(Duration::from_secs(30)).await;
    reporter.abort();
    report();
    Ok(())
}

fn report() {
    let waits = std::mem::take(&mut *WAITS.lock().unwrap());
    println!("{}", waits.iter().map(|(wait, count)| format!("{wait}:{count}")).collect::<Vec<_>>().join(" "));
}

/// `QueueStorage::queue_counts` expands every claim, which is slow and blocks pruning while it runs.
async fn count(pool: &PgPool) -> Result {
    // A job keeps its row in `ready_entries` until that and the record of its completion are truncated together.
    let query = "
        SELECT count(*) FILTER (WHERE queue = $1)
                 - (SELECT coalesce(sum(completed_count), 0) FROM awa.receipt_completion_batches WHERE queue = $1)
                 - (SELECT count(*) FROM awa.done_entries WHERE queue = $1),
               count(*) + (SELECT count(*) FROM awa.deferred_jobs)
        FROM awa.ready_entries";
    let (unfinished, stored): (i64, i64) = sqlx::query_as(query).bind(QUEUE).fetch_one(pool).await?;
    println!("{unfinished} {stored}");
    Ok(())
}
