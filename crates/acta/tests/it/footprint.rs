//! A worker's connection and memory usage.

#![expect(clippy::disallowed_methods, reason = "resource usage is sampled periodically")]

use std::process::{Child, Command, Stdio};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use acta::{Context, Job, JobError, Ledger, Worker};
use acta_core::interface::{JobQuery, QueueFilter};
use acta_core::{Clock, ManualClock, SystemClock};
use acta_store::PostgresStore;
use acta_store::postgres::Options;
use acta_testkit::postgres::{Database, Server, sql};
use serde::{Deserialize, Serialize};
use tokio::sync::{oneshot, watch};

const LEDGER: &str = "ACTA_TEST_FOOTPRINT_LEDGER";

/// A job with a short retention, so that pruning runs continuously.
#[derive(Clone, Debug, Serialize, Deserialize)]
struct Parcel {
    number: usize,
    filling: String,
}

impl Job for Parcel {
    const NAME: &'static str = "parcel";
    const QUEUE: &'static str = "parcels";
    const LEASE: Option<Duration> = Some(Duration::from_secs(2));
    const RETENTION: Option<Duration> = Some(Duration::from_secs(5));

    fn lane(&self) -> Option<String> {
        self.number.is_multiple_of(4).then(|| format!("lane {}", self.number % 100))
    }
}

impl Parcel {
    fn new(number: usize) -> Self {
        Self { number, filling: "x".repeat(200) }
    }
}

fn runtime() -> tokio::runtime::Runtime {
    tokio::runtime::Builder::new_multi_thread().worker_threads(2).enable_all().build().unwrap()
}

