//! Instructions per job for each phase, counted by Callgrind.
//!
//! Behind a backlog, some waves are enqueued, and then as many are claimed, settled and pruned. Callgrind writes a
//! report whenever the measured process calls a chosen function, which happens between the phases.

use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;
use std::process::Command;
use std::sync::Arc;

use acta_core::interface::{Claim, Claimant, Contact, Failure, Outcome, Settlement, Wave};
use acta_core::model::{Dedup, FailureKind, JobSpec};
use acta_core::{Job, Name};
use acta_store::{PostgresStore, SqliteStore, postgres, sqlite};
use acta_testkit::fixture::{json, label, namespace};
use acta_testkit::postgres::Server;
use acta_testkit::{Fixture, spec};
use anyhow::{Context as _, Result, ensure};

use super::Figures;

const PHASES: [&str; 4] = ["enqueue", "claim", "settle", "prune"];
/// Empty jobs have a name and the payload `{}`. Mixed ones have a payload and an output; half have a deduplication
/// key, a quarter are in a lane with a successor, and 5 % fail for good.
const KINDS: [&str; 2] = ["empty", "mixed"];
/// Sizes of waves, and how many of each. Each makes a multiple of 20 jobs, the period of the mix.
const WAVES: [(u16, u16); 3] = [(1, 40), (24, 10), (500, 1)];
const BACKLOG: u16 = 1_000;
/// Each measurement begins with two laps, whose difference is the cost of a lap.
const LAPS: usize = 2 + PHASES.len();

/// The instructions of the PostgreSQL backend that serves a store.
///
/// # Panics
/// If a call of the store fails.
pub async fn on_postgres() -> Result<Figures> {
    let reports = tempfile::tempdir()?;
    std::fs::set_permissions(&reports, std::fs::Permissions::from_mode(0o777))?;
    let mut server = Server::start(&["fsync=off", "autovacuum=off", "checkpoint_timeout=1h"]);
    let url = server.url("postgres").parse()?;
    PostgresStore::new(&url, postgres::Options::default())?.create_or_accept().await?;
    // Statistics are flushed by the wall clock, so they are left out.
    let mut wrapper = callgrind(reports.path(), "BeginTransactionBlock");
    wrapper.extend(["--toggle-collect=pgstat_report_stat".into(), "--collect-atstart=yes".into()]);
    server.restart_under(wrapper);
    let fixture = Fixture::open(|given| {
        let (clock, random) = (Some(given.clock as _), Some(given.random as _));
        let options = postgres::Options { connections: 1, clock, random };
        (Arc::new(PostgresStore::new(&url, options).expect("the URL is valid")), Box::new(()))
    });
    // Of all the calls made here, only this one begins a transaction block.
    run(&fixture, async || Ok(fixture.store.limit_usage(namespace(KINDS[0])).await.map(drop)?)).await?;
    figures("PostgreSQL", reports.path())
}

/// The instructions of `process`, which must call [`work_on_sqlite`].
pub fn on_sqlite(process: &Command) -> Result<Figures> {
    let reports = tempfile::tempdir()?;
    let wrapper = callgrind(reports.path(), "getppid");
    let mut command = Command::new(&wrapper[0]);
    let status = command.args(&wrapper[1..]).arg(process.get_program()).args(process.get_args()).status();
    ensure!(status.context("install valgrind")?.success(), "the workload on SQLite has failed");
    figures("SQLite", reports.path())
}

/// The workload of [`on_sqlite`].
///
/// # Panics
/// If a call of the store fails.
pub async fn work_on_sqlite() -> Result<()> {
    let folder = tempfile::tempdir()?;
    let fixture = Fixture::open(|given| {
        let options = sqlite::Options { clock: given.clock, random: Some(given.random), ..sqlite::Options::default() };
        (Arc::new(SqliteStore::open(folder.path().join("cost.db"), options).expect("the folder is new")), Box::new(()))
    });
    run(&fixture, async || {
        std::hint::black_box(std::os::unix::process::parent_id());
        Ok(())
    })
    .await
}

fn callgrind(reports: &Path, lap_function: &str) -> Vec<String> {
    let file = format!("--callgrind-out-file={}/report.%p", reports.display());
    let fixed = ["valgrind", "--quiet", "--tool=callgrind", "--vgdb=no"].map(String::from);
    [&fixed[..], &[file, format!("--dump-before={lap_function}")]].concat()
}

