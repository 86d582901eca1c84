//! The state that all handlers share.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use acta::Ledger;
use acta::internal::private::PrivateLedger;
use acta::internal::remote::Host;
use acta::internal::test_clock::TestClock;
use acta::internal::tokens::StoredToken;
use acta::ops::{QueueList, RecentAttempts, SummaryOptions, Trend};
use acta::outbox::Source;
use acta_core::{Family, Name, Namespace, Result, Timestamp};
use acta_ops::outbox::OutboxStatus;
use axum::extract::State;
use axum::http::StatusCode;
use futures_util::future::join_all;
use tokio::sync::{Mutex, OnceCell, OwnedSemaphorePermit, Semaphore};
use tokio::time::{Instant, timeout};
use tokio_util::sync::CancellationToken;

use crate::bare_names::ClearNames;
use crate::identity::KnownId;
use crate::poll_state::Polls;
use crate::problem::Problem;

pub(crate) const MAX_BODY_BYTES: usize = acta::internal::remote::MAX_REQUEST_BYTES;
pub(crate) const REQUEST_TIMEOUT: Duration = Duration::from_mins(2);
/// The limit on claim long polls and event streams combined. Waits for results have a separate, equal limit.
const MAX_WAITING: usize = 2_000;
/// The most imports and exports that run at once. Others wait their turn.
const MAX_FILE_TASKS: usize = 2;
const PROBE_TIMEOUT: Duration = Duration::from_secs(3);
pub(crate) const SECOND: Duration = Duration::from_secs(1);

pub(crate) type AppState = State<Arc<App>>;

#[derive(Default)]
pub(crate) struct Config {
    pub(crate) allows_anonymous: bool,
    pub(crate) ignores_revocations: bool,
    /// The digest of the secret that stands in for tokens while the ledger has none.
    pub(crate) owner_digest: Option<String>,
    pub(crate) sign_in: Option<crate::identity_provider::SignIn>,
    pub(crate) hosts: Vec<String>,
    pub(crate) outboxes: BTreeMap<Name, Arc<dyn Source>>,
    /// Maps each jobdef to the name and kind of the queue that it is declared for, where known.
    pub(crate) processors: BTreeMap<Name, Option<(Name, Option<Family>)>>,
    pub(crate) metrics: Option<Box<dyn Fn() -> String + Send + Sync>>,
    pub(crate) shutdown: CancellationToken,
    pub(crate) stopping: CancellationToken,
    pub(crate) test_clock: Option<Arc<TestClock>>,
    /// Set in a private server, which has checked each request's secret.
    pub(crate) private: Option<Arc<PrivateLedger>>,
}

/// A ledger's tokens.
#[derive(Default)]
pub(crate) struct Tokens {
    pub(crate) stored: Vec<StoredToken>,
    /// Whether the ledger has had tokens before. Set only while `stored` is empty.
    pub(crate) were_revoked: bool,
}

pub(crate) struct App {
    pub(crate) ledger: Ledger,
    pub(crate) config: Config,
    pub(crate) tokens: Cached<Tokens>,
    pub(crate) earlier_revocations: OnceCell<bool>,
    pub(crate) ledger_id: KnownId,
    pub(crate) clear_names: ClearNames,
    write_probe: Cached<()>,
    /// Set once the server has seen a token, so that revoking the last token does not open the server.
    pub(crate) has_seen_tokens: std::sync::OnceLock<()>,
    pub(crate) polls: Polls,
    pub(crate) remote: Host,
    pub(crate) file_tasks: Arc<Semaphore>,
    queues: Cached<QueueList>,
    trends: Cached<Vec<Trend>>,
    demand: Cached<Vec<(Namespace, u64)>>,
    outboxes: Cached<Vec<OutboxStatus>>,
    waiting: Arc<Semaphore>,
    following: Arc<Semaphore>,
}

impl App {
    pub(crate) fn new(ledger: Ledger, config: Config) -> Self {
        Self {
            remote: Host::new(&ledger),
            ledger,
            config,
            tokens: Cached::default(),
            earlier_revocations: OnceCell::new(),
            ledger_id: KnownId::default(),
            clear_names: ClearNames::default(),
            write_probe: Cached::default(),
            has_seen_tokens: std::sync::OnceLock::new(),
            polls: Polls::default(),
            queues: Cached::default(),
            trends: Cached::default(),
            demand: Cached::default(),
            outboxes: Cached::default(),
            file_tasks: Arc::new(Semaphore::new(MAX_FILE_TASKS)),
            waiting: Arc::new(Semaphore::new(MAX_WAITING)),
            following: Arc::new(Semaphore::new(MAX_WAITING)),
        }
    }

