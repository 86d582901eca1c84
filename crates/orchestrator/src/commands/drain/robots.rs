//! The robots of a drain: claim, run the processor, settle, until nothing is left to try.

use std::collections::BTreeMap;
use std::time::Duration;

use acta::Ledger;
use acta::internal::drains::{Drain, DrainCounts};
use acta::ops::{ClaimRequest, Claims, JobQuery, Renewal};
use acta_core::history::EndReason;
use acta_core::job::FailureKind;
use acta_core::policy::WORKER_PAUSE;
use acta_core::stats::{Presence, WorkerInfo};
use acta_core::store::{ClaimOutcome, Claimant, Failure, Outcome, Settlement};
use acta_core::store::{EmptyClaim, EmptyReason, JobUpdate};
use acta_core::{Job, JobId, Label, State};
use acta_store::internal::health::{Health, Recurring};
use acta_store::internal::host_name;
use anyhow::Result;
use futures_util::future::join_all;
use tokio::sync::{mpsc, watch};
use tokio::time::{Instant, sleep};
use tokio_util::sync::CancellationToken;

use crate::jobdef::Jobdef;
use crate::robot::{
    Heartbeat, HeartbeatEvent, Order, Orders, Scratch, Stop, Work, Worked, is_shortage, outcome_after_stop, run_wave,
};

const POLL: Duration = Duration::from_millis(200);
/// How long a robot pauses after its machine could not start a process for lack of resources.
const SHORTAGE_PAUSE: Duration = Duration::from_secs(2);
/// A drain waits for retries, but not for items whose first attempt is further away than this.
const HORIZON_MS: i64 = 60_000;

pub(super) struct Robots<'a> {
    pub(super) ledger: &'a Ledger,
    pub(super) drain: &'a Drain,
    pub(super) jobdef: &'a Jobdef,
    /// The outcomes that these robots have counted. The totals come from the ledger.
    pub(super) counts: watch::Sender<DrainCounts>,
    /// Stops claiming.
    pub(super) stop: CancellationToken,
    /// Stops the running processes and releases their items.
    pub(super) abort: CancellationToken,
}

