//! The server's side of reads. A list leaves out what the caller may not see.

use std::collections::BTreeMap;

use acta_core::internal::wire::malformed;
use acta_core::job::{Detail, KeyHold};
use acta_core::store::{FailurePage, Found, JobQuery, Overview, Page, QueueFilter};
use acta_core::workflow::Relation;
use acta_core::{Error, Identity, Job, JobId, JobState, Json, Namespace, Result};

use super::calls::{Call, MAX_LANES, frame};
use super::host::{Session, answer};
use crate::internal::grants::{Right, Scope};
use crate::internal::leftovers;
use crate::ops::BATCH;
use crate::ops::workers::{Troubles, WorkerNames};

/// Only the job's id and state, and since when it could be claimed. The refusal of a settle or a signal shows its state too.
fn concealed(Found { namespace, job }: Found) -> Result<Found> {
    let identity = Identity {
        // The id also carries the attributes.
        id: JobId::new(job.identity.id.as_str())?,
        name: None,
        lane: None,
        key: None,
        dedup_key: None,
        payload: Json::null(),
        created_at: job.identity.created_at,
        backoff: None,
        lease: None,
        traceparent: None,
    };
    let wait_until = job.standing.ready_since();
    let JobState { state, run_at, paused, lane_paused, .. } = job.standing;
    let job_state = JobState {
        state,
        run_at,
        paused,
        lane_paused,
        wait_until,
        place: 0,
        priority: 0,
        lane: None,
        cancel_requested: false,
        attempts: 0,
        max_attempts: 0,
        retryable: false,
        fence: 0,
        lost_leases: 0,
        expires_at: None,
        lease_expires_at: None,
        claimed_by: None,
        claimed_at: None,
        finished_at: None,
        retention: None,
        prune_at: None,
        business: false,
        settled: None,
        key_hold: KeyHold::None,
        has_detail: false,
    };
    Ok(Found { namespace, job: Job { row: job.row, identity, standing: job_state, detail: Detail::default() } })
}

/// Only what a [`JobResult`](crate::ops::JobResult) has.
fn as_result(found: Found) -> Result<Found> {
    let (Identity { key, payload, .. }, Detail { output, exception, .. }) =
        (found.job.identity.clone(), found.job.detail.clone());
    let mut result = concealed(found)?;
    (result.job.identity.key, result.job.identity.payload) = (key, payload);
    result.job.detail = Detail { output, exception, ..Detail::default() };
    Ok(result)
}

