//! Asks the ledger for signals, and gives it back those of the calls that the handler has dropped.

use std::sync::Arc;
use std::time::Duration;

use acta_core::interface::Claimant;
use acta_core::model::steps::StepName;
use acta_core::rules::waits::{WaitAnswer, WaitQuestion, ended_wait};
use acta_core::{Error, Result, Span};

use super::Context;
use crate::JobError;

/// A wait for a signal, or a take, that the handler has dropped. The ledger may have bound signals to it by then.
#[derive(Clone, Debug)]
pub(super) struct DroppedCall {
    pub(super) key: String,
    /// The steps around it. If a try of one fails, the next try comes to the call again.
    pub(super) within: Vec<String>,
    pub(super) open_for: Duration,
}

impl Context {
    /// Only the ledger has the signals that have arrived since the claim, or were kept for later waits.
    pub(super) async fn ask_for_signals(&self, question: &WaitQuestion) -> Result<WaitAnswer> {
        if let Some(known) = ended_wait(&*self.saved().await?, question)? {
            return Ok(known);
        }
        let mut answer = self.ask_in_turn(question).await?;
        let values = answer.entry_value.iter_mut().chain(&mut answer.entry_values);
        for (name, value) in answer.entry.iter().chain(&answer.entries).zip(values) {
            *value =
                self.encryption().decrypt_step(name, value).inspect_err(|error| self.note_if_undecrypted(error))?;
        }
        Ok(answer)
    }

    /// Whether the earlier runs have gone on beyond the call with this key, and this run has not caught up. Those runs
    /// have not dropped the call, or they would have said so before they saved anything else.
    pub(super) fn is_behind_at(&self, key: &str) -> bool {
        let (run, id) = (self.run(), key.split_once(':').unwrap_or_default().1);
        let is_own = |last: &str| [StepName::Begun(id), StepName::Inbox(id)].contains(&StepName::parse(last));
        let is_unread = self.fence() > 1 && !self.inner.kept.initialized();
        is_unread || run.silent_until.as_ref().is_some_and(|last| !run.reached.contains(last) && !is_own(last))
    }

    /// Lets later calls have the signals of the dropped ones.
    pub(super) async fn return_signals(&self) -> Result<(), JobError> {
        let dropped = self.run().dropped_calls.clone();
        let Some(longest) = dropped.iter().map(|call| call.open_for).max() else { return Ok(()) };
        let keys: Vec<_> = dropped.into_iter().map(|call| call.key).collect();
        let question =
            WaitQuestion::Dropped { keys: keys.clone(), after_ms: Span::of(longest).as_millis().unsigned_abs() };
        Box::pin(self.ask_in_turn(&question)).await.map_err(|error| self.halt(error.into()))?;
        self.run().dropped_calls.retain(|call| !keys.contains(&call.key));
        Ok(())
    }

    /// Asks one question at a time, so that two branches cannot take the same signal. A question keeps its turn to its
    /// end even if its caller is dropped, so the next one knows what it has bound.
    pub(super) async fn ask_in_turn(&self, question: &WaitQuestion) -> Result<WaitAnswer> {
        let turn = Arc::new(Arc::clone(&self.inner.signal_turn).lock_owned().await);
        let ask = || {
            let (context, question, turn) = (self.clone(), question.clone(), Arc::clone(&turn));
            let asking = tokio::spawn(async move {
                let (_turn, claimant) = (turn, Claimant::fence(context.fence()));
                let jobs = context.queue().ledger.jobs();
                Box::pin(jobs.answer(context.namespace(), context.job(), claimant, &question, true)).await
            });
            async { asking.await.unwrap_or_else(|error| Err(Error::conflict(error.to_string()))) }
        };
        Box::pin(self.unless_locked_out(self.with_retries(ask))).await
    }
}
