//! Failed jobs, grouped by cause.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use acta::ops::{JobView, QueueSummary};
use acta_core::job::{Exception, FailureKind};
use acta_core::{JobId, Namespace, Timestamp};
use acta_ops::filter::{Filter, failure_group};
use askama::Template;
use axum::extract::State;
use serde::Deserialize;
use serde_json::{Value, json};

use super::format::{CountExt, JobExt, TextExt, TimeExt};
use super::page::{Page, Rendered, render};
use super::summary::visible;
use crate::app::AppState;
use crate::auth::Caller;
use crate::extract::Params;

/// A page reads batches of failed jobs until it reaches one of these limits.
const BATCH: usize = 100;
const MAX_BATCHES: usize = 10;
const MAX_GROUPS: usize = 100;
const MAX_PAYLOAD_BYTES: usize = 8 << 20;
const EXAMPLES: usize = 3;

#[derive(Template)]
#[template(path = "failures.html")]
struct FailuresPage {
    page: Page,
    now: Timestamp,
    filter: Filter,
    queues: Vec<QueueSummary>,
    groups: BTreeMap<String, Group>,
    before: Option<u64>,
    next: Option<u64>,
    /// The group whose jobs are all listed.
    expanded: Option<String>,
}

struct Group {
    /// Of the newest job.
    exception: Exception,
    count: u64,
    latest: Option<Timestamp>,
    queues: BTreeSet<Namespace>,
    examples: Vec<(JobId, String)>,
}

impl FailuresPage {
    fn add(&mut self, found: &JobView) {
        let (Some(id), Some(exception)) = (failure_group(found), &found.job.detail.exception) else { return };
        let is_expanded = self.expanded.as_ref() == Some(&id);
        let group = self.groups.entry(id).or_insert_with(|| Group {
            exception: exception.clone(),
            count: 0,
            latest: None,
            queues: BTreeSet::new(),
            examples: Vec::new(),
        });
        group.count += 1;
        group.latest = group.latest.max(found.job.standing.finished_at);
        group.queues.insert(found.namespace.clone());
        if is_expanded || group.examples.len() < EXAMPLES {
            group.examples.push((found.job.identity.id.clone(), found.job.title()));
        }
    }

    /// Largest first.
    fn groups_of(&self, kind: FailureKind) -> Vec<(&String, &Group)> {
        let mut groups: Vec<_> = self.groups.iter().filter(|(_, group)| group.exception.kind == kind).collect();
        groups.sort_by_key(|(_, group)| Reverse(group.count));
        groups
    }

    fn total(&self) -> u64 {
        self.groups.values().map(|group| group.count).sum()
    }

    fn bulk_request(&self, group: &str) -> Value {
        json!({ "filter": self.filter, "failureGroup": group })
    }
}

#[derive(Deserialize)]
struct Query {
    queue: Option<String>,
    group: Option<String>,
    before: Option<u64>,
}

pub(super) async fn show(State(app): AppState, page: Page, caller: Caller, params: Params) -> Rendered {
    let Query { queue, group, before } = params.parse()?;
    let queue = queue.as_deref().map(str::parse::<Namespace>).transpose()?.map(|queue| queue.path());
    let filter = Filter { queue, status: Some("failed".into()), ..Filter::default() };
    let mut query = caller.query(&app, &filter, BATCH)?;
    let (queues, _) = visible(&app, &caller, None).await?;
    let mut failures = FailuresPage {
        page,
        now: app.now(),
        filter,
        queues,
        groups: BTreeMap::new(),
        before,
        next: before,
        expanded: group,
    };
    let mut bytes = 0;
    for _ in 0..MAX_BATCHES {
        query.filter.after_row = failures.next;
        let batch = app.ledger.jobs().list(query.clone()).await?;
        for found in &batch.jobs {
            bytes += found.job.identity.payload.as_str().len();
            failures.add(found);
        }
        failures.next = batch.next;
        if batch.next.is_none() || failures.groups.len() >= MAX_GROUPS || bytes >= MAX_PAYLOAD_BYTES {
            break;
        }
    }
    render(&failures)
}
