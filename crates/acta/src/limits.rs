//! Queue policies, and the concurrency and rate limits among them.

use acta_core::limit::{Limit, LimitUsage};
use acta_core::{Error, Namespace, QueuePolicy, Result};

use crate::Ledger;

const MAX_CONFLICTS: usize = 20;

impl Ledger {
    /// Changes a queue's policy, and creates the queue if needed. `change` runs again after a concurrent change.
    pub async fn update_policy(&self, queue: &str, change: impl Fn(&mut QueuePolicy) -> Result<()>) -> Result<()> {
        let namespace: Namespace = queue.parse()?;
        for _ in 0..MAX_CONFLICTS {
            let before = self.store().policy(namespace.clone()).await?;
            let mut after = before.clone();
            change(&mut after)?;
            if self.store().swap_policy(namespace.clone(), before, after).await? {
                return Ok(());
            }
        }
        Err(Error::conflict(format!("another process keeps changing the settings of {queue}")))
    }

    /// Adds a limit to a queue, or replaces the one of the same name. It also applies to jobs already queued.
    pub async fn set_limit(&self, queue: &str, limit: Limit) -> Result<()> {
        self.update_policy(queue, |policy| {
            match policy.limits.iter_mut().find(|other| other.name == limit.name) {
                Some(existing) => existing.clone_from(&limit),
                None => policy.limits.push(limit.clone()),
            }
            Ok(())
        })
        .await
    }

    /// Removes a limit.
    pub async fn remove_limit(&self, queue: &str, name: &str) -> Result<()> {
        self.update_policy(queue, |policy| {
            let index = policy.limits.iter().position(|limit| limit.name.as_str() == name);
            policy.limits.remove(index.ok_or_else(|| Error::not_found("limit", name))?);
            Ok(())
        })
        .await
    }

    /// The limits of a queue.
    pub async fn limits(&self, queue: &str) -> Result<Vec<Limit>> {
        Ok(self.store().policy(queue.parse()?).await?.limits)
    }

    /// The partitions of a queue's limits that have running jobs or recent starts.
    pub async fn limit_usage(&self, queue: &str) -> Result<Vec<LimitUsage>> {
        self.store().limit_usage(queue.parse()?).await
    }
}
