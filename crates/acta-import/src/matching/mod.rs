//! Correcting failed jobs from the rows of a file.

mod candidates;
mod changes;
mod conflicts;
mod former_keys;
mod keys;
mod sameness;
mod saved_steps;

use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};

use acta::internal::MAX_WARNINGS;
use acta::internal::Schema;
use acta::internal::text::CountExt;
use acta::ops::{Added, BATCH, JobView, RestartPlan};
use acta_core::interface::{Amendment, Restart};
use acta_core::model::{JobSpec, MAX_BYTES_PER_CALL};
use acta_core::{Error, Identity, JobId, Label, Result, State, Timestamp};

use crate::correcting::needs_free_key;
use crate::spelling::is_respelling;
use crate::{ImportRequest, Importer};
use candidates::{Candidates, Row, dedup_key};
use changes::Correction;
pub use changes::{Cell, Change, SheetRow};
pub(crate) use changes::{GIVE_DATE_ORDER, GIVE_DECIMAL_MARK, TAKE_AS_WRITTEN};
pub(crate) use conflicts::Comparison;
pub use conflicts::{Conflict, Difference};
pub(crate) use former_keys::{KeyedJob, MovedKey};
use sameness::Notation;
pub(crate) use saved_steps::CHOOSE_STEPS;

/// The most rows in one request.
const MAX_ROWS: usize = 50_000;
/// The rows whose jobs are in memory at a time, with their payloads.
pub(crate) const ROWS_PER_READ: usize = 100;

/// The job that a row of a report was exported from.
#[derive(Clone, Debug, PartialEq, Eq)]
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
pub(crate) enum Fate {
    New,
    Replaces(Box<Target>),
    Skipped(Added),
}

impl Fate {
    pub(crate) fn is_new(&self) -> bool {
        matches!(self, Self::New)
    }
}

pub(crate) struct Target {
    id: JobId,
    fence: u64,
    failed_at: Option<Timestamp>,
    /// The job's key, if the row has one.
    key: Option<Label>,
    /// The job as it is stored.
    stored: Identity,
    is_cancelled: bool,
    /// The job's new key, if the row corrects the columns that give it.
    new_key: Option<Label>,
    pub(crate) correction: Correction,
    /// What becomes of the saved steps, if they have used a payload that changes.
    steps: Option<(Restart, RestartPlan)>,
}

