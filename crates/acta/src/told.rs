//! The stop signal from a worker to a running handler.

use std::sync::{Mutex, MutexGuard, PoisonError};

use acta_core::worker::Word;
use tokio::sync::Notify;

/// The latest stop reason sent to a handler. Every job needs one, and a `watch` channel would be ten times as large.
#[derive(Debug, Default)]
pub(crate) struct Told {
    word: Mutex<Option<Word>>,
    changed: Notify,
}

impl Told {
    fn lock(&self) -> MutexGuard<'_, Option<Word>> {
        // No code panics while holding this lock.
        self.word.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) fn tell(&self, word: Word) {
        *self.lock() = Some(word);
        self.changed.notify_waiters();
    }

    pub(crate) fn word(&self) -> Option<Word> {
        *self.lock()
    }

    /// Waits for a stop reason that differs from `known`.
    pub(crate) async fn other_than(&self, known: Option<Word>) -> Word {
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
        let signal = Arc::new(Told::default());
        let listener = Arc::clone(&signal);
        let received = tokio::spawn(async move {
            let first = listener.other_than(None).await;
            (first, listener.other_than(Some(first)).await)
        });
        tokio::task::yield_now().await;
        signal.tell(Word::Cancel);
        tokio::task::yield_now().await;
        signal.tell(Word::Cancel);
        let second = timeout(Duration::from_secs(1), signal.other_than(Some(Word::Cancel)));
        assert!(second.await.is_err(), "a repeated reason should not wake the waiter");
        signal.tell(Word::Lost);
        assert_eq!(received.await.unwrap(), (Word::Cancel, Word::Lost));
        assert_eq!(signal.other_than(None).await, Word::Lost, "a late waiter should see the latest reason");
    }
}
