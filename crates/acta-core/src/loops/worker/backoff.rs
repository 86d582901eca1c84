//! Back-off for failed store calls. A worker retries indefinitely.

use crate::model::{Backoff, Span};
use crate::value::Random;

/// Tracks consecutive failures and the time of the next retry.
#[derive(Debug)]
pub(super) struct Retry {
    policy: Backoff,
    failures: u32,
    next_ms: u64,
}

impl Retry {
    /// For an unreachable store. The first retries are quick, so that a restart causes little delay.
    pub(super) fn of_outage() -> Self {
        Self::doubling(100, 5_000)
    }

    /// For rejected calls, which keep failing until an operator intervenes.
    pub(super) fn of_refusal() -> Self {
        Self::doubling(5_000, 60_000)
    }

    fn doubling(initial_ms: i64, max_ms: i64) -> Self {
        let policy = Backoff::Doubling { initial: Span::from_millis(initial_ms), max: Span::from_millis(max_ms) };
        Self { policy, failures: 0, next_ms: 0 }
    }

    /// Records a failure and returns the retry delay in milliseconds.
    pub(super) fn failed(&mut self, now_ms: u64, random: &mut dyn Random) -> u64 {
        self.failed_within(u64::MAX, now_ms, random)
    }

    /// Like [`Retry::failed`], with a bound on the delay.
    pub(super) fn failed_within(&mut self, most_ms: u64, now_ms: u64, random: &mut dyn Random) -> u64 {
        self.failures = self.failures.saturating_add(1);
        let delay_ms = self.policy.delay_ms(self.failures, random).unsigned_abs().min(most_ms);
        self.next_ms = now_ms + delay_ms;
        delay_ms
    }

    /// Like [`Retry::failed`], with the delays of an outage.
    pub(super) fn failed_briefly(&mut self, now_ms: u64, random: &mut dyn Random) -> u64 {
        let policy = std::mem::replace(&mut self.policy, Self::of_outage().policy);
        let delay_ms = self.failed(now_ms, random);
        self.policy = policy;
        delay_ms
    }

    /// Records a success and returns whether the previous call failed.
    pub(super) fn succeeded(&mut self) -> bool {
        self.next_ms = 0;
        std::mem::take(&mut self.failures) > 0
    }

    /// Whether the last call failed.
    pub(super) fn is_failing(&self) -> bool {
        self.failures > 0
    }

    /// The earliest time of the next call.
    pub(super) fn next_ms(&self) -> u64 {
        self.next_ms
    }
}
