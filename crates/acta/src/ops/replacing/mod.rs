//! Correcting failed jobs from the rows of a file.

mod changes;

use std::collections::{BTreeMap, HashMap, HashSet};

use acta_core::policy::MAX_BYTES_PER_CALL;
use acta_core::store::{Amendment, JobQuery, JobSpec, Restart};
use acta_core::{Error, JobId, Label, Result, State, Timestamp};
use futures_util::future::try_join_all;

use super::adding::MAX_WARNINGS;
use super::{AddOutcome, AddRequest, Added, BATCH, JobView, Queue};
use crate::internal::text::CountExt;
use changes::{Doubt, doubt};

/// The most rows in one request. Each row costs a query.
const MAX_ROWS: usize = 50_000;
const CONCURRENT_QUERIES: usize = 4;

/// The job that a row of a report was exported from.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Exported {
    /// The job's id.
    pub id: JobId,
    /// When the job finished. If it has run again since, the row is out of date and is skipped.
    pub finished_at: Option<Timestamp>,
}

impl Exported {
    /// The job with this id, as it was when it had finished at `finished_at`.
    pub fn new(id: JobId, finished_at: Option<Timestamp>) -> Self {
        Self { id, finished_at }
    }
}

/// What an import does with a row.
pub(super) enum Fate {
    New,
    Replaces(Target),
    Skipped(Added),
}

pub(super) struct Target {
    id: JobId,
    fence: u64,
    failed_at: Option<Timestamp>,
    warnings: Vec<String>,
}

fn skipped(id: &JobId, state: Option<State>, why: impl Into<String>) -> Added {
    Added { skipped: Some(why.into()), ..Added::existing(id.clone(), state) }
}

/// Why the job is not an open failure.
fn obstacle(job: &JobView) -> Option<&'static str> {
    match job.state() {
        State::Failed => job.handled().map(|_| "is marked as handled"),
        State::Succeeded => Some("has succeeded"),
        State::Cancelled => Some("was cancelled"),
        _ => Some("has not finished"),
    }
}

/// Whether a job with the same key counts as a conflict. A cancelled job does not, because it has had no effect.
fn is_rival(job: &JobView) -> bool {
    job.state() != State::Cancelled
}

/// One line for each suspicious change, with the number of jobs that it affects.
pub(super) fn warnings(fates: &[Fate]) -> Vec<String> {
    let mut counts = BTreeMap::<_, u64>::new();
    for fate in fates {
        if let Fate::Replaces(target) = fate {
            target.warnings.iter().for_each(|warning| *counts.entry(warning).or_default() += 1);
        }
    }
    counts.into_iter().take(MAX_WARNINGS).map(|(warning, count)| format!("{warning} in {}", count.of("item"))).collect()
}

impl Queue {
    /// Decides whether each job of a request is added, replaces a failed job or is skipped.
    pub(super) async fn fates(&self, AddRequest { jobs, origins, .. }: &AddRequest) -> Result<Vec<Fate>> {
        let Some(origins) = origins else { return Ok(jobs.iter().map(|_| Fate::New).collect()) };
        if jobs.len() > MAX_ROWS {
            let why = format!("is more than the {MAX_ROWS} that can replace failed ones at once; split the file");
            return Err(Error::invalid("number of items", &jobs.len().to_string(), why));
        }
        let rows: Vec<_> =
            jobs.iter().enumerate().map(|(index, job)| (job, origins.get(index).and_then(Option::as_ref))).collect();
        for (index, (job, origin)) in rows.iter().enumerate() {
            job.check(self.namespace.family(), None).map_err(|error| error.at(index))?;
            if origin.is_none() && job.key.is_none() && job.dedup.is_none() {
                return Err(
                    Error::invalid("key", "", "is needed to find the failed item; choose a key column").at(index)
                );
            }
        }
        let (mut fates, mut ids, mut keys) = (Vec::with_capacity(rows.len()), HashSet::new(), HashSet::new());
        for some in rows.chunks(CONCURRENT_QUERIES) {
            fates.extend(try_join_all(some.iter().map(|(job, origin)| self.fate(job, *origin))).await?);
        }
        for (index, (fate, job)) in fates.iter_mut().zip(jobs).enumerate() {
            let mut repeated_key = || job.key.as_ref().filter(|key| !keys.insert(key.as_str()));
            match fate {
                Fate::Replaces(Target { id, .. }) if repeated_key().is_some() || !ids.insert(id.to_string()) => {
                    *fate = Fate::Skipped(skipped(id, None, "an earlier row has its key or id"));
                }
                Fate::New => {
                    let repeated = |key: &Label| Error::invalid("key", key.as_str(), "is in an earlier row too");
                    repeated_key().map_or(Ok(()), |key| Err(repeated(key).at(index)))?;
                }
                _ => {}
            }
        }
        Ok(fates)
    }

