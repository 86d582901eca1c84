//! The worker builder.

use std::future::Future;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use acta_core::store::Outcome;
use acta_core::worker::{Note, Settings};
use acta_core::{Definition, Error, Label, Namespace, Result};
use serde::Serialize;

use crate::context::Context;
use crate::error::JobError;
use crate::handler::Handlers;
use crate::internal::admission::Role;
use crate::job::Job;
use crate::ledger::Ledger;
use crate::probe::HealthProbe;
use crate::worker_loop::{Listener, WorkerLoop};

/// Claims jobs from one queue, runs a handler for each and settles them.
///
/// Any number of workers, in any number of processes, may work on one queue.
#[must_use = "nothing is run before `run` is called"]
pub struct Worker {
    ledger: Ledger,
    queue: String,
    handlers: Handlers,
    settings: Settings,
    prefetch: usize,
    robot: Option<String>,
    version: Option<String>,
    listener: Option<Listener>,
    probe: Option<HealthProbe>,
    /// A configuration error, reported by `run`.
    fault: Option<Error>,
}

/// Tells the workers of one process apart.
static LAST_WORKER: AtomicU64 = AtomicU64::new(0);

impl std::fmt::Debug for Worker {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Worker")
            .field("queue", &self.queue)
            .field("names", &self.handlers.names())
            .field("settings", &self.settings)
            .finish_non_exhaustive()
    }
}

impl Worker {
    /// A worker of the queue `jobs/NAME`, `transactions/NAME` or `plain/NAME`.
    pub fn new(ledger: &Ledger, queue: &str) -> Self {
        Self {
            ledger: ledger.clone(),
            queue: queue.to_owned(),
            handlers: Handlers::default(),
            settings: Settings::default(),
            prefetch: 0,
            robot: None,
            version: None,
            listener: None,
            probe: None,
            fault: None,
        }
    }

