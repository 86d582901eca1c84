//! What robots do: claim, heartbeat, report and settle.

use std::time::Duration;

use acta_core::policy::MAX_PER_CALL;
use acta_core::stats::{Presence, WorkerInfo};
use acta_core::store::{Beat, Claim, ClaimOutcome, Found, Heartbeats, JobUpdate, Report, Settlement, Wave};
use acta_core::worker_names;
use acta_core::{Error, Item, JobId, Label, Name, Namespace, Span, Timestamp};
use acta_ops::grants::Right;
use acta_ops::jobs::ItemView;
use acta_ops::settlement::SettlementInput;
use axum::Json;
use axum::extract::State;
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::route::{Route, route};
use crate::app::{App, AppState};
use crate::auth::claimant;
use crate::auth::{Access, Caller};
use crate::extract::{Body, IdempotencyKey, Job, Queue};
use crate::polls;
use crate::problem::{Problem, Reply};

const MAX_WAIT: Duration = Duration::from_mins(1);
const MAX_NAMES: usize = 1_000;

pub(super) fn routes() -> Vec<Route> {
    const ROBOT: Access = Access::Queue(Right::Consume);
    const KEY: &str = "A repeated claim with the same key returns the items that the robot still holds from the first.";
    vec![
        route("POST Q/claim", ROBOT, claim, "Claim items, optionally waiting for one")
            .header("Idempotency-Key", KEY)
            .body::<ClaimRequest>()
            .lists::<Item>()
            .no_content("Nothing to claim. `Acta-Reason` says why, `Acta-Next-At` until when, and `Acta-Limit` which limits are reached."),
        route("POST Q/settle", ROBOT, settle, "Settle items in one write, and optionally claim the next")
            .header("Idempotency-Key", KEY)
            .body::<SettleRequest>()
            .returns::<Settled>(),
        route("POST Q/heartbeat", ROBOT, heartbeat, "Extend leases; reports cancel requests and lost leases")
            .body::<HeartbeatRequest>()
            .returns::<Renewed>(),
        route("POST /jobs/{id}/start", ROBOT, start, "Mark a claimed job as started")
            .body::<Start>()
            .no_content("Recorded."),
        route("POST /jobs/{id}/progress", ROBOT, progress, "Set a job's progress text")
            .body::<TextReport>()
            .no_content("Recorded."),
        route("POST /jobs/{id}/steps", ROBOT, step, "Save a step's result; the first one under a name stays")
            .body::<StepReport>()
            .no_content("Recorded."),
        route("POST /jobs/{id}/logs", ROBOT, log, "Append to a job's log").body::<TextReport>().no_content("Recorded."),
    ]
}

#[derive(Deserialize, ToSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
struct ClaimRequest {
    /// Required, except inside a settle.
    robot: Option<Label>,
    /// 1 to 10,000; 1 by default.
    count: Option<usize>,
    lease: Option<Span>,
    /// Only jobs with these names. Any job by default.
    names: Option<Names>,
    /// How long to wait for a job, up to 60s. Not inside a settle.
    wait: Option<Span>,
}