#[test]
#[ignore = "needs PostgreSQL"]
fn two_hundred_running_jobs_need_no_more_than_four_connections() {
    const JOBS: usize = 200;
    let database = Database::new(Server::shared_url(), None);
    let url = database.url();
    let name = url.rsplit('/').next().unwrap().to_owned();
    let connections = move || -> usize {
        let count = format!(
            "SELECT count(*) FROM pg_stat_activity WHERE datname = '{name}' AND backend_type = 'client backend'"
        );
        sql(Server::shared_url(), &count).unwrap()[0].parse().unwrap()
    };
    runtime().block_on(async {
        let clock = Arc::new(ManualClock::new(SystemClock.now()));
        let options = Options { clock: Some(Arc::clone(&clock) as Arc<dyn Clock>), ..Options::default() };
        let store = PostgresStore::new(&url.parse().unwrap(), options).unwrap();
        store.create_or_accept().await.unwrap();
        let ledger = Ledger::by_clock(Arc::new(store), Arc::clone(&clock) as Arc<dyn Clock>);
        let running = Arc::new(AtomicUsize::new(0));
        let (end, ended) = watch::channel(false);
        let counted = Arc::clone(&running);
        let worker =
            Worker::new(&ledger, Parcel::QUEUE).concurrency(JOBS).handle(move |_: Parcel, context: Context| {
                let (counted, mut ended) = (Arc::clone(&counted), ended.clone());
                async move {
                    counted.fetch_add(1, Ordering::SeqCst);
                    // All handlers call the ledger concurrently.
                    context.step("begun", async || Ok(1)).await?;
                    ended.wait_for(|ended| *ended).await?;
                    Ok(())
                }
            });
        let (stop, stopped) = oneshot::channel::<()>();
        let working = tokio::spawn(worker.run(async { drop(stopped.await) }));
        // These numbers have no lane, so all jobs run concurrently.
        let parcels: Vec<Parcel> = (0..JOBS).map(|number| Parcel::new(number * 4 + 1)).collect();
        let added = ledger.enqueue_many(&parcels).await.unwrap();
        let begun = Instant::now();
        let (mut peak, mut seconds) = (0, 0);
        // Run for more than two lease durations. A second passes only when every lease has been renewed beyond it.
        while running.load(Ordering::SeqCst) < JOBS || seconds < 5 {
            peak = peak.max(connections());
            assert!(begun.elapsed() < Duration::from_mins(2), "timed out waiting for all jobs to start and be renewed");
            let jobs = ledger.store().search(JobQuery::new().limit(1_000)).await.unwrap().jobs;
            let expiries = jobs.iter().filter_map(|found| found.job.standing.lease_expires_at);
            if expiries.filter(|at| at.since_ms(clock.now()) > 1_000).count() == JOBS {
                clock.advance_ms(1_000);
                seconds += 1;
            }
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
        assert_eq!(running.load(Ordering::SeqCst), JOBS, "each job should run once");
        assert!((1..=4).contains(&peak), "{peak} connections");
        end.send(true).unwrap();
        drop(stop);
        working.await.unwrap().unwrap();
        for added in added {
            assert_eq!(ledger.job(&added.id).await.unwrap().job.standing.state, acta::State::Succeeded);
        }
    });
}

/// The entry point of the child process under load. Does nothing in a normal test run.
#[test]
fn loaded() {
    let Ok(url) = std::env::var(LEDGER) else { return };
    runtime().block_on(async {
        let ledger = Ledger::open(&url).await.unwrap();
        let worker =
            Worker::new(&ledger, Parcel::QUEUE).concurrency(50).handle(|parcel: Parcel, context: Context| async move {
                if parcel.number.is_multiple_of(10) {
                    context.step("weighed", async || Ok(parcel.number)).await?;
                }
                if parcel.number.is_multiple_of(100) && context.attempt() == 1 {
                    return Err(JobError::system("dropped"));
                }
                Ok(parcel.filling)
            });
        let working = tokio::spawn(worker.run(acta::shutdown_signal()));
        // Enqueue 1,000 jobs per second, half of them individually.
        let mut beats = tokio::time::interval(Duration::from_millis(50));
        for round in 0_usize.. {
            beats.tick().await;
            if working.is_finished() {
                break;
            }
            let parcels: Vec<Parcel> = (0..25).map(|number| Parcel::new(round * 50 + number)).collect();
            ledger.enqueue_many(&parcels).await.unwrap();
            for number in 25..50 {
                ledger.enqueue(&Parcel::new(round * 50 + number)).await.unwrap();
            }
        }
        working.await.unwrap().unwrap();
    });
}

/// The resident set size in KiB, assuming 4 KiB pages.
fn resident(child: &Child) -> usize {
    let statm = std::fs::read_to_string(format!("/proc/{}/statm", child.id())).unwrap();
    statm.split(' ').nth(1).unwrap().parse::<usize>().unwrap() * 4
}

fn stays_flat(url: &str) {
    let is_long = std::env::var_os("ACTA_LONG").is_some();
    let (warm_up, time) = if is_long {
        (Duration::from_secs(150), Duration::from_mins(30))
    } else {
        (Duration::from_secs(10), Duration::from_secs(20))
    };
    let mut child = Command::new(std::env::current_exe().unwrap())
        .args(["footprint::loaded", "--exact", "--nocapture", "--test-threads=1"])
        .env(LEDGER, url)
        .stdout(Stdio::null())
        .spawn()
        .unwrap();
    std::thread::sleep(warm_up);
    let begun = Instant::now();
    let (mut early, mut late) = (0, 0);
    while begun.elapsed() < time {
        assert!(child.try_wait().unwrap().is_none(), "the worker exited early");
        let part = if begun.elapsed() < time / 3 { &mut early } else { &mut late };
        *part = (*part).max(resident(&child));
        std::thread::sleep(Duration::from_millis(250));
    }
    let (newest, waiting) = progress(url);
    rustix::process::kill_process(rustix::process::Pid::from_child(&child), rustix::process::Signal::TERM).unwrap();
    assert!(child.wait().unwrap().success());
    println!(
        "{newest} jobs, {waiting} of them waiting; at most {early} KiB in the first third of {time:?}, {late} KiB in the rest"
    );
    assert!(late <= early + early / 20 + 2_048, "{early} KiB, then {late} KiB");
    assert!(newest >= (warm_up + time).as_secs() * 200, "load too low: only {newest} jobs");
    assert!(waiting < 5_000.max(newest / 20), "the worker fell behind by {waiting} jobs");
}

#[test]
#[ignore = "runs in ./test long"]
fn memory_stays_flat_under_load_on_postgres() {
    let database = Database::new(Server::shared_url(), None);
    stays_flat(&database.url());
}

#[test]
#[ignore = "runs in ./test long"]
fn memory_stays_flat_under_load_on_sqlite() {
    let folder = tempfile::tempdir().unwrap();
    stays_flat(&format!("sqlite:{}", folder.path().join("acta.db").display()));
}

/// The newest job's row number, and the number of unfinished jobs.
fn progress(url: &str) -> (u64, u64) {
    runtime().block_on(async {
        let ledger = Ledger::open(url).await.unwrap();
        let filter = JobQuery::new().limit(1);
        let newest = ledger.store().search(filter).await.unwrap().jobs[0].job.row;
        let (_, tallies) = &ledger.store().queues(QueueFilter::default()).await.unwrap().queues[0];
        let waiting = tallies.iter().filter(|(tally, _)| !tally.0.is_final()).map(|(_, count)| count).sum();
        (newest, waiting)
    })
}
