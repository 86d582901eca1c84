//! `cargo bench -p benches --bench workflows`: fan-out, fan-in and chains, beside ordinary jobs and another product's flows.
//!
//! Arguments after `--` select cells by their row and provider.

use std::path::Path;
use std::process::Command;

use acta::Ledger;
use anyhow::Result;
use benches::latency::{self, Ping};
use benches::peers::Peers;
use benches::storage::{self, Storage};
use benches::{flows, report};

const RUNS: usize = 3;
const FLOW: usize = 10_000;

#[derive(Clone, Copy, PartialEq)]
enum Row {
    Ordinary,
    Children(usize),
    Flow,
    BullMq,
    Start,
    Hop { alternates: bool },
}

const ROWS: [(&str, Row); 8] = [
    ("Drain 100,000 ordinary jobs, jobs/s", Row::Ordinary),
    ("Drain 100,000 children, jobs/s", Row::Children(100_000)),
    ("Drain 25,000 children, jobs/s", Row::Children(25_000)),
    ("Fan-out and fan-in, children/s", Row::Flow),
    ("The same as a BullMQ flow, children/s", Row::BullMq),
    ("Start in an idle worker, ms", Row::Start),
    ("Hop of a chain, ms", Row::Hop { alternates: false }),
    ("Hop to another queue's worker, ms", Row::Hop { alternates: true }),
];

#[tokio::main(worker_threads = 2)]
async fn main() -> Result<()> {
    let filters: Vec<String> = std::env::args().skip(1).filter(|argument| argument != "--bench").collect();
    if let [flag, url] = &filters[..]
        && flag == "--waits"
    {
        return latency::print_waits(&Ledger::open(url).await?).await;
    }
    let peers = Peers::install(Path::new(env!("CARGO_TARGET_TMPDIR")).join("peers"))?;
    let server = storage::postgres();
    let mut values = ROWS.map(|_| [Vec::new(), Vec::new()]);
    // The rows take turns, so that a change in the machine's speed affects all alike.
    for _ in 0..RUNS {
        for (column, provider) in ["PostgreSQL", "SQLite"].into_iter().enumerate() {
            for ((label, row), values) in ROWS.into_iter().zip(&mut values) {
                let is_selected =
                    filters.is_empty() || filters.iter().any(|filter| format!("{provider}: {label}").contains(filter));
                if is_selected && (row, provider) != (Row::BullMq, "SQLite") {
                    let storage = Storage::new((provider != "SQLite").then_some(&server.url("postgres")))?;
                    values[column].push(measure(row, &storage.url(), &peers).await?);
                }
            }
        }
    }
    println!("| Workload | PostgreSQL | SQLite |\n| --- | ---: | ---: |");
    for ((label, _), values) in ROWS.into_iter().zip(values) {
        let cells = values.map(|values| match (!values.is_empty()).then(|| report::median(values)) {
            None => String::new(),
            Some(value) if label.ends_with("ms") => format!("{value:.1}"),
            Some(value) => ((value / 10.0).round() * 10.0).to_string(),
        });
        println!("| {label} | {} |", cells.join(" | "));
    }
    Ok(())
}

async fn measure(row: Row, url: &str, peers: &Peers) -> Result<f64> {
    Ok(match row {
        Row::Ordinary => flows::ordinary(&Ledger::open(url).await?, 100_000).await?,
        Row::Children(count) => flows::fan_out(&Ledger::open(url).await?, count).await?.drain,
        Row::Flow => flows::fan_out(&Ledger::open(url).await?, FLOW).await?.whole,
        Row::BullMq => report::run(peers.node("flows.mjs").args([url, &FLOW.to_string()]))?.0.parse()?,
        Row::Hop { alternates } => flows::hop(url, alternates).await?,
        Row::Start => {
            let (ledger, mut worker) = (Ledger::open(url).await?, Command::new(std::env::current_exe()?));
            let ping = async || Ok(ledger.enqueue(&Ping::now()).await.map(drop)?);
            latency::measure(worker.args(["--waits", url]), ping).await?.median
        }
    })
}
