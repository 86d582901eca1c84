//! One robot of a drain, which runs the processor for the worker loop.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use acta::directed::{Answers, DirectedWorker, Director};
use acta::ops::ClaimRequest;
use acta::{Context, Note, StopReason};
use acta_core::interface::{Claimant, JobUpdate, Outcome};
use acta_core::{Job, Label, State};
use acta_store::health::Health;
use acta_store::host_name;
use anyhow::Result;
use futures_util::StreamExt as _;
use tokio_util::sync::CancellationToken;

use super::robots::Robots;
use crate::robot::{HEARTBEAT, Order, Orders, Scratch, Stop, Work, Worked, is_shortage, outcome_after_stop, run_wave};

/// How long a robot pauses after its machine could not start a process for lack of resources.
const SHORTAGE_PAUSE: Duration = Duration::from_secs(2);

struct Robot {
    team: Robots,
    name: Label,
    condition: Mutex<Condition>,
    /// Nothing is left to try, or the drain has stopped.
    finished: CancellationToken,
    /// Its results will not be settled.
    given_up: CancellationToken,
}

struct Condition {
    ledger: Health,
    machine: Health,
    is_running: bool,
    must_pause: bool,
    /// What has stopped the drain.
    error: Option<anyhow::Error>,
}

impl Robots {
    pub(super) async fn work(&self, number: u16) -> Result<()> {
        // The breaker tells the robots of a drain apart, and a pause of the host binds them all.
        let name = Label::new("robot", &format!("{}/drain-{number}~{}", host_name(), std::process::id()))?;
        let worker = DirectedWorker {
            queue: self.drain.queue.clone(),
            robot: name.clone(),
            size: self.drain.wave_size.unwrap_or(1).into(),
            lease: self.jobdef.definition().lease,
            heartbeat: HEARTBEAT,
            is_listed: true,
        };
        let condition = Mutex::new(Condition {
            ledger: Health::new(format!("drain of {:#}", self.drain.queue)),
            machine: Health::new(format!("starting {}", self.drain.processor)),
            is_running: false,
            must_pause: false,
            error: None,
        });
        let (finished, given_up) = (self.stop.child_token(), CancellationToken::new());
        let robot = Arc::new(Robot { team: self.clone(), name, condition, finished, given_up });
        let working = worker.run(&self.ledger, robot.clone(), robot.finished.cancelled());
        robot.given_up.run_until_cancelled(working).await.transpose()?;
        robot.condition().error.take().map_or(Ok(()), Err)
    }
}

impl Robot {
    fn condition(&self) -> MutexGuard<'_, Condition> {
        self.condition.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn stop_drain(&self, error: anyhow::Error) {
        self.condition().error.get_or_insert(error);
        self.team.stop.cancel();
    }

    /// After an error, the items are released, so that a processor that cannot start costs them no attempt.
    async fn process(&self, items: &[Context], answers: &Answers) -> Result<()> {
        let Robots { ledger, jobdef, drain, .. } = &self.team;
        items.iter().try_for_each(|item| self.team.check(item.job()))?;
        let work = Work { ledger, jobdef, namespace: &drain.queue, robot: &self.name };
        let mut orders = self.orders(items, answers);
        if drain.wave_size.is_some() {
            let jobs: Vec<_> = items.iter().map(|item| item.job().clone()).collect();
            return run_wave(&work, &jobs, &mut orders, answers).await;
        }
        let (item, claims) = (&items[0], ledger.queue_at(&drain.queue).claims());
        let started = claims.report(item.id(), Claimant::fence(item.fence()), JobUpdate::Started).await;
        if self.condition().ledger.observe(started).is_none() {
            return Ok(());
        }
        let outcome = match work.run(item.job(), Scratch::create()?, &mut orders, None).await? {
            Worked::Ended(Outcome::Failed(failure)) if failure.code.as_deref() == Some("not-started") => {
                anyhow::bail!(failure.message)
            }
            Worked::Ended(outcome) => outcome,
            Worked::Stopped(stop) => outcome_after_stop(item.job(), &stop, true),
        };
        answers.give(item.id(), outcome);
        Ok(())
    }

    /// The cancel of one item does not stop the rest of its wave, even if it is forced.
    fn orders<'a>(&'a self, items: &'a [Context], answers: &'a Answers) -> Orders<'a> {
        let mut orders = Orders::default().after(self.team.abort.cancelled(), Order::Stop(Stop::ShutDown));
        for item in items {
            orders = orders.with(Order::for_job(item).filter_map(move |order| async move {
                let goes_on = match order {
                    Order::Stop(Stop::CancelRequested) => items.len() > 1,
                    Order::Kill(Stop::Lost) => {
                        answers.any_open(|other| other.stop_reason() != Some(StopReason::Lost))
                            && self
                                .team
                                .ledger
                                .jobs()
                                .get(item.id())
                                .await
                                .is_ok_and(|job| job.state() == State::Cancelled)
                    }
                    _ => false,
                };
                (!goes_on).then_some(order)
            }));
        }
        orders
    }
}

#[async_trait::async_trait]
impl Director for Robot {
    async fn claim(&self, request: ClaimRequest) -> acta::Result<Vec<Job>> {
        if std::mem::take(&mut self.condition().must_pause) {
            self.finished.run_until_cancelled(tokio::time::sleep(SHORTAGE_PAUSE)).await;
        } else if !self.finished.is_cancelled() {
            match self.team.claim(request).await {
                Ok(Some(jobs)) => return Ok(jobs),
                Ok(None) => self.finished.cancel(),
                Err(error) if error.is_permanent() || !error.is_unavailable() => self.stop_drain(error.into()),
                Err(error) => return Err(error),
            }
        }
        Ok(Vec::new())
    }

    async fn run(&self, items: &[Context], answers: &Answers) {
        self.condition().is_running = true;
        match self.process(items, answers).await {
            Ok(()) => self.condition().machine.succeeded(),
            Err(error) if is_shortage(&error) => {
                let mut condition = self.condition();
                condition.machine.failed(&format!("{error:#}"));
                condition.must_pause = true;
            }
            Err(error) => self.stop_drain(error),
        }
        self.condition().is_running = false;
    }

    fn note(&self, note: &Note) {
        let is_running = self.condition().is_running;
        match note {
            Note::Settled(ticket, outcome, settled) => self.team.count(&ticket.id, outcome, settled.state),
            Note::Lost(_, error) | Note::Dropped(_, _, error) => tracing::warn!(%error, "a result was not saved"),
            Note::Failing(error, _) if !is_running && (self.team.abort.is_cancelled() || !error.is_unavailable()) => {
                tracing::error!(%error, "could not settle; the items run again when their leases expire");
                if !error.is_unavailable() {
                    self.stop_drain(error.clone().into());
                }
                self.given_up.cancel();
            }
            Note::Failing(error, _) => self.condition().ledger.failed(error),
            Note::Recovered => self.condition().ledger.succeeded(),
            Note::Abandoned(_) => {}
        }
    }
}
