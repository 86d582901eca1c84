//! What `run` tells the worker loop: when to claim its job, how to run it, and when to stop.

use std::sync::{Mutex, MutexGuard, PoisonError};

use acta::directed::{Answers, Director};
use acta::ops::ClaimRequest;
use acta::{Context, Ledger, Note};
use acta_core::interface::{ClaimOutcome, Claimant, JobUpdate, Outcome, SettleAnswer};
use acta_core::model::Diagnosis;
use acta_core::{Error, Job, JobId, Label, Namespace, Span, State, Timestamp};
use anyhow::{Context as _, Result};
use futures_util::{StreamExt as _, stream};
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

use crate::exit::{CliError, Exit};
use crate::jobdef::Jobdef;
use crate::printer::Printer;
use crate::robot::{Order, Orders, Scratch, Stop, Work, Worked};

/// How often a run that waits for its turn claims again.
const POLL_MS: i64 = 200;

pub(super) enum Ending {
    Exit(Exit),
    /// The job was waiting for its turn, its next attempt or its children, and must be cancelled.
    InterruptedWait,
}

#[derive(Clone)]
enum Stage {
    /// The job is claimed at this time, or at once.
    Waiting(Option<Timestamp>),
    Running,
    /// It holds the error of the last try.
    Settling(Option<Error>),
}

struct Progress {
    stage: Stage,
    /// Wait for earlier jobs instead of failing the claim.
    waits: bool,
    has_announced_wait: bool,
    ending: Option<Result<Ending>>,
}

pub(super) struct Robot {
    ledger: Ledger,
    printer: Printer,
    jobdef: Jobdef,
    namespace: Namespace,
    name: Label,
    id: JobId,
    progress: Mutex<Progress>,
    /// The number of signals so far.
    interrupts: watch::Sender<u32>,
    /// The loop should stop once the job is settled.
    pub(super) finished: CancellationToken,
    /// The job will not be settled.
    pub(super) given_up: CancellationToken,
}

impl Robot {
    pub(super) fn new(ledger: &Ledger, printer: &Printer, jobdef: Jobdef, name: Label, id: JobId, waits: bool) -> Self {
        let progress =
            Mutex::new(Progress { stage: Stage::Waiting(None), waits, has_announced_wait: false, ending: None });
        let (ledger, printer, namespace) = (ledger.clone(), printer.clone(), jobdef.home());
        let (interrupts, finished, given_up) = Default::default();
        Self { ledger, printer, jobdef, namespace, name, id, progress, interrupts, finished, given_up }
    }

    fn progress(&self) -> MutexGuard<'_, Progress> {
        self.progress.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Keeps the first error, or else the first ending.
    fn finish(&self, ending: Result<Ending>) {
        let kept = &mut self.progress().ending;
        if kept.as_ref().is_none_or(|kept| kept.is_ok() && ending.is_err()) {
            *kept = Some(ending);
        }
        self.finished.cancel();
    }

    fn finish_as(&self, state: State) {
        self.finish(Ok(Ending::Exit(if state == State::Succeeded { Exit::Done } else { Exit::Failed })));
    }

    fn give_up(&self, error: &Error) {
        let context =
            format!("{} finished, but its result was not saved; it runs again after its lease expires", self.id);
        self.finish(Err(error.clone()).context(context));
        self.given_up.cancel();
    }

    fn has_failed(&self) -> bool {
        matches!(self.progress().ending, Some(Err(_)))
    }

    pub(super) fn ending(&self) -> Result<Ending> {
        self.progress().ending.take().context("the worker loop has stopped before its job")?
    }

    pub(super) fn interrupt(&self) {
        self.interrupts.send_modify(|count| *count += 1);
        let Stage::Settling(Some(error)) = self.progress().stage.clone() else { return };
        self.give_up(&error);
    }

    async fn interrupted_more_than(&self, times: u32) {
        // The sender outlives the wait.
        let _ = self.interrupts.subscribe().wait_for(|count| *count > times).await;
    }

    /// Claims the job itself, and nothing else.
    async fn claim_own(&self, mut claim: ClaimRequest) -> Result<Vec<Job>> {
        let id = &self.id;
        Scratch::create().with_context(|| format!("{id} stays queued"))?;
        claim.expect = Some(id.clone());
        let found = match self.ledger.queue_at(&self.namespace).claims().claim(&claim).await? {
            ClaimOutcome::Claimed(jobs) => return Ok(jobs),
            ClaimOutcome::Mismatch { found, .. } => found,
            ClaimOutcome::Nothing(_) => None,
        };
        let explanation = self.ledger.jobs().explain(id).await?;
        if explanation.state.is_final() {
            self.finish_as(explanation.state);
            return Ok(Vec::new());
        }
        let mut progress = self.progress();
        if !progress.waits {
            return Err(self.claim_failure(found, explanation).into());
        }
        if !std::mem::replace(&mut progress.has_announced_wait, true) {
            self.printer
                .complain(&format!("waiting for its turn; `orchestrator jobs explain {id}` shows what is ahead"));
        }
        progress.stage = Stage::Waiting(Some(self.ledger.clock().now().plus_ms(POLL_MS)));
        Ok(Vec::new())
    }

