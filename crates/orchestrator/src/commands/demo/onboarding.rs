//! The demo's long job: it outlives a crash, sleeps, and waits for a signal.

use std::time::Duration;

use acta::ops::ClaimRequest;
use acta::{Context, Job, JobError, Ledger, Worker};
use acta_core::Label;
use anyhow::Result;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

#[derive(Serialize, Deserialize)]
struct Onboarding {
    customer: String,
}

impl Job for Onboarding {
    const NAME: &'static str = "onboard-customer";
    const QUEUE: &'static str = "plain/customers";
    const LEASE: Option<Duration> = Some(Duration::from_secs(20));
}

/// Adds the job, and has it claimed by a worker that is never heard of again.
pub(super) async fn crash(ledger: &Ledger) -> Result<()> {
    ledger.prepare(&Onboarding { customer: "harbour-cafe".into() }).key("harbour-cafe").enqueue().await?;
    ledger.queue(Onboarding::QUEUE)?.claims().claim(&ClaimRequest::new(Label::trusted("accounts-1"))).await?;
    Ok(())
}

pub(super) fn worker(ledger: &Ledger) -> Worker {
    Worker::new(ledger, Onboarding::QUEUE).handle(onboard)
}

async fn onboard(_: Onboarding, context: Context) -> Result<(), JobError> {
    let step = async |name: &str| {
        let work = async || {
            tokio::time::sleep(Duration::from_secs(2)).await;
            Ok(json!({ "done": true }))
        };
        context.step(name, work).await
    };
    step("create-account").await?;
    context.named("cooling-off").sleep(Duration::from_secs(10)).await?;
    step("send-contract").await?;
    context.named("contract").wait_signal::<Value>("signed", None).await?;
    step("activate").await.map(drop)
}
