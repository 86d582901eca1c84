//! The server's side of reads. A list leaves out what the caller may not see.

use std::sync::Arc;

use acta_core::interface::{FailurePage, Found, JobQuery, LinkPage, LinkQuery, Overview, Page, QueueFilter, Relation};
use acta_core::model::{Detail, Trend};
use acta_core::{Error, Identity, Job, JobId, JobState, Json, Label, Namespace, Result, StoreExt as _};

use crate::access::grants::{Right, Scope};
use crate::ops::{BATCH, CallerOps};

/// Reduces a job to its id, its state and when it became claimable. The state is no secret, because a refused settle or
/// signal shows it too.
fn concealed(Found { namespace, job }: Found) -> Found {
    let identity = Identity {
        id: job.identity.id,
        name: None,
        lane: None,
        key: None,
        dedup_key: None,
        payload: Json::null(),
        created_at: job.identity.created_at,
        backoff: None,
        lease: None,
        traceparent: None,
        attributes: Arc::default(),
    };
    let wait_until = job.standing.ready_since();
    let JobState { state, run_at, paused, lane_paused, .. } = job.standing;
    let job_state = JobState { run_at, paused, lane_paused, wait_until, ..JobState::blank(state) };
    Found { namespace, job: Job { row: job.row, identity, standing: job_state, detail: Detail::default() } }
}

/// Reduces a job to the fields of a [`JobResult`](crate::ops::JobResult).
fn as_result(found: Found) -> Found {
    let (Identity { key, payload, .. }, Detail { output, exception, .. }) =
        (found.job.identity.clone(), found.job.detail.clone());
    let mut result = concealed(found);
    (result.job.identity.key, result.job.identity.payload) = (key, payload);
    result.job.detail = Detail { output, exception, ..Detail::default() };
    result
}

impl CallerOps<'_> {
    /// Drops the errors unless the caller may read all queues, because an error may name a hidden queue.
    fn hide_errors(&self, unreadable: &mut Vec<Error>) {
        unreadable.retain(|_| self.reads_all());
    }

    pub(super) async fn job(&self, id: JobId) -> Result<Found> {
        let found = self.ledger.store().job(id).await?;
        self.rights.require_read_job(&found).map(|()| found)
    }

    pub(super) async fn outline(&self, id: JobId) -> Result<Found> {
        let found = self.ledger.store().outline(id).await?;
        let may_act =
            [Right::Consume, Right::Signal].map(|right| self.rights.may(right, Scope::Queue(&found.namespace)));
        match self.rights.require_read_job(&found) {
            Err(_) if may_act.contains(&true) => Ok(concealed(found)),
            allowed => allowed.map(|()| found),
        }
    }

    pub(super) async fn links(&self, query: LinkQuery) -> Result<LinkPage> {
        let of = self.readable(&query.id).await?;
        if query.relation == Relation::Dependents {
            self.rights.require(Right::Read, Scope::Queue(&of.namespace))?;
        }
        let (relation, mut page) = (query.relation, self.ledger.store().links(query).await?);
        for link in &mut page.links {
            link.found = match link.found.take() {
                Some(found) if self.rights.sees(&found.namespace) => Some(found),
                Some(found) if relation != Relation::Dependents && self.rights.sees_related(&of, &found.namespace) => {
                    Some(as_result(found))
                }
                _ => None,
            };
        }
        Ok(page)
    }

    pub(super) async fn key_holder(&self, queue: Namespace, key: Label) -> Result<Option<JobId>> {
        if self.rights.sees(&queue) { self.ledger.store().key_holder(queue, key).await } else { Ok(None) }
    }

    pub(super) async fn cancelled_dependents(&self) -> Result<Vec<(Namespace, JobId)>> {
        let mut jobs = self.ledger.store().cancelled_dependents().await?;
        jobs.retain(|(queue, _)| self.rights.sees(queue));
        Ok(jobs)
    }

    pub(super) async fn failures(&self, queues: Vec<Namespace>, after: Option<u64>) -> Result<FailurePage> {
        queues.iter().try_for_each(|queue| self.rights.require(Right::Read, Scope::Queue(queue)))?;
        if queues.is_empty() {
            return Ok(FailurePage::default());
        }
        let mut page = self.ledger.store().failures(queues, after).await?;
        self.hide_errors(&mut page.unreadable);
        Ok(page)
    }

    /// The oldest ready jobs, concealed because a summary needs only their times.
    pub(super) async fn oldest_ready(&self, queues: Vec<Namespace>, limit: usize) -> Result<Vec<Found>> {
        self.require_own(&queues)?;
        let mut jobs = Vec::new();
        for found in self.ledger.store().oldest_ready(queues, limit.min(BATCH)).await? {
            let mut found = concealed(found);
            found.job.identity.id = JobId::new("concealed")?;
            jobs.push(found);
        }
        Ok(jobs)
    }

    pub(super) async fn trends(&self, only: Option<Namespace>, minutes: usize) -> Result<Vec<Trend>> {
        self.require_own(only.as_slice())?;
        let mut trends = self.ledger.store().trends(only.clone(), minutes).await?;
        trends.retain(|trend| only.is_some() || self.rights.sees(&trend.namespace));
        Ok(trends)
    }

    pub(super) async fn search(&self, mut query: JobQuery) -> Result<Page> {
        query.check()?;
        self.rights.require(Right::Read, query.filter.namespace.as_ref().map_or(Scope::SomeQueue, Scope::Queue))?;
        if let Some(mut allowed) = self.rights.0.and_then(|token| token.queues_with(Right::Read)) {
            allowed.retain(|queue| query.covers(queue));
            // An empty list would stand for all queues.
            if allowed.is_empty() {
                return Ok(Page { jobs: Vec::new(), next: None, unreadable: Vec::new() });
            }
            query.within = allowed;
        }
        let mut page = self.ledger.store().search(query).await?;
        self.hide_errors(&mut page.unreadable);
        Ok(page)
    }

    pub(crate) async fn queues(&self, filter: QueueFilter) -> Result<Overview> {
        if let Some(queue) = &filter.namespace {
            self.rights.require_read_own(Scope::Queue(queue))?;
            return self.ledger.store().queues(filter).await;
        }
        self.rights.require(Right::Read, Scope::SomeQueue)?;
        let mut overview = self.ledger.store().queues(filter).await?;
        overview.queues.retain(|(queue, _)| self.rights.sees(&queue.namespace));
        overview.pauses.retain(|queue, _| self.rights.sees(queue));
        overview.activity.retain(|queue, _| self.rights.sees(queue));
        self.hide_errors(&mut overview.unreadable);
        Ok(overview)
    }
}
