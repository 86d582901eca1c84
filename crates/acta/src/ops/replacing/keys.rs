//! Rows whose key the queue has in another spelling. Adding them could book an item twice.

use std::collections::HashMap;

use acta_core::{JobId, Label, Result};

use super::candidates::{Row, dedup_key};
use super::changes::TAKE_AS_WRITTEN;
use super::skipped;
use crate::internal::spelling::other_spellings;
use crate::ops::{Added, BATCH, Queue};

impl Queue {
    /// The rows to skip, by index. Unless the request `replaces_failed`, only unique keys count.
    pub(super) async fn respelt_keys(&self, rows: &[Row<'_>], replaces_failed: bool) -> Result<HashMap<usize, Added>> {
        let mut doubtful = HashMap::new();
        let is_open =
            |row: &&Row<'_>| row.origin.is_none() && row.sheet.is_some_and(|sheet| sheet.has_exact_key != Some(true));
        let mut rows: Vec<_> = rows.iter().filter(is_open).collect();
        if rows.is_empty() || !self.exists().await? {
            return Ok(doubtful);
        }
        if !replaces_failed && !self.config().await?.unique_keys {
            rows.retain(|row| row.job.dedup.is_some());
        }
        let why = format!(
            "a job has its key in another spelling, such as with leading zeros; restore the key, or if this is another \
             item, {TAKE_AS_WRITTEN}"
        );
        for some in rows.chunks(BATCH) {
            let keyed: Vec<_> = some.iter().filter_map(|row| Some((row.index, dedup_key(row.job)?))).collect();
            let spellings = |key: &Label| other_spellings(key.as_str()).into_iter().map(Label::trusted);
            let others =
                self.holders(keyed.iter().flat_map(|(_, key)| spellings(key)).collect(), replaces_failed).await?;
            let with_other = |(index, key)| Some((index, key, spellings(key).find_map(|other| others.get(&other))?));
            let suspects: Vec<_> = keyed.into_iter().filter_map(with_other).collect();
            // A key that the queue has in this very spelling leaves no doubt.
            let own =
                self.holders(suspects.iter().map(|(_, key, _)| (*key).clone()).collect(), replaces_failed).await?;
            let unknown = suspects.into_iter().filter(|(_, key, _)| !own.contains_key(*key));
            doubtful.extend(unknown.map(|(index, _, other)| (index, skipped(other, None, &why))));
        }
        Ok(doubtful)
    }

    /// A job for each of these keys that the queue has as a deduplication key, or `with_plain_keys` as any key.
    async fn holders(&self, keys: Vec<Label>, with_plain_keys: bool) -> Result<HashMap<Label, JobId>> {
        let mut holders = HashMap::new();
        for some in keys.chunks(10 * BATCH) {
            holders.extend(self.owners(some.to_vec()).await?.into_iter().map(|(key, owner)| (key, owner.id)));
        }
        for some in keys.chunks(BATCH).filter(|_| with_plain_keys) {
            let jobs = self.jobs_by_key(some.iter()).await?.into_iter();
            holders.extend(jobs.filter_map(|(key, jobs)| Some((key, jobs.first()?.id().clone()))));
        }
        Ok(holders)
    }
}
