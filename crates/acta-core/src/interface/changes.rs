//! Notifies waiting workers that a namespace may have claimable jobs.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, PoisonError};

use event_listener::Event;

use crate::value::Namespace;

/// Tracks the watchers and the change counter of each namespace.
///
/// A store reports a change once it is durable. Namespaces that were never watched use no memory.
#[derive(Debug, Default)]
pub struct Changes {
    channels: Mutex<BTreeMap<Namespace, Arc<Channel>>>,
}

#[derive(Debug, Default)]
struct Channel {
    /// Incremented by every change.
    version: AtomicU64,
    event: Event,
    waiting: AtomicUsize,
}

impl Channel {
    fn bump(&self) {
        self.version.fetch_add(1, Ordering::SeqCst);
        self.event.notify(usize::MAX);
    }
}

/// A subscription to the changes of a namespace. Dropping it unsubscribes.
#[derive(Debug)]
pub struct Watch(Arc<Channel>);

impl Watch {
    /// Waits until the change counter differs from `seen`, then returns it.
    pub async fn after(&self, seen: Option<u64>) -> u64 {
        loop {
            // Listen before reading the counter, so that a concurrent change is not missed.
            let listener = self.0.event.listen();
            let version = self.0.version.load(Ordering::SeqCst);
            if seen != Some(version) {
                return version;
            }
            listener.await;
        }
    }
}

impl Drop for Watch {
    fn drop(&mut self) {
        self.0.waiting.fetch_sub(1, Ordering::SeqCst);
    }
}

impl Changes {
    /// Wakes the namespace's watchers, because a job may have become claimable.
    pub fn note(&self, namespace: &Namespace) {
        if let Some(channel) = self.lock().get(namespace) {
            channel.bump();
        }
    }

    /// Wakes all watchers. Used when the changed namespace is unknown.
    pub fn note_all(&self) {
        for channel in self.lock().values() {
            channel.bump();
        }
    }

    /// The namespaces that currently have watchers.
    pub fn awaited(&self) -> Vec<Namespace> {
        let is_awaited = |(_, channel): &(&Namespace, &Arc<Channel>)| channel.waiting.load(Ordering::SeqCst) > 0;
        self.lock().iter().filter(is_awaited).map(|(namespace, _)| namespace.clone()).collect()
    }

    /// Whether any namespace has a watcher.
    pub fn is_awaited(&self) -> bool {
        self.lock().values().any(|channel| channel.waiting.load(Ordering::SeqCst) > 0)
    }

    /// Subscribes to the changes of a namespace.
    pub fn watch(&self, namespace: &Namespace) -> Watch {
        let channel = Arc::clone(self.lock().entry(namespace.clone()).or_default());
        channel.waiting.fetch_add(1, Ordering::SeqCst);
        Watch(channel)
    }

    fn lock(&self) -> std::sync::MutexGuard<'_, BTreeMap<Namespace, Arc<Channel>>> {
        // No code panics while holding this lock.
        self.channels.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
