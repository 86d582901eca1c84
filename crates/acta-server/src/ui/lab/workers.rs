//! Workers that the reader operates, one store call at a time.

use acta_core::interface::{
    Claim, ClaimOutcome, Claimant, Failure, Heartbeats, JobUpdate, Outcome, Report, Settlement, Wave,
};
use acta_core::model::FailureKind;
use acta_core::{Error, JobId, Json, Label, Name, Result, State, StoreExt as _};

use super::moves::{SIGNAL, WorkerMove};
use super::sandbox::{Sandbox, name_of};
use super::scan::Scan;

/// The example handler. [`Sandbox::run_line`] makes the store call of each line.
pub(super) const HANDLER: [&str; 5] = [
    "context.started().await?;",
    "let receipt = context.step(\"charge\", async || {\n    charge(&order, context.id()).await",
    "}).await?; // saves the result",
    "context.wait_signal::<()>(\"packed\", None).await?;",
    "Ok(receipt)",
];

pub(super) struct Worker {
    pub(super) name: String,
    pub(super) health: Health,
    pub(super) task: Option<Task>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Health {
    Alive,
    /// Remembers its job but sends no heartbeats.
    Frozen,
    Dead,
}

/// The job that a worker believes it holds. The ledger may have taken it back.
#[derive(Clone)]
pub(super) struct Task {
    pub(super) id: JobId,
    pub(super) name: String,
    pub(super) fence: u64,
    /// The next line of [`HANDLER`].
    pub(super) line: usize,
    pub(super) is_asked_to_stop: bool,
}

impl Worker {
    pub(super) fn new(number: usize) -> Self {
        Self { name: format!("Worker {number}"), health: Health::Alive, task: None }
    }

    fn take_task(&mut self) -> Result<Task> {
        self.task.take().ok_or_else(|| Error::conflict(format!("{} has no job; claim one first", self.name)))
    }
}

impl Sandbox {
    pub(super) async fn work(&mut self, index: usize, action: WorkerMove) -> Result<()> {
        let failure = |kind| Outcome::Failed(Failure::new(kind, "failed in the lab"));
        match action {
            WorkerMove::Kill => self.set_health(index, Health::Dead, "is killed. The ledger is not told"),
            WorkerMove::Freeze => self.set_health(index, Health::Frozen, "freezes and sends no more heartbeats"),
            WorkerMove::Revive => self.set_health(index, Health::Alive, "is running again"),
            _ if self.workers[index].health != Health::Alive => {
                return Err(Error::conflict(format!("{} is not running", self.workers[index].name)));
            }
            WorkerMove::Claim => self.claim(index).await?,
            WorkerMove::RunLine => self.run_line(index).await?,
            WorkerMove::Finish => self.settle(index, Outcome::Succeeded(None)).await?,
            WorkerMove::Fail => self.settle(index, failure(FailureKind::System)).await?,
            WorkerMove::Reject => self.settle(index, failure(FailureKind::Business)).await?,
            WorkerMove::Wait => self.settle(index, wait()).await?,
            WorkerMove::Stop => self.settle(index, Outcome::Cancelled).await?,
        }
        Ok(())
    }

    fn set_health(&mut self, index: usize, health: Health, description: &str) {
        let worker = &mut self.workers[index];
        worker.health = health;
        if health == Health::Dead {
            worker.task = None;
        }
        self.log(format!("{} {description}.", self.workers[index].name));
    }

    async fn claim(&mut self, index: usize) -> Result<()> {
        let worker = self.workers[index].name.clone();
        if self.workers[index].task.is_some() {
            return Err(Error::conflict(format!("{worker} already has a job")));
        }
        let claim = Claim { trace: true, ..Claim::one(self.queue.clone(), Label::trusted(worker.as_str())) };
        let result = self.store().claim(claim).await?;
        let trace = result.trace.unwrap_or_default();
        for (id, state) in &trace.brought_in {
            let job = self.job(id)?;
            let cause = if job.standing.state.is_held() { "has an expired lease" } else { "is due" };
            self.log(format!("The scan finds that {} {cause}. It is now {state}.", name_of(job)));
        }
        self.refresh().await?;
        self.scan = Some(Scan::new(self, &worker, &trace).await?);
        if let ClaimOutcome::Claimed(jobs) = result.outcome
            && let Some(job) = jobs.first()
        {
            let (id, name, fence) = (job.identity.id.clone(), name_of(job).to_owned(), job.standing.fence);
            self.log(format!("{worker} claims {name} with fence {fence}."));
            self.workers[index].task = Some(Task { id, name, fence, line: 0, is_asked_to_stop: false });
        } else {
            self.log(format!("{worker} finds nothing to claim."));
        }
        Ok(())
    }