impl Robots<'_> {
    /// Processes the queue. Unless the drain is stopped, returns which jobs are left and why.
    pub(super) async fn run(&self) -> Result<Vec<String>> {
        let robot = async |number| self.work(number).await.inspect_err(|_| self.stop.cancel());
        join_all((1..=self.drain.robots).map(robot)).await.into_iter().collect::<Result<()>>()?;
        if self.stop.is_cancelled() {
            return Ok(Vec::new());
        }
        let known = *self.counts.borrow();
        self.counts.send_replace(self.read(|| self.drain.classify_failures(self.ledger, known)).await?);
        Ok(self.read(|| acta::internal::leftovers::describe(self.ledger, &self.drain.queue, None)).await?)
    }

    /// Repeats a read through an outage, until the drain is stopped.
    pub(super) async fn read<T, F: Future<Output = acta::Result<T>>>(&self, read: impl Fn() -> F) -> acta::Result<T> {
        let mut health = Health::new(format!("reading the totals of {:#}", self.drain.queue));
        loop {
            match read().await {
                Err(error) if error.is_unavailable() && !error.is_permanent() && !self.stop.is_cancelled() => {
                    health.failed(&error);
                }
                result => return result,
            }
            sleep(POLL).await;
        }
    }

    fn claims(&self) -> Claims {
        self.ledger.queue_at(&self.drain.queue).claims()
    }

    async fn work(&self, number: u16) -> Result<()> {
        // The breaker tells the robots of a drain apart, and a pause of the host binds them all.
        let robot = Label::new("robot", &format!("{}/drain-{number}~{}", host_name(), std::process::id()))?;
        let work = Work { ledger: self.ledger, jobdef: self.jobdef, namespace: &self.drain.queue, robot: &robot };
        let mut health = Health::new(format!("drain of {:#}", self.drain.queue));
        let mut machine = Health::new(format!("starting {}", self.drain.processor));
        let mut worked_at = None::<Instant>;
        while !self.stop.is_cancelled() {
            // Only a job's heartbeats keep the robot listed, so deregister an idle robot before it counts as lost.
            if worked_at.take_if(|at| at.elapsed() > WORKER_PAUSE.to_std()).is_some() {
                health.observe(self.leave(&robot).await);
            }
            let claimed = match self.claim(&robot).await {
                Err(error) if error.is_permanent() || !error.is_unavailable() => return Err(error.into()),
                claimed => health.observe(claimed),
            };
            match claimed {
                Some(None) => break,
                Some(Some(jobs)) if !jobs.is_empty() => match self.process(&work, &jobs, &mut health).await {
                    Ok(()) => {
                        machine.succeeded();
                        worked_at = Some(Instant::now());
                    }
                    Err(error) if is_shortage(&error) => {
                        machine.failed(&format!("{error:#}"));
                        self.stop.run_until_cancelled(sleep(SHORTAGE_PAUSE)).await;
                    }
                    Err(error) => return Err(error),
                },
                Some(Some(_)) => {}
                None => sleep(POLL).await,
            }
        }
        health.observe(self.leave(&robot).await);
        Ok(())
    }

    /// Removes a robot from the list of workers.
    async fn leave(&self, robot: &Label) -> acta::Result<()> {
        let mut gone = Renewal::default();
        gone.worker = Some(Presence::Gone(robot.clone()));
        self.claims().heartbeat(gone).await.map(drop)
    }

    /// Returns `None` when nothing is left to try. If more jobs are expected, pauses and returns an empty list.
    async fn claim(&self, robot: &Label) -> acta::Result<Option<Vec<Job>>> {
        let mut claim = ClaimRequest::new(robot.clone()).reporting_timeouts(true);
        (claim.count, claim.explain) = (self.drain.wave_size.unwrap_or(1).into(), true);
        claim.lease = self.jobdef.definition().lease;
        Ok(match self.claims().claim(&claim).await? {
            ClaimOutcome::Claimed(jobs) => Some(jobs),
            ClaimOutcome::Nothing(Some(empty)) if !self.expects_more(empty).await? => None,
            outcome => {
                let due_ms = if let ClaimOutcome::Nothing(Some(empty)) = outcome {
                    empty.next_at.map(|at| at.since_ms(empty.at))
                } else {
                    None
                };
                sleep(
                    due_ms.filter(|ms| *ms > 0).map_or(POLL, |ms| POLL.min(Duration::from_millis(ms.unsigned_abs()))),
                )
                .await;
                Some(Vec::new())
            }
        })
    }

    /// Fails if the drain would wait for ever, for a job that it has postponed because it lacks the key.
    async fn check_keys(&self) -> acta::Result<()> {
        let query = JobQuery::new().queue(&self.drain.queue).state(State::Scheduled).oldest_first().limit(1);
        let postponed = self.ledger.jobs().list(query).await?.jobs.pop();
        let postponed = postponed.filter(|job| job.job.identity.interruptions().count(EndReason::MissingKey) > 0);
        postponed.map_or(Ok(()), |job| self.ledger.encryption().decrypt(job.payload()).map(drop))
    }

    async fn expects_more(&self, empty: EmptyClaim) -> acta::Result<bool> {
        if empty.why == EmptyReason::Deferred {
            self.check_keys().await?;
        }
        match empty.why {
            EmptyReason::NoSuchQueue => return Err(acta::Error::not_found("queue", &self.drain.queue.to_string())),
            EmptyReason::Empty => return Ok(false),
            EmptyReason::Held if empty.next_at.is_some() => return Ok(true),
            EmptyReason::OtherNames | EmptyReason::Held => {}
            EmptyReason::Deferred if empty.next_at > Some(empty.at.plus_ms(HORIZON_MS)) => {}
            EmptyReason::Leased if empty.next_at.is_none() => {
                static STUCK: Recurring = Recurring::new("a drain is waiting");
                STUCK
                    .warn(&format!("paused jobs or lanes hold the slots of {:#}; see `limits list`", self.drain.queue));
                return Ok(true);
            }
            EmptyReason::QueuePaused | EmptyReason::Leased | EmptyReason::Deferred => return Ok(true),
        }
        // Check the jobs themselves for a retry, a rate-limited job, or a job still running in a paused lane.
        let mut has_more = false;
        for state in [State::Scheduled, State::Ready, State::Claimed, State::Running] {
            self.ledger
                .jobs()
                .for_each(JobQuery::new().queue(&self.drain.queue).state(state).without_payloads(), |found| {
                    let job = &found.job.standing;
                    has_more |= match job.state {
                        State::Scheduled => !job.is_aside() && job.attempts > 0,
                        _ => !job.is_aside() && !job.is_lapsed(empty.at),
                    };
                    Ok(())
                })
                .await?;
        }
        if has_more {
            self.stop.run_until_cancelled(sleep(Duration::from_secs(5))).await;
        }
        Ok(has_more)
    }

    async fn process(&self, work: &Work<'_>, jobs: &[Job], health: &mut Health) -> Result<()> {
        let heartbeat =
            Heartbeat::start(work.ledger, work.namespace, jobs, Some(self.presence(work.robot, jobs.len())?));
        let settling = heartbeat.settling.clone();
        let mut orders = DrainOrders { heartbeat, health, abort: self.abort.clone(), is_single: jobs.len() == 1 };
        let mut open: BTreeMap<_, _> = jobs.iter().map(|job| (&job.identity.id, job)).collect();
        let (answers, mut received) = mpsc::unbounded_channel();
        let run = async {
            jobs.iter().try_for_each(|job| self.check(job))?;
            match self.drain.wave_size {
                Some(_) => run_wave(work, jobs, &mut orders, answers).await.map(|()| Outcome::Release),
                None => run_one(work, &jobs[0], &mut orders).await,
            }
        };
        // Settle outcomes as they arrive, so that a crash does not repeat finished items.
        let settle_answers = async {
            let mut batch = Vec::new();
            while received.recv_many(&mut batch, jobs.len()).await > 0 {
                settling.send_modify(|ids| ids.extend(batch.iter().map(|(id, _): &(JobId, _)| id.clone())));
                self.settle(batch.drain(..).filter_map(|(id, outcome)| Some((open.remove(&id)?, outcome))).collect())
                    .await;
            }
        };
        let (rest, ()) = tokio::join!(run, settle_answers);
        if !open.is_empty() {
            // A processor that cannot start costs its items no attempt.
            let outcome = rest.as_ref().unwrap_or(&Outcome::Release);
            self.settle(open.into_values().map(|job| (job, outcome.clone())).collect()).await;
        }
        rest.map(drop)
    }

    /// Refuses an item that is meant for another program, or that allows more attempts than the processor's jobdef.
    fn check(&self, job: &Job) -> Result<()> {
        let (id, processor) = (&job.identity.id, &self.drain.processor);
        if let Some(name) = job.identity.name.as_ref().filter(|name| *name != processor) {
            anyhow::bail!(
                "{id} is for the jobdef {name}, not {processor}; use `worker` for items that name their jobdefs"
            );
        }
        let allowed = if job.standing.retryable { job.standing.max_attempts } else { 1 };
        if let Some(limit) = self.jobdef.stated_attempts().filter(|limit| *limit < allowed) {
            anyhow::bail!(
                "{id} may run {allowed} times, but {processor} allows {limit}; add items with --max-attempts {limit}, or remove maxAttempts and retryable from the jobdef"
            );
        }
        Ok(())
    }

    fn presence(&self, robot: &Label, running: usize) -> Result<Presence> {
        Ok(Presence::Here(WorkerInfo {
            id: robot.clone(),
            robot: robot.clone(),
            host: Label::new("host", &acta_store::internal::host_name())?,
            pid: std::process::id(),
            version: Label::trusted(env!("CARGO_PKG_VERSION")),
            concurrency: self.drain.wave_size.unwrap_or(1).into(),
            running: running.try_into()?,
        }))
    }

    async fn settle(&self, outcomes: Vec<(&Job, Outcome)>) {
        let settlement = |(job, outcome): (&Job, Outcome)| Settlement {
            id: job.identity.id.clone(),
            claimant: Claimant::fence(job.standing.fence),
            outcome,
        };
        let settlements: Vec<_> = outcomes.into_iter().map(settlement).collect();
        let mut health = Health::new(format!("settling in {:#}", self.drain.queue));
        let deadline = Instant::now() + self.jobdef.lease().to_std();
        let results = loop {
            match self.claims().settle(settlements.clone()).await {
                Ok(results) => break results,
                Err(error) if error.is_unavailable() && Instant::now() < deadline && !self.abort.is_cancelled() => {
                    health.failed(&error);
                }
                Err(error) => {
                    return tracing::error!(%error, "could not settle; the items run again when their leases expire");
                }
            }
            sleep(POLL).await;
        };
        self.counts.send_modify(|counts| {
            for (result, Settlement { id, outcome, .. }) in results.into_iter().zip(&settlements) {
                let outcome = &*outcome.without_reason();
                if let Outcome::Failed(Failure { kind: FailureKind::System, message, .. }) = outcome
                    && counts.retries + counts.system_exceptions == 0
                {
                    tracing::warn!("first system exception, in {id}: {message:?}");
                }
                match (result.map(|settled| settled.state), outcome) {
                    (Ok(State::Succeeded), _) => counts.successful += 1,
                    (Ok(State::Failed), Outcome::Failed(Failure { kind: FailureKind::Business, .. })) => {
                        counts.business_exceptions += 1;
                    }
                    (Ok(State::Failed | State::Cancelled), _) => counts.system_exceptions += 1,
                    (Ok(_), outcome) => counts.retries += u64::from(matches!(outcome, Outcome::Failed(_))),
                    (Err(error), _) => tracing::warn!(%error, "a result was refused"),
                }
            }
        });
    }
}

