//! The jobs and their worker.

use std::time::Duration;

use acta::{Context, Job, JobError, Ledger, Worker};
use serde::{Deserialize, Serialize};

const TAX_PERCENT: &[(&str, u64)] = &[("DE", 19), ("NL", 21)];

#[derive(Serialize, Deserialize)]
pub struct AddTax {
    pub country: String,
    pub cents: u64,
}

impl Job for AddTax {
    const NAME: &'static str = "add-tax";
    const QUEUE: &'static str = "plain/invoices";
    const MAX_ATTEMPTS: Option<u32> = Some(5);
    const TIMEOUT: Option<Duration> = Some(Duration::from_mins(1));
    // If its worker's machine is lost, the job runs again after this time.
    const LEASE: Option<Duration> = Some(Duration::from_secs(20));
}

/// Returns an invoice's total in cents.
async fn add_tax(job: AddTax, context: Context) -> Result<u64, JobError> {
    let Some((_, percent)) = TAX_PERCENT.iter().find(|(country, _)| *country == job.country) else {
        // A business error fails the job at once. Any other error is retried.
        let message = format!("no tax rate for {}", job.country);
        return Err(JobError::business("unknown-country", message));
    };
    let total = job.cents + job.cents * percent / 100;
    println!("{}: the total is {total} cents", context.id());
    Ok(total)
}

pub fn worker(ledger: &Ledger) -> Worker {
    // With this grace, the worker stops within 30 seconds of SIGTERM.
    let grace = Duration::from_secs(20);
    Worker::new(ledger, AddTax::QUEUE).grace(grace).handle(add_tax)
}

#[cfg(test)]
mod tests {
    use acta::Item;
    use acta::testing::TestLedger;

    use super::{AddTax, worker};

    /// Runs one job on a ledger in memory.
    async fn run(country: &str, cents: u64) -> acta::Result<Item> {
        let test = TestLedger::new();
        let job = AddTax { country: country.into(), cents };
        let added = test.ledger().enqueue(&job).await?;
        test.finish(&[&worker(test.ledger())], &added.id).await
    }

    #[tokio::test]
    async fn tax_is_added() -> acta::Result<()> {
        let job = run("DE", 10_000).await?;
        assert_eq!(job.output.unwrap().as_str(), "11900");
        Ok(())
    }

    #[tokio::test]
    async fn an_unknown_country_fails() -> acta::Result<()> {
        let job = run("XX", 10_000).await?;
        assert_eq!(job.exception.unwrap().message, "no tax rate for XX");
        Ok(())
    }
}
