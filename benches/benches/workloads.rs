//! `cargo bench -p benches --bench workloads`: drain and enqueue rates, start latency and memory.
//!
//! Arguments after `--` select rows by their text.

use std::process::Command;

use acta::{Job as _, Ledger};
use anyhow::Result;
use benches::latency::{self, Ping};
use benches::report::{self, median};
use benches::storage::{self, Storage};
use benches::workload::{self, Kind, Task};
use benches::{raw, work};

const JOBS: u16 = 30_000;
const RUNS: usize = 3;

#[derive(Clone, Copy, PartialEq)]
enum Setup {
    Plain(Kind),
    Prefetch(Kind),
    Limited,
    InTurns,
    NewTenant,
    BehindBacklog,
    /// The jobs per call.
    Enqueue(&'static str),
    Raw,
}

const OURS: [(&str, Setup); 12] = [
    ("mixed", Setup::Plain(Kind::Mixed)),
    ("empty", Setup::Plain(Kind::Empty)),
    ("output", Setup::Plain(Kind::Output)),
    ("steps", Setup::Plain(Kind::Steps)),
    ("mixed, prefetch 2,000", Setup::Prefetch(Kind::Mixed)),
    ("empty, prefetch 2,000", Setup::Prefetch(Kind::Empty)),
    ("mixed, limit on 1,000 partitions", Setup::Limited),
    ("mixed, 10,000 tenants in turns", Setup::InTurns),
    ("a new tenant behind 1,000,000 jobs of another", Setup::NewTenant),
    ("behind 200,000 jobs of another name", Setup::BehindBacklog),
    ("enqueue, 1,000 per call", Setup::Enqueue("1000")),
    ("enqueue, 1 per call from 16 tasks", Setup::Enqueue("1")),
];

#[tokio::main(worker_threads = 2)]
async fn main() -> Result<()> {
    let arguments: Vec<String> = std::env::args().skip(1).filter(|argument| argument != "--bench").collect();
    match arguments.iter().map(String::as_str).collect::<Vec<_>>()[..] {
        ["--drain", url, prefetch] => println!(
            "{}",
            f64::from(JOBS) / workload::drain(&Ledger::open(url).await?, JOBS.into(), prefetch.parse()?).await?
        ),
        ["--enqueue", url, batch] => {
            let took = match (Ledger::open(url).await?, batch.parse()?) {
                (ledger, 1) => work::insert_singly(&ledger, JOBS.into(), 16).await?,
                (ledger, batch) => work::insert(&ledger, JOBS.into(), batch, 0).await?,
            };
            println!("{}", f64::from(JOBS) / took.as_secs_f64());
        }
        ["--raw", url] => println!("{}", f64::from(JOBS) / raw::drain(url, 2, 50).await?.as_secs_f64()),
        ["--waits", url] => latency::print_waits(&Ledger::open(url).await?).await?,
        _ => measure(&arguments).await?,
    }
    Ok(())
}

async fn measure(filters: &[String]) -> Result<()> {
    let server = storage::postgres();
    let ours = |database| OURS.map(|(workload, setup)| (database, workload, setup));
    let rows = [&ours("PostgreSQL")[..], &[("PostgreSQL", "empty, in raw SQL", Setup::Raw)], &ours("SQLite")].concat();
    println!(
        "| Database | Workload | Jobs/s | Start p50 / p99, ms | Worker, MiB |\n| --- | --- | ---: | ---: | ---: |"
    );
    for (database, workload, setup) in rows {
        let label = format!("{database}: {workload}");
        if !filters.is_empty() && !filters.iter().any(|filter| label.contains(filter)) {
            continue;
        }
        let storage = || Storage::new((database != "SQLite").then_some(&server.url("postgres")));
        let (mut rate, mut memory) = (String::new(), String::new());
        if !matches!(setup, Setup::BehindBacklog | Setup::NewTenant) {
            let (mut rates, mut peak) = (Vec::new(), 0);
            for _ in 0..RUNS {
                let storage = storage()?;
                let (printed, mib) = report::run(&mut prepare(setup, &storage.url()).await?)?;
                rates.push(printed.parse()?);
                peak = peak.max(mib);
            }
            let rounded = (median(rates) / 100.0).round() * 100.0;
            (rate, memory) = (rounded.to_string(), peak.to_string());
        }
        let start = start_latency(setup, &storage()?.url()).await?;
        println!("| {database} | {workload} | {rate} | {start} | {memory} |");
    }
    Ok(())
}

/// Fills the queue, and returns the worker's command, which prints its rate.
async fn prepare(setup: Setup, url: &str) -> Result<Command> {
    let mut command = Command::new(std::env::current_exe()?);
    match setup {
        Setup::Raw => {
            raw::make(url).await?;
            raw::insert(url, JOBS.into(), 1_000, r#"{"kind":"Empty","number":10000,"tenant":100}"#).await?;
            command.args(["--raw", url]);
        }
        Setup::Enqueue(batch) => {
            command.args(["--enqueue", url, batch]);
        }
        _ => {
            let ledger = Ledger::open(url).await?;
            if setup == Setup::Limited {
                ledger
                    .set_limit(
                        Task::QUEUE,
                        serde_json::from_str(r#"{"name": "each", "by": "/tenant", "concurrency": 2}"#)?,
                    )
                    .await?;
            }
            if setup == Setup::InTurns {
                workload::take_turns(&ledger).await?;
            }
            let kind = if let Setup::Plain(kind) | Setup::Prefetch(kind) = setup { kind } else { Kind::Mixed };
            workload::fill(&ledger, kind, JOBS.into(), 0..if setup == Setup::InTurns { 10_000 } else { 1_000 }).await?;
            command.args(["--drain", url, if matches!(setup, Setup::Prefetch(_)) { "2000" } else { "0" }]);
        }
    }
    Ok(command)
}

async fn start_latency(setup: Setup, url: &str) -> Result<String> {
    match setup {
        Setup::Plain(Kind::Empty) | Setup::BehindBacklog => {
            let ledger = Ledger::open(url).await?;
            workload::fill(&ledger, Kind::Empty, if setup == Setup::BehindBacklog { 200_000 } else { 0 }, 0..1).await?;
            let ping = async || Ok(ledger.enqueue(&Ping::now()).await.map(drop)?);
            let start = latency::measure(Command::new(std::env::current_exe()?).args(["--waits", url]), ping).await?;
            Ok(format!("{:.1} / {:.1}", start.median, start.p99))
        }
        Setup::NewTenant => workload::new_tenant(&Ledger::open(url).await?, 1_000_000).await,
        _ => Ok(String::new()),
    }
}