#[derive(Deserialize, ToSchema)]
struct Names(#[serde(deserialize_with = "crate::extract::at_most::<MAX_NAMES, _, _>")] Vec<Name>);

impl ClaimRequest {
    fn into_claim(self, queue: &Namespace, robot: Label) -> Result<Claim, Problem> {
        let names = self.names.map(|names| names.0);
        let claim =
            Claim { count: self.count.unwrap_or(1), lease: self.lease, names, ..Claim::one(queue.clone(), robot) };
        claim.check()?;
        Ok(claim)
    }
}

fn items(queue: &Namespace, outcome: &ClaimOutcome) -> Vec<ItemView> {
    let ClaimOutcome::Claimed(jobs) = outcome else { return Vec::new() };
    jobs.iter().map(|job| ItemView::new(queue, job)).collect()
}

async fn claim(
    State(app): AppState,
    caller: Caller,
    Queue(queue): Queue,
    IdempotencyKey(key): IdempotencyKey,
    Body(mut request): Body<ClaimRequest>,
) -> Result<Response, Problem> {
    let robot =
        caller.robot(request.robot.take().ok_or_else(|| Problem::invalid("robot", "name the robot that claims"))?)?;
    let wait = request.wait.map(Span::to_std).unwrap_or_default();
    if wait > MAX_WAIT {
        return Err(Problem::invalid("wait", format!("wait may be at most {}s", MAX_WAIT.as_secs())));
    }
    let claim = Claim { why: true, ..request.into_claim(&queue, robot)? };
    let outcome = polls::claim(&app, &caller, claim, key, wait).await?;
    let ClaimOutcome::Nothing(empty) = outcome else { return Ok(super::list(items(&queue, &outcome)).into_response()) };
    // There is no reason when other robots were claiming the remaining jobs at that moment.
    let reason = serde_json::json!(empty.map(|empty| empty.why)).as_str().unwrap_or("leased").to_owned();
    let next_at = empty.and_then(|empty| empty.next_at).map(|at| [("acta-next-at", at.to_string())]);
    let blocking = acta_ops::limits::blocking(app.store(), &queue, empty).await?;
    let limits = blocking.iter().map(|usage| {
        ("acta-limit", acta_ops::limits::describe(usage).replace(|character| !(' '..='~').contains(&character), "?"))
    });
    Ok((StatusCode::NO_CONTENT, [("acta-reason", reason)], next_at, axum::response::AppendHeaders(limits), ())
        .into_response())
}

#[derive(Deserialize, ToSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
struct SettleRequest {
    robot: Label,
    #[serde(deserialize_with = "crate::extract::at_most::<MAX_PER_CALL, _, _>")]
    settlements: Vec<SettlementInput>,
    claim: Option<ClaimRequest>,
}

/// The result for one item. An item with a `fault` was left unchanged.
#[derive(Default, Serialize, ToSchema)]
#[serde(rename_all = "camelCase")]
pub(super) struct ItemResult {
    id: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    state: Option<acta_core::State>,
    /// When a retried, snoozed or waiting item is due.
    #[serde(skip_serializing_if = "Option::is_none")]
    run_at: Option<Timestamp>,
    #[serde(skip_serializing_if = "Option::is_none")]
    lease_expires_at: Option<Timestamp>,
    #[serde(skip_serializing_if = "Option::is_none")]
    cancel_requested: Option<bool>,
    /// `lease-lost`, `refused`, `not-found` or `invalid`.
    #[serde(skip_serializing_if = "Option::is_none")]
    fault: Option<&'static str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    detail: Option<String>,
    /// The settlement's fields that do not apply to its outcome and had no effect.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    ignored: Vec<&'static str>,
}

impl ItemResult {
    pub(super) fn of(id: &JobId, result: Result<Self, Error>) -> Self {
        let failed =
            |problem: Problem| Self { fault: Some(problem.code), detail: Some(problem.detail), ..Self::default() };
        Self { id: id.to_string(), ..result.unwrap_or_else(|error| failed(error.into())) }
    }
}

#[derive(Serialize, ToSchema)]
struct Settled {
    results: Vec<ItemResult>,
    /// The items of the next claim, if one was asked for.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<Vec<Item>>)]
    items: Option<Vec<ItemView>>,
}

async fn settle(
    State(app): AppState,
    caller: Caller,
    Queue(queue): Queue,
    IdempotencyKey(key): IdempotencyKey,
    Body(request): Body<SettleRequest>,
) -> Reply<Settled> {
    let robot = caller.robot(request.robot)?;
    let inputs: Vec<_> = request.settlements.iter().map(|input| (input.id.clone(), input.ignored())).collect();
    let settlement = |input: SettlementInput| {
        let fence = input.fence.ok_or_else(|| Problem::invalid("fence", "send the fence that the claim returned"))?;
        Ok::<_, Problem>(Settlement {
            id: input.id.clone(),
            claimant: claimant(&robot, fence),
            outcome: input.into_outcome()?,
        })
    };
    let settlements = request
        .settlements
        .into_iter()
        .enumerate()
        .map(|(index, input)| settlement(input).map_err(|problem| problem.within("settlements", index)))
        .collect::<Result<_, _>>()?;
    let (results, items) = match request.claim {
        Some(ClaimRequest { wait: Some(_), .. }) => {
            return Err(Problem::invalid("claim.wait", "a settle does not wait; long-poll with a separate claim"));
        }
        Some(mut next) => {
            let robot = next.robot.take().map_or(Ok(robot), |robot| caller.robot(robot))?;
            let (results, outcome) =
                polls::settle_and_claim(&app, settlements, next.into_claim(&queue, robot)?, key).await?;
            (results, Some(items(&queue, &outcome)))
        }
        None => (app.store().settle(Wave { namespace: queue, settlements }).await?, None),
    };
    let results = inputs.into_iter().zip(results).map(|((id, ignored), result)| {
        ItemResult::of(
            &id,
            result.map(|settled| ItemResult {
                ignored,
                state: Some(settled.state),
                run_at: settled.run_at,
                ..ItemResult::default()
            }),
        )
    });
    Ok(Json(Settled { results: results.collect(), items }))
}

#[derive(Deserialize, ToSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
struct HeartbeatRequest {
    robot: Label,
    #[serde(default, deserialize_with = "crate::extract::at_most::<MAX_PER_CALL, _, _>")]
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

async fn presence(app: &App, robot: Label, worker: WorkerInput, running: usize) -> Result<Presence, Problem> {
    let WorkerInput { host, pid, version, concurrency, names, stopped } = worker;
    let mut id = acta_ops::sha256(format!("{robot} {host} {pid}"))[..16].to_owned();
    if let Some(Names(names)) = names {
        worker_names::register(app.store(), &names).await?;
        id += &worker_names::digest(&names);
    }
    let (id, running) = (Label::trusted(id), u32::try_from(running).unwrap_or(u32::MAX));
    Ok(if stopped {
        Presence::Gone(id)
    } else {
        Presence::Here(WorkerInfo { id, robot, host, pid, version, concurrency, running })
    })
}

async fn heartbeat(
    State(app): AppState,
    caller: Caller,
    Queue(namespace): Queue,
    Body(request): Body<HeartbeatRequest>,
) -> Reply<Renewed> {
    let robot = caller.robot(request.robot)?;
    let beats = request.items.iter().map(|item| (item.id.clone(), claimant(&robot, item.fence))).collect();
    let worker = match request.worker {
        Some(worker) => Some(presence(&app, robot, worker, request.items.len()).await?),
        None => None,
    };
    let results = app.store().heartbeat(Heartbeats { namespace, beats, lease: request.lease, worker }).await?;
    let renewed = |beat: Beat| ItemResult {
        lease_expires_at: Some(beat.lease_expires_at),
        cancel_requested: Some(beat.cancel_requested),
        ..ItemResult::default()
    };
    let results = request.items.iter().zip(results).map(|(item, result)| ItemResult::of(&item.id, result.map(renewed)));
    Ok(Json(Renewed { results: results.collect() }))
}

#[derive(Deserialize, ToSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
struct Start {
    robot: Label,
    fence: u64,
}

#[derive(Deserialize, ToSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
struct TextReport {
    robot: Label,
    fence: u64,
    text: String,
}

#[derive(Deserialize, ToSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
struct StepReport {
    robot: Label,
    fence: u64,
    name: Label,
    value: acta_core::Json,
}

async fn report(app: &App, found: Found, robot: Label, fence: u64, news: JobUpdate) -> Result<StatusCode, Problem> {
    app.store()
        .report(Report {
            namespace: found.namespace,
            id: found.job.identity.id,
            claimant: claimant(&robot, fence),
            news,
        })
        .await?;
    Ok(StatusCode::NO_CONTENT)
}

async fn start(
    State(app): AppState,
    caller: Caller,
    Job(found): Job,
    Body(body): Body<Start>,
) -> Result<StatusCode, Problem> {
    report(&app, found, caller.robot(body.robot)?, body.fence, JobUpdate::Started).await
}

async fn progress(
    State(app): AppState,
    caller: Caller,
    Job(found): Job,
    Body(body): Body<TextReport>,
) -> Result<StatusCode, Problem> {
    report(&app, found, caller.robot(body.robot)?, body.fence, JobUpdate::Progress(body.text)).await
}

async fn step(
    State(app): AppState,
    caller: Caller,
    Job(found): Job,
    Body(body): Body<StepReport>,
) -> Result<StatusCode, Problem> {
    report(
        &app,
        found,
        caller.robot(body.robot)?,
        body.fence,
        JobUpdate::Step { name: body.name.to_string(), value: body.value },
    )
    .await
}

/// The latest claim may append, also after it has settled.
async fn log(
    State(app): AppState,
    caller: Caller,
    Job(found): Job,
    Body(body): Body<TextReport>,
) -> Result<StatusCode, Problem> {
    let (id, state, claimant) =
        (found.job.identity.id, found.job.standing, claimant(&caller.robot(body.robot)?, body.fence));
    if (Some(state.fence), &state.claimed_by) != (claimant.fence, &claimant.robot) {
        return Err(acta_core::rules::Refusal::LeaseLost
            .error(&id, state.state, state.fence, state.claimed_by.as_ref(), &claimant)
            .into());
    }
    app.store().append_log(id, body.text).await?;
    Ok(StatusCode::NO_CONTENT)
}
