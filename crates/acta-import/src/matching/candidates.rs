//! The stored jobs that the rows of a file may refer to, read in batches.

use std::collections::HashMap;

use acta::internal::Schema;
use acta::ops::{BATCH, JobView};
use acta_core::interface::JobQuery;
use acta_core::model::{JobSpec, KeyRecord};
use acta_core::{JobId, Json, Label, Result, State, Timestamp};

use super::sameness::Notation;
use super::{Cell, Exported, SheetRow, obstacle};
use crate::Importer;
use crate::records::table::Tables;

/// One job of a request.
#[derive(Clone, Copy)]
pub(super) struct Row<'r> {
    pub(super) index: usize,
    pub(super) job: &'r JobSpec,
    /// The job that it was exported from.
    pub(super) origin: Option<&'r Exported>,
    pub(super) sheet: Option<&'r SheetRow>,
    pub(super) notation: Notation,
}

impl<'r> Row<'r> {
    pub(super) fn cells(self) -> &'r [Cell] {
        self.sheet.map_or(&[], |sheet| &sheet.cells)
    }

    pub(super) fn has_exact_key(self) -> bool {
        self.sheet.is_some_and(|sheet| sheet.has_exact_key == Some(true))
    }
}

/// What a queue holds for some rows.
#[derive(Default)]
pub(super) struct Candidates {
    /// The jobs of each key, newest first and without payloads.
    pub(super) by_key: HashMap<Label, Vec<JobView>>,
    /// The owners of deduplication keys that are still taken.
    pub(super) owners: HashMap<Label, KeyRecord>,
    /// The jobs that a row might replace. Open failures have their payloads.
    pub(super) by_id: HashMap<JobId, JobView>,
    pub(super) schema: Option<Schema>,
    /// Those of the open failures.
    pub(super) tables: Tables,
    /// The jobs whose correction was cancelled, each with its payload from before that. Another file may correct them.
    pub(super) undone: HashMap<JobId, Json>,
}

/// The result of [`Importer::undone_corrections`], once a row has needed it.
pub(super) type Undone = Option<HashMap<JobId, Timestamp>>;

/// The deduplication key by which a row without an id is matched.
pub(super) fn dedup_key(row: &JobSpec) -> Option<&Label> {
    row.dedup.as_ref().map(|dedup| &dedup.key).or(row.key.as_ref())
}

impl Importer {
    pub(super) async fn candidates(&self, rows: &[Row<'_>], corrections: &mut Undone) -> Result<Candidates> {
        let found = self.existing_candidates(rows, corrections).await;
        found.or_else(|error| if error.is_not_found() { Ok(Candidates::default()) } else { Err(error) })
    }

    async fn existing_candidates(&self, rows: &[Row<'_>], corrections: &mut Undone) -> Result<Candidates> {
        let mut by_key = self.jobs_by_key(rows.iter().filter_map(|row| row.job.key.as_ref())).await?;
        let without_ids = || rows.iter().filter(|row| row.origin.is_none()).map(|row| row.job);
        let keys: Vec<Label> = without_ids().filter_map(dedup_key).cloned().collect();
        let owners = self.owners(keys).await?;

        let mut ids: Vec<&JobId> = rows.iter().filter_map(|row| Some(&row.origin?.id)).collect();
        ids.extend(owners.values().filter(|owner| owner.expires_at.is_none()).map(|owner| &owner.id));
        for jobs in without_ids().filter_map(|row| by_key.get(row.key.as_ref()?)) {
            ids.extend(jobs.iter().find(|job| job.state() == State::Failed).map(JobView::id));
        }
        let mut by_id = self.ledger.jobs().by_ids(&ids, false).await?;
        by_id.retain(|_, job| job.namespace == self.namespace);
        let is_undone =
            |job: &JobView| job.job.is_withdrawn() && job.state().is_final() && job.state() != State::Succeeded;
        if by_id.values().any(is_undone) && corrections.is_none() {
            *corrections = Some(self.undone_corrections().await?);
        }
        let corrected_at = |job: &JobView| corrections.as_ref()?.get(job.id()).copied().filter(|_| is_undone(job));
        let failures = by_id.values().filter(|job| obstacle(job).is_none() || corrected_at(job).is_some());
        let failures = self.ledger.jobs().by_ids(&failures.map(JobView::id).collect::<Vec<_>>(), true).await?;
        let corrected: Vec<_> = failures.values().filter_map(|job| Some((job, corrected_at(job)?))).collect();
        let undone =
            corrected.iter().map(|(job, _)| job.id().clone()).zip(self.payloads_at(&corrected).await?).collect();
        // A spreadsheet may have respelt a row's key.
        let keys = failures.values().filter_map(|job| job.job.identity.key.as_ref());
        let unread: Vec<_> = keys.filter(|key| !by_key.contains_key(*key)).cloned().collect();
        if !unread.is_empty() {
            by_key.extend(self.jobs_by_key(unread.iter()).await?);
        }
        let tables = Tables::of(&self.ledger, failures.values().map(|job| &job.job.identity)).await?;
        by_id.extend(failures);
        Ok(Candidates { by_key, owners, by_id, schema: None, tables, undone })
    }

    /// The owner of each of these deduplication keys that is taken.
    pub(super) async fn owners(&self, keys: Vec<Label>) -> Result<HashMap<Label, KeyRecord>> {
        let records = match self.ledger.store().key_records(self.namespace.clone(), keys.clone()).await {
            Err(error) if error.is_not_found() => Vec::new(),
            records => records?,
        };
        let now = self.ledger.clock().now();
        let is_taken = |owner: &KeyRecord| owner.expires_at.is_none_or(|end| end > now);
        Ok(keys.into_iter().zip(records).filter_map(|(key, owner)| Some((key, owner.filter(is_taken)?))).collect())
    }

    /// Leaves out the jobs of cancelled imports. Only a key that several jobs share costs a query of its own.
    pub(super) async fn jobs_by_key(&self, keys: impl Iterator<Item = &Label>) -> Result<HashMap<Label, Vec<JobView>>> {
        let (store, jobs) = (self.ledger.store(), self.ledger.jobs());
        let newest = store.newest_by_key(self.namespace.clone(), keys.map(|key| (key.clone(), None)).collect()).await?;
        let ids: Vec<&JobId> = newest.iter().flatten().map(|job| &job.id).collect();
        let newest = jobs.by_ids(&ids, false).await?.into_values();
        let mut by_key: HashMap<_, _> =
            newest.filter_map(|job| Some((job.job.identity.key.clone()?, vec![job]))).collect();
        let before = by_key.iter().map(|(key, jobs)| (key.clone(), Some(jobs[0].job.row))).collect();
        let older = store.newest_by_key(self.namespace.clone(), before).await?;
        for key in older.into_iter().filter_map(|job| job?.key) {
            let query = JobQuery::new().queue(&self.namespace).key(key.as_str()).without_payloads().limit(BATCH);
            by_key.insert(key, jobs.list(query).await?.jobs);
        }
        for jobs in by_key.values_mut() {
            jobs.retain(|job| !job.job.detail.is_withdrawn());
        }
        Ok(by_key)
    }
}
