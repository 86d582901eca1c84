//! Reading jobs.

use std::collections::BTreeMap;

use acta::internal::grants::{Right, Scope};
use acta::ops::{Diagnosis, HistoryEntry, JobView, JournalEntry, ScanProgress};
use acta_core::interface::{LifeParts, Signal, TimedStep};
use acta_core::model::StepTimes;
use acta_core::rules::journal::Replay;
use acta_core::rules::waits::KnownWait;
use acta_core::{Item, JobId, Name, Namespace, Span};
use acta_import::file::Format;
use acta_ops::filter::Filter;
use acta_store::health::Recurring;
use axum::Json;
use axum::extract::State;
use axum::http::header;
use axum::response::{IntoResponse, Response};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::route::{Route, route};
use super::{JSONL, List, XLSX, list};
use crate::app::{App, AppState};
use crate::auth::{Access, Caller};
use crate::extract::{Job, Params, Queue};
use crate::polls;
use crate::problem::{Problem, Reply};

pub(super) fn routes() -> Vec<Route> {
    let listing = |route: Route| route.query::<Filter>().query::<Paging>().returns::<ItemPage>();
    vec![
        listing(route("GET /jobs listJobs", Access::READ, all, "List jobs, newest first")),
        listing(route("GET Q/items listItems", Access::READ, of_queue, "List a queue's items, newest first")),
        route("GET /jobs/export exportJobs", Access::READ, export, "Download a report of the matching jobs")
            .query::<Filter>()
            .query::<ExportParams>()
            .produces(&["text/csv", XLSX, JSONL]),
        route("GET /lookup lookUpKey", Access::AnyToken, look_up, "Get the id of the one job that has a key")
            .query::<Lookup>()
            .returns::<LookedUp>(),
        route("GET /jobs/{id} getJob", Access::Follow, show, "Get a job, optionally waiting for its end or a change")
            .query::<Waiting>()
            .returns::<Item>(),
        route(
            "GET /jobs/{id}/history listHistory",
            Access::ReadOwn,
            history,
            "List a job's failures, waits and operator actions",
        )
        .lists::<HistoryEntry>(),
        route("GET /jobs/{id}/explanation explainJob", Access::ReadOwn, explain, "Explain why a job is not running")
            .returns::<Diagnosis>(),
        route("GET /jobs/{id}/journal listJournal", Access::ReadOwn, journal, "List a job's steps and waits, in order")
            .lists::<JournalEntry>(),
        route("GET /jobs/{id}/steps listSteps", Access::ReadOwn, steps, "Get what a worker needs to replay a job")
            .returns::<Steps>(),
        route(
            "GET /jobs/{id}/signals listUnreadSignals",
            Access::Follow,
            signals,
            "List the signals that a job's handler has not taken",
        )
        .lists::<Signal>(),
        route("GET /jobs/{id}/logs getLog", Access::ReadOwn, logs, "Read a job's log")
            .query::<LogParams>()
            .returns::<Log>(),
    ]
}

#[derive(Deserialize, ToSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub(crate) struct Paging {
    /// 1 to 1,000; 50 by default, and 1,000 in the audit log. A page of jobs also ends at 16 MiB.
    limit: Option<usize>,
    /// The `next` of the previous page.
    pub(crate) cursor: Option<String>,
}

impl Paging {
    pub(crate) fn take(params: &mut Params) -> Result<Self, Problem> {
        params.take(&["limit", "cursor"])
    }

    pub(super) fn limit(&self) -> Result<usize, Problem> {
        self.limit_or(50)
    }

    pub(super) fn limit_or(&self, default: usize) -> Result<usize, Problem> {
        Some(self.limit.unwrap_or(default))
            .filter(|limit| (1..=1_000).contains(limit))
            .ok_or_else(|| Problem::invalid("limit", "limit must be between 1 and 1000"))
    }