fn skipped(id: &JobId, state: Option<State>, why: impl Into<String>) -> Added {
    let mut item = Added::existing(id.clone(), state);
    item.skipped = Some(why.into());
    item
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
pub(crate) fn warnings(fates: &[Fate]) -> Vec<String> {
    let (mut counts, mut respelt) = (BTreeMap::<_, u64>::new(), BTreeSet::new());
    for fate in fates {
        let Fate::Replaces(target) = fate else { continue };
        for change in &target.correction.changes {
            if change.kept {
                respelt.insert(format!("{:?}", change.member));
            } else if let Some(warning) = change.warning() {
                *counts.entry(warning).or_default() += 1;
            }
        }
    }
    let kept = (!respelt.is_empty()).then(|| {
        format!(
            "a cell that is only respelt keeps its value, in {}; if the new spelling is the correction, {TAKE_AS_WRITTEN}",
            Vec::from_iter(respelt).join(", ")
        )
    });
    let others = counts.into_iter().map(|(warning, count)| format!("{warning} in {}", count.of("item")));
    let plans =
        fates.iter().filter_map(|fate| if let Fate::Replaces(target) = fate { target.steps.as_ref() } else { None });
    RestartPlan::describe_repeats(plans.map(|(_, plan)| plan))
        .into_iter()
        .chain(kept)
        .chain(others)
        .take(MAX_WARNINGS)
        .collect()
}

/// Refuses a row whose payload would have an unreadable cell, or would not fit the schema.
fn check_values(row: Row<'_>, correction: Option<&Correction>, schema: Option<&Schema>) -> Result<()> {
    let payload = correction.map_or(&row.job.payload, |correction| &correction.payload);
    let mut used =
        row.cells().iter().filter(|cell| correction.is_none_or(|correction| correction.changes(&cell.member)));
    let fault = used.find_map(|cell| Some(format!("cannot be read: {}", cell.fault.as_ref()?)));
    let Some(why) = fault.or_else(|| schema?.misfit(payload)) else { return Ok(()) };
    let error = match (row.sheet, &row.job.key) {
        (Some(sheet), Some(key)) => Error::invalid("row", key.as_str(), format!("in line {} {why}", sheet.line)),
        (Some(sheet), None) => Error::invalid("payload", payload.as_str(), format!("in line {} {why}", sheet.line)),
        (None, _) => Error::invalid("payload", payload.as_str(), why),
    };
    Err(error.at(row.index))
}

impl Candidates {
    fn fate(&self, row: Row<'_>) -> Fate {
        match row.origin {
            Some(origin) => self.fate_by_id(row, origin),
            None => self.fate_by_key(row),
        }
    }

    fn obstacle(&self, job: &JobView) -> Option<&'static str> {
        obstacle(job).filter(|_| !self.undone.contains_key(job.id()) || job.handled().is_some())
    }

    fn with_key(&self, key: Option<&Label>) -> &[JobView] {
        key.and_then(|key| self.by_key.get(key)).map_or(&[], Vec::as_slice)
    }

    /// A row that names a job is never added, because that job may have succeeded and been pruned since.
    fn fate_by_id(&self, row: Row<'_>, Exported { id, finished_at }: &Exported) -> Fate {
        let skip = |state, why: &str| Fate::Skipped(skipped(id, state, why));
        let Some(job) = self.by_id.get(id) else {
            return skip(None, "the queue has no job with its id; clear the id to add it as new");
        };
        let (state, job_state) = (Some(job.state()), &job.job.standing);
        let key = row.job.key.as_ref().and(job.job.identity.key.as_ref());
        let is_own = |given: &Label| {
            key.is_some_and(|key| key == given || (row.sheet.is_some() && is_respelling(key.as_str(), given.as_str())))
        };
        let key_after = |payload| self.tables.key_after(&job.job.identity, payload);
        let is_corrected = |given: &Label| key_after(&row.job.payload).is_ok_and(|key| key.as_ref() == Some(given));
        let before = self.undone.get(id);
        let had_key =
            |given: &Label| before.is_some_and(|before| key_after(before).is_ok_and(|key| key.as_ref() == Some(given)));
        if !row.job.key.as_ref().is_none_or(|given| is_own(given) || is_corrected(given) || had_key(given)) {
            let why = "its key is not that of the job with its id; restore the key, or clear the id to match by key";
            return skip(None, why);
        } else if let Some(obstacle) = self.obstacle(job) {
            return skip(state, &format!("its job {obstacle}"));
        } else if finished_at.is_some() && *finished_at != job_state.finished_at && before.is_none() {
            return skip(state, "its job has run again since the export; export it again, or clear finishedAt");
        } else if let Some(obstacle) = self.with_key(key).iter().filter(|other| is_rival(other)).find_map(obstacle) {
            return skip(state, &format!("another job with its key {obstacle}; clear the key to restart it anyway"));
        }
        let correction = match Correction::new(job, before.unwrap_or(job.payload()), row, self.schema.as_ref()) {
            Ok(correction) => correction,
            Err(why) => return skip(state, &why),
        };
        let new_key = match self.tables.key_after(&job.job.identity, &correction.payload) {
            Ok(new_key) => new_key.filter(|key| Some(key) != job.job.identity.key.as_ref()),
            Err(error) => return skip(state, &error.to_string()),
        };
        let (fence, failed_at) = (job_state.fence, job_state.finished_at);
        let (stored, is_cancelled) = (job.job.identity.clone(), job.state() == State::Cancelled);
        Fate::Replaces(Box::new(Target {
            id: id.clone(),
            fence,
            failed_at,
            key: key.cloned(),
            stored,
            is_cancelled,
            new_key,
            correction,
            steps: None,
        }))
    }

    fn fate_by_key(&self, row: Row<'_>) -> Fate {
        let (rivals, cancelled): (Vec<_>, Vec<_>) =
            self.with_key(row.job.key.as_ref()).iter().partition(|job| is_rival(job));
        let settled = rivals.iter().find(|job| obstacle(job).is_some());
        match (settled, &rivals[..], cancelled.first()) {
            (Some(job), ..) | (None, [job], _) | (None, [], Some(job)) => match self.obstacle(job) {
                Some(obstacle) => Fate::Skipped(skipped(job.id(), Some(job.state()), format!("its job {obstacle}"))),
                None => self.fate_by_id(row, &Exported::new(job.id().clone(), None)),
            },
            (None, [], None) => self.fate_by_owner(row),
            (None, [newest, ..], _) => {
                let why = "several failed jobs have its key; correct one through a report, which has their ids";
                Fate::Skipped(skipped(newest.id(), Some(State::Failed), why))
            }
        }
    }

    /// Matches a row by its deduplication key, which may have outlived its job.
    fn fate_by_owner(&self, row: Row<'_>) -> Fate {
        match dedup_key(row.job).and_then(|key| self.owners.get(key)) {
            None => Fate::New,
            Some(owner) if owner.expires_at.is_none() => self.fate_by_id(row, &Exported::new(owner.id.clone(), None)),
            Some(owner) => Fate::Skipped(skipped(&owner.id, Some(owner.state), "its job has finished and was pruned")),
        }
    }
}

