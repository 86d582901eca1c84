//! What a handler does with a limit: it takes units for a step, or holds it when a service asks it to slow down.

use acta_core::interface::{Claimant, StepTurn, UnitRequest};
use acta_core::model::Limit;
use acta_core::rules::Refusal;
use acta_core::{Error, Identity, JobId, Name, Namespace, QueueConfig, Result, StoreExt as _, Timestamp};

use crate::access::grants::Right;
use crate::ops::{CallerOps, Claims};

impl Claims {
    /// Lets no job start before `until` under a limit of a claimed job, or under its partition of that limit. That
    /// also holds the steps which use it. The default is the job's most specific limit, or else the only one for steps.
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
        let (config, job) = (queue.config().await?, &found.job.identity);
        let limit = match &name {
            Some(name) => config.limit(name),
            None => default_limit(&config, job),
        };
        let Some(limit) = limit else {
            let named = name.map_or_default(|name| format!(" named {name}"));
            let remedy = "name one of its queue's limits, or add one with `orchestrator limits set`";
            return Err(Error::conflict(format!("no limit{named} applies to {id}; {remedy}")));
        };
        self.ledger.store().hold_limit(namespace, limit.key_for(job), Some(until)).await
    }

    pub(crate) async fn take_units(&self, mut request: UnitRequest) -> Result<StepTurn> {
        self.queue(Right::Consume, &request.namespace)?;
        request.claimant = self.claimant(&request.id, request.claimant).await?;
        self.ledger.store().take_units(request).await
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

fn default_limit<'c>(config: &'c QueueConfig, job: &Identity) -> Option<&'c Limit> {
    let own =
        config.limits.iter().filter(|limit| limit.partition_of(job).is_some()).min_by_key(|limit| limit.is_overall());
    let of_steps: Vec<_> = config.limits.iter().filter(|limit| limit.is_steps_only()).collect();
    own.or(if let [only] = of_steps[..] { Some(only) } else { None })
}
