//! Tells a conflict from a repeat: a row is left out because of its key, and its values are not those of its job.

use std::collections::{HashMap, HashSet};
use std::fmt;

use acta::internal::text::TextExt;
use acta::ops::{BATCH, JobView};
use acta_core::interface::Amendment;
use acta_core::value::envelope::is_encrypted;
use acta_core::{JobId, Json, Label, Result, State};
use serde::{Deserialize, Serialize};

use super::candidates::Row;
use super::sameness::differs;
use super::{Fate, ROWS_PER_READ, rows_of};
use crate::records::table::Cells;
use crate::records::ties::Tie;
use crate::{ImportRequest, Importer};

/// The most differences that are listed for one row.
const MAX_DIFFERENCES: usize = 20;
const PRUNED: &str = "its job was pruned, and had other values or another spelling of them";
const CANCELLED_WITH_IMPORT: &str = "its job was cancelled with an earlier import, and may have run";

/// A row that an import leaves out because of its key, although no job will run with the row's values.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, utoipa::ToSchema)]
pub struct Conflict {
    /// The row's index in the request.
    pub index: usize,
    /// Its line, if the file is a table.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub line: Option<u64>,
    /// Its key.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub key: Option<Label>,
    /// The job that has the key. In a preview, it is absent if an earlier row has the key.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub job: Option<JobId>,
    /// Why the row is left out.
    pub reason: String,
    /// Up to 20. There are none if the job is encrypted or gone, or if the caller may not read it.
    pub differences: Vec<Difference>,
    /// The job has since been given the row's values.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub resolved: bool,
}

/// A column in which a row differs from its job. Long values are cut short.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, utoipa::ToSchema)]
#[serde(rename_all = "camelCase")]
pub struct Difference {
    /// The member of the payload. Empty if the payload is not an object.
    pub column: String,
    /// The row's value.
    pub in_file: String,
    /// The job's value.
    pub in_job: String,
}

impl Conflict {
    fn new(row: Row<'_>, job: Option<&JobId>, reason: &str, differences: Vec<Difference>) -> Self {
        let (line, key) = (row.sheet.map(|sheet| sheet.line), row.job.key.clone());
        Self { index: row.index, line, key, job: job.cloned(), reason: reason.into(), differences, resolved: false }
    }

    /// The conflict of a row whose key another process has taken during the import.
    pub(crate) fn unforeseen(index: usize, line: Option<u64>, job: &JobId) -> Self {
        let reason = "a job with other values has just taken its key".into();
        Self { index, line, key: None, job: Some(job.clone()), reason, differences: Vec::new(), resolved: false }
    }

    /// The conflict of a row that has counted on a job, which is now cancelled with another import.
    pub(crate) fn of_tie(tie: &Tie, key: Option<Label>) -> Self {
        let reason = "its job was cancelled with another import; import this file again".into();
        Self {
            index: tie.index,
            line: tie.line,
            key,
            job: Some(tie.job.clone()),
            reason,
            differences: Vec::new(),
            resolved: false,
        }
    }

    /// Such as `line 3`.
    pub fn place(&self) -> String {
        self.line.map_or_else(|| format!("item {}", self.index + 1), |line| format!("line {line}"))
    }
}

impl fmt::Display for Conflict {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let key = self.key.as_ref().map_or_default(|key| format!(", key {:?}", key.as_str()));
        write!(f, "{}{key}: ", self.place())?;
        for Difference { column, in_file, in_job } in &self.differences {
            let column = if column.is_empty() { "the payload" } else { column };
            write!(f, "{column} is {in_file:?} in the file and {in_job:?} in the job; ")?;
        }
        f.write_str(if self.resolved { "resolved, since its job was corrected" } else { &self.reason })?;
        self.job.as_ref().map_or(Ok(()), |id| write!(f, " ({id})"))
    }
}

