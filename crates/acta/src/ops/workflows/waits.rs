//! Resolves the waits of handlers that run in a client. A Rust handler's [`Context`](crate::Context) does that itself.

use std::collections::BTreeMap;

use acta_core::internal::{KnownWait, WaitAnswer, WaitQuestion, if_supported, known_waits, resolve, waits};
use acta_core::rules::files::check_claim;
use acta_core::store::{Amendment, Amendments, Claimant, JobUpdate};
use acta_core::{Json, Result, Timestamp};

use crate::ops::{JobView, Jobs};

#[doc(hidden)]
impl Jobs {
    /// Whether a job can wait for any signal, and not only for one of a given name.
    pub async fn can_wait_for_any(&self) -> Result<bool> {
        if_supported(self.ledger.store().format().await.map(waits::can_wait_for_any))
    }

    /// Answers a question of the job's handler, and saves what later runs need to get the same answer.
    pub async fn resolve_wait(&self, job: &JobView, claimant: Claimant, question: &WaitQuestion) -> Result<WaitAnswer> {
        check_claim(job, &claimant)?;
        let steps = match question {
            // This question's notes depend on no saved step, and saving one again changes nothing.
            WaitQuestion::Inside { .. } => BTreeMap::new(),
            _ => self.ledger.store().steps(job.id().clone()).await?.into_iter().collect(),
        };
        let (mut answer, unsaved) = resolve(&steps, question, self.time_of(job))?;
        let claims = self.ledger.queue_at(&job.namespace).claims();
        if let Some(warning) = answer.warning.take() {
            if_supported(self.append_log(job.id(), warning).await)?;
        }
        for (name, value) in unsaved {
            claims.report(job.id(), claimant.clone(), JobUpdate::Step { name, value }).await?;
        }
        if answer.uncounted > 0 {
            answer.set_children(self.child_counts(job.id(), Some(answer.uncounted)).await?);
        }
        Ok(answer)
    }

    /// Like [`Jobs::resolve_wait`], for a handler that goes on running. If a wait for a signal is due, it ends here.
    pub async fn collect_wait(&self, job: &JobView, claimant: Claimant, question: &WaitQuestion) -> Result<WaitAnswer> {
        let mut answer = self.resolve_wait(job, claimant.clone(), question).await?;
        if let (WaitQuestion::Signal { signal, .. }, Some(pending)) = (question, &answer.pending) {
            // The resolver would ignore a timeout that is early by this clock.
            let until = pending.until.filter(|until| *until <= self.time_of(job));
            let collect = Amendment::CollectSignal { claimant: claimant.clone(), name: signal.clone(), until };
            let amendments = Amendments::new(job.namespace.clone(), vec![(job.id().clone(), collect)]);
            if self.ledger.store().amend(amendments).await?.remove(0)?.changed {
                answer = self.resolve_wait(job, claimant, question).await?;
            }
        }
        if let Some(entry) = &answer.entry {
            let mut steps = self.ledger.store().steps(job.id().clone()).await?.into_iter();
            answer.entry_value = steps.find(|(name, _)| name == entry).map(|(_, value)| value);
        }
        Ok(answer)
    }

    /// The answers that follow from a job's `steps`. If a step is damaged, this returns no answers, and the question
    /// that reads that step fails.
    pub fn known_waits(&self, job: &JobView, steps: &[(String, Json)]) -> BTreeMap<String, KnownWait> {
        known_waits(&steps.iter().cloned().collect(), self.time_of(job)).unwrap_or_default()
    }

    /// Never a time before the claim, even if this clock lags behind the store's.
    fn time_of(&self, job: &JobView) -> Timestamp {
        self.ledger.clock().now().max(job.job.standing.claimed_at.unwrap_or_default())
    }
}
