//! Long polls.
//!
//! Polls for the same queues and names wait in line, and only the first one queries the ledger. A robot that is
//! suspended or isolating a job leaves the line, so that it does not block the others.
//!
//! A waiting poll makes only the claims that the ledger does not find idle. Idle polls look again at the same moment,
//! so that they share one statement on PostgreSQL, and one transaction on SQLite.

use std::collections::{BTreeSet, HashMap};
use std::hash::Hash;
use std::sync::{Arc, LazyLock, Mutex, PoisonError, Weak};
use std::time::Duration;

use acta::ops::{ClaimRequest, Claims, JobView};
use acta_core::internal::HolderId;
use acta_core::store::{ClaimOutcome, Claimant, EmptyClaim, EmptyReason, Outcome, Outlook, SettleAnswer, Settlement};
use acta_core::{Job, Label, Name, Namespace, Result, Span};
use acta_store::internal::health::Recurring;
use futures_util::future::{select_all, try_join_all};
use tokio::sync::{Notify, RwLock, RwLockWriteGuard, oneshot, watch};
use tokio::time::{Instant, sleep, timeout_at};
use tokio_util::sync::CancellationToken;

use crate::app::{App, SECOND};
use crate::auth::Caller;
use crate::problem::Problem;

/// How often a waiting poll checks whether an earlier request with its key has claimed jobs on another server.
const RECEIPT_INTERVAL: Duration = Duration::from_secs(10);

/// The time that a claim may take to reach the ledger.
const MARGIN: Duration = Duration::from_millis(100);
const MAX_WAIT: Duration = Duration::from_mins(1);
const MAX_WAIT_WHILE_STOPPING: Duration = Duration::from_secs(2);
/// How long a worker's stop also ends the polls that were still on their way.
const STOP_MEMORY: Duration = Duration::from_secs(5);

type Key = BTreeSet<(Namespace, Option<Vec<Name>>)>;

#[derive(Default)]
pub(crate) struct Polls {
    lines: Mutex<HashMap<Key, Weak<Waiters>>>,
    /// Ends the polls of a worker, by its caller's name and its id.
    stops: Mutex<HashMap<(String, Label), Weak<CancellationToken>>>,
    /// Each claim holds it for reading while it is in the ledger.
    claiming: Arc<RwLock<()>>,
}

impl Polls {
    fn stop_of(&self, caller: &Caller, worker: HolderId) -> Arc<CancellationToken> {
        shared(&self.stops, (caller.name().to_owned(), worker.label()))
    }

    /// Makes the worker's polls return.
    pub(crate) fn end(&self, caller: &Caller, worker: HolderId) {
        let stop = self.stop_of(caller, worker);
        stop.cancel();
        tokio::spawn(async move {
            sleep(STOP_MEMORY).await;
            drop(stop);
        });
    }

    /// Waits for the claims in progress. No other is made until the result is dropped.
    pub(crate) async fn after_last_claim(&self) -> RwLockWriteGuard<'_, ()> {
        self.claiming.write().await
    }
}

#[derive(Default)]
struct Waiters {
    front: tokio::sync::Mutex<()>,
    /// Wakes the polls that wait with an idempotency key.
    repeats: Mutex<HashMap<Label, Weak<Notify>>>,
    /// Why the latest claim was empty, if it was and that is known.
    empty: watch::Sender<Option<EmptyClaim>>,
}

/// The value that all current users of `key` share.
fn shared<K: Eq + Hash, V: Default>(values: &Mutex<HashMap<K, Weak<V>>>, key: K) -> Arc<V> {
    let mut values = values.lock().unwrap_or_else(PoisonError::into_inner);
    values.get(&key).and_then(Weak::upgrade).unwrap_or_else(|| {
        values.retain(|_, value| value.strong_count() > 0);
        let value = Arc::default();
        values.insert(key, Arc::downgrade(&value));
        value
    })
}

/// Validates the `wait` of a request.
pub(crate) fn checked_wait(wait: Option<Span>) -> Result<Duration, Problem> {
    Some(wait.map(Span::to_std).unwrap_or_default())
        .filter(|wait| *wait <= MAX_WAIT)
        .ok_or_else(|| Problem::invalid("wait", format!("wait may be at most {}s", MAX_WAIT.as_secs())))
}