    /// The job's own state explains more than the job that was `found` ahead of it.
    fn claim_failure(&self, found: Option<JobId>, explanation: Diagnosis) -> CliError {
        let id = &self.id;
        match found {
            Some(other) if !explanation.state.is_held() => {
                let message = format!(
                    "claim failure: expected {id}, but {other} is ahead of it in {:#}; neither was claimed, and {id} stays queued",
                    self.namespace
                );
                let hint = format!(
                    "`orchestrator jobs cancel {} --status queued --yes` cancels every queued job, this one too; to keep them, start a worker and use --wait",
                    self.namespace.flag()
                );
                CliError::new(Exit::ClaimFailure, message).hint(hint)
            }
            Some(_) | None => {
                let message = format!("claim failure: {id} cannot be claimed while it is {}", explanation.state);
                CliError::new(Exit::ClaimFailure, message).hint(explanation.advice)
            }
        }
    }

    async fn attempt(&self, context: &Context) -> Result<Outcome> {
        let (job, scratch) = (context.job(), Scratch::create()?);
        let (attempt, of) = (job.shown_attempts(), job.standing.max_attempts);
        self.printer.complain(&format!("{}: attempt {attempt} of {of}", self.id));
        let claims = self.ledger.queue_at(&self.namespace).claims();
        claims.report(&self.id, Claimant::fence(context.fence()), JobUpdate::Started).await?;
        let work = Work { jobdef: &self.jobdef, namespace: &self.namespace, robot: &self.name, ledger: &self.ledger };
        Ok(match work.run(job, scratch, &mut self.orders(context), Some(&self.printer)).await? {
            Worked::Ended(outcome) => outcome,
            Worked::Stopped(Stop::Interrupted | Stop::ShutDown) => {
                self.finish(Ok(Ending::Exit(Exit::Interrupted)));
                Outcome::Cancelled
            }
            Worked::Stopped(_) => Outcome::Cancelled,
        })
    }

    fn orders<'a>(&'a self, job: &'a Context) -> Orders<'a> {
        let interrupts = stream::iter(0..).then(move |earlier| async move {
            self.interrupted_more_than(earlier).await;
            if earlier == 0 {
                self.printer.complain("interrupted; stopping the job (interrupt again to kill it)");
            }
            Order::Stop(Stop::Interrupted)
        });
        Orders::default().with(interrupts).with(Order::for_job(job).inspect(|order| {
            if matches!(order, Order::Stop(Stop::CancelRequested)) {
                self.printer.complain("cancellation requested; stopping the job");
            }
        }))
    }

    fn plan_next_run(&self, outcome: &Outcome, settled: SettleAnswer) {
        let mut progress = self.progress();
        progress.has_announced_wait = false;
        if let Outcome::Wait { .. } = outcome {
            (progress.stage, progress.waits) = (Stage::Waiting(None), true);
            return self
                .printer
                .complain(&format!("{}: waiting for its children, which need a worker or a drain", self.id));
        }
        progress.stage = Stage::Waiting(settled.run_at);
        let why = if let Outcome::Failed(failure) = outcome { &failure.message } else { "the job was requeued" };
        let when = settled.run_at.map_or_else(|| "now".into(), |at| format!("at {at}"));
        self.printer.complain(&format!("failed: {why}; next attempt {when}"));
    }

    fn warn(&self, error: &Error) {
        if !matches!(self.progress().stage, Stage::Settling(_)) {
            self.printer.complain(&format!("warning: heartbeat failed: {error}"));
        } else if self.has_failed() {
            self.printer.complain(&format!("warning: {} stays claimed until its lease expires: {error}", self.id));
            self.given_up.cancel();
        } else if error.is_unavailable() {
            self.printer.complain(&format!("warning: result not saved yet: {error}"));
            self.progress().stage = Stage::Settling(Some(error.clone()));
        } else {
            self.give_up(error);
        }
    }
}

#[async_trait::async_trait]
impl Director for Robot {
    async fn claim(&self, request: ClaimRequest) -> acta::Result<Vec<Job>> {
        let stage = std::mem::replace(&mut self.progress().stage, Stage::Waiting(None));
        if *self.interrupts.borrow() > 0 {
            self.finish(Ok(Ending::InterruptedWait));
        } else if let Stage::Waiting(Some(until)) = stage {
            // One extra millisecond ensures that the job is due by the ledger's clock.
            let pause = Span::from_millis(until.since_ms(self.ledger.clock().now()).max(0) + 1);
            let _ = tokio::time::timeout(pause.to_std(), self.interrupted_more_than(0)).await;
        } else if !self.finished.is_cancelled() {
            match self.claim_own(request).await {
                Ok(jobs) => return Ok(jobs),
                Err(error) => self.finish(Err(error)),
            }
        }
        Ok(Vec::new())
    }

    async fn run(&self, jobs: &[Context], answers: &Answers) {
        self.progress().stage = Stage::Running;
        let attempt = self.attempt(&jobs[0]).await;
        self.progress().stage = Stage::Settling(None);
        match attempt {
            Ok(outcome) => answers.give(&self.id, outcome),
            // The job is released, so that a local error costs no attempt.
            Err(error) => self.finish(Err(error)),
        }
    }

    fn note(&self, note: &Note) {
        match note {
            Note::Settled(_, _, settled) if settled.state.is_final() => self.finish_as(settled.state),
            Note::Settled(_, outcome, settled) if !self.has_failed() => self.plan_next_run(outcome, *settled),
            Note::Dropped(_, _, error) if !error.is_lease_lost() => self.give_up(error),
            Note::Lost(_, error) | Note::Dropped(_, _, error) => self.finish(Err(error.clone().into())),
            Note::Failing(error, _) => self.warn(error),
            Note::Settled(..) | Note::Recovered | Note::Abandoned(_) => {}
        }
    }
}
