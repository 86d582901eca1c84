//! Poll intervals and retry delays of the relay.

use std::time::Duration;

use super::MAX_REFUSALS;
use crate::model::{Backoff, Span};
use crate::value::Random;

/// Default delay after an empty poll, unless the relay is woken earlier.
pub const IDLE: Duration = Duration::from_millis(50);
/// After a poll that made no progress, the delay is a multiple of the poll's duration, because rereading many stuck
/// rows is expensive. The delay is bounded, because the poll may have been slow for another reason.
const UNMOVED_MS: u64 = 50;
const MAX_UNMOVED_MS: u64 = 2_000;
const POLL_TIME_FACTOR: u64 = 9;
/// Poll interval while another relay holds the lease.
const STANDBY_MS: u64 = 250;
/// Initial delay after a ledger or source failure. Doubles up to the maximum.
const FAILING_MS: u64 = 100;
pub(super) const MAX_FAILING_MS: u64 = 15_000;
/// Retry back-off for a rejected row.
const REJECTION_BACKOFF: Backoff =
    Backoff::Doubling { initial: Span::of(Duration::from_secs(1)), max: Span::of(Duration::from_mins(1)) };

/// The action to take for a rejected row.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RejectionAction {
    /// Retry after this many milliseconds.
    Later(i64),
    /// Quarantine the row.
    Quarantine,
}

/// Decides whether to retry or quarantine a row that has just been rejected.
pub fn after_refusal(refusals_before: u32, random: &mut dyn Random) -> RejectionAction {
    let refusals = refusals_before.saturating_add(1);
    if refusals >= MAX_REFUSALS {
        RejectionAction::Quarantine
    } else {
        RejectionAction::Later(REJECTION_BACKOFF.delay_ms(refusals, random))
    }
}

/// The outcome of a poll.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PollOutcome {
    /// No row is deliverable now.
    Nothing,
    /// Rows were found, so the relay polls again immediately.
    Something,
    /// Rows were found, but all were locked or must be retried. Contains the poll's duration in milliseconds.
    Unmoved(u64),
    /// Another relay holds the lease.
    Another,
}

/// Computes the delay before the next poll.
#[derive(Clone, Copy, Debug)]
pub struct Pace {
    failures: u32,
    idle_ms: u64,
}

impl Default for Pace {
    fn default() -> Self {
        Self::of(IDLE)
    }
}

impl Pace {
    /// Uses `idle` as the delay after an empty poll.
    pub fn of(idle: Duration) -> Self {
        Self { failures: 0, idle_ms: u64::try_from(idle.as_millis()).unwrap_or(u64::MAX) }
    }

    /// Records a successful poll and returns the delay in milliseconds.
    pub fn record_success(&mut self, found: PollOutcome) -> u64 {
        self.failures = 0;
        match found {
            PollOutcome::Nothing => self.idle_ms,
            PollOutcome::Unmoved(poll_ms) => poll_ms.saturating_mul(POLL_TIME_FACTOR).clamp(UNMOVED_MS, MAX_UNMOVED_MS),
            PollOutcome::Something => 0,
            PollOutcome::Another => STANDBY_MS,
        }
    }

    /// Records a source or ledger failure and returns the delay in milliseconds.
    pub fn failed(&mut self) -> u64 {
        let pause = failing_ms(self.failures);
        self.failures = self.failures.saturating_add(1);
        pause
    }

    /// Whether the latest poll failed.
    pub fn is_failing(&self) -> bool {
        self.failures > 0
    }
}

/// The back-off in milliseconds after a failure that follows `failures_before` others.
pub(super) fn failing_ms(failures_before: u32) -> u64 {
    FAILING_MS.saturating_mul(1 << failures_before.min(16)).min(MAX_FAILING_MS)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::value::Seeded;

    #[test]
    fn fifth_rejection_quarantines_the_row() {
        let mut random = Seeded::new(1);
        let delays: Vec<RejectionAction> = (0..5).map(|before| after_refusal(before, &mut random)).collect();
        assert_eq!(delays[4], RejectionAction::Quarantine);
        for (delay, wanted) in delays.iter().zip([1_000, 2_000, 4_000, 8_000]) {
            let RejectionAction::Later(delay) = delay else { panic!("{delays:?}") };
            assert!((wanted * 9 / 10..=wanted * 11 / 10).contains(delay), "{delay} instead of {wanted}");
        }
    }

    #[test]
    fn polling_backs_off_during_an_outage() {
        let mut pace = Pace::default();
        assert_eq!((pace.record_success(PollOutcome::Nothing), pace.record_success(PollOutcome::Something)), (50, 0));
        let pauses: Vec<u64> = (0..10).map(|_| pace.failed()).collect();
        assert_eq!(pauses, [100, 200, 400, 800, 1_600, 3_200, 6_400, 12_800, 15_000, 15_000]);
        assert!(pace.is_failing());
        assert_eq!(
            (pace.record_success(PollOutcome::Unmoved(5)), pace.record_success(PollOutcome::Another)),
            (50, 250)
        );
        assert!(!pace.is_failing());
        assert_eq!(
            (pace.record_success(PollOutcome::Unmoved(100)), pace.record_success(PollOutcome::Unmoved(60_000))),
            (900, 2_000)
        );
    }
}
