//! Spawning children, reading related jobs, retrying a workflow, and forking a job.

use acta::internal::grants::{Right, Scope};
use acta::ops::{
    ChildCounts, Fork, Forked, Graph, JobResult, JobView, LinkQuery, LinkStatus, Relation, Spawn, Spawned,
};
use acta_core::interface::JobBatch;
use acta_core::model::MAX_SPAWNED;
use acta_core::{Label, Namespace};
use acta_ops::items::NewItem;
use axum::Json;
use axum::extract::State;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::jobs::Paging;
use super::robots::ItemResult;
use super::route::{Route, route};
use super::{OPERATOR, WithReason};
use crate::app::{App, AppState};
use crate::auth::{Access, Caller, claimant};
use crate::extract::{Body, IdempotencyKey, Job, Params, Trace};
use crate::problem::{Problem, Reply};

pub(super) fn routes() -> Vec<Route> {
    let listing = |route: Route| route.query::<Selection>().query::<Paging>().returns::<ResultPage>();
    vec![
        route(
            "POST /jobs/{id}/children spawnChildren",
            Access::Queue(Right::Consume),
            spawn,
            "Add children of a claimed job, once for each step",
        )
        .header("traceparent", Trace::DESCRIPTION)
        .body::<SpawnRequest>()
        .returns::<Spawned>(),
        listing(route(
            "GET /jobs/{id}/children listChildren",
            Access::ReadOwn,
            children,
            "List the children that a job awaits, in order",
        )),
        route(
            "GET /jobs/{id}/children/counts countChildren",
            Access::ReadOwn,
            counts,
            "Count a job's children by status",
        )
        .query::<First>()
        .returns::<ChildCounts>(),
        listing(route(
            "GET /jobs/{id}/dependencies listDependencies",
            Access::ReadOwn,
            dependencies,
            "List the jobs that a job runs after",
        )),
        route("GET /jobs/{id}/graph getGraph", Access::READ, graph, "Get the workflow around a job").returns::<Graph>(),
        route(
            "POST /jobs/{id}/retry retryWorkflow",
            OPERATOR,
            retry,
            "Restart the failed jobs of a workflow, and those that they cancelled",
        )
        .body::<WithReason>()
        .returns::<Retried>(),
        route("POST /jobs/{id}/fork forkJob", OPERATOR, fork, "Add a job that runs this one again from a step")
            .header("Idempotency-Key", "A repeat with the same key adds nothing, and gives the first fork.")
            .body::<ForkRequest>()
            .returns::<Forked>(),
    ]
}

#[derive(Deserialize, ToSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
struct SpawnRequest {
    robot: Label,
    fence: u64,
    /// A name that is unique among the job's spawns. Repeating it adds nothing, and gives the first result.
    #[schema(max_length = 512)]
    step: String,
    /// The children's queue, such as `transactions/invoices`, on which the token needs the right to add. The parent's by default.
    #[schema(value_type = Option<Namespace>)]
    queue: Option<String>,
    /// The children are not awaited, not cancelled with the parent, and keep their own lanes.
    #[serde(default)]
    detached: bool,
    #[serde(deserialize_with = "NewItem::list::<MAX_SPAWNED, _>")]
    #[schema(max_items = 5_000)]
    items: Vec<NewItem>,
}

async fn spawn(
    State(app): AppState,
    caller: Caller,
    Job(found): Job,
    trace: Trace,
    Body(body): Body<SpawnRequest>,
) -> Reply<Spawned> {
    let queue = body.queue.map_or_else(|| Ok(found.namespace.clone()), |queue| queue.parse())?;
    caller.require(Right::Add, Scope::Queue(&queue))?;
    let defaults = trace.into_defaults();
    let job = |(index, item): (_, NewItem)| item.or(&defaults).into_job(app.now()).map_err(|error| error.at(index));
    let jobs: Vec<_> = body.items.into_iter().enumerate().map(job).collect::<Result<_, _>>()?;
    let claimant = claimant(&body.robot, body.fence);
    let mut spawn =
        Spawn::new(found.namespace.clone(), found.id().clone(), claimant, &body.step, JobBatch::new(queue, jobs));
    spawn.detached = body.detached;
    Ok(Json(caller.ops(&app, None)?.spawn(spawn).await?))
}

#[derive(Deserialize, ToSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
struct First {
    /// Only this many of the first children, such as the `children` of a spawn's result.
    first: Option<u64>,
}

