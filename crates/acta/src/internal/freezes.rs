//! Notices when a task is kept from running, so that a timeout may not be its own doing.

use std::future::{Future, poll_fn};
use std::pin::pin;
use std::time::Duration;

use tokio::time::{Instant, MissedTickBehavior, interval_at};

const TICK: Duration = Duration::from_secs(1);
/// A shorter delay is ordinary load.
const FREEZE: Duration = Duration::from_secs(2);

/// Runs `work`, and also returns whether it stood still meanwhile, because its process was frozen or another task
/// blocked its thread. Time that it spends blocking the thread itself does not count.
pub async fn noticing_freezes<T>(work: impl Future<Output = T>) -> (T, bool) {
    let (mut work, mut polled_at, mut has_frozen) = (pin!(work), Instant::now(), false);
    let mut ticks = interval_at(polled_at + TICK, TICK);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    poll_fn(|context| {
        has_frozen |= polled_at.elapsed() > TICK + FREEZE;
        let polled = work.as_mut().poll(context);
        while polled.is_pending() && ticks.poll_tick(context).is_ready() {}
        polled_at = Instant::now();
        polled.map(|output| (output, has_frozen))
    })
    .await
}

#[cfg(test)]
mod tests {
    use tokio::time::{advance, sleep};

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_long_wait_is_no_freeze_but_a_jump_of_the_clock_is() {
        let wait = || noticing_freezes(sleep(Duration::from_mins(1)));
        assert!(!wait().await.1);
        let (((), has_frozen), ()) = tokio::join!(wait(), advance(Duration::from_secs(4)));
        assert!(has_frozen);
    }
}