/// Returns the job once it has finished or its version differs from `seen`, or else after `wait`.
pub(crate) async fn follow(
    app: &App,
    caller: &Caller,
    mut job: JobView,
    seen: Option<&str>,
    wait: Duration,
) -> Result<JobView, Problem> {
    let is_news = |job: &JobView| job.state().is_final() || seen.is_some_and(|seen| seen != job.version());
    if wait.is_zero() || is_news(&job) {
        return Ok(job);
    }
    let (_permit, mut following) = (app.admit_following()?, app.ledger.jobs().follow(job.id()));
    let mut over = std::pin::pin!(app.config.shutdown.run_until_cancelled(sleep(wait)));
    while !is_news(&job) {
        tokio::select! {
            _ = &mut over => break,
            next = following.next() => job = next?.unwrap_or(job),
        }
    }
    caller.check_current(app).await?;
    caller.require_job(&job).map(|()| job)
}

/// The claims that a poll tries, in order.
struct Poll<'a> {
    app: &'a App,
    caller: &'a Caller,
    claims: Vec<(Claims, &'a ClaimRequest)>,
}

/// Why a claim has taken nothing.
#[derive(Clone, Copy)]
enum Empty {
    /// The claim was not made, because the ledger found it idle. A job may be due after this time.
    Idle(Option<Span>),
    Claimed(Option<EmptyClaim>),
}

impl Empty {
    fn reason(self) -> Option<EmptyClaim> {
        match self {
            Self::Idle(_) => None,
            Self::Claimed(reason) => reason,
        }
    }

    /// The time until the claim may have a job.
    fn due_in(self) -> Duration {
        let due_ms = match self {
            Self::Idle(next_in) => next_in.map(Span::as_millis),
            Self::Claimed(reason) => reason.and_then(|empty| Some(empty.next_at?.since_ms(empty.at))),
        };
        due_ms.map_or(Duration::MAX, |due_ms| Duration::from_millis(due_ms.max(10).unsigned_abs()))
    }
}

/// The index and the jobs of the first claim that has any, or else why each has none.
type Attempt = Result<(usize, ClaimOutcome), Vec<Empty>>;

impl<'a> Poll<'a> {
    fn new(app: &'a App, caller: &'a Caller, asked: &'a [(Namespace, ClaimRequest)]) -> Self {
        let claims = asked.iter().map(|(queue, claim)| (app.ledger.queue_at(queue).claims(), claim)).collect();
        Self { app, caller, claims }
    }

    async fn outlooks(&self) -> Result<Vec<Outlook>> {
        self.app.ledger.outlooks(&self.claims).await
    }

    /// Whether an earlier request with this key has taken jobs.
    async fn is_repeat(&self) -> Result<bool> {
        Ok(self.claims[0].1.idempotency_key.is_some()
            && self.outlooks().await?.iter().any(|outlook| outlook.has_receipt))
    }

    /// Makes the claims that are not idle. If an earlier request with this key took jobs, its claim is repeated first.
    async fn claim(&self, outlooks: &[Outlook], explains: bool) -> Result<Attempt, Problem> {
        self.caller.check_current(self.app).await?;
        let repeated = outlooks.iter().position(|outlook| outlook.has_receipt);
        let mut empties: Vec<_> = outlooks.iter().map(|outlook| Empty::Idle(outlook.next_in)).collect();
        let mut fault = None::<acta_core::Error>;
        for index in repeated.into_iter().chain((0..outlooks.len()).filter(|index| !outlooks[*index].is_idle)) {
            let (claims, mut claim) = (self.claims[index].0.clone(), self.claims[index].1.clone());
            claim.explain = explains;
            match exchange(self.app, claims, Vec::new(), claim).await? {
                Ok((_, ClaimOutcome::Nothing(reason))) => empties[index] = Empty::Claimed(reason),
                Ok((_, outcome)) => {
                    fault.inspect(|error| tracing::warn!(%error, "a claim has passed over a queue"));
                    return Ok(Ok((index, outcome)));
                }
                Err(error) if error.is_outcome_unknown() || repeated == Some(index) => return Err(error.into()),
                Err(error) => fault = fault.or(Some(error)),
            }
        }
        fault.map_or(Ok(Err(empties)), |error| Err(error.into()))
    }

