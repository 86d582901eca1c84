//! Imports that reach one queue at the same time. Each adds its jobs only if no other has since it compared its rows.

use acta::internal::{Records, random_hex};
use acta::ops::AddOutcome;
use acta_core::interface::{Record, RecordKind, Swap};
use acta_core::{Error, Json, Result};

use super::KEPT_MS;
use super::table::earlier_key;
use crate::matching::{Comparison, Fate, new_jobs};
use crate::{ImportRequest, Importer};

/// By `revision` and the queue. It gets a random value in each commit in which an import adds jobs.
const REVISIONS: Records<String> = Records::of(RecordKind::Request);
const SAME_ROWS: &str = "another import has just added some of the same rows; import the file again to see which";
const NEW_KEY: &str = "another import has just chosen a key for these columns; import the file again";

/// Which imports a queue has had. Read it before comparing rows with them.
pub(crate) type Revision = Option<Json>;

impl Importer {
    fn revision_key(&self) -> String {
        format!("revision {}", self.namespace)
    }

    pub(crate) async fn revision(&self) -> Result<Revision> {
        Ok(REVISIONS.get(&self.ledger, &self.revision_key()).await?.map(|stored| stored.version))
    }

    fn next_revision(&self, expected: Revision) -> Result<Swap> {
        let record = Record::new(RecordKind::Request.name(), &self.revision_key(), &random_hex::<8>()?)?;
        Ok(Swap { expected, record: record.expiring(self.ledger.clock().now().plus_ms(KEPT_MS)) })
    }

    /// Adds the new rows of a request, whose fates were decided at `revision`. If another import has come first, the rows
    /// are compared with it, and then added.
    pub(crate) async fn add_rows(
        &self,
        request: &ImportRequest,
        fates: &[Fate],
        (mut revision, comparison): (Revision, &mut Comparison),
    ) -> Result<AddOutcome> {
        loop {
            let jobs = request.plain_with(new_jobs(request, fates));
            match self.add_new(jobs, Some(self.next_revision(revision)?)).await {
                Err(error) if Swap::has_refused(&error) => revision = self.revision().await?,
                added => return added,
            }
            let later = self.fates(request).await?;
            if fates.iter().zip(&later).any(|(fate, later)| fate.is_new() && !later.is_new()) {
                return Err(Error::conflict(SAME_ROWS));
            }
            let (rows, later) = self.new_rows(request, fates).await?;
            self.check_later_imports(request, &rows, &revision).await?;
            comparison.extend(later);
            self.adopt_withdrawn(comparison).await?;
        }
    }

    /// Refuses a file that would have met a question if another import had come a moment sooner.
    pub(crate) async fn check_later_imports(
        &self,
        request: &ImportRequest,
        rows: &[usize],
        revision: &Revision,
    ) -> Result<()> {
        let Some(file) = &request.file else { return Ok(()) };
        if let Some(table) = file.table.as_ref().filter(|_| file.assumes_no_key == Some(true))
            && earlier_key(&self.earlier_tables().await?, table.columns.iter().map(String::as_str)).is_some()
        {
            return Err(Error::conflict(NEW_KEY));
        }
        let Some(asked) = file.repeats.as_ref().filter(|asked| asked.revision != *revision) else { return Ok(()) };
        let mut later = Vec::new();
        for printed in self.printed_imports().await? {
            let is_other = !asked.compared.contains(&printed.import.id) && !printed.is_of(request);
            if is_other && self.has_added(&printed.import).await? {
                later.push(printed);
            }
        }
        let repeats = self.repeats_among(request, rows, &later).await?;
        if repeats.is_empty() { Ok(()) } else { Err(Error::conflict(SAME_ROWS)) }
    }
}
