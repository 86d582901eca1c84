//! Fingerprints of the rows that have no unique key. They outlive their jobs, and show when such a row is sent again.

use std::collections::{BTreeMap, HashMap};
use std::fmt::Write as _;

use acta::internal::grants::Right;
use acta::internal::{Records, random_hex, sha256};
use acta::ops::JobView;
use acta_core::interface::{JobQuery, RecordKind};
use acta_core::model::JobSpec;
use acta_core::value::envelope::is_encrypted;
use acta_core::{Identity, Json, Label, Namespace, Result, State};
use serde::{Deserialize, Serialize};
use sha2::{Digest as _, Sha256};

use super::table::Cells;
use super::{IMPORTS, Import, KEPT_MS, SourceFile};
use crate::matching::Fate;
use crate::remote::perform;
use crate::spelling::{NOTATIONS, values_by_notation};
use crate::{ImportOps, ImportRequest, ImportTable, Importer, Imports};

/// By `prints`, the queue, the import and a random name.
const PAGES: Records<Page> = Records::of(RecordKind::Conflicts);
const PAGE: usize = 10_000;
/// The hexadecimal digits of one print.
const DIGITS: usize = 16;

#[derive(Serialize, Deserialize)]
struct Page {
    /// The digest of the idempotency key under which the rows were sent.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    request: Option<String>,
    prints: String,
}

/// A row's print in each notation of numbers and dates. They differ only if a cell has two meanings.
struct Print([u64; NOTATIONS]);

impl Print {
    /// Each with its notation mixed in, so that `03/04` does not match `04/03` as read the other way.
    fn tagged(&self) -> impl Iterator<Item = u64> {
        self.0.iter().zip(1..).map(|(print, tag)| print ^ tag)
    }

    fn stored(&self) -> Vec<u64> {
        if self.0 == [self.0[0]; NOTATIONS] { vec![self.0[0]] } else { self.tagged().collect() }
    }
}

/// How many earlier rows have each print.
#[derive(Default)]
struct Earlier(HashMap<u64, usize>);

impl Earlier {
    fn add(&mut self, prints: impl IntoIterator<Item = u64>) {
        for print in prints {
            *self.0.entry(print).or_default() += 1;
        }
    }

    /// Takes one row with this print, so that it matches no other. Returns whether there was one.
    fn take(&mut self, print: &Print) -> bool {
        let mut take =
            |print: u64| self.0.get_mut(&print).filter(|count| **count > 0).map(|count| *count -= 1).is_some();
        print.0.iter().any(|print| take(*print)) || print.tagged().filter(|print| take(*print)).count() > 0
    }
}

/// Whether a job was cancelled with its import, and has left its row free for another file.
pub(crate) fn has_made_way(job: &JobView) -> bool {
    job.state() == State::Cancelled && job.job.detail.is_withdrawn()
}

/// The columns by which the rows of two tables are compared, as the earlier and the new one name them. Without columns,
/// whole payloads are compared.
fn comparable(earlier: Option<&ImportTable>, new: Option<&ImportTable>) -> Option<(Vec<String>, Vec<String>)> {
    let earlier = earlier.map_or_default(|table| table.columns.clone());
    let Some(new) = new.map(|table| &table.columns).filter(|_| !earlier.is_empty()) else {
        return Some((earlier.clone(), earlier));
    };
    let shared: Vec<_> = earlier.iter().filter(|column| new.contains(column)).cloned().collect();
    let added = new.iter().filter(|column| !earlier.contains(column));
    if new.len() == earlier.len() {
        // The new headings stand for those that are gone, in their order.
        let mut added = added;
        let renamed =
            earlier.iter().filter_map(|column| if shared.contains(column) { Some(column) } else { added.next() });
        return Some((earlier.clone(), renamed.cloned().collect()));
    }
    (2 * shared.len() > earlier.len().min(new.len())).then(|| (shared.clone(), shared))
}

fn request_of(request: &ImportRequest) -> Option<String> {
    request.key_and_digest.as_ref().map(|(key, _)| sha256(key))
}

