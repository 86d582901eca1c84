//! What tells the ledger whether a robot lives: its heartbeats, its stop, and reports of its death.

use std::collections::HashSet;

use acta::ops::Renewal;
use acta_core::model::{HolderId, MAX_PER_CALL, Presence, WorkerInfo};
use acta_core::{JobId, Label, Name, Span};
use axum::Json;
use axum::extract::State;
use axum::http::{HeaderMap, StatusCode};
use serde::{Deserialize, Serialize};
use utoipa::openapi::{ObjectBuilder, RefOr, Schema, Type};
use utoipa::{PartialSchema, ToSchema};

use super::robots::{AHEAD, ItemResult, Names, ROBOT, claims_ahead};
use super::route::{Route, route};
use crate::app::AppState;
use crate::auth::{Caller, claimant};
use crate::extract::{Body, Queue};
use crate::problem::{Problem, Reply};

pub(super) const WORKER: &str = "13 random hexadecimal digits that identify this run of the robot. Its leases then outlast an outage, its death can be reported, and a lost lease uses no attempt.";

pub(super) fn routes() -> Vec<Route> {
    vec![
        route(
            "POST Q/heartbeat renewLeases",
            ROBOT,
            heartbeat,
            "Extend leases; reports cancel requests and lost leases",
        )
        .header("Acta-Stuck-Handlers", "How many of the worker's handlers have not stopped after losing their jobs.")
        .header("Acta-Worker", WORKER)
        .header("Acta-Claims-Ahead", AHEAD)
        .body::<HeartbeatRequest>()
        .returns::<Renewed>(),
        route("POST /workers/stopping endPolls", ROBOT, stopping, "End a stopping worker's long polls on this server")
            .header("Acta-Worker", "That of the polls. Without it, nothing happens.")
            .no_content("Its polls return at once, each with its usual answer."),
        route(
            "POST /workers/deaths reportDeaths",
            ROBOT,
            deaths,
            "Take back the items of workers that are known to be dead",
        )
        .body::<DeathsRequest>()
        .returns::<TakenBack>(),
    ]
}

pub(super) fn worker_id(headers: &HeaderMap) -> Result<Option<HolderId>, Problem> {
    let id = crate::headers::header(headers, "acta-worker").map(str::parse).transpose();
    id.map_err(|_| Problem::invalid("Acta-Worker", "send 13 random hexadecimal digits"))
}

async fn stopping(State(app): AppState, caller: Caller, headers: HeaderMap) -> Result<StatusCode, Problem> {
    if let Some(worker) = worker_id(&headers)? {
        app.polls.end(caller.name(), worker);
    }
    Ok(StatusCode::NO_CONTENT)
}

#[derive(Deserialize, ToSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
struct DeathsRequest {
    /// The `Acta-Worker` of each. Its process must have ended; a silence or a closed connection does not prove that.
    #[serde(deserialize_with = "acta_core::model::bounded::list::<1_000, _, _>")]
    #[schema(value_type = Vec<WorkerId>, max_items = 1_000)]
    workers: Vec<HolderId>,
}

/// Describes a [`HolderId`].
struct WorkerId;

impl PartialSchema for WorkerId {
    fn schema() -> RefOr<Schema> {
        ObjectBuilder::new().schema_type(Type::String).min_length(Some(13)).max_length(Some(13)).into()
    }
}

impl ToSchema for WorkerId {}

#[derive(Serialize, ToSchema)]
struct TakenBack {
    /// How many claims have ended.
    count: usize,
}

async fn deaths(State(app): AppState, caller: Caller, Body(request): Body<DeathsRequest>) -> Reply<TakenBack> {
    Ok(Json(TakenBack { count: caller.ops(&app, None)?.report_deaths(request.workers).await? }))
}

#[derive(Deserialize, ToSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
struct HeartbeatRequest {
    robot: Label,
    #[serde(default, deserialize_with = "acta_core::model::bounded::list::<MAX_PER_CALL, _, _>")]
    #[schema(max_items = 10_000)]
    items: Vec<Lease>,
    /// From now. A heartbeat never shortens a lease.
    lease: Option<Span>,
    /// Lists the robot under `/workers`. Send it at least every 30 seconds.
    worker: Option<WorkerInput>,
}

#[derive(Deserialize, ToSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
struct Lease {
    id: JobId,
    fence: u64,
}

#[derive(Deserialize, ToSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
#[schema(as = WorkerInfo)]
struct WorkerInput {
    host: Label,
    pid: u32,
    version: Label,
    concurrency: u32,
    /// The job names that it claims.
    names: Option<Names>,
    /// Removes it from the list.
    #[serde(default)]
    stopped: bool,
}

#[derive(Serialize, ToSchema)]
struct Renewed {
    results: Vec<ItemResult>,
}

impl WorkerInput {
    fn into_presence(self, id: Option<Label>, robot: Label, running: usize) -> (Option<Presence>, Option<Vec<Name>>) {
        let Self { host, pid, version, concurrency, names, stopped } = self;
        let names = names.map(|names| names.0);
        // If the robot sends no id, derive one from the fields that distinguish workers.
        let id = id.unwrap_or_else(|| {
            Label::trusted(&acta::internal::sha256(serde_json::json!([robot, host, pid, names]).to_string())[..16])
        });
        let running = u32::try_from(running).unwrap_or(u32::MAX);
        let presence = if stopped {
            Presence::Gone(id)
        } else {
            Presence::Here(WorkerInfo { id, robot, host, pid, version, concurrency, running })
        };
        (Some(presence), names)
    }
}

async fn heartbeat(
    State(app): AppState,
    caller: Caller,
    Queue(namespace): Queue,
    headers: HeaderMap,
    Body(request): Body<HeartbeatRequest>,
) -> Reply<Renewed> {
    let robot = caller.robot(request.robot)?;
    let beats = request.items.iter().map(|item| (item.id.clone(), claimant(&robot, item.fence))).collect();
    let mut renewal = Renewal::new(beats, request.lease);
    let ops = caller.ops(&app, None)?;
    let id = worker_id(&headers)?;
    match (&app.config.private, id, &request.worker) {
        (Some(private), Some(id), Some(worker)) if worker.stopped => private.forget(id),
        (Some(private), Some(id), Some(_)) => private.hear_from(id),
        // An isolated handler's process sends no `worker`.
        _ => {}
    }
    let id = id.map(|id| ops.hear_from(&id.label()));
    (renewal.worker, renewal.names) =
        request.worker.map_or_default(|worker| worker.into_presence(id, robot, request.items.len()));
    // This is a header because older servers refuse unknown fields, and a refused heartbeat would lose the leases. For
    // the same reason, ignore a bad value.
    renewal.stuck = headers.get("acta-stuck-handlers").and_then(|count| count.to_str().ok()?.parse().ok());
    let claims = app.ledger.queue_at(&namespace).claims();
    let (results, mut held_back) = (claims.heartbeat(renewal).await?, HashSet::new());
    if claims_ahead(&headers) && !request.items.is_empty() {
        held_back.extend(claims.held_back(request.items.iter().map(|item| item.id.clone()).collect()).await?);
    }
    let results = request.items.iter().zip(results).map(|(item, result)| {
        ItemResult::of(&item.id, result.map(|beat| ItemResult::renewed(beat, held_back.contains(&item.id))))
    });
    Ok(Json(Renewed { results: results.collect() }))
}
