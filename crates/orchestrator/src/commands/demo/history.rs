//! Runs the past hour on a manual clock, so that the charts and lists are full from the start.

use std::sync::Arc;

use acta::ops::ClaimRequest;
use acta::{Job, Ledger, Outcome};
use acta_core::interface::{ClaimOutcome, Claimant, Settlement};
use acta_core::{Json, Label, ManualClock, Name};
use anyhow::Result;

use super::jobs::{APPROVAL_CENTS, APPROVAL_SIGNAL, Invoice, Receipt, Shipment, scatter};
use super::onboarding;
use crate::settings::Settings;

const MINUTE_MS: i64 = 60_000;
const CLAIMS_PER_MINUTE: i64 = 6;

/// Returns the first number that no invoice or order has.
pub(super) async fn write(settings: &Settings) -> Result<u64> {
    let clock = Arc::new(ManualClock::new(settings.now().plus_ms(-60 * MINUTE_MS)));
    let ledger = Ledger::by_clock(settings.address().open(clock.clone()).await?, clock.clone());
    let mut next = 1_000;
    for minutes_ago in (1..=60_u64).rev() {
        // A slow wave with some noise, around the rate of the live workload.
        let numbers = next..next + 11 + (minutes_ago % 26).abs_diff(13) + scatter(minutes_ago, 6);
        next = numbers.end;
        let mut invoices: Vec<_> = numbers.clone().map(Invoice::new).collect();
        if minutes_ago == 20 {
            hold_up_a_lane(&mut invoices);
            ledger.enqueue_many(&(1..=40).map(|number| Receipt { number }).collect::<Vec<_>>()).await?;
        }
        ledger.enqueue_many(&invoices).await?;
        ledger.enqueue_many(&numbers.map(|order| Shipment { order }).collect::<Vec<_>>()).await?;
        // The accounting system was slow for a while, half an hour ago.
        let run_ms =
            (2_500 + scatter(minutes_ago, 1_500) + 700 * 8_u64.saturating_sub(minutes_ago.abs_diff(32))).cast_signed();
        if minutes_ago == 1 {
            onboarding::crash(&ledger).await?;
        }
        run_batch::<Shipment>(&ledger, &clock, ("warehouse", run_ms / 3), |_, _| Outcome::Succeeded(None)).await?;
        for _ in 1..CLAIMS_PER_MINUTE {
            run_batch(&ledger, &clock, ("billing-1", run_ms), invoice_outcome).await?;
        }
    }
    Ok(next)
}

/// Puts an invoice that needs approval at the head of a lane, with three behind it.
fn hold_up_a_lane(invoices: &mut [Invoice]) {
    invoices[0].cents = APPROVAL_CENTS;
    for invoice in &mut invoices[..4] {
        invoice.customer = "shipyard".into();
    }
}

fn invoice_outcome(invoice: &Invoice, fence: u64) -> Outcome {
    match invoice.failure(fence) {
        _ if invoice.cents >= APPROVAL_CENTS => {
            Outcome::Wait { until: None, signal: Some(Name::trusted(APPROVAL_SIGNAL)) }
        }
        Some(failure) => Outcome::Failed(failure),
        None => Outcome::Succeeded(Some(Json::trusted(invoice.output().to_string()))),
    }
}

/// Claims all eligible jobs of a queue, and settles them after a run time that varies over the hour.
async fn run_batch<J: Job>(
    ledger: &Ledger,
    clock: &ManualClock,
    (worker, run_ms): (&str, i64),
    outcome: fn(&J, u64) -> Outcome,
) -> Result<()> {
    let (claims, mut claim) = (ledger.queue(J::QUEUE)?.claims(), ClaimRequest::new(Label::trusted(worker)));
    claim.count = 100;
    let claimed = claims.claim(&claim).await?;
    clock.advance_ms(run_ms);
    let mut settlements = Vec::new();
    for job in if let ClaimOutcome::Claimed(jobs) = claimed { jobs } else { Vec::new() } {
        let fence = job.standing.fence;
        let outcome = outcome(&serde_json::from_str(job.identity.payload.as_str())?, fence);
        settlements.push(Settlement { id: job.identity.id, claimant: Claimant::fence(fence), outcome });
    }
    if !settlements.is_empty() {
        claims.settle(settlements).await?.into_iter().try_for_each(|result| result.map(drop))?;
    }
    clock.advance_ms(MINUTE_MS / CLAIMS_PER_MINUTE - run_ms);
    Ok(())
}