impl Import {
    fn pages(&self) -> String {
        format!("prints {} {} ", self.queue, self.id)
    }

    fn columns(&self) -> &[String] {
        self.table.as_ref().map_or(&[], |table| &table.columns)
    }

    /// Release 0.5 has recorded no such count.
    pub(crate) fn has_keyless_rows(&self) -> bool {
        self.keyless > 0 || self.table.as_ref().is_some_and(|table| table.key_columns.is_empty())
    }
}

impl Importer {
    /// The indexes of the rows that would be added, although an earlier import without unique keys had the same values.
    /// For a row that has no unique key itself, every earlier import counts.
    pub(crate) async fn repeats(&self, request: &ImportRequest) -> Result<Vec<usize>> {
        if request.file.is_none() || request.jobs.is_empty() {
            return Ok(Vec::new());
        }
        let encrypted = self.ledger.encrypts().then(|| self.encrypted(request.clone())).transpose()?;
        perform(&self.ledger).repeats(self.namespace.clone(), encrypted.as_ref().unwrap_or(request)).await
    }

    /// Only the keyed digest of an encrypted payload may be stored, so another spelling gives another print.
    fn print(&self, payload: &Json, lane: Option<&Label>, columns: &[String]) -> Result<Print> {
        let mut texts = [(); NOTATIONS].map(|()| lane.map_or_default(ToString::to_string));
        if columns.is_empty() || self.ledger.encrypts() || is_encrypted(payload) {
            let digest = self.digest_of(payload)?;
            texts.iter_mut().for_each(|text| _ = write!(text, "\0{digest}"));
        } else {
            let cells = Cells::of(payload);
            for cell in columns.iter().map(|column| cells.text(column)) {
                for (text, value) in texts.iter_mut().zip(values_by_notation(&cell)) {
                    text.extend(["\0", &value]);
                }
            }
        }
        let hash = |text: &String| Sha256::digest(text).first_chunk().map_or(0, |bytes| u64::from_be_bytes(*bytes));
        let first = hash(&texts[0]);
        Ok(Print(texts.each_ref().map(|text| if *text == texts[0] { first } else { hash(text) })))
    }

    async fn save_prints(&self, import: &Import, prints: &[u64], request: Option<String>) -> Result<()> {
        for some in prints.chunks(PAGE) {
            let prints = hex::encode(some.iter().flat_map(|print| print.to_be_bytes()).collect::<Vec<_>>());
            let (key, page) = (import.pages() + &random_hex::<8>()?, Page { request: request.clone(), prints });
            PAGES.put(&self.ledger, &key, None, &page, import.sent_at.plus_ms(KEPT_MS)).await?;
        }
        Ok(())
    }

    /// Call it before the jobs are added, so that a crash cannot leave them unknown.
    pub(crate) async fn keep_prints(&self, import: &Import, request: &ImportRequest, jobs: &[&JobSpec]) -> Result<()> {
        let mut prints = Vec::new();
        for job in jobs.iter().filter(|_| import.keyless > 0) {
            prints.extend(self.print(&job.payload, job.lane.as_ref(), import.columns())?.stored());
        }
        self.save_prints(import, &prints, request_of(request)).await
    }

    /// Adds the print of a corrected row, so that the sheet is known both before and after it is mended.
    pub(crate) async fn keep_corrected_print(&self, job: &Identity, payload: &Json) -> Result<()> {
        let import = if job.dedup_key.is_none() { Imports::of(&self.ledger).of_job(job).await? } else { None };
        let Some(import) = import.filter(|import| import.keyless > 0) else { return Ok(()) };
        self.save_prints(&import, &self.print(payload, job.lane.as_ref(), import.columns())?.stored(), None).await
    }

    pub(crate) async fn forget_prints(&self, import: &Import) -> Result<()> {
        let pages = if import.keyless > 0 { PAGES.all(&self.ledger, &import.pages()).await? } else { Vec::new() };
        for page in pages {
            PAGES.remove(&self.ledger, &page.key, page.version).await?;
        }
        Ok(())
    }

