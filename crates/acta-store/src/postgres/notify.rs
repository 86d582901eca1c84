//! Announces changes: directly within the process, and by NOTIFY to other processes.
//!
//! NOTIFY takes a global lock until its transaction ends, which would prevent group commit. It is therefore sent after
//! the commit, and changes made while a NOTIFY is in flight share the next one.
//!
//! A process also receives its own notifications, after it has woken its workers directly. So that it can skip them, it
//! first sends their number on a channel of its own. Those of one transaction arrive together and in order.

use std::collections::BTreeSet;
use std::hash::{BuildHasher as _, RandomState};
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use acta_core::interface::Changes;
use acta_core::{Namespace, Result};
use tokio::sync::oneshot;
use tokio::time::sleep;
use tokio_postgres::Row;

use super::connection::capacity::Call;
use super::connection::{Connections, Statement};
use super::following::Followed;
use super::listener;
use super::session::{params, statement};

/// The minimum interval between two NOTIFY statements.
const PAUSE: Duration = Duration::from_millis(5);
/// After this many calls, preparing statements is worth the check for a pooler.
const CALLS_BEFORE_PROBE: usize = 50;

#[derive(Debug)]
pub(super) struct Notifier {
    pub(super) changes: Arc<Changes>,
    pub(super) followed: Followed,
    pub(super) db: Arc<Connections>,
    pub(super) own_channel: String,
    /// The payloads of the next NOTIFY.
    pending: Mutex<BTreeSet<String>>,
    is_sending: AtomicBool,
    /// Dropping this sender stops the listener.
    listener: Mutex<Option<oneshot::Sender<()>>>,
    /// How many listeners get notifications. One that was stopped may end after the next has begun.
    pub(super) listening: AtomicUsize,
    calls: AtomicUsize,
}

pub(super) fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    // No code panics while holding these locks.
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

impl Notifier {
    pub(super) fn new(db: Arc<Connections>) -> Self {
        Self {
            changes: Arc::default(),
            followed: Followed::default(),
            db,
            own_channel: format!("acta_{:x}", RandomState::new().hash_one(std::process::id())),
            pending: Mutex::default(),
            is_sending: AtomicBool::new(false),
            listener: Mutex::default(),
            listening: AtomicUsize::new(0),
            calls: AtomicUsize::new(0),
        }
    }

    /// Counts a call. A process that only enqueues also needs to learn whether it can prepare statements.
    pub(super) fn called(self: &Arc<Self>) {
        if !self.db.prepares() && self.calls.fetch_add(1, Ordering::Relaxed) + 1 == CALLS_BEFORE_PROBE {
            tokio::spawn(listener::probe_once(Arc::downgrade(self)));
        }
    }

    /// Wakes this process's workers.
    pub(super) fn wake_local(&self, namespace: &Namespace) {
        self.changes.note(namespace);
    }

    /// Wakes the workers of all processes.
    pub(super) fn notify(self: &Arc<Self>, namespace: &Namespace) {
        self.wake_local(namespace);
        self.send_soon(namespace.to_string());
    }

    /// Wakes all who wait in this process, because notifications may have been missed.
    pub(super) fn wake_all(&self) {
        self.changes.note_all();
        self.followed.changes.note_all();
    }

    pub(super) fn send_soon(self: &Arc<Self>, payload: String) {
        lock(&self.pending).insert(payload);
        if !self.is_sending.swap(true, Ordering::SeqCst) {
            tokio::spawn(Arc::clone(self).send_pending(Duration::ZERO));
        }
    }

    /// Whether the caller may send a NOTIFY itself. If so, other changes are collected during a pause.
    fn take_turn(self: &Arc<Self>) -> bool {
        let is_quiet = !self.is_sending.swap(true, Ordering::SeqCst);
        if is_quiet {
            tokio::spawn(Arc::clone(self).send_pending(PAUSE));
        }
        is_quiet
    }

