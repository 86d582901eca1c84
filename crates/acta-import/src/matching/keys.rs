//! Keys that the ledger's own deduplication would miss: those in another spelling or from other columns, and those that
//! were not added as unique. Adding or restarting such a row could book an item twice.

use std::collections::{BTreeSet, HashMap};

use acta::ops::{Added, BATCH};
use acta_core::interface::Amendment;
use acta_core::model::own_prefix;
use acta_core::{JobId, Label, Result};

use super::candidates::{Row, dedup_key};
use super::changes::TAKE_AS_WRITTEN;
use super::former_keys::{Item, KeyedJob};
use super::{is_rival, skipped};
use crate::spelling::KeyIndex;
use crate::{ImportTable, Importer};

/// How many of a queue's keys are read at a time.
const KEYS_PER_READ: usize = 10_000;

/// A job that has a key.
#[derive(Clone)]
pub(super) struct Holder {
    pub(super) id: JobId,
    /// If the ledger deduplicates by the key: the digest of the job's payload.
    pub(super) digest: Option<i64>,
}

/// The holders of keys, and of the keys that are like them.
type Holders = HashMap<String, Vec<Holder>>;

impl Importer {
    /// The rows to skip, by index. Unless the request `replaces_failed`, only the rows with unique keys are checked.
    pub(super) async fn known_keys(
        &self,
        rows: &[Row<'_>],
        table: Option<&ImportTable>,
        replaces_failed: bool,
    ) -> Result<HashMap<usize, Added>> {
        let mut known = HashMap::new();
        let rows = rows.iter().filter(|row| row.origin.is_none() && row.sheet.is_some());
        let mut rows: Vec<_> = rows.filter_map(|row| Some((*row, dedup_key(row.job)?))).collect();
        if rows.is_empty() || !self.exists().await? {
            return Ok(known);
        }
        if !replaces_failed && !self.config().await?.unique_keys {
            rows.retain(|(row, _)| row.job.dedup.is_some());
        }
        let respelt = format!(
            "a job has its key in another spelling, such as with leading zeros; restore the key, or if this is another \
             item, {TAKE_AS_WRITTEN}"
        );
        let not_unique =
            format!("a job that was not added as unique has its key; if this is another item, {TAKE_AS_WRITTEN}");
        let own = self.holders(rows.iter().map(|(_, key)| (*key).clone()).collect()).await?;
        rows.retain(|(row, key)| {
            let Some(holder) = own.get(*key) else { return true };
            if holder.digest.is_none() && !replaces_failed && !row.has_exact_key() {
                known.insert(row.index, skipped(&holder.id, None, &not_unique));
            }
            false
        });
        let exact: Vec<_> = rows.extract_if(.., |(row, _)| row.has_exact_key()).collect();
        let others = self.holders_of_alike(rows.iter().map(|(_, key)| *key), false).await?;
        rows.retain(|(row, key)| {
            let Some(holder) = others.get(key.as_str()).and_then(|holders| holders.first()) else { return true };
            known.insert(row.index, skipped(&holder.id, None, &respelt));
            false
        });
        known.extend(self.added_without_key(&rows, table).await?);
        known.extend(self.corrected_since(&rows, table).await?);
        let new = rows.iter().chain(&exact).map(|(row, key)| Item::of(*row, key));
        for (index, id, why) in self.under_other_columns(&new.collect::<Vec<_>>(), table).await? {
            known.insert(index, skipped(&id, None, why));
        }
        Ok(known)
    }

    /// The owner of each of these keys that is taken, or else a job that has it and was not cancelled.
    async fn holders(&self, keys: Vec<Label>) -> Result<HashMap<Label, Holder>> {
        let mut holders = HashMap::new();
        for some in keys.chunks(BATCH) {
            let owners = self.owners(some.to_vec()).await?.into_iter();
            holders.extend(owners.map(|(key, owner)| (key, Holder { id: owner.id, digest: Some(owner.digest) })));
            for (key, jobs) in self.jobs_by_key(some.iter().filter(|key| !holders.contains_key(*key))).await? {
                let rival = jobs.iter().find(|job| is_rival(job));
                holders.extend(rival.map(|job| (key, Holder { id: job.id().clone(), digest: None })));
            }
        }
        Ok(holders)
    }

    /// No index has the normal forms of keys, so this reads the queue's keys if one of these can be respelt.
    pub(super) async fn holders_of_alike(
        &self,
        keys: impl Iterator<Item = &Label>,
        with_equal: bool,
    ) -> Result<Holders> {
        let keys: BTreeSet<_> = keys.collect();
        let index = KeyIndex::new(keys.iter().map(|key| key.as_str()));
        let mut pairs: Vec<_> = keys.iter().filter(|_| with_equal).map(|key| (key.as_str(), (*key).clone())).collect();
        let mut after = (!keys.is_empty()).then(|| index.prefix().to_owned());
        while let Some(start) = after {
            let page = self.ledger.store().keys_after(self.namespace.clone(), start, KEYS_PER_READ).await?;
            for stored in page.iter().filter(|stored| stored.as_str().starts_with(index.prefix())) {
                let others = index.like(stored.as_str()).into_iter().filter(|key| *key != stored.as_str());
                pairs.extend(others.map(|key| (key, stored.clone())));
            }
            let last = page.get(KEYS_PER_READ - 1).map(Label::as_str).filter(|last| last.starts_with(index.prefix()));
            after = last.map(|last| own_prefix(last).map_or(last.into(), |prefix| format!("{prefix}{}", char::MAX)));
        }
        let holders = self.holders(pairs.iter().map(|(_, stored)| stored.clone()).collect()).await?;
        let mut found = Holders::new();
        for (key, holder) in pairs.iter().filter_map(|(key, stored)| Some((key, holders.get(stored)?))) {
            found.entry((*key).into()).or_default().push(holder.clone());
        }
        Ok(found)
    }

    /// For each of these jobs that cannot get its new key, the reason.
    pub(crate) async fn taken_keys(&self, moves: &[KeyedJob<'_>]) -> Result<HashMap<JobId, String>> {
        let holders = self.holders_of_alike(moves.iter().map(|job| job.key), true).await?;
        let otherwise = self.added_otherwise(moves).await?;
        let refusal = |&KeyedJob { id, key, .. }: &KeyedJob<'_>| {
            let holders = holders.get(key.as_str()).into_iter().flatten().map(|holder| &holder.id);
            let rival = holders.chain(otherwise.get(id)).find(|rival| *rival != id)?;
            Some((id.clone(), format!("its corrected key {:?} belongs to {rival}", key.as_str())))
        };
        Ok(moves.iter().filter_map(refusal).collect())
    }

    /// Makes jobs restartable that were cancelled with their import, unless another job has taken their key. Returns
    /// their ids.
    pub(crate) async fn reinstate(&self, ids: &[&JobId]) -> Result<Vec<JobId>> {
        let jobs = self.ledger.jobs().by_ids(ids, true).await?;
        let withdrawn = jobs.values().filter(|job| job.job.detail.is_withdrawn());
        let keyed: Vec<_> = withdrawn
            .filter_map(|job| {
                Some(KeyedJob { id: job.id(), key: job.job.identity.key.as_ref()?, payload: job.payload() })
            })
            .collect();
        let holders = self.holders_of_alike(keyed.iter().map(|job| job.key), true).await?;
        let otherwise = self.added_otherwise(&keyed).await?;
        // The rows of one file are different items, however alike their keys are.
        let import_of = |id: &JobId| jobs.get(id).and_then(|job| job.job.identity.attributes.import());
        let holder_ids: Vec<_> = holders.values().flatten().map(|holder| &holder.id).collect();
        let known = self.ledger.jobs().by_ids(&holder_ids, false).await?;
        let is_rival_of = |id: &JobId, holder: &Holder| {
            known.get(&holder.id).is_none_or(|other| other.job.identity.attributes.import() != import_of(id))
        };
        let is_free = |KeyedJob { id, key, .. }: &&KeyedJob<'_>| {
            !otherwise.contains_key(id)
                && holders.get(key.as_str()).into_iter().flatten().all(|holder| !is_rival_of(id, holder))
        };
        let free: Vec<_> = keyed.iter().filter(is_free).map(|job| job.id.clone()).collect();
        if !free.is_empty() {
            let amendments = free.iter().map(|id| (id.clone(), Amendment::Reinstate)).collect();
            self.ledger.jobs().amend(&self.namespace, amendments).await?;
        }
        Ok(free)
    }
}
