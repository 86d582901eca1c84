//! Which items a drain takes, and whether more are worth waiting for.

use std::time::Duration;

use acta::ops::{ClaimRequest, JobQuery};
use acta_core::interface::{ClaimOutcome, EmptyClaim, EmptyReason};
use acta_core::model::EndReason;
use acta_core::{Job, State};
use acta_store::health::Recurring;
use anyhow::Result;
use tokio::time::sleep;

use super::robots::{POLL, Robots};

/// A drain waits for retries, but not for items whose first attempt is further away than this.
const HORIZON_MS: i64 = 60_000;

impl Robots {
    /// Returns `None` when nothing is left to try. If more jobs are expected, pauses and returns an empty list.
    pub(super) async fn claim(&self, mut claim: ClaimRequest) -> acta::Result<Option<Vec<Job>>> {
        (claim.count, claim.explain) = (self.drain.wave_size.unwrap_or(1).into(), true);
        claim.lease = self.jobdef.definition().lease;
        Ok(match self.ledger.queue_at(&self.drain.queue).claims().claim(&claim).await? {
            ClaimOutcome::Claimed(jobs) => Some(jobs),
            ClaimOutcome::Nothing(Some(empty)) if !self.expects_more(empty).await? => None,
            outcome => {
                let due_ms = if let ClaimOutcome::Nothing(Some(empty)) = outcome {
                    empty.next_at.map(|at| at.since_ms(empty.at))
                } else {
                    None
                };
                sleep(
                    due_ms.filter(|ms| *ms > 0).map_or(POLL, |ms| POLL.min(Duration::from_millis(ms.unsigned_abs()))),
                )
                .await;
                Some(Vec::new())
            }
        })
    }

    /// Fails if the drain would wait for ever, for a job that it has postponed because it lacks the key.
    async fn check_keys(&self) -> acta::Result<()> {
        let query = JobQuery::new().queue(&self.drain.queue).state(State::Scheduled).oldest_first().limit(1);
        let postponed = self.ledger.jobs().list(query).await?.jobs.pop();
        let postponed = postponed.filter(|job| job.job.identity.interruptions().count(EndReason::MissingKey) > 0);
        postponed.map_or(Ok(()), |job| self.ledger.encryption().decrypt(job.payload()).map(drop))
    }

    async fn expects_more(&self, empty: EmptyClaim) -> acta::Result<bool> {
        if empty.why == EmptyReason::Deferred {
            self.check_keys().await?;
        }
        match empty.why {
            EmptyReason::NoSuchQueue => return Err(acta::Error::not_found("queue", &self.drain.queue.to_string())),
            EmptyReason::Empty => return Ok(false),
            EmptyReason::Held if empty.next_at.is_some() => return Ok(true),
            EmptyReason::OtherNames | EmptyReason::Held => {}
            EmptyReason::Deferred if empty.next_at > Some(empty.at.plus_ms(HORIZON_MS)) => {}
            EmptyReason::Leased if empty.next_at.is_none() => {
                static STUCK: Recurring = Recurring::new("a drain is waiting");
                STUCK
                    .warn(&format!("paused jobs or lanes hold the slots of {:#}; see `limits list`", self.drain.queue));
                return Ok(true);
            }
            EmptyReason::QueuePaused | EmptyReason::Leased | EmptyReason::Deferred => return Ok(true),
        }
        // Check the jobs themselves for a retry, a rate-limited job, or a job still running in a paused lane.
        let mut has_more = false;
        for state in [State::Scheduled, State::Ready, State::Claimed, State::Running] {
            self.ledger
                .jobs()
                .for_each(JobQuery::new().queue(&self.drain.queue).state(state).without_payloads(), |found| {
                    let job = &found.job.standing;
                    has_more |= match job.state {
                        State::Scheduled => !job.is_aside() && job.attempts > 0,
                        _ => !job.is_aside() && !job.is_lapsed(empty.at),
                    };
                    Ok(())
                })
                .await?;
        }
        if has_more {
            self.stop.run_until_cancelled(sleep(Duration::from_secs(5))).await;
        }
        Ok(has_more)
    }

    /// Refuses an item that is meant for another program, or that allows more attempts than the processor's jobdef.
    pub(super) fn check(&self, job: &Job) -> Result<()> {
        let (id, processor) = (&job.identity.id, &self.drain.processor);
        if let Some(name) = job.identity.name.as_ref().filter(|name| *name != processor) {
            anyhow::bail!(
                "{id} is for the jobdef {name}, not {processor}; use `worker` for items that name their jobdefs"
            );
        }
        let allowed = if job.standing.retryable { job.standing.max_attempts } else { 1 };
        if let Some(limit) = self.jobdef.stated_attempts().filter(|limit| *limit < allowed) {
            anyhow::bail!(
                "{id} may run {allowed} times, but {processor} allows {limit}; add items with --max-attempts {limit}, or remove maxAttempts and retryable from the jobdef"
            );
        }
        Ok(())
    }
}
