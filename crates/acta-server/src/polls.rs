//! Long polls.
//!
//! Polls for the same queues and names wait in line, and only the first one queries the ledger. A robot that is
//! suspended or isolating a job leaves the line, so that it does not block the others.

use std::collections::{BTreeSet, HashMap};
use std::hash::Hash;
use std::sync::{Arc, Mutex, PoisonError, Weak};
use std::time::Duration;

use acta::ops::{ClaimRequest, Claims, JobView};
use acta_core::store::{ClaimOutcome, Claimant, EmptyClaim, EmptyReason, Outcome, SettleAnswer, Settlement};
use acta_core::{Job, Label, Name, Namespace, Result, Span};
use acta_store::internal::health::Recurring;
use futures_util::future::{select_all, try_join_all};
use tokio::sync::{Notify, oneshot, watch};
use tokio::time::{Instant, sleep, sleep_until};

use crate::app::{App, SECOND};
use crate::auth::Caller;
use crate::problem::Problem;

/// How often a waiting poll checks whether an earlier request with its key has claimed jobs on another server.
const RECEIPT_INTERVAL: Duration = Duration::from_secs(10);

/// The time that a claim may take to reach the ledger.
const MARGIN: Duration = Duration::from_millis(100);
const MAX_WAIT: Duration = Duration::from_mins(1);

type Key = BTreeSet<(Namespace, Option<Vec<Name>>)>;

#[derive(Default)]
pub(crate) struct Polls(Mutex<HashMap<Key, Weak<Waiters>>>);

#[derive(Default)]
struct Waiters {
    front: tokio::sync::Mutex<()>,
    /// Wakes the polls that wait with an idempotency key.
    repeats: Mutex<HashMap<Label, Weak<Notify>>>,
    /// Why the latest claim was empty; `None` if it was not.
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

/// The index and the jobs of the first claim that has any, or else the reason of each claim.
type Attempt = Result<(usize, ClaimOutcome), Vec<Option<EmptyClaim>>>;

impl Poll<'_> {
    /// The claim in which an earlier request with this key has taken jobs.
    async fn repeated(&self) -> Result<Option<usize>> {
        for (index, (claims, claim)) in self.claims.iter().enumerate() {
            if claims.is_repeat(claim).await? {
                return Ok(Some(index));
            }
        }
        Ok(None)
    }

    async fn attempt(&self) -> Result<Attempt, Problem> {
        self.caller.check_current(self.app).await?;
        let repeated = if self.claims.len() > 1 { self.repeated().await? } else { None };
        let (mut reasons, mut fault) = (vec![None; self.claims.len()], None::<acta_core::Error>);
        for index in repeated.into_iter().chain(0..self.claims.len()) {
            let (claims, claim) = self.claims[index].clone();
            match exchange(claims, Vec::new(), claim.clone()).await? {
                Ok((_, ClaimOutcome::Nothing(empty))) => reasons[index] = empty,
                Ok((_, outcome)) => {
                    fault.inspect(|error| tracing::warn!(%error, "a claim has passed over a queue"));
                    return Ok(Ok((index, outcome)));
                }
                Err(error) if error.is_outcome_unknown() || repeated == Some(index) => return Err(error.into()),
                Err(error) => fault = fault.or(Some(error)),
            }
        }
        fault.map_or(Ok(Err(reasons)), |error| Err(error.into()))
    }

    async fn once(&self) -> Result<(usize, ClaimOutcome), Problem> {
        Ok(self.attempt().await?.unwrap_or_else(|reasons| (0, ClaimOutcome::Nothing(reasons[0]))))
    }
}

/// Claims from the first of these queues that has jobs, waiting up to `wait` for one, and returns its index too.
pub(crate) async fn claim(
    app: &App,
    caller: &Caller,
    asked: &[(Namespace, ClaimRequest)],
    wait: Duration,
) -> Result<(usize, ClaimOutcome), Problem> {
    let claims = asked.iter().map(|(queue, claim)| (app.ledger.queue_at(queue).claims(), claim)).collect();
    let poll = Poll { app, caller, claims };
    if wait.is_zero() {
        return poll.once().await;
    }
    let (_permit, deadline) = (app.admit_waiting()?, Instant::now() + wait);
    let waiters =
        shared(&app.polls.0, asked.iter().map(|(queue, claim)| (queue.clone(), claim.names.clone())).collect());
    let repeats = asked[0].1.idempotency_key.clone().map(|key| shared(&waiters.repeats, key)).unwrap_or_default();
    let mut over = std::pin::pin!(app.config.shutdown.run_until_cancelled(sleep_until(deadline)));
    let (mut turn, mut pause) = (std::pin::pin!(waiters.front.lock()), Duration::ZERO);
    let mut front = loop {
        tokio::select! {
            biased;
            _ = &mut over => {
                let empty = *waiters.empty.borrow();
                let is_known = empty.is_some() && poll.repeated().await?.is_none();
                return if is_known { Ok((0, ClaimOutcome::Nothing(empty))) } else { poll.once().await };
            }
            front = &mut turn => break Some(front),
            _ = tokio::time::timeout(pause, repeats.notified()) => pause = RECEIPT_INTERVAL,
        }
        // A repeated request must not wait in line for the jobs that it already holds.
        if poll.repeated().await?.is_some()
            && let Ok(held) = poll.attempt().await?
        {
            repeats.notify_one();
            return Ok(held);
        }
    };
    loop {
        // Read the versions first, so that a job added during the claim wakes the poll.
        let seen = try_join_all(poll.claims.iter().map(|(claims, _)| claims.changed(None))).await;
        let reasons = match poll.attempt().await? {
            Ok(claimed) => {
                waiters.empty.send_replace(None);
                repeats.notify_one();
                return Ok(claimed);
            }
            Err(reasons) => reasons,
        };
        let (mut pause, mut apart_for) = (SECOND, Duration::MAX);
        for ((claims, claim), empty) in poll.claims.iter().zip(&reasons) {
            let due_ms = empty.and_then(|empty| Some(empty.next_at?.since_ms(empty.at).max(10).unsigned_abs()));
            let due = due_ms.map_or(Duration::MAX, Duration::from_millis);
            pause = pause.min(due);
            if let Some(hold) = hold_of(claims, claim, *empty).await? {
                front = None;
                apart_for = if hold == Hold::Apart { apart_for.min(due) } else { apart_for };
            }
        }
        let (held_at, nothing) = (Instant::now(), Ok((0, ClaimOutcome::Nothing(reasons[0]))));
        waiters.empty.send_replace(reasons[0].filter(|_| front.is_some()));
        let changed =
            select_all(poll.claims.iter().zip(seen?).map(|((claims, _), seen)| Box::pin(claims.changed(Some(seen)))));
        tokio::select! {
            biased;
            _ = &mut over => return nothing,
            (changed, ..) = changed => { changed?; }
            () = sleep(pause) => {}
        }
        // The isolated job may have frozen its worker. If this poll claimed the next job, that lease would be lost too.
        if held_at.elapsed() + MARGIN >= apart_for {
            return nothing;
        }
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
    claims: Claims,
    settlements: Vec<Settlement>,
    claim: ClaimRequest,
) -> Result<Exchanged, Problem> {
    Ok(exchange(claims, settlements, claim).await??)
}

/// The inner error is the ledger's.
async fn exchange(
    claims: Claims,
    settlements: Vec<Settlement>,
    claim: ClaimRequest,
) -> Result<Result<Exchanged>, Problem> {
    let (sender, receiver) = oneshot::channel();
    tokio::spawn(async move {
        let result = claims.settle_and_claim(settlements, &claim).await;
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