    /// Like `notify`, but waits for the NOTIFY, so that a short-lived process cannot lose it. If a NOTIFY was just
    /// sent, the change joins the next one and the call does not wait.
    pub(super) async fn notify_now(self: &Arc<Self>, namespace: &Namespace) {
        if self.take_turn() {
            self.wake_local(namespace);
            let _ = self.send(vec![namespace.to_string()]).await;
        } else {
            self.notify(namespace);
        }
    }

    /// Runs a statement that changes a queue, and then does what `notify_now` does.
    pub(super) async fn after(
        self: &Arc<Self>,
        call: Call,
        namespace: &Namespace,
        change: Statement<'_>,
    ) -> Result<Vec<Row>> {
        let paths = vec![namespace.to_string()];
        let notification: Statement<'_> =
            (statement!("notify"), params![paths => TEXT_ARRAY, self.own_channel => TEXT]);
        let follower = self.take_turn().then_some(notification);
        let rows = self.db.all_then(call, Some(namespace.family()), change, follower).await?;
        match follower {
            Some(_) => self.wake_local(namespace),
            None => self.notify_now(namespace).await,
        }
        Ok(rows)
    }

    pub(super) async fn send(&self, payloads: Vec<String>) -> Result<()> {
        self.db
            .all(None, statement!("notify"), params![payloads => TEXT_ARRAY, self.own_channel => TEXT])
            .await
            .map(drop)
    }

    async fn send_pending(self: Arc<Self>, pause: Duration) {
        let sending = Sending(&self.is_sending);
        sleep(pause).await;
        loop {
            let pending = std::mem::take(&mut *lock(&self.pending));
            if pending.is_empty() {
                self.is_sending.store(false, Ordering::SeqCst);
                // A change may have arrived since the check. The first task to see it sends it.
                if lock(&self.pending).is_empty() || self.is_sending.swap(true, Ordering::SeqCst) {
                    std::mem::forget(sending);
                    return;
                }
                continue;
            }
            // Ignore errors: workers also poll, and the listener logs a lost connection.
            let _ = self.send(pending.into_iter().collect()).await;
            sleep(PAUSE).await;
        }
    }

    /// Waits until the queue's change counter differs from `seen`.
    pub(super) async fn changed(self: &Arc<Self>, namespace: &Namespace, seen: Option<u64>) -> u64 {
        let watch = self.changes.watch(namespace);
        if seen.is_some() {
            self.listen();
        }
        watch.after(seen).await
    }

    /// Stops the listener until the next wait for a change, unless one is in progress.
    pub(super) fn stop_listening(&self) {
        lock(&self.listener).take_if(|_| !self.changes.is_awaited() && !self.followed.changes.is_awaited());
    }

    pub(super) fn is_listening(&self) -> bool {
        self.listening.load(Ordering::SeqCst) > 0
    }

    /// Starts the listener, unless it is already running.
    pub(super) fn listen(self: &Arc<Self>) {
        let mut listener = lock(&self.listener);
        if listener.as_ref().is_none_or(oneshot::Sender::is_closed) {
            let (sender, ended) = oneshot::channel();
            *listener = Some(sender);
            let (notifier, place) = (Arc::downgrade(self), self.db.place().to_owned());
            tokio::spawn(async move {
                tokio::select! {
                    () = listener::run(notifier, place) => {}
                    _ = ended => {}
                }
            });
        }
    }
}

/// Clears `is_sending` if the sending task is dropped with its runtime.
struct Sending<'w>(&'w AtomicBool);