fn rows_of(ImportRequest { jobs, origins, file, .. }: &ImportRequest) -> impl Iterator<Item = Row<'_>> {
    jobs.iter().enumerate().map(|(index, job)| Row {
        index,
        job,
        origin: origins.as_ref().and_then(|origins| origins.get(index)?.as_ref()),
        sheet: file.as_ref().and_then(|file| file.rows.get(index)),
        notation: Notation::default(),
    })
}

/// The jobs of the rows that are new. Where one depends on the `ref` of another row, it gets the id of that row's job.
pub(crate) fn new_jobs(request: &ImportRequest, fates: &[Fate]) -> Vec<JobSpec> {
    let mut jobs = Vec::with_capacity(fates.iter().filter(|fate| fate.is_new()).count());
    let mut existing = HashMap::<&str, &JobId>::new();
    for (job, fate) in request.jobs.iter().zip(fates) {
        let id = match fate {
            Fate::Replaces(target) => &target.id,
            Fate::Skipped(item) => &item.id,
            Fate::New => {
                for name in &mut jobs.push_mut(job.clone()).attributes.after {
                    *name = existing.get(name.as_str()).copied().unwrap_or(name).clone();
                }
                continue;
            }
        };
        existing.extend(job.attributes.reference.as_ref().map(|name| (name.as_str(), id)));
    }
    jobs
}

impl Importer {
    /// Decides whether each job of a request is added, replaces a failed job or is skipped.
    pub(crate) async fn fates(
        &self,
        request @ ImportRequest { jobs, origins, file, .. }: &ImportRequest,
    ) -> Result<Vec<Fate>> {
        if origins.is_some() && jobs.len() > MAX_ROWS {
            let why = format!("is more than the {MAX_ROWS} that can replace failed ones at once; split the file");
            return Err(Error::invalid("number of items", &jobs.len().to_string(), why));
        }
        let rows: Vec<_> = rows_of(request).collect();
        let table = file.as_ref().and_then(|file| file.table.as_ref());
        let mut known = self.known_keys(&rows, table, origins.is_some()).await?;
        known.extend(request.repeated().map(|(index, job)| (index, skipped(job, None, "an earlier import has it"))));
        let mut if_known = |row: &Row<'_>| known.remove(&row.index).map(Fate::Skipped);
        if origins.is_none() {
            return Ok(rows.iter().map(|row| if_known(row).unwrap_or(Fate::New)).collect());
        }
        for &Row { index, job, origin, .. } in &rows {
            job.check(self.namespace.family(), None).map_err(|error| error.at(index))?;
            if origin.is_none() && job.key.is_none() && job.dedup.is_none() {
                return Err(
                    Error::invalid("key", "", "is needed to find the failed item; choose a key column").at(index)
                );
            }
        }
        let (mut fates, mut ids, mut keys) = (Vec::with_capacity(rows.len()), HashSet::new(), HashSet::new());
        let (_, schema) = self.ledger.policy(&self.namespace).await?;
        let mut undone = None;
        for some in rows.chunks(ROWS_PER_READ) {
            let candidates = Candidates { schema: schema.clone(), ..self.candidates(some, &mut undone).await? };
            fates.extend(some.iter().map(|row| if_known(row).unwrap_or_else(|| candidates.fate(*row))));
        }
        self.skip_taken_keys(&mut fates).await?;
        self.choose_steps(&mut fates, request.steps.as_ref()).await?;
        for (fate, row) in fates.iter_mut().zip(rows) {
            let mut repeated = |key: &Option<Label>| key.clone().filter(|key| !keys.insert(key.clone()));
            match fate {
                Fate::Replaces(target) if repeated(&target.key).is_some() || !ids.insert(target.id.clone()) => {
                    *fate = Fate::Skipped(skipped(&target.id, None, "an earlier row has its key or id"));
                }
                Fate::New => {
                    if let Some(key) = repeated(&row.job.key) {
                        return Err(Error::invalid("key", key.as_str(), "is in an earlier row too").at(row.index));
                    }
                    check_values(row, None, schema.as_ref())?;
                }
                Fate::Replaces(target) => check_values(row, Some(&target.correction), schema.as_ref())?,
                Fate::Skipped(_) => {}
            }
        }
        Ok(fates)
    }

