//! The first page: counts, alerts, charts and queues.

use acta::ops::QueueSummary;
use askama::Template;
use axum::extract::State;
use serde::Deserialize;

use super::attention::{Alert, alerts};
use super::chart::{Range, charts};
use super::format::{CountExt, MillisExt, QueueExt};
use super::page::{Page, Rendered, render};
use super::summary::{SummaryExt, counts, visible};
use crate::app::AppState;
use crate::auth::Caller;
use crate::extract::Params;

#[derive(Template)]
#[template(path = "overview.html")]
struct OverviewPage {
    page: Page,
    range: Range,
    queues: Vec<QueueSummary>,
    unreadable: Vec<String>,
    alerts: Vec<Alert>,
}

#[derive(Deserialize)]
struct Query {
    #[serde(default)]
    range: Range,
}

pub(super) async fn show(State(app): AppState, page: Page, caller: Caller, params: Params) -> Rendered {
    let Query { range } = params.parse()?;
    let (queues, unreadable) = visible(&app, &caller, Some(range.minutes())).await?;
    let alerts = alerts(&app, &caller, &queues).await?;
    render(&OverviewPage { page, range, queues, unreadable, alerts })
}