    async fn settle(&mut self, index: usize, outcome: Outcome) -> Result<()> {
        let Task { id, name, fence, .. } = self.workers[index].take_task()?;
        let settlements = vec![Settlement { id, claimant: Claimant::fence(fence), outcome }];
        for result in self.store().settle(Wave { namespace: self.queue.clone(), settlements }).await? {
            let result = result?;
            let state = match result.state {
                State::Scheduled => format!("retry in {} s", self.seconds_until(result.run_at)),
                state => state.to_string(),
            };
            self.log(format!("{} settles {name}: {state}.", self.workers[index].name));
        }
        Ok(())
    }

    async fn run_line(&mut self, index: usize) -> Result<()> {
        let mut task = self.workers[index].take_task()?;
        let steps = self.store().steps(task.id.clone()).await?;
        let is_saved = |step| steps.iter().any(|(name, _)| name == step);
        let description = match task.line {
            0 => self.report(&task, JobUpdate::Started).await.map(|()| "reports that it has started")?,
            1 if is_saved("charge") => {
                task.line += 1;
                "finds the saved result and skips the charge"
            }
            1 => {
                *self.charges.entry(task.name.clone()).or_default() += 1;
                "calls the payment service"
            }
            2 => {
                let step = JobUpdate::Step { name: "charge".into(), value: Json::trusted("\"receipt\"") };
                self.report(&task, step).await.map(|()| "saves the result of the step")?
            }
            3 if is_saved("wait:1") => "finds the signal and continues",
            line => {
                self.workers[index].task = Some(task);
                return self.settle(index, if line == 3 { wait() } else { Outcome::Succeeded(None) }).await;
            }
        };
        self.log(format!("The handler of {} {description}.", task.name));
        self.workers[index].task = Some(Task { line: task.line + 1, ..task });
        Ok(())
    }

    async fn report(&self, task: &Task, news: JobUpdate) -> Result<()> {
        let claimant = Claimant::fence(task.fence);
        self.store()
            .report(Report { namespace: self.queue.clone(), id: task.id.clone(), claimant, news }, None)
            .await
            .map(drop)
    }

    /// Advances the clock, with a heartbeat from each live worker at the end.
    ///
    /// The heartbeats in between are left out: only a claim acts on an expired lease, and none runs meanwhile.
    pub(super) async fn tick(&mut self, seconds: u8) -> Result<()> {
        self.clock.advance_ms(i64::from(seconds) * 1000);
        self.log(format!("The clock advances by {seconds} s."));
        if let Some(shop) = &mut self.shop {
            shop.end_backoff();
        }
        for index in 0..self.workers.len() {
            if self.workers[index].health == Health::Alive {
                self.heartbeat(index).await?;
            }
        }
        Ok(())
    }

    async fn heartbeat(&mut self, index: usize) -> Result<()> {
        let Some(task) = self.workers[index].task.take() else { return Ok(()) };
        let beats = vec![(task.id.clone(), Claimant::fence(task.fence))];
        let beats = Heartbeats { namespace: self.queue.clone(), beats, lease: None, worker: None };
        let beat = self.store().heartbeat(beats).await?.pop().and_then(Result::ok);
        let description = match beat {
            Some(beat) if beat.cancel_requested => "learns from its heartbeat that it should stop",
            Some(_) => "renews its lease on",
            None => "learns from its heartbeat that it has lost",
        };
        self.log(format!("{} {description} {}.", self.workers[index].name, task.name));
        self.workers[index].task = beat.map(|beat| Task { is_asked_to_stop: beat.cancel_requested, ..task });
        Ok(())
    }
}

fn wait() -> Outcome {
    Outcome::Wait { until: None, signal: Some(Name::trusted(SIGNAL)) }
}
