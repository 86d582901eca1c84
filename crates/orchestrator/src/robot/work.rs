//! One attempt of a job, as a process.

use std::fs::File;
use std::io::Read as _;
use std::path::Path;
use std::time::Duration;

use acta::internal::undecrypted;
use acta_core::interface::Outcome;
use acta_core::{Job, Label, Namespace};
use acta_store::health::Health;
use anyhow::Context;
use anyhow::Result;

use super::folders::Folders;
use super::input::JobInput;
use super::log::JobLog;
use super::orders::{Order, Orders, Stop};
use super::outcome::{AttemptResult, MAX_RESULT_BYTES, outcome_of};
use super::process::{Line, Process, Start};
use super::secrets::Secrets;
use super::stream_file::StreamFile;
use super::transfers::Transfers;
use super::watch::{self, Deadline, Watch};
use super::workflow::Phase;
use crate::jobdef::Jobdef;
use crate::printer::Printer;

/// How long a finished program's files and children may still be saved after a stop request.
const SAVING: Duration = Duration::from_secs(3);

/// The result file of an attempt. It is created first, so that a full disk costs no attempt.
pub(crate) struct Scratch(tempfile::TempPath);

impl Scratch {
    pub(crate) fn create() -> Result<Self> {
        Ok(Self(tempfile::NamedTempFile::new().context("cannot create a result file")?.into_temp_path()))
    }

    /// Reads the result. The work is already done, so a shortage of file descriptors is retried instead of failing.
    async fn read(&self) -> std::io::Result<Vec<u8>> {
        let mut health = Health::new("reading a job's result");
        loop {
            let mut bytes = Vec::new();
            match File::open(&self.0).and_then(|file| file.take(MAX_RESULT_BYTES as u64 + 1).read_to_end(&mut bytes)) {
                Err(error) if crate::platform::is_shortage(&error) => health.failed(&error),
                read => return read.map(|_| bytes),
            }
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
    }

    pub(super) fn path(&self) -> &Path {
        &self.0
    }
}

pub(crate) struct Work<'a> {
    pub(crate) ledger: &'a acta::Ledger,
    pub(crate) jobdef: &'a Jobdef,
    pub(crate) namespace: &'a Namespace,
    pub(crate) robot: &'a Label,
}

#[derive(Debug)]
pub(crate) enum Worked {
    Ended(Outcome),
    /// The process was stopped for a reason other than its timeout.
    Stopped(Stop),
}

