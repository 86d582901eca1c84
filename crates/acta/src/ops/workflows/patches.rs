//! Which jobs still need the code that a patch replaces.

use acta_core::interface::JobQuery;
use acta_core::model::waits::patch_step;
use acta_core::{Error, Result, State, StoreExt as _};
use futures_util::StreamExt as _;
use serde::Serialize;

use crate::ops::{JobView, Jobs};

/// How many jobs are read at once.
const CONCURRENCY: usize = 8;

/// Unfinished jobs by their answer to [`Context::patched`](crate::Context::patched).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct PatchCounts {
    /// Jobs that take the old branch.
    pub old: u64,
    /// Jobs that have run but have no saved answer, and so may take either branch.
    pub undecided: u64,
    /// Jobs that take the new branch, or have never run.
    pub new: u64,
}

impl Jobs {
    /// Counts the unfinished jobs that match `query` by their patch answer. Reads the steps of each job that has run.
    pub async fn count_patch(&self, patch: &str, query: JobQuery) -> Result<PatchCounts> {
        let (step, mut counts) = (patch_step(patch), PatchCounts::default());
        // By id, because a job may change its state during the count.
        let mut has_run = std::collections::BTreeMap::new();
        let queries = match query.filter.status {
            Some(_) => vec![query],
            None => State::ALL
                .into_iter()
                .filter(|state| !state.is_final())
                .map(|state| query.clone().state(state))
                .collect(),
        };
        // List twice, because a job can also move to a state that was already listed.
        for query in queries.iter().chain(&queries) {
            let note = |job: JobView| {
                has_run.extend((!job.state().is_final()).then(|| (job.id().clone(), job.job.standing.fence > 0)));
                Ok(())
            };
            if let Some(unreadable) = self.for_each(query.clone().without_payloads(), note).await?.pop() {
                return Err(unreadable);
            }
        }
        let ids: Vec<_> = has_run.iter().filter(|(_, has_run)| **has_run).map(|(id, _)| id.clone()).collect();
        counts.new = (has_run.len() - ids.len()) as u64;
        let mut jobs = futures_util::stream::iter(ids)
            .map(async |id| self.ledger.store().steps(id).await)
            .buffer_unordered(CONCURRENCY);
        while let Some(steps) = jobs.next().await {
            if steps.as_ref().is_err_and(Error::is_not_found) {
                continue;
            }
            match steps?.iter().find(|(name, _)| *name == step) {
                Some((_, answer)) if answer.as_str() == "false" => counts.old += 1,
                Some(_) => counts.new += 1,
                None => counts.undecided += 1,
            }
        }
        Ok(counts)
    }
}