    /// A page of jobs and the cursor of the next. A cursor is valid only with its filter. The queue `within` need not exist.
    pub(crate) async fn fetch(
        &self,
        app: &App,
        caller: &Caller,
        filter: &Filter,
        within: Option<&Namespace>,
    ) -> Result<ItemPage, Problem> {
        let mut query = caller.query(app, filter, self.limit()?)?;
        let digest = &acta::internal::sha256(serde_json::json!(filter).to_string())[..8];
        if let Some(cursor) = &self.cursor {
            let row = cursor.strip_prefix(digest).and_then(|row| u64::from_str_radix(row, 16).ok());
            query.filter.after_row =
                Some(row.ok_or_else(|| Problem::invalid("cursor", "use the `next` of a page with the same filters"))?);
        }
        let page = match within {
            Some(queue) => app.ledger.queue_at(queue).find(query).await?,
            None => app.ledger.jobs().list(query).await?,
        };
        for error in page.unreadable {
            static MISSING: Recurring = Recurring::new("a queue is missing from a job list");
            MISSING.warn(&error);
        }
        Ok(ItemPage { items: page.jobs, next: page.next.map(|row| format!("{digest}{row:x}")), scanned: page.scanned })
    }
}

#[derive(Clone, Debug, Serialize, ToSchema)]
#[serde(rename_all = "camelCase")]
pub(crate) struct ItemPage {
    #[schema(value_type = Vec<Item>)]
    pub(crate) items: Vec<JobView>,
    /// Null on the last page. A search may have another page after an empty one.
    #[schema(required)]
    pub(crate) next: Option<String>,
    /// How far the search got, if it had to check jobs one by one.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) scanned: Option<ScanProgress>,
}

#[derive(Deserialize, ToSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
struct Lookup {
    /// If several jobs that the caller may read, follow or signal have it, the answer is 409 and lists them.
    key: String,
    /// Only in this queue, such as `plain/orders`.
    #[schema(value_type = Option<String>)]
    queue: Option<Namespace>,
    /// Only jobs of this name.
    name: Option<Name>,
}

#[derive(Serialize, ToSchema)]
struct LookedUp {
    id: JobId,
}

async fn look_up(State(app): AppState, caller: Caller, params: Params) -> Reply<LookedUp> {
    let Lookup { key, queue, name } = params.parse()?;
    Ok(Json(LookedUp { id: caller.ops(&app, None)?.id_of_key(&key, queue.as_ref(), name.as_ref()).await? }))
}

async fn page(app: &App, caller: &Caller, within: Option<&Namespace>, mut params: Params) -> Reply<ItemPage> {
    let (paging, filter): (_, Filter) = (Paging::take(&mut params)?, params.parse()?);
    let filter = Filter { queue: within.map(ToString::to_string).or(filter.queue), ..filter };
    Ok(Json(paging.fetch(app, caller, &filter, within).await?))
}

async fn all(State(app): AppState, caller: Caller, params: Params) -> Reply<ItemPage> {
    page(&app, &caller, None, params).await
}

async fn of_queue(State(app): AppState, caller: Caller, Queue(queue): Queue, params: Params) -> Reply<ItemPage> {
    page(&app, &caller, Some(&queue), params).await
}

#[derive(Deserialize, ToSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
struct ExportParams {
    /// `csv` by default.
    format: Option<Format>,
}

async fn export(State(app): AppState, caller: Caller, mut params: Params) -> Result<Response, Problem> {
    let format = params.take::<ExportParams>(&["format"])?.format.unwrap_or(Format::Csv);
    let query = caller.query(&app, &params.parse()?, 1)?;
    let name = query.filter.namespace.as_ref().map_or("jobs", |queue| queue.name().as_str());
    let disposition = format!("attachment; filename=\"{name}.{}\"", format.name());
    let _permit = app.file_tasks.acquire().await;
    let file = tokio::fs::File::from_std(acta_import::export(&app.ledger, query, format).await?);
    let media_type = match format {
        Format::Csv => "text/csv; charset=utf-8",
        Format::Xlsx => XLSX,
        Format::Jsonl => JSONL,
    };
    let body = axum::body::Body::from_stream(tokio_util::io::ReaderStream::with_capacity(file, 64 << 10));
    Ok(([(header::CONTENT_TYPE, media_type), (header::CONTENT_DISPOSITION, &disposition)], body).into_response())
}