impl Work<'_> {
    /// Runs the process to its end. Its output goes to the job's log, and to `show`.
    pub(crate) async fn run(
        &self,
        job: &Job,
        scratch: Scratch,
        orders: &mut Orders<'_>,
        show: Option<&Printer>,
    ) -> Result<Worked> {
        let secrets = self.jobdef.secrets()?;
        match self.run_with(&secrets, job, scratch, orders, show).await {
            Ok(Worked::Ended(outcome)) => {
                if let Some(note) = secrets.note_on(&job.identity.id, &outcome) {
                    let mut log = JobLog::open(self.ledger, self.namespace, job);
                    log.line(&note);
                    log.finish().await;
                    show.inspect(|printer| printer.live(&note));
                }
                Ok(Worked::Ended(secrets.mask_outcome(outcome)))
            }
            Err(error) => {
                let outcome = error.downcast_ref().and_then(|error| undecrypted(error, job));
                outcome.map(Worked::Ended).ok_or(error)
            }
            stopped => stopped,
        }
    }

    async fn run_with(
        &self,
        secrets: &Secrets,
        job: &Job,
        scratch: Scratch,
        orders: &mut Orders<'_>,
        show: Option<&Printer>,
    ) -> Result<Worked> {
        let deadline = job.standing.timeout().map(Deadline::after);
        let mut transfers = Transfers::new(self.ledger.queue_at(self.namespace).claims(), job, deadline);
        let Some(phase) = transfers.watch(Box::pin(Phase::begin(self.ledger, job))).await? else {
            return Ok(Worked::Ended(acta_core::interface::wait_for_children()));
        };
        let filled = tokio::select! {
            biased;
            filled = transfers.watch(Box::pin(Folders::fill(self.ledger, job))) => filled?,
            Order::Stop(stop) | Order::Kill(stop) = orders.next() => return Ok(Worked::Stopped(stop)),
        };
        let folders = match filled {
            Ok(folders) => folders,
            Err(failure) => return Ok(Worked::Ended(failure)),
        };
        let JobInput { job_id, input } = JobInput::of(&job.identity);
        let mut stream =
            transfers.watch(Box::pin(StreamFile::create(self.ledger, self.namespace, job, secrets))).await?;
        let variables = variables_of(job, job_id, &scratch).chain(phase.variables()).chain(folders.variables());
        let mut process = match self.start(secrets, variables.chain([stream.variable()]), input.to_string()) {
            Ok(process) => process,
            Err(error) if super::is_shortage(&error) => return Err(error),
            Err(error) => {
                return Ok(Worked::Ended(outcome_of(
                    &AttemptResult::NotStarted(format!("{error:#}")),
                    Ok(Vec::new()),
                    None,
                )));
            }
        };
        let mut log = JobLog::open(self.ledger, self.namespace, job);
        let mut output = |line: &Line| {
            let text = secrets.mask(&line.text);
            log.line(&text);
            if let Some(printer) = show {
                printer.live(&text);
            }
        };
        let worked = Box::pin(stream.during(self.watch(&mut process, &scratch, deadline, orders, &mut output))).await?;
        if matches!(worked, Worked::Ended(Outcome::Failed(_))) {
            watch::clear(&mut process).await;
        }
        // A timed-out job is lost to this robot, but the ledger still accepts its files, which show what happened.
        let may_be_timeout = |stop: &Stop| matches!(stop, Stop::Lost) && job.standing.timeout().is_some();
        let (outcome, stop) = match worked {
            Worked::Ended(outcome) => (transfers.conclude(outcome), None),
            Worked::Stopped(stop) if may_be_timeout(&stop) => (acta_core::rules::timeouts::timed_out(), Some(stop)),
            Worked::Stopped(_) => {
                log.finish().await;
                return Ok(worked);
            }
        };
        let save = async {
            let mut note = |text: &str| log.line(&secrets.mask(text));
            let outcome = stream.end(phase.number, outcome, &mut note).await;
            match folders.collect((self.ledger, self.namespace, job), outcome, note).await {
                success @ Outcome::Succeeded(_) => phase.end(self.ledger, self.namespace, job, secrets, success).await,
                other => other,
            }
        };
        let stopped = async {
            loop {
                match orders.next().await {
                    Order::Stop(stop) | Order::Kill(stop) if may_be_timeout(&stop) => {}
                    Order::Stop(stop) => {
                        tokio::time::sleep(SAVING).await;
                        return stop;
                    }
                    Order::Kill(stop) => return stop,
                }
            }
        };
        let worked = tokio::select! {
            biased;
            outcome = transfers.watch(Box::pin(save)) => stop.map_or(Worked::Ended(outcome), Worked::Stopped),
            stop = stopped => Worked::Stopped(stop),
        };
        log.finish().await;
        Ok(worked)
    }

    pub(super) async fn watch(
        &self,
        process: &mut Process,
        scratch: &Scratch,
        deadline: Option<Deadline>,
        orders: &mut Orders<'_>,
        output: &mut (dyn FnMut(&Line) + Send),
    ) -> Result<Worked> {
        let of_jobdef = self.jobdef.timeout.map(|limit| Deadline::after(limit.0));
        let deadline = of_jobdef.into_iter().chain(deadline).min_by_key(|deadline| deadline.at);
        let watched = Watch { output, orders, deadline }.until_the_end(process).await?;
        Ok(match watched.stop {
            Some(Stop::TimedOut(_)) | None => {
                Worked::Ended(outcome_of(&watched.ending, scratch.read().await, watched.last_words.as_deref()))
            }
            Some(stop) => Worked::Stopped(stop),
        })
    }

    pub(super) fn start(
        &self,
        secrets: &Secrets,
        variables: impl IntoIterator<Item = (&'static str, String)>,
        stdin: String,
    ) -> Result<Process> {
        let shared = [
            ("ACTA_QUEUE", self.namespace.name().to_string()),
            ("ACTA_QUEUE_PATH", self.namespace.path()),
            ("ACTA_ROBOT", self.robot.to_string()),
        ];
        let ours = shared.into_iter().chain(variables).map(|(name, value)| {
            debug_assert!(
                matches!(name, "TRACEPARENT" | "ACTA_METADATA" | "ACTA_FAILURE") || VARIABLES.contains(&name),
                "{name} is not reserved"
            );
            (name.to_owned(), value.into())
        });
        let secrets = secrets.variables.iter().map(|(name, value)| (name.clone(), value.into()));
        // Without the keys, this makes the command line and the clients refuse to store plain text.
        let readable = self.ledger.encrypts().then(|| self.ledger.encryption().readable_pointers().join(","));
        let readable = readable.map(|pointers| (crate::settings::READABLE.to_owned(), pointers.into()));
        let env = readable.into_iter().chain(self.jobdef.variables()).chain(secrets).chain(ours).collect();
        let command = self.jobdef.command.clone();
        Process::start(Start {
            program: command.program,
            arguments: command.arguments,
            cwd: self.jobdef.cwd(),
            env,
            stdin,
        })
    }
}

