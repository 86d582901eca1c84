//! A worker's store call that settles and claims.

use std::time::Duration;

use acta_core::store::{Claim, ClaimOutcome, Claimant, EmptyClaim, Outcome, SettleAnswer, Settlement, Wave};
use acta_core::worker::{Exchanged, Ticket};
use acta_core::{Error, Label, Name, Result};

use crate::context::QueueHandle;

/// Settles and claims jobs. If `reason_in` is zero, also returns the reason for an empty claim.
pub(crate) async fn exchange(
    queue: &QueueHandle,
    robot: Label,
    names: Vec<Name>,
    settlements: Vec<(Ticket, Outcome)>,
    wanted: usize,
    is_idle: bool,
    reason_in: Duration,
) -> Result<(Exchanged, Option<EmptyClaim>)> {
    let QueueHandle { store, namespace, .. } = queue;
    let settle = |(ticket, outcome): (Ticket, Outcome)| Settlement {
        id: ticket.id,
        claimant: Claimant::fence(ticket.fence),
        outcome,
    };
    let settlements: Vec<Settlement> = settlements.into_iter().map(settle).collect();
    let wave = Wave { namespace: namespace.clone(), settlements };
    if wanted == 0 {
        let settled: Vec<Result<SettleAnswer, Error>> = store.settle(wave).await?;
        return Ok((Exchanged { settled, claimed: Vec::new(), next_in_ms: None }, None));
    }
    let why = reason_in.is_zero();
    let claim = Claim { count: wanted, names: Some(names), why, ..Claim::one(namespace.clone(), robot) };
    // An exchange gives up sooner at a lock or a backlog, so that the results of running jobs do not wait behind it.
    let (settled, answer) = if wave.settlements.is_empty() && is_idle {
        (Vec::new(), store.claim(claim).await?)
    } else {
        store.exchange(wave, claim).await?
    };
    // Use two of the ledger's timestamps, because the local clock may differ.
    let until = |EmptyClaim { at, next_at, .. }: EmptyClaim| {
        next_at.map(|next| u64::try_from(next.since_ms(at)).unwrap_or_default())
    };
    let empty = if let ClaimOutcome::Nothing(empty) = answer.outcome { empty } else { None };
    let (claimed, next_in_ms) = match answer.outcome {
        ClaimOutcome::Claimed(jobs) => (jobs, None),
        ClaimOutcome::Nothing(_) if !why => (Vec::new(), u64::try_from(reason_in.as_millis() + 1).ok()),
        ClaimOutcome::Nothing(why) => (Vec::new(), why.and_then(until)),
        ClaimOutcome::Mismatch { .. } => (Vec::new(), None),
    };
    Ok((Exchanged { settled, claimed, next_in_ms }, empty))
}
