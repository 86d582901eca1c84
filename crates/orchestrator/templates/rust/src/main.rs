//! Adds jobs or runs them, on the ledger that `orchestrator` uses in this folder.

mod jobs;

use std::error::Error;

use acta::Ledger;

use crate::jobs::{AddTax, worker};

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    tracing_subscriber::fmt::init();
    // Opening would create a second, empty ledger in any other folder.
    if !std::fs::exists(".orchestrator")? {
        return Err("there is no ledger here; run the README's commands in the project's folder".into());
    }
    let ledger = Ledger::open("sqlite:.orchestrator/acta.db").await?;

    match std::env::args().nth(1).as_deref() {
        Some("enqueue") => enqueue(&ledger).await?,
        Some("work") => worker(&ledger).run(acta::shutdown_signal()).await?,
        Some("work-until-idle") => worker(&ledger).until_idle().run(acta::shutdown_signal()).await?,
        _ => return Err("expected enqueue, work or work-until-idle".into()),
    }
    // A return would wait for the blocking threads of handlers whose jobs have been given back.
    drop(ledger);
    std::process::exit(0)
}

/// Adds two jobs, as your application would.
async fn enqueue(ledger: &Ledger) -> acta::Result<()> {
    for (number, country) in [("INV-1", "DE"), ("INV-2", "FR")] {
        let job = AddTax { country: country.into(), cents: 10_000 };
        // With a deduplication key, running this again adds nothing.
        let added = ledger.prepare(&job).key(number).dedup_key(number).enqueue().await?;
        println!("{number} {}", if added.created { "added" } else { "already exists" });
    }
    Ok(())
}
