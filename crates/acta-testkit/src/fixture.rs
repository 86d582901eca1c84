//! The test fixture: a store with a manual clock, and helpers for common operations.

use std::any::Any;
use std::future::Future;
use std::sync::Arc;

use acta_core::interface::{
    Action, Amendment, Amendments, Claim, ClaimOutcome, Claimant, EmptyClaim, Enqueued, Found, Heartbeats, JobBatch,
    JobFilter, JobUpdate, Operated, Operation, Outcome, QueueFilter, Report, Restart, SettleAnswer, Settlement, Wave,
};
use acta_core::model::{Activity, Dedup, JobSpec};
use acta_core::{
    Item, Job, JobId, Json, Label, ManualClock, Namespace, Result, Seeded, Span, State, Store, StoreExt as _, Timestamp,
};

/// The start time of every test: 2026-10-03T09:12:00Z.
pub const START: i64 = 1_791_018_720_000;

/// A store under test.
pub struct Fixture {
    /// The ledger.
    pub store: Arc<dyn Store>,
    /// The ledger's clock.
    pub clock: Arc<ManualClock>,
    /// Resources that must outlive the ledger, such as its directory.
    _keep: Box<dyn Any + Send + Sync>,
}

/// The inputs that a provider needs to open a ledger.
pub struct Given {
    /// The clock.
    pub clock: Arc<ManualClock>,
    /// The seeded random generator.
    pub random: Box<Seeded>,
}

/// Opens an empty ledger and returns it with the resources that must outlive it.
pub type Provider = fn(Given) -> (Arc<dyn Store>, Box<dyn Any + Send + Sync>);

/// Runs a future to completion on this thread.
pub fn block_on<T>(future: impl Future<Output = T>) -> T {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    runtime.unwrap_or_else(|error| panic!("no runtime: {error}")).block_on(future)
}

/// The provider for the in-memory reference store.
pub fn reference(given: Given) -> (Arc<dyn Store>, Box<dyn Any + Send + Sync>) {
    (Arc::new(acta_core::snapshot::MemoryStore::new(given.clock, given.random)), Box::new(()))
}

/// Parses JSON, panicking if it is invalid.
pub fn json(text: &str) -> Json {
    Json::new(text).unwrap_or_else(|error| panic!("{error}"))
}

/// Parses a label, panicking if it is invalid.
pub fn label(text: &str) -> Label {
    Label::new("label", text).unwrap_or_else(|error| panic!("{error}"))
}

/// Parses a namespace path, panicking if it is invalid.
pub fn namespace(path: &str) -> Namespace {
    path.parse().unwrap_or_else(|error| panic!("{error}"))
}

/// A [`JobSpec`] in the syntax of a struct update, which a `#[non_exhaustive]` type does not allow outside its crate.
#[macro_export]
macro_rules! spec {
    (@value $field:ident) => { $field };
    (@value $field:ident $value:expr) => { $value };
    ($($field:ident $(: $value:expr)?,)* ..$base:expr $(,)?) => {{
        let mut job: acta_core::model::JobSpec = $base;
        $(job.$field = $crate::spec!(@value $field $($value)?);)*
        job
    }};
}

/// A job with an empty object as payload.
pub fn new_job() -> JobSpec {
    JobSpec::new(json("{}"))
}

/// A job in a lane.
pub fn in_lane(lane: &str) -> JobSpec {
    spec! { lane: Some(label(lane)), ..new_job() }
}

/// A job with a deduplication key.
pub fn with_key(key: &str) -> JobSpec {
    spec! { dedup: Some(Dedup { key: label(key), while_live: false }), ..new_job() }
}

impl Fixture {
    /// Opens an empty ledger with `provider`.
    pub fn open(provider: impl FnOnce(Given) -> (Arc<dyn Store>, Box<dyn Any + Send + Sync>)) -> Self {
        let clock = Arc::new(ManualClock::new(Timestamp::from_millis(START)));
        let (store, keep) = provider(Given { clock: Arc::clone(&clock), random: Box::new(Seeded::new(1)) });
        Self { store, clock, _keep: keep }
    }

