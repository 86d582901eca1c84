//! Queues and their lanes.

use std::time::Duration;

use acta_core::Label;
use acta_core::explain::LaneView;
use acta_core::store::{Action, Hold, LaneFilter, Operated, QueueFilter};
use acta_ops::queues::{self, QueueConfig, QueueSummary};
use acta_ops::{items, jobs};
use axum::Json;
use axum::extract::State;
use axum::http::StatusCode;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::jobs::Paging;
use super::route::{Route, route};
use super::{List, OPERATOR, WithReason, list};
use crate::app::AppState;
use crate::auth::{Access, Caller};
use crate::extract::{Body, Params, Path, Queue};
use crate::problem::{Problem, Reply};

pub(super) fn routes() -> Vec<Route> {
    let pausing = |route: Route| route.body::<WithReason>().returns::<Paused>();
    vec![
        route("GET /queues", Access::READ, all, "List queues with their counts, rates and workers")
            .lists::<QueueSummary>(),
        route("GET Q", Access::ReadOwn, show, "Get a queue").returns::<QueueSummary>(),
        route("PUT Q", OPERATOR, configure, "Create a queue or replace its settings")
            .query::<Configuring>()
            .body::<QueueConfig>()
            .returns::<QueueSummary>(),
        route("DELETE Q", OPERATOR, delete, "Delete a queue with its jobs").query::<Deletion>().no_content("Deleted."),
        pausing(route("POST Q/pause", OPERATOR, pause::<true>, "Pause a queue; running jobs finish")),
        pausing(route("POST Q/resume", OPERATOR, pause::<false>, "Resume a queue")),
        route("GET Q/lanes", Access::READ, lanes, "List lanes that have unfinished jobs or are paused")
            .query::<Paging>()
            .returns::<LanePage>(),
        pausing(route("POST Q/lanes/{lane}/pause", OPERATOR, pause::<true>, "Pause a lane")),
        pausing(route("POST Q/lanes/{lane}/resume", OPERATOR, pause::<false>, "Resume a lane")),
        route("POST Q/lanes/{lane}/skip", OPERATOR, skip, "Cancel a lane's head, so that the next job can run")
            .body::<WithReason>()
            .returns::<Operated>(),
    ]
}

async fn all(State(app): AppState, caller: Caller) -> Reply<List<QueueSummary>> {
    Ok(list(app.queues(Duration::ZERO).await?.0.iter().filter(|queue| caller.sees(&queue.namespace)).cloned()))
}

async fn show(State(app): AppState, Queue(queue): Queue) -> Reply<QueueSummary> {
    Ok(Json(queues::summary(app.store(), QueueFilter::closely(queue)).await?))
}

#[derive(Deserialize, ToSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
struct Configuring {
    /// Apply a shorter retention to the jobs that have already finished. A longer one always applies to them.
    #[serde(default)]
    apply_retention: bool,
    reason: Option<String>,
}

async fn configure(
    app: AppState,
    caller: Caller,
    queue: Queue,
    params: Params,
    Body(config): Body<QueueConfig>,
) -> Reply<QueueSummary> {
    let Configuring { apply_retention, reason } = params.parse()?;
    let author = caller.author(reason)?;
    queues::configure(&app.ledger, &queue.0, &config, &author).await?;
    if apply_retention {
        queues::apply_retention(&app.ledger, &queue.0, &author).await?;
    }
    show(app, queue).await
}

#[derive(Deserialize, ToSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
struct Deletion {
    /// Delete unfinished jobs too.
    #[serde(default)]
    force: bool,
    reason: Option<String>,
}

async fn delete(
    State(app): AppState,
    caller: Caller,
    Queue(queue): Queue,
    params: Params,
) -> Result<StatusCode, Problem> {
    let Deletion { force, reason } = params.parse()?;
    queues::delete(&app.ledger, &queue, force, &caller.author(reason)?).await?;
    Ok(StatusCode::NO_CONTENT)
}

#[derive(Deserialize)]
struct Lane<T> {
    lane: T,
}

#[derive(Clone, Debug, Serialize, ToSchema)]
#[serde(rename_all = "camelCase")]
struct Paused {
    paused: bool,
}

async fn pause<const PAUSED: bool>(
    State(app): AppState,
    caller: Caller,
    Queue(namespace): Queue,
    Path(Lane { lane }): Path<Lane<Option<Label>>>,
    Body(body): Body<WithReason>,
) -> Reply<Paused> {
    let author = caller.author(body.reason)?;
    let target = lane.as_ref().map_or_else(|| namespace.to_string(), |lane| format!("lane {lane} of {namespace}"));
    app.store()
        .hold(Hold { namespace, lane, paused: PAUSED, actor: author.actor.clone(), reason: author.reason.clone() })
        .await?;
    author.record(&app.ledger, format!("{} {target}", if PAUSED { "pause" } else { "resume" })).await;
    Ok(Json(Paused { paused: PAUSED }))
}

#[derive(Clone, Debug, Serialize, ToSchema)]
#[serde(rename_all = "camelCase")]
struct LanePage {
    items: Vec<LaneView>,
    next: Option<Label>,
}

async fn lanes(State(app): AppState, Queue(namespace): Queue, params: Params) -> Reply<LanePage> {
    let paging: Paging = params.parse()?;
    let (after, limit) = (items::label("cursor", paging.cursor.as_deref())?, paging.limit()?);
    let items = app.store().lanes(LaneFilter { namespace, name: None, after, limit }).await?;
    Ok(Json(LanePage { next: items.get(limit - 1).map(|lane| lane.name.clone()), items }))
}

async fn skip(
    State(app): AppState,
    caller: Caller,
    Queue(queue): Queue,
    Path(Lane { lane }): Path<Lane<Label>>,
    Body(body): Body<WithReason>,
) -> Reply<Operated> {
    let head = jobs::lane_head(app.store(), queue, &lane).await?;
    Ok(Json(jobs::apply_one(app.store(), head, &Action::Skip, &caller.author(body.reason)?).await?))
}
