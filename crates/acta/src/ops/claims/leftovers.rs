//! What a worker or a drain leaves unfinished when it finds nothing to claim, and why.

use crate::Ledger;
use crate::access::grants::Right;
use acta_core::interface::{Found, JobQuery};
use acta_core::model::CauseCode;
use acta_core::{Name, Namespace, Result, State};

use crate::ops::{CallerOps, SummaryOptions};

/// One line for each state that has unfinished jobs: their number, and why the oldest was not claimed.
///
/// `names` are the job names that were claimed; `None` stands for all.
pub async fn describe(ledger: &Ledger, queue: &Namespace, names: Option<&[Name]>) -> Result<Vec<String>> {
    ledger.perform().leftovers(queue.clone(), names.map(<[Name]>::to_vec)).await
}

async fn why(ledger: &Ledger, found: &Found, names: Option<&[Name]>) -> Result<String> {
    use CauseCode::{BehindOthers, Limited, NoName, NoWorker, UnknownName};
    let job = &found.job;
    if let Some((robot, until)) = job.standing.claimed_by.as_ref().zip(job.standing.lease_expires_at) {
        return Ok(format!("{robot} has it under a lease until {until}"));
    }
    match (names, &job.identity.name) {
        (Some(_), None) if job.standing.fence == 0 || job.identity.attributes.import().is_none() => {
            return Ok("it has no job name, so workers skip it; use a drain".into());
        }
        (Some(names), Some(name)) if !names.contains(name) => {
            let advice = job.identity.attributes.import().map(|import| {
                format!("; if that was renamed, use `imports cancel {import}`, and import the file again with --unique")
            });
            return Ok(format!("this worker has no jobdef {name}{}", advice.unwrap_or_default()));
        }
        _ => {}
    }
    let mut causes = ledger.jobs().explain(&job.identity.id).await?.causes.into_iter();
    Ok(match causes.find(|cause| !matches!(cause.code, NoWorker | NoName | UnknownName | BehindOthers)) {
        Some(cause) => match cause.until.filter(|_| cause.code != Limited) {
            Some(until) => format!("{} (until {until})", cause.message),
            None => cause.message,
        },
        None if ledger.queue_at(&found.namespace).config().await?.limits.is_empty() => {
            "it could not be claimed a moment ago; run again".into()
        }
        None => "the queue's limits may admit it by now; run again".into(),
    })
}

impl CallerOps<'_> {
    pub(crate) async fn leftovers(&self, queue: Namespace, names: Option<Vec<Name>>) -> Result<Vec<String>> {
        let ledger = &self.ledger;
        let summary = match self.queue(Right::Read, &queue)?.summary(SummaryOptions::counts()).await {
            Err(error) if error.is_not_found() => return Ok(Vec::new()),
            summary => summary?,
        };
        let mut lines = Vec::new();
        for state in State::ALL.into_iter().filter(|state| !state.is_final()) {
            if let Some(count) = summary.states.get(state.word())
                && let Some(found) = ledger
                    .jobs()
                    .list(JobQuery::new().queue(&queue).state(state).oldest_first().without_payloads().limit(1))
                    .await?
                    .jobs
                    .pop()
            {
                let first = if *count > 1 { "the oldest is " } else { "" };
                lines.push(format!(
                    "{count} {state} ({first}{}): {}",
                    found.job.identity.id,
                    why(ledger, &found, names.as_deref()).await?
                ));
            }
        }
        Ok(lines)
    }
}
