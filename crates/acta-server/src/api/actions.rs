//! Operator actions on one job, or on all that match a filter.

use acta::internal::grants::{Right, Scope};
use acta::ops::{BulkOutcome, JobView, Selection};
use acta_core::store::{Action, Operated};
use acta_core::{Error, JobId, Name, Timestamp};
use acta_ops::filter::{Filter, failure_group};
use axum::Json;
use axum::extract::State;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::OPERATOR;
use super::robots::ItemResult;
use super::route::{Route, route};
use crate::app::AppState;
use crate::auth::{Access, Caller};
use crate::extract::{Body, Job, Path};
use crate::problem::{Problem, Reply};

/// How many ids a bulk response lists.
const LISTED: usize = 100;

pub(super) fn routes() -> Vec<Route> {
    const ACTION: &str = "{action:cancel|pause|resume|restart|postpone|reprioritise|signal}";
    vec![
        route(&format!("POST /jobs/{{id}}/{ACTION}"), Access::Queue(Right::Signal), one, "Act on a job")
            .body::<ActionRequest>()
            .returns::<ActionResult>(),
        route(&format!("POST /jobs/bulk/{ACTION}"), OPERATOR, bulk, "Act on every job that matches a filter")
            .body::<ActionRequest>()
            .returns::<BulkResult>(),
    ]
}

#[derive(Deserialize)]
struct Named {
    action: String,
}

#[derive(Deserialize, ToSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
struct ActionRequest {
    /// Recorded in the job's history.
    reason: Option<String>,
    /// For `cancel`: end a running job now instead of asking its robot to stop.
    #[serde(default)]
    force: bool,
    /// For `postpone`: RFC 3339, or a duration from now.
    run_at: Option<String>,
    /// For `reprioritise`.
    priority: Option<u8>,
    /// For `signal`: its name.
    name: Option<Name>,
    /// For `signal`.
    payload: Option<acta_core::Json>,
    /// Required in bulk, with at least one condition.
    filter: Option<Filter>,
    /// In bulk: only the failures of this group on the dashboard's failures page.
    failure_group: Option<String>,
    /// In bulk: only count the matches.
    #[serde(default)]
    dry_run: bool,
}

#[derive(Serialize, ToSchema)]
struct ActionResult {
    #[serde(flatten)]
    operated: Operated,
    /// The request's fields that do not apply to this action and had no effect.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    ignored: Vec<&'static str>,
}

impl ActionRequest {
    fn ignored(&self, action: &str) -> Vec<&'static str> {
        let fields = [
            ("force", self.force, "cancel"),
            ("runAt", self.run_at.is_some(), "postpone"),
            ("priority", self.priority.is_some(), "reprioritise"),
            ("name", self.name.is_some(), "signal"),
            ("payload", self.payload.is_some(), "signal"),
        ];
        fields.into_iter().filter(|(_, is_given, of)| *is_given && *of != action).map(|(name, ..)| name).collect()
    }

    fn action(&self, name: &str, now: Timestamp) -> Result<Action, Problem> {
        let missing = |field| Problem::invalid(field, format!("{name} needs {field}"));
        Ok(match name {
            "cancel" => Action::Cancel { force: self.force },
            "pause" => Action::Pause,
            "resume" => Action::Resume,
            "restart" => Action::Restart,
            "postpone" => Action::Postpone(acta_ops::items::timestamp(
                "runAt",
                self.run_at.as_ref().ok_or_else(|| missing("runAt"))?,
                now,
                1,
            )?),
            "reprioritise" => Action::Reprioritise(self.priority.ok_or_else(|| missing("priority"))?),
            "signal" => Action::Signal {
                name: self.name.clone().ok_or_else(|| missing("name"))?,
                payload: self.payload.clone().unwrap_or_else(acta_core::Json::null),
            },
            _ => return Err(Error::not_found("action", name).into()),
        })
    }
}

async fn one(
    State(app): AppState,
    caller: Caller,
    Job(found): Job,
    Path(named): Path<Named>,
    Body(request): Body<ActionRequest>,
) -> Reply<ActionResult> {
    if named.action != "signal" {
        caller.require(Right::Operate, Scope::Queue(&found.namespace))?;
    }
    if request.dry_run || request.filter.is_some() || request.failure_group.is_some() {
        return Err(Problem::invalid("body", "dryRun, filter and failureGroup belong to /jobs/bulk"));
    }
    let (action, ignored) = (request.action(&named.action, app.now())?, request.ignored(&named.action));
    let operated = caller.acting(&app, request.reason.as_deref())?.jobs().apply(found.id(), &action).await?;
    Ok(Json(ActionResult { operated, ignored }))
}

#[derive(Serialize, ToSchema)]
struct BulkResult {
    /// The matching jobs whose state allows the action.
    matched: usize,
    changed: usize,
    refused: usize,
    /// The first 100 matches.
    ids: Vec<JobId>,
    /// The first 100 refusals.
    refusals: Vec<ItemResult>,
    /// The server's time. Send it as `filter.until` after a dry run, to leave out newer jobs.
    at: Timestamp,
    /// The request's fields that do not apply to this action and had no effect.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    ignored: Vec<&'static str>,
}

async fn bulk(
    State(app): AppState,
    caller: Caller,
    Path(named): Path<Named>,
    Body(request): Body<ActionRequest>,
) -> Reply<BulkResult> {
    let (at, ignored) = (app.now(), request.ignored(&named.action));
    let (action, jobs) = (request.action(&named.action, at)?, caller.acting(&app, request.reason.as_deref())?.jobs());
    let filter = request.filter.filter(|filter| *filter != Filter::default());
    let filter = filter.ok_or_else(|| Problem::invalid("filter", "give a filter with at least one condition"))?;
    let is_in_group = |job: &JobView| request.failure_group.is_none() || request.failure_group == failure_group(job);
    let Selection { targets, mut unreadable, .. } =
        jobs.select(caller.query(&app, &filter, 1)?.without_payloads(), &action, is_in_group).await?;
    unreadable.pop().map_or(Ok(()), Err)?;
    let ids = targets.iter().take(LISTED).map(|target| target.id.clone()).collect();
    let matched = targets.len();
    let BulkOutcome { changed, refused, refusals, .. } =
        if request.dry_run { BulkOutcome::default() } else { jobs.apply_all(targets, &action).await? };
    let refusals = refusals.into_iter().map(|(id, error)| ItemResult::of(&id, Err(error))).collect();
    Ok(Json(BulkResult { matched, changed, refused, ids, refusals, at, ignored }))
}
