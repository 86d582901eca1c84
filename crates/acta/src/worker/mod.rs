//! The worker builder.

pub(crate) mod blocking;
#[doc(hidden)]
pub mod directed;
pub(crate) mod exchange;
pub(crate) mod prefetch;
pub(crate) mod presence;
pub(crate) mod probe;
pub(crate) mod runtime;
pub(crate) mod served;
pub(crate) mod siblings;
pub(crate) mod stuck;

use std::collections::BTreeMap;
use std::future::Future;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use acta_core::interface::Outcome;
use acta_core::loops::worker::{Note, Settings};
use acta_core::{Definition, Error, Label, Namespace, Result};
use acta_store::health::Health;
use futures_util::future::BoxFuture;
use serde::Serialize;

use crate::context::Context;
use crate::enqueue::job::Job;
use crate::error::JobError;
use crate::handler::Handler;
use crate::handler::batch::{self, Batching};
use crate::ledger::Ledger;
use crate::maintenance::admission::Role;
use crate::middleware::Middleware;
use crate::shutdown::{Shutdown, run_with_shutdown};
use crate::worker::probe::HealthProbe;
use crate::worker::runtime::{Listener, WorkerLoop};
use crate::worker::served::Served;

/// Claims jobs from one or more queues, runs a handler for each and settles them.
///
/// Any number of workers, in any number of processes, may work on one queue.
#[must_use = "nothing is run before `run` is called"]
pub struct Worker {
    ledger: Ledger,
    queues: Vec<String>,
    weights: Vec<(String, u32)>,
    /// Configuration errors are reported by `run`.
    handlers: Vec<(Purpose, Result<Handler>)>,
    settings: Settings,
    prefetch: usize,
    robot: Option<String>,
    version: Option<String>,
    listener: Option<Listener>,
    probe: Option<HealthProbe>,
    outlasts_timeouts: bool,
    with_unnamed: Vec<Namespace>,
}

/// What a handler is for.
#[derive(Debug)]
enum Purpose {
    AllQueues,
    Queue(String),
    FailuresOf(String),
}

const MAX_QUEUES: usize = 100;
const MAX_WEIGHT: u32 = 1_000;
/// The delay before a failed registration of on-failure handlers is retried.
const SUBSCRIBE_PAUSE: Duration = Duration::from_secs(1);

/// Tells the workers of one process apart.
static LAST_WORKER: AtomicU64 = AtomicU64::new(0);

impl std::fmt::Debug for Worker {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let names = self.handlers.iter().flat_map(|(_, handler)| handler).map(|handler| &handler.definition.name);
        f.debug_struct("Worker")
            .field("queues", &self.queues)
            .field("names", &names.collect::<Vec<_>>())
            .field("settings", &self.settings)
            .finish_non_exhaustive()
    }
}

impl Worker {
    /// A worker of the queue `jobs/NAME`, `transactions/NAME` or `plain/NAME`.
    ///
    /// If the queue does not exist, the worker waits for it, and warns if a queue of another kind has that name.
    pub fn new(ledger: &Ledger, queue: &str) -> Self {
        Self {
            ledger: ledger.clone(),
            queues: vec![queue.to_owned()],
            weights: Vec::new(),
            handlers: Vec::new(),
            settings: Settings::default(),
            prefetch: 0,
            robot: None,
            version: None,
            listener: None,
            probe: None,
            outlasts_timeouts: false,
            with_unnamed: Vec::new(),
        }
    }

    /// Serves another queue with the same slots. Without weights, it gets only the slots that earlier queues leave.
    pub fn queue(mut self, queue: &str) -> Self {
        self.queues.push(queue.to_owned());
        self
    }

    /// Shares the starts among the queues that have jobs in proportion to their weights, 1 to 1,000. The default is 1.
    pub fn weight(mut self, queue: &str, weight: u32) -> Self {
        self.weights.push((queue.to_owned(), weight));
        self
    }

    /// Adds middleware inside [that of the ledger](Ledger::middleware).
    pub fn middleware(self, middleware: impl Middleware) -> Self {
        Self { ledger: self.ledger.middleware(middleware), ..self }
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
        self.handlers.push((Purpose::Queue(J::QUEUE.into()), Handler::typed(handler)));
        self
    }

