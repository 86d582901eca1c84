//! `cargo bench -p benches --bench postgres`: enqueueing, and how claims hold up as a PostgreSQL ledger ages.
//!
//! Arguments after `--` select `enqueue`, `snapshot` or `growth`. `--quick` skips the million-job ledgers, and
//! `ACTA_LONG=1` holds a snapshot while 2 million jobs pass.

use acta::Ledger;
use acta_testkit::postgres::{Database, Server};
use anyhow::Result;
use benches::postgres::{growth, raw, snapshot};
use benches::table::{Table, median};
use benches::work;

const JOBS: usize = 100_000;
/// The number of paired measurements of the ledger and its baseline.
const PAIRS: usize = 5;

fn main() -> Result<()> {
    let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(2).enable_all().build()?;
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    runtime.block_on(run(&arguments))
}

async fn run(arguments: &[String]) -> Result<()> {
    let has = |flag: &str| arguments.iter().any(|argument| argument == flag);
    let wanted: Vec<&String> = arguments.iter().filter(|argument| !argument.starts_with("--")).collect();
    let is_wanted = |name: &str| wanted.is_empty() || wanted.iter().any(|wanted| name.contains(wanted.as_str()));
    println!("raw:\n{};\n{};\n{};\n{};\n", raw::TABLE, raw::INSERT, raw::CLAIM, raw::SETTLE);
    let server = Server::start(&["shared_buffers=1GB", "max_wal_size=8GB"]);
    let base = server.url("postgres");
    let mut table = Table::begin();
    if is_wanted("enqueue") {
        enqueue(&base, &mut table).await?;
    }
    if is_wanted("snapshot") {
        let jobs = if std::env::var_os("ACTA_LONG").is_some() { 2_000_000 } else { 200_000 };
        snapshot::measure(&base, &mut table, jobs).await?;
    }
    if is_wanted("growth") && !has("--quick") {
        growth::measure(&base, &mut table).await?;
    }
    Ok(())
}

fn payload() -> String {
    format!("\"{}\"", "x".repeat(198))
}

async fn enqueue(base: &str, table: &mut Table) -> Result<()> {
    const SINGLY: usize = 32_000;
    let (mut batches, mut singles) = (Vec::new(), Vec::new());
    for _ in 0..PAIRS {
        let (theirs, ours) = (Database::new(base, None), Database::new(base, None));
        raw::make(&theirs.url()).await?;
        let opened = Ledger::open(&ours.url()).await?;
        work::insert(&opened, 5_000, 1_000, 0).await?;
        raw::insert(&theirs.url(), 5_000, 1_000, &payload()).await?;
        let by_hand = raw::insert(&theirs.url(), JOBS, 1_000, &payload()).await?;
        batches.push((work::insert(&opened, JOBS, 1_000, 0).await?, by_hand));
        let by_hand = raw::insert_singly(&theirs.url(), SINGLY, 16, &payload()).await?;
        singles.push((work::insert_singly(&opened, SINGLY, 16).await?, by_hand));
    }
    let (ours, by_hand) = median(batches);
    table.rate("enqueue, 1000 a call", JOBS, ours, by_hand, 0.4);
    let (ours, by_hand) = median(singles);
    table.rate("enqueue singly, 16 tasks (raw: 16 connections)", SINGLY, ours, by_hand, 1.5);
    Ok(())
}
