//! Healthy jobs beside a bad one, in a worker process that a supervisor restarts.

use std::io::{Read as _, Write as _};
use std::net::TcpStream;
use std::process::{Child, Command, Stdio};
use std::sync::{Arc, RwLock};
use std::time::Duration;

use acta::ops::{AddRequest, AlertKind, JobQuery, JobSpec, Queue, SummaryOptions};
use acta::{Context, HealthProbe, Job, JobError, Json, Ledger, Name, Span, State, Worker};
use acta_testkit::fixture::label;
use serde::{Deserialize, Serialize};

use crate::common::Running;

const LEDGER: &str = "ACTA_TEST_BAD_LEDGER";

#[derive(Serialize, Deserialize)]
struct Act(String);

impl Job for Act {
    const NAME: &'static str = "act";
    const QUEUE: &'static str = "plain/q";
}

fn spec(act: &str, lane: usize, timeout: Option<&str>) -> JobSpec {
    let mut job = JobSpec::new(Json::new(format!("{act:?}")).unwrap());
    (job.name, job.lane) = (Some(Name::trusted(Act::NAME)), Some(label(&lane.to_string())));
    job.attributes.timeout = timeout.map(|text| text.parse::<Span>().unwrap());
    job
}

async fn open(folder: &tempfile::TempDir, settings: &str) -> (String, Ledger, Queue) {
    let url = format!("sqlite:{}", folder.path().join("acta.db").display());
    let ledger = Ledger::open(&url).await.unwrap();
    let queue = ledger.queue(Act::QUEUE).unwrap();
    let replace = |config: &mut acta::QueueConfig| {
        *config = serde_json::from_str(settings).unwrap();
        Ok(())
    };
    queue.configure(replace).await.unwrap();
    (url, ledger, queue)
}

async fn until(mut holds: impl AsyncFnMut() -> bool) {
    while !holds().await {
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
}

async fn unfinished(queue: &Queue) -> u64 {
    queue.summary(SummaryOptions::counts()).await.unwrap().count(|state| !state.is_final())
}

async fn misbehave(Act(act): Act, _: Context) -> Result<String, JobError> {
    tokio::time::sleep(Duration::from_millis(20)).await;
    match act.as_str() {
        "hang" => std::future::pending().await,
        "block" => loop {
            std::thread::park();
        },
        "spin" => loop {
            std::thread::yield_now();
        },
        "exit" => std::process::exit(3),
        "abort" => std::process::abort(),
        "exhaust" => drop(std::hint::black_box(Vec::<u8>::with_capacity(1 << 60))),
        "flood" => return Ok("x".repeat(2 << 20)),
        // The child ends when this process does, because that closes its input.
        "leave" => {
            std::mem::forget(Command::new("cat").stdin(Stdio::piped()).spawn()?);
            panic!("it has left a child");
        }
        _ => {}
    }
    Ok(act)
}

/// The entry point of a worker process. Does nothing in a normal test run.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn worker() {
    let Ok(url) = std::env::var(LEDGER) else { return };
    let worker = Worker::new(&Ledger::open(&url).await.unwrap(), Act::QUEUE).handle(misbehave).concurrency(4);
    worker.grace(Duration::from_secs(1)).run(acta::shutdown_signal()).await.unwrap();
    std::process::exit(0);
}

struct Supervised(Child);

impl Supervised {
    fn start(url: &str) -> Self {
        let mut command = Command::new("prlimit");
        command.arg("--core=0").arg(std::env::current_exe().unwrap()).args(["bad_jobs::worker", "--exact"]);
        Self(command.env(LEDGER, url).env_remove("RUST_BACKTRACE").stdout(Stdio::null()).spawn().unwrap())
    }
}

impl Drop for Supervised {
    fn drop(&mut self) {
        let _ = self.0.kill().and_then(|()| self.0.wait());
    }
}

const LIMITED: &str =
    r#"{"lease": "2s", "maxAttempts": 3, "backoff": "none", "limits": [{"name": "l", "concurrency": 6}]}"#;

/// The supervisor sends the signals of `deploys` as the work goes on, and starts each successor at once.
async fn beside(act: &str, cause: &str, settings: &str, mut deploys: &[&str]) {
    let folder = tempfile::tempdir().unwrap();
    let (url, ledger, queue) = open(&folder, settings).await;
    let mut jobs: Vec<_> = (0..200).map(|number| spec("healthy", number % 10, None)).collect();
    jobs.insert(2, spec(act, 0, (cause == "timeout").then_some("1s")));
    let bad = queue.add(AddRequest::new(jobs)).await.unwrap().items.remove(2).id;
    let (mut worker, mut replaced) = (Supervised::start(&url), Vec::new());
    until(async || {
        if worker.0.try_wait().unwrap().is_some() {
            worker = Supervised::start(&url);
        }
        let left = unfinished(&queue).await;
        if left < 60 * deploys.len() as u64 {
            acta_testkit::process::kill(deploys.split_off_first().unwrap(), &[worker.0.id()]);
            replaced.push(std::mem::replace(&mut worker, Supervised::start(&url)));
        }
        left == 0
    })
    .await;
    let failed = ledger.jobs().list(JobQuery::new().state(State::Failed)).await.unwrap().jobs;
    let causes = failed.iter().map(|job| (job.id(), job.job.detail.exception.as_ref().unwrap().code.as_deref()));
    assert_eq!(causes.collect::<Vec<_>>(), [(&bad, Some(cause))]);
}

