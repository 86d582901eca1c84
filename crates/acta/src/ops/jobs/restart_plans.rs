//! What a restart would do with saved steps, before it is applied.

use std::collections::{HashMap, HashSet};

use acta_core::interface::Restart;
use acta_core::rules::journal::{Cut, has_history};
use acta_core::{Error, JobId, Json, Result, StoreExt as _};
use indexmap::IndexMap;

use crate::internal::text::CountExt;
use crate::ops::Jobs;

/// How many jobs' steps are in memory at a time.
pub(crate) const JOURNALS_AT_ONCE: usize = 100;
/// How many steps a summary names.
const LISTED: usize = 10;

/// What a restart does with a job's saved steps.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct RestartPlan {
    /// Whether any of them stay.
    pub keeps_steps: bool,
    /// The steps and spawns whose work is done again.
    pub repeats: Vec<String>,
}

impl RestartPlan {
    fn of(journal: &[(String, Json)], restart: &Restart, failed: Option<&str>) -> Result<Self> {
        let cut = Cut::of(journal, restart, failed)?;
        let discarded = HashSet::<_>::from_iter(&cut.discarded);
        let keeps_steps = has_history(journal.iter().map(|(name, _)| name).filter(|name| !discarded.contains(name)));
        Ok(Self { keeps_steps, repeats: cut.repeats })
    }

    /// A sentence that names the steps which these plans repeat, if there are any.
    pub fn describe_repeats<'p>(plans: impl IntoIterator<Item = &'p Self>) -> Option<String> {
        let mut counts = IndexMap::<_, u64>::new();
        for step in plans.into_iter().flat_map(|plan| &plan.repeats) {
            *counts.entry(step).or_default() += 1;
        }
        let listed = counts.iter().take(LISTED).map(|(step, count)| format!("{step:?} in {}", count.of("job")));
        let others = (counts.len() > LISTED).then(|| format!("and {} more", counts.len() - LISTED));
        let steps: Vec<_> = listed.chain(others).collect();
        (!steps.is_empty()).then(|| format!("these steps run again: {}", steps.join(", ")))
    }
}

/// # Plans of restarts
impl Jobs {
    /// What a restart would do with a job's saved steps.
    pub async fn plan_restart(&self, id: &JobId, restart: &Restart) -> Result<RestartPlan> {
        let journal = self.ledger.store().steps(id.clone()).await?;
        if let Some(payload) = &restart.payload
            && let Some(why) = Cut::missing_choice(id, journal.iter().map(|(name, _)| name), restart)
            && self.get(id).await?.job.identity.payload != *payload
        {
            return Err(Error::invalid("restart of", id.as_str(), format!("needs a choice: {why}")));
        }
        RestartPlan::of(&journal, restart, self.failed_steps(&[id], restart).await?.get(id).map(String::as_str))
    }

    /// Like [`Jobs::plan_restart`], for many jobs and a restart without a payload. The plans are in the order of `ids`.
    pub async fn plan_restarts(&self, ids: &[&JobId], restart: &Restart) -> Result<Vec<Result<RestartPlan>>> {
        let mut plans = Vec::with_capacity(ids.len());
        for ids in ids.chunks(JOURNALS_AT_ONCE) {
            let journals = self.ledger.store().journals(ids.iter().copied().cloned().collect()).await?;
            let failed = self.failed_steps(ids, restart).await?;
            for (id, journal) in ids.iter().zip(journals) {
                plans.push(RestartPlan::of(&journal, restart, failed.get(*id).map(String::as_str)));
            }
        }
        Ok(plans)
    }

    /// The step in which each job has failed. Only a restart from a step needs it.
    async fn failed_steps(&self, ids: &[&JobId], restart: &Restart) -> Result<HashMap<JobId, String>> {
        let jobs = if restart.from_step.is_some() { self.by_ids(ids, false).await? } else { HashMap::new() };
        Ok(jobs.into_iter().filter_map(|(id, job)| Some((id, job.job.detail.exception.clone()?.step?))).collect())
    }
}