#[derive(Deserialize, ToSchema)]
struct Waiting {
    /// How long to wait for the job to finish, up to 60s.
    wait: Option<Span>,
    /// The `Acta-Version` header of an earlier answer. The wait then also ends when the state, attempts or progress change.
    seen: Option<String>,
}

async fn show(
    State(app): AppState,
    caller: Caller,
    Job(found): Job<true>,
    params: Params,
) -> Result<Response, Problem> {
    let Waiting { wait, seen } = params.parse()?;
    let job = polls::follow(&app, &caller, found, seen.as_deref(), polls::checked_wait(wait)?).await?;
    Ok(([("acta-version", job.version())], Json(job)).into_response())
}

async fn history(State(app): AppState, Job(found): Job) -> Reply<List<HistoryEntry>> {
    Ok(list(app.ledger.jobs().history_entries(found.id()).await?))
}

async fn journal(State(app): AppState, Job(found): Job) -> Reply<List<JournalEntry>> {
    Ok(list(app.ledger.jobs().journal(found.id()).await?))
}

async fn signals(State(app): AppState, Job(found): Job) -> Reply<List<Signal>> {
    Ok(list(app.ledger.jobs().unread_signals(found.id()).await?))
}

async fn explain(State(app): AppState, caller: Caller, Job(found): Job) -> Reply<Diagnosis> {
    Ok(Json(caller.ops(&app, None)?.explain(found.id().clone()).await?))
}

#[derive(Clone, Debug, Serialize, ToSchema)]
#[serde(rename_all = "camelCase")]
struct Step {
    name: String,
    value: acta_core::Json,
    #[serde(flatten)]
    times: StepTimes,
}

#[derive(Clone, Debug, Serialize, ToSchema)]
#[serde(rename_all = "camelCase")]
struct Steps {
    items: Vec<Step>,
    /// Always true: a job can wait for `acta.signals`, which stands for any signal.
    waits_for_any: bool,
    /// What `POST /jobs/{id}/waits` would answer without saving anything, by `KIND:COUNT:SIGNAL:LABEL`.
    known: BTreeMap<String, KnownWait>,
    replay: Replay,
}

async fn steps(State(app): AppState, caller: Caller, Job(found): Job) -> Reply<Steps> {
    let jobs = app.ledger.jobs();
    let steps = jobs.life(found.id(), LifeParts::Steps).await?.steps;
    let journal: Vec<_> = steps.iter().map(|step| (step.name.clone(), step.value.clone())).collect();
    let (replay, saved) = (Replay::of(&journal), journal.into_iter().collect());
    if caller.may(Right::Consume, Scope::Queue(&found.namespace)) {
        jobs.warn_of_replays(&found.namespace, &found.job, &saved).await;
    }
    let known = jobs.known_waits(&found, &saved).await?;
    let items = steps.into_iter().map(|TimedStep { name, value, times }| Step { name, value, times }).collect();
    Ok(Json(Steps { items, waits_for_any: true, known, replay }))
}

#[derive(Deserialize, ToSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
struct LogParams {
    /// The `next` of an earlier response, to get only what is new.
    offset: Option<u32>,
}

#[derive(Clone, Debug, Serialize, ToSchema)]
#[serde(rename_all = "camelCase")]
struct Log {
    text: String,
    next: u64,
}

async fn logs(State(app): AppState, Job(found): Job, params: Params) -> Reply<Log> {
    let offset = params.parse::<LogParams>()?.offset.unwrap_or(0).into();
    let text = app.ledger.jobs().log(found.id(), offset).await?;
    Ok(Json(Log { next: offset + text.len() as u64, text }))
}