    /// Whether the owner's secret still counts.
    pub(crate) fn admits_owner(&self) -> bool {
        self.config.owner_digest.is_some() && self.has_seen_tokens.get().is_none()
    }

    pub(crate) fn now(&self) -> Timestamp {
        self.ledger.clock().now()
    }

    /// Checks that the ledger takes a write, at most once a second.
    pub(crate) async fn check_writable(self: &Arc<Self>) -> Result<(), String> {
        let app = Arc::clone(self);
        let probe = async move { app.write_probe.get(SECOND, app.ledger.storage().check_writable()).await };
        // It outlives a caller that hangs up. Otherwise the slow probe after a full disk would begin again for ever.
        match tokio::spawn(timeout(PROBE_TIMEOUT, probe)).await.map_err(|error| error.to_string())? {
            Ok(result) => result.map(drop).map_err(|error| error.to_string()),
            Err(_) => Err(format!("a trial write took more than {} s", PROBE_TIMEOUT.as_secs())),
        }
    }

    /// The summaries of all queues, with the last hour's activity.
    pub(crate) async fn queues(&self, max_age: Duration) -> Result<Arc<QueueList>> {
        self.queues.get(max_age, self.ledger.queues(SummaryOptions::default())).await
    }

    /// The trends of all queues over the last hour.
    pub(crate) async fn trends(&self, max_age: Duration) -> Result<Arc<Vec<Trend>>> {
        self.trends.get(max_age, self.ledger.trends(RecentAttempts::MINUTES)).await
    }

    /// The demand of every queue, at most a second old.
    pub(crate) async fn demand(&self) -> Result<Arc<Vec<(Namespace, u64)>>> {
        let load = async {
            let queues: Vec<_> =
                self.queues(SECOND).await?.queues.iter().map(|queue| queue.namespace.clone()).collect();
            let demand = self.ledger.demand(queues.clone()).await?;
            Ok(queues.into_iter().zip(demand).collect())
        };
        self.demand.get(SECOND, load).await
    }

    pub(crate) async fn outboxes(&self, max_age: Duration) -> Result<Arc<Vec<OutboxStatus>>> {
        let statuses =
            join_all(self.config.outboxes.iter().map(|(name, source)| OutboxStatus::read(name.as_str(), &**source)));
        self.outboxes.get(max_age, async { Ok(statuses.await) }).await
    }

    /// Admits a long poll or an event stream.
    pub(crate) fn admit_waiting(&self) -> Result<OwnedSemaphorePermit, Problem> {
        admit(&self.waiting, "long polls and event streams")
    }

    /// Admits a wait for a job's result or stream. A separate limit keeps such waits from locking out the workers that they need.
    pub(crate) fn admit_following(&self) -> Result<OwnedSemaphorePermit, Problem> {
        admit(&self.following, "waits for results and streams")
    }
}

fn admit(permits: &Arc<Semaphore>, what: &str) -> Result<OwnedSemaphorePermit, Problem> {
    let refusal =
        |_| Problem::new(StatusCode::TOO_MANY_REQUESTS, format!("{MAX_WAITING} {what} are open; retry later"));
    Arc::clone(permits).try_acquire_owned().map_err(refusal)
}

/// A value that concurrent requests load once. An error is shared too, so that they do not time out one by one.
#[derive(Default)]
pub(crate) struct Cached<T>(Mutex<Option<(Instant, Result<Arc<T>>)>>);

impl<T> Cached<T> {
    /// A value whose loading began at most `max_age` before this call.
    pub(crate) async fn get(&self, max_age: Duration, load: impl Future<Output = Result<T>>) -> Result<Arc<T>> {
        let asked = Instant::now();
        let mut slot = self.0.lock().await;
        match &*slot {
            Some((loaded, value)) if *loaded + max_age > asked => value.clone(),
            _ => slot.insert((Instant::now(), load.await.map(Arc::new))).1.clone(),
        }
    }
}
