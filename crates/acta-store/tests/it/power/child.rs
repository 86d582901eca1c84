//! The child process of the power failure and full disk tests: concurrent callers on one ledger.
//!
//! Each caller logs every acknowledgement immediately, one per line: `enqueued <id> <key>`, `claimed <id> <fence>`,
//! `ended <id> <state>` or `paused <id> yes`.

use std::fs::{File, OpenOptions};
use std::io::{BufRead, Write};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use acta_core::interface::{
    Action, Claim, ClaimOutcome, Claimant, Failure, JobBatch, Operation, Outcome, Settlement, Wave,
};
use acta_core::model::{FailureKind, JobSpec};
use acta_core::{Error, Job, JobId, Label, ManualClock, Result, Seeded, State, Store, StoreExt as _, Timestamp};
use acta_store::sqlite::Synchronous;
use acta_store::{FileStore, SqliteStore, file, sqlite};
use acta_testkit::block_on;
use acta_testkit::fixture::{Fixture, START, json, label, namespace, with_key};
use acta_testkit::spec;
use tokio::task::JoinSet;

/// Printed once every caller has hit the full disk, before the child waits for space.
pub(super) const FULL: &str = "the disk is full";

/// Number of concurrent callers.
const CALLERS: usize = 4;
/// Enqueue and claim rounds per caller in a power failure test.
const ROUNDS: usize = 60;
/// Number of errors after which a caller considers the disk full.
const REFUSALS: usize = 5;
/// The disk must fill up within this many rounds.
const MAX_ROUNDS: usize = 5_000;

/// The store under test.
#[derive(Clone, Copy)]
pub(super) enum Kind {
    Sqlite(Synchronous),
    Files,
}

/// Opens the ledger in `folder` with a fixed clock.
pub(super) fn open(kind: Kind, folder: &Path) -> Result<Arc<dyn Store>> {
    let clock = Arc::new(ManualClock::new(Timestamp::from_millis(START)));
    let random: Option<Box<dyn acta_core::Random>> = Some(Box::new(Seeded::new(1)));
    Ok(match kind {
        Kind::Sqlite(synchronous) => {
            let options = sqlite::Options { synchronous, clock, random };
            Arc::new(SqliteStore::open(folder.join(super::LEDGER), options)?)
        }
        Kind::Files => Arc::new(FileStore::open(folder.join(super::FILES), file::Options { clock, random })?),
    })
}

#[derive(Clone)]
struct Caller {
    store: Arc<dyn Store>,
    /// The directory that error messages are expected to name.
    place: String,
    notes: Arc<File>,
    number: usize,
}

/// A job with the given deduplication key.
fn job(key: &str) -> JobSpec {
    job_of(key, 1_000)
}

