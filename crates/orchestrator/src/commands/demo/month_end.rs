//! The demo's month end: an imported sheet, and a workflow whose jobs attach files.

use std::fmt::Write as _;
use std::time::Duration;

use acta::{Context, Job, JobError, Ledger, Worker};
use acta_import::Importer;
use acta_import::file::{self, Intent, Options};
use anyhow::Result;
use serde::{Deserialize, Serialize};
use serde_json::json;

use super::jobs::{CUSTOMERS, customer, scatter};

/// A row of the sheet.
#[derive(Serialize, Deserialize)]
struct Expense {
    amount: f64,
}

impl Job for Expense {
    const NAME: &'static str = "book-expense";
    const QUEUE: &'static str = "transactions/expenses";
}

/// Has a statement written for each customer.
#[derive(Serialize, Deserialize)]
struct Closing;

impl Job for Closing {
    const NAME: &'static str = "close-month";
    const QUEUE: &'static str = "jobs/statements";
}

#[derive(Serialize, Deserialize)]
struct Statement {
    customer: String,
}

impl Job for Statement {
    const NAME: &'static str = "write-statement";
    const QUEUE: &'static str = Closing::QUEUE;
}

pub(super) async fn start(ledger: &Ledger) -> Result<()> {
    let mut sheet = String::from("key,supplier,amount\n");
    for number in 1..=300 {
        let sign = if number % 40 == 2 { "-" } else { "" };
        writeln!(sheet, "EXP-{number},{},{sign}{}.50", customer(number), scatter(number, 400))?;
    }
    let queue = Importer::new(&ledger.acting_as("accounts", None)?, &Expense::QUEUE.parse()?);
    let schema = json!({ "required": ["amount"], "properties": { "amount": { "type": "number" } } });
    let settings = [("schema".into(), schema), ("jobName".into(), Expense::NAME.into())].into_iter().collect();
    queue.configure(|config| config.patch(&settings)).await?;
    let options = Options { schema: queue.schema().await?, ..Options::default() };
    let mut imported = file::read(&mut sheet.as_bytes(), &options, queue.namespace().family(), ledger.clock().now())?;
    imported.file_name = Some("expenses.csv".into());
    queue.add(imported.request(&queue, &Intent::default()).await??).await?;
    ledger.prepare(&Closing).key("month-end").enqueue().await?;
    Ok(())
}

pub(super) fn worker(ledger: &Ledger) -> Worker {
    Worker::new(ledger, Closing::QUEUE).queue(Expense::QUEUE).handle(book).handle(close).handle(write)
}

async fn book(expense: Expense, _: Context) -> Result<(), JobError> {
    tokio::time::sleep(Duration::from_secs(3)).await;
    if expense.amount < 0.0 { Err(JobError::business("negative-amount", "the amount is negative")) } else { Ok(()) }
}

async fn close(_: Closing, context: Context) -> Result<(), JobError> {
    context.spawn("statements", &CUSTOMERS.map(|customer| Statement { customer: customer.into() })).await?;
    context.named("written").wait_for_children().await.map(drop)
}

async fn write(Statement { customer }: Statement, context: Context) -> Result<(), JobError> {
    tokio::time::sleep(Duration::from_millis(300 + scatter(context.job().row, 1_200))).await;
    let text = format!("Statement for the {customer}\n\nAll invoices are paid.\n");
    context.attach("statement.txt", text.as_bytes()).await?;
    Ok(())
}
