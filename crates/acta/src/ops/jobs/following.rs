//! Following a job until it has finished.
//!
//! One task for each queue reads all its followed jobs together. It does so when the store tells of a change, and also
//! polls, because a job can change in any process. A settle through this process's [`Claims`](crate::ops::Claims) wakes
//! the followers directly. The readers of streams have one such task for all queues.

use std::collections::{HashMap, HashSet};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};
use std::time::Duration;

use acta_core::interface::{JobQuery, Settlement, StreamOf};
use acta_core::model::stream;
use acta_core::{Job, JobId, Namespace, Result};
use acta_store::health::Health;
use futures_util::FutureExt as _;
use tokio::sync::{Notify, oneshot};
use tokio::time::{Instant, sleep};

use crate::Ledger;
use crate::ops::{BATCH, JobView, Jobs};

const MIN_PAUSE: Duration = Duration::from_millis(10);
/// The pause after an error, and the minimum pause if the ledger is behind a server.
const LONG_PAUSE: Duration = Duration::from_millis(250);
const MAX_PAUSE: Duration = Duration::from_secs(1);
/// The pause is at least this many times as long as the read.
const REST_FACTOR: u32 = 4;
/// The pause is at least the shortest wait so far divided by this, so following a job for days costs little.
const AGE_DIVISOR: u32 = 5_000;
/// If the store tells of changes, the pause is this many times the shortest wait so far. The first reads find those that
/// were made before the other processes knew of the follower.
const AGE_FACTOR: u32 = 3;

/// The changes of one job. See [`Jobs::follow`].
#[derive(Debug)]
pub struct Following {
    ledger: Ledger,
    id: JobId,
    /// The queue, row and version of the job as it was last returned.
    seen: Option<(Namespace, u64, String)>,
    has_ended: bool,
}

impl Jobs {
    /// Follows a job's state, attempts and progress.
    pub fn follow(&self, id: &JobId) -> Following {
        Following { ledger: self.ledger.clone(), id: id.clone(), seen: None, has_ended: false }
    }
}

impl Following {
    /// Returns the job immediately at first, then after each change. Returns `None` after the finished job.
    ///
    /// Changes in quick succession may arrive as one. The call keeps waiting through outages, and is safe to cancel.
    pub async fn next(&mut self) -> Result<Option<JobView>> {
        let mut health = Health::new(format!("following {}", self.id));
        while !self.has_ended {
            if let Some((queue, row, version)) = self.seen.clone() {
                let _ =
                    self.ledger.followers().add(&self.ledger, queue, Subject::Job(row, self.id.clone()), version).await;
            }
            let job = match self.ledger.jobs().get(&self.id).await {
                Err(error) if error.is_permanent() || !error.is_unavailable() => return Err(error),
                job => health.observe(job),
            };
            let Some(job) = job else {
                sleep(LONG_PAUSE).await;
                continue;
            };
            let seen = Some((job.namespace.clone(), job.job.row, job.version()));
            if self.seen != seen {
                (self.seen, self.has_ended) = (seen, job.state().is_final());
                return Ok(Some(job));
            }
        }
        Ok(None)
    }
}

impl JobView {
    /// A string that changes with the job's state, attempts and progress.
    #[doc(hidden)]
    pub fn version(&self) -> String {
        version_of(&self.job)
    }
}

fn version_of(Job { standing: job_state, detail, .. }: &Job) -> String {
    let parts = serde_json::json!([job_state.state, job_state.attempts, detail.progress]);
    crate::internal::sha256(parts.to_string())[..16].into()
}

/// What a follower follows.
#[derive(Clone, PartialEq, Eq, Hash)]
enum Subject {
    Job(u64, JobId),
    /// Its version is its last number, with leading zeros so that versions compare as numbers do.
    Stream(StreamOf),
}

impl Subject {
    fn id(&self) -> &JobId {
        match self {
            Self::Job(_, id) => id,
            Self::Stream(stream) => stream.id(),
        }
    }
}

pub(crate) struct Follower {
    subject: Subject,
    version: String,
    since: Instant,
    /// Dropping it wakes the follower.
    waker: oneshot::Sender<()>,
}

impl Follower {
    /// A reader's cursor is beyond the end of a stream whose latest events were deleted.
    fn has(&self, version: &str) -> bool {
        match self.subject {
            Subject::Job(..) => *self.version == *version,
            Subject::Stream(_) => *self.version >= *version,
        }
    }
}

/// The followers of one queue.
#[derive(Default)]
struct Audience {
    followers: Mutex<Vec<Follower>>,
    joined: Notify,
}

/// The followers of each queue. The queue's task owns them, so they wake if its runtime ends.
#[derive(Default)]
pub(crate) struct Followers(Mutex<HashMap<Namespace, Weak<Audience>>>);

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

impl Followers {
    /// Resolves when the job's state, attempts or progress may have changed.
    pub(crate) fn add_for_job(&self, ledger: &Ledger, job: &JobView) -> oneshot::Receiver<()> {
        self.add(ledger, job.namespace.clone(), Subject::Job(job.job.row, job.id().clone()), job.version())
    }

