//! Notices when a job is kept from running, so that a timeout may not be its own doing.

use std::future::{Future, poll_fn};
use std::pin::pin;
use std::sync::{LazyLock, Mutex, PoisonError};
use std::time::Duration;

use tokio::time::{Instant, MissedTickBehavior, interval_at};

const TICK: Duration = Duration::from_secs(1);
/// A shorter gap between two ticks is ordinary load.
const FREEZE: Duration = Duration::from_secs(3);

/// When this process was last seen running, and how often it has stood still. A thread of its own keeps this current,
/// because no job can block that thread.
static PULSE: LazyLock<Option<Mutex<(std::time::Instant, u64)>>> = LazyLock::new(|| {
    #[expect(clippy::disallowed_methods, reason = "the thread has nothing else to do")]
    let beat = || {
        loop {
            std::thread::sleep(TICK);
            count_freezes();
        }
    };
    let thread = std::thread::Builder::new().name("acta-pulse".into()).spawn(beat);
    thread.inspect_err(|error| tracing::warn!(%error, "a freeze of this process will go unnoticed")).ok()?;
    Some(Mutex::new((std::time::Instant::now(), 0)))
});

fn count_freezes() -> u64 {
    let Some(pulse) = &*PULSE else { return 0 };
    let (seen_at, freezes) = &mut *pulse.lock().unwrap_or_else(PoisonError::into_inner);
    let now = std::time::Instant::now();
    *freezes += u64::from(now - std::mem::replace(seen_at, now) > FREEZE);
    *freezes
}

/// Tells whether the whole process has stood still, whatever it was doing at that moment.
#[derive(Clone, Copy, Debug)]
pub struct FreezeWatch {
    earlier_freezes: u64,
}

impl FreezeWatch {
    /// Watches from now on.
    pub fn start() -> Self {
        Self { earlier_freezes: count_freezes() }
    }

    /// Whether the process has stood still since the start.
    pub fn has_frozen(self) -> bool {
        count_freezes() > self.earlier_freezes
    }
}

/// Runs `work`, and also returns whether it stood still meanwhile, because its process was frozen or another task
/// blocked its thread. Time that it spends blocking the thread itself does not count.
pub(crate) async fn noticing_freezes<T>(work: impl Future<Output = T>) -> (T, bool) {
    let (mut work, process) = (pin!(work), FreezeWatch::start());
    let (mut polled_at, mut was_blocked) = (Instant::now(), false);
    let mut ticks = interval_at(polled_at + TICK, TICK);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    poll_fn(|context| {
        was_blocked |= polled_at.elapsed() > FREEZE;
        let polled = work.as_mut().poll(context);
        while polled.is_pending() && ticks.poll_tick(context).is_ready() {}
        polled_at = Instant::now();
        polled.map(|output| (output, was_blocked || process.has_frozen()))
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

    #[cfg(unix)]
    #[tokio::test]
    #[ignore = "slow, and freezes its whole process; runs in ./test full"]
    async fn a_freeze_counts_while_the_work_has_the_thread() {
        let script = "kill -STOP $PPID; sleep 4; kill -CONT $PPID";
        let freeze = async { std::process::Command::new("sh").args(["-c", script]).status().unwrap() };
        assert!(noticing_freezes(freeze).await.1);
    }
}
