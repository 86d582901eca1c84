//! Per-queue back-off after failed deliveries.

use std::collections::BTreeMap;
use std::time::Duration;

use super::pacing::{MAX_FAILING_MS, failing_ms};

/// A queue is skipped for this multiple of the failed attempt's duration, so that an unresponsive queue cannot use up
/// most of the relay's time.
const ATTEMPT_TIME_FACTOR: u32 = 2;

/// Queues that the relay skips temporarily, because delivery to them failed while other queues worked.
///
/// Keyed by the `namespace` text of the outbox rows. Times are durations since an arbitrary origin.
#[derive(Debug, Default)]
pub struct QueueBackoff(BTreeMap<String, Failed>);

#[derive(Clone, Copy, Debug, Default)]
struct Failed {
    times: u32,
    until: Duration,
}

impl QueueBackoff {
    /// Records that a delivery to `queue` failed at `now`, after running for `elapsed`.
    pub fn failed(&mut self, queue: &str, elapsed: Duration, now: Duration) {
        let failed = self.0.entry(queue.to_owned()).or_default();
        let limit = Duration::from_millis(MAX_FAILING_MS);
        let pause =
            Duration::from_millis(failing_ms(failed.times)).max(elapsed.saturating_mul(ATTEMPT_TIME_FACTOR)).min(limit);
        *failed = Failed { times: failed.times.saturating_add(1), until: now.saturating_add(pause) };
    }

    /// Resets the queue's back-off after a successful delivery.
    pub fn record_success(&mut self, queue: &str) {
        self.0.remove(queue);
    }

    /// The queues to skip at `now`.
    pub fn left_out(&self, now: Duration) -> Vec<String> {
        self.0.iter().filter(|(_, failed)| now < failed.until).map(|(queue, _)| queue.clone()).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const fn ms(ms: u64) -> Duration {
        Duration::from_millis(ms)
    }

    #[test]
    fn backoff_grows_until_a_delivery_succeeds() {
        let (mut failing, mut now) = (QueueBackoff::default(), ms(7));
        for pause in [100, 200, 400, 800, 1_600, 3_200, 6_400, 12_800, 15_000, 15_000] {
            failing.failed("a", ms(3), now);
            assert_eq!(failing.left_out(now + ms(pause - 1)), ["a"]);
            now += ms(pause);
            assert!(failing.left_out(now).is_empty(), "after {pause}");
        }
        failing.record_success("a");
        failing.failed("a", ms(3), now);
        assert!(failing.left_out(now + ms(100)).is_empty());
    }

    #[test]
    fn slow_failure_extends_the_backoff() {
        let mut failing = QueueBackoff::default();
        failing.failed("a", ms(7_000), ms(0));
        failing.failed("b", ms(15_000), ms(0));
        failing.failed("c", ms(1), ms(0));
        assert_eq!(failing.left_out(ms(13_999)), ["a", "b"]);
        assert_eq!(failing.left_out(ms(14_000)), ["b"]);
        assert!(failing.left_out(ms(15_000)).is_empty());
    }
}