    /// Resolves when the stream may have a number beyond this one.
    pub(crate) fn add_for_stream(&self, ledger: &Ledger, stream: StreamOf, number: u64) -> oneshot::Receiver<()> {
        self.add(ledger, stream::channel(), Subject::Stream(stream), format!("{number:020}"))
    }

    /// Resolves when the subject may no longer have this version.
    fn add(&self, ledger: &Ledger, queue: Namespace, subject: Subject, version: String) -> oneshot::Receiver<()> {
        let ((waker, woken), mut queues) = (oneshot::channel(), lock(&self.0));
        let audience = queues.get(&queue).and_then(Weak::upgrade).unwrap_or_else(|| {
            queues.retain(|_, audience| audience.strong_count() > 0);
            let audience = Arc::default();
            queues.insert(queue.clone(), Arc::downgrade(&audience));
            tokio::spawn(watch(ledger.clone(), queue, Arc::clone(&audience)));
            audience
        });
        lock(&audience.followers).push(Follower { subject, version, since: Instant::now(), waker });
        audience.joined.notify_one();
        woken
    }

    /// Takes the followers of jobs that are about to be settled. They wake when the result is dropped.
    pub(crate) fn take(&self, queue: &Namespace, settlements: &[Settlement]) -> Vec<Follower> {
        self.extract(queue, settlements.iter().map(|settlement| &settlement.id))
    }

    /// Wakes those who read the streams of these jobs, or of their families.
    pub(crate) fn wake_readers(&self, ids: [&JobId; 2]) {
        self.extract(&stream::channel(), ids);
    }

    fn extract<'i>(&self, queue: &Namespace, ids: impl IntoIterator<Item = &'i JobId>) -> Vec<Follower> {
        let Some(audience) = lock(&self.0).get(queue).and_then(Weak::upgrade) else { return Vec::new() };
        let ids: HashSet<_> = ids.into_iter().collect();
        lock(&audience.followers).extract_if(.., |follower| ids.contains(follower.subject.id())).collect()
    }
}

/// Wakes the followers whose jobs have changed, until none is left.
async fn watch(ledger: Ledger, queue: Namespace, audience: Arc<Audience>) {
    let (store, least) = (ledger.store(), if ledger.is_remote() { LONG_PAUSE } else { MIN_PAUSE });
    let mut health = Health::new(format!("following jobs of {queue:#}"));
    sleep(least).await;
    loop {
        // This read serves those who have joined so far.
        audience.joined.notified().now_or_never();
        let began = Instant::now();
        let subjects: HashSet<_> = lock(&audience.followers).iter().map(|follower| follower.subject.clone()).collect();
        if subjects.is_empty() {
            return;
        }
        let rows = subjects.iter().filter_map(|subject| subject.id().row()).collect();
        // Before the read, so that no change falls between the two.
        let seen = store.followed(queue.clone(), rows, None).await.unwrap_or_default();
        let versions = health.observe(versions(&ledger, &queue, subjects).await);
        if versions.is_none() {
            // All followers wake after this pause, and each gets the error from its own read.
            sleep(LONG_PAUSE).await;
        }
        let Some(age) = audience.wake_changed(began, &versions.unwrap_or_default()) else { return };
        let rest = (began.elapsed() * REST_FACTOR).clamp(least, MAX_PAUSE);
        let pause = MAX_PAUSE.min(if seen.is_some() { age * AGE_FACTOR } else { age / AGE_DIVISOR });
        sleep(rest).await;
        tokio::select! {
            _ = store.followed(queue.clone(), Vec::new(), seen), if seen.is_some() => {}
            () = audience.joined.notified() => {}
            () = sleep(pause.saturating_sub(rest)) => {}
        }
    }
}

impl Audience {
    /// Takes the `versions` of a read. Returns how long the latest of the remaining followers has waited.
    fn wake_changed(&self, read_at: Instant, versions: &HashMap<Subject, String>) -> Option<Duration> {
        let mut followers = lock(&self.followers);
        followers.retain(|follower| {
            let is_same =
                follower.since > read_at || versions.get(&follower.subject).is_some_and(|now| follower.has(now));
            is_same && !follower.waker.is_closed()
        });
        followers.last().map(|latest| latest.since.elapsed())
    }
}

async fn versions(ledger: &Ledger, queue: &Namespace, subjects: HashSet<Subject>) -> Result<HashMap<Subject, String>> {
    let (mut rows, mut streams, mut versions) = (Vec::new(), Vec::new(), HashMap::new());
    for subject in subjects {
        match subject {
            Subject::Job(row, _) => rows.push(row),
            Subject::Stream(stream) => streams.push(stream),
        }
    }
    if !streams.is_empty() {
        let ends = ledger.store().stream_ends(streams.clone()).await?;
        versions
            .extend(streams.into_iter().map(Subject::Stream).zip(ends.iter().map(|number| format!("{number:020}"))));
    }
    rows.sort_unstable();
    for rows in rows.chunks(BATCH) {
        let mut query = JobQuery::new().queue(queue).without_payloads();
        query.rows = rows.to_vec();
        let note = |job: JobView| {
            versions.insert(Subject::Job(job.job.row, job.id().clone()), version_of(&job.job));
            Ok(())
        };
        if let Some(unreadable) = ledger.jobs().for_each(query, note).await?.pop() {
            return Err(unreadable);
        }
    }
    Ok(versions)
}
