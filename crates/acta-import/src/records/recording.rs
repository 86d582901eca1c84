//! Adding the jobs of a file. The import is recorded first, so that no job names one that a crash has lost.

use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;

use acta::internal::MAX_WARNINGS;
use acta::internal::Records;
use acta::internal::grants::{Right, Scope};
use acta::internal::random_hex;
use acta::internal::text::TimeExt;
use acta::ops::Added;
use acta_core::interface::RecordKind;
use acta_core::model::{JobSpec, set_import};
use acta_core::{Error, Label, Name, Namespace, Result};

use super::repeats::{Repeats, gaps_in_key};
use super::ties::Tie;
use super::{IMPORTS, Import, ImportCounts, KEPT_MS};
use crate::matching::{Comparison, SheetRow};
use crate::{AddOutcome, Conflict, ImportOps, ImportRequest, ImportTable, Importer};

/// The latest import of each file, by queue and digest.
const FILES: Records<Name> = Records::of(RecordKind::Request);
const MAX_CORRECTED: usize = 20;

/// The file that a request was read from.
#[derive(Clone, Debug)]
pub(crate) struct SourceFile {
    pub(crate) name: String,
    pub(crate) sha256: String,
    /// For a table: the row of each job.
    pub(crate) rows: Vec<SheetRow>,
    pub(crate) table: Option<ImportTable>,
    /// The table has no key, and its sender has not said that this is meant.
    pub(crate) assumes_no_key: Option<bool>,
    /// If it was compared with the earlier imports: the rows that are left out for the sake of their jobs.
    pub(crate) repeats: Option<Repeats>,
}

impl SourceFile {
    pub(crate) fn lines(&self) -> Vec<u64> {
        self.rows.iter().map(|row| row.line).collect()
    }
}

/// The warning about a row that is left out because an earlier one has its key. The rows are given by their indexes.
pub(crate) fn repeated_key(lines: &[u64], first: usize, again: usize) -> String {
    let place = |index: usize| lines.get(index).map_or(format!("item {}", index + 1), |line| format!("line {line}"));
    format!(
        "{} is left out, because {} has the same key; if it is another item, give it a key of its own",
        place(again),
        place(first)
    )
}

/// [`repeated_key`] for the first rows that were duplicates of a job that the same file has added.
fn repeated_keys(lines: &[u64], items: &[Added]) -> Vec<String> {
    let created = items.iter().enumerate().filter(|(_, item)| item.created);
    let first_rows: HashMap<_, _> = created.map(|(index, item)| (&item.id, index)).collect();
    let left_out = items.iter().enumerate().filter(|(_, item)| !item.created && !item.replaced);
    let repeats = left_out.filter_map(|(again, item)| Some(repeated_key(lines, *first_rows.get(&item.id)?, again)));
    repeats.take(MAX_WARNINGS).collect()
}

/// The conflicts that were foreseen and have come about, and those with the jobs that others have added meanwhile.
fn conflicts_of(comparison: Comparison, lines: &[u64], items: &[Added]) -> Vec<Conflict> {
    let Comparison { mut conflicts, compared, .. } = comparison;
    conflicts.retain(|conflict| !items[conflict.index].created);
    for conflict in &mut conflicts {
        conflict.job = Some(items[conflict.index].id.clone());
    }
    let late = items.iter().enumerate().filter(|(index, item)| item.payload_differs && !compared.contains(index));
    conflicts.extend(late.map(|(index, item)| Conflict::unforeseen(index, lines.get(index).copied(), &item.id)));
    conflicts
}

/// The ties of the repeated rows, and those of the rows that have corrected a job.
fn ties_of(mut ties: Vec<Tie>, lines: &[u64], items: &[Added]) -> Vec<Tie> {
    ties.retain(|tie| !items[tie.index].created);
    for (index, item) in items.iter().enumerate().filter(|(_, item)| item.replaced && !item.is_repeat()) {
        ties.push(Tie { index, line: lines.get(index).copied(), job: item.id.clone(), is_own: true });
    }
    ties
}

fn file_key(queue: &Namespace, sha256: &str) -> Result<String> {
    if sha256.len() != 64 || !sha256.bytes().all(|byte| byte.is_ascii_hexdigit()) {
        return Err(Error::invalid("sha256", sha256, "must be 64 hexadecimal digits"));
    }
    Ok(format!("file {queue} {sha256}"))
}

