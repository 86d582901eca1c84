//! The alert about encrypted jobs that no worker can read.
//!
//! The ledger knows nothing of the workers' keys. But one that lacks a key postpones the job by a short random delay, and
//! saves no step, which a handler's own sleep or fixed snooze does not resemble.

use acta_core::history::{Entry, EventKind};
use acta_core::store::JobQuery;
use acta_core::{Namespace, Result, State};

use super::{Alert, AlertKind, optional};
use crate::Ledger;
use crate::encryption::MAX_DELAY_MS;
use crate::ops::QueueSummary;

/// How often in a row a job must have been postponed. It takes about a minute, which lets a rotation pass.
const REPEATS: usize = 7;
/// How many of the oldest scheduled jobs are read, and as many of the newest.
const SAMPLE: usize = 10;
/// Allows for a slow settle, and for clocks that differ.
const SLACK_MS: i64 = 2_000;

pub(super) async fn alerts(ledger: &Ledger, queues: &[QueueSummary]) -> Result<Vec<Alert>> {
    let mut alerts = Vec::new();
    for queue in queues.iter().filter(|queue| queue.has_claims() && queue.count(|state| state == State::Scheduled) > 0)
    {
        alerts.extend(optional(of_queue(ledger, &queue.namespace).await)?.flatten());
    }
    Ok(alerts)
}

async fn of_queue(ledger: &Ledger, queue: &Namespace) -> Result<Option<Alert>> {
    let (jobs, newest) = (ledger.jobs(), JobQuery::new().queue(queue).state(State::Scheduled).without_payloads());
    for query in [newest.clone().oldest_first(), newest] {
        let sample = jobs.list(query.limit(SAMPLE)).await?.jobs;
        if let Some(job) = sample.iter().max_by_key(|job| job.job.standing.fence)
            && job.job.standing.fence >= REPEATS as u64
            && has_random_delays(&jobs.history(job.id()).await?)
            && let Some(key) = jobs.suspected_key(job.id()).await?
        {
            let detail = format!("Its workers keep postponing an encrypted job, and may lack the key {key}.");
            return Ok(Some(Alert {
                job: Some(job.id().clone()),
                ..Alert::of_queue(AlertKind::MissingKey, queue, detail)
            }));
        }
    }
    Ok(None)
}

fn has_random_delays(history: &[Entry]) -> bool {
    let snoozes = history.iter().rev().take_while(|entry| entry.event == EventKind::Snoozed);
    let delays: Vec<_> = snoozes.map(|entry| entry.run_at.map_or(0, |due| due.since_ms(entry.at))).collect();
    let Some(latest) = delays.get(..REPEATS) else { return false };
    let are_uneven = latest.iter().any(|delay| (delay - latest[0]).abs() > SLACK_MS);
    let are_short = latest.iter().all(|delay| *delay <= MAX_DELAY_MS.cast_signed() + SLACK_MS);
    // A large backlog lengthens the delays, but not the first one of its oldest job.
    are_uneven && (are_short || delays.last().is_some_and(|first| *first <= SLACK_MS))
}