fn differences(row: Row<'_>, stored: &Json, given: &Json) -> Vec<Difference> {
    let (stored, given) = (Cells::of(stored), Cells::of(given));
    let columns = given.0.keys().chain(stored.0.keys().filter(|column| !given.0.contains_key(*column)));
    let difference = |column: &String| Difference {
        column: column.excerpt(),
        in_file: given.text(column).excerpt(),
        in_job: stored.text(column).excerpt(),
    };
    columns.filter(|column| differs(row, column, &stored, &given)).map(difference).take(MAX_DIFFERENCES).collect()
}

fn situation(job: &JobView) -> &'static str {
    match job.state() {
        State::Succeeded => "its job has succeeded",
        State::Failed => "its job has failed",
        State::Cancelled => "its job was cancelled",
        _ => "its job has not finished",
    }
}

/// A row that is left out for the sake of a job.
struct LeftOut<'r> {
    row: Row<'r>,
    job: JobId,
    reason: Option<&'r str>,
    /// That of the job's payload, which outlives the job.
    digest: Option<i64>,
}

/// What the rows that are left out have to do with their jobs.
#[derive(Default)]
pub(crate) struct Comparison {
    /// In the order of the rows.
    pub(crate) conflicts: Vec<Conflict>,
    /// The indexes of all rows that were compared.
    pub(crate) compared: HashSet<usize>,
    /// The rows that repeat a job which may yet run.
    pub(crate) ties: Vec<Tie>,
    /// The rows that repeat a job of a cancelled import, each with the conflict that it has if that job does not run.
    withdrawn: Vec<(JobId, Conflict)>,
}

impl Comparison {
    /// Adds what a later comparison has found about further rows.
    pub(crate) fn extend(&mut self, later: Self) {
        let is_further = |index: usize| !self.compared.contains(&index);
        self.conflicts.extend(later.conflicts.into_iter().filter(|conflict| is_further(conflict.index)));
        self.ties.extend(later.ties.into_iter().filter(|tie| is_further(tie.index)));
        self.withdrawn.extend(later.withdrawn.into_iter().filter(|(_, conflict)| is_further(conflict.index)));
        self.compared.extend(later.compared);
    }
}

impl Importer {
    /// Compares the rows of a file that will be left out with the jobs that have their keys.
    pub(crate) async fn compare(&self, request: &ImportRequest, fates: &[Fate]) -> Result<Comparison> {
        let (config, mut comparison) = (self.config().await?, Comparison::default());
        let (mut left_out, mut unique) = (Vec::new(), Vec::new());
        for (row, fate) in rows_of(request).zip(fates) {
            match fate {
                Fate::Skipped(item) => {
                    left_out.push(LeftOut { row, job: item.id.clone(), reason: item.skipped.as_deref(), digest: None });
                }
                Fate::New if !row.job.attributes.replaces() => {
                    unique.extend(config.complete(row.job).dedup.as_ref().map(|dedup| (row, dedup.key.clone())));
                }
                _ => {}
            }
        }
        let mut first_rows = HashMap::<&Label, Row<'_>>::new();
        for some in unique.chunks(BATCH) {
            let owners = self.owners(some.iter().map(|(_, key)| key.clone()).collect()).await?;
            for &(row, ref key) in some {
                let first = *first_rows.entry(key).or_insert(row);
                if let Some(owner) = owners.get(key) {
                    left_out.push(LeftOut { row, job: owner.id.clone(), reason: None, digest: Some(owner.digest) });
                } else if first.index < row.index {
                    let conflict = |differences| Conflict::new(row, None, "an earlier row has its key", differences);
                    comparison.conflicts.extend(self.differences(row, &first.job.payload).map(conflict));
                    comparison.compared.insert(row.index);
                }
            }
        }
        if !left_out.is_empty() {
            let notation = self.notation(request.file.as_ref().and_then(|file| file.table.as_ref())).await?;
            for left in &mut left_out {
                left.row.notation = notation;
            }
        }
        let repeated = request.repeated().map(|(index, _)| index).collect();
        for some in left_out.chunks(ROWS_PER_READ) {
            self.compare_with_jobs(some, &repeated, &mut comparison).await?;
        }
        comparison.conflicts.sort_by_key(|conflict| conflict.index);
        Ok(comparison)
    }