#[derive(Deserialize, ToSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
struct Selection {
    /// Only jobs with this status.
    status: Option<LinkStatus>,
    /// Only among this many of the first ones.
    first: Option<u64>,
    /// The `outcomes.name` of a wait for children, to list them as the job's handler has seen them there.
    #[schema(max_length = 256)]
    outcomes: Option<String>,
}

#[derive(Serialize, ToSchema)]
struct ResultPage {
    /// A job in a queue that the token may not read has only its id and status, unless the token holds the claim.
    items: Vec<JobResult>,
    /// Null on the last page.
    #[schema(required)]
    next: Option<String>,
}

async fn page(app: &App, caller: &Caller, of: &JobView, relation: Relation, mut params: Params) -> Reply<ResultPage> {
    let (paging, Selection { status, first, outcomes }) = (Paging::take(&mut params)?, params.parse()?);
    let after = paging.cursor.as_deref().map_or(Ok(0), str::parse);
    let after = after.map_err(|_| Problem::invalid("cursor", "use the `next` of the previous page"))?;
    let query =
        LinkQuery::new(of.id().clone(), relation).status(status).first(first).after(after).limit(paging.limit()?);
    let (results, next) = app.ledger.jobs().related_page_as_seen(query, outcomes.as_deref()).await?;
    let shown = |job: JobResult| {
        if job.queue.iter().all(|queue| caller.rights().sees_related(of, queue)) { job } else { job.concealed() }
    };
    Ok(Json(ResultPage { items: results.into_iter().map(shown).collect(), next: next.map(|next| next.to_string()) }))
}

async fn children(State(app): AppState, caller: Caller, Job(found): Job, params: Params) -> Reply<ResultPage> {
    page(&app, &caller, &found, Relation::Children, params).await
}

async fn dependencies(State(app): AppState, caller: Caller, Job(found): Job, params: Params) -> Reply<ResultPage> {
    page(&app, &caller, &found, Relation::Dependencies, params).await
}

async fn counts(State(app): AppState, Job(found): Job, params: Params) -> Reply<ChildCounts> {
    Ok(Json(app.ledger.jobs().child_counts(found.id(), params.parse::<First>()?.first).await?))
}

async fn graph(State(app): AppState, caller: Caller, Job(found): Job) -> Reply<Graph> {
    Ok(Json(app.ledger.jobs().graph(found.id(), |queue| caller.sees(queue)).await?))
}

#[derive(Serialize, ToSchema)]
struct Retried {
    /// How many jobs were restarted.
    changed: usize,
    /// How many could not be.
    refused: usize,
    /// The first 100 of those.
    refusals: Vec<ItemResult>,
}

async fn retry(State(app): AppState, caller: Caller, Job(found): Job, Body(body): Body<WithReason>) -> Reply<Retried> {
    // Use a separate task, so that the retry continues if the client disconnects.
    let retrying =
        async move { Ok::<_, Problem>(caller.ops(&app, body.reason.as_deref())?.retry(found.id().clone()).await?) };
    let done = tokio::spawn(retrying).await.map_err(Problem::internal)??;
    let refusals = done.refusals.into_iter().map(|(id, error)| ItemResult::of(&id, Err(error))).collect();
    Ok(Json(Retried { changed: done.changed, refused: done.refused, refusals }))
}

#[derive(Deserialize, ToSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
struct ForkRequest {
    /// The name of an entry of the job's journal. The fork inherits what was saved before it.
    from_step: Label,
    /// The original's by default.
    #[serde(default, deserialize_with = "crate::extract::present")]
    payload: Option<acta_core::Json>,
    /// Only say what would run again.
    #[serde(default)]
    dry_run: bool,
    /// Recorded in the audit log.
    #[schema(max_length = 4_096)]
    reason: Option<String>,
}

async fn fork(
    State(app): AppState,
    caller: Caller,
    Job(found): Job,
    IdempotencyKey(key): IdempotencyKey,
    Body(body): Body<ForkRequest>,
) -> Reply<Forked> {
    let fork = Fork::from_step(body.from_step.as_str()).payload(body.payload);
    let fork = key.iter().map(Label::as_str).fold(if body.dry_run { fork.dry_run() } else { fork }, Fork::idempotent);
    Ok(Json(caller.ops(&app, body.reason.as_deref())?.fork(found.id().clone(), fork).await?))
}
