//! Checkpoints of the write-ahead log.
//!
//! SQLite's own checkpoints run concurrently with writers, so under steady load from several processes the log is never
//! fully copied and never restarts. This module copies most of it that way, and the rest while holding the turnstile.

use std::path::PathBuf;
use std::time::{Duration, Instant};

use acta_core::Result;

use super::connection::Db;
use crate::health::Health;
use crate::turnstile::{self, Turnstile};

/// The growth of the log, in 4 KiB pages, that triggers a checkpoint. A checkpoint syncs several times, and a rare one
/// also merges repeated writes to a page.
const PAGES: i64 = 4_000;
/// About twice the size of [`PAGES`]. Only a long reader or a large transaction makes the log exceed it.
const MAX_BYTES: u64 = 32 << 20;
/// How often the size is checked.
pub(super) const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// How long a checkpoint may keep writers waiting for the readers to finish, for each [`PAGES`] of the log.
const WAIT: Duration = Duration::from_millis(100);
const MAX_WAIT: Duration = Duration::from_millis(800);

/// The result of `PRAGMA wal_checkpoint`.
struct Progress {
    is_busy: bool,
    pages: i64,
    copied: i64,
}

pub(super) struct Wal {
    file: PathBuf,
    checked: Instant,
    /// The log's length when readers last kept it from restarting, and how much of it had been copied by then.
    stalled: Option<(i64, i64)>,
    health: Health,
}

fn run(db: &Db, pragma: &str) -> Result<Progress> {
    let read = |row: &rusqlite::Row<'_>| Ok(Progress { is_busy: row.get(0)?, pages: row.get(1)?, copied: row.get(2)? });
    db.raw.prepare_cached(pragma).and_then(|mut pragma| pragma.query_row([], read)).map_err(|error| db.fault(&error))
}

/// Runs a checkpoint that waits at most `wait` for the writer and the readers.
fn run_waiting(db: &Db, pragma: &str, wait: Duration) -> Result<Progress> {
    turnstile::waiting_at_most(wait, || run(db, pragma))
}

/// Moves the whole log into the database file and empties it. Returns false if a reader has prevented that.
pub(super) fn empty(db: &Db, turn: &Turnstile) -> Result<bool> {
    const TRIES: usize = 6;
    for _ in 0..TRIES {
        if !turn.take(|| run_waiting(db, "PRAGMA wal_checkpoint(TRUNCATE)", MAX_WAIT))?.is_busy {
            return Ok(true);
        }
        std::thread::park_timeout(WAIT);
    }
    Ok(false)
}

impl Wal {
    pub(super) fn of(db: &Db) -> Self {
        let file = format!("{}-wal", db.raw.path().unwrap_or_default());
        let health = Health::new(format!("checkpoint of {file}"));
        Self { health, file: file.into(), checked: Instant::now(), stalled: None }
    }

    /// Restarts the log if it is full. Call it after each commit.
    pub(super) fn after_commit(&mut self, db: &Db, turn: &Turnstile) {
        let restarted = self.restart(db, turn);
        // If no checkpoint was due, there is no evidence that the last failure is over.
        if restarted != Ok(false) {
            self.health.observe(restarted);
        }
    }

    /// Runs a checkpoint if one is due, and returns whether it was.
    fn restart(&mut self, db: &Db, turn: &Turnstile) -> Result<bool> {
        let log = run(db, "PRAGMA wal_checkpoint(NOOP)")?;
        self.stalled = self.stalled.filter(|(pages, _)| *pages <= log.pages);
        if log.pages < self.stalled.map_or(0, |(pages, _)| pages) + PAGES || log.copied == log.pages {
            return Ok(false);
        }
        let log = run(db, "PRAGMA wal_checkpoint(PASSIVE)")?;
        if log.is_busy {
            // Another process is running a checkpoint.
            return Ok(false);
        }
        // If nothing more could be copied, the same reader is still there, and waiting for it again would not help.
        let is_stuck = self.stalled.is_some_and(|(_, copied)| copied == log.copied);
        let pragma =
            if self.is_oversized() { "PRAGMA wal_checkpoint(TRUNCATE)" } else { "PRAGMA wal_checkpoint(RESTART)" };
        let wait = WAIT.saturating_mul(u32::try_from(log.pages / PAGES).unwrap_or(u32::MAX)).clamp(WAIT, MAX_WAIT);
        let has_restarted = !is_stuck && !turn.take(|| run_waiting(db, pragma, wait))?.is_busy;
        self.stalled = (!has_restarted).then_some((log.pages, log.copied));
        Ok(true)
    }

    fn is_oversized(&self) -> bool {
        self.file.metadata().is_ok_and(|file| file.len() > MAX_BYTES)
    }

    /// Truncates an oversized log, unless it is in use.
    pub(super) fn shrink(&mut self, db: &Db) {
        if self.checked.elapsed() >= CHECK_INTERVAL {
            self.checked = Instant::now();
            if self.is_oversized() {
                self.checkpoint(db);
            }
        }
    }

    /// Moves the log into the database file as far as readers allow, without waiting for them.
    pub(super) fn checkpoint(&mut self, db: &Db) {
        self.health.observe(run_waiting(db, "PRAGMA wal_checkpoint(TRUNCATE)", Duration::ZERO));
    }
}
