//! Deleting finished jobs before their retention ends.

mod finding;
mod traces;

use std::collections::{BTreeMap, HashMap, HashSet};

use acta_core::interface::{Amendment, JobQuery, Operated};
use acta_core::model::failure_queue;
use acta_core::model::gate::Gate;
use acta_core::{Error, JobId, Namespace, Result};

use super::alerts::notifications;
use super::jobs::actions::{complete, is_fault, midway};
use super::queue::failure_queues::if_handler_is_gone;
use super::{BATCH, CallerOps, JobView, Jobs, Target};
use crate::access::grants::{Right, Scope};
use crate::maintenance::purge_step;
pub use finding::{Erasure, Match};

impl Jobs {
    /// Deletes a finished job now, with its history, steps, signals, log and files, and with the jobs of its on-failure
    /// handler. Its children stay, and its deduplication key stays taken. The audit log records only its id.
    pub async fn erase(&self, id: &JobId) -> Result<Operated> {
        self.apply(id, Amendment::Erase).await
    }

    /// Erases jobs, reports each as soon as it is gone, and then wipes their remains from the disk.
    pub(super) async fn erase_all<E: From<Error>>(
        &self,
        targets: &[Target],
        mut report: impl FnMut(&JobId, Result<Operated>) -> Result<(), E>,
    ) -> Result<(), E> {
        let mut erased = None;
        let note = |id: &JobId, result: Result<Operated>| {
            if erased.is_none() && result.is_ok() {
                erased = targets.iter().find(|target| target.id == *id);
            }
            report(id, result)
        };
        let result = self.erase_in_order(targets, note).await;
        let Some(Target { namespace, .. }) = erased else { return result };
        let wiped = self.ledger.perform().wipe(namespace.clone()).await;
        result.and(wiped.map_err(E::from))
    }

    /// A job can be erased only after the jobs that need it, so refused ones are retried in reverse order for as long as
    /// that helps. Refusals are reported last.
    async fn erase_in_order<E: From<Error>>(
        &self,
        targets: &[Target],
        mut report: impl FnMut(&JobId, Result<Operated>) -> Result<(), E>,
    ) -> Result<(), E> {
        let (mut open, mut has_erased) = (targets.iter().enumerate().collect::<Vec<_>>(), false);
        // Erase on-failure jobs and alerts first, because erasing their originals would remove them.
        let is_copy = |queue: &Namespace| failure_queue::source(queue).is_some() || *queue == notifications::queue();
        open.sort_by_key(|(_, target)| !is_copy(&target.namespace));
        loop {
            let queues = open.chunk_by(|(_, one), (_, other)| one.namespace == other.namespace);
            let (batches, mut refusals) =
                (queues.flat_map(|queue| queue.chunks(BATCH)).collect::<Vec<_>>(), BTreeMap::new());
            for batch in batches {
                let (queue, ids) =
                    (batch[0].1.namespace.clone(), batch.iter().map(|(_, target)| target.id.clone()).collect());
                let results = self.ledger.perform().operate(queue, ids, Amendment::Erase.into()).await;
                let results = results.map_err(|error| if has_erased { midway(error) } else { error })?;
                has_erased |= results.iter().any(Result::is_ok);
                for ((index, target), result) in batch.iter().zip(results) {
                    match result {
                        Ok(erased) => report(&target.id, Ok(erased))?,
                        Err(error) if is_fault(&error) => return Err(midway(error).into()),
                        Err(error) => drop(refusals.insert(*index, error)),
                    }
                }
            }
            if refusals.len() == open.len() {
                return refusals.into_iter().try_for_each(|(index, error)| report(&targets[index].id, Err(error)));
            }
            open.retain(|(index, _)| refusals.contains_key(index));
            open.reverse();
        }
    }

