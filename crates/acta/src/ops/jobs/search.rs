//! Searches that check jobs one by one, within a budget. They need no index, so they add nothing to a write.

use std::time::Duration;

use acta_core::interface::{JobQuery, Scan, Sifted, page_bytes};
use acta_core::{Result, Timestamp};
use serde::Serialize;
use tokio::time::Instant;

use crate::ops::{BATCH, JobPage, Jobs};

const MAX_JOBS: u64 = 100_000;
const MAX_BYTES: usize = 64 << 20;
const MAX_TIME: Duration = Duration::from_millis(500);

/// How far a search got.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct ScanProgress {
    /// How many jobs it checked for this page.
    pub jobs: u64,
    /// When the last of them was created.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub reached: Option<Timestamp>,
    /// Whether it ran out of budget before the page was full.
    pub is_cut_short: bool,
}

impl Jobs {
    /// The first page of jobs that match both `query` and `scan`.
    pub(crate) async fn scan(&self, mut query: JobQuery, scan: &Scan) -> Result<JobPage> {
        let (start, wanted) = (Instant::now(), query.page_size());
        query = query.limit(wanted);
        let mut found = JobPage { jobs: Vec::new(), next: None, unreadable: Vec::new(), scanned: None };
        let (mut progress, mut read_bytes, mut kept_bytes) = (ScanProgress::default(), 0, 0);
        'pages: loop {
            let Sifted { page, positions, checked, reached, .. } =
                self.ledger.store().sift(query.clone(), scan.sieve()).await?;
            (found.next, found.unreadable) = (page.next, page.unreadable);
            for (candidate, position) in page.jobs.into_iter().zip(positions) {
                let (job, bytes) = (&candidate.job, page_bytes(&candidate.job));
                read_bytes += bytes;
                if scan.matches(&self.ledger.encryption().searchable(job)) {
                    let (row, created_at) = (job.row, job.identity.created_at);
                    found.jobs.push(candidate.into());
                    kept_bytes += bytes;
                    if found.jobs.len() == wanted || kept_bytes >= acta_core::model::MAX_BYTES_PER_CALL {
                        (found.next, progress.jobs, progress.reached) =
                            (Some(row), progress.jobs + position, Some(created_at));
                        break 'pages;
                    }
                }
            }
            (progress.jobs, progress.reached) = (progress.jobs + checked, reached.or(progress.reached));
            let is_spent = progress.jobs >= MAX_JOBS || read_bytes >= MAX_BYTES || start.elapsed() >= MAX_TIME;
            if found.next.is_none() || is_spent {
                progress.is_cut_short = found.next.is_some();
                break;
            }
            // Grow the pages gradually, so that a search which finds its jobs early reads few others.
            let step = (4 * checked).max(BATCH as u64).min(MAX_JOBS - progress.jobs);
            query = query.after(found.next).limit(step.try_into().unwrap_or(BATCH));
        }
        Ok(JobPage { scanned: Some(progress), ..found })
    }
}
