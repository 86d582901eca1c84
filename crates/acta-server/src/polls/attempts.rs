//! One attempt of a poll to get jobs. It makes only the claims that the ledger does not find idle.

use std::sync::Arc;
use std::time::Duration;

use acta::internal::CallerOps;
use acta::ops::{ClaimRequest, Claims, Ride};
use acta_core::interface::{
    ClaimOutcome, Claimant, EmptyClaim, EmptyReason, NextOutlook, Outcome, Outlook, SettleAnswer, Settlement,
};
use acta_core::{Job, Namespace, Result, Span};
use acta_store::health::Recurring;
use tokio::sync::oneshot;
use tokio::time::Instant;

use crate::app::App;
use crate::auth::Caller;
use crate::poll_state::{Drained, Empty};
use crate::problem::Problem;

/// A waiting poll looks at its queues each second, so it need not know of anything later than this.
const HORIZON: Span = Span::of(Duration::from_secs(2));

/// The claims that a poll tries, in order.
pub(super) struct Poll<'a> {
    pub(super) app: &'a App,
    pub(super) caller: &'a Caller,
    pub(super) asked: &'a [(Namespace, ClaimRequest)],
    pub(super) claims: Vec<(Claims, &'a ClaimRequest)>,
}

impl Empty {
    pub(super) fn reason(self) -> Option<EmptyClaim> {
        match self {
            Self::Unmade(_) => None,
            Self::Claimed(reason) => reason,
        }
    }

    /// Whether the queue may be misspelt, or a suspension may hold its jobs back.
    pub(super) fn may_call_for_warning(self) -> bool {
        match self {
            Self::Unmade(outlook) => outlook.is_missing || outlook.is_suspended,
            Self::Claimed(reason) => {
                reason.is_some_and(|empty| matches!(empty.why, EmptyReason::NoSuchQueue | EmptyReason::Held))
            }
        }
    }

    /// The time until the claim may have a job.
    pub(super) fn due_in(self) -> Duration {
        let due_ms = match self {
            Self::Unmade(outlook) => outlook.next_in.map(Span::as_millis),
            Self::Claimed(reason) => reason.and_then(|empty| Some(empty.next_at?.since_ms(empty.at))),
        };
        due_ms.map_or(Duration::MAX, |due_ms| Duration::from_millis(due_ms.max(10).unsigned_abs()))
    }
}

/// The index and the jobs of the first claim that has any, or else why each has none.
pub(super) type Attempt = Result<(usize, ClaimOutcome), Vec<Empty>>;

impl<'a> Poll<'a> {
    pub(super) fn new(app: &'a App, caller: &'a Caller, asked: &'a [(Namespace, ClaimRequest)]) -> Self {
        let claims = asked.iter().map(|(queue, claim)| (app.ledger.queue_at(queue).claims(), claim)).collect();
        Self { app, caller, asked, claims }
    }

    pub(super) async fn outlooks(&self) -> Result<Vec<Outlook>> {
        self.app.ledger.outlooks(&self.claims, HORIZON).await
    }

    /// Makes the claims that are not idle. If an earlier request with this key took jobs, its claim is repeated first.
    pub(super) async fn claim(&self, outlooks: &[Outlook], explains: bool) -> Result<Attempt, Problem> {
        let repeated = outlooks.iter().position(|outlook| outlook.has_receipt);
        let indexes = repeated.into_iter().chain((0..outlooks.len()).filter(|index| !outlooks[*index].is_idle));
        self.claim_in(indexes.collect(), repeated, outlooks.iter().copied().map(Empty::Unmade).collect(), explains)
            .await
    }

