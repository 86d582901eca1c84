//! Starts and stops worker processes, and defines their workload.

use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use acta::{Context, Job, JobError, Ledger, Worker};
use acta_core::interface::{JobFilter, QueueFilter};
use acta_core::model::EventKind;
use acta_core::{Namespace, State, StoreExt as _};
use acta_testkit::process::kill;
use serde::{Deserialize, Serialize};

use super::checker::{FinalState, check};
use super::record::{Line, Record, read};

const LEDGER: &str = "ACTA_TEST_LEDGER";
const RECORD: &str = "ACTA_TEST_RECORD";
const QUEUE: &str = "numbered";
const TIMEOUT: Duration = Duration::from_mins(10);
/// How many handlers a process runs at once.
const HANDLERS: usize = 8;

/// A job whose handler only logs its execution.
#[derive(Clone, Debug, Serialize, Deserialize)]
struct Numbered {
    job: u32,
    lane: u32,
    nth: u32,
}

impl Job for Numbered {
    const NAME: &'static str = "numbered";
    const QUEUE: &'static str = QUEUE;
    const LEASE: Option<Duration> = Some(Duration::from_secs(2));
    const MAX_ATTEMPTS: Option<u32> = Some(100);

    fn lane(&self) -> Option<String> {
        Some(format!("lane {}", self.lane))
    }
}

/// The number of jobs and lanes.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Workload {
    pub(crate) jobs: u32,
    pub(crate) lanes: u32,
}

/// Runs a worker until shutdown, if this process was started as a child worker.
pub(crate) fn run_if_child() {
    let (Ok(url), Ok(record)) = (std::env::var(LEDGER), std::env::var(RECORD)) else { return };
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    runtime.block_on(async {
        let ledger = loop {
            if let Ok(ledger) = Ledger::open(&url).await {
                break ledger;
            }
            tokio::time::sleep(Duration::from_millis(100)).await;
        };
        let record = std::sync::Arc::new(Record::open(Path::new(&record)));
        let pid = std::process::id();
        let handler = move |Numbered { job, lane, nth }: Numbered, context: Context| {
            let record = std::sync::Arc::clone(&record);
            async move {
                let fence = context.fence();
                record.add(&Line::Begun { pid, job, lane, nth, attempt: context.attempt(), fence });
                tokio::time::sleep(Duration::from_millis(u64::from(job % 7))).await;
                record.add(&Line::Ended { pid, job, fence });
                Ok::<_, JobError>(())
            }
        };
        let worker = Worker::new(&ledger, QUEUE).handle(handler).concurrency(HANDLERS).poll(Duration::from_millis(200));
        worker.grace(Duration::from_secs(5)).run(acta::shutdown_signal()).await.unwrap();
    });
}

/// The workers of one ledger.
pub(crate) struct Fleet {
    url: String,
    folder: tempfile::TempDir,
    record: Record,
    workload: Workload,
    workers: Vec<Child>,
}

impl Fleet {
    /// Enqueues the jobs without starting any workers.
    pub(crate) fn new(url: &str, workload: Workload) -> Self {
        let folder = tempfile::tempdir().unwrap();
        let record = Record::open(&folder.path().join("record"));
        let jobs =
            (0..workload.jobs).map(|job| Numbered { job, lane: job % workload.lanes, nth: job / workload.lanes });
        let jobs: Vec<Numbered> = jobs.collect();
        run(async {
            let ledger = Ledger::open(url).await.unwrap();
            for jobs in jobs.chunks(1_000) {
                ledger.enqueue_many(jobs).await.unwrap();
            }
        });
        Self { url: url.to_owned(), folder, record, workload, workers: Vec::new() }
    }

    fn path(&self) -> PathBuf {
        self.folder.path().join("record")
    }

    /// Starts `count` additional workers.
    pub(crate) fn start(&mut self, count: usize) {
        for _ in 0..count {
            let mut command = Command::new(std::env::current_exe().unwrap());
            command
                .args(["processes::worker", "--exact", "--test-threads=1"])
                .env(LEDGER, &self.url)
                .env(RECORD, self.path());
            command.env_remove("RUST_BACKTRACE").stdout(Stdio::null());
            self.workers.push(command.spawn().unwrap());
        }
    }

    fn ends(&self) -> usize {
        read(&self.path()).iter().filter(|line| matches!(line, Line::Ended { .. })).count()
    }

