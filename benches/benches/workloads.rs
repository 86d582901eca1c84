//! `cargo bench -p benches --bench workloads`: drain and enqueue rates, start latency and memory, beside other job queues.
//!
//! A full run rewrites its table in `docs/PERFORMANCE.md`. Arguments after `--` select rows by their text.

use std::path::Path;
use std::process::Command;

use acta::{Job as _, Ledger};
use acta_testkit::postgres::{Database, Server};
use anyhow::Result;
use benches::latency::{self, Ping};
use benches::peers::Peers;
use benches::report::{self, median};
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
    /// A script in `peers` and its mode.
    Node(&'static str, &'static str),
    Effectum,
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
const POSTGRES_PEERS: [(&str, &str, Setup); 4] = [
    ("Raw SQL", "empty", Setup::Raw),
    ("graphile-worker", "empty", Setup::Node("graphile.mjs", "plain")),
    ("graphile-worker", "empty, local queue 2,000", Setup::Node("graphile.mjs", "batching")),
    ("pg-boss", "empty", Setup::Node("pg-boss.mjs", "plain")),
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
        ["--starts", url] => latency::print_starts(&Ledger::open(url).await?).await?,
        _ => compare(&arguments).await?,
    }
    Ok(())
}

async fn compare(filters: &[String]) -> Result<()> {
    let peers = Peers::install(Path::new(env!("CARGO_TARGET_TMPDIR")).join("peers"), "effectum")?;
    let server = Server::start(&["shared_buffers=1GB", "max_wal_size=8GB", "max_connections=200"]);
    let ours = |product| OURS.map(|(workload, setup)| (product, workload, setup));
    let rows = [
        &ours("Acta on PostgreSQL")[..],
        &POSTGRES_PEERS,
        &ours("Acta on SQLite"),
        &[("effectum on SQLite", "empty", Setup::Effectum)],
    ]
    .concat();
    let mut lines = vec![
        "| Queue | Workload | Jobs/s | Start p50 / p99, ms | Worker, MiB |\n| --- | --- | ---: | ---: | ---: |"
            .to_owned(),
    ];
    for (product, workload, setup) in rows {
        let label = format!("{product}: {workload}");
        if !filters.is_empty() && !filters.iter().any(|filter| label.contains(filter)) {
            continue;
        }
        let storage = || {
            let (folder, database) = (tempfile::tempdir()?, Database::new(&server.url("postgres"), None));
            let url = if product.ends_with("SQLite") {
                format!("sqlite:{}/bench.db", folder.path().display())
            } else {
                database.url()
            };
            anyhow::Ok((url, folder, database))
        };
        let (mut rate, mut memory) = (String::new(), String::new());
        if !matches!(setup, Setup::BehindBacklog | Setup::NewTenant) {
            let (mut rates, mut peak) = (Vec::new(), 0);
            for _ in 0..RUNS {
                let storage = storage()?;
                let (printed, mib) = report::run(&mut prepare(setup, &storage.0, &peers).await?)?;
                rates.push(printed.parse()?);
                peak = peak.max(mib);
            }
            let rounded = (median(rates) / 100.0).round() * 100.0;
            (rate, memory) = (rounded.to_string(), peak.to_string());
        }
        let start = start_latency(setup, &storage()?.0, &peers).await?;
        let line = format!("| {product} | {workload} | {rate} | {start} | {memory} |");
        println!("{line}");
        lines.push(line);
    }
    if filters.is_empty() {
        report::write_table("workloads", &lines)?;
    }
    Ok(())
}

/// Fills the queue, and returns the worker's command, which prints its rate.
async fn prepare(setup: Setup, url: &str, peers: &Peers) -> Result<Command> {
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
        Setup::Node(script, mode) => {
            command = peers.node(script);
            command.args(["drain", url, mode]);
        }
        Setup::Effectum => {
            command = peers.rust();
            command.args(["drain", url]);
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

async fn start_latency(setup: Setup, url: &str, peers: &Peers) -> Result<String> {
    match setup {
        Setup::Plain(Kind::Empty) | Setup::BehindBacklog => {
            let ledger = Ledger::open(url).await?;
            workload::fill(&ledger, Kind::Empty, if setup == Setup::BehindBacklog { 200_000 } else { 0 }, 0..1).await?;
            latency::measure(Command::new(std::env::current_exe()?).args(["--starts", url]), async || {
                Ok(ledger.enqueue(&Ping).await.map(drop)?)
            })
            .await
        }
        Setup::NewTenant => workload::new_tenant(&Ledger::open(url).await?, 1_000_000).await,
        Setup::Node(script @ "graphile.mjs", "plain") => {
            let (statement, _) = report::run(peers.node(script).args(["migrate", url]))?;
            let client = raw::connect(url).await?;
            let add = client.prepare(&statement).await?;
            latency::measure(peers.node(script).args(["starts", url]), async || {
                Ok(client.execute(&add, &[]).await.map(drop)?)
            })
            .await
        }
        // These enqueue only through their libraries, so they time themselves within one process.
        Setup::Node(script, "plain") => Ok(report::run(peers.node(script).args(["latency", url]))?.0),
        Setup::Effectum => Ok(report::run(peers.rust().args(["latency", url]))?.0),
        _ => Ok(String::new()),
    }
}
