//! Rules that a queue applies to its jobs, however they are enqueued or claimed.

use std::borrow::Cow;

use serde::{Deserialize, Serialize};

use crate::policy::{MAX_LOST_LEASES, check_budget};
use crate::store::{Dedup, NewJob};
use crate::{Backoff, Name, Result};

/// A queue's defaults for new jobs. A job's own values and those of its definition take precedence.
///
/// The lease and the retention are in [`QueueSettings`](crate::QueueSettings).
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
#[non_exhaustive]
pub struct QueuePolicy {
    /// How many attempts a job gets.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub max_attempts: Option<u32>,
    /// The delay between attempts.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub backoff: Option<Backoff>,
    /// Use the business key as the deduplication key of a job that has none.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub unique_keys: bool,
    /// The name given to jobs that have none.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub job_name: Option<Name>,
    /// How often in a row a job runs again after its lease expired. With 0 it fails instead.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub max_lost_leases: Option<u32>,
    /// Concurrency and rate limits. They also apply to jobs that are already queued.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub limits: Vec<crate::limit::Limit>,
}

impl QueuePolicy {
    /// Refuses values that no job could run with.
    pub fn check(&self) -> Result<()> {
        check_budget(self.max_attempts)?;
        self.check_limits()
    }

    /// [`QueuePolicy::max_lost_leases`], or its default of five.
    pub fn lost_lease_limit(&self) -> u32 {
        self.max_lost_leases.unwrap_or(MAX_LOST_LEASES)
    }

    /// The job with the name and deduplication key that it gets in this queue.
    pub fn apply<'j>(&self, job: &'j NewJob) -> Cow<'j, NewJob> {
        let mut applied = Cow::Borrowed(job);
        if job.name.is_none() && self.job_name.is_some() {
            applied.to_mut().name.clone_from(&self.job_name);
        }
        if let Some(key) = job.key.as_ref().filter(|_| self.unique_keys && job.dedup.is_none()) {
            applied.to_mut().dedup = Some(Dedup { key: key.clone(), while_live: false });
        }
        applied
    }
}
