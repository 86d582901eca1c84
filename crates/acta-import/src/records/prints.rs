//! Fingerprints of the rows that have no unique key. They outlive their jobs, and show when such a row is sent again.

use std::borrow::Cow;
use std::collections::BTreeMap;

use acta::Encryption;
use acta::internal::{Records, random_hex, sha256};
use acta::ops::JobView;
use acta_core::interface::RecordKind;
use acta_core::model::JobSpec;
use acta_core::value::digest;
use acta_core::value::envelope::Envelope;
use acta_core::{Identity, Json, Label, Result, State};
use serde::{Deserialize, Serialize};
use sha2::{Digest as _, Sha256};

use super::table::Cells;
use super::{IMPORTS, Import, KEPT_MS};
use crate::spelling::{NOTATIONS, values_by_notation};
use crate::{ImportRequest, ImportTable, Importer, Imports};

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

/// An import with the prints that it has stored.
pub(crate) struct Printed {
    pub(crate) import: Import,
    pages: Vec<Page>,
}

impl Printed {
    pub(super) fn prints(&self) -> impl Iterator<Item = u64> {
        let digits = self.pages.iter().flat_map(|page| page.prints.as_bytes().chunks(DIGITS));
        digits.filter_map(|digits| u64::from_str_radix(str::from_utf8(digits).ok()?, 16).ok())
    }

    /// Whether it was sent under the idempotency key of this request.
    pub(super) fn is_of(&self, request: &ImportRequest) -> bool {
        request_of(request).is_some_and(|key| self.pages.iter().any(|page| page.request.as_ref() == Some(&key)))
    }
}

/// A row's print in each notation of numbers and dates. They differ only if a cell has two meanings.
#[derive(Clone)]
pub(super) struct Print([u64; NOTATIONS]);

impl Print {
    /// An encrypted payload has no cells, so only the same text under the same key has its print.
    pub(super) fn of(values @ Values { payload, key, lane }: Values<'_>, view: &View) -> Self {
        if let Some(envelope) = Envelope::of(payload) {
            return Self::of_text(&envelope.sealed, values, view);
        } else if view.columns.is_empty() {
            return Self::of_text(&digest(payload).to_string(), values, view);
        }
        let [key, lane] = [key, lane].map(|label| label.map_or("", Label::as_str));
        let cells = Cells::of(payload);
        let text = |column| if view.key.as_ref() == Some(column) { key.into() } else { cells.text(column) };
        let texts: Vec<_> = view.columns.iter().map(text).collect();
        let values: Vec<_> = texts.iter().map(|text| values_by_notation(text)).collect();
        // A lane that comes from a column makes no difference of its own.
        let lane =
            if !lane.is_empty() && cells.0.keys().any(|column| cells.text(column).trim() == lane) { "" } else { lane };
        let print = |notation: usize| {
            let mut values: Vec<&Cow<'_, str>> = values.iter().map(|value| &value[notation]).collect();
            values[view.columns.len() - view.unordered..].sort_unstable();
            hash([lane].into_iter().chain(values.into_iter().map(AsRef::as_ref)))
        };
        let has_one_meaning = values.iter().all(|value| value.iter().all(|other| *other == value[0]));
        Self(if has_one_meaning { [print(0); NOTATIONS] } else { std::array::from_fn(print) })
    }

    fn of_text(text: &str, Values { key, lane, .. }: Values<'_>, view: &View) -> Self {
        let key = key.filter(|_| view.columns.is_empty() || view.key.is_some());
        let [key, lane] = [key, lane].map(|label| label.map_or("", Label::as_str));
        Self([hash([lane, key, text]); NOTATIONS])
    }

    /// The print under each encryption key. A plain one would let a reader of the ledger guess the row.
    fn under_each_key(&self, encryption: &Encryption) -> Vec<Self> {
        let mut prints = vec![Self([0; NOTATIONS]); encryption.key_ids().len()];
        for (notation, plain) in self.0.iter().enumerate() {
            for (print, sealed) in prints.iter_mut().zip(encryption.under_each_key(&plain.to_string())) {
                print.0[notation] = hash([sealed.as_str()]);
            }
        }
        prints
    }

    /// Each with its notation mixed in, so that `03/04` does not match `04/03` as read the other way.
    pub(super) fn tagged(&self) -> impl Iterator<Item = u64> {
        self.0.iter().zip(1..).map(|(print, tag)| print ^ tag)
    }

    /// What it has in common with a row that has only one meaning.
    pub(super) fn plain(&self) -> [u64; NOTATIONS] {
        self.0
    }

    pub(super) fn stored(&self) -> Vec<u64> {
        if self.0 == [self.0[0]; NOTATIONS] { vec![self.0[0]] } else { self.tagged().collect() }
    }
}

/// The cells from which a print is made. Without columns, it is made from the whole payload.
#[derive(Clone, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct View {
    /// An empty name stands for an empty cell.
    pub(super) columns: Vec<String>,
    /// How many of the last columns may be in any order.
    pub(super) unordered: usize,
    /// The column that has left the payload to become the key.
    pub(super) key: Option<String>,
}

impl View {
    /// All columns of a table.
    pub(super) fn of(table: Option<&ImportTable>) -> Self {
        let Some(ImportTable { columns, key_columns, .. }) = table else { return Self::default() };
        let key = key_columns.iter().find(|column| !columns.is_empty() && !columns.contains(column)).cloned();
        Self { columns: columns.iter().chain(&key).cloned().collect(), unordered: 0, key }
    }
}

