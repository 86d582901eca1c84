//! Concurrency and rate limits.

use acta::ops::{LimitRequest, LimitView};
use acta_core::Name;
use axum::extract::State;
use axum::http::StatusCode;
use serde::Deserialize;
use utoipa::ToSchema;

use super::route::{Route, route};
use super::{List, OPERATOR, WithReason, list};
use crate::app::AppState;
use crate::auth::{Access, Caller};
use crate::extract::{Body, Params, Path, Queue};
use crate::problem::{Problem, Reply};

pub(super) fn routes() -> Vec<Route> {
    vec![
        route("GET Q/limits listLimits", Access::READ, all, "List a queue's limits with their usage")
            .lists::<LimitView>(),
        route("PUT Q/limits/{limit} putLimit", OPERATOR, set, "Add or replace a limit")
            .query::<WithReason>()
            .body::<LimitRequest>()
            .lists::<LimitView>(),
        route("DELETE Q/limits/{limit} deleteLimit", OPERATOR, remove, "Remove a limit")
            .query::<Removal>()
            .no_content("Removed."),
    ]
}

#[derive(Deserialize)]
struct Named {
    limit: Name,
}

async fn all(State(app): AppState, Queue(queue): Queue) -> Reply<List<LimitView>> {
    Ok(list(app.ledger.queue_at(&queue).limits().list().await?))
}

async fn set(
    app: AppState,
    caller: Caller,
    queue: Queue,
    Path(Named { limit }): Path<Named>,
    params: Params,
    Body(request): Body<LimitRequest>,
) -> Reply<List<LimitView>> {
    let ledger = caller.acting(&app, params.parse::<WithReason>()?.reason.as_deref())?;
    ledger.queue_at(&queue.0).limits().update(limit.as_str(), request).await?;
    all(app, queue).await
}

#[derive(Deserialize, ToSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
struct Removal {
    /// Remove only this partition's own numbers.
    partition: Option<String>,
    reason: Option<String>,
}

async fn remove(
    State(app): AppState,
    caller: Caller,
    Queue(queue): Queue,
    Path(Named { limit }): Path<Named>,
    uri: axum::http::Uri,
) -> Result<StatusCode, Problem> {
    // An empty value counts here: it names the shared partition.
    let Removal { partition, reason } = serde_urlencoded::from_str(uri.query().unwrap_or_default())
        .map_err(|error| Problem::invalid("query", error.to_string()))?;
    caller
        .acting(&app, reason.as_deref())?
        .queue_at(&queue)
        .limits()
        .remove(limit.as_str(), partition.as_deref())
        .await?;
    Ok(StatusCode::NO_CONTENT)
}
