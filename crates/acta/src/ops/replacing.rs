//! Correcting failed jobs from the rows of a file.

use std::collections::HashSet;

use acta_core::policy::MAX_BYTES_PER_CALL;
use acta_core::store::{Amendment, JobQuery, JobSpec};
use acta_core::{Error, JobId, Result, State};
use futures_util::future::try_join_all;

use super::{AddOutcome, AddRequest, Added, BATCH, JobView, Queue};

/// Each row takes a query.
const MAX_ROWS: usize = 50_000;
const CONCURRENT_QUERIES: usize = 4;

/// What becomes of a row.
pub(super) enum Fate {
    New,
    /// It corrects this job, which has this fence.
    Replaces(JobId, u64),
    Skipped(Added),
}

fn skipped(id: &JobId, state: Option<State>, why: impl Into<String>) -> Added {
    Added { skipped: Some(why.into()), ..Added::existing(id.clone(), state) }
}

fn fate_of(job: &JobView) -> Fate {
    let why = match job.state() {
        State::Failed if job.handled().is_none() => return Fate::Replaces(job.id().clone(), job.job.standing.fence),
        State::Failed => "its job is marked as handled",
        State::Succeeded => "its job has succeeded",
        State::Cancelled => "its job was cancelled",
        _ => "its job has not finished",
    };
    Fate::Skipped(skipped(job.id(), Some(job.state()), why))
}

impl Queue {
    /// What becomes of each job of a request.
    pub(super) async fn fates(&self, AddRequest { jobs, ids, .. }: &AddRequest) -> Result<Vec<Fate>> {
        let Some(ids) = ids else { return Ok(jobs.iter().map(|_| Fate::New).collect()) };
        if jobs.len() > MAX_ROWS {
            let why = format!("is more than the {MAX_ROWS} that can replace failed ones at once; split the file");
            return Err(Error::invalid("number of items", &jobs.len().to_string(), why));
        }
        let rows: Vec<_> =
            jobs.iter().enumerate().map(|(index, job)| (job, ids.get(index).and_then(Option::as_ref))).collect();
        for (index, (job, id)) in rows.iter().enumerate() {
            job.check(self.namespace.family(), None).map_err(|error| error.at(index))?;
            if id.is_none() && job.key.is_none() && job.dedup.is_none() {
                return Err(
                    Error::invalid("key", "", "is needed to find the failed item; choose a key column").at(index)
                );
            }
        }
        let (mut fates, mut replaced) = (Vec::with_capacity(rows.len()), HashSet::new());
        for some in rows.chunks(CONCURRENT_QUERIES) {
            fates.extend(try_join_all(some.iter().map(|(job, id)| self.fate(job, *id))).await?);
        }
        for fate in &mut fates {
            if let Fate::Replaces(id, _) = fate
                && !replaced.insert(id.to_string())
            {
                *fate = Fate::Skipped(skipped(id, None, "an earlier row replaces its job"));
            }
        }
        Ok(fates)
    }

    async fn fate(&self, row: &JobSpec, id: Option<&JobId>) -> Result<Fate> {
        let found = match (id, &row.key, &row.dedup) {
            (Some(id), ..) => self.fate_by_id(row, id).await,
            (None, Some(key), _) => self.fate_by_key(key.as_str()).await,
            (None, None, Some(dedup)) => {
                match self.ledger.store().key_holder(self.namespace.clone(), dedup.key.clone()).await? {
                    Some(id) => self.fate_by_id(row, &id).await,
                    None => Ok(Fate::New),
                }
            }
            (None, None, None) => Ok(Fate::New),
        };
        found.or_else(|error| if error.is_not_found() { Ok(Fate::New) } else { Err(error) })
    }

    /// A row that names a job is never added, because that job may have succeeded and been pruned since.
    async fn fate_by_id(&self, row: &JobSpec, id: &JobId) -> Result<Fate> {
        let why = match self.ledger.jobs().outline(id).await {
            Ok(job) if job.namespace == self.namespace => {
                if row.key.is_none() || row.key == job.job.identity.key {
                    return Ok(fate_of(&job));
                }
                "its key is not that of the job with its id; restore the key, or clear the id to match by key"
            }
            Err(error) if !error.is_not_found() => return Err(error),
            _ => "the queue has no job with its id; clear the id to add it as new",
        };
        Ok(Fate::Skipped(skipped(id, None, why)))
    }

    async fn fate_by_key(&self, key: &str) -> Result<Fate> {
        let query = JobQuery::new().queue(&self.namespace).key(key).without_payloads().limit(BATCH);
        let jobs = self.ledger.jobs().list(query).await?.jobs;
        let (cancelled, others): (Vec<_>, Vec<_>) = jobs.iter().partition(|job| job.state() == State::Cancelled);
        let settled = others.iter().find(|job| job.state() != State::Failed || job.handled().is_some());
        Ok(match (settled, &others[..], cancelled.first()) {
            (Some(job), ..) | (None, [job], _) | (None, [], Some(job)) => fate_of(job),
            (None, [], None) => Fate::New,
            (None, [newest, ..], _) => {
                let why = "several failed jobs have its key; correct them through a report, which has their ids";
                Fate::Skipped(skipped(newest.id(), Some(State::Failed), why))
            }
        })
    }

    /// The corrections go first, so that they come before the new jobs in their lanes.
    pub(super) async fn replace_failed(&self, request: AddRequest) -> Result<AddOutcome> {
        let fates = self.fates(&request).await?;
        let (mut items, mut new, mut corrections) = (Vec::new(), Vec::new(), Vec::new());
        for (index, (job, fate)) in request.jobs.into_iter().zip(fates).enumerate() {
            match fate {
                Fate::New => new.push((index, job)),
                Fate::Replaces(id, fence) => corrections.push((index, id, job.payload, fence)),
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
                (id.clone(), Amendment::Correct { payload: payload.clone(), fence: Some(*fence) })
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
        let mut warnings = Vec::new();
        if !new.is_empty() {
            let (indexes, jobs): (Vec<_>, _) = new.into_iter().unzip();
            let added = self.add_new(AddRequest { jobs, ids: None, key_and_digest: request.key_and_digest }).await?;
            items.extend(indexes.into_iter().zip(added.items));
            warnings = added.warnings;
        }
        items.sort_by_key(|(index, _)| *index);
        Ok(AddOutcome { items: items.into_iter().map(|(_, item)| item).collect(), warnings })
    }
}
