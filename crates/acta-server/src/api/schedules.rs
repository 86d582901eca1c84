//! Schedules.

use acta_core::Name;
use acta_ops::schedules::{self, ScheduleAction, ScheduleView};
use axum::Json;
use axum::extract::State;
use serde::Deserialize;

use super::route::{Route, route};
use super::{List, OPERATOR, WithReason, list};
use crate::app::AppState;
use crate::auth::{Access, Caller};
use crate::extract::{Body, Path};
use crate::problem::Reply;

pub(super) fn routes() -> Vec<Route> {
    vec![
        route("GET /schedules", Access::READ, all, "List schedules with their next firings").lists::<ScheduleView>(),
        route(
            "POST /schedules/{name}/{action:trigger|pause|resume|remove}",
            OPERATOR,
            act,
            "Trigger, pause, resume or remove a schedule",
        )
        .body::<WithReason>()
        .returns::<ScheduleView>(),
    ]
}

async fn all(State(app): AppState, caller: Caller) -> Reply<List<ScheduleView>> {
    Ok(list(schedules::list(&app.ledger).await?.into_iter().filter(|schedule| caller.sees(&schedule.queue))))
}

#[derive(Deserialize)]
struct Named {
    name: Name,
    action: ScheduleAction,
}

async fn act(
    State(app): AppState,
    caller: Caller,
    Path(Named { name, action }): Path<Named>,
    Body(body): Body<WithReason>,
) -> Reply<ScheduleView> {
    caller.require_queue(&app.ledger.schedule(name.as_str()).status().await?.schedule.queue)?;
    Ok(Json(schedules::apply(&caller.acting(&app, body.reason.as_deref())?, &name, action).await?))
}
