//! Keeps handlers that block their thread from stopping the runtime, and with it the heartbeats and the other jobs.
//!
//! This needs a multi-threaded runtime. On a single thread, only the health probe notices.

use std::future::poll_fn;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::sync::mpsc::{self, RecvTimeoutError};
use std::time::Duration;

use tokio::runtime::{Handle, RuntimeFlavor};

use crate::Next;

const NUDGE_INTERVAL: Duration = Duration::from_millis(250);

/// How many handlers of this process are being polled, or are about to be, on a thread that their runtime relies on.
static IN_PLACE: AtomicUsize = AtomicUsize::new(0);

/// One handler's share of [`IN_PLACE`], released on drop, including during a panic.
struct InPlacePermit;

impl InPlacePermit {
    fn take(permits: usize) -> Option<Self> {
        let (taken, permit) = (IN_PLACE.fetch_add(1, Relaxed), Self);
        (taken < permits).then_some(permit)
    }
}

impl Drop for InPlacePermit {
    fn drop(&mut self) {
        IN_PLACE.fetch_sub(1, Relaxed);
    }
}

/// Leaves one of the runtime's threads free of handlers, for as long as it exists.
#[derive(Default)]
pub(crate) struct BlockingGuard {
    /// How many handlers may be polled in place at once; `None` if the runtime cannot hand its work to another thread.
    permits: Option<usize>,
    /// Dropping it ends the thread that nudges the runtime.
    _nudging: Option<mpsc::Sender<()>>,
}

impl BlockingGuard {
    pub(crate) fn start() -> Self {
        let runtime = Handle::current();
        if runtime.runtime_flavor() != RuntimeFlavor::MultiThread {
            return Self::default();
        }
        let (permits, (nudging, stopped)) = (runtime.metrics().num_workers() - 1, mpsc::channel());
        // If the blocked thread was the one that watched the timers and sockets, the others sleep until a task arrives.
        let nudge = move || {
            while stopped.recv_timeout(NUDGE_INTERVAL) == Err(RecvTimeoutError::Timeout) {
                if IN_PLACE.load(Relaxed) > 0 {
                    runtime.spawn(async {});
                }
            }
        };
        if let Err(error) = std::thread::Builder::new().name("acta-nudge".into()).spawn(nudge) {
            tracing::warn!(%error, "could not start a thread, so a handler that blocks may stop this worker");
        }
        Self { permits: Some(permits), _nudging: Some(nudging) }
    }

    /// Polls a handler and drops `first` after the first poll. A task woken any sooner would wait for this thread.
    pub(crate) fn guard<T, O>(&self, mut running: Next<O>, first: T) -> impl Future<Output = O> + use<T, O> {
        let (permits, mut first) = (self.permits, Some(first));
        poll_fn(move |context| {
            let _first = first.take();
            match permits.map(InPlacePermit::take) {
                Some(None) => tokio::task::block_in_place(|| running.as_mut().poll(context)),
                _permit => running.as_mut().poll(context),
            }
        })
    }
}
