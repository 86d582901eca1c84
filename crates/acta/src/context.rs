//! The context passed to a job handler.

mod children;

pub use children::Children;

use std::collections::{BTreeMap, BTreeSet};
use std::future::Future;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use acta_core::job::FailureKind;
use acta_core::store::{Claimant, Failure, JobUpdate, Outcome, Report};
use acta_core::worker::{StopReason, Ticket};
use acta_core::workflow::{CHILDREN_SIGNAL, WAIT_PREFIX};
use acta_core::{Clock, Error, JobId, Json, Name, Namespace, Result, Span, Store, Timestamp, Traceparent};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use tokio::sync::OnceCell;
use tokio::time::{Instant, sleep};

use crate::error::JobError;
use crate::stop_signal::StopSignal;

/// Gives a handler access to its job, cancellation, durable steps and waits. Cheap to clone.
///
/// A handler that waits ([`Context::sleep`], [`Context::wait_signal`], [`Context::wait_for_children`]) returns and later runs again *from the
/// beginning*, possibly in another process. Wrap work in [`Context::step`] to avoid repeating it. Sleeps and waits are
/// identified by their order, which must be the same on every run.
#[derive(Clone, Debug)]
pub struct Context {
    inner: Arc<Inner>,
}

#[derive(Debug)]
struct Inner {
    queue: QueueHandle,
    job: acta_core::Job,
    stop_signal: Arc<StopSignal>,
    /// The saved step results, loaded on first use.
    kept: OnceCell<Mutex<BTreeMap<String, Json>>>,
    /// The names of the steps that have ended in this run.
    passed: Mutex<BTreeSet<String>>,
    sleeps: AtomicUsize,
    waits: AtomicUsize,
    child_waits: AtomicUsize,
}

/// A queue's store, namespace and clock.
#[derive(Clone)]
pub(crate) struct QueueHandle {
    pub(crate) ledger: crate::Ledger,
    pub(crate) store: Arc<dyn Store>,
    pub(crate) clock: Arc<dyn Clock>,
    pub(crate) namespace: Namespace,
}

impl std::fmt::Debug for QueueHandle {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_tuple("QueueHandle").field(&self.namespace).finish()
    }
}

/// The stored result of a wait.
#[derive(Deserialize)]
struct WaitEnd<T> {
    signal: String,
    #[serde(default = "Option::default")]
    payload: Option<T>,
}

/// The name prefix of the steps that record sleeps.
const SLEEP: &str = "sleep:";
/// The initial and maximum delay before a failed report is retried.
const RETRY_DELAYS: (Duration, Duration) = (Duration::from_millis(50), Duration::from_secs(2));

impl Context {
    pub(crate) fn new(queue: QueueHandle, job: acta_core::Job, stop_signal: Arc<StopSignal>) -> Self {
        let (sleeps, waits) = (AtomicUsize::new(0), AtomicUsize::new(0));
        Self {
            inner: Arc::new(Inner {
                queue,
                job,
                stop_signal,
                kept: OnceCell::new(),
                passed: Mutex::default(),
                sleeps,
                waits,
                child_waits: AtomicUsize::new(0),
            }),
        }
    }

    /// The job's id.
    pub fn id(&self) -> &JobId {
        &self.inner.job.identity.id
    }

    /// The tick for which a schedule enqueued the job, however late it runs. A manual trigger has none.
    pub fn scheduled_at(&self) -> Option<Timestamp> {
        self.inner.job.identity.scheduled_at()
    }

    /// Which attempt this is, from 1. Durable waits do not count.
    pub fn attempt(&self) -> u32 {
        self.inner.job.standing.attempts
    }

    /// The fencing token of this claim, which increases with every claim of the job. Pass it to external systems so
    /// that they can reject writes from an outdated attempt.
    pub fn fence(&self) -> u64 {
        self.inner.job.standing.fence
    }

    /// When this attempt times out, if it has a timeout.
    pub fn timeout_at(&self) -> Option<Timestamp> {
        self.inner.job.standing.timeout_at()
    }

    #[cfg(any(feature = "rusqlite", feature = "sqlx-sqlite", feature = "sqlx-postgres", feature = "tokio-postgres"))]
    pub(crate) fn parts(&self) -> (&Namespace, &StopSignal) {
        (&self.inner.queue.namespace, &self.inner.stop_signal)
    }

