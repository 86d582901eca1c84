//! Lets a robot get past a backlog whose key it lacks.
//!
//! A postponed job keeps its place in the queue. With fixed delays, the first jobs of a large backlog would be due again
//! before the robot had reached the last. So the delays grow by the time that it spends on nothing else. The jobs then
//! return half as fast as it gives them back, which leaves half of its time for those behind them.

use std::sync::{Mutex, MutexGuard, PoisonError};

use acta_core::Timestamp;

use super::MAX_DELAY_MS;

/// Without a limit, a steady flood of such jobs would be postponed ever further.
const MAX_LENGTH_MS: i64 = 3_600_000;
/// After this many jobs in a row, a worker's other queues get a turn. A few must not cost a queue its precedence.
const BACKLOG: u64 = 20;

/// The time that a robot has spent only giving back jobs, less the time that it has spent otherwise.
#[derive(Default)]
pub(crate) struct Stall(Mutex<State>);

#[derive(Default)]
struct State {
    length_ms: i64,
    measured_at: Option<Timestamp>,
    jobs_in_a_row: u64,
}

impl Stall {
    /// Notes that a job is given back, and returns the milliseconds to add to its delay.
    pub(crate) fn extend(&self, now: Timestamp) -> i64 {
        let mut state = self.lock();
        let passed_ms = state.measured_at.replace(now).map_or(0, |then| now.since_ms(then).max(0));
        // A longer gap is an outage.
        let is_stalled = state.jobs_in_a_row > 0 && passed_ms < MAX_DELAY_MS.cast_signed();
        let change_ms = if is_stalled { passed_ms } else { -passed_ms };
        state.length_ms = (state.length_ms + change_ms).clamp(0, MAX_LENGTH_MS);
        state.jobs_in_a_row += 1;
        state.length_ms
    }

    /// Notes that the robot has found work, or nothing to claim.
    pub(crate) fn interrupt(&self) {
        self.lock().jobs_in_a_row = 0;
    }

    pub(crate) fn has_backlog(&self) -> bool {
        self.lock().jobs_in_a_row >= BACKLOG
    }

    pub(crate) fn is_at_limit(&self) -> bool {
        self.lock().length_ms == MAX_LENGTH_MS
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    use acta_core::{Clock as _, SystemClock};

    use super::*;

    #[test]
    fn other_work_and_outages_shorten_a_stall() {
        let (stall, start) = (Stall::default(), SystemClock.now());
        let extend_at = |seconds: i64| stall.extend(start.plus_ms(seconds * 1000)) / 1000;
        assert_eq!([0, 10, 30].map(extend_at), [0, 10, 30]);
        stall.interrupt();
        assert_eq!([35, 36, 3600].map(extend_at), [25, 26, 0]);
    }
}
