//! Batches concurrent requests: those that arrive while a call is in flight go together in the next one.

use std::collections::HashMap;
use std::hash::Hash;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use acta_core::{Error, Result};
use tokio::sync::oneshot;

const MAX_REQUESTS: usize = 1_000;
/// A batch takes no more requests once it has this size.
pub(crate) const MAX_BYTES: usize = 4 << 20;

#[derive(Debug)]
struct Pending<T, R> {
    request: T,
    bytes: usize,
    reply: oneshot::Sender<Result<R>>,
}

type Queues<K, T, R> = HashMap<K, Vec<Pending<T, R>>>;

/// The waiting requests, by a key such as their queue. A key has an entry exactly while a task is sending for it.
#[derive(Debug)]
pub struct Batcher<K, T, R>(Mutex<Queues<K, T, R>>);

impl<K, T, R> Default for Batcher<K, T, R> {
    fn default() -> Self {
        Self(Mutex::default())
    }
}

impl<K, T, R> Batcher<K, T, R> {
    fn queues(&self) -> MutexGuard<'_, Queues<K, T, R>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl<K: Clone + Eq + Hash + Send + 'static, T: Send + 'static, R: Send + 'static> Batcher<K, T, R> {
    /// Submits a request. `send` returns one result per request, and may be used for other callers' requests too.
    pub async fn submit<F>(
        self: &Arc<Self>,
        key: K,
        request: T,
        bytes: usize,
        send: impl Fn(Vec<T>) -> F + Send + 'static,
    ) -> Result<R>
    where
        F: Future<Output = Vec<Result<R>>> + Send,
    {
        let ((reply, result), mut is_first) = (oneshot::channel(), false);
        self.queues()
            .entry(key.clone())
            .or_insert_with(|| {
                is_first = true;
                Vec::new()
            })
            .push(Pending { request, bytes, reply });
        if is_first {
            let mut sender = Sender { batcher: Arc::clone(self), key: Some(key) };
            // Use a separate task, so that a caller that stops waiting does not fail the others.
            tokio::spawn(async move {
                while let Some(batch) = sender.next_batch() {
                    let (requests, replies): (_, Vec<_>) =
                        batch.into_iter().map(|pending| (pending.request, pending.reply)).unzip();
                    let call = send(requests);
                    for (reply, result) in replies.into_iter().zip(call.await) {
                        let _ = reply.send(result);
                    }
                    // Let the callers that just got their results join the next batch.
                    tokio::task::yield_now().await;
                }
            });
        }
        result.await.map_err(|_| Error::outcome_unknown("the ledger", "the call was dropped"))?
    }
}

/// Divides the results of one call among its requests, each of which takes the next `count`. All get its error.
pub fn share_out<R>(results: Result<Vec<R>>, counts: impl Iterator<Item = usize>) -> Vec<Result<Vec<R>>> {
    let mut results = results.map(Vec::into_iter);
    counts.map(|count| Ok(results.as_mut().map_err(|error| error.clone())?.take(count).collect())).collect()
}

struct Sender<K: Eq + Hash, T, R> {
    batcher: Arc<Batcher<K, T, R>>,
    /// `None` once the entry is removed.
    key: Option<K>,
}

impl<K: Eq + Hash, T, R> Sender<K, T, R> {
    fn next_batch(&mut self) -> Option<Vec<Pending<T, R>>> {
        let mut queues = self.batcher.queues();
        let waiting = queues.get_mut(self.key.as_ref()?)?;
        if waiting.is_empty() {
            queues.remove(&self.key.take()?);
            return None;
        }
        let mut total = 0;
        let count = waiting
            .iter()
            .take(MAX_REQUESTS)
            .take_while(|pending| {
                total += pending.bytes;
                total - pending.bytes < MAX_BYTES
            })
            .count();
        Some(waiting.drain(..count).collect())
    }
}

/// After a panic or a runtime shutdown, the next request starts a new task.
impl<K: Eq + Hash, T, R> Drop for Sender<K, T, R> {
    fn drop(&mut self) {
        if let Some(key) = &self.key {
            self.batcher.queues().remove(key);
        }
    }
}
