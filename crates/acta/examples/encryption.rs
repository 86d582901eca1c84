//! A worker whose payloads, steps, signals and outputs reach the ledger only encrypted.
//!
//! Run it with the ledger's address as its argument, and the keys in `ACTA_ENCRYPTION_KEYS`.

use acta::{Context, Encryption, Job, JobError, Ledger, Worker};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

#[derive(Serialize, Deserialize)]
struct Approve {
    tenant: String,
    account: String,
}

impl Job for Approve {
    const NAME: &'static str = "approve";
    const QUEUE: &'static str = "plain/approvals";
}

/// Any kind of worker that has the key can run this child.
#[derive(Serialize, Deserialize)]
struct Pay {
    tenant: String,
    account: String,
}

impl Job for Pay {
    const NAME: &'static str = "pay";
    const QUEUE: &'static str = "jobs/payments";
}

async fn approve(Approve { tenant, account }: Approve, context: Context) -> Result<Value, JobError> {
    let account = context.step("normalise", async move || Ok(account.replace(' ', ""))).await?;
    let approval: Option<Value> = context.named("approval").wait_signal("approved", None).await?;
    context.spawn("payment", &[Pay { tenant, account }]).await?;
    let payment = context.named("children").wait_for_children().await?.results().next().await?;
    Ok(json!({ "approval": approval, "payment": payment.and_then(|payment| payment.output) }))
}

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    tracing_subscriber::fmt().with_max_level(tracing::Level::INFO).init();
    let address = std::env::args().nth(1).ok_or("pass the ledger's address, such as sqlite:acta.db")?;
    let encryption = Encryption::new(&std::env::var("ACTA_ENCRYPTION_KEYS")?)?.readable("/tenant")?;
    let ledger = Ledger::open(&address).await?.middleware(encryption);
    Ok(Worker::new(&ledger, Approve::QUEUE).handle(approve).run(acta::shutdown_signal()).await?)
}
