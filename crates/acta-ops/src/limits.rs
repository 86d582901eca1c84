//! Limits as operators set and read them.

use acta::{Ledger, Limit, LimitUsage, Quota, Rate};
use acta_core::store::{EmptyClaim, EmptyReason};
use acta_core::{Error, JobId, Name, Namespace, Result, Store};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::audit::Author;

const MAX_PARTITIONS_SHOWN: usize = 100;
/// How many partitions, and holders of each, a message names.
pub const MAX_NAMED: usize = 5;

#[derive(Deserialize, ToSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct LimitRequest {
    /// Only for jobs with this name.
    pub job: Option<Name>,
    /// A JSON pointer into the payload, such as `/tenant`.
    pub by: Option<String>,
    /// Set the numbers of this partition of an existing limit only.
    pub partition: Option<String>,
    pub concurrency: Option<u32>,
    pub rate: Option<Rate>,
    pub burst: Option<u32>,
}

#[derive(Clone, Debug, Serialize, ToSchema)]
#[serde(rename_all = "camelCase")]
pub struct LimitView {
    pub queue: Namespace,
    #[serde(flatten)]
    pub limit: Limit,
    /// Claimed jobs in all its partitions.
    pub running: usize,
    /// Up to 100 active partitions, those at their limit first.
    pub usage: Vec<LimitUsage>,
}

pub async fn list(store: &dyn Store, queue: &Namespace) -> Result<Vec<LimitView>> {
    let mut all = store.limit_usage(queue.clone()).await?;
    all.sort_by_key(|usage| !usage.is_blocking());
    let view = |limit: Limit| {
        let own = || all.iter().filter(|usage| usage.limit == limit.name);
        LimitView {
            queue: queue.clone(),
            running: own().map(|usage| usage.holders.len()).sum(),
            usage: own().take(MAX_PARTITIONS_SHOWN).cloned().collect(),
            limit,
        }
    };
    Ok(store.policy(queue.clone()).await?.limits.into_iter().map(view).collect())
}

/// Replaces a limit. Its partitions keep their own numbers unless the pointer changes.
pub async fn set(
    ledger: &Ledger,
    queue: &Namespace,
    name: &Name,
    request: LimitRequest,
    author: &Author,
) -> Result<()> {
    let quota = Quota::default().concurrency(request.concurrency).rate(request.rate).burst(request.burst);
    ledger
        .update_policy(&queue.to_string(), |policy| {
            if request.partition.is_none() && policy.limits.iter().all(|limit| limit.name != *name) {
                policy.limits.push(Limit::new(name.as_str(), quota)?);
            }
            let limit = find(&mut policy.limits, name)?;
            if let Some(value) = &request.partition {
                if request.job.is_some() || request.by.is_some() || quota == Quota::default() {
                    return Err(Error::invalid(
                        "partition",
                        value,
                        "takes a concurrency, rate or burst, and no job or pointer",
                    ));
                }
                limit.partitions.insert(value.clone(), quota);
            } else {
                limit.partitions.retain(|_, _| limit.by == request.by);
                (limit.job, limit.by, limit.quota) = (request.job.clone(), request.by.clone(), quota);
            }
            Ok(())
        })
        .await?;
    author
        .record(
            ledger,
            format!("set {} on {queue} to {}", title(name, request.partition.as_deref()), serde_json::json!(quota)),
        )
        .await;
    Ok(())
}

/// Removes a limit, or only the numbers of one partition.
pub async fn remove(
    ledger: &Ledger,
    queue: &Namespace,
    name: &Name,
    partition: Option<&str>,
    author: &Author,
) -> Result<()> {
    match partition {
        None => ledger.remove_limit(&queue.to_string(), name.as_str()).await?,
        Some(value) => {
            ledger
                .update_policy(&queue.to_string(), |policy| {
                    find(&mut policy.limits, name)?
                        .partitions
                        .remove(value)
                        .map(drop)
                        .ok_or_else(|| Error::not_found("partition", value))
                })
                .await?;
        }
    }
    author.record(ledger, format!("remove {} on {queue}", title(name, partition))).await;
    Ok(())
}

fn find<'l>(limits: &'l mut [Limit], name: &Name) -> Result<&'l mut Limit> {
    limits.iter_mut().find(|limit| limit.name == *name).ok_or_else(|| Error::not_found("limit", name.as_str()))
}

fn title(name: &Name, partition: Option<&str>) -> String {
    partition
        .filter(|value| !value.is_empty())
        .map_or_else(|| format!("limit {name}"), |value| format!("limit {name} for {value:?}"))
}

/// The first partitions that are at their limit, if that may be why a claim was empty.
pub async fn blocking(store: &dyn Store, queue: &Namespace, empty: Option<EmptyClaim>) -> Result<Vec<LimitUsage>> {
    if !empty.is_some_and(|empty| matches!(empty.why, EmptyReason::Leased | EmptyReason::Deferred | EmptyReason::Held))
    {
        return Ok(Vec::new());
    }
    Ok(store.limit_usage(queue.clone()).await?.into_iter().filter(LimitUsage::is_blocking).take(MAX_NAMED).collect())
}

/// Why a partition is at its limit, in one line.
pub fn describe(usage: &LimitUsage) -> String {
    let holders: Vec<_> = usage.holders.iter().take(MAX_NAMED).map(JobId::as_str).collect();
    let full = usage.full.then(|| format!("is full, with {} running ({})", usage.holders.len(), holders.join(", ")));
    let reasons: Vec<_> =
        full.into_iter().chain(usage.next_start_at.map(|at| format!("allows the next start at {at}"))).collect();
    format!("{} {}", title(&usage.limit, Some(&usage.partition)), reasons.join(" and "))
}
