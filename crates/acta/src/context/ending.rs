//! What the journal adds to the outcome that a handler has returned.

use acta_core::interface::{Failure, Outcome};
use acta_core::rules::conclusion::FailureOrigin;
use acta_store::TransactionFault;

use super::Context;
use crate::JobError;
use crate::error::transaction_fault;

impl Context {
    /// Saves what the next run needs, and replaces an outcome that must not stand.
    pub(crate) async fn end_journal(&self, outcome: &mut Outcome) {
        if self.inner.emitter.get().is_some() {
            Box::pin(self.end_stream(outcome)).await;
        } else if !self.inner.kept.initialized() && self.check_not_halted().is_ok() {
            return;
        }
        let ended = Box::pin(self.prepare_end(outcome)).await.and_then(|()| self.check_not_halted());
        if let Err(error) = ended {
            *outcome = error.into_outcome();
        }
        if let Outcome::Failed(failure) = outcome {
            self.explain(failure);
        }
        // A task that the handler has left behind must save nothing more.
        self.halt(JobError::system("the handler has ended"));
    }

    async fn prepare_end(&self, outcome: &Outcome) -> Result<(), JobError> {
        self.check_not_halted()?;
        match outcome {
            Outcome::Succeeded(_) | Outcome::Wait { .. } | Outcome::Snooze(_) if self.is_waiting() => {
                self.require_commits(None).await?;
                self.flush().await
            }
            Outcome::Succeeded(_) => {
                self.require_commits(None).await?;
                self.return_signals().await?;
                self.check_children().await
            }
            // That includes holding a limit, after which the step that was refused must run again.
            _ => Ok(()),
        }
    }

    /// Notes the facts from which the ledger decides what a failure costs the job.
    fn explain(&self, failure: &mut Failure) {
        let run = self.run();
        let origin = match transaction_fault(failure).filter(|_| run.has_transactions) {
            _ if failure.step.as_ref().is_some_and(|step| run.saved_failures.contains(step)) => {
                Some(FailureOrigin::SavedStep)
            }
            Some(TransactionFault::Conflict) => Some(FailureOrigin::Conflict),
            Some(TransactionFault::ConnectionLost) => Some(FailureOrigin::Ledger),
            None => None,
        };
        if let Some(origin) = origin {
            self.inner.origin.get_or_init(|| origin);
        } else if self.inner.origin.get().is_none() {
            // A step that has used its tries must not get another from the job's next attempt.
            failure.is_final |= run.unsaved.iter().filter_map(|entry| entry.failure.as_ref()).any(|step| step.is_final);
        }
    }
}