    /// Registers a handler that takes up to `size` jobs, 1 to 1,000, in one call and one slot. A batch waits up to `wait`
    /// for more jobs, but no longer than a tenth of their timeout.
    ///
    /// Return one result for each job, in order. If the call as a whole fails, panics or nears its timeout, its jobs run
    /// again in ever smaller batches, and only one that fails alone uses an attempt.
    pub fn handle_batch<J, T, F>(
        mut self,
        size: usize,
        wait: Duration,
        handler: impl Fn(Vec<(J, Context)>) -> F + Send + Sync + 'static,
    ) -> Self
    where
        J: Job,
        T: Serialize,
        F: Future<Output = Result<Vec<Result<T, JobError>>, JobError>> + Send + 'static,
    {
        self.handlers.push((Purpose::Queue(J::QUEUE.into()), batch::handler(Batching { size, wait }, handler)));
        self
    }

    /// Registers a handler for the final failures of a job type, including timeouts, lost leases and expiries.
    /// [`Context::failure`] says what happened.
    ///
    /// It runs as a job of the queue `NAME.on-failure`, with retries. Once a worker has registered it, the ledger adds
    /// those jobs even while no worker runs.
    pub fn on_failure<J, T, F>(mut self, handler: impl Fn(J, Context) -> F + Send + Sync + 'static) -> Self
    where
        J: Job,
        T: Serialize,
        F: Future<Output = Result<T, JobError>> + Send + 'static,
    {
        self.handlers.push((Purpose::FailuresOf(J::QUEUE.into()), Handler::typed(handler)));
        self
    }

    /// Like [`Worker::handle`], but untyped: the handler reads the payload from [`Context::job`] and returns the
    /// outcome directly. It serves all the worker's queues.
    pub fn handle_raw<F>(
        mut self,
        definition: Definition,
        handler: impl Fn(Context) -> F + Send + Sync + 'static,
    ) -> Self
    where
        F: Future<Output = Outcome> + Send + 'static,
    {
        self.handlers.push((Purpose::AllQueues, Ok(Handler::raw(definition, handler))));
        self
    }

    /// [`Worker::handle_raw`] for one of the worker's queues.
    #[doc(hidden)]
    pub fn handle_raw_in<F>(
        mut self,
        queue: &Namespace,
        definition: Definition,
        handler: impl Fn(Context) -> F + Send + Sync + 'static,
    ) -> Self
    where
        F: Future<Output = Outcome> + Send + 'static,
    {
        self.handlers.push((Purpose::Queue(queue.path()), Ok(Handler::raw(definition, handler))));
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
    /// cancel ends it before it starts, and a shutdown, a pause, the breaker or a held limit releases it.
    /// In a crash it loses a lease even if it never started, so do not prefetch where `maxLostLeases` is 0.
    ///
    /// A timeout counts from the claim, so a worker stops prefetching once it claims a job that has one.
    pub fn prefetch(mut self, jobs: usize) -> Self {
        self.prefetch = jobs;
        self
    }

    /// How long running jobs may continue after the shutdown begins; 25 s by default. Their handlers are then told to
    /// stop. One that then returns an error releases its job without using an attempt.
    pub fn grace(mut self, grace: Duration) -> Self {
        self.settings.grace_ms = millis(grace);
        self
    }

    /// How long handlers have to return after being told to stop; 3 s by default. Handlers still running then are
    /// aborted, and their jobs are given back without using an attempt.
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
    /// It also exits, with a warning, if it cannot get past a backlog whose key it lacks.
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

    /// The name under which the worker claims. Defaults to `HOST~PID-NUMBER`. Pauses and the breaker bind the part
    /// before the `~`, which outlasts a restart.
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

    /// Leaves timeouts to the handlers, which must stop their own work and report that.
    #[doc(hidden)]
    pub fn outlasting_timeouts(mut self) -> Self {
        self.outlasts_timeouts = true;
        self
    }

    /// Gives this queue's imported rows without a name to its only handler.
    #[doc(hidden)]
    pub fn taking_unnamed(mut self, queue: &Namespace) -> Self {
        self.with_unnamed.push(queue.clone());
        self
    }

    /// Runs until `shutdown` resolves and running jobs have ended.
    ///
    /// Ledger failures do not stop the worker: calls are retried with back-off. An invalid configuration is reported
    /// before any job is claimed. If the ledger [stops admitting](Error::is_not_admitted) this release, the worker
    /// shuts down by itself and returns that error. Let the process exit then, so that it is replaced.
    ///
    /// Handlers keep running through an outage, and their results are kept until the ledger answers.
    ///
    /// It also shuts down if more than its concurrency plus 20 handlers block their threads after losing their jobs. Then
    /// call [`std::process::exit`], because dropping the runtime would wait for them.
    pub async fn run(self, shutdown: impl Future<Output = ()>) -> Result<()> {
        run_with_shutdown(shutdown, |shutdown| self.start(shutdown)).await
    }

    #[inline(never)]
    fn start(self, shutdown: Shutdown) -> BoxFuture<'static, Result<()>> {
        Box::pin(self.run_until(shutdown))
    }

    async fn run_until(self, mut shutdown: Shutdown) -> Result<()> {
        let queues = self.set_up(&self.ledger)?;
        let robot = match &self.robot {
            Some(robot) => Label::new("robot", robot)?,
            None => default_robot()?,
        };
        let version = Label::new("version", self.version.as_deref().unwrap_or(env!("CARGO_PKG_VERSION")))?;
        tokio::select! {
            biased;
            subscribed = Box::pin(subscribe(&queues)) => subscribed?,
            () = &mut shutdown => return Ok(()),
        }
        let role = Role::new(&self.ledger, format!("worker of {}", queues[0].queue.namespace.path()));
        let worker_loop =
            WorkerLoop::new(&self.ledger, queues, (robot, &version), self.settings, self.prefetch, self.listener)?;
        if let Some(probe) = &self.probe {
            probe.watch(worker_loop.pulse());
        }
        let shutdown = role.refused_or(shutdown);
        role.run(Box::pin(worker_loop.run(shutdown))).await?
    }

    /// Validates the configuration, and returns the queues of `ledger` that have handlers.
    pub(crate) fn set_up(&self, ledger: &Ledger) -> Result<Vec<Served>> {
        acta_core::value::check_size("number of queues", self.queues.len(), MAX_QUEUES)?;
        let namespaces = self.queues.iter().map(|queue| queue.parse()).collect::<Result<Vec<Namespace>>>()?;
        let index_of = |queue: &str| {
            let why = || {
                format!(
                    "differs from this worker's queue, {}, so the handler would never run",
                    self.queues.join(" or ")
                )
            };
            let index = namespaces.iter().position(|own| queue.parse().as_ref() == Ok(own));
            index.ok_or_else(|| Error::invalid("queue", queue, why()))
        };
        let mut weights = vec![(!self.weights.is_empty()).then_some(1); namespaces.len()];
        for (queue, weight) in &self.weights {
            let why = format!("must be from 1 to {MAX_WEIGHT}, and for one of the worker's queues");
            let index = index_of(queue).ok().filter(|_| (1..=MAX_WEIGHT).contains(weight));
            weights[index.ok_or_else(|| Error::invalid("weight", &format!("{queue}={weight}"), why))?] = Some(*weight);
        }
        let (mut ledger, mut queues) = (ledger.clone(), Vec::new());
        ledger.stack = self.ledger.stack.clone();
        for (index, (queue, weight)) in self.queues.iter().zip(weights).enumerate() {
            if index_of(queue)? != index {
                return Err(Error::invalid("queue", queue, "is listed twice"));
            }
            let (mut handlers, mut on_failure) = (BTreeMap::new(), BTreeMap::new());
            for (purpose, handler) in &self.handlers {
                let by_name = match purpose {
                    Purpose::Queue(queue) | Purpose::FailuresOf(queue) if index_of(queue)? != index => continue,
                    Purpose::Queue(_) | Purpose::AllQueues => &mut handlers,
                    Purpose::FailuresOf(_) => &mut on_failure,
                };
                let handler = Handler { outlasts_timeout: self.outlasts_timeouts, ..handler.clone()? };
                by_name.insert(handler.definition.name.clone(), handler);
            }
            if handlers.is_empty() && on_failure.is_empty() {
                return Err(Error::invalid("worker", queue, "has no handler"));
            }
            let source = acta_core::model::failure_queue::source(&namespaces[index]);
            let unnamed_from = self.with_unnamed.contains(&namespaces[index]).then(tokio::time::Instant::now).into();
            let served = Served {
                queue: ledger.queue_handle(namespaces[index].clone()),
                weight,
                handlers,
                source,
                unnamed_from,
            };
            let failures = (!on_failure.is_empty()).then(|| served.for_failures(on_failure)).transpose()?;
            queues.extend((!served.handlers.is_empty()).then_some(served));
            queues.extend(failures);
        }
        Ok(queues)
    }
}

/// Registers the on-failure handlers, retrying through an outage. A job that fails before this ends goes unreported.
async fn subscribe(queues: &[Served]) -> Result<()> {
    let mut health = Health::new("registration of on-failure handlers");
    for served in queues {
        while let Err(error) = served.subscribe().await {
            if !error.is_unavailable() {
                return Err(error);
            }
            health.failed(&error);
            tokio::time::sleep(SUBSCRIBE_PAUSE).await;
        }
    }
    Ok(())
}

fn millis(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}

fn default_robot() -> Result<Label> {
    let number = LAST_WORKER.fetch_add(1, Ordering::Relaxed) + 1;
    Label::new("robot", &format!("{}~{}-{number}", acta_store::host_name(), std::process::id()))
}
