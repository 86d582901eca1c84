//! Items that the queue has under another key: one from other columns, or one that was corrected since.

use std::collections::{BTreeMap, HashMap};

use acta::internal::Records;
use acta::internal::sha256;
use acta::ops::{Added, JobView};
use acta_core::interface::RecordKind;
use acta_core::value::envelope::is_encrypted;
use acta_core::value::if_found;
use acta_core::{Error, Identity, JobId, Json, Label, Result};
use serde::{Deserialize, Serialize};

use super::candidates::Row;
use super::changes::TAKE_AS_WRITTEN;
use super::{ROWS_PER_READ, skipped};
use crate::records::KEPT_MS;
use crate::records::prints::{Printed, has_made_way};
use crate::records::table::{Cells, Tables, key_parts, named_like};
use crate::spelling::{KeyIndex, are_alike, join_key};
use crate::{ImportTable, Importer};

/// By `moved`, the queue, and a digest of the job's id and the key.
const MOVED: Records<MovedKey> = Records::of(RecordKind::Conflicts);

const UNREADABLE: &str = "earlier imports added encrypted rows without keys, which cannot be read here; import this file \
    without --server, where their encryption keys are set";

/// A key that a correction has taken from a job.
#[derive(Serialize, Deserialize)]
pub(crate) struct MovedKey {
    key: Label,
    job: JobId,
    /// That of the job's payload before the correction. Only a server of release 0.5 reads it.
    digest: i64,
}

impl MovedKey {
    /// `job` is as it is stored before the correction.
    pub(crate) fn of(job: &Identity) -> Option<Self> {
        Some(Self { key: job.dedup_key.clone()?, job: job.id.clone(), digest: acta_core::value::digest(&job.payload) })
    }
}

/// A job with the key and the payload that it is about to run with.
pub(crate) struct KeyedJob<'j> {
    pub(crate) id: &'j JobId,
    pub(crate) key: &'j Label,
    pub(crate) payload: &'j Json,
}

/// A row or a job whose key comes from the key columns of a table.
pub(super) struct Item<'i> {
    pub(super) index: usize,
    pub(super) key: &'i Label,
    pub(super) payload: &'i Json,
    /// The user has stated that it is an item of its own, which settles a doubt.
    pub(super) is_asked_for: bool,
}

impl<'i> Item<'i> {
    pub(super) fn of(row: Row<'i>, key: &'i Label) -> Self {
        Self { index: row.index, key, payload: &row.job.payload, is_asked_for: row.has_exact_key() }
    }

    /// Its cell in a column. Those of the key are known even if the payload lacks them, or is encrypted.
    fn cell(&self, column: &String, table: &ImportTable) -> String {
        let nth = table.key_columns.iter().position(|own| own == column);
        let part = nth.and_then(|nth| key_parts(self.key, table.key_columns.len()).into_iter().nth(nth));
        part.unwrap_or_else(|| Cells::of(self.payload).text(column).trim().into())
    }

    fn key_by(&self, columns: &[String], table: &ImportTable) -> Option<Label> {
        let parts: Vec<_> = columns.iter().map(|column| self.cell(column, table)).collect();
        Label::new("key", &join_key(&parts)).ok().filter(|_| parts.iter().any(|part| !part.is_empty()))
    }
}

/// What earlier key columns can be called in this table. Any new key column can stand for one that the table lacks.
fn renamings(earlier: &[String], table: &ImportTable) -> Vec<Vec<String>> {
    let Some((column, before)) = earlier.split_last() else { return vec![Vec::new()] };
    let is_there = table.columns.contains(column) || table.key_columns.contains(column);
    let mut found = Vec::new();
    for start in renamings(before, table) {
        let is_free = |new: &&String| !is_there && !earlier.contains(new) && !start.contains(new);
        let new: Vec<_> = table.key_columns.iter().filter(is_free).collect();
        let names = if new.is_empty() { vec![column] } else { new };
        found.extend(names.into_iter().map(|name| start.iter().chain([name]).cloned().collect::<Vec<_>>()));
    }
    found
}

impl Importer {
    /// Call it before the correction, so that a crash cannot leave the key forgotten.
    pub(crate) async fn remember_move(&self, moved: &MovedKey) -> Result<()> {
        let key = format!("moved {} {}", self.namespace, sha256(format!("{} {}", moved.job, moved.key)));
        MOVED.put(&self.ledger, &key, None, moved, self.ledger.clock().now().plus_ms(KEPT_MS)).await.map(drop)
    }

    /// The payloads that a job had before its corrections.
    async fn former_payloads(&self, job: &JobId) -> Result<Vec<Json>> {
        let history = if_found(self.ledger.jobs().history_entries(job).await)?;
        Ok(history.into_iter().filter_map(|entry| entry.previous_payload).collect())
    }

