//! Measures how long a job is kept from running, so that a timeout may not be its own doing.

use std::future::{Future, poll_fn};
use std::pin::pin;
use std::sync::{LazyLock, Mutex, PoisonError};
use std::time::Duration;

use acta_core::Span;
use tokio::time::{Instant, sleep};

/// How often the process, and each job's task, notes that it runs.
const PULSE_TICK: Duration = Duration::from_millis(250);
const TASK_TICK: Duration = Duration::from_secs(1);
/// A shorter delay is ordinary load, and is not measured.
const MIN_DELAY: Duration = Duration::from_millis(500);

/// When this process was last seen running, and how long it has stood still in total. A thread of its own keeps this
/// current, because no job can block that thread.
static PULSE: LazyLock<Option<Mutex<(std::time::Instant, Duration)>>> = LazyLock::new(|| {
    #[expect(clippy::disallowed_methods, reason = "the thread has nothing else to do")]
    let beat = || {
        loop {
            std::thread::sleep(PULSE_TICK);
            total_frozen();
        }
    };
    let thread = std::thread::Builder::new().name("acta-pulse".into()).spawn(beat);
    thread.inspect_err(|error| tracing::warn!(%error, "a freeze of this process will go unnoticed")).ok()?;
    Some(Mutex::new((std::time::Instant::now(), Duration::ZERO)))
});

fn total_frozen() -> Duration {
    let Some(pulse) = &*PULSE else { return Duration::ZERO };
    let (seen_at, total) = &mut *pulse.lock().unwrap_or_else(PoisonError::into_inner);
    let now = std::time::Instant::now();
    *total += beyond_load((now - std::mem::replace(seen_at, now)).saturating_sub(PULSE_TICK));
    *total
}

fn beyond_load(delay: Duration) -> Duration {
    if delay < MIN_DELAY { Duration::ZERO } else { delay }
}

/// Tells how long the whole process has stood still, whatever it was doing at that moment.
#[derive(Clone, Copy, Debug)]
pub struct FreezeWatch {
    earlier: Duration,
}

impl FreezeWatch {
    /// Watches from now on.
    pub fn start() -> Self {
        Self { earlier: total_frozen() }
    }

    /// How long the process has stood still since the start.
    pub fn frozen(self) -> Span {
        Span::of(total_frozen().saturating_sub(self.earlier))
    }
}

/// How long some work stood still.
#[derive(Clone, Copy, Debug)]
pub(crate) struct LostTime {
    /// With its whole process.
    pub(crate) frozen: Span,
    /// Because another task blocked its thread.
    pub(crate) blocked: Span,
}

/// Runs `work`, and also returns how long it stood still. Time that it spends blocking the thread itself does not count.
pub(crate) async fn measuring_lost_time<T>(work: impl Future<Output = T>) -> (T, LostTime) {
    let (mut work, mut tick, process) = (pin!(work), pin!(sleep(TASK_TICK)), FreezeWatch::start());
    let (mut polled_at, mut late) = (Instant::now(), Duration::ZERO);
    let output = poll_fn(|context| {
        late += beyond_load(tick.deadline().max(polled_at).elapsed());
        let polled = work.as_mut().poll(context);
        polled_at = Instant::now();
        while polled.is_pending() && tick.as_mut().poll(context).is_ready() {
            tick.as_mut().reset(Instant::now() + TASK_TICK);
        }
        polled
    })
    .await;
    // A freeze makes the task late too.
    let frozen = process.frozen();
    (output, LostTime { frozen, blocked: Span::of(late.saturating_sub(frozen.to_std())) })
}

#[cfg(test)]
mod tests {
    use tokio::time::advance;

    use super::*;

    /// The machine's own stalls count as freezes, and are taken off the blocked time.
    fn total_ms(lost: LostTime) -> i64 {
        lost.frozen.as_millis() + lost.blocked.as_millis()
    }

    #[tokio::test(start_paused = true)]
    async fn a_long_wait_is_no_lost_time_but_jumps_of_the_clock_add_up() {
        let wait = || measuring_lost_time(sleep(Duration::from_mins(1)));
        assert_eq!(wait().await.1.blocked.as_millis(), 0);
        let jumps = async {
            for _ in 0..3 {
                advance(Duration::from_secs(2)).await;
                sleep(Duration::from_millis(1)).await;
            }
        };
        let (((), lost), ()) = tokio::join!(wait(), jumps);
        assert!((3_000..6_000).contains(&total_ms(lost)), "{lost:?}");
    }

    #[cfg(unix)]
    #[tokio::test]
    #[ignore = "slow, and freezes its whole process; runs in ./test full"]
    async fn a_freeze_counts_while_the_work_has_the_thread() {
        let script = "kill -STOP $PPID; sleep 4; kill -CONT $PPID";
        let freeze = async { std::process::Command::new("sh").args(["-c", script]).status().unwrap() };
        assert!(measuring_lost_time(freeze).await.1.frozen.as_millis() > 3_000);
    }
}
