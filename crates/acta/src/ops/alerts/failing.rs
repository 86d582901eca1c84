//! Alerts about jobs that fail.

use std::collections::BTreeMap;

use acta_core::internal::if_supported;
use acta_core::internal::links::MAX_LISTED_DEPENDENTS;
use acta_core::trend::Trend;
use acta_core::{Result, State};

use super::{Alert, AlertKind};
use crate::Ledger;
use crate::internal::text::CountExt;
use crate::ops::QueueSummary;

const MIN_FAILURES: u64 = 5;
const MIN_RETRIES: u64 = 10;
/// A busy queue is judged by this many minutes, so that its alerts start and end promptly.
const SHORT_MINUTES: usize = 15;

/// How a queue's recent attempts ended: those of the last 15 minutes or, if they are fewer than ten, of the last hour.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct RecentAttempts {
    /// The length of the period.
    pub minutes: usize,
    /// Jobs that succeeded.
    pub succeeded: u64,
    /// Jobs that failed for good.
    pub failed: u64,
    /// Attempts that failed and were retried.
    pub retried: u64,
}

impl RecentAttempts {
    /// The longest period.
    pub const MINUTES: usize = 60;

    /// Sums the end of a trend.
    pub fn of(trend: &Trend) -> Self {
        let over = |minutes| {
            let (flow, measures) = trend.total(minutes);
            Self { minutes, succeeded: flow.succeeded, failed: flow.failed, retried: measures.retried }
        };
        Some(over(SHORT_MINUTES)).filter(|short| short.count() >= MIN_RETRIES).unwrap_or_else(|| over(Self::MINUTES))
    }

    fn count(self) -> u64 {
        self.succeeded + self.failed + self.retried
    }
}

pub(super) fn alerts(queues: &[QueueSummary], trends: &[Trend]) -> Vec<Alert> {
    let recent: BTreeMap<_, _> = trends.iter().map(|trend| (&trend.namespace, RecentAttempts::of(trend))).collect();
    queues.iter().flat_map(|queue| of_queue(queue, recent.get(&queue.namespace).copied().unwrap_or_default())).collect()
}

fn of_queue(queue: &QueueSummary, recent: RecentAttempts) -> Vec<Alert> {
    let RecentAttempts { minutes, succeeded, failed, retried } = recent;
    let (open, unfinished) = (queue.open_failures(), queue.count(|state| !state.is_final()));
    let mut alerts = Vec::new();
    let mut raise = |kind, detail| alerts.push(Alert::of_queue(kind, &queue.namespace, detail));
    if failed.min(open) >= MIN_FAILURES && failed * 10 >= failed + succeeded {
        let (failed, finished, open) = (failed.grouped(), (failed + succeeded).of("job"), open.of("failure"));
        raise(
            AlertKind::FailureRate,
            format!("{failed} of {finished} failed in the last {minutes} minutes; {open} are open."),
        );
    }
    if open > 0 {
        raise(AlertKind::OpenFailures, format!("{} to restart, correct or mark as handled.", open.of("failed job")));
    }
    if retried >= MIN_RETRIES && retried * 2 >= recent.count() && unfinished > 0 {
        let (retried, attempts) = (retried.grouped(), recent.count().of("attempt"));
        raise(
            AlertKind::RetryStorm,
            format!("{retried} of {attempts} in the last {minutes} minutes failed and were retried."),
        );
    }
    alerts
}

pub(super) async fn of_dependents(ledger: &Ledger, queues: &[QueueSummary]) -> Result<Vec<Alert>> {
    if queues.iter().all(|queue| queue.count(|state| state == State::Cancelled) == 0) {
        return Ok(Vec::new());
    }
    let all = if_supported(ledger.store().cancelled_dependents().await)?;
    let bound = if all.len() == MAX_LISTED_DEPENDENTS { "At least " } else { "" };
    let alert = |queue: &QueueSummary| {
        let mut ids = all.iter().filter(|(of, _)| *of == queue.namespace).map(|(_, id)| id);
        let first = ids.next()?;
        let count = (1 + ids.count() as u64).of("job");
        let detail = format!(
            "{bound}{count} stayed cancelled when a dependency was restarted. Retry the workflow, or cancel for good."
        );
        Some(Alert {
            job: Some(first.clone()),
            ..Alert::of_queue(AlertKind::CancelledDependents, &queue.namespace, detail)
        })
    };
    Ok(queues.iter().filter_map(alert).collect())
}