    /// One attempt of a waiting poll. A poll that `expects_jobs` in its only queue claims without first asking the
    /// ledger whether the claim is idle.
    async fn attempt(&self, expects_jobs: bool) -> Result<Attempt, Problem> {
        let (is_single, has_outlooks) = (self.claims.len() == 1, self.app.ledger.has_outlooks());
        if is_single && (expects_jobs || !has_outlooks) {
            let attempt = self.claim(&[Outlook::default()], !has_outlooks).await?;
            if attempt.is_ok() || !has_outlooks {
                return Ok(attempt);
            }
        }
        self.claim(&self.outlooks().await?, true).await
    }

    /// Claims without waiting, and gives the reason if the request asks for it.
    async fn once(&self) -> Result<(usize, ClaimOutcome), Problem> {
        let outlooks = if self.claims.len() == 1 { vec![Outlook::default()] } else { self.outlooks().await? };
        let attempt = self.claim(&outlooks, self.claims[0].1.explain).await?;
        Ok(attempt.unwrap_or_else(|empties| (0, ClaimOutcome::Nothing(empties[0].reason()))))
    }
}

/// The time until the next whole second of this process.
fn next_tick() -> Duration {
    static ORIGIN: LazyLock<Instant> = LazyLock::new(Instant::now);
    SECOND.saturating_sub(Duration::from_nanos(ORIGIN.elapsed().subsec_nanos().into()))
}

/// Claims from the first of these queues that has jobs, waiting up to `wait` for one, and returns its index too.
pub(crate) async fn claim(
    app: &App,
    caller: &Caller,
    asked: &[(Namespace, ClaimRequest)],
    wait: Duration,
) -> Result<(usize, ClaimOutcome), Problem> {
    let poll = Poll::new(app, caller, asked);
    if wait.is_zero() {
        return poll.once().await;
    }
    let (_permit, deadline) = (app.admit_waiting()?, Instant::now() + wait);
    let waiters =
        shared(&app.polls.lines, asked.iter().map(|(queue, claim)| (queue.clone(), claim.names.clone())).collect());
    let repeats = asked[0].1.idempotency_key.clone().map(|key| shared(&waiters.repeats, key)).unwrap_or_default();
    let stop = asked[0].1.holder.map(|worker| app.polls.stop_of(caller, worker)).unwrap_or_default();
    let mut over = std::pin::pin!(app.config.shutdown.run_until_cancelled(stop.run_until_cancelled(timeout_at(
        deadline,
        async {
            app.config.stopping.cancelled().await;
            sleep(MAX_WAIT_WHILE_STOPPING).await;
        }
    ))));
    let (mut turn, mut pause) = (std::pin::pin!(waiters.front.lock()), Duration::ZERO);
    let mut front = loop {
        tokio::select! {
            biased;
            _ = &mut over => {
                let empty = *waiters.empty.borrow();
                let is_known = (empty.is_some() || !asked[0].1.explain) && !poll.is_repeat().await?;
                return if is_known { Ok((0, ClaimOutcome::Nothing(empty))) } else { poll.once().await };
            }
            front = &mut turn => break Some(front),
            _ = tokio::time::timeout(pause, repeats.notified()) => pause = RECEIPT_INTERVAL,
        }
        // A repeated request must not wait in line for the jobs that it already holds.
        if poll.is_repeat().await?
            && let Ok(held) = poll.attempt(true).await?
        {
            repeats.notify_one();
            return Ok(held);
        }
    };
    let mut expects_jobs = true;
    loop {
        // Read the versions first, so that a job added during the claim wakes the poll.
        let seen = try_join_all(poll.claims.iter().map(|(claims, _)| claims.changed(None))).await;
        let empties = match poll.attempt(expects_jobs).await? {
            Ok(claimed) => {
                waiters.empty.send_replace(None);
                repeats.notify_one();
                return Ok(claimed);
            }
            Err(empties) => empties,
        };
        let is_idle = empties.iter().all(|empty| matches!(empty, Empty::Idle(_)));
        let is_in_step = is_idle || !app.ledger.has_outlooks();
        let (mut pause, mut apart_for) = (if is_in_step { next_tick() } else { SECOND }, Duration::MAX);
        for ((claims, claim), empty) in poll.claims.iter().zip(&empties) {
            pause = pause.min(empty.due_in());
            if let Some(hold) = hold_of(claims, claim, empty.reason()).await? {
                front = None;
                apart_for = if hold == Hold::Apart { apart_for.min(empty.due_in()) } else { apart_for };
            }
        }
        let (held_at, nothing) = (Instant::now(), Ok((0, ClaimOutcome::Nothing(empties[0].reason()))));
        waiters.empty.send_replace(empties[0].reason().filter(|_| front.is_some()));
        let changed =
            select_all(poll.claims.iter().zip(seen?).map(|((claims, _), seen)| Box::pin(claims.changed(Some(seen)))));
        expects_jobs = tokio::select! {
            biased;
            _ = &mut over => return if is_idle && asked[0].1.explain { poll.once().await } else { nothing },
            (changed, ..) = changed => changed.map(|_| true)?,
            () = sleep(pause) => false,
        };
        // The isolated job may have frozen its worker. If this poll claimed the next job, that lease would be lost too.
        if held_at.elapsed() + MARGIN >= apart_for {
            return nothing;
        }
    }
}

