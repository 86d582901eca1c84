//! An in-memory ledger with a manual clock, for testing applications.
//!
//! Nothing runs in the background. The test decides when to enqueue jobs, run handlers and advance the clock.
//! There is no database, so `enqueue_in` and `complete_in` are not supported, and `step_in` saves its result as
//! if its transaction had committed.

use std::sync::Arc;
use std::time::Duration;

use acta_core::interface::{Claim, ClaimOutcome, Claimant, Interruption, JobQuery, Outcome};
use acta_core::loops::worker::Ticket;
use acta_core::rules::conclusion::{RunFacts, conclude};
use acta_core::rules::plan::Plan;
use acta_core::{Clock, Item, JobId, Label, ManualClock, Result, Span, State, StoreExt as _, Timestamp};
use acta_store::memory_store;

use crate::enqueue::job::{Job, name_of, namespace_of};
use crate::handler::{Handler, panicked};
use crate::internal::test_clock::catch_up;
use crate::ledger::Ledger;
use crate::worker::Worker;
use crate::worker::prefetch::{Call, Prefetched};
use crate::worker::served::Served;

/// The initial time: 2026-01-01T00:00:00Z.
const START_MS: i64 = 1_767_225_600_000;
/// Maximum jobs per run, to detect handlers that enqueue jobs endlessly.
const MAX_JOBS: usize = 10_000;

/// An in-memory ledger and its clock.
#[derive(Debug)]
pub struct TestLedger {
    ledger: Ledger,
    clock: Arc<ManualClock>,
}

impl Default for TestLedger {
    fn default() -> Self {
        Self::new()
    }
}

impl TestLedger {
    /// An empty ledger.
    pub fn new() -> Self {
        let clock = Arc::new(ManualClock::new(Timestamp::from_millis(START_MS)));
        let store = memory_store(Arc::clone(&clock) as Arc<dyn Clock>);
        let mut ledger = Ledger::by_clock(store, Arc::clone(&clock) as Arc<dyn Clock>);
        ledger.is_for_tests = true;
        Self { ledger, clock }
    }

    /// Adds middleware to the ledger. With [`Encryption`](crate::Encryption), the methods here return plain values.
    pub fn middleware(self, middleware: impl crate::Middleware) -> Self {
        Self { ledger: self.ledger.middleware(middleware), ..self }
    }

    /// The ledger to pass to the application.
    pub fn ledger(&self) -> &Ledger {
        &self.ledger
    }

    /// The current time on the test clock.
    pub fn now(&self) -> Timestamp {
        self.clock.now()
    }

    /// Advances the test clock.
    pub fn advance(&self, duration: Duration) {
        self.clock.advance_ms(Span::of(duration).as_millis());
    }

    /// Runs claimable jobs one call at a time with the handlers of `worker`, until none is left. Returns their ids and
    /// outcomes in order. Advance the clock to run delayed jobs.
    ///
    /// # Panics
    /// If jobs remain after 10,000 have run.
    pub async fn run(&self, worker: &Worker) -> Result<Vec<(JobId, Outcome)>> {
        let (queues, mut ran) = (worker.set_up(&self.ledger)?, Vec::new());
        for served in &queues {
            served.subscribe().await?;
            for handler in served.handlers.values() {
                self.ledger.register(handler.definition.clone()).await?;
            }
        }
        while let Some(mut claimed) = self.claim(&queues).await? {
            assert!(ran.len() < MAX_JOBS, "{MAX_JOBS} jobs have run, and there are more");
            for call in claimed.drain() {
                ran.extend(run_call(&queues[call.queue], call).await?);
            }
        }
        Ok(ran)
    }

    /// Claims one job from the first queue that has any, and the rest of its batch.
    async fn claim(&self, queues: &[Served]) -> Result<Option<Prefetched>> {
        let store = self.ledger.store();
        for (index, served) in queues.iter().enumerate() {
            self.ledger.fill_failure_queue(&served.queue.namespace).await;
            let ClaimOutcome::Claimed(mut jobs) = store.claim(claim_of(served)).await?.outcome else { continue };
            let batching = served.handler_of(&jobs[0]).and_then(Handler::batching);
            let count = batching.map_or(0, |batching| Plan::of(&jobs[0]).batch_size(batching.size) - 1);
            let rest = Claim { count, names: Some(Vec::from_iter(jobs[0].identity.name.clone())), ..claim_of(served) };
            if count > 0
                && let ClaimOutcome::Claimed(more) = store.claim(rest).await?.outcome
            {
                jobs.extend(more);
            }
            let mut claimed = Prefetched::default();
            for job in served.admit(jobs).await? {
                claimed.push(index, job, batching);
            }
            return Ok(Some(claimed));
        }
        Ok(None)
    }

    /// Like [`TestLedger::run`], for a workflow that spans queues: the workers take turns until none has a job left.
    ///
    /// # Panics
    /// If jobs remain after 10,000 have run.
    pub async fn run_all(&self, workers: &[&Worker]) -> Result<Vec<(JobId, Outcome)>> {
        let mut ran = Vec::new();
        loop {
            let before = ran.len();
            self.ledger.follow_links().await?;
            for worker in workers {
                ran.extend(self.run(worker).await?);
            }
            if ran.len() == before && self.ledger.store().notified_queues().await?.is_empty() {
                return Ok(ran);
            }
            assert!(ran.len() <= MAX_JOBS, "{MAX_JOBS} jobs have run, and there are more");
        }
    }

