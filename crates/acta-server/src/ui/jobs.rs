//! The job list and the search box.

use acta::ops::{JobView, QueueSummary};
use acta_core::store::{Action, JobFilter};
use acta_core::{Error, Namespace, State as LifecycleState, Timestamp};
use acta_ops::filter::Filter;
use askama::Template;
use axum::extract::State;
use axum::response::Redirect;
use serde_json::{Value, json};

use super::format::{CountExt, JobExt, TextExt, TimeExt, encode};
use super::page::{Page, Rendered, render};
use super::summary::visible;
use crate::api::jobs::Paging;
use crate::app::{App, AppState};
use crate::auth::Caller;
use crate::extract::Params;
use crate::problem::Problem;

const TABS: [&str; 9] =
    ["ready", "claimed", "running", "blocked", "scheduled", "waiting", "failed", "cancelled", "succeeded"];

#[derive(Template)]
#[template(path = "jobs.html")]
struct JobsPage {
    page: Page,
    now: Timestamp,
    filter: Filter,
    paging: Paging,
    queues: Vec<QueueSummary>,
    /// The error is a mistake in the filter, shown beside the form.
    listing: Result<Listing, String>,
}

struct Listing {
    jobs: Vec<JobView>,
    next: Option<String>,
    bulk_request: Value,
}

struct Tab<'a> {
    label: &'a str,
    query: String,
    count: Option<u64>,
    is_current: bool,
}

fn query_string(filter: &Filter) -> String {
    serde_urlencoded::to_string(filter).unwrap_or_default()
}

impl JobsPage {
    fn is_filtered(&self) -> bool {
        self.filter != Filter::default()
    }

    fn tabs(&self) -> Vec<Tab<'_>> {
        let current = self.filter.status.as_deref();
        let statuses = TABS.into_iter().chain(current.filter(|status| !TABS.contains(status)));
        std::iter::once(None)
            .chain(statuses.map(Some))
            .map(|status| Tab {
                label: status.unwrap_or("all"),
                query: query_string(&Filter { status: status.map(Into::into), ..self.filter.clone() }),
                count: self.count(status),
                is_current: status == current,
            })
            .collect()
    }

    /// The ledger has counters by queue and status only. Other conditions would need a scan.
    fn count(&self, status: Option<&str>) -> Option<u64> {
        let count = |queue: &QueueSummary| match status {
            Some(status) => queue.statuses.get(status).or(queue.states.get(status)).copied().unwrap_or(0),
            None => queue.count(|_| true),
        };
        let is_chosen = |queue: &&QueueSummary| self.filter.queue.iter().all(|path| *path == queue.namespace.path());
        (Filter { queue: None, status: None, ..self.filter.clone() } == Filter::default())
            .then(|| self.queues.iter().filter(is_chosen).map(count).sum())
    }

    /// The bulk actions that the chosen status allows, each with its consequence.
    fn bulk_actions(&self) -> Vec<(&'static str, &'static str)> {
        let states = self.filter.status.as_deref().map_or(LifecycleState::ALL.to_vec(), JobFilter::states_of);
        [
            (Action::Restart, "Restart", "They run again, from the end of their queue or lane."),
            (Action::Pause, "Pause", "They are not claimed until you resume them."),
            (Action::Resume, "Resume", "Those that are paused can be claimed again."),
            (Action::Cancel { force: false }, "Cancel", "Running jobs are asked to stop, and the others end now."),
        ]
        .into_iter()
        .filter(|(action, ..)| states.iter().any(|state| action.applies_to(*state)))
        .map(|(_, verb, consequence)| (verb, consequence))
        .collect()
    }
}

pub(super) async fn list(State(app): AppState, page: Page, caller: Caller, mut params: Params) -> Rendered {
    let (paging, mut filter): (_, Filter) = (Paging::take(&mut params)?, params.parse()?);
    filter.queue = filter.queue.map(|text| text.parse::<Namespace>().map_or(text, |queue| queue.path()));
    let listing = match listing(&app, &caller, &paging, &filter).await {
        Err(problem) if problem.code == "invalid" => Err(problem.detail),
        other => Ok(other?),
    };
    let (queues, _) = visible(&app, &caller, None).await?;
    render(&JobsPage { page, now: app.now(), filter, paging, queues, listing })
}

async fn listing(app: &App, caller: &Caller, paging: &Paging, filter: &Filter) -> Result<Listing, Problem> {
    let (jobs, next) = paging.fetch(app, caller, filter).await?;
    // Relative times are resolved, so that they do not move between the count and the action.
    let query = filter.query(app.now(), 1)?;
    let [since, until] = [query.filter.since, query.until].map(|time| time.map(|time| time.to_string()));
    Ok(Listing { jobs, next, bulk_request: json!({ "filter": Filter { since, until, ..filter.clone() } }) })
}

/// Goes to the job with this id or key, or to the list of those that share the key.
pub(super) async fn search(State(app): AppState, caller: Caller, mut params: Params) -> Result<Redirect, Problem> {
    let text = params.take_all("q").concat().trim().to_owned();
    let filter = Filter { key: Some(text.clone()), ..Filter::default() };
    let matches = match (app.ledger.jobs().find(&text).await, caller.query(&app, &filter, 2)) {
        (Ok(found), _) if caller.sees(&found.namespace) => vec![found],
        (Err(error), _) if !error.is_not_found() && !matches!(error, Error::Invalid { .. }) => return Err(error.into()),
        (_, Ok(by_key)) => app.ledger.jobs().list(by_key).await?.jobs,
        (_, Err(_)) => Vec::new(),
    };
    Ok(Redirect::to(&match matches.as_slice() {
        [found] => format!("jobs/{}", encode(found.job.identity.id.as_str())),
        _ => format!("jobs?{}", query_string(&filter)),
    }))
}