    /// Makes the claims with these indexes until one has jobs, and otherwise replaces their `empties`.
    pub(super) async fn claim_in(
        &self,
        indexes: Vec<usize>,
        repeated: Option<usize>,
        mut empties: Vec<Empty>,
        explains: bool,
    ) -> Result<Attempt, Problem> {
        self.caller.check_current(self.app).await?;
        let mut fault = None::<acta_core::Error>;
        for index in indexes {
            let (queue, claim) = &self.asked[index];
            match exchange(self.app, self.caller, queue, Vec::new(), claim, explains).await? {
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

    /// Claims from its only queue, in the commit of an add.
    pub(super) async fn ride(&self, ride: Ride) -> Result<ClaimOutcome, Problem> {
        self.caller.check_current(self.app).await?;
        let (queue, mut claim) = self.asked[0].clone();
        claim.ride = Some(Arc::new(ride));
        Ok(exchange(self.app, self.caller, &queue, Vec::new(), &claim, false).await??.1)
    }

    /// One attempt of a waiting poll, given the versions of its queues. If its only queue may have got jobs since the
    /// latest claim, it claims without first asking the ledger whether the claim is idle.
    pub(super) async fn attempt(&self, versions: &[u64]) -> Result<Attempt, Problem> {
        let has_outlooks = self.app.ledger.has_outlooks();
        let drained = || self.drained().filter(|drained| drained.version == versions[0]);
        if self.asked.len() == 1 && drained().is_none() {
            let attempt = self.claim(&[Outlook::default()], !has_outlooks).await?;
            if attempt.is_ok() || !has_outlooks {
                return Ok(attempt);
            }
            if let Some(outlook) = drained().and_then(|drained| drained.next) {
                return Ok(Err(vec![Empty::Unmade(outlook)]));
            }
        }
        self.claim(&self.outlooks().await?, true).await
    }

    /// The latest claim from its only queue, if that took fewer jobs than it asked for.
    pub(super) fn drained(&self) -> Option<Drained> {
        let [(queue, claim)] = self.asked else { return None };
        self.app.polls.drained(queue, claim)
    }

    /// Claims without waiting.
    pub(super) async fn once(&self, explains: bool) -> Result<Attempt, Problem> {
        let outlooks = if self.claims.len() == 1 { vec![Outlook::default()] } else { self.outlooks().await? };
        self.claim(&outlooks, explains).await
    }
}

pub(crate) type Exchanged = (Vec<Result<SettleAnswer>>, ClaimOutcome);

/// The inner error is the ledger's.
pub(super) async fn exchange(
    app: &App,
    caller: &Caller,
    queue: &Namespace,
    settlements: Vec<Settlement>,
    asked: &ClaimRequest,
    explains: bool,
) -> Result<Result<Exchanged>, Problem> {
    let (claims, mut claim) = (app.ledger.queue_at(queue).claims(), asked.clone());
    let (next, at) = (NextOutlook::new(HORIZON), Instant::now());
    (claim.explain, claim.next_outlook) = (explains, Some(next.clone()));
    let version = if app.ledger.has_outlooks() { claims.changed(None).await.ok() } else { None };
    let ((sender, receiver), claiming) = (oneshot::channel(), Arc::clone(&app.polls.claiming).read_owned().await);
    if version.is_some() {
        app.polls.note_key(asked);
    }
    let (ledger, caller) = (app.ledger.clone(), caller.clone());
    tokio::spawn(async move {
        let result = claims.settle_and_claim(settlements, &claim).await;
        drop(claiming);
        if let Err(Ok((_, ClaimOutcome::Claimed(jobs)))) = sender.send(result) {
            Box::pin(give_back(CallerOps::new(ledger, caller.rights()), &claims, &claim, jobs)).await;
        }
    });
    let exchanged = receiver.await.map_err(Problem::internal)?;
    if let (Ok((_, outcome)), Some(version)) = (&exchanged, version) {
        app.polls.note_claim(queue, asked, outcome, Drained { version, at, next: next.get() });
    }
    Ok(exchanged)
}

/// Follows a claim whose client has disconnected. If it has an idempotency key, a repeated request may be receiving
/// its jobs at this moment, unless the worker is dead.
async fn give_back(ops: CallerOps<'_>, claims: &Claims, claim: &ClaimRequest, jobs: Vec<Job>) {
    static FAILURES: Recurring =
        Recurring::new("could not release the jobs of a disconnected client; their leases will expire");
    let release = |job: Job| Settlement {
        id: job.identity.id,
        claimant: Claimant::fence(job.standing.fence),
        outcome: Outcome::Release,
    };
    let given_back = match (&claim.idempotency_key, claim.holder) {
        (None, _) => claims.settle(jobs.into_iter().map(release).collect()).await.map(drop),
        (Some(_), Some(worker)) => ops.take_back_if_dead(worker).await,
        (Some(_), None) => Ok(()),
    };
    if let Err(error) = given_back {
        FAILURES.warn(&error);
    }
}
