//! effectum at concurrency 100: `effectum-peer drain|latency sqlite:PATH`.

use std::time::{Duration, Instant};

use effectum::{Error, Job, JobRunner, Queue, RunningJob, Worker};
use tokio::sync::mpsc::{UnboundedSender, unbounded_channel};

const JOBS: u32 = 10_000;

#[tokio::main(worker_threads = 2)]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let arguments: Vec<String> = std::env::args().collect();
    let queue = Queue::new(arguments[2].trim_start_matches("sqlite:").as_ref()).await?;
    let job = || Job::builder("task").payload(br#"{"kind":"Empty","number":10000,"tenant":100}"#.into()).build();
    let (sender, mut starts) = unbounded_channel();
    let handler = |_: RunningJob, starts: UnboundedSender<Instant>| async move {
        starts.send(Instant::now()).map_err(|_| Error::QueueClosed)
    };
    let worker =
        Worker::builder(&queue, sender).max_concurrency(100).jobs([JobRunner::builder("task", handler).build()]);
    if arguments[1] == "drain" {
        queue.add_jobs((0..JOBS).map(|_| job()).collect()).await?;
        let start = Instant::now();
        let worker = worker.build().await?;
        for _ in 0..JOBS {
            starts.recv().await;
        }
        worker.unregister(None).await?;
        println!("{}", f64::from(JOBS) / start.elapsed().as_secs_f64());
        return Ok(());
    }
    let (_worker, mut times) = (worker.build().await?, Vec::new());
    for number in 0..300 {
        tokio::time::sleep(Duration::from_millis(10 + number % 17)).await;
        let before = Instant::now();
        queue.add_job(job()).await?;
        times.push((starts.recv().await.ok_or("the worker has ended")? - before).as_secs_f64() * 1e3);
    }
    times.sort_by(f64::total_cmp);
    println!("{:.1} / {:.1}", times[150], times[297]);
    Ok(())
}