    /// The timestamp `seconds` after the start of the test.
    pub fn at(seconds: i64) -> Timestamp {
        Timestamp::from_millis(START + seconds * 1_000)
    }

    /// Advances the clock.
    pub fn pass(&self, seconds: i64) {
        self.clock.advance_ms(seconds * 1_000);
    }

    /// Seconds since the start of the test.
    pub fn clock_at(&self) -> i64 {
        acta_core::Clock::now(self.clock.as_ref()).since_ms(Self::at(0)) / 1_000
    }

    /// The workers and the last `minutes` of throughput of an existing queue.
    pub async fn activity(&self, path: &str, minutes: usize) -> Activity {
        let filter = QueueFilter { namespace: Some(namespace(path)), activity: Some(minutes) };
        let overview = self.store.queues(filter).await.unwrap_or_else(|error| panic!("{error}"));
        overview.activity.into_values().next().unwrap_or_else(|| panic!("there is no {path}"))
    }

    /// Registers a robot as a worker of an existing queue.
    pub async fn register(&self, path: &str, robot: &str) {
        let (id, robot, host, version) = (label(robot), label(robot), label("host"), label("1"));
        let info = acta_core::model::WorkerInfo { id, robot, host, pid: 1, version, concurrency: 1, running: 0 };
        let worker = Some(acta_core::model::Presence::Here(info));
        let beats = Heartbeats { namespace: namespace(path), beats: Vec::new(), lease: None, worker };
        self.store.heartbeat(beats).await.unwrap();
    }

    /// Replaces a queue's settings and limits by those in this JSON object.
    pub async fn configure(&self, path: &str, settings: &str) {
        let before = self.store.config(namespace(path)).await.unwrap();
        assert!(
            self.store.swap_config(namespace(path), before, serde_json::from_str(settings).unwrap()).await.unwrap()
        );
    }

    /// Adds jobs; fails the test if they are refused.
    pub async fn add(&self, path: &str, jobs: Vec<JobSpec>) -> Vec<JobId> {
        self.try_add(path, jobs)
            .await
            .unwrap_or_else(|error| panic!("{error}"))
            .into_iter()
            .map(|added| added.id)
            .collect()
    }

    /// Adds one job.
    pub async fn add_one(&self, path: &str, job: JobSpec) -> JobId {
        self.add(path, vec![job]).await.remove(0)
    }

    /// Adds jobs.
    pub async fn try_add(&self, path: &str, jobs: Vec<JobSpec>) -> Result<Vec<Enqueued>> {
        self.store.add(JobBatch::new(namespace(path), jobs)).await
    }

    /// Claims up to `count` jobs as `robot`.
    pub async fn claim(&self, path: &str, robot: &str, count: usize) -> Vec<Job> {
        self.claim_with(Claim { count, ..Claim::one(namespace(path), label(robot)) }).await
    }

    /// Runs `claim` and returns the claimed jobs, if any.
    pub async fn claim_with(&self, claim: Claim) -> Vec<Job> {
        match self.store.claim(claim).await.unwrap_or_else(|error| panic!("{error}")).outcome {
            ClaimOutcome::Claimed(jobs) => jobs,
            ClaimOutcome::Nothing(_) => Vec::new(),
            ClaimOutcome::Mismatch { expected, found } => panic!("expected {expected}, found {found:?}"),
        }
    }

    /// Claims one job with a lease of `seconds`.
    pub async fn claim_for(&self, path: &str, robot: &str, seconds: i64) -> Job {
        let lease = Some(Span::from_millis(seconds * 1_000));
        self.claim_with(Claim { lease, ..Claim::one(namespace(path), label(robot)) }).await.remove(0)
    }

    /// Claims one job; the test fails if there is none.
    pub async fn claim_one(&self, path: &str, robot: &str) -> Job {
        let mut jobs = self.claim(path, robot, 1).await;
        assert_eq!(jobs.len(), 1, "expected a claimable job in {path}");
        jobs.remove(0)
    }

    /// Why there is nothing to claim.
    pub async fn why(&self, path: &str) -> EmptyClaim {
        let claim = Claim { why: true, ..Claim::one(namespace(path), label("r")) };
        match self.store.claim(claim).await.unwrap_or_else(|error| panic!("{error}")).outcome {
            ClaimOutcome::Nothing(Some(nothing)) => nothing,
            other => panic!("{other:?}"),
        }
    }

