//! Invariant checks for any ledger.

use acta_core::admin::checks;
use acta_core::interface::{Finding, Found, JobFilter, QueueFilter};
use acta_core::{Error, Store};

/// Audits the whole ledger and describes each violation.
pub async fn violations(store: &dyn Store) -> Result<Vec<String>, Error> {
    let overview = store.queues(QueueFilter::default()).await?;
    let mut findings: Vec<Finding> = store.examine().await?;
    let mut whole = checks::UniquenessCheck::default();
    for (queue, tallies) in &overview.queues {
        let contents = acta_core::interface::parts::contents(store, queue.namespace.clone()).await?;
        findings.extend(checks::contradictions(&contents, tallies));
        findings.extend(whole.add(&contents));
    }
    let messages = findings.into_iter().map(|Finding { place, what, .. }| format!("{place}: {what}"));
    Ok(overview.unreadable.iter().map(ToString::to_string).chain(messages).collect())
}

/// Every job of the ledger.
pub async fn all_jobs(store: &dyn Store) -> Result<Vec<Found>, Error> {
    let mut jobs = Vec::new();
    let mut after_row = None;
    loop {
        let page = store.search(JobFilter { after_row, limit: 1_000, ..JobFilter::default() }.into()).await?;
        jobs.extend(page.jobs);
        match page.next {
            Some(next) => after_row = Some(next),
            None => return Ok(jobs),
        }
    }
}
