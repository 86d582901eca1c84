//! The demo's jobs and their handlers. A job's number determines its outcome.

use std::time::Duration;

use acta::{Backoff, Context, Failure, FailureKind, Job, JobError, Ledger};
use acta_core::{Random, Seeded};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

/// Bounds the ledger of a demo that is left running.
const RETENTION: Option<Duration> = Some(Duration::from_hours(3));
pub(super) const CUSTOMERS: [&str; 6] = ["bakery", "bookshop", "brewery", "florist", "garage", "pharmacy"];
/// An invoice of this amount waits for [`APPROVAL_SIGNAL`].
pub(super) const APPROVAL_CENTS: u64 = 2_500_000;
pub(super) const APPROVAL_SIGNAL: &str = "approved";

#[derive(Serialize, Deserialize)]
pub(super) struct Invoice {
    pub(super) number: u64,
    pub(super) customer: String,
    pub(super) cents: u64,
}

impl Job for Invoice {
    const NAME: &'static str = "post-invoice";
    const QUEUE: &'static str = "transactions/invoices";
    const MAX_ATTEMPTS: Option<u32> = Some(3);
    const BACKOFF: Option<Backoff> = Some(Backoff::doubling(Duration::from_secs(5), Duration::from_secs(20)));
    const LEASE: Option<Duration> = Some(Duration::from_secs(30));
    const RETENTION: Option<Duration> = RETENTION;

    fn lane(&self) -> Option<String> {
        Some(self.customer.clone())
    }

    fn key(&self) -> Option<String> {
        Some(format!("INV-{}", self.number))
    }
}

impl Invoice {
    pub(super) fn new(number: u64) -> Self {
        Self { number, customer: customer(number).into(), cents: 1_500 + scatter(number, 240_007) }
    }

    /// The failure of the claim with this fence, if any. Fences survive a restart, so a restarted invoice succeeds.
    pub(super) fn failure(&self, fence: u64) -> Option<Failure> {
        let (kind, code, message) = match (scatter(self.number, 199), fence) {
            (0..=2, 1) => (FailureKind::Business, "missing-po", "the invoice has no purchase order"),
            (3, 1) => (FailureKind::Business, "invalid-vat-id", "the VAT number is not registered"),
            (4..=5, 1..=3) | (6..=14, 1) => (FailureKind::System, "timeout", "the accounting system did not answer"),
            _ => return None,
        };
        Some(Failure { code: Some(code.into()), ..Failure::new(kind, message) })
    }

    pub(super) fn output(&self) -> Value {
        json!({ "journalEntry": format!("J-{}", self.number) })
    }

    pub(super) async fn post(self, context: Context, ledger: Ledger) -> Result<Value, JobError> {
        context.started().await?;
        work(&context, &ledger, "checking the line items").await?;
        let tax = self.cents / 5;
        context.step("calculate-tax", async move || Ok(json!({ "cents": tax }))).await?;
        if self.cents >= APPROVAL_CENTS {
            context.named("approval").wait_signal::<Value>(APPROVAL_SIGNAL, None).await?;
        }
        work(&context, &ledger, "matching the purchase order").await?;
        work(&context, &ledger, "posting to the accounting system").await?;
        let Some(Failure { kind, code, message, .. }) = self.failure(context.fence()) else { return Ok(self.output()) };
        Err(match kind {
            FailureKind::Business => JobError::business(code.unwrap_or_default(), message),
            FailureKind::System => JobError::system(message).with_code(code.unwrap_or_default()),
        })
    }
}

/// Arrives through the shop's outbox.
#[derive(Serialize, Deserialize)]
pub(super) struct Shipment {
    pub(super) order: u64,
}

impl Job for Shipment {
    const NAME: &'static str = "ship-order";
    const QUEUE: &'static str = "shipping";
    const RETENTION: Option<Duration> = RETENTION;
}

/// Comes from a schedule.
#[derive(Serialize, Deserialize)]
pub(super) struct Report {
    pub(super) period: String,
}

impl Job for Report {
    const NAME: &'static str = "sales-report";
    const QUEUE: &'static str = "queues/reports";
    const RETENTION: Option<Duration> = RETENTION;
}

/// Has no worker, so that the visitor can start a drain.
#[derive(Serialize, Deserialize)]
pub(super) struct Receipt {
    pub(super) number: u64,
}

impl Job for Receipt {
    const NAME: &'static str = "check-receipt";
    const QUEUE: &'static str = "transactions/receipts";

    fn key(&self) -> Option<String> {
        Some(format!("RCP-{}", self.number))
    }
}

/// Reports an activity as progress and in the log, then sleeps briefly to simulate work.
pub(super) async fn work(context: &Context, ledger: &Ledger, activity: &str) -> Result<(), JobError> {
    context.progress(activity).await?;
    ledger.jobs().append_log(context.id(), format!("{} {activity}\n", context.now())).await?;
    tokio::select! {
        () = tokio::time::sleep(Duration::from_millis(1_500 + scatter(context.job().row, 1_500))) => Ok(()),
        _ = context.cancelled() => Err(JobError::system("stopped on request")),
    }
}

pub(super) fn customer(number: u64) -> &'static str {
    CUSTOMERS[usize::try_from(scatter(number, CUSTOMERS.len() as u64)).unwrap_or_default()]
}

/// A value below `bound` that looks random and is the same in every run.
pub(super) fn scatter(number: u64, bound: u64) -> u64 {
    Seeded::new(number).next_u64() % bound
}
