//! What a file has given, and the last questions before it is added.

use acta::ops::Restart;
use acta_core::model::JobSpec;

use crate::file::errors::ImportError;
use crate::file::outline::{Outline, ShownRow};
use crate::file::questions::{Cause, Choice, Choices, Doubts, Question, place};
use crate::file::syntax::{REPLACE_FAILED, Syntax};
use crate::matching::SheetRow;
use crate::records::repeats::Repeats;
use crate::records::table::Cells;
use crate::{Exported, ImportMapping, ImportRequest, ImportTable, Importer};

#[derive(Debug, Default)]
pub struct Imported {
    /// While a question is open, only those that are certain.
    pub jobs: Vec<JobSpec>,
    pub questions: Vec<Question>,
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
    /// The table has no key, and its sender has not said that this is meant.
    pub(crate) assumes_no_key: bool,
    pub(crate) choices: Choices,
    pub(crate) syntax: Syntax,
}

/// What the sender wants done with the items.
#[derive(Clone, Debug, Default)]
pub struct Intent {
    pub replaces_failed: bool,
    /// What becomes of the saved steps of a replaced job.
    pub steps: Restart,
    /// An idempotency key, and the digest of the request.
    pub key_and_digest: Option<(String, String)>,
}

/// `indexes` are in ascending order.
fn remove<T>(list: &mut Vec<T>, indexes: &[usize]) {
    let mut counted = 0..;
    list.retain(|_| counted.next().is_none_or(|index| indexes.binary_search(&index).is_err()));
}

impl Imported {
    /// Items that do not come from a file.
    pub fn of(jobs: Vec<JobSpec>) -> Self {
        Self { jobs, ..Self::default() }
    }

    /// Takes the jobs, as a request to add them or to replace failed ones. The inner error has every open question.
    pub async fn request(
        &mut self,
        queue: &Importer,
        intent: &Intent,
    ) -> acta_core::Result<Result<ImportRequest, ImportError>> {
        if let Err(refusal) = self.check_copies(queue, intent) {
            return Ok(Err(refusal));
        }
        let mut request = ImportRequest::new(std::mem::take(&mut self.jobs));
        request.key_and_digest.clone_from(&intent.key_and_digest);
        if let Some(name) = &self.file_name {
            request =
                request.imported_from(name, &self.sha256).with_rows(std::mem::take(&mut self.rows), self.table.take());
        }
        if let Some(file) = &mut request.file {
            file.assumes_no_key = self.assumes_no_key.then_some(true);
        }
        if intent.replaces_failed {
            request = request.replacing_failed(self.origins.clone()).with_steps(&intent.steps);
        }
        if self.choices.of_cause(Cause::Repeat) != Some(Choice::Take) {
            let repeats = queue.repeats(&request).await?;
            self.settle_repeats(&mut request, repeats);
        }
        Ok(self.check_answered().map(|()| request))
    }

    /// Fails with the open questions, if there are any.
    pub fn check_answered(&mut self) -> Result<(), ImportError> {
        if self.questions.is_empty() {
            return Ok(());
        }
        let (questions, outline) = (std::mem::take(&mut self.questions), self.outline.take().map(Box::new));
        Err(ImportError { questions, outline, message: String::new() })
    }

    /// Leaves out these rows, or asks about them. One whose job may yet be cancelled stays in the request, to be tied to
    /// that job.
    fn settle_repeats(&mut self, request: &mut ImportRequest, mut repeats: Repeats) {
        let Some(file) = &mut request.file else { return };
        // The items of a JSON file are counted instead.
        let line = |index: usize| file.rows.get(index).map_or(index as u64 + 1, |row| row.line);
        let choice = |index: usize| self.choices.of_line(line(index)).or(self.choices.of_cause(Cause::Repeat));
        let (mut doubts, mut lines, mut removed) = (Doubts::default(), Vec::new(), Vec::new());
        for (index, job) in
            std::mem::take(&mut repeats.rows).into_iter().filter(|(index, _)| *index < request.jobs.len())
        {
            let show = || {
                let cells = Cells::of(&request.jobs[index].payload);
                let texts: Vec<_> = cells.0.keys().map(|column| cells.text(column)).collect();
                ShownRow::new(line(index), texts.iter().map(String::as_str))
            };
            match choice(index) {
                None => doubts.note(Cause::Repeat, line(index), show),
                Some(Choice::Skip) => {
                    lines.push(line(index));
                    match job {
                        Some(_) => _ = repeats.rows.insert(index - removed.len(), job),
                        None => removed.push(index),
                    }
                }
                Some(Choice::Take) => {}
            }
        }
        self.questions.extend(doubts.questions(self.syntax));
        if !lines.is_empty() {
            self.warnings.push(format!("{}: left out as {}", place(&lines), Cause::Repeat.noun()));
        }
        remove(&mut request.jobs, &removed);
        remove(&mut file.rows, &removed);
        request.origins.iter_mut().for_each(|origins| remove(origins, &removed));
        file.repeats = Some(repeats);
    }

    /// Keeps the mapping for the queue if the file was a table, and not a report. The items are added by then, so a
    /// failure is only a warning.
    pub async fn remember(&self, queue: &Importer, mapping: &ImportMapping) -> Option<String> {
        if self.columns.is_empty() {
            return None;
        }
        queue.remember_mapping(mapping).await.err().map(|error| format!("the mapping was not remembered: {error}"))
    }

    /// Refuses to add a queue's own jobs again from its report, and warns if a report is added to another queue.
    fn check_copies(&mut self, queue: &Importer, intent: &Intent) -> Result<(), ImportError> {
        if self.origins.is_empty() || intent.replaces_failed {
            return Ok(());
        }
        let (option, own) = (self.syntax.name(REPLACE_FAILED), format!("{}-item-", queue.namespace().name()));
        if self.origins.iter().flatten().any(|origin| origin.id.as_str().starts_with(&own)) {
            return Err(ImportError::new(format!(
                "this is a report of the same queue, whose items would be added twice; {option} corrects the failed \
                 ones, or clear the ids to add copies"
            )));
        }
        self.warnings
            .push(format!("the rows of this report become new items; {option} corrects the failed ones instead"));
        Ok(())
    }
}