impl Importer {
    pub(crate) fn new_import(&self, file: &SourceFile) -> Result<Import> {
        let now = self.ledger.clock().now();
        Ok(Import {
            // The ids sort by time.
            id: Name::trusted(format!("imp-{:011x}{}", now.as_millis(), random_hex::<3>()?)),
            queue: self.namespace.clone(),
            file: Label::new("fileName", &file.name)?,
            sha256: file.sha256.clone(),
            actor: self.ledger.author().actor.clone(),
            sent_at: now,
            added_at: None,
            job_name: None,
            has_unnamed: false,
            rows: 0,
            added: 0,
            keyless: 0,
            replaced: 0,
            corrects: Vec::new(),
            counts: ImportCounts::default(),
            counted_at: now,
            expected_at: None,
            finished_at: None,
            conflicts: 0,
            resolved: 0,
            handled: None,
            cancelled_at: None,
            table: file.table.clone(),
        })
    }
}

impl Import {
    pub(super) fn has_done_nothing(&self) -> bool {
        self.added + self.replaced + self.conflicts == 0
    }
}

impl ImportOps<'_> {
    async fn earlier_import(&self, queue: &Namespace, sha256: &str) -> Result<Option<Import>> {
        let Some(id) = FILES.get(&self.ledger, &file_key(queue, sha256)?).await? else { return Ok(None) };
        match IMPORTS.get(&self.ledger, id.value.as_str()).await? {
            Some(stored) if stored.value.has_done_nothing() => self.recount(stored).await.map(Some),
            stored => Ok(stored.map(|stored| stored.value)),
        }
    }

    fn describe_repeat(&self, import @ Import { id, queue, file, actor, sent_at, .. }: &Import) -> String {
        if import.has_done_nothing() {
            return format!("an import of the same file began at {}, but has added nothing so far", sent_at.absolute());
        }
        let when = format!("the same file was already sent at {}", sent_at.absolute());
        match actor.as_ref().filter(|_| self.rights.sees(queue)) {
            Some(actor) => format!("{when}, by {actor} as {file} (import {id})"),
            None => when,
        }
    }

    pub(crate) async fn repeated_file_warning(&self, queue: &Namespace, sha256: &str) -> Result<Option<String>> {
        Ok(self.earlier_import(queue, sha256).await?.map(|earlier| self.describe_repeat(&earlier)))
    }

    async fn remember_file(&self, import: &Import) -> Result<()> {
        let key = file_key(&import.queue, &import.sha256)?;
        let read = FILES.get(&self.ledger, &key).await?.map(|stored| stored.version);
        FILES.put(&self.ledger, &key, read, &import.id, import.sent_at.plus_ms(KEPT_MS)).await.map(drop)
    }

    pub(crate) async fn import_file(
        &self,
        queue: &Importer,
        mut import: Import,
        mut request: ImportRequest,
    ) -> Result<AddOutcome> {
        let (id, mut warnings) = (Arc::new(import.id.clone()), Vec::new());
        let needs_name = request.jobs.iter().any(|job| job.name.is_none());
        let name = if needs_name { queue.name_for_rows(&mut warnings).await? } else { None };
        for job in &mut request.jobs {
            job.name = job.name.take().or_else(|| name.clone());
            set_import(&mut job.attributes, Some(Arc::clone(&id)));
        }
        (import.has_unnamed, import.job_name) = (needs_name && name.is_none(), name);
        import.rows = request.jobs.len() as u64;
        let config = queue.config().await?;
        let is_keyless = |job: &&JobSpec| {
            let is_unique = job.dedup.is_some() || (config.unique_keys && job.key.is_some());
            !is_unique || !gaps_in_key(job, import.table.as_ref()).is_empty()
        };
        import.keyless = request.jobs.iter().filter(is_keyless).count() as u64;
        let is_operator = self.rights.may(Right::Operate, Scope::Queue(&import.queue));
        if let Some(table) = import.table.as_mut().filter(|_| !is_operator) {
            queue.keep_earlier_layout(table).await?;
        }
        let earlier = self.earlier_import(&import.queue, &import.sha256).await?;
        import.save(&self.ledger, None).await?;
        if earlier.is_none() {
            self.remember_file(&import).await?;
        }
        let corrects = request.origins.is_some();
        let lines = request.file.as_ref().map_or_default(SourceFile::lines);
        let added = queue.add_file(&import, &request).await;
        // Recording a large file needs the memory.
        drop(request);
        let (mut outcome, mut comparison) = match added {
            Err(error) if !error.is_outcome_unknown() => {
                // If this fails too, the first error says why.
                let _ = self.forget_import(&import).await;
                return Err(error);
            }
            outcome => outcome?,
        };
        let ties = ties_of(std::mem::take(&mut comparison.ties), &lines, &outcome.items);
        outcome.conflicts = conflicts_of(comparison, &lines, &outcome.items);
        // The same request was sent again, after its answer was lost.
        let is_repeat =
            outcome.items.iter().all(|item| item.state.is_none()) && outcome.items.iter().any(Added::is_repeat);
        let are_recorded = is_repeat && earlier.as_ref().is_some_and(|earlier| earlier.conflicts > 0);
        let conflicts = if are_recorded { &[][..] } else { &outcome.conflicts };
        // The jobs are added, so a failure here must not fail the call. The next count repairs the record.
        let ties = if is_repeat { &[][..] } else { &ties };
        match self.complete(import.clone(), &outcome.items, conflicts, ties, corrects).await {
            Ok(recorded) => {
                outcome.import = recorded;
                if !is_repeat && let Err(error) = queue.supersede_conflicts(&import, is_operator).await {
                    warnings.push(format!("the conflicts of an earlier import of this file stay open: {error}"));
                }
            }
            Err(error) => warnings.push(format!("the import {id} was not recorded in full: {error}")),
        }
        if is_repeat {
            outcome.import = outcome.import.or(earlier.filter(|earlier| earlier.actor == self.ledger.author().actor));
        } else {
            warnings.extend(earlier.map(|earlier| self.describe_repeat(&earlier)));
        }
        outcome.conflicts_in =
            outcome.import.as_ref().filter(|import| import.conflicts > 0).map(|import| import.id.clone());
        outcome.import.take_if(|import| import.has_only_conflicts());
        self.conceal_values(&queue.namespace, &mut outcome.conflicts);
        warnings.extend(repeated_keys(&lines, &outcome.items));
        outcome.warnings.splice(..0, warnings);
        Ok(outcome)
    }

    /// The right to add is no right to read the jobs of others.
    pub(crate) fn conceal_values(&self, queue: &Namespace, conflicts: &mut [Conflict]) {
        for conflict in conflicts.iter_mut().filter(|_| !self.rights.sees(queue)) {
            conflict.differences.clear();
        }
    }

    async fn forget_import(&self, import @ Import { id, .. }: &Import) -> Result<()> {
        while let Some(stored) = IMPORTS.get(&self.ledger, id.as_str()).await? {
            IMPORTS.remove(&self.ledger, id.as_str(), stored.version).await?;
        }
        Importer::new(&self.ledger, &import.queue).forget_prints(import).await
    }

    /// Records what the file has done. An import that has done nothing is forgotten.
    async fn complete(
        &self,
        mut import: Import,
        items: &[Added],
        conflicts: &[Conflict],
        ties: &[Tie],
        corrects: bool,
    ) -> Result<Option<Import>> {
        // What the first try of a repeated request has done belongs to the import of that try.
        let own = items.iter().filter(|item| !item.is_repeat());
        let replaced: Vec<_> = own.clone().filter(|item| item.replaced).map(|item| &item.id).collect();
        let mut created = own.filter(|item| item.created);
        (import.added, import.replaced) = (created.clone().count() as u64, replaced.len() as u64);
        import.finished_at = (import.added == 0).then_some(import.sent_at);
        import.keep_conflicts(&self.ledger, conflicts).await?;
        import.keep_ties(&self.ledger, ties).await?;
        if import.has_done_nothing() {
            return self.forget_import(&import).await.map(|()| None);
        }
        let (jobs, last) = (self.ledger.jobs(), Vec::from_iter(created.next_back().map(|item| &item.id)));
        import.added_at = jobs.by_ids(&last, false).await?.into_values().next().map(|job| job.job.identity.created_at);
        import.counts.remaining = import.added;
        if corrects {
            let corrected = jobs.by_ids(&replaced, false).await?;
            let ids: BTreeSet<_> = corrected.values().filter_map(|job| job.job.identity.attributes.import()).collect();
            import.corrects = ids.into_iter().rev().take(MAX_CORRECTED).cloned().collect();
        }
        while let Some(stored) = IMPORTS.get(&self.ledger, import.id.as_str()).await? {
            import.cancelled_at = stored.value.cancelled_at;
            if import.save(&self.ledger, Some(stored.version)).await? {
                break;
            }
        }
        if !import.has_only_conflicts() {
            self.remember_file(&import).await?;
        }
        for id in &import.corrects {
            if let Some(stored) = IMPORTS.get(&self.ledger, id.as_str()).await? {
                self.recount(stored).await?;
            }
        }
        Ok(Some(import))
    }
}
