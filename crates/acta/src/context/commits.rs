//! Checks that the transactions in which a run has saved steps have committed.

use acta_core::Result;
use acta_core::internal::{Excerpt, WaitAnswer, WaitQuestion};

use super::Context;
use crate::JobError;

impl Context {
    /// Asks whether a step of this run has not committed. With `outer`, only the steps inside that one count.
    async fn uncommitted(&self, outer: Option<&str>) -> Result<WaitAnswer> {
        let counts = |around: &[String]| outer.is_none_or(|outer| around.iter().any(|step| step == outer));
        let steps =
            self.run().in_transactions.iter().filter(|step| counts(step.1)).map(|step| step.0.clone()).collect();
        let last = self.run().last_begun.clone().filter(|_| outer.is_none());
        let question = WaitQuestion::Committed { steps, last };
        let (answer, _) = Excerpt::default().resolve(&*self.queue().store, self.id(), &question, self.now()).await?;
        Ok(answer)
    }

    pub(super) async fn require_commits(&self, outer: Option<&str>) -> Result<(), JobError> {
        if self.run().in_transactions.is_empty() {
            return Ok(());
        }
        let answer = self.with_retries(|| self.uncommitted(outer)).await?;
        match answer.uncommitted {
            None => Ok(()),
            Some(message) if answer.is_final => Err(JobError::for_good("uncommitted", message)),
            Some(message) => Err(JobError::system(message).with_code("uncommitted")),
        }
    }

    /// Gives up a write that gets no answer from SQLite while a step has not committed. The handler's own transaction
    /// then holds the write lock, and would keep every other process waiting too.
    pub(super) async fn unless_locked_out<T>(&self, write: impl Future<Output = Result<T>>) -> Result<T> {
        if self.run().in_transactions.is_empty() {
            return write.await;
        }
        let mut write = std::pin::pin!(write);
        loop {
            if let Ok(written) = tokio::time::timeout(super::SILENCE, &mut write).await {
                return written;
            }
            if !self.queue().store.is_parallel()
                && let Some(message) = self.uncommitted(None).await?.uncommitted
            {
                return Err(acta_core::Error::conflict(message));
            }
        }
    }
}