    pub(crate) fn queue(&self) -> &QueueHandle {
        &self.inner.queue
    }

    /// The job as it was claimed.
    pub fn job(&self) -> &acta_core::Job {
        &self.inner.job
    }

    /// The `traceparent` header value captured when the job was enqueued, if any.
    pub fn traceparent(&self) -> Option<&Traceparent> {
        self.inner.job.identity.traceparent.as_ref()
    }

    /// The current time by the ledger's clock.
    pub fn now(&self) -> Timestamp {
        // Never return a time before the claim, even if the local clock lags behind the store's.
        let now = self.inner.queue.clock.now();
        self.inner.job.standing.claimed_at.map_or(now, |claimed_at| now.max(claimed_at))
    }

    /// The reason the handler should stop, if any: cancellation, a lost lease or the end of the shutdown grace period.
    /// A timeout counts as a lost lease.
    pub fn stop_reason(&self) -> Option<StopReason> {
        self.inner.stop_signal.word()
    }

    /// Whether the handler should stop.
    pub fn is_cancelled(&self) -> bool {
        self.stop_reason().is_some()
    }

    /// Resolves once the handler should stop, to the reason.
    pub async fn cancelled(&self) -> StopReason {
        self.stop_reason_changed(None).await
    }

    /// Resolves when the stop reason differs from `known`. For example, a job that is being cancelled may also lose its
    /// lease.
    pub async fn stop_reason_changed(&self, known: Option<StopReason>) -> StopReason {
        self.inner.stop_signal.changed_from(known).await
    }

    /// Marks the job as `running`, or `processing` in a transaction queue. This is optional and costs one write.
    pub async fn started(&self) -> Result<()> {
        self.report(JobUpdate::Started).await
    }

    /// Saves a human-readable progress message of at most 4 KiB.
    pub async fn progress(&self, text: impl Into<String>) -> Result<(), JobError> {
        Ok(self.report(JobUpdate::Progress(text.into())).await?)
    }

    /// Sleeps durably. The worker slot is freed, and the handler runs again after `duration`.
    pub async fn sleep(&self, duration: Duration) -> Result<(), JobError> {
        self.sleep_until(self.after(duration)).await
    }

    /// Sleeps durably. The worker slot is freed, and the handler runs again at `until`.
    ///
    /// The first run's deadline is saved, and later runs reuse it.
    pub async fn sleep_until(&self, until: Timestamp) -> Result<(), JobError> {
        let number = self.inner.sleeps.fetch_add(1, Ordering::SeqCst) + 1;
        let until: Timestamp = self.keep(&format!("{SLEEP}{number}"), async || Ok(until)).await?;
        if self.now() >= until { Ok(()) } else { Err(JobError::wait(Outcome::Snooze(until))) }
    }

    /// Waits durably for a signal, freeing the worker slot. When the handler runs again, this returns the signal's
    /// payload, or `None` if `until` passed first.
    ///
    /// A signal that came before its wait is not lost; each is consumed by one wait.
    pub async fn wait_signal<T: DeserializeOwned>(
        &self,
        name: &str,
        until: Option<Timestamp>,
    ) -> Result<Option<T>, JobError> {
        let number = self.inner.waits.fetch_add(1, Ordering::SeqCst) + 1;
        if name == CHILDREN_SIGNAL {
            return Err(Error::invalid("signal", name, "is reserved for the ledger; use wait_for_children").into());
        }
        let signal = Name::new("signal", name)?;
        let Some(kept) = self.kept(&format!("wait:{number}")).await? else {
            return Err(JobError::wait(Outcome::Wait { until, signal: Some(signal) }));
        };
        let end: WaitEnd<T> = decode(&format!("the signal {name:?}"), &kept)?;
        if end.signal != name {
            let found = end.signal;
            return Err(JobError::system(format!(
                "wait {number} is for the signal {name:?} now, and was for {found:?} in an earlier run"
            )));
        }
        Ok(end.payload)
    }

