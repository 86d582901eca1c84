//! One process for many items: JSON lines in, one settlement line per item out.

use std::collections::{HashMap, HashSet};
use std::ops::ControlFlow;

use acta::directed::Answers;
use acta::internal::FreezeWatch;
use acta::ops::JobView;
use acta_core::interface::{Failure, Outcome};
use acta_core::model::FailureKind;
use acta_core::rules::conclusion::conclude;
use acta_core::rules::plan::Plan;
use acta_core::{Job, JobId, Json};
use acta_ops::settlement::SettlementInput;
use anyhow::Result;

use super::log::JobLog;
use super::orders::{Orders, Stop};
use super::outcome::{facts_of, outcome_after_stop};
use super::process::Line;
use super::watch::{self, Deadline};
use super::work::{Scratch, Work, Worked};

const UNANSWERED: &str = "unanswered";

/// Sends each item's outcome as soon as it is known. After a stop, the remaining items get none.
///
/// An unanswered item runs its last attempt alone, so that an item that crashes the processor cannot fail the others.
pub(crate) async fn run_wave(work: &Work<'_>, jobs: &[Job], orders: &mut Orders<'_>, answers: &Answers) -> Result<()> {
    let is_suspect = |job: &Job| {
        let was_unanswered =
            job.detail.exception.as_ref().is_some_and(|exception| exception.code.as_deref() == Some(UNANSWERED));
        is_last_attempt(job) && (was_unanswered || Plan::of(job).batch_divisor.is_some())
    };
    for group in jobs.chunk_by(|one, next| !is_suspect(one) && !is_suspect(next)) {
        if run_process(work, group, orders, answers).await?.is_break() {
            break;
        }
    }
    Ok(())
}

fn is_last_attempt(job: &Job) -> bool {
    job.counted_attempts() >= job.standing.max_attempts
}

/// Runs one process for `jobs`. Output that is not a settlement goes to the log of the first item.
async fn run_process(
    work: &Work<'_>,
    jobs: &[Job],
    orders: &mut Orders<'_>,
    answers: &Answers,
) -> Result<ControlFlow<()>> {
    let (mut input, scratch, first) = (String::new(), Scratch::create()?, &jobs[0].identity.id);
    for job in jobs {
        input += &serde_json::to_string(&JobView::new(work.namespace, job.clone()))?.replace(['\n', '\r'], " ");
        input.push('\n');
    }
    let secrets = work.jobdef.secrets()?;
    let answer = |(id, outcome)| answers.give(&id, secrets.mask_outcome(outcome));
    let freezes = FreezeWatch::start();
    let mut process = work.start(&secrets, [], input)?;
    let mut open: HashSet<&JobId> = jobs.iter().map(|job| &job.identity.id).collect();
    let mut first_error = None;
    let mut log = JobLog::open(work.ledger, work.namespace, &jobs[0]);
    let mut output = |line: &Line| {
        if line.is_error || !line.text.trim_start().starts_with('{') {
            log.line(&secrets.mask(&line.text));
            return;
        }
        let accepted = accept(&line.text, &mut open);
        if let Some(note) = accepted.as_ref().ok().and_then(|(id, outcome)| secrets.note_on(id, outcome)) {
            log.line(&note);
        }
        if let Err(error) = accepted.map(answer) {
            let error = super::refusal(work.ledger, &error);
            // The line may hold an output that was to be encrypted.
            let text = if work.ledger.encrypts() { "" } else { &line.text };
            log.line(&secrets.mask(&format!("[not a settlement: {error}] {text}")));
            first_error.get_or_insert_with(|| format!("; a line was not a settlement: {error}"));
        }
    };
    // The process may run until the last deadline. An item that passes an earlier one loses its lease.
    let deadline =
        jobs.iter().map(|job| job.standing.timeout()).collect::<Option<Vec<_>>>().and_then(|all| all.into_iter().max());
    let watching = work.watch(&mut process, &scratch, deadline.map(Deadline::after), orders, &mut output);
    let worked = Box::pin(watching).await?;
    let unanswered = |cause: &str| {
        let message =
            format!("the processor did not answer for this item{cause}{}", first_error.as_deref().unwrap_or_default());
        let details = Some(Json::trusted(serde_json::json!({ "log": first }).to_string()));
        Outcome::Failed(Failure {
            code: Some(UNANSWERED.into()),
            details,
            ..Failure::new(FailureKind::System, message)
        })
    };
    watch::clear(&mut process).await;
    log.finish().await;
    let open = jobs.iter().filter(|job| open.contains(&job.identity.id));
    let has_failed_together = matches!(worked, Worked::Ended(Outcome::Failed(_)));
    let default = match worked {
        Worked::Stopped(Stop::ShutDown) => {
            for job in open {
                answers.give(&job.identity.id, outcome_after_stop(job, &Stop::ShutDown, true));
            }
            return Ok(ControlFlow::Break(()));
        }
        Worked::Stopped(_) => return Ok(ControlFlow::Break(())),
        Worked::Ended(Outcome::Failed(failure)) if deadline.is_some() && failure.is_timeout() => {
            Outcome::Failed(failure)
        }
        Worked::Ended(Outcome::Failed(failure)) => unanswered(&format!(": {}", failure.message)),
        Worked::Ended(_) => unanswered(""),
    };
    let default = secrets.mask_outcome(default);
    for job in open {
        let mut facts = facts_of(job, &default, freezes);
        // Until its last attempt, an unanswered item is simply retried.
        facts.batch = (has_failed_together && is_last_attempt(job)).then_some(jobs.len());
        answers.give(&job.identity.id, conclude(default.clone(), &facts));
    }
    Ok(ControlFlow::Continue(()))
}

/// Parses a settlement line. Ignores unknown fields, because refusing the line would repeat finished work.
fn accept(line: &str, open: &mut HashSet<&JobId>) -> Result<(JobId, Outcome)> {
    let mut fields: HashMap<String, Json> = serde_json::from_str(line)?;
    fields.retain(|name, _| SettlementInput::FIELDS.contains(&name.as_str()));
    let settlement: SettlementInput = serde_json::from_str(&serde_json::to_string(&fields)?)?;
    let (id, outcome) = (settlement.id.clone(), settlement.into_outcome()?);
    anyhow::ensure!(open.remove(&id), "the id is not in this wave, or was already answered");
    Ok((id, outcome))
}
