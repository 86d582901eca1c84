//! Holding a limit until a time, as a handler does when a service asks it to slow down.

use acta_core::interface::Claimant;
use acta_core::rules::Refusal;
use acta_core::{Error, JobId, Name, Namespace, Result, StoreExt as _, Timestamp};

use crate::access::grants::Right;
use crate::ops::{CallerOps, Claims};

impl Claims {
    /// Lets no job start before `until` under a limit of a claimed job, or under its partition of that limit. The
    /// default is the job's most specific limit.
    pub async fn hold_limit(
        &self,
        id: &JobId,
        claimant: Claimant,
        limit: Option<Name>,
        until: Timestamp,
    ) -> Result<()> {
        self.0.ledger.perform().hold_limit(self.0.namespace.clone(), id.clone(), claimant, limit, until).await
    }
}

impl CallerOps<'_> {
    pub(crate) async fn hold_limit(
        &self,
        namespace: Namespace,
        id: JobId,
        claimant: Claimant,
        name: Option<Name>,
        until: Timestamp,
    ) -> Result<()> {
        let queue = self.queue(Right::Consume, &namespace)?;
        let (found, claimant) = (self.ledger.store().job(id.clone()).await?, self.claimant(&id, claimant).await?);
        if found.namespace != namespace {
            return Err(Error::not_found("job", id.as_str()));
        }
        let job = &found.job.standing;
        let is_own =
            claimant.fence == Some(job.fence) && (claimant.robot.is_none() || claimant.robot == job.claimed_by);
        if !is_own || !job.state.is_held() {
            return Err(Refusal::LeaseLost.error(&id, job.state, job.fence, job.claimed_by.as_ref(), &claimant));
        }
        let mut limits = queue.config().await?.limits;
        limits.retain(|limit| name.as_ref().is_none_or(|name| *name == limit.name));
        limits.sort_by_key(crate::Limit::is_overall);
        for limit in limits {
            if let Some(partition) = limit.partition_of(&found.job.identity) {
                return self
                    .ledger
                    .store()
                    .hold_limit(namespace, format!("{}:{partition}", limit.name), Some(until))
                    .await;
            }
        }
        let named = name.map_or_default(|name| format!(" named {name}"));
        Err(Error::conflict(format!("no limit{named} applies to {id}; add one with `orchestrator limits set`")))
    }

    pub(crate) async fn resume_limit(&self, namespace: Namespace, name: Name, partition: Option<String>) -> Result<()> {
        let limits = self.queue(Right::Operate, &namespace)?.limits();
        limits.sharers(name.as_str(), &[]).await?.iter().try_for_each(|queue| self.rights.require_sharer(queue))?;
        for usage in limits.usage().await? {
            let is_chosen = usage.limit == name && partition.as_ref().is_none_or(|value| *value == usage.partition);
            if is_chosen && usage.held_until.is_some() {
                self.ledger.store().hold_limit(namespace.clone(), format!("{name}:{}", usage.partition), None).await?;
            }
        }
        let partition = partition.map_or_default(|value| format!(" for {value:?}"));
        self.ledger.audit(format!("resume limit {name}{partition} on {namespace:#}")).await;
        Ok(())
    }
}