    /// Runs `work` and saves its result in the ledger. Later runs of the handler get the saved result.
    ///
    /// The name must be unique in the job, 1 to 200 bytes long, and not start with `wait:`, `sleep:` or `acta.`. A repeated
    /// name is logged as a warning. If the process dies before the result is saved, `work` runs again.
    pub async fn step<T, W>(&self, name: &str, work: W) -> Result<T, JobError>
    where
        T: Serialize + DeserializeOwned,
        W: AsyncFnOnce() -> Result<T, JobError>,
    {
        if let Some(prefix) = [SLEEP, WAIT_PREFIX].into_iter().find(|prefix| name.starts_with(prefix)) {
            return Err(Error::invalid("step", name, format!("starts with the reserved prefix {prefix:?}")).into());
        }
        let result = self.keep(name, work).await?;
        self.note_passed(name);
        Ok(result)
    }

    fn note_passed(&self, name: &str) {
        if !self.inner.passed.lock().unwrap_or_else(PoisonError::into_inner).insert(name.to_owned()) {
            tracing::warn!(
                step = name,
                "a step name was used twice, so the first result stands for both; give each its own"
            );
        }
    }

    /// The current time plus `duration`.
    pub fn after(&self, duration: Duration) -> Timestamp {
        self.now().plus_ms(Span::of(duration).as_millis())
    }

    async fn keep<T, W>(&self, name: &str, work: W) -> Result<T, JobError>
    where
        T: Serialize + DeserializeOwned,
        W: AsyncFnOnce() -> Result<T, JobError>,
    {
        if let Some(kept) = self.kept(name).await? {
            return decode(&format!("the step {name:?}"), &kept);
        }
        let result = work().await?;
        let value = Json::new(serde_json::to_string(&result)?)?;
        self.report(JobUpdate::Step { name: name.to_owned(), value: value.clone() }).await?;
        self.remember(name, value);
        Ok(result)
    }

    fn remember(&self, name: &str, value: Json) {
        if let Some(kept) = self.inner.kept.get() {
            kept.lock().unwrap_or_else(PoisonError::into_inner).insert(name.to_owned(), value);
        }
    }

    /// The step result saved under `name` by this run or an earlier one.
    async fn kept(&self, name: &str) -> Result<Option<Json>, JobError> {
        let load = || async {
            // The first claim has no earlier run.
            let steps = if self.fence() == 1 { Vec::new() } else { self.with_retries(|| self.steps()).await? };
            Ok::<_, Error>(Mutex::new(steps.into_iter().collect()))
        };
        let kept = self.inner.kept.get_or_try_init(load).await?;
        Ok(kept.lock().unwrap_or_else(PoisonError::into_inner).get(name).cloned())
    }

    fn steps(&self) -> impl Future<Output = Result<Vec<(String, Json)>>> + Send + '_ {
        self.inner.queue.store.steps(self.id().clone())
    }

    async fn report(&self, news: JobUpdate) -> Result<()> {
        let QueueHandle { store, namespace, .. } = &self.inner.queue;
        let Ticket { id, fence } = Ticket::of(&self.inner.job);
        self.with_retries(|| {
            let claimant = Claimant::fence(fence);
            store.report(Report { namespace: namespace.clone(), id: id.clone(), claimant, news: news.clone() })
        })
        .await
    }

    /// Retries a call while the ledger is unreachable, for at most the length of a lease.
    async fn with_retries<T, F: Future<Output = Result<T>>>(&self, call: impl Fn() -> F) -> Result<T> {
        let standing = &self.inner.job.standing;
        let lease = standing.claimed_at.zip(standing.lease_expires_at).map_or(0, |(from, until)| until.since_ms(from));
        let patience = Duration::from_millis(lease.unsigned_abs());
        let (start, mut pause) = (Instant::now(), RETRY_DELAYS.0);
        loop {
            match call().await {
                Err(error) if error.is_unavailable() && start.elapsed() < patience => sleep(pause).await,
                answer => return answer,
            }
            pause = (pause * 2).min(RETRY_DELAYS.1);
        }
    }
}

/// Decodes a saved value. An error names the field and the type.
fn decode<T: DeserializeOwned>(what: &str, json: &Json) -> Result<T, JobError> {
    let mut text = serde_json::Deserializer::from_str(json.as_str());
    serde_path_to_error::deserialize(&mut text).map_err(|error| {
        let message = format!("{what} does not decode: at {}: {}", error.path(), error.inner());
        JobError::failed(Failure { code: Some("undecodable".into()), ..Failure::new(FailureKind::System, message) })
    })
}
