//! The concurrency and rate limits of a queue.

use acta_core::internal::has_value_at;
use acta_core::limit::{Limit, LimitUsage, Quota, Rate};
use acta_core::{Error, Name, Namespace, Result};
use serde::{Deserialize, Serialize};

use super::{JobQuery, Queue};
use crate::internal::text::CountExt;

const MAX_PARTITIONS_SHOWN: usize = 100;
const SAMPLED_JOBS: usize = 20;

/// The operations on a queue's limits. They also apply to jobs that are already queued.
#[derive(Clone, Debug)]
pub struct Limits(Queue);

/// New numbers for a limit, or for one of its partitions.
#[derive(Clone, Debug, Default, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
#[non_exhaustive]
pub struct LimitRequest {
    /// Only for jobs with this name.
    pub job: Option<Name>,
    /// A JSON pointer into the payload, such as `/tenant`.
    pub by: Option<String>,
    /// Set the numbers of this partition of an existing limit only.
    pub partition: Option<String>,
    /// How many jobs may be claimed at once.
    pub concurrency: Option<u32>,
    /// How often a job may be claimed.
    pub rate: Option<Rate>,
    /// How many starts may happen together after an idle time.
    pub burst: Option<u32>,
}

/// A limit and its use.
#[derive(Clone, Debug, Serialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct LimitView {
    /// Its queue.
    pub queue: Namespace,
    /// What it allows.
    #[serde(flatten)]
    pub limit: Limit,
    /// Claimed jobs in all its partitions.
    pub running: usize,
    /// Up to 100 active partitions, those at their limit first.
    pub usage: Vec<LimitUsage>,
    /// Says that its pointer matches none of the newest jobs.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub warning: Option<String>,
}

impl Queue {
    /// The operations for listing and changing the queue's limits.
    pub fn limits(&self) -> Limits {
        Limits(self.clone())
    }
}

impl Limits {
    /// The limits with their current usage.
    pub async fn list(&self) -> Result<Vec<LimitView>> {
        let mut all = self.usage().await?;
        all.sort_by_key(|usage| !usage.is_blocking());
        let mut views = Vec::new();
        for limit in self.0.config().await?.limits {
            let own = || all.iter().filter(|usage| usage.limit == limit.name);
            let is_matched = own().any(|usage| !usage.partition.is_empty());
            views.push(LimitView {
                warning: if is_matched { None } else { self.check_pointer(&limit).await? },
                queue: self.0.namespace.clone(),
                running: own().map(|usage| usage.holders.len()).sum(),
                usage: own().take(MAX_PARTITIONS_SHOWN).cloned().collect(),
                limit,
            });
        }
        Ok(views)
    }

    /// Warns if the pointer matches no recent job. A misspelt pointer silently puts all jobs in one partition.
    async fn check_pointer(&self, limit: &Limit) -> Result<Option<String>> {
        let Some(pointer) = &limit.by else { return Ok(None) };
        let mut query = JobQuery::new().queue(&self.0.namespace).limit(SAMPLED_JOBS);
        query.name.clone_from(&limit.job);
        let jobs = self.0.ledger.jobs().list(query).await?.jobs;
        let is_unmatched = !jobs.is_empty() && !jobs.iter().any(|job| has_value_at(job.payload(), pointer));
        Ok(is_unmatched.then(|| {
            format!(
                "{pointer} matches no value in the newest {}, so they share one partition; check its spelling and case",
                (jobs.len() as u64).of("job")
            )
        }))
    }

    /// Every partition that has running jobs or recent starts.
    pub async fn usage(&self) -> Result<Vec<LimitUsage>> {
        self.0.ledger.store().limit_usage(self.0.namespace.clone()).await
    }

    /// Adds a limit, or replaces the one of the same name with all its partitions.
    pub async fn set(&self, limit: Limit) -> Result<()> {
        self.change(|limits| {
            match find(limits, limit.name.as_str()) {
                Ok(existing) => existing.clone_from(&limit),
                Err(_) => limits.push(limit.clone()),
            }
            Ok(())
        })
        .await
    }

    /// Adds or changes a limit. Its partitions keep their own quotas unless the pointer changes.
    pub async fn update(&self, name: &str, request: LimitRequest) -> Result<()> {
        let quota = Quota::default().concurrency(request.concurrency).rate(request.rate).burst(request.burst);
        self.change(|limits| {
            if request.partition.is_none() && find(limits, name).is_err() {
                limits.push(Limit::new(name, quota)?);
            }
            let limit = find(limits, name)?;
            if let Some(value) = &request.partition {
                if request.job.is_some() || request.by.is_some() || quota == Quota::default() {
                    let why = "takes a concurrency, rate or burst, and no job or pointer";
                    return Err(Error::invalid("partition", value, why));
                }
                limit.partitions.insert(value.clone(), quota);
            } else {
                limit.partitions.retain(|_, _| limit.by == request.by);
                (limit.job, limit.by, limit.quota) = (request.job.clone(), request.by.clone(), quota);
            }
            Ok(())
        })
        .await
    }

    /// Removes a limit, or only one partition's own quota.
    pub async fn remove(&self, name: &str, partition: Option<&str>) -> Result<()> {
        self.change(|limits| {
            let limit = find(limits, name)?;
            match partition {
                Some(value) if limit.partitions.remove(value).is_none() => {
                    return Err(Error::not_found("partition", value));
                }
                Some(_) => {}
                None => limits.retain(|limit| limit.name.as_str() != name),
            }
            Ok(())
        })
        .await
    }

    async fn change(&self, change: impl Fn(&mut Vec<Limit>) -> Result<()>) -> Result<()> {
        self.0.configure(|config| change(&mut config.limits)).await.map(drop)
    }
}

fn find<'l>(limits: &'l mut [Limit], name: &str) -> Result<&'l mut Limit> {
    limits.iter_mut().find(|limit| limit.name.as_str() == name).ok_or_else(|| Error::not_found("limit", name))
}
