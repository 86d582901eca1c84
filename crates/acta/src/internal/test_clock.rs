//! The clock of a throw-away ledger, which tests move forward.

use std::sync::atomic::{AtomicI64, Ordering};

use acta_core::{Clock, Result, SystemClock, Timestamp};

use crate::{Ledger, Scheduler};

/// The system's time plus the milliseconds that have been skipped.
#[derive(Debug, Default)]
pub struct TestClock(AtomicI64);

impl Clock for TestClock {
    fn now(&self) -> Timestamp {
        SystemClock.now().plus_ms(self.0.load(Ordering::SeqCst))
    }
}

impl TestClock {
    /// Moves the clock forward to `time`. The clock never moves back.
    pub fn move_to(&self, time: Timestamp) {
        self.0.fetch_max(time.since_ms(SystemClock.now()), Ordering::SeqCst);
    }
}

/// Does what a server's background loops would have done by now, and returns the next tick of a stored schedule. It
/// prunes nothing, because a test looks at its jobs after it has skipped their retention.
pub async fn catch_up(ledger: &Ledger) -> Result<Option<Timestamp>> {
    Scheduler::new(ledger).with_stored().tick().await?;
    for queue in ledger.store().due_queues(None).await? {
        ledger.store().recover(queue?, acta_core::interface::Contact::unbroken()).await?;
    }
    ledger.follow_links().await?;
    ledger.deliver_failures(None, std::time::Duration::from_secs(1)).await?;
    let stored = ledger.schedules().await?.into_iter().filter(|status| status.stored_by.is_some() && !status.paused);
    Ok(stored.filter_map(|status| status.next_at).min())
}
