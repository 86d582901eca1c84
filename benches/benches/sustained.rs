//! `cargo bench -p benches --bench sustained`: the highest rate that a queue holds while it enqueues, works and prunes.
//!
//! A full run rewrites the first two tables and the chart of `docs/PERFORMANCE.md`. Arguments after `--` select rows
//! of those tables by their text.

use std::collections::BTreeMap;
use std::path::Path;
use std::process::Command;

use acta_testkit::postgres::Server;
use anyhow::{Context as _, Result};
use benches::peers::Peers;
use benches::sustained::storage::Storage;
use benches::sustained::trial::{self, Load, Trial};
use benches::sustained::{HISTORY, Program, ours};
use benches::{raw, report};

#[derive(Clone, Copy)]
enum Product {
    /// The kind of job, and the retention of successes.
    Acta(&'static str, &'static str),
    Node(&'static str),
    Awa,
}

const MIXED: Product = Product::Acta("Mixed", "10s");

/// Each row ends with the rate at which its search begins.
const ROWS: [(&str, &str, Product, u32); 8] = [
    ("Acta on PostgreSQL", "mixed", MIXED, 4_000),
    ("Acta on PostgreSQL", "empty", Product::Acta("Empty", "10s"), 11_000),
    ("Acta on PostgreSQL", "empty, success retention 0", Product::Acta("Empty", "0s"), 12_000),
    ("graphile-worker", "empty", Product::Node("sustained/graphile.mjs"), 13_000),
    ("Awa", "empty", Product::Awa, 2_200),
    ("BullMQ on PostgreSQL", "empty", Product::Node("sustained/bullmq.mjs"), 600),
    ("Acta on SQLite", "mixed", MIXED, 8_000),
    ("Acta on SQLite", "empty", Product::Acta("Empty", "10s"), 16_000),
];

/// Storage before a trial, its stored jobs, and the bytes per job if it has a history.
struct Prepared {
    storage: Storage,
    stored: u32,
    bytes_per_job: Option<u64>,
}

impl Prepared {
    fn new(program: Program<'_>, server: Option<&str>) -> Result<Self> {
        let storage = Storage::new(server)?;
        report::run(program().args(["prepare", &storage.url()]).env("HISTORY", HISTORY.to_string()))?;
        let (bytes, (_, stored)) = (storage.tidy()?, trial::count(program, &storage.url())?);
        Ok(Self { storage, stored, bytes_per_job: (stored >= HISTORY).then(|| bytes / u64::from(stored)) })
    }
}

/// The lines of the two tables, and the rows that were asked for.
struct Results {
    filters: Vec<String>,
    sustained: Vec<String>,
    stress: Vec<String>,
    bars: Vec<(String, f64)>,
}

impl Results {
    fn wants(&self, label: &str) -> bool {
        self.filters.is_empty() || self.filters.iter().any(|filter| label.contains(filter))
    }

    fn held(&mut self, (name, workload): (&str, &str), prepared: &Prepared, trial: &Trial) -> Result<()> {
        let (rate, waits) = (trial.load.rate, trial.measured());
        let [p50, p99] = [50, 99].map(|percent| waits.percentile(percent).unwrap_or_default());
        let (unfinished, stored) = trial.counts.context("the trial gave up")?;
        let unpruned = f64::from(stored.saturating_sub(prepared.stored + unfinished)) / f64::from(rate);
        let bytes = prepared.bytes_per_job.map(|bytes| bytes.to_string()).unwrap_or_default();
        let line = format!("| {name} | {workload} | {rate} | {p50} / {p99} | {unpruned:.0} | {bytes} |");
        println!("{line}");
        self.sustained.push(line);
        self.bars.push((format!("{name}: {workload}"), rate.into()));
        Ok(())
    }

