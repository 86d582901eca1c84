//! Fair access to the write lock across processes.
//!
//! Neither SQLite's write lock nor a directory lock queues its waiters, so a busy writer can starve the others. Each
//! writer therefore first takes a turnstile, an OS lock on a separate file, and holds it until it has the write lock. A
//! process that has just committed finds the turnstile taken by the next writer and must wait.
//!
//! The OS releases the turnstile when its process exits. It provides only fairness: if its holder stalls, for example
//! because the process is stopped, other writers bypass it.

use std::cell::Cell;
use std::fs::{File, OpenOptions, TryLockError};
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use acta_core::{Error, Result};

/// Timeout for acquiring the write lock.
pub(crate) const PATIENCE: Duration = Duration::from_secs(30);
/// How long a writer waits for the turnstile before bypassing it.
const TURNSTILE_TIMEOUT: Duration = Duration::from_secs(1);
/// The wait while the turnstile's holder seems stalled. A holder that was only behind slow writers can then go first.
const HEAD_START: Duration = Duration::from_millis(2);
/// Delay between lock attempts.
const PAUSE: Duration = Duration::from_micros(300);

/// The lock that a process holds while it waits for the write lock.
#[derive(Debug)]
pub(crate) struct Turnstile {
    file: File,
    path: PathBuf,
    /// Whether the holder seems to have stalled. The turnstile is then bypassed until it is found free.
    is_stuck: Cell<bool>,
}

impl Turnstile {
    /// The turnstile file, `<ledger>-turn`.
    pub(crate) fn path_of(ledger: &Path) -> PathBuf {
        let mut name = ledger.as_os_str().to_owned();
        name.push("-turn");
        name.into()
    }

    pub(crate) fn of(ledger: &Path) -> Result<Self> {
        let path = Self::path_of(ledger);
        let file = OpenOptions::new()
            .create(true)
            .truncate(false)
            .write(true)
            .open(&path)
            .map_err(|error| Error::Unavailable { place: path.display().to_string(), why: error.to_string() })?;
        Ok(Self { file, path, is_stuck: Cell::new(false) })
    }

    /// Holds the turnstile while `wait` acquires the write lock.
    pub(crate) fn take<T>(&self, wait: impl FnOnce() -> Result<T>) -> Result<T> {
        let file = &self.file;
        let start = Instant::now();
        let timeout = if self.is_stuck.get() { HEAD_START } else { TURNSTILE_TIMEOUT };
        loop {
            match file.try_lock() {
                Ok(()) => break,
                Err(TryLockError::WouldBlock) if start.elapsed() < timeout => std::thread::park_timeout(PAUSE),
                Err(TryLockError::WouldBlock) => {
                    self.is_stuck.set(true);
                    return wait();
                }
                Err(TryLockError::Error(error)) => return Err(self.fault(&error)),
            }
        }
        self.is_stuck.set(false);
        let taken = wait();
        file.unlock().map_err(|error| self.fault(&error))?;
        taken
    }

    /// Whether another process is waiting for the write lock. Call it while holding that lock.
    #[cfg(feature = "sqlite")]
    pub(crate) fn is_awaited(&self) -> bool {
        match self.file.try_lock() {
            Ok(()) => self.file.unlock().is_err(),
            Err(_) => !self.is_stuck.get(),
        }
    }

    fn fault(&self, error: &std::io::Error) -> Error {
        Error::Unavailable { place: self.path.display().to_string(), why: error.to_string() }
    }
}

#[cfg(feature = "sqlite")]
thread_local! {
    /// When this thread's statement first found the database locked.
    static BUSY_SINCE: Cell<Instant> = Cell::new(Instant::now());
    /// How long it may then wait.
    static BUSY_LIMIT: Cell<Duration> = const { Cell::new(PATIENCE) };
}

/// SQLite's busy handler. Returns `true` to retry.
#[cfg(feature = "sqlite")]
pub(crate) fn retry_when_busy(attempts: i32) -> bool {
    if attempts == 0 {
        BUSY_SINCE.set(Instant::now());
    }
    let may_wait = BUSY_SINCE.get().elapsed() < BUSY_LIMIT.get();
    if may_wait {
        std::thread::park_timeout(PAUSE);
    }
    may_wait
}

/// Runs a statement that waits at most `limit` for locks.
#[cfg(feature = "sqlite")]
pub(crate) fn waiting_at_most<T>(limit: Duration, statement: impl FnOnce() -> T) -> T {
    let usual = BUSY_LIMIT.replace(limit);
    let result = statement();
    BUSY_LIMIT.set(usual);
    result
}

#[cfg(all(test, feature = "sqlite"))]
mod tests {
    use super::*;

    #[test]
    fn a_writer_that_bypasses_the_turnstile_still_gives_its_holder_a_head_start() {
        let folder = tempfile::tempdir().unwrap();
        let [holder, writer] = [(); 2].map(|()| Turnstile::of(&folder.path().join("ledger")).unwrap());
        let delay = || {
            let start = Instant::now();
            writer.take(|| Ok(start.elapsed()))
        };
        let (first, second) = holder.take(|| Ok((delay()?, delay()?))).unwrap();
        assert!(first >= TURNSTILE_TIMEOUT && second >= HEAD_START, "{first:?} and {second:?}");
    }

    #[test]
    fn a_wait_ends_by_the_clock_however_few_pauses_it_took() {
        BUSY_SINCE.set(Instant::now().checked_sub(PATIENCE).unwrap());
        assert!(!retry_when_busy(1));
        assert!(retry_when_busy(0), "the next statement starts a new wait");
        assert!(retry_when_busy(i32::MAX));
        assert!(!waiting_at_most(Duration::ZERO, || retry_when_busy(0)));
        assert!(retry_when_busy(0), "the limit was for one statement");
    }
}
