//! The jobs of the benchmarks, and a worker that drains them.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Instant;

use acta::{Backoff, Context, Job, JobError, Label, Ledger, QueueConfig, State, Worker};
use acta_core::StoreExt as _;
use acta_core::interface::{Claim, ClaimOutcome, QueueFilter};
use anyhow::{Result, bail, ensure};
use serde::{Deserialize, Serialize};
use tokio::sync::Notify;

/// Handlers that run at once.
pub const CONCURRENCY: usize = 100;

/// What the handler does.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Kind {
    /// Returns nothing.
    Empty,
    /// Returns an integer.
    Output,
    /// Also has a deduplication key and one of 1,000 lanes. 5 % fail once and are retried.
    Mixed,
    /// Saves three steps and returns an integer.
    Steps,
}

/// A job with a small payload.
#[derive(Debug, Serialize, Deserialize)]
pub struct Task {
    pub(crate) kind: Kind,
    pub(crate) number: usize,
    pub(crate) tenant: usize,
    /// When it fell due under sustained load, in microseconds of the monotonic clock.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) due: Option<u64>,
}

impl Task {
    /// The handler.
    pub(crate) async fn run(self, context: &Context) -> Result<Option<usize>, JobError> {
        let Self { kind, number, .. } = self;
        if kind == Kind::Mixed && (number + number / 1_000) % 20 == 0 && context.attempt() == 1 {
            return Err(JobError::system("the service is busy"));
        }
        if kind == Kind::Steps {
            for step in ["fetch", "convert", "store"] {
                context.step(step, async move || Ok::<_, JobError>(number)).await?;
            }
        }
        Ok((kind != Kind::Empty).then_some(number))
    }
}

impl Job for Task {
    const NAME: &'static str = "task";
    const QUEUE: &'static str = "queues/bench";
    const MAX_ATTEMPTS: Option<u32> = Some(3);
    const BACKOFF: Option<Backoff> = Some(Backoff::None);

    fn lane(&self) -> Option<String> {
        (self.kind == Kind::Mixed).then(|| self.tenant.to_string())
    }

    fn dedup_key(&self) -> Option<String> {
        (self.kind == Kind::Mixed).then(|| self.number.to_string())
    }
}

/// Enqueues `total` jobs, spread over `tenants`.
pub async fn fill(ledger: &Ledger, kind: Kind, total: usize, tenants: std::ops::Range<usize>) -> Result<()> {
    for first in (0..total).step_by(5_000) {
        let tasks: Vec<_> = (first..total.min(first + 5_000))
            .map(|number| Task { kind, number, tenant: tenants.start + number % tenants.len(), due: None })
            .collect();
        ledger.enqueue_many(&tasks).await?;
    }
    Ok(())
}

/// Runs `total` jobs, and returns the seconds from the worker's start until all are settled.
pub async fn drain(ledger: &Ledger, total: usize, prefetch: usize) -> Result<f64> {
    let progress = Arc::new((AtomicUsize::new(total), Notify::new()));
    let shared = Arc::clone(&progress);
    let handler = move |task: Task, context: Context| {
        let progress = Arc::clone(&shared);
        async move {
            let output = task.run(&context).await?;
            if progress.0.fetch_sub(1, Ordering::Relaxed) == 1 {
                progress.1.notify_one();
            }
            Ok::<_, JobError>(output)
        }
    };
    let start = Instant::now();
    Worker::new(ledger, Task::QUEUE)
        .handle(handler)
        .concurrency(CONCURRENCY)
        .prefetch(prefetch)
        .run(progress.1.notified())
        .await?;
    let seconds = start.elapsed().as_secs_f64();
    let queues = ledger.store().queues(QueueFilter::default()).await?.queues;
    ensure!(
        queues.iter().flat_map(|(_, counts)| counts).all(|(key, count)| key.0 == State::Succeeded || *count == 0),
        "jobs are left"
    );
    Ok(seconds)
}

/// Makes the tenants take turns.
pub async fn take_turns(ledger: &Ledger) -> Result<()> {
    let change = |config: &mut QueueConfig| {
        config.fair_by = Some("/tenant".into());
        Ok(())
    };
    Ok(ledger.queue(Task::QUEUE)?.configure(change).await.map(drop)?)
}

/// Says in which wave, and how long after its enqueue, a tenant's first job is claimed behind another's `backlog`.
pub async fn new_tenant(ledger: &Ledger, backlog: usize) -> Result<String> {
    take_turns(ledger).await?;
    fill(ledger, Kind::Empty, backlog, 0..1).await?;
    let claim = Claim { count: CONCURRENCY, ..Claim::one(Task::QUEUE.parse()?, Label::new("robot", "bench")?) };
    ledger.store().claim(claim.clone()).await?;
    let start = Instant::now();
    let added = ledger.enqueue(&Task { kind: Kind::Empty, number: 0, tenant: 1, due: None }).await?;
    for wave in 1..=backlog / CONCURRENCY + 1 {
        if let ClaimOutcome::Claimed(jobs) = ledger.store().claim(claim.clone()).await?.outcome
            && jobs.iter().any(|job| job.identity.id == added.id)
        {
            return Ok(format!("{} in wave {wave}", start.elapsed().as_millis()));
        }
    }
    bail!("the new tenant's job was never claimed")
}
