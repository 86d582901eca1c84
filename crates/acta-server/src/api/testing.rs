//! The clock of a test server.

use acta::internal::grants::Right;
use acta::internal::test_clock::catch_up;
use acta_core::Timestamp;
use axum::Json;
use axum::extract::State;
use axum::http::StatusCode;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::route::{Route, route};
use crate::app::AppState;
use crate::auth::Access;
use crate::extract::Body;
use crate::problem::{Problem, Reply};

pub(super) fn routes() -> Vec<Route> {
    let summary = "Move a test server's clock forward, and process what is due";
    vec![
        route("POST /test/clock moveClock", Access::Global(Right::Operate), move_clock, summary)
            .body::<ClockMove>()
            .returns::<ClockReading>(),
    ]
}

#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
struct ClockMove {
    /// A time in the past leaves the clock as it is.
    to: Option<Timestamp>,
}

#[derive(Serialize, ToSchema)]
#[serde(rename_all = "camelCase")]
struct ClockReading {
    now: Timestamp,
    /// The next tick of a stored schedule.
    #[serde(skip_serializing_if = "Option::is_none")]
    next_tick_at: Option<Timestamp>,
}

async fn move_clock(State(app): AppState, Body(ClockMove { to }): Body<ClockMove>) -> Reply<ClockReading> {
    let Some(clock) = &app.config.test_clock else {
        let detail = "this ledger's clock cannot be moved; `orchestrator serve --test-clock` starts a throw-away one";
        return Err(Problem::new(StatusCode::CONFLICT, detail));
    };
    clock.move_to(to.unwrap_or_default());
    let next_tick_at = catch_up(&app.ledger).await?;
    Ok(Json(ClockReading { now: app.now(), next_tick_at }))
}
