//! `run`: enqueue a job, claim exactly that one, run it here, settle it.

mod orders;

use std::time::Duration;

use acta::Ledger;
use acta::ops::{AddRequest, ClaimRequest, Claims, JobSpec, JobView};
use acta_core::store::{ClaimOutcome, Claimant, Dedup, JobUpdate, Outcome, SettleAnswer};
use acta_core::{Error, Job, JobId, Label, Namespace, State, Timestamp, id};
use anyhow::{Context, Result};
use tokio::time::Instant;

use self::orders::RunOrders;
use crate::args::RunArgs;
use crate::exit::{CliError, Exit, is_broken_pipe};
use crate::jobdef::Jobdef;
use crate::printer::Printer;
use crate::robot::{Heartbeat, Interrupts, JobInput, Scratch, Stop, Work, Worked, robot_name};
use crate::settings::Settings;

/// One run of a definition.
struct Run<'a> {
    settings: &'a Settings,
    printer: &'a Printer,
    ledger: Ledger,
    jobdef: Jobdef,
    namespace: Namespace,
    robot: Label,
    job_id: String,
    interrupts: Interrupts,
    is_interrupted: bool,
    /// Wait for earlier jobs instead of failing the claim.
    waits: bool,
}

pub(crate) async fn run(settings: &Settings, printer: &mut Printer, args: &RunArgs) -> Result<Exit> {
    let jobdef = Jobdef::read(&args.jobdef, "nothing was enqueued")?;
    let robot = robot_name(args.robot.as_deref())?;
    let namespace = jobdef.home();
    let interrupts = Interrupts::listen()?;
    let ledger = settings.open_or_make().await?;
    let mut random = acta_store::random::system_random()?;
    let job_id = id::run_id(namespace.name(), settings.now(), &mut random);
    let mut run = Run {
        settings,
        printer,
        ledger,
        jobdef,
        namespace,
        robot,
        job_id,
        interrupts,
        is_interrupted: false,
        waits: args.wait,
    };
    run.execute().await
}

/// The result of claiming the run's job.
enum Claimed {
    Ours(Box<Job>),
    /// Another process finished or cancelled the job.
    Ended(State),
}

/// The result of one attempt.
enum Attempt {
    Settled(Outcome, SettleAnswer),
    Interrupted,
    Cancelled,
    Lost(Error),
    /// The outcome could not be written to the ledger.
    Unsettled(Error),
}

