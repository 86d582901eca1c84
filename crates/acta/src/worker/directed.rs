//! The worker loop for a robot that chooses its own jobs, such as those of `orchestrator run` and `drain`.
//!
//! The loop renews the leases, passes on stop requests, settles and shuts down, as for any worker. It does no
//! maintenance, and runs the jobs of one claim at a time.

use std::collections::{BTreeMap, HashMap};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use acta_core::interface::Outcome;
use acta_core::loops::worker::{Event, Note, Settings, Ticket};
use acta_core::{Job, JobId, Label, Namespace, Result, Span};
use tokio::sync::mpsc;

use super::runtime::WorkerLoop;
use super::served::Served;
use crate::ops::ClaimRequest;
use crate::shutdown::{Shutdown, run_with_shutdown};
use crate::{Context, Ledger};

/// What such a robot decides.
#[async_trait::async_trait]
pub trait Director: Send + Sync {
    /// Claims the next jobs, after the earlier ones were settled. Without jobs it is called again at once, so it must
    /// pause first. An error is retried with back-off. `request` names the robot.
    async fn claim(&self, request: ClaimRequest) -> Result<Vec<Job>>;

    /// Runs the jobs of one claim, and ends that work at their timeouts. Those without an answer are released.
    async fn run(&self, jobs: &[Context], answers: &Answers);

    /// Hears of each event, which the loop does not log. It must not block.
    fn note(&self, note: &Note);
}

/// Takes the outcomes of a claim's jobs. Each is settled at once, so that a crash does not repeat finished work.
#[derive(Debug)]
pub struct Answers {
    open: Mutex<HashMap<JobId, Context>>,
    events: mpsc::UnboundedSender<Event>,
}

impl Answers {
    pub(super) fn new(jobs: &[Context], events: mpsc::UnboundedSender<Event>) -> Self {
        Self { open: Mutex::new(jobs.iter().map(|job| (job.id().clone(), job.clone())).collect()), events }
    }

    fn lock(&self) -> MutexGuard<'_, HashMap<JobId, Context>> {
        self.open.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Only a job's first outcome counts.
    pub fn give(&self, id: &JobId, mut outcome: Outcome) {
        let Some(job) = self.lock().remove(id) else { return };
        job.encryption().encrypt_outcome(id, &mut outcome);
        // The receiver is gone once the loop has ended.
        let _ = self.events.send(Event::Returned(Ticket::of(job.job()), outcome));
    }

    /// Whether any job without an answer meets the condition.
    pub fn any_open(&self, condition: impl FnMut(&Context) -> bool) -> bool {
        self.lock().values().any(condition)
    }
}

/// The settings of a robot with a [`Director`].
#[derive(Debug)]
pub struct DirectedWorker {
    pub queue: Namespace,
    pub robot: Label,
    /// The most jobs in a claim.
    pub size: usize,
    /// The lease that its claims ask for.
    pub lease: Option<Span>,
    /// The longest interval between heartbeats.
    pub heartbeat: Duration,
    /// Whether it appears among the queue's workers.
    pub is_listed: bool,
}

impl DirectedWorker {
    /// Runs until `shutdown` resolves and the running jobs are settled.
    pub async fn run(
        self,
        ledger: &Ledger,
        director: Arc<dyn Director>,
        shutdown: impl Future<Output = ()>,
    ) -> Result<()> {
        run_with_shutdown(shutdown, |shutdown| self.start(ledger.clone(), director, shutdown)).await
    }

    fn start(self, ledger: Ledger, director: Arc<dyn Director>, shutdown: Shutdown) -> crate::Next<Result<()>> {
        let served = Served {
            queue: ledger.queue_handle(self.queue.clone()),
            weight: None,
            handlers: BTreeMap::new(),
            source: None,
            unnamed_from: Mutex::default(),
        };
        let settings = Settings {
            slots: self.size,
            beat_ms: super::millis(self.heartbeat),
            grace_ms: u64::MAX,
            ..Settings::default()
        };
        Box::pin(async move {
            let names = (self.robot.clone(), &Label::trusted(env!("CARGO_PKG_VERSION")));
            let worker_loop = WorkerLoop::new(&ledger, vec![served], names, settings, 0, None)?;
            worker_loop.directed_by(director, &self, settings).run(shutdown).await
        })
    }
}
