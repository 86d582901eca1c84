//! The settings of a queue.

use std::borrow::Cow;

use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};

use crate::policy::{MAX_LOST_LEASES, check_budget, check_lease};
use crate::store::{Dedup, JobSpec};
use crate::{Backoff, Error, Name, Result, Span};

/// A queue's settings. A job's own values and those of its definition take precedence.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[non_exhaustive]
pub struct QueueConfig {
    /// The lease of a claim.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub lease: Option<Span>,
    /// How long finished jobs are kept.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub retention: Option<Span>,
    /// How long successful jobs are kept, if that differs. It may be zero.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub success_retention: Option<Span>,
    /// How long after its job ends a deduplication key stays taken, if the job is pruned sooner.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub key_retention: Option<Span>,
    /// How many attempts a job gets.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub max_attempts: Option<u32>,
    /// The delay between attempts.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub backoff: Option<Backoff>,
    /// Use the business key as the deduplication key of a job that has none.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    #[cfg_attr(feature = "openapi", schema(nullable))]
    pub unique_keys: bool,
    /// The name given to jobs that have none.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub job_name: Option<Name>,
    /// How often in a row a job runs again after its lease expired. With 0 it fails instead.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub max_lost_leases: Option<u32>,
    /// Concurrency and rate limits. They also apply to jobs that are already queued.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    #[cfg_attr(feature = "openapi", schema(ignore))]
    pub limits: Vec<crate::limit::Limit>,
}

impl QueueConfig {
    /// The JSON names of the settings. Limits have operations of their own.
    pub const SETTINGS: &[&str] = &[
        "lease",
        "retention",
        "successRetention",
        "keyRetention",
        "maxAttempts",
        "backoff",
        "uniqueKeys",
        "jobName",
        "maxLostLeases",
    ];

    /// Refuses values that no job could run with.
    pub fn check(&self) -> Result<()> {
        check_lease(self.lease)?;
        check_budget(self.max_attempts)?;
        self.check_limits()
    }

    /// Sets the settings that `patch` names, and resets those that it gives as null.
    pub fn patch(&mut self, patch: &Map<String, Value>) -> Result<()> {
        for (name, value) in patch {
            let unknown = || Error::invalid("setting", name, format!("is not one of {}", Self::SETTINGS.join(", ")));
            let name = *Self::SETTINGS.iter().find(|known| *known == name).ok_or_else(unknown)?;
            let Value::Object(mut all) = serde_json::json!(self) else { unreachable!("a struct is an object") };
            if value.is_null() {
                all.remove(name)
            } else {
                all.insert(name.into(), value.clone())
            };
            let given = value.as_str().map_or_else(|| value.to_string(), Into::into);
            *self = serde_json::from_value(all.into())
                .map_err(|error| Error::invalid(name, &given, format!("is not valid: {error}")))?;
        }
        Ok(())
    }

    /// Resets all settings. The limits stay.
    pub fn reset(&mut self) {
        *self = Self { limits: std::mem::take(&mut self.limits), ..Self::default() };
    }

    /// [`QueueConfig::max_lost_leases`], or its default of five.
    pub fn lost_lease_limit(&self) -> u32 {
        self.max_lost_leases.unwrap_or(MAX_LOST_LEASES)
    }

    /// The job with the name and deduplication key that it gets in this queue.
    pub fn complete<'j>(&self, job: &'j JobSpec) -> Cow<'j, JobSpec> {
        let mut completed = Cow::Borrowed(job);
        if job.name.is_none() && self.job_name.is_some() {
            completed.to_mut().name.clone_from(&self.job_name);
        }
        if let Some(key) = job.key.as_ref().filter(|_| self.unique_keys && job.dedup.is_none()) {
            completed.to_mut().dedup = Some(Dedup { key: key.clone(), while_live: false });
        }
        completed
    }
}