    fn stress(&mut self, name: &str, what: &str, measure: impl FnOnce() -> Result<String>) -> Result<()> {
        if self.wants(&format!("{name}: {what}")) {
            let line = format!("| {name} | {what} | {} |", measure()?);
            println!("{line}");
            self.stress.push(line);
        }
        Ok(())
    }
}

fn main() -> Result<()> {
    let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(2).enable_all().build()?;
    let arguments: Vec<String> = std::env::args().skip(1).filter(|argument| argument != "--bench").collect();
    if let ["--acta", rest @ ..] = &arguments.iter().map(String::as_str).collect::<Vec<_>>()[..] {
        return runtime.block_on(ours::main(rest));
    }
    let heading = |text: &str| vec![text.to_owned()];
    let mut results = Results {
        filters: arguments,
        sustained: heading(
            "| Queue | Workload | Jobs/s | Wait p50 / p99, ms | Unpruned, s | Bytes per kept job |\n| --- | --- | ---: | ---: | ---: | ---: |",
        ),
        stress: heading("| Queue | Mixed jobs | Result |\n| --- | --- | ---: |"),
        bars: Vec::new(),
    };
    measure(&runtime, &mut results)?;
    if results.filters.is_empty() {
        report::write_table("sustained", &results.sustained)?;
        report::write_table("stress", &results.stress)?;
        report::write_chart(&results.bars)?;
    }
    Ok(())
}

fn measure(runtime: &tokio::runtime::Runtime, results: &mut Results) -> Result<()> {
    let peers = Peers::install(Path::new(env!("CARGO_TARGET_TMPDIR")).join("peers"), "awa")?;
    let server = Server::start(&["shared_buffers=1GB", "max_wal_size=8GB", "max_connections=200"]);
    let (server, this_program, mut histories) = (server.url("postgres"), std::env::current_exe()?, BTreeMap::new());
    for (name, workload, product, first_rate) in ROWS {
        if !results.wants(&format!("{name}: {workload}")) {
            continue;
        }
        let program = || match product {
            Product::Acta(kind, retention) => {
                let mut command = Command::new(&this_program);
                command.args(["--acta", kind, retention]);
                command
            }
            Product::Node(script) => peers.node(script),
            Product::Awa => peers.rust(),
        };
        if !histories.contains_key(name) {
            histories.insert(name, Prepared::new(&program, (!name.ends_with("SQLite")).then_some(&server))?);
        }
        let prepared = &histories[name];
        let trial = trial::highest_rate(&program, &prepared.storage, first_rate)?;
        results.held((name, workload), prepared, &trial)?;
        if workload == "mixed" {
            stress(runtime, results, name, (&program, &prepared.storage), trial.load.rate)?;
        }
    }
    Ok(())
}

/// Overload, many workers and a held snapshot, for a queue that sustains `rate`.
fn stress(
    runtime: &tokio::runtime::Runtime,
    results: &mut Results,
    name: &str,
    (program, prepared): (Program<'_>, &Storage),
    rate: u32,
) -> Result<()> {
    results.stress(name, "mixed, offered twice the sustained rate for 30 s", || {
        let storage = prepared.copy()?;
        let trial = Trial::run(program, &storage.url(), Load { rate: 2 * rate, seconds: 30, gives_up: false })?;
        Ok(format!("{} jobs/s", trial.waits(10..30).at_least(0) / 20))
    })?;
    results.stress(name, "mixed, drained by 1 / 8 workers", || {
        let (one, eight) = (trial::drain_rate(program, prepared, 1)?, trial::drain_rate(program, prepared, 8)?);
        Ok(format!("{one:.0} / {eight:.0} jobs/s"))
    })?;
    if let Storage::Postgres(..) = prepared {
        results.stress(name, "mixed, 2,000 a second under a held snapshot: median wait in minute 1 / 5", || {
            let storage = prepared.copy()?;
            let reader = runtime.block_on(raw::connect(&storage.url()))?;
            runtime.block_on(reader.batch_execute("BEGIN ISOLATION LEVEL REPEATABLE READ; SELECT 1"))?;
            let trial = Trial::run(program, &storage.url(), Load { rate: 2_000, seconds: 300, gives_up: false })?;
            let [first, last] =
                [0..60, 240..300].map(|seconds| trial.waits(seconds).percentile(50).unwrap_or_default());
            Ok(format!("{first} / {last} ms"))
        })?;
    }
    Ok(())
}
