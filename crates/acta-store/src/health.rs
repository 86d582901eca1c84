//! Logging for failures that repeat.

use std::fmt::Display;
use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant};

/// How often a failure that continues is logged again.
const REMINDER: Duration = Duration::from_secs(30);

/// Logs a loop's first failure, a reminder every 30 seconds while it lasts, and its recovery.
#[derive(Debug)]
pub struct Health {
    task: String,
    /// When the failure began, and when it was last logged.
    failing: Option<(Instant, Instant)>,
}

impl Health {
    /// Creates a tracker for a loop. `task` is the loop's name in the log.
    pub fn new(task: impl Into<String>) -> Self {
        Self { task: task.into(), failing: None }
    }

    /// Records a failed iteration.
    pub fn failed(&mut self, error: &dyn Display) {
        let now = Instant::now();
        // Log the error as a string field, so that the subscriber escapes control characters.
        let error = error.to_string();
        match &mut self.failing {
            None => {
                tracing::warn!(error, "{} failed; retrying", self.task);
                self.failing = Some((now, now));
            }
            Some((since, logged)) if now - *logged >= REMINDER => {
                tracing::warn!(error, "{} has made no progress for {} s", self.task, since.elapsed().as_secs());
                *logged = now;
            }
            Some(_) => {}
        }
    }

    /// Records a successful iteration.
    pub fn succeeded(&mut self) {
        if let Some((since, _)) = self.failing.take() {
            tracing::info!("{} recovered after {} s", self.task, since.elapsed().as_secs());
        }
    }

    /// Records the result of an iteration and returns its value.
    pub fn observe<T>(&mut self, result: Result<T, impl Display>) -> Option<T> {
        match &result {
            Ok(_) => self.succeeded(),
            Err(error) => self.failed(error),
        }
        result.ok()
    }
}

/// A warning that any number of requests can cause. It is logged at once, then at most every 30 seconds with a count.
#[derive(Debug)]
pub struct Recurring {
    message: &'static str,
    /// When it was last logged, and how often it has occurred since.
    state: Mutex<(Option<Instant>, u64)>,
}

impl Recurring {
    /// A warning with this text.
    pub const fn new(message: &'static str) -> Self {
        Self { message, state: Mutex::new((None, 0)) }
    }

    /// Records an occurrence.
    pub fn warn(&self, error: &dyn Display) {
        let (logged, times) = &mut *self.state.lock().unwrap_or_else(PoisonError::into_inner);
        *times += 1;
        if logged.is_none_or(|at| at.elapsed() >= REMINDER) {
            tracing::warn!(error = error.to_string(), times = *times, "{}", self.message);
            (*logged, *times) = (Some(Instant::now()), 0);
        }
    }
}