/// What a print is made from.
#[derive(Clone, Copy)]
pub(super) struct Values<'v> {
    pub(super) payload: &'v Json,
    pub(super) key: Option<&'v Label>,
    pub(super) lane: Option<&'v Label>,
}

impl<'v> From<&'v JobSpec> for Values<'v> {
    fn from(job: &'v JobSpec) -> Self {
        Self { payload: &job.payload, key: job.key.as_ref(), lane: job.lane.as_ref() }
    }
}

impl<'v> From<&'v Identity> for Values<'v> {
    fn from(job: &'v Identity) -> Self {
        Self { payload: &job.payload, key: job.key.as_ref(), lane: job.lane.as_ref() }
    }
}

/// Whether a job was cancelled with its import, and has left its row free for another file.
pub(crate) fn has_made_way(job: &JobView) -> bool {
    job.state() == State::Cancelled && job.job.detail.is_withdrawn()
}

fn request_of(request: &ImportRequest) -> Option<String> {
    request.key_and_digest.as_ref().map(|(key, _)| sha256(key))
}

fn hash<'t>(texts: impl IntoIterator<Item = &'t str>) -> u64 {
    let digest = texts.into_iter().fold(Sha256::new(), |digest, text| digest.chain_update(text).chain_update([0]));
    digest.finalize().first_chunk().map_or(0, |bytes| u64::from_be_bytes(*bytes))
}

impl Import {
    fn pages(&self) -> String {
        format!("prints {} {} ", self.queue, self.id)
    }

    pub(super) fn view(&self) -> View {
        View::of(self.table.as_ref())
    }

    /// Release 0.5 has recorded no such count.
    pub(crate) fn has_keyless_rows(&self) -> bool {
        self.keyless > 0 || self.table.as_ref().is_some_and(|table| table.key_columns.is_empty())
    }
}

impl Importer {
    /// What this handle stores for a row.
    fn stored_prints(&self, values: Values<'_>, view: &View) -> Vec<u64> {
        let print = self.readable_print(values, view);
        if !self.ledger.encrypts() {
            return print.stored();
        }
        print.under_each_key(self.ledger.encryption()).first().map_or_default(Print::stored)
    }

    /// The prints that a row may be known by: that of its cells, and under each encryption key, those that this handle
    /// and a server would store.
    pub(super) fn possible_prints(&self, values: Values<'_>, view: &View) -> Vec<Print> {
        let (encryption, payload) = (self.ledger.encryption(), self.readable(values.payload));
        let mut prints = vec![Print::of(Values { payload: &payload, ..values }, view)];
        if self.ledger.encrypts() {
            prints.extend(prints[0].under_each_key(encryption));
            prints.extend(encryption.under_each_key(payload.as_str()).map(|text| Print::of_text(&text, values, view)));
        }
        prints
    }

    /// The print of the row's cells, if they can be read here.
    pub(super) fn readable_print(&self, values: Values<'_>, view: &View) -> Print {
        Print::of(Values { payload: &self.readable(values.payload), ..values }, view)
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
    pub(crate) async fn keep_prints(&self, import: &Import, request: &ImportRequest, added: &[usize]) -> Result<()> {
        let (view, mut prints) = (import.view(), Vec::new());
        for index in added.iter().filter(|_| import.keyless > 0) {
            prints.extend(self.stored_prints((&request.jobs[*index]).into(), &view));
        }
        self.save_prints(import, &prints, request_of(request)).await
    }

    /// Adds the print of a corrected row, so that the sheet is known both before and after it is mended.
    pub(crate) async fn keep_corrected_print(&self, job: &Identity, payload: &Json) -> Result<()> {
        let import = if job.dedup_key.is_none() { Imports::of(&self.ledger).of_job(job).await? } else { None };
        let Some(import) = import.filter(|import| import.keyless > 0) else { return Ok(()) };
        let prints = self.stored_prints(Values { payload, ..job.into() }, &import.view());
        self.save_prints(&import, &prints, None).await
    }

    pub(crate) async fn forget_prints(&self, import: &Import) -> Result<()> {
        let pages = if import.keyless > 0 { PAGES.all(&self.ledger, &import.pages()).await? } else { Vec::new() };
        for page in pages {
            PAGES.remove(&self.ledger, &page.key, page.version).await?;
        }
        Ok(())
    }

    /// The queue's latest imports, and all older ones that have prints, newest first.
    pub(crate) async fn printed_imports(&self) -> Result<Vec<Printed>> {
        let (prefix, mut by_import) = (format!("prints {} ", self.namespace), BTreeMap::<String, Vec<_>>::new());
        for page in PAGES.all(&self.ledger, &prefix).await? {
            let id = page.key[prefix.len()..].split(' ').next().unwrap_or_default();
            by_import.entry(id.into()).or_default().push(page.value);
        }
        let mut printed = Vec::new();
        for import in self.latest_imports().await? {
            printed.push(Printed { pages: by_import.remove(import.id.as_str()).unwrap_or_default(), import });
        }
        for (id, pages) in by_import.into_iter().rev() {
            printed.extend(IMPORTS.get(&self.ledger, &id).await?.map(|stored| Printed { import: stored.value, pages }));
        }
        Ok(printed)
    }
}
