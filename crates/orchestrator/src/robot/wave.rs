//! One process for many items: JSON lines in, one settlement line per item out.

use std::collections::HashMap;

use acta_core::job::FailureKind;
use acta_core::store::{Failure, Outcome};
use acta_core::{Item, Job, JobId, Json};
use acta_ops::settlement::SettlementInput;
use anyhow::Result;

use super::log::JobLog;
use super::process::Line;
use super::watch::{self, Orders};
use super::work::{Scratch, Work, Worked};

/// Returns an outcome for each job. Other output goes to the log of the first one.
pub(crate) async fn run_wave(work: &Work<'_>, jobs: &[Job], orders: &mut impl Orders) -> Result<Vec<Outcome>> {
    let (mut input, scratch, first) = (String::new(), Scratch::create()?, &jobs[0].identity.id);
    for job in jobs {
        input += &serde_json::to_string(&Item::new(work.namespace, job))?.replace(['\n', '\r'], " ");
        input.push('\n');
    }
    let mut process = work.start([], input)?;
    let mut answers: HashMap<JobId, Option<Outcome>> = jobs.iter().map(|job| (job.identity.id.clone(), None)).collect();
    let mut log = JobLog::open(work.store, first);
    let mut output = |line: &Line| {
        if line.is_error || !line.text.trim_start().starts_with('{') {
            log.line(&line.text);
        } else if let Err(error) = accept(&line.text, &mut answers) {
            log.line(&format!("[not a settlement: {error}] {}", line.text));
        }
    };
    let unanswered = |cause: &str| {
        let message = format!("the processor did not answer for this item{cause}");
        let details = Some(Json::trusted(serde_json::json!({ "log": first }).to_string()));
        Outcome::Failed(Failure {
            code: Some("unanswered".into()),
            details,
            ..Failure::new(FailureKind::System, message)
        })
    };
    let default = match work.watch(&mut process, &scratch, orders, &mut output).await? {
        Worked::Stopped(_) => Outcome::Release,
        Worked::Ended(Outcome::Failed(failure)) => unanswered(&format!(": {}", failure.message)),
        Worked::Ended(_) => unanswered(""),
    };
    watch::clear(&mut process).await;
    log.finish().await;
    Ok(jobs.iter().map(|job| answers.remove(&job.identity.id).flatten().unwrap_or_else(|| default.clone())).collect())
}

fn accept(line: &str, answers: &mut HashMap<JobId, Option<Outcome>>) -> Result<()> {
    let settlement: SettlementInput = serde_json::from_str(line)?;
    let Some(slot @ None) = answers.get_mut(&settlement.id) else {
        anyhow::bail!("the id is not in this wave, or was already answered");
    };
    *slot = Some(settlement.into_outcome()?);
    Ok(())
}