    /// Advances the clock by `duration`, running each job, retry and stored schedule's tick when it is due.
    ///
    /// # Panics
    /// If the clock has advanced in 10,000 steps without reaching the end.
    pub async fn skip(&self, workers: &[&Worker], duration: Duration) -> Result<Vec<(JobId, Outcome)>> {
        let (end, mut ran) = (self.now().plus_ms(Span::of(duration).as_millis()), Vec::new());
        for _ in 0..MAX_JOBS {
            let next = self.run_due(workers, &mut ran).await?;
            if self.now() >= end {
                return Ok(ran);
            }
            self.move_to(next.map_or(end, |next| next.min(end)));
        }
        panic!("the clock has stopped {MAX_JOBS} times, and is only at {}", self.now());
    }

    /// Like [`TestLedger::skip`], until a job has finished. Returns it with its output or exception.
    ///
    /// # Panics
    /// If time alone does not finish it, for example because it waits for a signal.
    pub async fn finish(&self, workers: &[&Worker], id: &JobId) -> Result<Item> {
        for _ in 0..MAX_JOBS {
            let next = self.run_due(workers, &mut Vec::new()).await?;
            if self.state(id).await?.is_final() {
                return self.ledger.wait_for(id).await;
            }
            let Some(next) = next else { break };
            self.move_to(next);
        }
        let causes: Vec<_> =
            self.ledger.jobs().explain(id).await?.causes.into_iter().map(|cause| cause.message).collect();
        panic!("{id} does not finish with time alone: {}", causes.join("; "));
    }

    fn move_to(&self, time: Timestamp) {
        self.clock.advance_ms(time.since_ms(self.now()).max(1));
    }

    /// Runs the jobs that are due, and returns the time at which the next job or tick is due.
    async fn run_due(&self, workers: &[&Worker], ran: &mut Vec<(JobId, Outcome)>) -> Result<Option<Timestamp>> {
        let mut next = catch_up(&self.ledger).await?;
        ran.extend(self.run_all(workers).await?);
        let queues = workers.iter().map(|worker| worker.set_up(&self.ledger)).collect::<Result<Vec<_>>>()?;
        for served in queues.iter().flatten() {
            let claim = Claim { why: true, ..claim_of(served) };
            if let ClaimOutcome::Nothing(Some(empty)) = self.ledger.store().claim(claim).await?.outcome {
                next = next.into_iter().chain(empty.next_at).min();
            }
        }
        Ok(next)
    }

    /// All unfinished jobs of type `J`, in enqueue order.
    ///
    /// # Panics
    /// If a job named `J::NAME` has a payload that does not deserialise to `J`.
    pub async fn enqueued<J: Job>(&self) -> Result<Vec<J>> {
        let (namespace, name) = (namespace_of::<J>()?, name_of::<J>()?);
        let mut query = JobQuery::new().queue(&namespace).limit(1_000);
        let mut found = Vec::new();
        loop {
            let page = match self.ledger.store().search(query.clone()).await {
                // The queue does not exist until the first enqueue.
                Err(error) if error.is_not_found() => return Ok(Vec::new()),
                page => page?,
            };
            found.extend(page.jobs.into_iter().map(|found| found.job));
            query = query.after(page.next);
            if page.next.is_none() {
                break;
            }
        }
        found.iter_mut().try_for_each(|job| self.ledger.encryption().decrypt_job(job))?;
        let is_wanted =
            |job: &acta_core::Job| !job.standing.state.is_final() && job.identity.name.as_ref() == Some(&name);
        let read = |job: &acta_core::Job| {
            let payload = job.identity.payload.as_str();
            serde_json::from_str(payload)
                .unwrap_or_else(|error| panic!("{payload} is not a valid {}: {error}", J::NAME))
        };
        Ok(found.iter().rev().filter(|job| is_wanted(job)).map(read).collect())
    }

    /// A job's state.
    pub async fn state(&self, id: &JobId) -> Result<State> {
        Ok(self.ledger.job(id).await?.job.standing.state)
    }

    /// A job's external representation.
    pub async fn item(&self, id: &JobId) -> Result<Item> {
        let found = self.ledger.job(id).await?;
        Ok(Item::new(&found.namespace, &found.job))
    }
}

fn claim_of(served: &Served) -> Claim {
    Claim { names: Some(served.names()), ..Claim::one(served.queue.namespace.clone(), Label::trusted("test")) }
}

/// Runs a handler and settles its jobs.
async fn run_call(served: &Served, mut call: Call) -> Result<Vec<(JobId, Outcome)>> {
    let Some(handler) = served.handler_of(&call.jobs[0]) else { unreachable!("only handled jobs are claimed") };
    handler.restrict(&mut call.jobs);
    let jobs = call.jobs.iter().map(|job| (job.clone(), Arc::default())).collect();
    let result = tokio::spawn(handler.call(served.queue.clone(), jobs, call.timeout())).await.map_err(panicked);
    let (claims, mut ran) = (served.queue.ledger.queue_at(&served.queue.namespace).claims(), Vec::new());
    for (index, job) in call.jobs.iter().enumerate() {
        let outcome = match &result {
            Ok(outcomes) => outcomes[index].clone(),
            Err(panic) => {
                let mut facts = RunFacts::under(Plan::of(job));
                facts.batch = Some(call.jobs.len());
                conclude(panic.clone(), &facts)
            }
        };
        let Ticket { id, fence } = Ticket::of(job);
        let answer = claims.settle_one(&id, Claimant::fence(fence), outcome.clone()).await?;
        ran.push(match outcome {
            Outcome::Succeeded(Some(output)) => {
                (id, Outcome::Succeeded(Some(served.queue.ledger.encryption().decrypt(&output)?)))
            }
            outcome => (id, Interruption::of(&outcome).map_or(outcome, |interruption| interruption.became(&answer))),
        });
    }
    Ok(ran)
}
