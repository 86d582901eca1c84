//! Schedules as commands and routes show them, and the names of their actions.

use acta::{Ledger, Missed, Overlap, ScheduleStatus};
use acta_core::{JobId, Name, Namespace, Result, Timestamp};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

#[derive(Clone, Debug, Serialize, ToSchema)]
#[serde(rename_all = "camelCase")]
pub struct ScheduleView {
    pub name: Name,
    pub queue: Namespace,
    pub schedule: String,
    /// The same in words.
    pub description: String,
    pub timezone: String,
    #[schema(value_type = String)]
    pub missed: Missed,
    #[schema(value_type = String)]
    pub overlap: Overlap,
    pub paused: bool,
    /// Whether its next tick has passed, so that no scheduler can be running it.
    pub overdue: bool,
    /// The next three ticks. They are in the past while no scheduler runs this schedule.
    pub next: Vec<Timestamp>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub last_job: Option<JobId>,
    /// Ticks that were missed or overlapped and got no job.
    pub skipped: u64,
}

fn view(status: ScheduleStatus, now: Timestamp) -> Result<ScheduleView> {
    let (next, description, overdue) =
        (status.upcoming(3)?, status.schedule.describe()?, status.overdue_ms(now).is_some());
    let ScheduleStatus { schedule, paused, last_job, skipped, .. } = status;
    let acta::Schedule { name, queue, expression, timezone, missed, overlap, .. } = schedule;
    Ok(ScheduleView {
        name,
        queue,
        schedule: expression,
        description,
        timezone,
        missed,
        overlap,
        paused,
        overdue,
        next,
        last_job,
        skipped,
    })
}

pub async fn list(ledger: &Ledger) -> Result<Vec<ScheduleView>> {
    ledger.schedules().await?.into_iter().map(|status| view(status, ledger.clock().now())).collect()
}

#[derive(Clone, Copy, Debug, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum ScheduleAction {
    Trigger,
    Pause,
    Resume,
    Remove,
}

pub async fn apply(ledger: &Ledger, name: &Name, action: ScheduleAction) -> Result<ScheduleView> {
    let schedule = ledger.schedule(name.as_str());
    let status = match action {
        ScheduleAction::Trigger => schedule.trigger().await?,
        ScheduleAction::Pause => schedule.pause().await?,
        ScheduleAction::Resume => schedule.resume().await?,
        ScheduleAction::Remove => schedule.remove().await?,
    };
    view(status, ledger.clock().now())
}
