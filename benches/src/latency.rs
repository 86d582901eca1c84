//! The time from an enqueue into an idle queue to the start of its handler in another process.

use std::io::{BufRead, BufReader};
use std::process::{Command, Stdio};
use std::time::Duration;

use acta::{Context, Job, JobError, Ledger, Worker};
use anyhow::{Context as _, Result};
use rustix::time::{ClockId, clock_gettime};
use serde::{Deserialize, Serialize};

use crate::workload::{CONCURRENCY, Task};

const WARM_UP: u64 = 60;
const SAMPLES: u64 = 300;

/// The job whose start is timed.
#[derive(Debug, Serialize, Deserialize)]
pub struct Ping;

impl Job for Ping {
    const NAME: &'static str = "ping";
    const QUEUE: &'static str = Task::QUEUE;
}

/// The monotonic clock, which all processes of a machine share.
pub(crate) fn now_ns() -> i64 {
    let now = clock_gettime(ClockId::Monotonic);
    now.tv_sec * 1_000_000_000 + now.tv_nsec
}

/// The worker process: prints the time at which each handler starts.
pub async fn print_starts(ledger: &Ledger) -> Result<()> {
    let handler = async |_: Ping, _: Context| {
        println!("{}", now_ns());
        Ok::<_, JobError>(())
    };
    Ok(Worker::new(ledger, Ping::QUEUE).handle(handler).concurrency(CONCURRENCY).run(std::future::pending()).await?)
}

/// Returns p50 and p99 in milliseconds, as a table cell.
pub async fn measure(worker: &mut Command, enqueue: impl AsyncFn() -> Result<()>) -> Result<String> {
    let mut worker = crate::report::Process(worker.stdout(Stdio::piped()).spawn()?);
    let lines = BufReader::new(worker.0.stdout.take().context("no output")?).lines();
    let mut starts = lines.map_while(Result::ok).filter_map(|line| line.parse::<i64>().ok());
    let mut times = Vec::new();
    for number in 0..WARM_UP + SAMPLES {
        // The pause varies, so that it cannot fall in step with a poll.
        tokio::time::sleep(Duration::from_millis(10 + number % 17)).await;
        let before = now_ns();
        enqueue().await?;
        let elapsed = Duration::from_nanos((starts.next().context("the worker has ended")? - before).try_into()?);
        times.extend((number >= WARM_UP).then_some(elapsed.as_secs_f64() * 1e3));
    }
    times.sort_by(f64::total_cmp);
    Ok(format!("{:.1} / {:.1}", times[times.len() / 2], times[times.len() * 99 / 100]))
}