    /// Skips the rows that would give their jobs the keys of others.
    async fn skip_taken_keys(&self, fates: &mut [Fate]) -> Result<()> {
        let moves = fates.iter().filter_map(|fate| match fate {
            Fate::Replaces(target) if needs_free_key(&target.stored) => {
                Some(KeyedJob { id: &target.id, key: target.new_key.as_ref()?, payload: &target.correction.payload })
            }
            _ => None,
        });
        let mut refusals = self.taken_keys(&moves.collect::<Vec<_>>()).await?;
        for fate in fates {
            if let Fate::Replaces(target) = fate
                && let Some(why) = refusals.remove(&target.id)
            {
                *fate = Fate::Skipped(skipped(&target.id, Some(State::Failed), why));
            }
        }
        Ok(())
    }

    /// Corrects the failed jobs. Returns the result of each row that is not new with its index, and warnings.
    pub(crate) async fn replace_failed(
        &self,
        request: &ImportRequest,
        fates: &[Fate],
    ) -> Result<(Vec<(usize, Added)>, Vec<String>)> {
        self.ledger.check_dependencies(&request.jobs).await?;
        let first_sent = match &request.key_and_digest {
            Some((key, digest)) => self.request_key(key, digest)?.take(&**self.ledger.store()).await?,
            None => None,
        };
        let (mut items, mut corrections, mut cancelled) = (Vec::new(), Vec::new(), Vec::new());
        for (index, fate) in fates.iter().enumerate() {
            match fate {
                Fate::New => {}
                Fate::Replaces(target) if first_sent.is_some_and(|at| target.failed_at > Some(at)) => {
                    let why = "its job has run again since this request was first sent";
                    items.push((index, skipped(&target.id, Some(State::Failed), why)));
                }
                Fate::Replaces(target) => {
                    let Target { id, fence, correction, new_key, steps, stored, is_cancelled, .. } = &**target;
                    self.prepare_correction(stored, &correction.payload, new_key.is_some()).await?;
                    let mut restart = steps.as_ref().map_or_default(|steps| steps.0.clone()).at_fence(Some(*fence));
                    (restart.payload, restart.key) = (Some(correction.payload.clone()), new_key.clone());
                    cancelled.extend(is_cancelled.then_some(id));
                    corrections.push((index, id.clone(), restart));
                }
                Fate::Skipped(item) => items.push((index, item.clone())),
            }
        }
        if !cancelled.is_empty() {
            self.reinstate(&cancelled).await?;
        }
        let mut warnings = warnings(fates);
        items.extend(self.restart_corrected(&corrections, &mut warnings).await?);
        Ok((items, warnings))
    }

    /// Returns the result of each correction with the index of its row.
    async fn restart_corrected(
        &self,
        corrections: &[(usize, JobId, Restart)],
        warnings: &mut Vec<String>,
    ) -> Result<Vec<(usize, Added)>> {
        let (mut rest, mut items) = (corrections, Vec::new());
        while !rest.is_empty() {
            let mut bytes = 0;
            let fitting = rest.iter().take(BATCH).take_while(|(_, _, restart)| {
                bytes += restart.payload.as_ref().map_or(0, |payload| payload.as_str().len());
                bytes <= MAX_BYTES_PER_CALL
            });
            let batch;
            (batch, rest) = rest.split_at(fitting.count().max(1));
            let jobs = batch.iter().map(|(_, id, restart)| (id.clone(), Amendment::Restart(restart.clone())));
            for ((index, id, ..), result) in
                batch.iter().zip(self.ledger.jobs().amend(&self.namespace, jobs.collect()).await?)
            {
                let replaced = |state| {
                    let mut item = Added::existing(id.clone(), Some(state));
                    item.replaced = true;
                    item
                };
                let item =
                    result.map_or_else(|error| skipped(id, None, error.to_string()), |done| replaced(done.state));
                items.push((*index, item));
            }
        }
        let restarted: Vec<_> =
            items.iter().filter(|(_, item)| item.replaced).map(|(_, item)| item.id.clone()).collect();
        warnings.extend(self.ledger.jobs().retry_hint(&restarted).await);
        let given = corrections.iter().zip(&items).filter(|(_, (_, item))| item.replaced);
        self.finish_corrections(
            given.filter_map(|((_, id, restart), _)| Some((id, restart.payload.as_ref()?))).collect(),
        )
        .await;
        Ok(items)
    }
}