async fn run_one(work: &Work<'_>, job: &Job, orders: &mut DrainOrders<'_>) -> Result<Outcome> {
    let claims = work.ledger.queue_at(work.namespace).claims();
    let started = claims.report(&job.identity.id, Claimant::fence(job.standing.fence), JobUpdate::Started).await;
    if orders.health.observe(started).is_none() {
        return Ok(Outcome::Release);
    }
    Ok(match work.run(job, Scratch::create()?, orders, None).await? {
        Worked::Ended(Outcome::Failed(failure)) if failure.code.as_deref() == Some("not-started") => {
            anyhow::bail!(failure.message)
        }
        Worked::Ended(outcome) => outcome,
        Worked::Stopped(stop) => outcome_after_stop(job, &stop, true),
    })
}

struct DrainOrders<'a> {
    heartbeat: Heartbeat,
    health: &'a mut Health,
    abort: CancellationToken,
    /// Whether the wave has one item. In a larger wave, a cancel request takes effect only when the wave is settled.
    is_single: bool,
}

impl Orders for DrainOrders<'_> {
    async fn next(&mut self) -> Order {
        while let Some(event) = self.abort.run_until_cancelled(self.heartbeat.event()).await {
            match event {
                HeartbeatEvent::Lost(_) => return Order::Kill(Stop::Lost),
                HeartbeatEvent::CancelRequested if self.is_single => return Order::Stop(Stop::CancelRequested),
                HeartbeatEvent::CancelRequested => {}
                HeartbeatEvent::Failed(error) => self.health.failed(&error),
            }
        }
        // Give the order only once.
        self.abort = CancellationToken::new();
        Order::Stop(Stop::ShutDown)
    }
}