/// Reads the figures from the last reports, which are named `report.PID.NUMBER`.
fn figures(database: &str, reports: &Path) -> Result<Figures> {
    let mut laps = Vec::new();
    for file in std::fs::read_dir(reports)? {
        let path = file?.path();
        if let [_, _, number] =
            path.file_name().unwrap_or_default().to_string_lossy().split('.').collect::<Vec<_>>()[..]
        {
            let report = std::fs::read_to_string(&path)?;
            let total = report.lines().find_map(|line| line.strip_prefix("totals: ")).context("no total")?;
            laps.push((number.parse::<usize>()?, total.parse::<f64>()?));
        }
    }
    laps.sort_by_key(|lap| lap.0);
    let first = laps.len().checked_sub(KINDS.len() * WAVES.len() * LAPS).context("Callgrind wrote too few reports")?;
    let cases = KINDS.into_iter().flat_map(|kind| WAVES.map(|waves| (kind, waves)));
    let mut figures = Figures::new();
    for ((kind, (size, waves)), laps) in cases.zip(laps[first..].chunks(LAPS)) {
        for (phase, lap) in PHASES.iter().zip(&laps[2..]) {
            let thousands = (lap.1 - laps[1].1) / f64::from(size * waves) / 1_000.0;
            figures.push((format!("{database}, {kind} jobs in waves of {size}: {phase}"), thousands));
        }
    }
    Ok(figures)
}

async fn run(fixture: &Fixture, lap: impl AsyncFn() -> Result<()>) -> Result<()> {
    for kind in KINDS {
        fixture.configure(kind, r#"{"retention": "0s"}"#).await;
    }
    for kind in KINDS {
        let mut queue = Queue { fixture, kind, added: 0, settled: 0 };
        queue.enqueue(BACKLOG).await;
        // The store prepares its statements after 50 calls, and each is planned anew for its first five.
        queue.live((1, 60), async || Ok(())).await?;
        for waves in WAVES {
            queue.live((2, 10), async || Ok(())).await?;
            lap().await?;
            lap().await?;
            queue.live(waves, &lap).await?;
            fixture.store.recover(namespace(kind), Contact::unbroken()).await?;
        }
    }
    Ok(())
}

/// A producer, a worker and a pruner.
struct Queue<'f> {
    fixture: &'f Fixture,
    kind: &'static str,
    added: u16,
    settled: u16,
}

impl Queue<'_> {
    /// Takes waves of jobs through their life, with a lap after each phase.
    async fn live(&mut self, (size, waves): (u16, u16), lap: impl AsyncFn() -> Result<()>) -> Result<()> {
        for _ in 0..waves {
            self.enqueue(size).await;
        }
        lap().await?;
        let mut held = Vec::new();
        for _ in 0..waves {
            let (count, names) = (size.into(), Some(vec![Name::trusted("work")]));
            let claim = Claim { count, names, ..Claim::one(namespace(self.kind), label("worker")) };
            held.push(self.fixture.claim_with(claim).await);
        }
        lap().await?;
        for jobs in &held {
            self.settle(jobs).await?;
        }
        lap().await?;
        for _ in 0..waves {
            let (pruned, _) = self.fixture.store.prune(namespace(self.kind), size.into()).await?;
            ensure!(pruned == usize::from(size), "{pruned} of {size} jobs were pruned");
        }
        lap().await
    }

    async fn enqueue(&mut self, size: u16) {
        let job = |number: u16| {
            let empty = spec! { name: Some(Name::trusted("work")), ..JobSpec::new(json("{}")) };
            if self.kind == "empty" {
                return empty;
            }
            spec! {
                payload: json(&format!(r#"{{"order":{number},"customer":"north","note":"{}"}}"#, "x".repeat(60))),
                lane: number.is_multiple_of(4).then(|| label(&format!("lane-{}", number % 500))),
                dedup: number.is_multiple_of(2).then(|| Dedup { key: label(&format!("key-{number}")), while_live: false }),
                ..empty
            }
        };
        self.fixture.add(self.kind, (self.added..self.added + size).map(job).collect()).await;
        self.added += size;
    }

    async fn settle(&mut self, jobs: &[Job]) -> Result<()> {
        let settlement = |job: &Job| {
            self.settled += 1;
            let outcome = match self.kind {
                "empty" => Outcome::Succeeded(None),
                _ if self.settled % 20 == 7 => Outcome::Failed(Failure::new(FailureKind::Business, "no such order")),
                _ => Outcome::Succeeded(Some(json(&format!(r#"{{"parcel":{}}}"#, self.settled)))),
            };
            Settlement { id: job.identity.id.clone(), claimant: Claimant::fence(job.standing.fence), outcome }
        };
        let settlements = jobs.iter().map(settlement).collect();
        for answer in self.fixture.store.settle(Wave { namespace: namespace(self.kind), settlements }).await? {
            ensure!(answer?.state.is_final(), "a job has not ended");
        }
        Ok(())
    }
}