    /// Waits until `more` additional handlers have returned.
    pub(crate) fn wait_for_ends(&self, more: u32) {
        let (began, wanted) = (Instant::now(), self.ends() + more as usize);
        while self.ends() < wanted && !self.is_drained() {
            assert!(began.elapsed() < TIMEOUT, "no progress after {} jobs", self.ends());
            std::thread::sleep(Duration::from_millis(20));
        }
    }

    /// Whether every job has ended.
    pub(crate) fn is_drained(&self) -> bool {
        run(async {
            let ledger = Ledger::open(&self.url).await.unwrap();
            let overview = ledger.store().queues(QueueFilter::default()).await.unwrap();
            let live = overview.queues.iter().flat_map(|(_, tallies)| tallies.iter());
            live.filter(|(tally, _)| !tally.0.is_final()).map(|(_, count)| count).sum::<u64>() == 0
        })
    }

    /// Returns once every job has ended.
    pub(crate) fn wait_until_drained(&self) {
        let began = Instant::now();
        while !self.is_drained() {
            assert!(began.elapsed() < TIMEOUT, "the queue did not drain: {} jobs finished", self.ends());
            std::thread::sleep(Duration::from_millis(50));
        }
    }

    /// Repeatedly kills and replaces a worker until all jobs have finished. Returns the number of kills.
    pub(crate) fn kill_until_drained(&mut self, pause: Duration) -> usize {
        let (began, mut kills) = (Instant::now(), 0);
        // Let one job finish before the first kill.
        self.wait_for_ends(1);
        loop {
            let mut victim = self.workers.remove(0);
            victim.kill().unwrap();
            victim.wait().unwrap();
            self.record.add(&Line::Gone { pid: victim.id() });
            kills += 1;
            self.start(1);
            let killed = Instant::now();
            while killed.elapsed() < pause {
                if self.is_drained() {
                    return kills;
                }
                std::thread::sleep(Duration::from_millis(50));
            }
            assert!(began.elapsed() < TIMEOUT, "the queue did not drain: {} jobs finished", self.ends());
        }
    }

    /// Sends SIGTERM to one worker and returns how long it took to exit.
    pub(crate) fn terminate_one(&mut self) -> Duration {
        let mut one = self.workers.remove(0);
        let asked = Instant::now();
        assert!(kill("-TERM", &[one.id()]));
        assert!(one.wait().unwrap().success(), "the worker should exit successfully");
        let took = asked.elapsed();
        self.record.add(&Line::Gone { pid: one.id() });
        took
    }

    /// Number of running workers.
    pub(crate) fn alive(&mut self) -> usize {
        self.workers.iter_mut().filter_map(|worker| worker.try_wait().unwrap().is_none().then_some(())).count()
    }

    /// Stops the workers and runs the checker.
    pub(crate) fn finish(mut self) {
        while !self.workers.is_empty() {
            self.terminate_one();
        }
        let final_states = run(self.final_states());
        let violations = check(self.workload.jobs, &read(&self.path()), &final_states);
        assert!(
            violations.is_empty(),
            "{} faults, the first: {:#?}",
            violations.len(),
            &violations[..violations.len().min(10)]
        );
    }

    async fn final_states(&self) -> Vec<FinalState> {
        let ledger = Ledger::open(&self.url).await.unwrap();
        let namespace: Namespace = QUEUE.parse().unwrap();
        let mut filter = JobFilter { namespace: Some(namespace), limit: 1_000, ..JobFilter::default() };
        let mut final_states = Vec::new();
        loop {
            let page = ledger.store().search(filter.clone().into()).await.unwrap();
            for found in page.jobs {
                let job_state = &found.job.standing;
                let payload: Numbered = serde_json::from_str(found.job.identity.payload.as_str()).unwrap();
                // A job that was claimed once has no history.
                let history = match job_state.fence {
                    1 => Vec::new(),
                    _ => ledger.store().history(found.job.identity.id.clone()).await.unwrap(),
                };
                let losses = history.iter().filter(|entry| entry.event == EventKind::LeaseLost).count() as u64;
                final_states.push(FinalState {
                    job: payload.job,
                    succeeded: job_state.state == State::Succeeded,
                    attempts: job_state.attempts,
                    fence: job_state.fence,
                    losses,
                    other_entries: history.len() as u64 - losses,
                });
            }
            match page.next {
                Some(next) => filter.after_row = Some(next),
                None => return final_states,
            }
        }
    }
}

impl Drop for Fleet {
    fn drop(&mut self) {
        for worker in &mut self.workers {
            let _ = worker.kill();
            let _ = worker.wait();
        }
    }
}

fn run<T>(future: impl Future<Output = T>) -> T {
    tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap().block_on(future)
}
