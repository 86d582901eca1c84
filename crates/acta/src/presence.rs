//! Worker registration: refreshed by job heartbeats, or periodically while idle, and removed on exit.

use std::sync::Arc;
use std::sync::atomic::{AtomicU32, AtomicU64, Ordering};
use std::time::Duration;

use acta_core::policy::WORKER_PAUSE;
use acta_core::stats::{Presence, WorkerInfo};
use acta_core::store::{Beat, Heartbeats};
use acta_core::{Label, Name, Random, Result, worker_names};
use acta_store::health::Health;
pub(crate) use acta_store::host_name as host;
use tokio::sync::RwLock;
use tokio::time::{Instant, sleep_until, timeout};

use crate::context::QueueHandle;

/// The initial delay before a failed registration is retried.
const FIRST_RETRY_DELAY: Duration = Duration::from_secs(1);
/// The timeout for deregistering on exit.
const DEREGISTER_TIMEOUT: Duration = Duration::from_secs(2);

/// A worker's registration. Cheap to clone.
#[derive(Clone)]
pub(crate) struct Registration {
    card: WorkerInfo,
    names: Arc<[Name]>,
    running: Arc<AtomicU32>,
    /// The time of the last successful registration, in milliseconds since `start`; 0 if there was none.
    registered_ms: Arc<AtomicU64>,
    /// Heartbeats in flight hold a read lock, so that deregistration can wait for them.
    in_flight: Arc<RwLock<()>>,
    start: Instant,
}

impl Registration {
    pub(crate) fn new(
        robot: Label,
        version: Label,
        names: &[Name],
        concurrency: usize,
        random: &mut dyn Random,
    ) -> Result<Self> {
        let card = WorkerInfo {
            id: Label::new("worker", &format!("{:016x}{}", random.next_u64(), worker_names::digest(names)))?,
            robot,
            host: Label::new("host", &host())?,
            pid: std::process::id(),
            version,
            concurrency: u32::try_from(concurrency).unwrap_or(u32::MAX),
            running: 0,
        };
        Ok(Self {
            card,
            names: names.into(),
            running: Arc::default(),
            registered_ms: Arc::default(),
            in_flight: Arc::default(),
            start: Instant::now(),
        })
    }

    pub(crate) fn set_running(&self, running: usize) {
        self.running.store(u32::try_from(running).unwrap_or(u32::MAX), Ordering::Relaxed);
    }

    /// The worker details to send with a heartbeat.
    pub(crate) fn presence(&self) -> Presence {
        Presence::Here(WorkerInfo { running: self.running.load(Ordering::Relaxed), ..self.card.clone() })
    }

    /// Sends a heartbeat that refreshes the registration.
    pub(crate) async fn send(&self, queue: &QueueHandle, beats: Heartbeats) -> Result<Vec<Result<Beat>>> {
        let _guard = self.in_flight.read().await;
        let answer = queue.store.heartbeat(beats).await;
        if answer.is_ok() {
            let now_ms = u64::try_from(self.start.elapsed().as_millis()).unwrap_or(u64::MAX);
            self.registered_ms.store(now_ms.max(1), Ordering::Relaxed);
        }
        answer
    }

    /// When the registration next needs refreshing, if it has ever succeeded.
    fn due(&self) -> Option<Instant> {
        let registered_ms = self.registered_ms.load(Ordering::Relaxed);
        (registered_ms > 0).then(|| self.start + Duration::from_millis(registered_ms) + WORKER_PAUSE.to_std())
    }

    /// Refreshes the registration until dropped. Job heartbeats count as refreshes.
    pub(crate) async fn keep(self, queue: QueueHandle) {
        let mut pause = FIRST_RETRY_DELAY;
        let mut health = Health::new(format!("worker heartbeat in {}", queue.namespace));
        let mut needs_names = true;
        loop {
            if needs_names {
                // An outage is reported below. A custom store may have no records.
                needs_names =
                    worker_names::register(&*queue.store, &self.names).await.is_err_and(|error| !error.is_permanent());
            }
            if let Some(due) = self.due()
                && due > Instant::now()
            {
                sleep_until(due).await;
                continue;
            }
            match self.send(&queue, presence_only(&queue, self.presence())).await {
                Ok(_) => {
                    health.succeeded();
                    pause = FIRST_RETRY_DELAY;
                    continue;
                }
                // The first enqueue creates the queue.
                Err(error) if error.is_not_found() => {}
                Err(error) => health.failed(&error),
            }
            sleep_until(Instant::now() + pause).await;
            pause = (pause * 2).min(WORKER_PAUSE.to_std());
        }
    }

    /// Deregisters the worker. If this fails, the worker is eventually listed as lost.
    pub(crate) async fn end(&self, queue: &QueueHandle) {
        let last_word = async {
            // A heartbeat in flight must not register the worker again afterwards.
            let _guard = self.in_flight.write().await;
            queue.store.heartbeat(presence_only(queue, Presence::Gone(self.card.id.clone()))).await
        };
        let _ = timeout(DEREGISTER_TIMEOUT, last_word).await;
    }
}

fn presence_only(queue: &QueueHandle, worker: Presence) -> Heartbeats {
    Heartbeats { namespace: queue.namespace.clone(), beats: Vec::new(), lease: None, worker: Some(worker) }
}
