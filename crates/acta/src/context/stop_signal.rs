//! The stop signal from a worker to a running handler.

use std::sync::{Mutex, MutexGuard, PoisonError};

use acta_core::interface::Outcome;
use acta_core::loops::worker::StopReason;
use acta_core::rules::conclusion::{RunFacts, StopCause};
use acta_core::rules::plan::Plan;
use tokio::sync::Notify;

use crate::stop_signals;

/// The latest stop reason sent to a handler. Every job needs one, and a `watch` channel would be ten times as large.
#[derive(Debug)]
pub(crate) struct StopSignal {
    word: Mutex<Option<StopReason>>,
    changed: Notify,
    /// Whether the process had got a stop signal before the job began. That one is no excuse.
    follows_signal: bool,
    /// The success that the handler has written in its own transaction. The end of its lease is then expected.
    completion: Mutex<Option<Box<Outcome>>>,
}

impl Default for StopSignal {
    fn default() -> Self {
        let (word, changed, completion) = Default::default();
        Self { word, changed, follows_signal: stop_signals::was_handled(), completion }
    }
}

impl StopSignal {
    fn lock(&self) -> MutexGuard<'_, Option<StopReason>> {
        // No code panics while holding this lock.
        self.word.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) fn tell(&self, word: StopReason) {
        *self.lock() = Some(word);
        self.changed.notify_waiters();
    }

    pub(crate) fn word(&self) -> Option<StopReason> {
        *self.lock()
    }

    /// The facts about the run that its worker knows.
    pub(crate) fn facts(&self, plan: Plan) -> RunFacts {
        let mut facts = RunFacts::under(plan);
        facts.after_signal = !self.follows_signal && stop_signals::was_sent();
        facts.stop = self.word().map(|word| match word {
            StopReason::Cancel => StopCause::Cancel,
            StopReason::Lost => StopCause::Lost,
            StopReason::Stop => StopCause::Shutdown,
        });
        facts
    }

    #[cfg(any(feature = "rusqlite", feature = "sqlx-sqlite", feature = "sqlx-postgres", feature = "tokio-postgres"))]
    pub(crate) fn complete(&self, success: Outcome) {
        *self.completion.lock().unwrap_or_else(PoisonError::into_inner) = Some(Box::new(success));
    }

    pub(crate) fn completion(&self) -> Option<Outcome> {
        self.completion.lock().unwrap_or_else(PoisonError::into_inner).as_deref().cloned()
    }

    /// Waits for a stop reason that differs from `known`.
    pub(crate) async fn changed_from(&self, known: Option<StopReason>) -> StopReason {
        loop {
            // Subscribe before reading, so that a concurrent update is not missed.
            let changed = self.changed.notified();
            match self.word() {
                Some(word) if Some(word) != known => return word,
                _ => changed.await,
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;
    use std::time::Duration;

    use tokio::time::timeout;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn waiter_sees_only_new_stop_reasons() {
        let signal = Arc::new(StopSignal::default());
        let listener = Arc::clone(&signal);
        let received = tokio::spawn(async move {
            let first = listener.changed_from(None).await;
            (first, listener.changed_from(Some(first)).await)
        });
        tokio::task::yield_now().await;
        signal.tell(StopReason::Cancel);
        tokio::task::yield_now().await;
        signal.tell(StopReason::Cancel);
        let second = timeout(Duration::from_secs(1), signal.changed_from(Some(StopReason::Cancel)));
        assert!(second.await.is_err(), "a repeated reason should not wake the waiter");
        signal.tell(StopReason::Lost);
        assert_eq!(received.await.unwrap(), (StopReason::Cancel, StopReason::Lost));
        assert_eq!(signal.changed_from(None).await, StopReason::Lost, "a late waiter should see the latest reason");
    }
}
