//! Begins and saves a step. The write lock is held from its beginning, so the claim cannot end before the commit.

use std::path::Path;

use acta_core::interface::{Claimant, Found};
use acta_core::model::StepTimes;
use acta_core::model::steps::{StepCounts, StepName, short};
use acta_core::rules::Refusal;
use acta_core::rules::files::check_claim;
use acta_core::{Error, Json, Result};

use super::load::Snapshot;
use super::values::{SqlExecutor, Values, first, one, text, unreadable};
use crate::sqlite::codec::{self, Cell};
use crate::sqlite::connection::statement;
use crate::sqlite::session::Environment;
use crate::{CANCELLED, CallerStep, StepAction};

/// See [`StepConnection::ledger_step`](crate::StepConnection::ledger_step).
pub(in crate::sqlite) async fn step(
    executor: &mut impl SqlExecutor,
    (path, environment): (&Path, &Environment),
    CallerStep { queue, id, fence, name, action }: CallerStep<'_>,
) -> Result<Option<Json>> {
    let (job, claimant) = (Snapshot::only_job(executor, path, queue, id).await?, Claimant::fence(fence));
    let (row, job_state) = (job.row, job.standing.clone());
    check_claim(&Found { namespace: queue.clone(), job }, &claimant)?;
    if !job_state.state.is_held() {
        return Err(Refusal::LeaseLost.error(id, job_state.state, fence, job_state.claimed_by.as_ref(), &claimant));
    }
    let job = Cell::Integer(row.cast_signed());
    match action {
        StepAction::Begin | StepAction::Find => {
            if let Some(saved) = first(executor, statement!("step"), &[job, Cell::Text(name)]).await? {
                return Ok(Some(Json::trusted(text(&saved, 0)?)));
            }
            if matches!(action, StepAction::Begin) {
                if job_state.cancel_requested {
                    return Err(Error::coded_conflict(CANCELLED, format!("job {id} is being cancelled")));
                }
                counts(executor, job).await?.check_room_for(name)?;
                executor.ask(statement!("open_step"), &[]).await?;
            }
        }
        StepAction::Save(value, ran) => {
            if first(executor, statement!("close_step"), &[]).await?.is_none() {
                return Err(Error::conflict(format!("the step {name:?} has not begun in this transaction")));
            }
            let times = StepTimes::saved_by(&job_state, Some(ran), environment.clock.now());
            executor.ask(statement!("save_step"), &codec::step_cells(row, name, value, times)).await?;
        }
        StepAction::ReadAll => {
            let rows = executor.ask(statement!("steps"), &[job, Cell::Integer(1)]).await?;
            let steps = rows.iter().map(|row| Ok((text(row, 0)?, Json::trusted(text(row, 1)?))));
            let steps = steps.collect::<Result<Vec<_>>>()?;
            return Ok(serde_json::to_string(&steps).ok().map(Json::trusted));
        }
        // SQLite's transactions have no ids. A note with the fence stands for one, since a rollback undoes it.
        StepAction::Mark => {
            let (note, mark) = (replay_note(name), Json::trusted(fence.to_string()));
            let cells = [job, Cell::Text(&note), Cell::Text(mark.as_str())];
            if first(executor, statement!("change_step"), &cells).await?.is_none() {
                executor
                    .ask(statement!("save_step"), &codec::step_cells(row, &note, &mark, StepTimes::default()))
                    .await?;
            }
            return Ok(Some(mark));
        }
        StepAction::Check(mark) => {
            let saved = first(executor, statement!("step"), &[job, Cell::Text(&replay_note(name))]).await?;
            return Ok(saved
                .filter(|saved| text(saved, 0).is_ok_and(|saved| saved == mark.as_str()))
                .map(|_| mark.clone()));
        }
    }
    Ok(None)
}

fn replay_note(step: &str) -> String {
    StepName::OtherNote(&format!("replayed:{}", short(step))).to_string()
}

async fn counts(executor: &mut impl SqlExecutor, job: Cell<'_>) -> Result<StepCounts> {
    let ordinals = one(executor, statement!("step_counts"), &[job]).await?;
    if let Some(counts) = codec::step_counts(&Values(&ordinals)).map_err(|error| unreadable("a step", error))? {
        return Ok(counts);
    }
    let mut counts = StepCounts::default();
    for row in executor.ask(statement!("step_names"), &[job]).await? {
        counts.add(text(&row, 0)?);
    }
    Ok(counts)
}
