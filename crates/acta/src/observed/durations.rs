//! The histograms of how long jobs wait and run.

use std::collections::HashMap;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use acta_core::interface::{Outcome, Wave};
use acta_core::{Job, JobId, Namespace, Timestamp};

use super::labels;

/// The most claims to track. Those that are lost, or settled by another process, would otherwise pile up.
const MAX_CLAIMS: usize = 100_000;

/// The fence and the start of each claim that this process has made and not yet settled.
#[derive(Default)]
pub(super) struct Durations(Mutex<HashMap<JobId, (u64, Instant)>>);

impl Durations {
    fn claims(&self) -> MutexGuard<'_, HashMap<JobId, (u64, Instant)>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn begin(&self, queue: &Namespace, jobs: &[Job]) {
        let waits = metrics::histogram!("acta_job_wait_seconds", &labels(queue));
        let (mut claims, now) = (self.claims(), Instant::now());
        if claims.len() >= MAX_CLAIMS {
            claims.clear();
        }
        for Job { identity, standing: job, .. } in jobs {
            claims.insert(identity.id.clone(), (job.fence, now));
            if let (1, Some(claimed_at)) = (job.fence, job.claimed_at) {
                let due = identity.created_at.max(job.run_at.unwrap_or(Timestamp::MIN));
                waits.record(Duration::from_millis(claimed_at.since_ms(due).try_into().unwrap_or(0)));
            }
        }
    }

    pub(super) fn end(&self, wave: &Wave) {
        let (mut claims, mut runs, now) = (self.claims(), None, Instant::now());
        for settlement in &wave.settlements {
            if let Some((fence, start)) = claims.remove(&settlement.id)
                && settlement.claimant.fence.is_none_or(|own| own == fence)
                && *settlement.outcome.without_reason() != Outcome::Release
            {
                runs.get_or_insert_with(|| metrics::histogram!("acta_job_run_seconds", &labels(&wave.namespace)))
                    .record(now - start);
            }
        }
    }
}
