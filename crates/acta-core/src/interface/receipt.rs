//! Receipts: records of what a claim with an idempotency key has taken. See [`ClaimOptions::receipt`](super::ClaimOptions::receipt).

use crate::interface::{Claim, ClaimAnswer, ClaimOutcome, EmptyClaim, EmptyReason, Record, RecordKind, Wave};
use crate::value::{Error, JobId, Result, Timestamp};

/// The record kind of receipts.
pub const KIND: &str = RecordKind::Receipt.name();

/// The value of a record: each job with its fence, in claim order.
pub type Receipt = Vec<(JobId, u64)>;

/// The result of a claim that already has a receipt.
pub const REPEATED: ClaimAnswer = ClaimAnswer { outcome: ClaimOutcome::Nothing(None), trace: None };

/// The outcome of an empty claim that has no receipt, and whose reason is not known. It spares the caller a read.
pub const NOT_REPEATED: ClaimOutcome =
    ClaimOutcome::Nothing(Some(EmptyClaim { why: EmptyReason::Empty, at: Timestamp::MIN, next_at: None }));

/// The receipt of a claim that took jobs. It lasts as long as their leases.
pub fn of(key: &str, answer: &ClaimAnswer) -> Result<Option<Record>> {
    let ClaimOutcome::Claimed(jobs) = &answer.outcome else { return Ok(None) };
    let receipt: Receipt = jobs.iter().map(|job| (job.identity.id.clone(), job.standing.fence)).collect();
    let record = Record::new(KIND, key, &receipt)?;
    Ok(jobs.iter().filter_map(|job| job.standing.lease_expires_at).max().map(|end| record.expiring(end)))
}

/// Refuses a wave and a claim for different queues.
pub fn check_same_queue(wave: &Wave, claim: &Claim) -> Result<()> {
    if wave.namespace == claim.namespace {
        return Ok(());
    }
    Err(Error::invalid("namespace", &wave.namespace.to_string(), "is not the namespace of the claim"))
}
