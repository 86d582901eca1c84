//! `cargo bench -p benches --bench encryption`: the drain rate with encryption, divided by the rate without it.
//!
//! An argument after `--` selects a provider.

use std::time::Instant;

use acta::{Encryption, Job, JobError, Ledger, State, Worker};
use anyhow::{Result, ensure};
use benches::report::median;
use benches::storage::{self, Storage};
use serde::{Deserialize, Serialize};

const PAIRS: usize = 9;
const JOBS: u32 = 20_000;

#[derive(Serialize, Deserialize)]
struct Letter {
    number: u32,
    text: String,
}

impl Job for Letter {
    const NAME: &'static str = "letter";
    const QUEUE: &'static str = "letters";
}

/// Jobs per second. Each has a payload of 1 KB and a number as its output.
async fn drain(ledger: Ledger) -> Result<f64> {
    let letters: Vec<_> = (0..JOBS).map(|number| Letter { number, text: "x".repeat(1_000) }).collect();
    for some in letters.chunks(1_000) {
        ledger.enqueue_many(some).await?;
    }
    let worker = Worker::new(&ledger, Letter::QUEUE).handle(async |letter: Letter, _| Ok::<_, JobError>(letter.number));
    let start = Instant::now();
    worker.concurrency(100).until_idle().run(std::future::pending()).await?;
    let rate = f64::from(JOBS) / start.elapsed().as_secs_f64();
    let summary = ledger.queue(Letter::QUEUE)?.summary(acta::ops::SummaryOptions::counts()).await?;
    ensure!(summary.count(|state| state == State::Succeeded) == u64::from(JOBS), "not every job has succeeded");
    Ok(rate)
}

#[tokio::main(worker_threads = 2)]
async fn main() -> Result<()> {
    let only = std::env::args().skip(1).find(|argument| argument != "--bench");
    let (server, encryption) = (storage::postgres(), Encryption::new(&format!("{}=", "A".repeat(43)))?);
    for (provider, url) in [("PostgreSQL", Some(server.url("postgres"))), ("SQLite", None)] {
        if only.as_ref().is_some_and(|only| only != provider) {
            continue;
        }
        let (mut plain, mut ratios) = (Vec::new(), Vec::new());
        for pair in 0..PAIRS {
            let mut rates = [0.0; 2];
            for side in [pair % 2, 1 - pair % 2] {
                let storage = Storage::new(url.as_deref())?;
                let ledger = Ledger::open(&storage.url()).await?;
                rates[side] = drain(if side == 1 { ledger.middleware(encryption.clone()) } else { ledger }).await?;
            }
            plain.push(rates[0]);
            ratios.push(rates[1] / rates[0]);
        }
        ratios.sort_by(f64::total_cmp);
        let (low, middle, high) = (ratios[0], ratios[PAIRS / 2], ratios[PAIRS - 1]);
        println!("{provider}: {middle:.2} ({low:.2} to {high:.2}) of {:.0} jobs/s", median(plain));
    }
    Ok(())
}
