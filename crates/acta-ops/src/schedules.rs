//! Schedules as operators see and change them.

use acta::{Ledger, Missed, Overlap, ScheduleStatus};
use acta_core::{JobId, Name, Namespace, Result, Timestamp};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::audit::Author;

#[derive(Clone, Debug, Serialize, ToSchema)]
#[serde(rename_all = "camelCase")]
pub struct ScheduleView {
    pub name: Name,
    pub queue: Namespace,
    pub schedule: String,
    pub timezone: String,
    #[schema(value_type = String)]
    pub missed: Missed,
    #[schema(value_type = String)]
    pub overlap: Overlap,
    pub paused: bool,
    /// The next three ticks. They are in the past while no scheduler runs this schedule.
    pub next: Vec<Timestamp>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub last_job: Option<JobId>,
    /// Ticks that were missed or overlapped and got no job.
    pub skipped: u64,
}

fn view(status: ScheduleStatus) -> Result<ScheduleView> {
    let next = status.upcoming(3)?;
    let ScheduleStatus { schedule, paused, last_job, skipped, .. } = status;
    let acta::Schedule { name, queue, expression, timezone, missed, overlap, .. } = schedule;
    Ok(ScheduleView { name, queue, schedule: expression, timezone, missed, overlap, paused, next, last_job, skipped })
}

pub async fn list(ledger: &Ledger) -> Result<Vec<ScheduleView>> {
    ledger.schedules().await?.into_iter().map(view).collect()
}

#[derive(Clone, Copy, Debug, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum ScheduleAction {
    Trigger,
    Pause,
    Resume,
    Remove,
}

pub async fn apply(ledger: &Ledger, name: &Name, action: ScheduleAction, author: &Author) -> Result<ScheduleView> {
    let (verb, status) = match action {
        ScheduleAction::Trigger => ("trigger", ledger.trigger_schedule(name.as_str()).await?),
        ScheduleAction::Pause => ("pause", ledger.set_schedule_paused(name.as_str(), true).await?),
        ScheduleAction::Resume => ("resume", ledger.set_schedule_paused(name.as_str(), false).await?),
        ScheduleAction::Remove => ("remove", ledger.remove_schedule(name.as_str()).await?),
    };
    author.record(ledger, format!("{verb} schedule {name}")).await;
    view(status)
}