    async fn fate(&self, row: &JobSpec, origin: Option<&Exported>) -> Result<Fate> {
        let found = match (origin, &row.key, &row.dedup) {
            (Some(origin), ..) => return self.fate_by_id(row, origin).await,
            (None, Some(key), _) => self.fate_by_key(row, key).await,
            (None, None, Some(dedup)) => self.fate_by_owner(row, &dedup.key).await,
            (None, None, None) => Ok(Fate::New),
        };
        found.or_else(|error| if error.is_not_found() { Ok(Fate::New) } else { Err(error) })
    }

    /// A row that names a job is never added, because that job may have succeeded and been pruned since.
    async fn fate_by_id(&self, row: &JobSpec, Exported { id, finished_at }: &Exported) -> Result<Fate> {
        let skip = |state, why: &str| Ok(Fate::Skipped(skipped(id, state, why)));
        let job = match self.ledger.jobs().get(id).await {
            Ok(job) if job.namespace == self.namespace => job,
            Err(error) if !error.is_not_found() => return Err(error),
            _ => return skip(None, "the queue has no job with its id; clear the id to add it as new"),
        };
        let (state, job_state) = (Some(job.state()), &job.job.standing);
        if row.key.is_some() && row.key != job.job.identity.key {
            let why = "its key is not that of the job with its id; restore the key, or clear the id to match by key";
            return skip(None, why);
        } else if let Some(obstacle) = obstacle(&job) {
            return skip(state, &format!("its job {obstacle}"));
        } else if finished_at.is_some() && *finished_at != job_state.finished_at {
            return skip(state, "its job has run again since the export; export it again, or clear finishedAt");
        } else if let Some(key) = &row.key
            && let Some(obstacle) = self.with_key(key).await?.iter().filter(|other| is_rival(other)).find_map(obstacle)
        {
            return skip(state, &format!("another job with its key {obstacle}; clear the key to restart it anyway"));
        }
        Ok(match doubt(job.payload(), &row.payload) {
            Doubt::Refusal(why) => Fate::Skipped(skipped(id, state, why)),
            Doubt::Warnings(warnings) => Fate::Replaces(Target {
                id: id.clone(),
                fence: job_state.fence,
                failed_at: job_state.finished_at,
                warnings,
            }),
        })
    }

    async fn with_key(&self, key: &Label) -> Result<Vec<JobView>> {
        let query = JobQuery::new().queue(&self.namespace).key(key.as_str()).without_payloads().limit(BATCH);
        Ok(self.ledger.jobs().list(query).await?.jobs)
    }

    async fn fate_by_key(&self, row: &JobSpec, key: &Label) -> Result<Fate> {
        let jobs = self.with_key(key).await?;
        let (rivals, cancelled): (Vec<_>, Vec<_>) = jobs.iter().partition(|job| is_rival(job));
        let settled = rivals.iter().find(|job| obstacle(job).is_some());
        match (settled, &rivals[..], cancelled.first()) {
            (Some(job), ..) | (None, [job], _) | (None, [], Some(job)) => match obstacle(job) {
                Some(obstacle) => {
                    Ok(Fate::Skipped(skipped(job.id(), Some(job.state()), format!("its job {obstacle}"))))
                }
                None => self.fate_by_id(row, &Exported::new(job.id().clone(), None)).await,
            },
            (None, [], None) => self.fate_by_owner(row, row.dedup.as_ref().map_or(key, |dedup| &dedup.key)).await,
            (None, [newest, ..], _) => {
                let why = "several failed jobs have its key; correct one through a report, which has their ids";
                Ok(Fate::Skipped(skipped(newest.id(), Some(State::Failed), why)))
            }
        }
    }

