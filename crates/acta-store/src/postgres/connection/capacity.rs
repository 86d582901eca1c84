//! Decides which call gets a pooled connection, and how long the call may wait for a lock.
//!
//! An application's open transaction can block any number of calls. They must not take all connections, so one is kept
//! available: a call that meets a lock on that connection releases it soon, and tries again later.
//!
//! A quota per queue would not help with several blocked queues, or with the other keys of a blocked one.

use std::sync::Arc;
use std::time::Duration;

use acta_core::Format;
use tokio::sync::{Mutex, OwnedSemaphorePermit, Semaphore};
use tokio::time::{Instant, sleep, timeout};

/// How long a call waits for locks before it fails as busy.
const LOCK_WAIT: Duration = Duration::from_secs(5);
/// The lock wait on the last connection. It covers ordinary contention, and shrinks as blocked calls pile up.
const BRIEF_WAIT: Duration = Duration::from_millis(200);
const MIN_WAIT: Duration = Duration::from_millis(5);
/// How long an urgent call waits for a shared connection before it takes the reserved one.
const RESERVE_AFTER: Duration = Duration::from_millis(500);
/// Smaller pools reserve no connection.
const RESERVE_FROM: usize = 4;

/// The kind of a call.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Call {
    /// A readiness check or a token lookup. It is short, and waits only for locks on the whole ledger.
    Urgent,
    /// Urgent, and allowed even if the ledger no longer admits this release.
    Heartbeat,
    /// A settle or a report. Also allowed if the ledger no longer admits this release.
    Result,
    /// A settle with a claim. It gives up early, because its worker's results wait for it while their leases run out.
    Exchange,
    /// An outbox delivery. It gives up early, because the relay has other queues to serve.
    Delivery,
    /// An add for several callers. It waits only for ordinary contention, because most of them do not need the lock.
    SharedAdd,
    /// An add that this process has joined with other adds or a claim. Each can go alone at little cost, so it hardly waits.
    JoinedAdd,
    /// Reports that this process has joined. It waits like `JoinedAdd`, and is allowed like `Result`.
    JoinedResult,
    Other,
}

impl Call {
    fn is_urgent(self) -> bool {
        matches!(self, Self::Urgent | Self::Heartbeat)
    }

    /// The value of the setting `acta.format`, by which the functions decide whether the caller is admitted. Any value
    /// also tells them that the transaction is the library's own.
    pub(crate) fn declared_format(self) -> String {
        if matches!(self, Self::Heartbeat | Self::Result | Self::JoinedResult) {
            i32::MAX.to_string()
        } else {
            Format::CURRENT.to_string()
        }
    }
}

#[derive(Debug)]
pub(crate) struct Capacity {
    /// Calls that are not urgent queue here, so that an urgent one has at most one of them ahead of it.
    line: Mutex<()>,
    shared: Arc<Semaphore>,
    reserved: Arc<Semaphore>,
    /// Permits to wait long for a lock: one fewer than there are shared connections.
    long_waits: Arc<Semaphore>,
    /// Counts the calls that have met a lock. Each of them holds a clone.
    blocked: Arc<()>,
}

impl Capacity {
    pub(crate) fn new(size: usize) -> Self {
        let [shared, reserved, long_waits] = permits(size).map(|permits| Arc::new(Semaphore::new(permits)));
        Self { line: Mutex::default(), shared, reserved, long_waits, blocked: Arc::default() }
    }

    /// Follows a pool that has grown.
    pub(crate) fn grow(&self, from: usize, to: usize) {
        let added = permits(to).into_iter().zip(permits(from)).map(|(after, before)| after.saturating_sub(before));
        for (semaphore, added) in [&self.shared, &self.reserved, &self.long_waits].into_iter().zip(added) {
            semaphore.add_permits(added);
        }
    }

    /// Waits for a permit to use a connection.
    pub(crate) async fn admit(&self, call: Call) -> OwnedSemaphorePermit {
        if !call.is_urgent() {
            let _front = self.line.lock().await;
            return acquire(&self.shared).await;
        }
        let reserved = async {
            sleep(RESERVE_AFTER).await;
            acquire(&self.reserved).await
        };
        tokio::select! {
            biased;
            permit = acquire(&self.shared) => permit,
            permit = reserved => permit,
        }
    }

    /// Starts the time in which a call may wait for locks.
    pub(crate) fn lock_budget(&self, call: Call) -> LockBudget<'_> {
        let limit = match call {
            Call::Exchange => Duration::from_secs(1),
            Call::Delivery => Duration::from_secs(2),
            Call::SharedAdd => BRIEF_WAIT,
            Call::JoinedAdd | Call::JoinedResult => Duration::from_millis(25),
            Call::Urgent | Call::Heartbeat | Call::Result | Call::Other => LOCK_WAIT,
        };
        let deadline = Instant::now() + limit;
        LockBudget { capacity: self, call, deadline, pause: BRIEF_WAIT / 2, long_wait: None, blocked: None }
    }
}

/// The numbers of shared connections, reserved connections and long waits in a pool of this size.
fn permits(size: usize) -> [usize; 3] {
    let reserved = usize::from(size >= RESERVE_FROM);
    [size - reserved, reserved, size - reserved - 1]
}

async fn acquire(semaphore: &Arc<Semaphore>) -> OwnedSemaphorePermit {
    Arc::clone(semaphore).acquire_owned().await.expect("the semaphore is never closed")
}

/// The lock waits of one call, over all its attempts.
pub(crate) struct LockBudget<'c> {
    capacity: &'c Capacity,
    call: Call,
    deadline: Instant,
    pause: Duration,
    long_wait: Option<OwnedSemaphorePermit>,
    blocked: Option<Arc<()>>,
}

impl LockBudget<'_> {
    fn left(&self) -> Duration {
        self.deadline.saturating_duration_since(Instant::now())
    }

    /// The `lock_timeout` of the next attempt, in milliseconds.
    pub(crate) fn timeout_ms(&mut self) -> String {
        let mut wait = self.left();
        if !self.call.is_urgent() && self.long_wait.is_none() {
            self.long_wait = Arc::clone(&self.capacity.long_waits).try_acquire_owned().ok();
            if self.long_wait.is_none() {
                let blocked = u32::try_from(Arc::strong_count(&self.capacity.blocked)).unwrap_or(u32::MAX);
                wait = wait.min(BRIEF_WAIT / blocked.saturating_pow(2));
            }
        }
        (wait.max(MIN_WAIT).as_millis() + 1).to_string()
    }

    /// After an attempt has timed out, waits without a connection. Returns whether there is time for another.
    pub(crate) async fn pause(&mut self) -> bool {
        self.blocked.get_or_insert_with(|| Arc::clone(&self.capacity.blocked));
        let pause = self.pause.min(self.left());
        self.pause *= 2;
        if self.long_wait.take().is_some() {
            // The attempt set a shorter timeout itself, to let other calls through.
            sleep(pause).await;
        } else {
            self.long_wait = timeout(pause, acquire(&self.capacity.long_waits)).await.ok();
        }
        !self.left().is_zero()
    }
}