    /// Adds the rows of an import as these columns show them: from its prints if it has such, or else from its jobs.
    async fn recall(
        &self,
        import: &Import,
        columns: &[String],
        request: Option<&str>,
        earlier: &mut Earlier,
    ) -> Result<()> {
        let pages = if import.keyless > 0 { PAGES.all(&self.ledger, &import.pages()).await? } else { Vec::new() };
        // A request that is sent again does not repeat its own rows.
        if request.is_some() && pages.iter().any(|page| page.value.request.as_deref() == request) {
            return Ok(());
        }
        let is_stored = import.keyless > 0 && columns == import.columns();
        for page in pages.iter().filter(|_| is_stored) {
            let prints = page.value.prints.as_bytes().chunks(DIGITS).filter_map(|digits| str::from_utf8(digits).ok());
            earlier.add(prints.filter_map(|digits| u64::from_str_radix(digits, 16).ok()));
        }
        if is_stored && import.cancelled_at.is_none() {
            return Ok(());
        }
        let visit = |job: JobView| {
            let print = || self.print(job.payload(), job.job.identity.lane.as_ref(), columns);
            match (is_stored, has_made_way(&job)) {
                (true, true) => _ = earlier.take(&print()?),
                (false, false) => earlier.add(print()?.stored()),
                _ => {}
            }
            Ok(())
        };
        self.ledger.jobs().for_each(JobQuery::new().import(import.id.as_str()), visit).await.map(drop)
    }
}

impl ImportOps<'_> {
    /// [`Importer::repeats`] for the caller.
    pub(crate) async fn repeats(&self, namespace: &Namespace, request: &ImportRequest) -> Result<Vec<usize>> {
        let queue = self.queue(Right::Add, namespace)?;
        let Some(SourceFile { table, .. }) = &request.file else { return Ok(Vec::new()) };
        let config = queue.config().await?;
        let is_new = |index: &usize| {
            request.origins.as_ref().is_none_or(|origins| origins.get(*index).is_none_or(Option::is_none))
        };
        let (keyed, keyless): (Vec<_>, Vec<_>) = (0..request.jobs.len())
            .filter(is_new)
            .partition(|index| config.complete(&request.jobs[*index]).dedup.is_some());

        // By the new table's columns, and by whether rows with unique keys are compared too.
        let (mut groups, own) = (BTreeMap::<_, Earlier>::new(), request_of(request));
        for import in queue.latest_imports().await? {
            let is_relevant = import.has_keyless_rows() || (!keyless.is_empty() && import.table.is_some());
            let columns = comparable(import.table.as_ref(), table.as_ref()).filter(|_| is_relevant);
            if let Some((earlier, new)) = columns
                && self.has_added(&import).await?
            {
                let group = groups.entry((new, import.has_keyless_rows())).or_default();
                queue.recall(&import, &earlier, own.as_deref(), group).await?;
            }
        }
        let mut is_repeat = vec![false; request.jobs.len()];
        for ((columns, covers_keyed), mut earlier) in groups {
            for &index in keyless.iter().chain(keyed.iter().filter(|_| covers_keyed)) {
                let JobSpec { payload, lane, .. } = &request.jobs[index];
                is_repeat[index] = is_repeat[index] || earlier.take(&queue.print(payload, lane.as_ref(), &columns)?);
            }
        }
        // A row that its key keeps out needs no question.
        if keyed.iter().any(|index| is_repeat[*index]) {
            let fates = queue.fates(request).await?;
            let compared = queue.compare(request, &fates).await?.compared;
            for index in keyed {
                is_repeat[index] &= matches!(fates[index], Fate::New) && !compared.contains(&index);
            }
        }
        Ok((0..is_repeat.len()).filter(|index| is_repeat[*index]).collect())
    }

    /// Whether an import has added jobs, even if its sender was interrupted before it could record that.
    pub(crate) async fn has_added(&self, import: &Import) -> Result<bool> {
        if import.added > 0 || import.finished_at.is_some() {
            return Ok(import.added > 0);
        }
        let Some(stored) = IMPORTS.get(&self.ledger, import.id.as_str()).await? else { return Ok(false) };
        Ok(self.recount(stored).await?.added > 0)
    }
}
