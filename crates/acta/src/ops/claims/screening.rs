//! Keeps claimed jobs from their robot if they do not fit their queue's schema, cannot be decrypted, or belong to a
//! cancelled import.

use acta_core::interface::{Amendment, Claimant, Failure, Outcome, Settlement};
use acta_core::model::FailureKind;
use acta_core::{Job, Namespace, Result};
use acta_store::health::Recurring;

use crate::Ledger;
use crate::encryption::undecrypted;
use crate::schema::Schema;

impl Ledger {
    /// Decrypts claimed jobs for their robot. It settles and leaves out those that do not fit the queue's schema or
    /// cannot be decrypted. If the schema is unknown, it releases all of them.
    pub(crate) async fn runnable(&self, queue: &Namespace, mut jobs: Vec<Job>) -> Result<Vec<Job>> {
        // A server has done this for its clients.
        if !self.is_remote() && jobs.iter().any(Job::is_withdrawn) {
            Box::pin(self.cancel_withdrawn(queue, &mut jobs)).await;
        }
        let schema = self.schema_for_claimed(queue, &jobs).await;
        let outcome = |job: &mut Job| {
            let Ok(schema) = &schema else { return Some(Outcome::Release) };
            let misfit = schema.as_ref().and_then(|schema| failure(schema, job));
            misfit.or_else(|| undecrypted(&self.encryption().decrypt_job(job).err()?, job))
        };
        self.withhold(queue, &mut jobs, outcome).await;
        schema.map(|_| jobs)
    }

    /// Cancels the jobs that were running when their import was cancelled, and have come up for another attempt.
    async fn cancel_withdrawn(&self, queue: &Namespace, jobs: &mut Vec<Job>) {
        static UNCANCELLED: Recurring =
            Recurring::new("a row of a cancelled import will be cancelled at its next claim");
        let withdrawn = jobs.iter().filter(|job| job.is_withdrawn());
        let amendments = withdrawn.map(|job| (job.identity.id.clone(), Amendment::FinishWithdrawal)).collect();
        self.withhold(queue, jobs, |job| job.is_withdrawn().then_some(Outcome::Release)).await;
        if let Err(error) = self.jobs().amend(queue, amendments).await {
            UNCANCELLED.warn(&error);
        }
    }

    /// Settles and removes the claimed jobs that get an `outcome` without running.
    pub(crate) async fn withhold(
        &self,
        queue: &Namespace,
        jobs: &mut Vec<Job>,
        outcome: impl Fn(&mut Job) -> Option<Outcome>,
    ) {
        static UNSETTLED: Recurring =
            Recurring::new("a job that was kept from its robot stays claimed until its lease ends");
        let mut settlements = Vec::new();
        jobs.retain_mut(|job| {
            let Some(outcome) = outcome(job) else { return true };
            settlements.push(Settlement {
                id: job.identity.id.clone(),
                claimant: Claimant::fence(job.standing.fence),
                outcome,
            });
            false
        });
        if !settlements.is_empty()
            && let Err(error) = Box::pin(self.queue_at(queue).claims().settle(settlements)).await
        {
            UNSETTLED.warn(&error);
        }
    }
}

fn failure(schema: &Schema, job: &Job) -> Option<Outcome> {
    let message = format!("the payload {}", schema.misfit(&job.identity.payload)?);
    // A job queue retries even a business failure, and waiting would only hold up the lane.
    let retry_after = Some(acta_core::Span::from_millis(0));
    Some(Outcome::Failed(Failure {
        code: Some("schema".into()),
        retry_after,
        ..Failure::new(FailureKind::Business, message)
    }))
}
