//! The time that schedules follow.

use std::time::{Duration, Instant};

use acta_core::{Result, Timestamp};
use tokio::sync::Mutex;

use crate::Ledger;

const MAX_AGE: Duration = Duration::from_secs(1);

/// The database's clock where machines share a ledger, so that one with a wrong clock cannot move a schedule.
#[derive(Debug, Default)]
pub(super) struct LedgerClock(Mutex<Option<(Option<Timestamp>, Instant)>>);

impl LedgerClock {
    pub(super) async fn now(&self, ledger: &Ledger) -> Result<Timestamp> {
        let mut last = self.0.lock().await;
        let (time, read_at) = match last.filter(|(_, read_at)| read_at.elapsed() < MAX_AGE) {
            Some(reading) => reading,
            None => *last.insert((ledger.store().database_time().await?, Instant::now())),
        };
        let elapsed_ms = i64::try_from(read_at.elapsed().as_millis()).unwrap_or_default();
        Ok(time.map_or_else(|| ledger.clock().now(), |time| time.plus_ms(elapsed_ms)))
    }
}
