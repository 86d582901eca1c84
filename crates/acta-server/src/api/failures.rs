//! What is going wrong: alerts, failure groups and trends.

use std::time::Duration;

use acta::ops::{Alert, Failures, QueueSummary, Trend};
use acta_core::Namespace;
use acta_core::model::MINUTES_KEPT;
use axum::Json;
use axum::extract::State;
use serde::Deserialize;
use utoipa::ToSchema;

use super::route::{Route, route};
use super::{List, list};
use crate::app::{App, AppState};
use crate::auth::{Access, Caller};
use crate::extract::{Params, Queue};
use crate::problem::{Problem, Reply};

pub(super) fn routes() -> Vec<Route> {
    vec![
        route("GET /alerts listAlerts", Access::READ, alerts, "List what needs attention, urgent alerts first")
            .lists::<Alert>(),
        route(
            "GET /failures groupFailures",
            Access::READ,
            failures,
            "Group the open failures and the retrying jobs by cause",
        )
        .query::<OfQueue>()
        .returns::<Failures>(),
        route(
            "GET Q/trend getTrend",
            Access::READ,
            trend,
            "Get throughput, retries, wait and run times and the backlog by minute",
        )
        .query::<Period>()
        .returns::<Trend>(),
    ]
}

async fn visible(app: &App, caller: &Caller) -> Result<Vec<QueueSummary>, Problem> {
    Ok(app.queues(Duration::ZERO).await?.queues.iter().filter(|queue| caller.sees(&queue.namespace)).cloned().collect())
}

async fn alerts(State(app): AppState, caller: Caller) -> Reply<List<Alert>> {
    let queues = visible(&app, &caller).await?;
    Ok(list(app.alerts(&caller, &queues, &app.trends(Duration::ZERO).await?).await?))
}

#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
struct OfQueue {
    /// `transactions/NAME`, `jobs/NAME` or `plain/NAME`. All queues by default.
    queue: Option<String>,
}

async fn failures(State(app): AppState, caller: Caller, params: Params) -> Reply<Failures> {
    let only = params.parse::<OfQueue>()?.queue.as_deref().map(str::parse).transpose()?;
    Ok(Json(of(&app, &caller, only.as_ref(), &visible(&app, &caller).await?).await?))
}

/// The failures of one queue, or of all that the caller sees.
pub(crate) async fn of(
    app: &App,
    caller: &Caller,
    only: Option<&Namespace>,
    visible: &[QueueSummary],
) -> Result<Failures, Problem> {
    only.map_or(Ok(()), |queue| caller.require_queue(queue))?;
    let wanted =
        visible.iter().map(|queue| queue.namespace.clone()).filter(|queue| only.is_none_or(|only| only == queue));
    match (only, wanted.collect::<Vec<_>>()) {
        (Some(queue), none) if none.is_empty() => Err(acta_core::Error::not_found("queue", &queue.to_string()).into()),
        (_, queues) => Ok(app.ledger.failures(&queues).await?),
    }
}

#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
struct Period {
    /// 1 to 1,440; 60 by default.
    minutes: Option<usize>,
}

async fn trend(State(app): AppState, Queue(queue): Queue, params: Params) -> Reply<Trend> {
    let minutes = params.parse::<Period>()?.minutes.unwrap_or(60);
    if !(1..=MINUTES_KEPT).contains(&minutes) {
        return Err(Problem::invalid("minutes", format!("minutes must be between 1 and {MINUTES_KEPT}")));
    }
    Ok(Json(app.ledger.queue_at(&queue).trend(minutes).await?))
}