    /// Matches a row by its deduplication key, which may have outlived its job.
    async fn fate_by_owner(&self, row: &JobSpec, key: &Label) -> Result<Fate> {
        let owner = self.ledger.store().key_records(self.namespace.clone(), vec![key.clone()]).await?.pop().flatten();
        match owner.filter(|owner| owner.expires_at.is_none_or(|end| end > self.ledger.clock().now())) {
            None => Ok(Fate::New),
            Some(owner) if owner.expires_at.is_none() => self.fate_by_id(row, &Exported::new(owner.id, None)).await,
            Some(owner) => {
                Ok(Fate::Skipped(skipped(&owner.id, Some(owner.state), "its job has finished and was pruned")))
            }
        }
    }

    /// Corrects failed jobs and then adds the new ones, so that corrected jobs come first in their lanes.
    pub(super) async fn replace_failed(&self, request: AddRequest) -> Result<AddOutcome> {
        self.ledger.check_dependencies(&request.jobs).await?;
        let fates = self.fates(&request).await?;
        let first_sent = match &request.key_and_digest {
            Some((key, digest)) => self.request_key(key, digest)?.take(&**self.ledger.store()).await?,
            None => None,
        };
        let (mut items, mut new, mut corrections, mut warnings) =
            (Vec::new(), Vec::new(), Vec::new(), warnings(&fates));
        let mut existing = HashMap::<String, JobId>::new();
        for (index, (mut job, fate)) in request.jobs.into_iter().zip(fates).enumerate() {
            // If a row is not added, replace uses of its `ref` with the id of its existing job.
            for name in &mut job.attributes.after {
                *name = existing.get(name.as_str()).unwrap_or(name).clone();
            }
            if let (Some(name), Fate::Replaces(Target { id, .. }) | Fate::Skipped(Added { id, .. })) =
                (&job.attributes.reference, &fate)
            {
                existing.insert(name.to_string(), id.clone());
            }
            match fate {
                Fate::New => new.push((index, job)),
                Fate::Replaces(Target { id, failed_at, .. }) if first_sent.is_some_and(|at| failed_at > Some(at)) => {
                    let why = "its job has run again since this request was first sent";
                    items.push((index, skipped(&id, Some(State::Failed), why)));
                }
                Fate::Replaces(Target { id, fence, .. }) => corrections.push((index, id, job.payload, fence)),
                Fate::Skipped(item) => items.push((index, item)),
            }
        }
        let mut rest = &corrections[..];
        while !rest.is_empty() {
            let mut bytes = 0;
            let fitting = rest.iter().take(BATCH).take_while(|(_, _, payload, _)| {
                bytes += payload.as_str().len();
                bytes <= MAX_BYTES_PER_CALL
            });
            let batch;
            (batch, rest) = rest.split_at(fitting.count().max(1));
            let jobs = batch.iter().map(|(_, id, payload, fence)| {
                (id.clone(), Amendment::Restart(Restart::with_payload(payload.clone()).at_fence(Some(*fence))))
            });
            for ((index, id, ..), result) in
                batch.iter().zip(self.ledger.jobs().amend(&self.namespace, jobs.collect()).await?)
            {
                let replaced = |state| Added { replaced: true, ..Added::existing(id.clone(), Some(state)) };
                let item =
                    result.map_or_else(|error| skipped(id, None, error.to_string()), |done| replaced(done.state));
                items.push((*index, item));
            }
        }
        let restarted: Vec<_> =
            items.iter().filter(|(_, item)| item.replaced).map(|(_, item)| item.id.clone()).collect();
        warnings.extend(self.ledger.jobs().retry_hint(&restarted).await);
        if !new.is_empty() {
            let (indexes, jobs): (Vec<_>, _) = new.into_iter().unzip();
            let added = self.add_new(AddRequest { jobs, origins: None, key_and_digest: request.key_and_digest }).await;
            let added = added.map_err(|error| match error {
                Error::At { index, source } => source.at(indexes[index]),
                error => error,
            })?;
            items.extend(indexes.into_iter().zip(added.items));
            warnings.extend(added.warnings);
        }
        items.sort_by_key(|(index, _)| *index);
        Ok(AddOutcome { items: items.into_iter().map(|(_, item)| item).collect(), warnings })
    }
}