impl Drop for Sending<'_> {
    fn drop(&mut self) {
        self.0.store(false, Ordering::SeqCst);
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;
    use std::sync::atomic::Ordering;

    use acta_core::interface::{JobBatch, JobQuery};
    use acta_core::model::JobSpec;
    use acta_core::{JobId, Json, Namespace, Store as _, StoreExt as _};
    use acta_testkit::postgres::{Database, Server, Stop};

    use super::CALLS_BEFORE_PROBE;
    use crate::PostgresStore;
    use crate::postgres::Options;

    async fn add(store: &PostgresStore) -> JobId {
        let jobs = vec![JobSpec::new(Json::new("1").unwrap())];
        store.add(JobBatch::new("q".parse().unwrap(), jobs)).await.unwrap().remove(0).id
    }

    #[tokio::test(flavor = "multi_thread")]
    #[ignore = "needs PostgreSQL"]
    async fn an_acknowledged_job_survives_a_crash() {
        // Delay the WAL writer, so that only commits flush the log.
        let server = Server::start(&["wal_writer_delay=10s"]);
        let options = Options { connections: 1, ..Options::default() };
        let store = PostgresStore::new(&server.url("postgres").parse().unwrap(), options).unwrap();
        store.create_or_accept().await.unwrap();
        add(&store).await;
        for is_deallocated in [false, true] {
            if is_deallocated {
                // Prepare the enqueue and then drop it on the server, so that the next one uses the fallback.
                store.db.may_prepare();
                add(&store).await;
                store.db.get().await.unwrap().batch_execute("DEALLOCATE ALL").await.unwrap();
            }
            let job = add(&store).await;
            server.stop(Stop::Immediate);
            server.resume();
            // The pool finds out that its connections are gone.
            while store.job(job.clone()).await.is_err_and(|error| error.is_unavailable()) {}
            assert!(store.job(job).await.is_ok(), "{is_deallocated}");
        }
    }

    #[tokio::test(flavor = "multi_thread")]
    #[ignore = "needs PostgreSQL"]
    async fn another_process_is_woken_once_it_can_see_the_job() {
        let database = Database::new(Server::shared_url(), None);
        let open = || PostgresStore::new(&database.url().parse().unwrap(), Options::default()).unwrap();
        let (producer, worker, queue) = (open(), open(), "q".parse::<Namespace>().unwrap());
        producer.create_or_accept().await.unwrap();
        let mut seen = worker.changed(queue.clone(), None).await.unwrap();
        // The listener's start counts as a change.
        seen = worker.changed(queue.clone(), Some(seen)).await.unwrap();
        for nth in 0..6 {
            if nth == 2 {
                producer.db.may_prepare();
            }
            while producer.notifier.is_sending.load(Ordering::SeqCst) {
                tokio::task::yield_now().await;
            }
            let woken = async {
                seen = worker.changed(queue.clone(), Some(seen)).await.unwrap();
                worker.search(JobQuery::new()).await.unwrap().jobs.len()
            };
            assert_eq!(tokio::join!(add(&producer), woken).1, nth + 1);
        }
    }

    #[tokio::test(flavor = "multi_thread")]
    #[ignore = "needs PostgreSQL"]
    async fn a_busy_process_prepares_its_statements() {
        let database = Database::new(Server::shared_url(), None);
        let options = Options { connections: 1, ..Options::default() };
        let store = Arc::new(PostgresStore::new(&database.url().parse().unwrap(), options).unwrap());
        store.create_or_accept().await.unwrap();
        let client = async || store.db.get().await.unwrap();
        let prepared = async || {
            let rows = client().await.query_typed("SELECT count(*) FROM pg_prepared_statements", &[]).await.unwrap();
            rows[0].get::<_, i64>(0)
        };
        add(&store).await;
        assert_eq!(prepared().await, 0);
        for _ in 0..CALLS_BEFORE_PROBE {
            add(&store).await;
        }
        while !store.db.prepares() {
            tokio::task::yield_now().await;
        }
        add(&store).await;
        assert!(prepared().await > 0);
        client().await.batch_execute("DEALLOCATE ALL").await.unwrap();
        add(&store).await;
        assert!(!store.db.prepares());
        add(&store).await;
    }
}
