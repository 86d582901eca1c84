//! Timeouts. A claim fixes the attempt's deadline. The ledger times out the attempt, unless its worker does.

use std::sync::LazyLock;

use super::{Rows, Rules};
use crate::interface::{Failure, Outcome};
use crate::model::{FailureKind, Identity, JobState, TIMEOUT_CODE};
use crate::value::{Result, Timestamp};

/// The outcome of an attempt that has passed its deadline. The worker and the ledger write the same outcome, so the
/// second write counts as a repeat.
pub fn timed_out() -> Outcome {
    Outcome::Failed(timeout_failure())
}

pub(super) fn timeout_failure() -> Failure {
    let failure = Failure::new(FailureKind::System, "the attempt did not finish within its timeout");
    Failure { code: Some(TIMEOUT_CODE.into()), ..failure }
}

pub(super) static TIMED_OUT_MARK: LazyLock<i64> = LazyLock::new(|| timed_out().mark());

impl<R: Rows> Rules<'_, R> {
    /// The deadline of an attempt that starts now, by the timeout of the job, its definition or its queue.
    pub(super) fn deadline_of(&mut self, job: &Identity) -> Result<Option<Timestamp>> {
        let mut timeout = job.attributes.timeout;
        if let (None, Some(name)) = (timeout, &job.name) {
            timeout = self.rows.definition(name)?.and_then(|definition| definition.timeout);
        }
        Ok(timeout.or(self.policy()?.timeout).map(|timeout| self.now.plus_ms(timeout.as_millis())))
    }

    /// Fails the attempt. Deadlines are as spread out as their claims were, so the back-off needs no jitter.
    pub(super) fn time_out(&mut self, row: u64, job: &mut JobState) -> Result<()> {
        let attempts = self.attempts_since_step(row, job)?;
        let delay_ms = self.rows.outline(row)?.backoff.unwrap_or_default().base_delay_ms(attempts);
        self.end_claim(row, job, &timed_out(), *TIMED_OUT_MARK, Some(delay_ms)).map(drop)
    }
}