/// A failure as JSON that fits into an environment variable on every platform.
fn shortened(failure: &acta::FailedJob) -> String {
    let mut failure = failure.clone();
    failure.message.truncate(failure.message.floor_char_boundary(4_096));
    serde_json::json!(failure).to_string()
}

/// The variables that a job's process gets from its robot, and that a jobdef therefore cannot set.
pub(crate) const VARIABLES: [&str; 18] = [
    "ACTA_ATTEMPT",
    "ACTA_CHILDREN",
    "ACTA_CHILDREN_FILE",
    "ACTA_DEPENDENCIES_FILE",
    "ACTA_FENCE",
    "ACTA_INPUT_DIR",
    "ACTA_ITEM_ID",
    "ACTA_JOB_ID",
    "ACTA_KEY",
    "ACTA_OUTPUT_DIR",
    "ACTA_PHASE",
    "ACTA_QUEUE",
    "ACTA_QUEUE_PATH",
    "ACTA_RESULT_FILE",
    "ACTA_ROBOT",
    "ACTA_SCHEDULED_AT",
    "ACTA_SPAWN_FILE",
    "ACTA_STREAM_FILE",
];

/// The environment variables that describe a job's attempt.
fn variables_of(job: &Job, job_id: String, scratch: &Scratch) -> impl Iterator<Item = (&'static str, String)> + use<> {
    let variables = [
        ("ACTA_JOB_ID", job_id),
        ("ACTA_ITEM_ID", job.identity.id.to_string()),
        ("ACTA_ATTEMPT", job.standing.attempts.to_string()),
        ("ACTA_FENCE", job.standing.fence.to_string()),
        ("ACTA_RESULT_FILE", scratch.path().display().to_string()),
    ];
    let trace = job.identity.traceparent.as_ref().map(|parent| ("TRACEPARENT", parent.to_string()));
    let key = job.identity.key.as_ref().map(|key| ("ACTA_KEY", key.to_string()));
    let tick = job.identity.scheduled_at().map(|tick| ("ACTA_SCHEDULED_AT", tick.to_string()));
    let metadata = Some(&job.identity.attributes.metadata).filter(|entries| !entries.is_empty());
    let metadata = metadata.map(|entries| ("ACTA_METADATA", serde_json::json!(entries).to_string()));
    let failure = job.identity.attributes.failure.as_deref().map(|job| ("ACTA_FAILURE", shortened(job)));
    variables.into_iter().chain(trace).chain(key).chain(tick).chain(metadata).chain(failure)
}
