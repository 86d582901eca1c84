//! Paces pruning: short writes with pauses between them, unless jobs finish faster than that can remove them.

use std::time::Duration;

use acta_core::interface::QueueFilter;
use acta_core::model::MAX_PER_CALL;
use acta_core::{Namespace, Result, Store};
use tokio::time::{Instant, sleep};

/// The bounds of the batch size, which adapts to how long a call takes.
const MIN_BATCH: usize = 125;
const MAX_BATCH: usize = 1_000;
const QUICK: Duration = Duration::from_millis(50);
const SLOW: Duration = Duration::from_millis(200);
/// How many full batches are pruned between two counts of the finished jobs.
const CALLS_PER_CHECK: u32 = 8;
/// At most, a batch is as large as the largest wave that a worker can settle.
const MAX_URGENCY: usize = MAX_PER_CALL / MIN_BATCH;

/// Prunes one queue until it has caught up.
pub(crate) struct Pruner {
    pub(crate) queue: Namespace,
    batch: usize,
    /// The multiplier of `batch`. It grows while the number of finished jobs grows, and stays until pruning has caught
    /// up. Above 1 there are no pauses.
    urgency: usize,
    calls: u32,
    finished: Option<u64>,
}

impl Pruner {
    pub(crate) fn new(queue: Namespace) -> Self {
        Self { queue, batch: 2 * MIN_BATCH, urgency: 1, calls: 0, finished: None }
    }

    /// Prunes a batch, and returns whether more may be due.
    pub(crate) async fn step(&mut self, store: &dyn Store) -> Result<bool> {
        let (start, limit) = (Instant::now(), self.limit());
        let (jobs, keys) = store.prune(self.queue.clone(), limit).await?;
        if jobs.max(keys) < limit {
            return Ok(false);
        }
        sleep(self.pause_after(start.elapsed())).await;
        // Check only after a full batch of jobs: many keys can expire at once while finished jobs accumulate normally.
        if jobs >= limit && self.calls.is_multiple_of(CALLS_PER_CHECK) {
            let filter = QueueFilter { namespace: Some(self.queue.clone()), activity: None };
            let counts = store.queues(filter).await?.queues.into_iter().flat_map(|(_, counts)| counts);
            self.observe(counts.filter(|(tally, _)| tally.0.is_final()).map(|(_, count)| count).sum());
        }
        Ok(true)
    }

    fn limit(&self) -> usize {
        (self.batch * self.urgency).min(MAX_PER_CALL)
    }

    /// Counts a full batch that took this long, and returns the pause before the next.
    fn pause_after(&mut self, took: Duration) -> Duration {
        self.calls += 1;
        if self.urgency > 1 {
            return Duration::ZERO;
        }
        if took < QUICK {
            self.batch = (self.batch * 2).min(MAX_BATCH);
        } else if took > SLOW {
            self.batch = (self.batch / 2).max(MIN_BATCH);
        }
        took
    }

    /// Records the current number of finished jobs, and raises the urgency if it has grown.
    fn observe(&mut self, finished: u64) {
        let is_losing = self.finished.replace(finished).is_some_and(|before| finished > before);
        if is_losing {
            self.urgency = (self.urgency * 2).min(MAX_URGENCY);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The largest batch and the number of pauses until a backlog is gone, if `per_call` jobs finish during each call.
    fn catch_up(mut backlog: usize, per_call: usize, took: Duration) -> (usize, usize) {
        let (mut pruner, mut largest, mut pauses) = (Pruner::new("q".parse().unwrap()), 0, 0);
        while backlog >= pruner.limit() {
            assert!(backlog < 10_000_000, "pruning falls behind");
            largest = largest.max(pruner.limit());
            backlog = backlog - pruner.limit() + per_call;
            pauses += usize::from(!pruner.pause_after(took).is_zero());
            if pruner.calls.is_multiple_of(CALLS_PER_CHECK) {
                pruner.observe(backlog as u64);
            }
            assert!(pruner.calls < 100_000, "the backlog of {backlog} never goes");
        }
        (largest, pauses)
    }

    #[test]
    fn an_old_backlog_goes_in_short_writes_with_pauses() {
        assert_eq!(catch_up(100_750, 0, QUICK / 2), (MAX_BATCH, 102));
        assert_eq!(catch_up(1_000, 0, SLOW * 2), (2 * MIN_BATCH, 7));
    }

    #[test]
    fn pruning_outpaces_any_wave() {
        for (per_call, took) in [(1_500, QUICK / 2), (9_000, QUICK / 2), (9_000, SLOW * 2)] {
            assert!(catch_up(10_000, per_call, took).0 > per_call);
        }
    }
}