impl Session<'_> {
    /// A job's outline, if the caller may read the job.
    async fn readable(&self, id: &JobId) -> Result<Found> {
        let found = self.ledger.store().outline(id.clone()).await?;
        self.rights.require_read_job(&found).map(|()| found)
    }

    fn require_own(&self, queues: &[Namespace]) -> Result<()> {
        queues.iter().try_for_each(|queue| self.rights.require_read_own(Scope::Queue(queue)))
    }

    /// An error may name a queue that the caller does not see.
    fn hide_errors(&self, unreadable: &mut Vec<Error>) {
        unreadable.retain(|_| self.rights.may(Right::Read, Scope::AllQueues));
    }

    pub(super) async fn read_job(&self, call: Call) -> Result<Vec<u8>> {
        let (store, jobs) = (self.ledger.store(), self.ledger.jobs());
        if let Call::History { id }
        | Call::Steps { id }
        | Call::Log { id, .. }
        | Call::Explain { id }
        | Call::ChildCounts { id, .. }
        | Call::Attachments { id }
        | Call::Chunk { id, .. } = &call
        {
            self.readable(id).await?;
        }
        match call {
            Call::History { id } => answer(jobs.history(&id).await),
            Call::Steps { id } => answer(jobs.steps(&id).await),
            Call::Log { id, offset } => answer(jobs.log(&id, offset).await),
            Call::Explain { id } => answer(jobs.explain(&id).await),
            Call::ChildCounts { id, first } => answer(jobs.child_counts(&id, first).await),
            Call::Attachments { id } => answer(jobs.attachments(&id).await),
            Call::Chunk { id, file, nth } => Ok(frame(&Ok(()), &store.attachment_chunk(id, file, nth).await?)),
            Call::Job { id } => {
                let found = store.job(id).await?;
                answer(self.rights.require_read_job(&found).map(|()| found))
            }
            Call::Outline { id } => {
                let found = store.outline(id).await?;
                let may_act =
                    [Right::Consume, Right::Signal].map(|right| self.rights.may(right, Scope::Queue(&found.namespace)));
                answer(match self.rights.require_read_job(&found) {
                    Err(_) if may_act.contains(&true) => concealed(found),
                    allowed => allowed.map(|()| found),
                })
            }
            Call::Links { query } => {
                let of = self.readable(&query.id).await?;
                if query.relation == Relation::Dependents {
                    self.rights.require(Right::Read, Scope::Queue(&of.namespace))?;
                }
                let (relation, mut page) = (query.relation, store.links(query).await?);
                for link in &mut page.links {
                    link.found = match link.found.take() {
                        Some(found) if self.rights.sees(&found.namespace) => Some(found),
                        Some(found)
                            if relation != Relation::Dependents && self.rights.sees_related(&of, &found.namespace) =>
                        {
                            Some(as_result(found)?)
                        }
                        _ => None,
                    };
                }
                answer(Ok(page))
            }
            call => Box::pin(self.read_queues(call)).await,
        }
    }

    async fn read_queues(&self, call: Call) -> Result<Vec<u8>> {
        let store = self.ledger.store();
        match call {
            Call::KeyHolder { queue, key } => {
                answer(if self.rights.sees(&queue) { store.key_holder(queue, key).await } else { Ok(None) })
            }
            Call::Search { query } => answer(self.search(*query).await),
            Call::Failures { queues, after } => {
                queues.iter().try_for_each(|queue| self.rights.require(Right::Read, Scope::Queue(queue)))?;
                let mut page =
                    if queues.is_empty() { FailurePage::default() } else { store.failures(queues, after).await? };
                self.hide_errors(&mut page.unreadable);
                answer(Ok(page))
            }
            Call::OldestReady { queues, limit } => {
                self.require_own(&queues)?;
                let mut jobs = Vec::new();
                // A summary needs only their times.
                for found in store.oldest_ready(queues, limit.min(BATCH)).await? {
                    let mut found = concealed(found)?;
                    found.job.identity.id = JobId::new("concealed")?;
                    jobs.push(found);
                }
                answer(Ok(jobs))
            }
            Call::Leftovers { queue, names } => {
                self.rights.require(Right::Read, Scope::Queue(&queue))?;
                answer(leftovers::describe(&self.ledger, &queue, names.as_deref()).await)
            }
            Call::Lanes { mut filter } => {
                self.rights.require(Right::Read, Scope::Queue(&filter.namespace))?;
                filter.limit = filter.limit.min(MAX_LANES);
                answer(store.lanes(filter).await)
            }
            Call::Queues { filter } => answer(self.overview(filter).await),
            Call::Config { queue } => {
                self.rights.require_read_own(Scope::Queue(&queue))?;
                answer(store.config(queue).await)
            }
            Call::Policies { queues } => {
                self.require_own(&queues)?;
                answer(store.policies(queues).await)
            }
            Call::HandledCounts { queues } => {
                self.require_own(&queues)?;
                answer(store.handled_counts(queues).await)
            }
            Call::LimitUsage { queue } => answer(self.queue(Right::Read, &queue)?.limits().usage().await),
            Call::Trends { only, minutes } => {
                self.require_own(only.as_slice())?;
                let mut trends = store.trends(only.clone(), minutes).await?;
                trends.retain(|trend| only.is_some() || self.rights.sees(&trend.namespace));
                answer(Ok(trends))
            }
            Call::WorkerNames { only } => {
                let activity =
                    self.overview(QueueFilter { namespace: only.clone(), activity: Some(0) }).await?.activity;
                let names = WorkerNames::read(&self.ledger, only.as_ref(), &activity).await?;
                answer(Ok(names.of_workers(&activity).collect::<BTreeMap<_, _>>()))
            }
            Call::Troubles { only } => {
                self.require_own(only.as_slice())?;
                let mut troubles = Troubles::read(&self.ledger, only.as_ref()).await?;
                troubles.retain(|queue| only.as_ref().map_or_else(|| self.rights.sees(queue), |only| only == queue));
                answer(Ok(troubles))
            }
            Call::Schedules {} => {
                self.rights.require(Right::Read, Scope::SomeQueue)?;
                let mut schedules = self.ledger.schedules().await?;
                schedules.retain(|status| self.rights.sees(&status.schedule.queue));
                answer(Ok(schedules))
            }
            _ => Err(malformed("this server does not answer its call")),
        }
    }

    async fn search(&self, mut query: JobQuery) -> Result<Page> {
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

    async fn overview(&self, filter: QueueFilter) -> Result<Overview> {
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
