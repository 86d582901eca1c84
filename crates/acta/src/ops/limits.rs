//! The concurrency and rate limits of a queue.

use std::collections::BTreeSet;

use acta_core::internal::{bounded, has_value_at};
use acta_core::limit::{Limit, LimitUsage, MAX_SHARERS, Quota, Rate, Windows};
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
    #[cfg_attr(feature = "openapi", schema(max_length = 200))]
    pub by: Option<String>,
    /// Set the numbers of this partition of an existing limit only.
    #[cfg_attr(feature = "openapi", schema(max_length = 200))]
    pub partition: Option<String>,
    /// How many jobs may be claimed at once.
    pub concurrency: Option<u32>,
    /// How often a job may be claimed.
    pub rate: Option<Rate>,
    /// How many starts may happen together after an idle time.
    pub burst: Option<u32>,
    /// The most starts within any span of these lengths, such as `10000/1d`.
    pub windows: Option<Windows>,
    /// Further queues whose jobs count against the same quota. One leaves when the limit is removed from it.
    #[serde(default, deserialize_with = "bounded::optional_list::<MAX_SHARERS, _, _>")]
    #[cfg_attr(feature = "openapi", schema(max_items = 20))]
    pub shared_with: Option<Vec<Namespace>>,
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

    /// Adds a limit, or replaces the one of the same name with all its partitions, in every queue that shares it.
    pub async fn set(&self, limit: Limit) -> Result<()> {
        self.change(limit.name.as_str(), &limit.shared_with, |limits| {
            put(limits, limit.clone());
            Ok(())
        })
        .await
    }

    /// Adds or changes a limit. Its partitions keep their own quotas unless the pointer changes.
    pub async fn update(&self, name: &str, request: LimitRequest) -> Result<()> {
        let quota = Quota::default().concurrency(request.concurrency).rate(request.rate).burst(request.burst);
        let quota = quota.windows(request.windows.unwrap_or_default());
        self.change(name, request.shared_with.as_deref().unwrap_or_default(), |limits| {
            if request.partition.is_none() && find(limits, name).is_err() {
                limits.push(Limit::new(name, quota)?);
            }
            let limit = find(limits, name)?;
            if let Some(value) = &request.partition {
                if request.job.is_some() || request.by.is_some() || quota == Quota::default() {
                    let why = "takes a concurrency, rate, burst or window, and no job or pointer";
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

    /// Removes a limit from this queue, or only one partition's own quota.
    pub async fn remove(&self, name: &str, partition: Option<&str>) -> Result<()> {
        self.change(name, &[], |limits| {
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

    /// Ends the holds that handlers have put on a limit, or on one of its partitions.
    pub async fn resume(&self, name: &str, partition: Option<&str>) -> Result<()> {
        let name = find(&mut self.0.config().await?.limits, name)?.name.clone();
        for queue in self.sharers(name.as_str(), &[]).await? {
            self.0.ledger.perform().resume_limit(queue, name.clone(), partition.map(Into::into)).await?;
        }
        Ok(())
    }

    /// The queues that share a limit once `joining` do: this one, those, and all that share it with one of them.
    #[doc(hidden)]
    pub async fn sharers(&self, name: &str, joining: &[Namespace]) -> Result<BTreeSet<Namespace>> {
        let mut queues: BTreeSet<_> = joining.iter().chain([&self.0.namespace]).cloned().collect();
        let (store, mut listed) = (self.0.ledger.store(), Vec::new());
        for mut config in store.policies(queues.iter().cloned().collect()).await? {
            listed.extend(find(&mut config.limits, name).into_iter().flat_map(|limit| limit.shared_with.clone()));
        }
        // A queue that was deleted must not come back.
        for (mut config, queue) in store.policies(listed.clone()).await?.into_iter().zip(listed) {
            queues.extend(find(&mut config.limits, name).is_ok().then_some(queue));
        }
        Ok(queues)
    }

    /// Changes the limit `name` here, and then copies it to the queues that share it. A repeat finishes a change that
    /// was interrupted.
    async fn change(
        &self,
        name: &str,
        joining: &[Namespace],
        change: impl Fn(&mut Vec<Limit>) -> Result<()>,
    ) -> Result<()> {
        let (own, mut queues) = (&self.0.namespace, self.sharers(name, joining).await?);
        let others: Vec<_> =
            queues.iter().filter(|queue| *queue != own).map(|queue| self.0.ledger.queue_at(queue)).collect();
        // Limits that become one keep the quotas of their partitions.
        let mut merged = Vec::new();
        for other in &others {
            let is_merged = |limit: &Limit| limit.name.as_str() == name && !limit.shared_with.contains(own);
            merged.extend(other.config().await?.limits.into_iter().filter(is_merged));
        }
        let change = |limits: &mut Vec<Limit>| -> Result<()> {
            change(limits)?;
            if let Ok(Limit { by, partitions, .. }) = find(limits, name) {
                for (value, quota) in merged.iter().filter(|other| other.by == *by).flat_map(|other| &other.partitions)
                {
                    partitions.entry(value.clone()).or_insert(*quota);
                }
            }
            Ok(())
        };
        let mut planned = self.0.config().await?;
        change(&mut planned.limits)?;
        planned.check()?;
        let planned = find(&mut planned.limits, name).ok().cloned();
        queues.retain(|queue| queue != own || planned.is_some());
        let apply = |queue: &Namespace, limits: &mut Vec<Limit>| {
            if queue == own {
                change(limits)?;
            } else if let Some(limit) = &planned {
                put(limits, limit.clone());
            }
            if let Ok(limit) = find(limits, name) {
                limit.shared_with = queues.iter().filter(|other| *other != queue).cloned().collect();
            }
            Ok(())
        };
        // Find a clash with another limit before any queue has changed.
        for other in &others {
            let mut config = other.config().await?;
            apply(&other.namespace, &mut config.limits)?;
            let refuse = |error| {
                Error::invalid("sharedWith", &other.namespace.path(), format!("cannot take the limit: {error}"))
            };
            config.check().map_err(refuse)?;
        }
        for queue in std::iter::once(&self.0).chain(&others) {
            queue.configure(|config| apply(&queue.namespace, &mut config.limits)).await?;
        }
        Ok(())
    }
}

fn put(limits: &mut Vec<Limit>, limit: Limit) {
    match find(limits, limit.name.as_str()) {
        Ok(existing) => *existing = limit,
        Err(_) => limits.push(limit),
    }
}

fn find<'l>(limits: &'l mut [Limit], name: &str) -> Result<&'l mut Limit> {
    limits.iter_mut().find(|limit| limit.name.as_str() == name).ok_or_else(|| Error::not_found("limit", name))
}
