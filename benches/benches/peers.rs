//! `cargo bench -p benches --bench peers`: Acta's figures divided by those of other job queues.
//!
//! The products take turns, so that a change in the machine's speed affects all alike. A full run rewrites its table in
//! `docs/operations/performance.md`. Arguments after `--` select rows by their text.

use std::path::Path;
use std::process::Command;

use anyhow::Result;
use benches::comparison::{self, Measure, ours};
use benches::peers::Peers;
use benches::report::{self, median};
use benches::storage::{self, Storage};

const ROUNDS: usize = 5;

#[derive(Clone, Copy, PartialEq)]
enum Product {
    Acta,
    River,
    Node(&'static str),
}

const PRODUCTS: [Product; 4] =
    [Product::Acta, Product::River, Product::Node("graphile.mjs"), Product::Node("pg-boss.mjs")];

const MEASURES: [(&str, Measure); 5] = [
    ("Drain, 2,000 empty jobs at a time, jobs/s", Measure::Drain { kind: "empty", jobs: 60_000, at_once: 2_000 }),
    (
        "Drain with outputs and keys, 100 at a time, jobs/s",
        Measure::Drain { kind: "keyed", jobs: 30_000, at_once: 100 },
    ),
    ("Enqueue, one caller, jobs/s", Measure::Enqueue),
    ("Median time from enqueue to start, ms", Measure::Start),
    ("99th percentile of that time, ms", Measure::LateStart),
];
/// The rows of `MEASURES` that are repeated with a delayed network.
const DISTANT: [usize; 2] = [1, 3];

const HEADING: &str = "| Measurement | Acta | ÷ River | ÷ graphile-worker | ÷ pg-boss |
| --- | ---: | ---: | ---: | ---: |";

#[tokio::main(worker_threads = 2)]
async fn main() -> Result<()> {
    let arguments: Vec<String> = std::env::args().skip(1).filter(|argument| argument != "--bench").collect();
    if let ["--acta", rest @ ..] = &arguments.iter().map(String::as_str).collect::<Vec<_>>()[..] {
        return ours::main(rest).await;
    }
    let peers = Peers::install(Path::new(env!("CARGO_TARGET_TMPDIR")).join("peers"))?;
    peers.build_river()?;
    let server = storage::postgres();
    let mut lines = vec![HEADING.to_owned()];
    let (_proxy, distant) = storage::delayed(&server.url("postgres"), 2)?;
    for (database, server, measures) in [
        ("PostgreSQL", Some(server.url("postgres")), &MEASURES[..]),
        ("PostgreSQL 2 ms away", Some(distant), &DISTANT.map(|row| MEASURES[row])),
        ("SQLite", None, &MEASURES),
    ] {
        for &(what, measure) in measures {
            let label = format!("{database}: {what}");
            if arguments.is_empty() || arguments.iter().any(|filter| label.contains(filter)) {
                let line = format!("| {label} | {} |", compare(measure, server.as_deref(), &peers).await?);
                println!("{line}");
                lines.push(line);
            }
        }
    }
    if arguments.is_empty() {
        report::write_table("peers", &lines)?;
    }
    Ok(())
}

/// The cells of one row.
async fn compare(measure: Measure, server: Option<&str>, peers: &Peers) -> Result<String> {
    let this_program = std::env::current_exe()?;
    // The Node.js products need PostgreSQL, and take part only with empty jobs.
    let suits_node = server.is_some() && !matches!(measure, Measure::Drain { kind: "keyed", .. });
    let mut figures = PRODUCTS.map(|_| Vec::new());
    for round in 0..ROUNDS {
        // Each round begins with another product.
        for column in (0..PRODUCTS.len()).map(|turn| (round + turn) % PRODUCTS.len()) {
            let program = || match PRODUCTS[column] {
                Product::Acta => {
                    let mut command = Command::new(&this_program);
                    command.arg("--acta");
                    command
                }
                Product::River => peers.river(),
                Product::Node(script) => peers.node(script),
            };
            if suits_node || !matches!(PRODUCTS[column], Product::Node(_)) {
                figures[column].push(measure.take(&program, &Storage::new(server)?).await?);
            }
        }
    }
    let [ours, others @ ..] = &figures;
    let decimals = usize::from(matches!(measure, Measure::Start | Measure::LateStart));
    let ratios = others.iter().map(|theirs| (!theirs.is_empty()).then(|| comparison::ratio(ours, theirs)));
    let ratios: Vec<String> = ratios.map(Option::unwrap_or_default).collect();
    Ok(format!("{:.decimals$} | {}", median(ours.clone()), ratios.join(" | ")))
}
