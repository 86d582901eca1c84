//! Supervises a job's process until its group has exited.

use std::process::ExitStatus;
use std::time::Duration;

use acta_core::Span;
use anyhow::Result;
use tokio::time::Instant;

use super::orders::{Order, Orders, Stop};
use super::outcome::AttemptResult;
use super::process::{Line, Next, Process};

/// How long a process group has between TERM and KILL.
const GRACE: Duration = Duration::from_secs(5);
/// How long to wait for a killed group to exit.
const KILL_TIMEOUT: Duration = Duration::from_secs(1);
/// An upper bound on stopping a group and collecting its output. The ledger waits longer for the report of a timeout.
pub(crate) const STOPPING: Duration = Duration::from_secs(8);

/// How a process ended.
#[derive(Debug)]
pub(super) struct Watched {
    /// The exit status or timeout.
    pub(super) ending: AttemptResult,
    /// Why it was stopped, if it was.
    pub(super) stop: Option<Stop>,
    /// The last line that it wrote to its standard error.
    pub(super) last_words: Option<String>,
}

/// When a process is stopped for a timeout.
#[derive(Clone, Copy)]
pub(super) struct Deadline {
    pub(super) at: Instant,
    timeout: Span,
}

impl Deadline {
    pub(super) fn after(timeout: Span) -> Self {
        Self { at: Instant::now() + timeout.to_std(), timeout }
    }
}

/// The supervisor of one process.
pub(super) struct Watch<'a, 'o> {
    /// Receives each line of output.
    pub(super) output: &'a mut (dyn FnMut(&Line) + Send),
    pub(super) orders: &'a mut Orders<'o>,
    pub(super) deadline: Option<Deadline>,
}

impl Watch<'_, '_> {
    /// Reads output until the process exits. A stop request or timeout terminates the whole group; output is still read
    /// and the claim is kept during the grace period.
    pub(super) async fn until_the_end(mut self, process: &mut Process) -> Result<Watched> {
        let mut stop: Option<Stop> = None;
        let mut kill_at: Option<Instant> = None;
        let mut last_words = None;
        let status = loop {
            let order = tokio::select! {
                // Poll output last, so that constant output cannot starve a stop request.
                biased;
                order = self.orders.next() => order,
                timeout = expiry(self.deadline), if stop.is_none() => Order::Stop(Stop::TimedOut(timeout)),
                () = at(kill_at) => {
                    kill_at = None;
                    process.kill();
                    continue;
                }
                next = process.next() => match next? {
                    Next::Wrote(line) => {
                        self.keep(&line, &mut last_words);
                        continue;
                    }
                    Next::Ended(status) => break status,
                },
            };
            // A process that has already exited keeps its own result.
            if stop.is_none()
                && let Some(status) = process.has_ended()?
            {
                break status;
            }
            let reason = match order {
                Order::Stop(Stop::Interrupted) if stop.is_some() => {
                    process.kill();
                    continue;
                }
                Order::Kill(reason) => {
                    process.kill();
                    reason
                }
                Order::Stop(reason) => reason,
            };
            if stop.is_none() {
                process.terminate();
                kill_at = Some(Instant::now() + GRACE);
            }
            // Keep the first reason, unless the claim was lost.
            stop = match stop.take() {
                Some(first) if !matches!(reason, Stop::Lost) => Some(first),
                Some(_) | None => Some(reason),
            };
        };
        if stop.is_some() {
            // The leader has exited. The rest of the group gets the remaining grace period.
            let end = kill_at.unwrap_or_else(Instant::now);
            while let Some(line) = process.line_of_group(end).await {
                self.keep(&line, &mut last_words);
            }
        }
        if stop.is_some() || !status.success() {
            clear(process).await;
        }
        if stop.is_none() {
            stop = self.shutdown_behind(status).await;
        }
        for line in process.last_lines().await {
            self.keep(&line, &mut last_words);
        }
        let ending = match &stop {
            Some(Stop::TimedOut(limit)) => AttemptResult::TimedOut(limit.to_string()),
            _ => AttemptResult::Exited(status),
        };
        Ok(Watched { ending, stop, last_words })
    }

    /// The reason to stop, if the process has ended by a signal that was meant for its robot too.
    async fn shutdown_behind(&mut self, status: ExitStatus) -> Option<Stop> {
        tokio::select! {
            biased;
            is_shared = crate::platform::shares_interrupt(status) => is_shared.then_some(Stop::ShutDown),
            Order::Stop(stop) | Order::Kill(stop) = self.orders.next() => Some(stop),
        }
    }

    fn keep(&mut self, line: &Line, last_words: &mut Option<String>) {
        (self.output)(line);
        if line.is_error && !line.text.trim().is_empty() {
            *last_words = Some(line.text.clone());
        }
    }
}

/// Sleeps until the deadline, or forever if there is none.
async fn at(instant: Option<Instant>) {
    match instant {
        Some(instant) => tokio::time::sleep_until(instant).await,
        None => std::future::pending().await,
    }
}

/// Waits for the timeout and returns its duration.
async fn expiry(deadline: Option<Deadline>) -> Span {
    let Some(Deadline { at, timeout }) = deadline else { return std::future::pending().await };
    tokio::time::sleep_until(at).await;
    timeout
}

/// Kills what is left of a failed attempt, so that it cannot overlap the retry or the lane's next job.
pub(super) async fn clear(process: &mut Process) {
    process.kill();
    process.group_is_gone(KILL_TIMEOUT).await;
}