impl Run<'_> {
    async fn execute(&mut self) -> Result<Exit> {
        Scratch::create()?;
        self.jobdef.secrets()?;
        let id = self.enqueue().await?;
        loop {
            let stays = || format!("{id} stays queued");
            // Created before the claim, so that a failure here costs no attempt.
            let scratch = Scratch::create().with_context(stays)?;
            let job = match self.claim_in_turn(&id).await? {
                None => return self.cancel_waiting(&id).await,
                Some(Claimed::Ours(job)) => job,
                Some(Claimed::Ended(State::Succeeded)) => return self.print_result(&id, Exit::Done).await,
                Some(Claimed::Ended(_)) => return self.print_result(&id, Exit::Failed).await,
            };
            match self.attempt_or_release(&job, scratch).await? {
                Attempt::Settled(outcome, settled) if settled.state.is_final() => {
                    let is_done = matches!(outcome, Outcome::Succeeded(_));
                    return self.print_result(&id, if is_done { Exit::Done } else { Exit::Failed }).await;
                }
                Attempt::Settled(Outcome::Wait { .. }, _) if !self.is_interrupted => {
                    self.printer.complain(&format!("{id}: waiting for its children, which need a worker or a drain"));
                    self.waits = true;
                }
                Attempt::Settled(outcome, settled) => {
                    self.print_retry(&outcome, settled);
                    if self.is_interrupted || self.wait_until(settled.run_at).await {
                        return self.cancel_waiting(&id).await;
                    }
                }
                Attempt::Interrupted => return self.print_result(&id, Exit::Interrupted).await,
                Attempt::Cancelled => return self.print_result(&id, Exit::Failed).await,
                Attempt::Lost(error) => return Err(error.into()),
                Attempt::Unsettled(error) => {
                    let context =
                        format!("{id} finished, but its result was not saved; it runs again after its lease expires");
                    return Err(anyhow::Error::from(error).context(context));
                }
            }
        }
    }

    async fn enqueue(&self) -> Result<JobId> {
        let definition = self.jobdef.definition();
        let given = JobInput { job_id: self.job_id.clone(), input: self.jobdef.input.clone() };
        let mut job = JobSpec::new(given.payload(&self.ledger.queue_at(&self.namespace).config().await?)?);
        job.name = Some(definition.name.clone());
        job.dedup = Some(Dedup { key: Label::new("job id", &self.job_id)?, while_live: false });
        self.ledger.register(definition).await?;
        let added = self.ledger.queue_at(&self.namespace).add(AddRequest::new(vec![job])).await?.items;
        let first = added.into_iter().next();
        first.map(|added| added.id).ok_or_else(|| CliError::new(Exit::Unavailable, "the ledger returned no id").into())
    }

    /// With `--wait`, repeats a failed claim. Returns `None` if interrupted meanwhile.
    async fn claim_in_turn(&mut self, id: &JobId) -> Result<Option<Claimed>> {
        let mut is_announced = false;
        loop {
            match self.claim(id).await {
                Err(error)
                    if self.waits
                        && error.downcast_ref::<CliError>().is_some_and(|error| error.exit == Exit::ClaimFailure) => {}
                claimed => return claimed.map(Some),
            }
            if !std::mem::replace(&mut is_announced, true) {
                self.printer
                    .complain(&format!("waiting for its turn; `orchestrator jobs explain {id}` shows what is ahead"));
            }
            if self.wait_until(Some(self.settings.now().plus_ms(200))).await {
                return Ok(None);
            }
        }
    }

    /// Claims the job itself, and nothing else.
    async fn claim(&self, id: &JobId) -> Result<Claimed> {
        let mut claim = ClaimRequest::new(self.robot.clone()).reporting_timeouts(true);
        claim.expect = Some(id.clone());
        let found = match self.claims().claim(&claim).await? {
            ClaimOutcome::Claimed(mut jobs) if !jobs.is_empty() => {
                return Ok(Claimed::Ours(Box::new(jobs.remove(0))));
            }
            ClaimOutcome::Mismatch { found, .. } => found,
            ClaimOutcome::Claimed(_) | ClaimOutcome::Nothing(_) => None,
        };
        // The job's own state explains more than the job ahead of it.
        let explanation = self.ledger.jobs().explain(id).await?;
        match found {
            _ if explanation.state.is_final() => Ok(Claimed::Ended(explanation.state)),
            Some(other) if !explanation.state.is_held() => {
                let message = format!(
                    "claim failure: expected {id}, but {other} is ahead of it in {:#}; neither was claimed, and {id} stays queued",
                    self.namespace
                );
                let hint = format!(
                    "`orchestrator jobs cancel {} --status queued --yes` cancels every queued job, this one too; to keep them, start a worker and use --wait",
                    self.namespace.flag()
                );
                Err(CliError::new(Exit::ClaimFailure, message).hint(hint).into())
            }
            Some(_) | None => {
                let message = format!("claim failure: {id} cannot be claimed while it is {}", explanation.state);
                Err(CliError::new(Exit::ClaimFailure, message).hint(explanation.advice).into())
            }
        }
    }

    /// Releases the claim if a local error stops the attempt.
    async fn attempt_or_release(&mut self, job: &Job, scratch: Scratch) -> Result<Attempt> {
        match self.attempt(job, scratch).await {
            Err(error) => {
                if let Err(other) = self.settle_once(job, Outcome::Release).await {
                    let id = &job.identity.id;
                    self.printer.complain(&format!("warning: {id} stays claimed until its lease expires: {other}"));
                }
                Err(error)
            }
            attempt => attempt,
        }
    }

    /// Runs the command under the claim and settles it.
    async fn attempt(&mut self, job: &Job, scratch: Scratch) -> Result<Attempt> {
        let id = &job.identity.id;
        let job_state = &job.standing;
        self.printer.complain(&format!(
            "{id}: attempt {} of {}",
            job_state.attempts.saturating_sub(job_state.lost_leases),
            job_state.max_attempts
        ));
        if let Err(error) = self.claims().report(id, self.claimant(job), JobUpdate::Started).await {
            return lost_or(error);
        }
        let mut heartbeat = Heartbeat::start(&self.ledger, &self.namespace, std::slice::from_ref(job), None);
        let mut orders = RunOrders::new(self.printer, &mut heartbeat, &mut self.interrupts);
        let work = Work { jobdef: &self.jobdef, namespace: &self.namespace, robot: &self.robot, ledger: &self.ledger };
        let worked = work.run(job, scratch, &mut orders, Some(self.printer)).await?;
        self.is_interrupted = orders.is_interrupted;
        let is_stopped = matches!(worked, Worked::Stopped(Stop::Interrupted));
        let outcome = match worked {
            Worked::Ended(outcome) => outcome,
            Worked::Stopped(Stop::Lost) => return Ok(Attempt::Lost(orders.lost(id))),
            Worked::Stopped(_) => Outcome::Cancelled,
        };
        // Heartbeats continue until the settlement returns.
        match self.settle(job, outcome.clone()).await {
            Ok(_) if is_stopped => Ok(Attempt::Interrupted),
            Ok(settled) if settled.state == State::Cancelled => Ok(Attempt::Cancelled),
            Ok(settled) => Ok(Attempt::Settled(outcome.without_reason().into_owned(), settled)),
            Err(error) if error.is_lease_lost() => Ok(Attempt::Lost(error)),
            Err(error) => Ok(Attempt::Unsettled(error)),
        }
    }

    fn claims(&self) -> Claims {
        self.ledger.queue_at(&self.namespace).claims()
    }

    fn claimant(&self, job: &Job) -> Claimant {
        Claimant { fence: Some(job.standing.fence), robot: Some(self.robot.clone()) }
    }

    /// Settles the job. Retries during an outage, for up to one lease or until interrupted.
    async fn settle(&mut self, job: &Job, outcome: Outcome) -> Result<SettleAnswer, Error> {
        let end = Instant::now() + self.jobdef.lease().to_std();
        let mut pause = Duration::from_millis(100);
        loop {
            match self.settle_once(job, outcome.clone()).await {
                Err(error) if error.is_unavailable() && Instant::now() + pause < end => {
                    self.printer.complain(&format!("warning: result not saved yet: {error}"));
                    tokio::select! {
                        () = tokio::time::sleep(pause) => pause = (pause * 2).min(Duration::from_secs(5)),
                        () = self.interrupts.next() => return Err(error),
                    }
                }
                settled => return settled,
            }
        }
    }

    async fn settle_once(&self, job: &Job, outcome: Outcome) -> Result<SettleAnswer, Error> {
        self.claims().settle_one(&job.identity.id, self.claimant(job), outcome).await
    }

    fn print_retry(&self, outcome: &Outcome, settled: SettleAnswer) {
        let why = match outcome {
            Outcome::Failed(failure) => failure.message.clone(),
            _ => "the job was requeued".into(),
        };
        let when = settled.run_at.map_or_else(|| "now".into(), |at| format!("at {at}"));
        self.printer.complain(&format!("failed: {why}; next attempt {when}"));
    }

    /// Waits out the back-off; true if interrupted.
    async fn wait_until(&mut self, run_at: Option<Timestamp>) -> bool {
        let left = run_at.map_or(0, |at| at.since_ms(self.settings.now())).max(0);
        // One extra millisecond ensures that the job is due by the ledger's clock.
        let end = Instant::now() + Duration::from_millis(left.unsigned_abs() + 1);
        tokio::select! {
            () = tokio::time::sleep_until(end) => false,
            () = self.interrupts.next() => true,
        }
    }

    /// Cancels the job that waits for its next attempt, or for its children.
    async fn cancel_waiting(&self, id: &JobId) -> Result<Exit> {
        let reason = "interrupted while waiting to run again";
        self.ledger.acting_as(self.robot.as_str(), Some(reason))?.cancel(id).await?;
        self.print_result(id, Exit::Interrupted).await
    }

    /// Prints the job's result. A broken pipe does not change the exit code.
    async fn print_result(&self, id: &JobId, exit: Exit) -> Result<Exit> {
        match self.print(&self.ledger.jobs().get(id).await?) {
            Err(error) if !is_broken_pipe(&error) => Err(error),
            _ => Ok(exit),
        }
    }

    fn print(&self, job: &JobView) -> Result<()> {
        if self.printer.is_json() {
            return self.printer.json(job);
        }
        let item = job.item();
        let took = item.claimed_at.zip(item.finished_at).map(|(start, end)| end.since_ms(start));
        let took = took.map(|millis| format!(" in {}", super::show::seconds(millis))).unwrap_or_default();
        self.printer.line(&format!("{} {}{took}", item.status, item.id))?;
        if let Some(output) = &item.output {
            self.printer.line(&format!("output {output}"))?;
        }
        if let Some(exception) = &item.exception {
            let kind = format!("{:?}", exception.kind).to_lowercase();
            self.printer.line(&format!("{kind} exception: {}", exception.message))?;
        }
        Ok(())
    }
}

fn lost_or(error: Error) -> Result<Attempt> {
    if error.is_lease_lost() { Ok(Attempt::Lost(error)) } else { Err(error.into()) }
}
