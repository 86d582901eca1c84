//! A parent with many children, and a chain of dependencies.

use std::time::Instant;

use acta::{Context, Job, JobError, JobId, Ledger, State, Worker};
use anyhow::{Context as _, Result, ensure};
use serde::{Deserialize, Serialize};
use tokio::sync::mpsc;

use crate::report::median;
use crate::workload::{self, CONCURRENCY, Kind, Task};

const HOPS: usize = 300;

#[derive(Serialize, Deserialize)]
struct Parent {
    children: usize,
}

impl Job for Parent {
    const NAME: &'static str = "parent";
    const QUEUE: &'static str = "parents";
}

/// Children per second.
#[derive(Clone, Copy, Debug)]
pub struct Rates {
    /// From the start of their worker until the parent runs again.
    pub drain: f64,
    /// From the enqueue of the parent until it has read every result.
    pub whole: f64,
}

/// Runs one parent. The children's worker starts when all have been spawned.
pub async fn fan_out(ledger: &Ledger, children: usize) -> Result<Rates> {
    let (sender, mut woken) = mpsc::unbounded_channel();
    let handler = move |parent: Parent, context: Context| {
        let sender = sender.clone();
        async move {
            let is_woken = context.fence() > 1;
            sender.send(Instant::now())?;
            for first in (0..parent.children).step_by(5_000).filter(|_| !is_woken) {
                let numbers = first..parent.children.min(first + 5_000);
                let tasks: Vec<_> =
                    numbers.map(|number| Task { kind: Kind::Output, number, tenant: 0, due: None }).collect();
                context.spawn(&first.to_string(), &tasks).await?;
            }
            let (mut results, mut sum) = (context.named("children").wait_for_children().await?.results(), 0);
            while let Some(child) = results.next().await? {
                sum += child.output::<usize>()?;
            }
            Ok::<_, JobError>(sum)
        }
    };
    let parents = tokio::spawn(Worker::new(ledger, Parent::QUEUE).handle(handler).run(std::future::pending()));
    let start = Instant::now();
    let id = ledger.enqueue(&Parent { children }).await?.id;
    woken.recv().await;
    while ledger.jobs().get(&id).await?.state() != State::Waiting {
        tokio::time::sleep(std::time::Duration::from_millis(10)).await;
    }
    let (spawned, mut woke) = (Instant::now(), None);
    let worker = Worker::new(ledger, Task::QUEUE).handle(async |task: Task, context: Context| task.run(&context).await);
    worker.concurrency(CONCURRENCY).run(async { woke = woken.recv().await }).await?;
    let sum = ledger.wait_for(&id).await?.output.context("the parent has failed")?;
    let (count, whole) = (f64::from(u32::try_from(children)?), start.elapsed());
    parents.abort();
    ensure!(
        sum.as_str() == (0..children).sum::<usize>().to_string() && woken.is_empty(),
        "the parent has missed a child"
    );
    Ok(Rates {
        drain: count / (woke.context("the parent has not woken")? - spawned).as_secs_f64(),
        whole: count / whole.as_secs_f64(),
    })
}

/// Drains the same jobs without a parent, and returns jobs per second.
pub async fn ordinary(ledger: &Ledger, jobs: usize) -> Result<f64> {
    workload::fill(ledger, Kind::Output, jobs, 0..1).await?;
    Ok(f64::from(u32::try_from(jobs)?) / workload::drain(ledger, jobs, 0).await?)
}

#[derive(Serialize, Deserialize)]
struct Hop<const IS_FAR: bool>;

impl<const IS_FAR: bool> Job for Hop<IS_FAR> {
    const NAME: &'static str = if IS_FAR { "far" } else { "near" };
    const QUEUE: &'static str = Self::NAME;
}

/// The median milliseconds between the starts of a chain's jobs. With `alternates`, every other one is in a second queue,
/// whose worker has its own connections.
pub async fn hop(url: &str, alternates: bool) -> Result<f64> {
    let (near, far, mut last) = (Ledger::open(url).await?, Ledger::open(url).await?, None::<JobId>);
    for number in 0..=HOPS {
        let added = if alternates && number % 2 == 1 {
            near.prepare(&Hop::<true>).after(last).enqueue().await?
        } else {
            near.prepare(&Hop::<false>).after(last).enqueue().await?
        };
        last = Some(added.id);
    }
    let (sender, mut started) = mpsc::unbounded_channel();
    let workers = [note_starts::<false>(&near, sender.clone()), note_starts::<true>(&far, sender)]
        .map(|worker| tokio::spawn(worker.run(std::future::pending())));
    let mut starts = Vec::new();
    while starts.len() <= HOPS {
        starts.push(started.recv().await.context("the workers have ended")?);
    }
    workers.iter().for_each(tokio::task::JoinHandle::abort);
    Ok(median(starts.windows(2).map(|pair| (pair[1] - pair[0]).as_secs_f64() * 1e3).collect()))
}

fn note_starts<const IS_FAR: bool>(ledger: &Ledger, starts: mpsc::UnboundedSender<Instant>) -> Worker {
    let handler =
        move |_: Hop<IS_FAR>, _: Context| std::future::ready(starts.send(Instant::now()).map_err(JobError::from));
    Worker::new(ledger, Hop::<IS_FAR>::QUEUE).handle(handler).concurrency(CONCURRENCY)
}