macro_rules! table {
    ($($act:ident: $cause:literal,)*) => {
        mod every_healthy_job_succeeds_beside {
            $(#[tokio::test]
            async fn $act() {
                super::beside(stringify!($act), $cause, super::LIMITED, &[]).await;
            })*
        }

        /// With the README's timeout and the default lease, and with the templates' lease.
        #[tokio::test]
        #[ignore = "runs in ./test long"]
        async fn every_healthy_job_of_one_attempt_succeeds_through_a_rolling_deploy() {
            let settings = [r#"{"timeout": "60s", "maxAttempts": 1}"#, r#"{"lease": "20s", "maxAttempts": 1}"#];
            let cases = [$(settings.map(|settings| {
                Box::pin(beside(stringify!($act), $cause, settings, &["-TERM", "-KILL"]))
            })),*];
            futures_util::future::join_all(cases.into_iter().flatten()).await;
        }
    };
}

table! {
    hang: "timeout",
    block: "timeout",
    spin: "timeout",
    exit: "lease-lost",
    abort: "lease-lost",
    exhaust: "lease-lost",
    flood: "output",
    leave: "panic",
}

#[tokio::test]
#[ignore = "slow; runs in ./test full"]
async fn a_kill_and_a_deploy_fail_no_job_that_has_a_timeout_and_one_attempt() {
    beside("leave", "panic", r#"{"timeout": "10s", "maxAttempts": 1}"#, &["-TERM", "-KILL"]).await;
}

fn ask(probe: &HealthProbe) -> String {
    let (mut client, mut answer) = (TcpStream::connect(probe.address()).unwrap(), String::new());
    client.write_all(b"GET / HTTP/1.1\r\n\r\n").unwrap();
    client.read_to_string(&mut answer).unwrap();
    answer
}

/// A worker whose jobs `block` for as long as the lock is held for writing.
fn blocked_by(ledger: &Ledger, lock: &Arc<RwLock<()>>) -> Worker {
    let lock = Arc::clone(lock);
    Worker::new(ledger, Act::QUEUE).named("w").handle(move |Act(act): Act, _| {
        drop((act == "block").then(|| lock.read()));
        async { Ok::<_, JobError>(()) }
    })
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[expect(clippy::await_holding_lock, reason = "it blocks the handlers on purpose")]
async fn stuck_handlers_lose_their_slots_and_are_reported_until_they_return() {
    let (folder, lock) = (tempfile::tempdir().unwrap(), Arc::<RwLock<()>>::default());
    let (_, ledger, queue) = open(&folder, r#"{"maxAttempts": 1}"#).await;
    let (held, probe) = (lock.write().unwrap(), HealthProbe::listen("127.0.0.1:0").unwrap());
    assert!(HealthProbe::listen(&probe.address().to_string()).unwrap_err().is_invalid());
    let jobs = (0..6).map(|number| if number < 3 { spec("block", number, Some("1s")) } else { spec("", number, None) });
    queue.add(AddRequest::new(jobs.collect())).await.unwrap();
    let running = Running::start(blocked_by(&ledger, &lock).concurrency(3).health(&probe));
    assert!(ask(&probe).ends_with("\r\n\r\nok\n"));

    let stuck = async || queue.workers().await.unwrap().first().and_then(|worker| worker.stuck);
    until(async || unfinished(&queue).await == 0 && stuck().await == Some(3)).await;
    assert_eq!(queue.summary(SummaryOptions::counts()).await.unwrap().states["succeeded"], 3);
    assert!(ask(&probe).starts_with("HTTP/1.1 503"));
    assert!(ledger.alerts().await.unwrap().iter().any(|alert| alert.kind == AlertKind::StuckSlots));
    drop(held);
    until(async || stuck().await.is_none()).await;
    assert!(ask(&probe).starts_with("HTTP/1.1 200"));
    running.end().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
#[expect(clippy::await_holding_lock, reason = "it blocks the handlers on purpose")]
#[ignore = "slow; runs in ./test full"]
async fn a_worker_with_too_many_stuck_handlers_stops() {
    let (folder, lock) = (tempfile::tempdir().unwrap(), Arc::<RwLock<()>>::default());
    let (_, ledger, queue) = open(&folder, r#"{"maxAttempts": 1}"#).await;
    let _held = lock.write().unwrap();
    queue.add(AddRequest::new((0..50).map(|lane| spec("block", lane, Some("1s"))).collect())).await.unwrap();
    let worker = blocked_by(&ledger, &lock).concurrency(25).grace(Duration::ZERO);
    let error = worker.run(std::future::pending()).await.unwrap_err();
    assert!(error.to_string().contains("handlers block their threads; restart the process"), "{error}");
}
