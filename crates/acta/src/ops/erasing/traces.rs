//! What the ledger has copied from a job to other places: the name of its tenant, and alerts that quote it.

use std::collections::{HashMap, HashSet};

use acta_core::StoreExt as _;
use acta_core::interface::{Action, Amendment, JobQuery, Operation, RecordKind};
use acta_core::rules::turns::TURN_PREFIX;
use acta_core::value::pointer::scalar_at;
use acta_core::{JobId, Namespace, QueueConfig, Result};
use serde_json::Value;

use crate::ops::alerts::notifications;
use crate::ops::jobs::actions::complete;
use crate::ops::{AlertKind, BATCH, JobView, Jobs};
use crate::records::Records;

/// The tenant whose turn it is, and how many jobs it has started. The tenant's name follows `TURN_PREFIX` and three
/// digits for the priority.
const TURNS: Records<(String, u32)> = Records::of(RecordKind::Turn);

/// How many jobs are held in memory with their payloads.
const WHOLE_JOBS: usize = 100;

impl Jobs {
    /// Removes the tenants of jobs that are about to be erased from the state of the queue's limits and turns.
    pub(super) async fn forget_tenants(&self, queue: &Namespace, ids: &[JobId]) -> Result<()> {
        let config = self.ledger.policy(queue).await?.0;
        if config.fair_by.is_none() && config.limits.iter().all(|limit| limit.by.is_none()) {
            return Ok(());
        }
        let (mut partitions, mut tenants) = (HashMap::new(), HashSet::new());
        for some in ids.chunks(WHOLE_JOBS) {
            for (id, job) in self.by_ids(&Vec::from_iter(some), true).await? {
                if job.state().is_final() {
                    // A key with nothing after `LIMIT:` names no tenant.
                    let key = config.limit_key(&job.job.identity).filter(|key| !key.ends_with(':'));
                    partitions.extend(key.map(|key| (key, id)));
                    tenants.extend(config.fair_by.iter().filter_map(|by| scalar_at(job.payload().as_str(), by)));
                }
            }
        }
        for key in self.partitions_of_others(queue, &config, ids, &partitions).await? {
            partitions.remove(&key);
        }
        let amendments: Vec<_> = partitions.into_values().map(|id| (id, Amendment::ForgetPartition)).collect();
        for some in amendments.chunks(BATCH) {
            // A job that is refused here is refused by the erasure too.
            self.amend(queue, some.to_vec()).await?;
        }
        for turn in TURNS.all(&self.ledger, &format!("{queue} ")).await? {
            let tenant = turn.value.0.strip_prefix(TURN_PREFIX).and_then(|rest| rest.get(3..));
            if tenant.is_some_and(|tenant| tenants.contains(tenant)) {
                TURNS.remove(&self.ledger, &turn.key, turn.version).await?;
            }
        }
        Ok(())
    }

    /// The `partitions` that must keep their usage, because it also limits jobs other than `ids`.
    async fn partitions_of_others(
        &self,
        queue: &Namespace,
        config: &QueueConfig,
        ids: &[JobId],
        partitions: &HashMap<String, JobId>,
    ) -> Result<Vec<String>> {
        let usage = self.ledger.store().limit_usage(queue.clone()).await?;
        let in_use = usage.iter().map(|usage| format!("{}:{}", usage.limit, usage.partition));
        let mut open: HashSet<_> = in_use.filter(|key| partitions.contains_key(key)).collect();
        let (erased, mut shared) = (HashSet::<_>::from_iter(ids), Vec::new());
        let sharers: HashSet<_> = config.limits.iter().flat_map(|limit| &limit.shared_with).collect();
        for other in [queue].into_iter().chain(sharers) {
            let (config, mut after) = (self.ledger.policy(other).await?.0, None);
            while !open.is_empty() {
                let page = self.list(JobQuery::new().queue(other).limit(BATCH).after(after)).await?;
                let others = page.jobs.iter().filter(|job| !erased.contains(job.id()));
                shared.extend(others.filter_map(|job| open.take(&config.limit_key(&job.job.identity)?)));
                after = page.next;
                if after.is_none() {
                    break;
                }
            }
        }
        Ok(shared)
    }

    /// Erases the notifications that quote these erased jobs of a queue, also if they have yet to be sent.
    pub(super) async fn erase_alerts(&self, queue: &Namespace, erased: &[&JobView]) -> Result<()> {
        let deliveries = self.ledger.queue_at(&notifications::queue());
        if erased.is_empty() || *queue == deliveries.namespace {
            return Ok(());
        }
        let ids: HashSet<_> = erased.iter().map(|job| job.id().as_str()).collect();
        let lanes: HashSet<_> =
            erased.iter().filter_map(|job| Some(job.job.identity.lane.as_ref()?.as_str())).collect();
        let is_among = |texts: &HashSet<&str>, value: &Value| value.as_str().is_some_and(|text| texts.contains(text));
        notifications::forget_quotes(&self.ledger, |alert| is_among(&ids, &alert["job"])).await?;
        if !deliveries.exists().await? {
            return Ok(());
        }
        let (own, suspended, mut quoting) =
            (serde_json::json!(queue), serde_json::json!(AlertKind::Suspended), Vec::new());
        let note = |delivery: JobView| {
            let payload: Value = serde_json::from_str(delivery.payload().as_str()).unwrap_or_default();
            let alert = &payload["body"]["data"];
            // Earlier releases did not say whose failure a suspension quotes.
            let may_quote = is_among(&lanes, &alert["lane"]) || (alert["kind"] == suspended && alert["job"].is_null());
            if is_among(&ids, &alert["job"]) || (may_quote && alert["queue"] == own && delivery.state().is_final()) {
                quoting.push(delivery.id().clone());
            }
            Ok(())
        };
        self.for_each(JobQuery::new().queue(&deliveries.namespace), note).await?;
        for ids in quoting.chunks(BATCH) {
            let (namespace, action) = (deliveries.namespace.clone(), Action::Cancel { force: true });
            // The ledger refuses to cancel those that have ended.
            let cancel = Operation { namespace, ids: ids.to_vec(), action, actor: None, reason: None };
            complete(self.ledger.store().operate(cancel).await?)?;
            let erasures = ids.iter().map(|id| (id.clone(), Amendment::Erase)).collect();
            self.amend(&deliveries.namespace, erasures).await?;
        }
        Ok(())
    }
}