    /// The rows that have a key which a correction has taken from its job.
    pub(super) async fn corrected_since(
        &self,
        rows: &[(Row<'_>, &Label)],
        table: Option<&ImportTable>,
    ) -> Result<Vec<(usize, Added)>> {
        let all = MOVED.all(&self.ledger, &format!("moved {} ", self.namespace)).await?;
        if all.is_empty() {
            return Ok(Vec::new());
        }
        let (other_columns, mut by_key) = (self.other_key_columns(table).await?, HashMap::<_, Vec<_>>::new());
        for &(row, key) in rows {
            let payload = self.readable(&row.job.payload);
            let item = Item { payload: &payload, ..Item::of(row, key) };
            for key in other_columns.keys().filter_map(|columns| item.key_by(columns, table?)).chain([key.clone()]) {
                by_key.entry(key.to_string()).or_default().push(row);
            }
        }
        let (index, mut known) = (KeyIndex::new(by_key.keys().map(String::as_str)), Vec::new());
        let why = format!("its job's key was corrected; mend the row, or if this is another item, {TAKE_AS_WRITTEN}");
        for MovedKey { key, job, .. } in all.iter().map(|stored| &stored.value) {
            let rows: Vec<_> = index.like(key.as_str()).into_iter().flat_map(|key| &by_key[key]).collect();
            if rows.is_empty() {
                continue;
            }
            // The key of a withdrawn job is free, and so are its former ones.
            if self.ledger.jobs().by_ids(&[job], false).await?.values().any(|job| job.job.detail.is_withdrawn()) {
                continue;
            }
            known.extend(rows.into_iter().map(|row| (row.index, skipped(job, None, &why))));
        }
        Ok(known)
    }

    /// The rows for which an earlier import has added a job without a key.
    pub(super) async fn added_without_key(
        &self,
        rows: &[(Row<'_>, &Label)],
        table: Option<&ImportTable>,
    ) -> Result<Vec<(usize, Added)>> {
        let Some(table) = table.filter(|_| !rows.is_empty()) else { return Ok(Vec::new()) };
        // By the key that the table's columns give them. Of several jobs, the oldest counts.
        let mut jobs = HashMap::new();
        for Printed { import, .. } in self.printed_imports().await?.iter().filter(|one| one.import.has_keyless_rows()) {
            let earlier = import.table.clone().unwrap_or_default();
            let as_earlier = |column: &String| named_like(&earlier.columns, column).unwrap_or(column).clone();
            let columns: Vec<_> = table.key_columns.iter().map(as_earlier).collect();
            let visit = |job: JobView| {
                let (payload, is_keyless) =
                    (self.readable(job.payload()), job.job.identity.key.is_none() && !has_made_way(&job));
                if is_keyless && is_encrypted(&payload) && columns != earlier.key_columns {
                    return Err(Error::conflict(UNREADABLE));
                }
                let key = Cells::of(&payload).key(&columns).and_then(Result::ok).filter(|_| is_keyless);
                jobs.extend(key.map(|key| (key, job.id().clone())));
                Ok(())
            };
            self.visit_jobs(import, visit).await?;
        }
        let index = KeyIndex::new(jobs.keys().map(Label::as_str));
        let by_text: HashMap<_, _> = jobs.iter().map(|(key, job)| (key.as_str(), job)).collect();
        let known = rows.iter().filter(|_| !jobs.is_empty()).filter_map(|(row, key)| {
            let job = by_text.get(key.as_str()).or_else(|| by_text.get(index.like(key.as_str()).into_iter().min()?))?;
            Some((row.index, skipped(job, None, "it was added earlier without a key")))
        });
        Ok(known.collect())
    }

    /// The columns from which the queue's jobs may have their keys, and whether an import has recorded that. Without a
    /// record, as from release 0.4, any one of the table's key columns may have given a key.
    async fn other_key_columns(&self, table: Option<&ImportTable>) -> Result<BTreeMap<Vec<String>, bool>> {
        let Some(table) = table.filter(|table| !table.key_columns.is_empty()) else { return Ok(BTreeMap::new()) };
        let mut others: BTreeMap<_, _> = table.key_columns.iter().map(|column| (vec![column.clone()], false)).collect();
        for import in self.latest_imports().await? {
            let earlier = import.table.as_ref().map_or(&[][..], |earlier| &earlier.key_columns);
            if !earlier.is_empty() && earlier != table.key_columns && self.has_added(&import).await? {
                others.extend(renamings(earlier, table).into_iter().map(|columns| (columns, true)));
            }
        }
        others.remove(&table.key_columns);
        Ok(others)
    }

    /// The items that have a job under the key of other columns: the index of each, its job, and the reason.
    pub(super) async fn under_other_columns(
        &self,
        items: &[Item<'_>],
        table: Option<&ImportTable>,
    ) -> Result<Vec<(usize, JobId, String)>> {
        let Some(table) = table.filter(|_| !items.is_empty()) else { return Ok(Vec::new()) };
        let plain: Vec<_> = items.iter().map(|item| self.readable(item.payload)).collect();
        let items: Vec<_> = items.iter().zip(&plain).map(|(item, payload)| Item { payload, ..*item }).collect();
        let mut found = Vec::new();
        for (columns, is_recorded) in self.other_key_columns(Some(table)).await? {
            let needs_payload = |column: &String| table.columns.contains(column) && !table.key_columns.contains(column);
            if is_encrypted(items[0].payload) && columns.iter().any(needs_payload) {
                return Err(Error::conflict(format!(
                    "earlier imports took their keys from {}, which a server cannot read in encrypted rows; keep those key \
                     columns, or import without --server",
                    columns.join(" and ")
                )));
            }
            found.extend(self.under(&columns, is_recorded, &items, table).await?);
        }
        Ok(found)
    }

    /// A job with the key that `columns` give an item is that item, unless it differs in the item's own key columns.
    /// If those cannot be read, it still counts as that item where the columns are known to have given keys.
    async fn under(
        &self,
        columns: &[String],
        is_recorded: bool,
        items: &[Item<'_>],
        table: &ImportTable,
    ) -> Result<Vec<(usize, JobId, String)>> {
        let keyed: Vec<_> = items.iter().filter_map(|item| Some((item, item.key_by(columns, table)?))).collect();
        let holders = self.holders_of_alike(keyed.iter().map(|(_, key)| key), true).await?;
        let held = keyed
            .iter()
            .flat_map(|(item, key)| holders.get(key.as_str()).into_iter().flatten().map(move |holder| (item, holder)));
        let further: Vec<_> = table.key_columns.iter().filter(|column| !columns.contains(column)).collect();
        let (names, mut found) = (columns.join(" and "), Vec::new());
        let same = format!("it was added earlier, when the key came from {names}");
        let in_doubt =
            format!("a pruned or encrypted job has its {names} as the key; if this is another item, {TAKE_AS_WRITTEN}");
        for some in held.collect::<Vec<_>>().chunks(ROWS_PER_READ) {
            let ids: Vec<_> = some.iter().map(|(_, holder)| &holder.id).collect();
            let jobs = self.ledger.jobs().by_ids(&ids, true).await?;
            for (item, holder) in some {
                let is_item = |payload: &Json| {
                    let stored = Cells::of(&self.readable(payload));
                    further.iter().all(|column| are_alike(stored.text(column).trim(), &item.cell(column, table)))
                };
                let payload = jobs.get(&holder.id).map(JobView::payload);
                let payload = payload.filter(|payload| !is_encrypted(&self.readable(payload)));
                let is_same = match payload {
                    Some(payload) if is_item(payload) => true,
                    Some(_) => is_recorded && self.former_payloads(&holder.id).await?.iter().any(is_item),
                    None => further.is_empty() || holder.digest == Some(self.digest_of(item.payload)?),
                };
                if is_same || (payload.is_none() && is_recorded && !item.is_asked_for) {
                    found.push((item.index, holder.id.clone(), if is_same { &same } else { &in_doubt }.clone()));
                }
            }
        }
        Ok(found)
    }

    /// For each of these jobs, a job that another import has added for the same row with other key columns.
    pub(super) async fn added_otherwise(&self, rows: &[KeyedJob<'_>]) -> Result<HashMap<JobId, JobId>> {
        let jobs = self.ledger.jobs().by_ids(&rows.iter().map(|row| row.id).collect::<Vec<_>>(), false).await?;
        let tables = Tables::of(&self.ledger, jobs.values().map(|job| &job.job.identity)).await?;
        let (mut by_import, mut rivals) = (HashMap::<_, Vec<_>>::new(), HashMap::new());
        for (index, &KeyedJob { id, key, payload }) in rows.iter().enumerate() {
            if let Some(import) = jobs.get(id).and_then(|job| job.job.identity.attributes.import()) {
                by_import.entry(import).or_default().push(Item { index, key, payload, is_asked_for: true });
            }
        }
        for (import, items) in by_import {
            let found = self.under_other_columns(&items, tables.get(import)).await?.into_iter();
            rivals.extend(
                found.map(|(index, rival, _)| (rows[index].id.clone(), rival)).filter(|(id, rival)| id != rival),
            );
        }
        Ok(rivals)
    }

    /// A payload decrypted, if this handle has its key.
    pub(crate) fn readable(&self, payload: &Json) -> Json {
        self.ledger.encryption().decrypt(payload).unwrap_or_else(|_| payload.clone())
    }
}