fn job_of(key: &str, size: usize) -> JobSpec {
    let filling = "x".repeat(size);
    spec! { payload: json(&format!(r#"{{"key": "{key}", "filling": "{filling}"}}"#)), ..with_key(key) }
}

fn oversized_batch() -> Vec<JobSpec> {
    (0..80).map(|number| job_of(&format!("too-much-{number}"), 100_000)).collect()
}

impl Caller {
    /// Logs an acknowledgement with a single write, which orders it against disk operations in the trace.
    fn note(&self, event: &str, id: &JobId, what: impl std::fmt::Display) {
        (&*self.notes).write_all(format!("{event} {id} {what}\n").as_bytes()).expect("cannot write the log");
    }

    /// Enqueues a job whose key must be new.
    async fn enqueue(&self, job: JobSpec) -> Result<JobId> {
        Ok(self.enqueue_all(vec![job]).await?.remove(0))
    }

    async fn enqueue_all(&self, jobs: Vec<JobSpec>) -> Result<Vec<JobId>> {
        let keys: Vec<Label> = jobs.iter().flat_map(|job| &job.dedup).map(|dedup| dedup.key.clone()).collect();
        let added = self.store.add(JobBatch::new(namespace("queues/q"), jobs)).await?;
        for (added, key) in added.iter().zip(keys) {
            assert!(added.created, "{key} already exists");
            self.note("enqueued", &added.id, key);
        }
        Ok(added.into_iter().map(|added| added.id).collect())
    }

    async fn claim(&self) -> Result<Option<Job>> {
        let claim = Claim::one(namespace("queues/q"), label(&format!("robot-{}", self.number)));
        let ClaimOutcome::Claimed(mut jobs) = self.store.claim(claim).await?.outcome else { return Ok(None) };
        let job = jobs.remove(0);
        self.note("claimed", &job.identity.id, job.standing.fence);
        Ok(Some(job))
    }

    async fn settle(&self, job: &Job, outcome: Outcome) -> Result<()> {
        let claimant = Claimant::fence(job.standing.fence);
        let settlements = vec![Settlement { id: job.identity.id.clone(), claimant, outcome }];
        let wave = Wave { namespace: namespace("queues/q"), settlements };
        let settled = self.store.settle(wave).await?.remove(0)?;
        self.note("ended", &job.identity.id, settled.state.word());
        Ok(())
    }

    async fn operate(&self, id: JobId, action: Action) -> Result<()> {
        let (namespace, ids) = (namespace("queues/q"), vec![id.clone()]);
        let operation = Operation { namespace, ids, action, actor: None, reason: None };
        let operated = self.store.operate(operation).await?.remove(0)?;
        match operated.state {
            State::Cancelled => self.note("ended", &id, operated.state.word()),
            _ => self.note("paused", &id, "yes"),
        }
        Ok(())
    }

    /// Runs a mix of enqueues, claims, settles, pauses and cancellations.
    async fn work(self) -> Result<()> {
        for round in 0..ROUNDS {
            let key = format!("{}-{round}", self.number);
            let lane = (round % 3 > 0).then(|| label(&format!("lane-{}", round % 4)));
            self.enqueue(spec! { lane: lane.clone(), ..job(&key) }).await?;
            if let Some(job) = self.claim().await? {
                let failed = || Outcome::Failed(Failure::new(FailureKind::Business, "no such invoice"));
                let outcome = if round % 4 == 3 { failed() } else { Outcome::Succeeded(Some(json("[1]"))) };
                self.settle(&job, outcome).await?;
            }
            if round % 3 == self.number % 3 {
                let later = format!("{key}-later");
                // Scheduled for later, so that no other caller claims it. A paused job gets no lane, which it would
                // block.
                let is_paused = round % 2 == 0;
                let (run_at, lane) = (Some(Fixture::at(86_400)), lane.filter(|_| !is_paused));
                let id = self.enqueue(spec! { run_at, lane, ..job(&later) }).await?;
                let action = if is_paused { Action::Pause } else { Action::Cancel { force: false } };
                self.operate(id, action).await?;
            }
        }
        Ok(())
    }

    /// Asserts that the error is the one expected from a full disk.
    fn check_refusal(&self, error: &Error) {
        assert!(error.is_unavailable() && error.to_string().starts_with(&self.place), "{error:?}");
    }

    /// Runs until `REFUSALS` operations have failed.
    async fn fill(self) -> (Self, Refused) {
        let mut refused = Refused::default();
        for round in 0..MAX_ROUNDS {
            if self.number == 0 && round % 8 == 0 {
                self.enqueue_oversized().await;
            }
            if let Err(error) = self.add_and_end_one(round, &mut refused).await {
                self.check_refusal(&error);
                refused.times += 1;
            }
            if refused.times >= REFUSALS {
                return (self, refused);
            }
        }
        panic!("the disk was not full after {MAX_ROUNDS} rounds");
    }

    async fn add_and_end_one(&self, round: usize, refused: &mut Refused) -> Result<()> {
        let key = format!("{}-{round}", self.number);
        let lane = (round % 2 == 1).then(|| label("lane"));
        if let Err(error) = self.enqueue(spec! { lane, ..job(&key) }).await {
            refused.keys.push(key);
            return Err(error);
        }
        let Some(job) = self.claim().await? else { return Ok(()) };
        let settled = self.settle(&job, Outcome::Succeeded(None)).await;
        if settled.is_err() {
            refused.claims.push(job);
        }
        settled
    }

    /// Enqueues more than fits on the disk or in SQLite's cache. The error then occurs mid-statement and also rolls
    /// back other callers' work in the same commit group.
    async fn enqueue_oversized(&self) {
        let enqueue = JobBatch::new(namespace("queues/q"), oversized_batch());
        let error = self.store.add(enqueue).await.expect_err("there is no room for that");
        self.check_refusal(&error);
    }

    /// Retries the failed operations, which must have had no effect.
    async fn retry_refused(self, refused: Refused) -> Result<()> {
        for key in refused.keys {
            self.enqueue(job(&key)).await?;
        }
        for job in refused.claims {
            self.settle(&job, Outcome::Succeeded(None)).await?;
        }
        if self.number == 0 {
            self.enqueue_all(oversized_batch()).await?;
        }
        Ok(())
    }
}

/// The operations of one caller that failed.
#[derive(Default)]
struct Refused {
    times: usize,
    keys: Vec<String>,
    claims: Vec<Job>,
}

/// Creates the callers for the ledger in `DISK_FOLDER`.
fn callers(kind: Kind) -> Vec<Caller> {
    let path = |name: &str| PathBuf::from(std::env::var_os(name).unwrap_or_else(|| panic!("{name} is not set")));
    let folder = path("DISK_FOLDER");
    let (store, notes) = (open(kind, &folder).expect("a ledger"), Arc::new(append(&path("ACTA_POWER_NOTES"))));
    let place = folder.display().to_string();
    // Leak the store, because a power failure does not close files.
    std::mem::forget(Arc::clone(&store));
    let caller = |number| Caller { store: Arc::clone(&store), place: place.clone(), notes: Arc::clone(&notes), number };
    (0..CALLERS).map(caller).collect()
}

fn append(path: &Path) -> File {
    OpenOptions::new()
        .create(true)
        .append(true)
        .open(path)
        .unwrap_or_else(|error| panic!("{}: {error}", path.display()))
}

/// Runs the workload of a power failure test.
pub(super) fn work(kind: Kind) {
    block_on(async {
        let working: JoinSet<_> = callers(kind).into_iter().map(Caller::work).collect();
        working.join_all().await.into_iter().for_each(|done| done.expect("the workload failed"));
    });
}

/// Fills the disk, waits for a line on stdin that announces free space, and retries the failed operations.
pub(super) fn fill(kind: Kind) {
    block_on(async {
        let filling: JoinSet<_> = callers(kind).into_iter().map(Caller::fill).collect();
        let refused = filling.join_all().await;
        println!("{FULL}");
        std::io::stdin().lock().read_line(&mut String::new()).expect("a line");
        let retrying: JoinSet<_> = refused.into_iter().map(|(caller, refused)| caller.retry_refused(refused)).collect();
        retrying.join_all().await.into_iter().for_each(|done| done.expect("a retry failed after space was freed"));
    });
}