    /// Settles a job using its fencing token.
    pub async fn settle(&self, path: &str, job: &Job, outcome: Outcome) -> Result<SettleAnswer> {
        self.settle_as(path, &job.identity.id, Claimant::fence(job.standing.fence), outcome).await
    }

    /// Settles a job as `claimant`.
    pub async fn settle_as(
        &self,
        path: &str,
        id: &JobId,
        claimant: Claimant,
        outcome: Outcome,
    ) -> Result<SettleAnswer> {
        let settlements = vec![Settlement { id: id.clone(), claimant, outcome }];
        self.store.settle(Wave { namespace: namespace(path), settlements }).await?.remove(0)
    }

    /// Settles a job as succeeded.
    pub async fn done(&self, path: &str, job: &Job) {
        let answer = self.settle(path, job, Outcome::Succeeded(None)).await;
        assert_eq!(answer.map(|answer| answer.state), Ok(State::Succeeded));
    }

    /// Reports an update for a claimed job.
    pub async fn report(&self, path: &str, job: &Job, news: JobUpdate) -> Result<()> {
        let claimant = Claimant::fence(job.standing.fence);
        self.store
            .report(Report { namespace: namespace(path), id: job.identity.id.clone(), claimant, news }, None)
            .await
            .map(drop)
    }

    /// Renews a lease for `seconds`. Returns whether cancellation was requested.
    pub async fn heartbeat(&self, path: &str, job: &Job, seconds: i64) -> Result<bool> {
        let beats = vec![(job.identity.id.clone(), Claimant::fence(job.standing.fence))];
        let lease = Some(Span::from_millis(seconds * 1_000));
        let mut answers =
            self.store.heartbeat(Heartbeats { namespace: namespace(path), beats, lease, worker: None }).await?;
        answers.remove(0).map(|beat| beat.cancel_requested)
    }

    /// Restarts one job.
    pub async fn restart(&self, path: &str, id: &JobId, restart: Restart) -> Result<Operated> {
        let amendments = Amendments::new(namespace(path), vec![(id.clone(), Amendment::Restart(restart))]);
        self.store.amend(amendments).await?.remove(0)
    }

    /// Applies an operator action to one job.
    pub async fn act(&self, path: &str, id: &JobId, action: Action) -> Result<Operated> {
        let operation = Operation {
            namespace: namespace(path),
            ids: vec![id.clone()],
            action,
            actor: Some(label("operator")),
            reason: Some("test".into()),
        };
        self.store.operate(operation).await?.remove(0)
    }

    /// Looks up a job.
    pub async fn found(&self, id: &JobId) -> Found {
        self.store.job(id.clone()).await.unwrap_or_else(|error| panic!("{error}"))
    }

    /// A job's state.
    pub async fn state(&self, id: &JobId) -> State {
        self.found(id).await.job.standing.state
    }

    /// A job's item.
    pub async fn item(&self, id: &JobId) -> Item {
        let found = self.found(id).await;
        Item::new(&found.namespace, &found.job)
    }

    /// All jobs of a namespace, newest first.
    pub async fn all(&self, path: &str) -> Vec<Found> {
        let filter = JobFilter { namespace: Some(namespace(path)), limit: 1_000, ..JobFilter::default() };
        self.store.search(filter.into()).await.unwrap_or_else(|error| panic!("{error}")).jobs
    }
}

/// The ids of jobs, in order.
pub fn ids(jobs: &[Job]) -> Vec<JobId> {
    jobs.iter().map(|job| job.identity.id.clone()).collect()
}

/// Sets a queue's lease and retention, and leaves its other settings.
pub async fn set_defaults(store: &dyn Store, queue: Namespace, settings: acta_core::QueueSettings) -> Result<()> {
    let before = store.config(queue.clone()).await?;
    let after = acta_core::model::join_config(&settings, before.clone());
    store.swap_config(queue, before, after).await.map(|is_swapped| assert!(is_swapped))
}
