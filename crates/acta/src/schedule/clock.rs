//! The time that schedules follow.

use acta_core::{Clock, Error, Result, SystemClock, Timestamp};
use tokio::sync::Mutex;

use super::status::SKEW_MS;
use crate::Ledger;

/// How long one clock reading is reused for all schedules.
const MAX_AGE_MS: i64 = 1_000;

/// The database's clock if machines share a ledger, so that a machine with a wrong clock cannot shift a schedule.
///
/// It holds the last reading and the local time at which it was taken. A monotonic clock would stop during a suspend.
#[derive(Debug, Default)]
pub(super) struct LedgerClock(Mutex<Option<(Timestamp, Timestamp)>>);

impl LedgerClock {
    pub(super) async fn now(&self, ledger: &Ledger) -> Result<Timestamp> {
        Ok(self.follow(&SystemClock, ledger.store().database_time()).await?.unwrap_or_else(|| ledger.clock().now()))
    }

    async fn follow(
        &self,
        local: &dyn Clock,
        read: impl Future<Output = Result<Option<Timestamp>>>,
    ) -> Result<Option<Timestamp>> {
        let mut last = self.0.lock().await;
        let asked_at = local.now();
        if let Some((time, read_at)) = *last
            && let age_ms @ 0..MAX_AGE_MS = asked_at.since_ms(read_at)
        {
            return Ok(Some(time.plus_ms(age_ms)));
        }
        let Some(time) = read.await? else { return Ok(None) };
        let read_at = local.now();
        // If the process was frozen meanwhile, the reading is stale and would look like a clock that was set back.
        if read_at.since_ms(asked_at) >= SKEW_MS - MAX_AGE_MS {
            return Err(Error::Unavailable {
                place: "the ledger".into(),
                why: "its clock took too long to read".into(),
            });
        }
        *last = Some((time, read_at));
        Ok(Some(time))
    }
}

#[cfg(test)]
mod tests {
    use acta_core::ManualClock;

    use super::*;

    #[tokio::test]
    async fn a_reading_from_before_a_freeze_is_not_used() {
        let (clock, local) = (LedgerClock::default(), ManualClock::new(Timestamp::from_millis(0)));
        let now = async |answer, delay_ms| {
            let read = async {
                local.advance_ms(delay_ms);
                Ok(Some(Timestamp::from_millis(answer)))
            };
            clock.follow(&local, read).await.ok().flatten().map(Timestamp::as_millis)
        };
        assert_eq!(now(100_000, 6_000).await, None);
        assert_eq!(now(106_000, 1).await, Some(106_000));
        local.advance_ms(500);
        assert_eq!(now(0, 0).await, Some(106_500));
        local.advance_ms(86_400_000);
        assert_eq!(now(107_000, 0).await, Some(107_000));
    }
}