    /// Registers the handler for a job type. Jobs of other types are left to other workers.
    ///
    /// The return value is stored as the job's output, and a panic counts as a failure. Each handler runs in its own
    /// task. Put blocking work in `tokio::task::spawn_blocking`, because a timeout cannot end a handler that blocks.
    pub fn handle<J, T, F>(mut self, handler: impl Fn(J, Context) -> F + Send + Sync + 'static) -> Self
    where
        J: Job,
        T: Serialize,
        F: Future<Output = Result<T, JobError>> + Send + 'static,
    {
        let added = if J::QUEUE == self.queue
            || J::QUEUE.parse::<Namespace>().is_ok_and(|queue| Ok(queue) == self.queue.parse())
        {
            self.handlers.add(handler)
        } else {
            let why = format!("differs from this worker's queue, {}, so the handler would never run", self.queue);
            Err(Error::invalid("queue", J::QUEUE, why))
        };
        self.fault = self.fault.or(added.err());
        self
    }

    /// Like [`Worker::handle`], but untyped: the handler reads the payload from [`Context::job`] and returns the
    /// outcome directly.
    pub fn handle_raw<F>(
        mut self,
        definition: Definition,
        handler: impl Fn(Context) -> F + Send + Sync + 'static,
    ) -> Self
    where
        F: Future<Output = Outcome> + Send + 'static,
    {
        self.handlers.add_raw(definition, handler);
        self
    }

    /// How many handlers run at once, 1 to 10,000; 10 by default.
    pub fn concurrency(mut self, handlers: usize) -> Self {
        self.settings = self.settings.with_slots(handlers);
        self
    }

    /// Claims up to this many jobs beyond the concurrency, so that short jobs are claimed and settled in larger
    /// batches. The default is 0, and the sum of both is capped at 10,000.
    ///
    /// A prefetched job is leased: it is heartbeated, counts against limits, and is not available to other workers. A
    /// cancel ends it before it starts, and a shutdown releases it at no cost in attempts.
    ///
    /// A timeout counts from the claim, so a worker stops prefetching once it claims a job that has one.
    pub fn prefetch(mut self, jobs: usize) -> Self {
        self.prefetch = jobs;
        self
    }

    /// How long running jobs may continue after the shutdown begins; 25 s by default. Their handlers are then told to
    /// stop.
    pub fn grace(mut self, grace: Duration) -> Self {
        self.settings.grace_ms = millis(grace);
        self
    }

    /// How long handlers have to return after being told to stop; 3 s by default. Handlers still running then are
    /// aborted; their leases expire, and their jobs are handed out again.
    pub fn notice(mut self, notice: Duration) -> Self {
        self.settings.notice_ms = millis(notice);
        self
    }

    /// The fallback poll interval, used when no notification arrives; 1 s by default.
    pub fn poll(mut self, poll: Duration) -> Self {
        self.settings.poll_ms = millis(poll).max(1);
        self
    }

    /// The maximum interval between a running job's heartbeats. The default and upper limit is a third of the lease.
    /// Heartbeats also deliver cancellation requests.
    pub fn heartbeat(mut self, pause: Duration) -> Self {
        self.settings.beat_ms = millis(pause).max(1);
        self
    }

    /// Exits once no job is running or claimable, without waiting for jobs scheduled for later.
    pub fn until_idle(mut self) -> Self {
        self.settings.until_idle = true;
        self
    }

    /// Sets a listener for worker events: settled or dropped results, lost leases and failed calls. It runs in the
    /// worker's loop and must not block.
    pub fn on_note(mut self, listener: impl Fn(&Note) + Send + Sync + 'static) -> Self {
        self.listener = Some(Arc::new(listener));
        self
    }

    /// The name under which the worker claims. Defaults to the host name, process id and worker number.
    pub fn named(mut self, robot: &str) -> Self {
        self.robot = Some(robot.to_owned());
        self
    }

    /// The version shown in the worker list. Defaults to this library's version.
    pub fn version(mut self, version: &str) -> Self {
        self.version = Some(version.to_owned());
        self
    }

    /// Makes a health probe fail while this worker is stuck. One probe can watch several workers.
    pub fn health(mut self, probe: &HealthProbe) -> Self {
        self.probe = Some(probe.clone());
        self
    }

    /// On a timeout, tells the handler that its lease is lost instead of dropping it. This is for handlers that stop
    /// their own work when told so.
    #[doc(hidden)]
    pub fn outlasting_timeouts(mut self) -> Self {
        self.handlers.outlast_timeouts = true;
        self
    }

    /// Runs until `shutdown` resolves and running jobs have ended.
    ///
    /// Ledger failures do not stop the worker: calls are retried with back-off. An invalid configuration is reported
    /// before any job is claimed. If the ledger [stops admitting](Error::is_not_admitted) this release, the worker
    /// shuts down by itself and returns that error.
    ///
    /// It also shuts down if more than its concurrency plus 20 handlers block their threads past their timeouts. Then
    /// call [`std::process::exit`], because dropping the runtime would wait for them.
    pub async fn run(self, shutdown: impl Future<Output = ()>) -> Result<()> {
        let (handlers, namespace) = self.set_up()?;
        let robot = match &self.robot {
            Some(robot) => Label::new("robot", robot)?,
            None => default_robot()?,
        };
        let version = Label::new("version", self.version.as_deref().unwrap_or(env!("CARGO_PKG_VERSION")))?;
        let role = Role::new(&self.ledger, format!("worker of {}", namespace.path()));
        let worker_loop = WorkerLoop::new(
            &self.ledger,
            namespace,
            (robot, version),
            handlers,
            self.settings,
            self.prefetch,
            self.listener,
        )?;
        if let Some(probe) = &self.probe {
            probe.watch(worker_loop.pulse());
        }
        let shutdown = role.refused_or(shutdown);
        role.run(Box::pin(worker_loop.run(shutdown))).await?
    }

    /// Validates the configuration and returns the handlers and their queue.
    pub(crate) fn set_up(&self) -> Result<(Handlers, Namespace)> {
        if let Some(error) = &self.fault {
            return Err(error.clone());
        }
        if self.handlers.names().is_empty() {
            return Err(Error::invalid("worker", &self.queue, "has no handler"));
        }
        Ok((self.handlers.clone(), self.queue.parse()?))
    }
}

fn millis(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}

fn default_robot() -> Result<Label> {
    let number = LAST_WORKER.fetch_add(1, Ordering::Relaxed) + 1;
    Label::new("robot", &format!("{}-{}-{number}", crate::presence::host(), std::process::id()))
}