    pub(super) async fn erase_with_copies(&self, queue: &Namespace, ids: &[JobId]) -> Result<Vec<Result<Operated>>> {
        // Erase the on-failure jobs first, because they could not be found once their originals are gone.
        let refusals = self.erase_copies(queue, ids).await?;
        let free: Vec<_> = ids.iter().filter(|id| !refusals.contains_key(*id)).cloned().collect();
        Box::pin(self.forget_tenants(queue, &free)).await?;
        let erased = self.erase_and_audit(queue, &free).await?;
        let gone = free.iter().zip(&erased).filter(|(_, result)| result.is_ok()).map(|(id, _)| id);
        Box::pin(self.ledger.queue_at(queue).erase_quotes(&gone.collect())).await?;
        let mut erased = erased.into_iter();
        while purge_step(&**self.ledger.store()).await? {}
        Ok(ids.iter().filter_map(|id| refusals.get(id).cloned().map(Err).or_else(|| erased.next())).collect())
    }

    /// Erases the on-failure jobs of the erasable jobs among `ids`, because they hold copies of the payloads. For each
    /// that remains, returns the error under the id of its original.
    async fn erase_copies(&self, queue: &Namespace, ids: &[JobId]) -> Result<HashMap<JobId, Error>> {
        let Some(failures) = self.ledger.queue_at(queue).failure_queue().await? else { return Ok(HashMap::new()) };
        let failures = failures.namespace;
        let checks = self.amend(queue, ids.iter().map(|id| (id.clone(), Amendment::CheckErase)).collect()).await?;
        let refusals: HashMap<_, _> =
            ids.iter().zip(checks).filter_map(|(id, check)| Some((id.clone(), check.err()?))).collect();
        let wanted: HashSet<_> = ids.iter().collect();
        let mut kept = HashMap::new();
        let (mut originals, mut copies) = (Vec::new(), Vec::new());
        let note = |copy: JobView| {
            match copy.attributes().failure.map(|failure| failure.id).filter(|id| wanted.contains(id)) {
                Some(id) if refusals.contains_key(&id) => drop(kept.insert(id.clone(), refusals[&id].clone())),
                Some(id) => {
                    originals.push(id);
                    copies.push(copy.id().clone());
                }
                None => {}
            }
            Ok(())
        };
        self.for_each(JobQuery::new().queue(&failures).without_payloads(), note).await?;
        let refusal = |(id, result): (JobId, Result<Operated>)| {
            let error = result.err().filter(|error| !error.is_not_found())?;
            let advice = if_handler_is_gone(&failures).unwrap_or_default();
            let why = format!("the on-failure job of {id} has its payload too, but {error}. {advice}");
            Some((id.clone(), Error::conflict(why)))
        };
        kept.extend(
            originals.into_iter().zip(complete(self.erase_and_audit(&failures, &copies).await?)?).filter_map(refusal),
        );
        Ok(kept)
    }

    async fn erase_and_audit(&self, queue: &Namespace, ids: &[JobId]) -> Result<Vec<Result<Operated>>> {
        let (jobs, mut all) = (self.by_ids(&Vec::from_iter(ids), false).await?, Vec::with_capacity(ids.len()));
        for ids in ids.chunks(BATCH) {
            let results =
                self.amend_in_parts(queue, ids.iter().map(|id| (id.clone(), Amendment::Erase)).collect()).await?;
            self.audit_changed("erase", queue, ids, &results).await;
            all.extend(results);
        }
        let erased: HashSet<_> = ids.iter().zip(&all).filter(|(_, result)| result.is_ok()).map(|(id, _)| id).collect();
        let forget = |gate: &mut Gate| {
            gate.forget_errors(|job| erased.contains(job));
            Ok(())
        };
        self.ledger.queue_at(queue).change_gate(forget).await?;
        let erased = erased.into_iter().filter_map(|id| jobs.get(id)).collect::<Vec<_>>();
        Box::pin(self.erase_alerts(queue, &erased)).await?;
        Ok(all)
    }
}

impl CallerOps<'_> {
    /// Removes the remains of erased jobs from the whole ledger's files. The caller has erased some of `queue`.
    pub(crate) async fn wipe(&self, queue: Namespace) -> Result<()> {
        self.rights.require(Right::Operate, Scope::Queue(&queue))?;
        let incomplete = |error| Error::conflict(format!("the jobs are erased, but may still be on the disk: {error}"));
        self.ledger.store().wipe_deleted().await.map_err(incomplete)
    }
}
