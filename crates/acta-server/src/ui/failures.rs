//! Failed and retrying jobs, grouped by cause.

use acta::ops::{FailureExample, FailureGroup, Failures, QueueSummary};
use acta_core::model::FailureKind;
use acta_core::{Namespace, Timestamp};
use acta_ops::filter::Filter;
use askama::Template;
use axum::extract::State;
use serde_json::{Value, json};

use super::format::{CountExt, TextExt, TimeExt, job_title};
use super::jobs::query_string;
use super::page::{Page, Rendered, render};
use super::summary::visible;
use crate::app::AppState;
use crate::auth::Caller;
use crate::extract::Params;

#[derive(Template)]
#[template(path = "failures.html")]
struct FailuresPage {
    page: Page,
    now: Timestamp,
    /// The chosen queue.
    queue: Option<String>,
    queues: Vec<QueueSummary>,
    failures: Failures,
}

impl FailuresPage {
    /// The failed jobs of a kind or, for `None`, the retrying ones.
    fn groups_of(&self, kind: Option<FailureKind>) -> Vec<&FailureGroup> {
        self.failures.groups.iter().filter(|group| kind == (!group.is_retrying).then_some(group.kind)).collect()
    }

    /// The number of jobs in the groups that are too small to be listed.
    fn unlisted(&self) -> u64 {
        self.failures.failed + self.failures.retrying
            - self.failures.groups.iter().map(|group| group.count).sum::<u64>()
    }

    /// The chosen queue, if it has system failures and no breaker.
    fn unprotected(&self) -> Option<&QueueSummary> {
        let queue = self.queues.iter().find(|queue| self.queue.as_ref() == Some(&queue.path))?;
        let has_system_failures = self.failures.groups.iter().any(|group| group.kind == FailureKind::System);
        (queue.settings.breaker.is_none() && has_system_failures).then_some(queue)
    }

    fn in_queue(&self) -> Filter {
        Filter { queue: self.queue.clone(), ..Filter::default() }
    }

    fn query_of(&self, group: &str) -> String {
        query_string(&Filter { group: Some(group.into()), ..self.in_queue() })
    }

    fn failed_query(&self, is_handled: bool) -> String {
        let cancelled = (!is_handled).then_some(false);
        query_string(&Filter { status: Some("failed".into()), handled: Some(is_handled), cancelled, ..self.in_queue() })
    }

    fn bulk_request(&self, group: &FailureGroup) -> Value {
        let filter = Filter { group: Some(group.id.clone()), ..self.in_queue() };
        if group.is_retrying {
            return json!({ "filter": Filter { status: Some("scheduled".into()), ..filter }, "runAt": "0s" });
        }
        json!({ "filter": filter })
    }
}

/// How a confirmation names a group.
fn name_of(group: &FailureGroup) -> String {
    group
        .code
        .as_ref()
        .or(group.variants.first().map(|variant| &variant.message))
        .map_or(String::new(), |text| text.excerpt())
}

fn title_of(example: &FailureExample) -> String {
    job_title(&example.id, example.key.as_ref())
}

/// The number of a group's jobs that have none of the listed messages.
fn other_messages(group: &FailureGroup) -> u64 {
    group.count - group.variants.iter().map(|variant| variant.count).sum::<u64>()
}

pub(super) async fn show(State(app): AppState, page: Page, caller: Caller, mut params: Params) -> Rendered {
    let only = params.take_all("queue").pop().as_deref().map(str::parse::<Namespace>).transpose()?;
    let (queues, _) = visible(&app, &caller, None).await?;
    let failures = crate::api::failures::of(&app, &caller, only.as_ref(), &queues).await?;
    let page = only.iter().fold(page, Page::about);
    render(&FailuresPage { page, now: app.now(), queue: only.map(|queue| queue.path()), queues, failures })
}
