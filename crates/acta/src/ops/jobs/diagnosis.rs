//! Explains why a job is not running: the rules that block it, and whether any worker would claim it.

use std::collections::BTreeSet;

use acta_core::model::{Cause, CauseCode, Diagnosis, EndReason};
use acta_core::{JobId, Name, Result};

use crate::ops::claims::drains;
use crate::ops::queue::failure_queues::if_handler_is_gone;
use crate::ops::{CallerOps, JobView, Jobs};

impl Jobs {
    /// Explains a job's state, with everything that keeps it from starting.
    pub async fn explain(&self, id: &JobId) -> Result<Diagnosis> {
        self.ledger.perform().explain(id.clone()).await
    }

    /// Why the job's latest worker could not run it, if that is why it is still waiting.
    pub(crate) async fn why_unstarted(&self, job: &JobView) -> Result<Option<(EndReason, String)>> {
        if job.state().is_final() || job.job.identity.interruptions().is_empty() {
            return Ok(None);
        }
        let history = self.history(job.id()).await?;
        let Some(entry) = history.iter().rfind(|entry| entry.fence.is_some()) else { return Ok(None) };
        let worker = entry.actor.as_ref().map_or("a worker", acta_core::Label::as_str);
        let message = format!("{worker} gave it back: {}", entry.message().unwrap_or_default());
        Ok(entry.ended().filter(|reason| reason.needs_another_worker()).map(|reason| (reason, message)))
    }

    /// Why no live worker would claim the job.
    async fn unserved(&self, job: &JobView) -> Result<Option<Cause>> {
        let (name, mut served) = (job.job.identity.name.as_ref(), BTreeSet::new());
        for worker in self.ledger.queue_at(&job.namespace).workers().await?.into_iter().filter(|worker| !worker.lost) {
            match worker.names {
                Some(names) if name.is_none_or(|name| !names.contains(name)) => served.extend(names),
                _ => return Ok(None),
            }
        }
        if drains::list(&self.ledger).await?.iter().any(|drain| drain.is_running() && drain.queue == job.namespace) {
            return Ok(None);
        }
        let has_several = served.len() > 1;
        let served = served.iter().map(Name::as_str).collect::<Vec<_>>().join(", ");
        let mut cause = match name {
            None if job.attributes().import().is_some() && !has_several => Cause::new(
                CauseCode::NoName,
                "it has no job name, so it needs a drain, or a worker with one jobdef that started after its import",
            ),
            None => Cause::new(
                CauseCode::NoName,
                "it has no job name, so workers skip it; start a drain, or a robot that claims any name",
            ),
            Some(name) if served.is_empty() => Cause::new(
                CauseCode::NoWorker,
                format!("no live worker is registered on this queue; start one that runs {name}"),
            ),
            Some(name) => Cause::new(CauseCode::UnknownName, format!("no live worker runs {name}; they run {served}")),
        };
        cause.message.extend(if_handler_is_gone(&job.namespace).map(|advice| format!(". {advice}")));
        Ok(Some(cause))
    }
}

impl CallerOps<'_> {
    /// [`Jobs::explain`] for the caller.
    pub async fn explain(&self, id: JobId) -> Result<Diagnosis> {
        self.require_job(&id).await?;
        let jobs = self.ledger.jobs();
        let mut diagnosis = self.ledger.store().diagnose(id.clone()).await?;
        if let Some(cause) = diagnosis.causes.iter_mut().find(|cause| cause.code == CauseCode::Deferred)
            && let Some((_, message)) = jobs.why_unstarted(&jobs.outline(&id).await?).await?
        {
            cause.message = message;
            diagnosis.advice.clone_from(&cause.message);
        }
        let is_waiting = !diagnosis.state.is_final() && !diagnosis.state.is_held();
        if is_waiting && let Some(cause) = jobs.unserved(&jobs.outline(&id).await?).await? {
            if matches!(diagnosis.reason, CauseCode::Next | CauseCode::BehindOthers) {
                diagnosis.advice.clone_from(&cause.message);
            }
            let last = diagnosis.causes.pop_if(|other| other.code == CauseCode::BehindOthers);
            diagnosis.causes.extend([Some(cause), last].into_iter().flatten());
        }
        if !self.reads_all() {
            self.conceal(&jobs.outline(&id).await?.namespace, &mut diagnosis).await?;
        }
        Ok(diagnosis)
    }
}
