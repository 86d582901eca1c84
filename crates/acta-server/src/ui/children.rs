//! The list of a job's children on its page.

use acta::ops::{ChildCounts, JobResult, LinkQuery, LinkStatus, Relation};
use acta_core::JobId;
use serde::Deserialize;

use super::page::Page;
use crate::app::App;
use crate::problem::Problem;

const PAGE: usize = 10;
const ALL: &str = "total";

/// The page's query string.
#[derive(Deserialize)]
pub(super) struct Choice {
    /// A status, or `total`.
    children: Option<String>,
    #[serde(default)]
    after: u64,
}

pub(super) struct ChildList {
    counts: ChildCounts,
    pub(super) shown: &'static str,
    pub(super) page: Vec<JobResult>,
    pub(super) next: Option<u64>,
}

impl ChildList {
    pub(super) async fn read(
        app: &App,
        page: &Page,
        id: &JobId,
        counts: ChildCounts,
        choice: Choice,
    ) -> Result<Self, Problem> {
        let status = counts
            .by_status()
            .into_iter()
            .map(|(status, _)| status)
            .find(|status| choice.children.as_deref() == Some(status.word()));
        let query = LinkQuery::new(id.clone(), Relation::Children).status(status).after(choice.after).limit(PAGE);
        let (jobs, query) = (app.ledger.jobs(), query.without_payloads());
        let (results, mut next) = jobs.related_page(query.clone()).await?;
        if let Some(after) = next
            && jobs.related_page(query.after(after).limit(1)).await?.0.is_empty()
        {
            next = None;
        }
        let shown = |job: JobResult| if job.queue.iter().all(|queue| page.sees(queue)) { job } else { job.concealed() };
        Ok(Self {
            counts,
            shown: status.map_or(ALL, LinkStatus::word),
            page: results.into_iter().map(shown).collect(),
            next,
        })
    }

    /// The statuses that occur, with their counts.
    pub(super) fn choices(&self) -> Vec<(&'static str, u64)> {
        let statuses =
            self.counts.by_status().into_iter().filter(|(status, count)| *count > 0 || status.word() == self.shown);
        [(ALL, self.counts.total())].into_iter().chain(statuses.map(|(status, count)| (status.word(), count))).collect()
    }
}
