//! `cargo bench -p benches --bench sustained`: the highest rate that a queue holds while it enqueues, works and prunes.
//!
//! A full run rewrites its table in `docs/operations/performance.md`. Arguments after `--` select rows by their text.

use std::collections::BTreeMap;
use std::process::Command;

use anyhow::Result;
use benches::raw;
use benches::report::{self, Program};
use benches::storage::{self, Storage};
use benches::sustained::ours;
use benches::sustained::trial::{self, Load, Trial};

/// The database, the workload, its kind of job, and the rate at which the search begins.
const ROWS: [(&str, &str, &str, u32); 4] = [
    ("PostgreSQL", "mixed", "Mixed", 3_500),
    ("PostgreSQL", "empty", "Empty", 6_500),
    ("SQLite", "mixed", "Mixed", 5_500),
    ("SQLite", "empty", "Empty", 10_000),
];

const HEADING: &str = "| Database | Workload | Jobs/s | Wait p50 / p99, ms | Bytes per kept job |
| --- | --- | ---: | ---: | ---: |";

/// Storage with a history. It is copied for each trial, so that all begin alike.
struct Prepared {
    storage: Storage,
    bytes_per_job: u64,
}

impl Prepared {
    fn new(program: Program<'_>, server: Option<&str>) -> Result<Self> {
        let storage = Storage::new(server)?;
        report::run(program().args(["prepare", &storage.url()]))?;
        let (bytes, (_, stored)) = (storage.tidy()?, trial::count(program, &storage.url())?);
        Ok(Self { storage, bytes_per_job: bytes / u64::from(stored) })
    }
}

/// The lines of the table, and the rows that were asked for.
struct Results {
    filters: Vec<String>,
    sustained: Vec<String>,
}

impl Results {
    fn wants(&self, label: &str) -> bool {
        self.filters.is_empty() || self.filters.iter().any(|filter| label.contains(filter))
    }

    fn held(&mut self, (name, workload): (&str, &str), prepared: &Prepared, trial: &Trial) {
        let (rate, waits) = (trial.load.rate, trial.measured());
        let [p50, p99] = [50, 99].map(|percent| waits.percentile(percent).unwrap_or_default());
        let line = format!("| {name} | {workload} | {rate} | {p50} / {p99} | {} |", prepared.bytes_per_job);
        println!("{line}");
        self.sustained.push(line);
    }

    fn stress(&self, name: &str, what: &str, measure: impl FnOnce() -> Result<String>) -> Result<()> {
        if self.wants(&format!("{name}: {what}")) {
            println!("{name}: {what}: {}", measure()?);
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
    let mut results = Results { filters: arguments, sustained: vec![HEADING.to_owned()] };
    measure(&runtime, &mut results)?;
    if results.filters.is_empty() {
        report::write_table("sustained", &results.sustained)?;
    }
    Ok(())
}

fn measure(runtime: &tokio::runtime::Runtime, results: &mut Results) -> Result<()> {
    let server = storage::postgres();
    let (server, this_program, mut histories) = (server.url("postgres"), std::env::current_exe()?, BTreeMap::new());
    for (name, workload, kind, first_rate) in ROWS {
        if !results.wants(&format!("{name}: {workload}")) {
            continue;
        }
        let program = || {
            let mut command = Command::new(&this_program);
            command.args(["--acta", kind]);
            command
        };
        if !histories.contains_key(name) {
            histories.insert(name, Prepared::new(&program, (name != "SQLite").then_some(&server))?);
        }
        let prepared = &histories[name];
        let trial = trial::highest_rate(&program, &prepared.storage, first_rate)?;
        results.held((name, workload), prepared, &trial);
        if workload == "mixed" {
            stress(runtime, results, name, (&program, &prepared.storage), trial.load.rate)?;
        }
    }
    Ok(())
}

/// Overload, many workers and a held snapshot, for a queue that sustains `rate`.
fn stress(
    runtime: &tokio::runtime::Runtime,
    results: &Results,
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
