//! The breaker's part in a settlement: it counts the outcome, and refunds attempts that fail during a suspension.

use super::gate::name_of;
use super::{Rows, Rules};
use crate::interface::Outcome;
use crate::model::{Aside, Attempt, Cost, Event, Facts, FailureKind, JobState, MEMORY_MS};
use crate::value::{Result, Timestamp};

impl<R: Rows> Rules<'_, R> {
    /// Counts the outcome, and returns the event that ends the claim: `event`, or a retry that uses no attempt.
    pub(super) fn trip(
        &mut self,
        (row, job): (u64, &mut JobState),
        outcome: &Outcome,
        event: Event,
        facts: &mut Facts<'_>,
    ) -> Result<Event> {
        let Some(threshold) = self.policy()?.breaker else { return Ok(event) };
        let failure = match outcome {
            Outcome::Failed(failure) if failure.kind == FailureKind::System && event != Event::Withdraw => {
                Some(failure)
            }
            _ if self.gate()?.has_failures() => None,
            _ => return Ok(event),
        };
        let Some((robot, claimed_at)) = job.claimed_by.as_ref().zip(job.claimed_at) else { return Ok(event) };
        let (identity, mut gate, now) = (self.rows.outline(row)?, self.gate()?.clone(), self.now.as_millis());
        let name = name_of(&identity);
        let attempt = Attempt {
            job: &identity.id,
            name,
            robot,
            claimed_at: claimed_at.as_millis(),
            is_retry: job.attempts > 1,
            is_retryable: job.retryable,
        };
        let Some(failure) = failure else {
            if event == Event::Succeed {
                gate.succeed(&attempt, now);
            }
            gate.pass(&attempt, now);
            return self.save_gate(gate).map(|()| event);
        };
        let cost = gate.fail(&attempt, &failure.message, threshold, now);
        if cost == Cost::Attempt {
            return self.save_gate(gate).map(|()| event);
        }
        let due = facts.run_at.unwrap_or(self.now).as_millis();
        if cost == Cost::Turn && due < now + MEMORY_MS {
            gate.aside.push(Aside { job: identity.id.clone(), name: name.into(), due, until: now + MEMORY_MS });
            facts.run_at = Some(Timestamp::from_millis(now + MEMORY_MS));
        }
        job.attempts = job.attempts.saturating_sub(1);
        self.save_gate(gate)?;
        Ok(if facts.run_at.is_some() { Event::RetryLater } else { Event::RetryNow })
    }
}
