//! What a file has given.

use acta_core::Namespace;
use acta_core::model::JobSpec;

use crate::file::errors::{ImportError, Outline, Result};
use crate::file::options::normalized;
use crate::file::syntax::{MAP, REPLACE_FAILED, Syntax};
use crate::matching::SheetRow;
use crate::{Exported, ImportMapping, ImportRequest, ImportTable, Importer};

#[derive(Debug, Default)]
pub struct Imported {
    pub jobs: Vec<JobSpec>,
    /// For a report: the job that each item was exported from. Otherwise empty.
    pub origins: Vec<Option<Exported>>,
    /// For a table: the row of each item.
    pub rows: Vec<SheetRow>,
    /// The name under which the file is recorded as an import.
    pub file_name: Option<String>,
    pub sha256: String,
    /// The headings of a table that is not a report, and how its cells were read.
    pub columns: Vec<String>,
    pub table: Option<ImportTable>,
    pub outline: Option<Outline>,
    /// Which columns became fields.
    pub notes: Vec<String>,
    pub warnings: Vec<String>,
}

impl Imported {
    /// Takes the jobs, as a request to add them or to replace failed ones.
    pub fn request(&mut self, replaces_failed: bool) -> ImportRequest {
        let mut request = ImportRequest::new(std::mem::take(&mut self.jobs));
        if let Some(name) = &self.file_name {
            request =
                request.imported_from(name, &self.sha256).with_rows(std::mem::take(&mut self.rows), self.table.take());
        }
        if replaces_failed { request.replacing_failed(self.origins.clone()) } else { request }
    }

    /// Keeps the mapping for the queue if the file was a table, and not a report. The items are added by then, so a
    /// failure is only a warning.
    pub async fn remember(&self, queue: &Importer, mapping: &ImportMapping) -> Option<String> {
        if self.columns.is_empty() {
            return None;
        }
        queue.remember_mapping(mapping).await.err().map(|error| format!("the mapping was not remembered: {error}"))
    }

    /// Warns of what the user probably did not intend, and refuses to add a queue's own jobs again. `mapping` is the
    /// one that the queue remembers.
    pub fn check_intent(
        &mut self,
        queue: &Namespace,
        replaces_failed: bool,
        mapping: Option<&ImportMapping>,
        syntax: Syntax,
    ) -> Result<()> {
        if !self.origins.is_empty() && !replaces_failed {
            let (option, own) = (syntax.name(REPLACE_FAILED), format!("{}-item-", queue.name()));
            if self.origins.iter().flatten().any(|origin| origin.id.as_str().starts_with(&own)) {
                return Err(ImportError::new(format!(
                    "this is a report of the same queue, whose items would be added twice; {option} corrects the failed \
                     ones, or clear the ids to add copies"
                )));
            }
            self.warnings
                .push(format!("the rows of this report become new items; {option} corrects the failed ones instead"));
        }
        let keys = mapping.map_or_default(|mapping| mapping.columns_of("key"));
        let is_heading = |column: &&str| self.columns.iter().any(|heading| normalized(heading) == normalized(column));
        if !keys.is_empty() && keys.iter().all(is_heading) && self.jobs.iter().all(|job| job.key.is_none()) {
            let columns = keys.iter().map(|column| format!("{column:?}")).collect::<Vec<_>>().join(" and ");
            let options =
                keys.iter().map(|column| syntax.with(MAP, &format!("key={column}"))).collect::<Vec<_>>().join(" ");
            self.warnings
                .push(format!("earlier files had their keys in {columns}, but these items have none; add {options}"));
        }
        Ok(())
    }
}
