//! Checks that the transactions in which a run has saved steps have committed.

use std::time::Duration;

use acta_core::Result;
use acta_core::rules::waits::{Excerpt, TentativeStep, WaitAnswer, WaitQuestion};
use tokio::time::Instant;

use super::Context;
use super::progress::within;
use crate::JobError;

/// How often to look whether a transaction on SQLite has committed.
const COMMIT_POLL: Duration = Duration::from_millis(10);

impl Context {
    async fn ask_ledger(&self, question: &WaitQuestion) -> Result<WaitAnswer> {
        let store = &*self.queue().store;
        let (mut answer, _) = Excerpt::default().resolve(store, self.id(), question, self.now()).await?;
        answer.complete(store, self.id()).await.map(|()| answer)
    }

    /// Asks whether a step of this run has not committed. With `outer`, only the steps inside that one count.
    async fn uncommitted(&self, outer: Option<&str>) -> Result<WaitAnswer> {
        let counts = |around: &[String]| outer.is_none_or(|outer| around.iter().any(|step| step == outer));
        let steps =
            self.run().in_transactions.iter().filter(|step| counts(step.1)).map(|step| step.0.clone()).collect();
        let last = self.run().last_saved.clone().filter(|_| outer.is_none());
        self.ask_ledger(&WaitQuestion::Committed { steps, last }).await
    }

    pub(super) async fn require_commits(&self, outer: Option<&str>) -> Result<(), JobError> {
        if self.run().in_transactions.is_empty() {
            return Ok(());
        }
        refuse_uncommitted(self.with_retries(|| self.uncommitted(outer)).await?)
    }

    /// The steps that must not have been rolled back when the call with this id begins. A repeat of one of them needs
    /// none, nor does a call inside that. Those inside the steps of other branches are covered by their outcomes.
    pub(super) fn steps_before(&self, call: Option<&str>) -> Vec<TentativeStep> {
        let (within, run) = (within(), self.run());
        if within.iter().map(String::as_str).chain(call).any(|id| run.in_transactions.contains_key(id)) {
            return Vec::new();
        }
        let is_visible = |step| run.in_transactions.get(step).is_some_and(|around| within.starts_with(around));
        run.watched.iter().filter(|watched| is_visible(&watched.step)).cloned().collect()
    }

    /// Ends a run that is about to go on from a rolled-back step. A later run would repeat that step, and take both paths.
    pub(super) async fn check_not_rolled_back(&self, call: Option<&str>) -> Result<(), JobError> {
        let calls = self.steps_before(call);
        if calls.is_empty() {
            return Ok(());
        }
        let answer = if self.queue().store.is_parallel() {
            let question = WaitQuestion::RolledBack { calls: calls.clone(), last: self.run().last_saved.clone() };
            Box::pin(self.with_retries(|| self.ask_ledger(&question))).await
        } else {
            Box::pin(self.await_commits(&calls)).await
        };
        let answer = answer.map_err(|error| self.halt(error.into()))?;
        self.run().watched.retain(|watched| !calls.contains(watched) || answer.open.contains(&watched.step));
        refuse_uncommitted(answer).map_err(|error| self.halt(error))
    }

    /// SQLite shows no open transactions. But one that stays open would lock out whatever begins now.
    async fn await_commits(&self, calls: &[TentativeStep]) -> Result<WaitAnswer> {
        let steps = calls.iter().map(|call| call.step.clone()).collect();
        let (question, start) = (WaitQuestion::Committed { steps, last: None }, Instant::now());
        loop {
            let answer = self.with_retries(|| self.ask_ledger(&question)).await?;
            if answer.uncommitted.is_none() || start.elapsed() >= super::SILENCE {
                return Ok(answer);
            }
            tokio::time::sleep(COMMIT_POLL).await;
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

pub(super) fn refuse_uncommitted(answer: WaitAnswer) -> Result<(), JobError> {
    match answer.uncommitted {
        None => Ok(()),
        Some(message) if answer.is_final => Err(JobError::for_good("uncommitted", message)),
        Some(message) => Err(JobError::system(message).with_code("uncommitted")),
    }
}