    /// The `repeated` rows have their jobs' values, even if their columns differ.
    async fn compare_with_jobs(
        &self,
        rows: &[LeftOut<'_>],
        repeated: &HashSet<usize>,
        comparison: &mut Comparison,
    ) -> Result<()> {
        let jobs = self.ledger.jobs().by_ids(&rows.iter().map(|left| &left.job).collect::<Vec<_>>(), true).await?;
        for LeftOut { row, job: id, reason, digest } in rows {
            comparison.compared.insert(row.index);
            let conflict = |reason, differences| Conflict::new(*row, Some(id), reason, differences);
            let Some(job) = jobs.get(id).filter(|job| job.namespace == self.namespace) else {
                let key = super::dedup_key(row.job).filter(|_| digest.is_none() && row.origin.is_none());
                let owner = self.owners(Vec::from_iter(key.cloned())).await?.into_values().next();
                // The cells of a report cannot be told from a spreadsheet's respellings without the job.
                let digest = digest.or(owner.map(|owner| owner.digest));
                if row.origin.is_none() && digest != Some(self.digest_of(&row.job.payload)?) {
                    comparison.conflicts.push(conflict(PRUNED, Vec::new()));
                }
                continue;
            };
            match self.differences(*row, job.payload()).filter(|_| !repeated.contains(&row.index)) {
                Some(found) => comparison.conflicts.push(conflict(reason.unwrap_or(situation(job)), found)),
                None if job.state() == State::Succeeded || row.origin.is_some() => {}
                None if job.state() == State::Cancelled => {
                    // One that was cancelled by hand before it ran is left out as its operator wished.
                    let is_lost =
                        job.job.detail.is_withdrawn() || (job.job.is_withdrawn() && job.job.standing.fence > 0);
                    comparison.conflicts.extend(is_lost.then(|| conflict(CANCELLED_WITH_IMPORT, Vec::new())));
                }
                None => {
                    let (line, is_own) = (row.sheet.map(|sheet| sheet.line), job.job.is_withdrawn());
                    comparison.ties.push(Tie { index: row.index, line, job: id.clone(), is_own });
                    comparison
                        .withdrawn
                        .extend(is_own.then(|| (id.clone(), conflict(CANCELLED_WITH_IMPORT, Vec::new()))));
                }
            }
        }
        Ok(())
    }

    /// The digest that the ledger would keep of a payload.
    pub(crate) fn digest_of(&self, payload: &Json) -> Result<i64> {
        let mut payload = payload.clone();
        self.ledger.encryption().encrypt_payload(&mut payload).map(|()| acta_core::value::digest(&payload))
    }

    /// `None` if the row has the values of this payload. Encrypted values are not listed, since the list is stored.
    fn differences(&self, row: Row<'_>, stored: &Json) -> Option<Vec<Difference>> {
        if *stored == row.job.payload {
            return None;
        }
        let found = differences(row, &self.readable(stored), &self.readable(&row.job.payload));
        let is_secret = self.ledger.encrypts() || is_encrypted(stored) || is_encrypted(&row.job.payload);
        (!found.is_empty()).then(|| if is_secret { Vec::new() } else { found })
    }

    /// Lets the jobs of a cancelled import go on whose rows this file has sent again.
    pub(crate) async fn adopt_withdrawn(&self, comparison: &mut Comparison) -> Result<()> {
        for some in std::mem::take(&mut comparison.withdrawn).chunks(BATCH) {
            let amendments = some.iter().map(|(id, _)| (id.clone(), Amendment::Adopt)).collect();
            let results = self.ledger.jobs().amend(&self.namespace, amendments).await?;
            let ended = some.iter().zip(results).filter(|(_, result)| result.is_err());
            comparison.conflicts.extend(ended.map(|((_, conflict), _)| conflict.clone()));
        }
        comparison.conflicts.sort_by_key(|conflict| conflict.index);
        Ok(())
    }
}