/// Like [`claim`]. Without jobs, it gives the reason of every queue.
pub(crate) async fn claim_or_explain(
    app: &App,
    caller: &Caller,
    asked: &mut [(Namespace, ClaimRequest)],
    wait: Duration,
) -> Result<Result<(usize, ClaimOutcome), Vec<Option<EmptyClaim>>>, Problem> {
    asked[0].1.explain = asked.len() == 1;
    match claim(app, caller, asked, wait).await? {
        (_, ClaimOutcome::Nothing(reason)) if asked.len() == 1 => Ok(Err(vec![reason])),
        (_, ClaimOutcome::Nothing(_)) => {
            let attempt = Poll::new(app, caller, asked).claim(&vec![Outlook::default(); asked.len()], true).await?;
            Ok(attempt.map_err(|empties| empties.into_iter().map(Empty::reason).collect()))
        }
        claimed => Ok(Ok(claimed)),
    }
}

/// Why this robot was refused jobs that another robot might get.
#[derive(PartialEq)]
enum Hold {
    Suspended,
    /// The robot is running a job in isolation, or is about to.
    Apart,
}

async fn hold_of(claims: &Claims, claim: &ClaimRequest, empty: Option<EmptyClaim>) -> Result<Option<Hold>> {
    let Some(held) = empty.filter(|empty| empty.why == EmptyReason::Held) else { return Ok(None) };
    let is_suspended = !claims.details_for(claim, empty).await?.suspensions.is_empty();
    Ok(if is_suspended { Some(Hold::Suspended) } else { held.next_at.map(|_| Hold::Apart) })
}

type Exchanged = (Vec<Result<SettleAnswer>>, ClaimOutcome);

/// Settles and claims in one write. If the client disconnects meanwhile, the claimed jobs are released, unless the
/// request has an idempotency key: a repeated request may be receiving them at that moment.
pub(crate) async fn settle_and_claim(
    app: &App,
    claims: Claims,
    settlements: Vec<Settlement>,
    claim: ClaimRequest,
) -> Result<Exchanged, Problem> {
    Ok(exchange(app, claims, settlements, claim).await??)
}

/// The inner error is the ledger's.
async fn exchange(
    app: &App,
    claims: Claims,
    settlements: Vec<Settlement>,
    claim: ClaimRequest,
) -> Result<Result<Exchanged>, Problem> {
    let ((sender, receiver), claiming) = (oneshot::channel(), Arc::clone(&app.polls.claiming).read_owned().await);
    tokio::spawn(async move {
        let result = claims.settle_and_claim(settlements, &claim).await;
        drop(claiming);
        if let (Err(Ok((_, ClaimOutcome::Claimed(jobs)))), None) = (sender.send(result), claim.idempotency_key) {
            release(&claims, jobs).await;
        }
    });
    receiver.await.map_err(Problem::internal)
}

async fn release(claims: &Claims, jobs: Vec<Job>) {
    static FAILURES: Recurring =
        Recurring::new("could not release the jobs of a disconnected client; their leases will expire");
    let release = |job: Job| Settlement {
        id: job.identity.id,
        claimant: Claimant::fence(job.standing.fence),
        outcome: Outcome::Release,
    };
    if let Err(error) = claims.settle(jobs.into_iter().map(release).collect()).await {
        FAILURES.warn(&error);
    }
}
