//! Checkpoints beyond SQLite's automatic ones: when the write-ahead log is oversized, and on close.

use std::path::PathBuf;
use std::time::{Duration, Instant};

use super::connection::Db;
use crate::internal::health::Health;
use crate::turnstile;

/// Twice the size at which SQLite checkpoints by itself. Only a long reader or a large transaction gets past it.
const MAX_BYTES: u64 = 32 << 20;
/// How often the size is checked.
pub(super) const CHECK_INTERVAL: Duration = Duration::from_secs(1);

pub(super) struct Wal {
    file: PathBuf,
    checked: Instant,
    health: Health,
}

impl Wal {
    pub(super) fn of(db: &Db) -> Self {
        let file = format!("{}-wal", db.raw.path().unwrap_or_default());
        Self { health: Health::new(format!("checkpoint of {file}")), file: file.into(), checked: Instant::now() }
    }

    /// Truncates an oversized log, unless a reader still needs it.
    pub(super) fn shrink(&mut self, db: &Db) {
        if self.checked.elapsed() >= CHECK_INTERVAL {
            self.checked = Instant::now();
            if self.file.metadata().is_ok_and(|file| file.len() > MAX_BYTES) {
                self.checkpoint(db);
            }
        }
    }

    /// Moves the log into the database file as far as readers allow, without waiting for them.
    pub(super) fn checkpoint(&mut self, db: &Db) {
        let done = db
            .raw
            .busy_handler(None)
            .and_then(|()| db.raw.query_row("PRAGMA wal_checkpoint(TRUNCATE)", [], |_| Ok(())));
        self.health.observe(db.raw.busy_handler(Some(turnstile::retry_when_busy)).and(done));
    }
}
