//! Keys that the ledger's own deduplication would miss: those in another spelling, and those that were not added as
//! unique. Adding or restarting such a row could book an item twice.

use std::collections::HashMap;

use acta_core::store::Amendment;
use acta_core::{JobId, Label, Result};

use super::candidates::{Row, dedup_key};
use super::changes::TAKE_AS_WRITTEN;
use super::{is_rival, skipped};
use crate::ops::imports::spelling::other_spellings;
use crate::ops::{Added, BATCH, Queue};

/// A job that has a key.
struct Holder {
    id: JobId,
    /// Whether the ledger deduplicates by it.
    is_owner: bool,
}

fn spellings(key: &Label) -> impl Iterator<Item = Label> + use<> {
    other_spellings(key.as_str()).into_iter().map(Label::trusted)
}

impl Queue {
    /// The rows to skip, by index. Unless the request `replaces_failed`, only the rows with unique keys are checked.
    pub(super) async fn known_keys(&self, rows: &[Row<'_>], replaces_failed: bool) -> Result<HashMap<usize, Added>> {
        let mut known = HashMap::new();
        let is_open =
            |row: &&Row<'_>| row.origin.is_none() && row.sheet.is_some_and(|sheet| sheet.has_exact_key != Some(true));
        let mut rows: Vec<_> = rows.iter().filter(is_open).collect();
        if rows.is_empty() || !self.exists().await? {
            return Ok(known);
        }
        if !replaces_failed && !self.config().await?.unique_keys {
            rows.retain(|row| row.job.dedup.is_some());
        }
        let respelt = format!(
            "a job has its key in another spelling, such as with leading zeros; restore the key, or if this is another \
             item, {TAKE_AS_WRITTEN}"
        );
        let not_unique =
            format!("a job that was not added as unique has its key; if this is another item, {TAKE_AS_WRITTEN}");
        for some in rows.chunks(BATCH) {
            let keyed: Vec<_> = some.iter().filter_map(|row| Some((row.index, dedup_key(row.job)?))).collect();
            let own = self.holders(keyed.iter().map(|(_, key)| (*key).clone()).collect()).await?;
            let new = keyed.iter().filter(|(_, key)| !own.contains_key(*key));
            let others = self.holders(new.flat_map(|(_, key)| spellings(key)).collect()).await?;
            for (index, key) in keyed {
                let found = match own.get(key) {
                    Some(holder) => Some((holder, &not_unique)).filter(|_| !holder.is_owner && !replaces_failed),
                    None => spellings(key).find_map(|other| others.get(&other)).map(|holder| (holder, &respelt)),
                };
                known.extend(found.map(|(holder, why)| (index, skipped(&holder.id, None, why))));
            }
        }
        Ok(known)
    }

    /// The owner of each of these keys that is taken, or else a job that has it and was not cancelled.
    async fn holders(&self, keys: Vec<Label>) -> Result<HashMap<Label, Holder>> {
        let mut holders = HashMap::new();
        for some in keys.chunks(10 * BATCH) {
            let owners = self.owners(some.to_vec()).await?.into_iter();
            holders.extend(owners.map(|(key, owner)| (key, Holder { id: owner.id, is_owner: true })));
            for (key, jobs) in self.jobs_by_key(some.iter().filter(|key| !holders.contains_key(*key))).await? {
                let rival = jobs.iter().find(|job| is_rival(job));
                holders.extend(rival.map(|job| (key, Holder { id: job.id().clone(), is_owner: false })));
            }
        }
        Ok(holders)
    }

    /// Makes jobs restartable that were cancelled with their import, unless another job has taken their key. Returns
    /// their ids.
    pub(in crate::ops) async fn reinstate(&self, ids: &[&JobId]) -> Result<Vec<JobId>> {
        let jobs = self.ledger.jobs().by_ids(ids, false).await?;
        let withdrawn = jobs.values().filter(|job| job.job.detail.is_withdrawn());
        let keyed: Vec<_> = withdrawn.filter_map(|job| Some((job.id(), job.job.identity.key.as_ref()?))).collect();
        let with_others = |key: &Label| spellings(key).chain([key.clone()]);
        let holders = self.holders(keyed.iter().flat_map(|(_, key)| with_others(key)).collect()).await?;
        // The rows of one file are different items, however alike their keys are.
        let import_of = |id: &JobId| jobs.get(id).and_then(|job| job.job.identity.attributes().import());
        let known =
            self.ledger.jobs().by_ids(&holders.values().map(|holder| &holder.id).collect::<Vec<_>>(), false).await?;
        let is_rival_of = |id: &JobId, holder: &Holder| {
            known.get(&holder.id).is_none_or(|other| other.job.identity.attributes().import() != import_of(id))
        };
        let is_free = |(id, key): &(&JobId, &Label)| {
            with_others(key).filter_map(|key| holders.get(&key)).all(|holder| !is_rival_of(id, holder))
        };
        let free: Vec<_> = keyed.into_iter().filter(is_free).map(|(id, _)| id.clone()).collect();
        if !free.is_empty() {
            let amendments = free.iter().map(|id| (id.clone(), Amendment::Reinstate)).collect();
            self.ledger.jobs().amend(&self.namespace, amendments).await?;
        }
        Ok(free)
    }
}
