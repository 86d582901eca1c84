//! Deleting data whose retention has passed.

use super::Rules;
use crate::error::Result;
use crate::policy::{MINUTES_KEPT, RETENTION, TOMBSTONE, WORKER_KEPT};
use crate::rows::{KeyRecord, Rows};
use crate::stats::first_minute;
use crate::{Identity, JobId, JobState, Timestamp};

/// How many batches one call reads while it finds only jobs whose retention was raised.
const MAX_ROUNDS: usize = 10;

pub(crate) type Finished = (u64, JobState, Identity);

impl<R: Rows> Rules<'_, R> {
    /// Deletes up to `limit` finished jobs past their retention and up to `limit` expired tombstones, and returns both
    /// counts. Also prunes throughput buckets and workers older than a day.
    pub fn prune(&mut self, limit: usize) -> Result<(usize, usize)> {
        let ended = self.past_retention(limit)?;
        self.delete(&ended, limit)
    }

    /// Gives finished jobs the current retention, even if it is shorter than theirs. Other ids are ignored.
    pub fn apply_retention(&mut self, ids: &[JobId]) -> Result<()> {
        self.rows.prefetch(&mut ids.iter())?;
        for id in ids {
            if let Some((row, standing)) = self.rows.find(id)?.filter(|(_, standing)| standing.state.is_final()) {
                let identity = self.rows.identity(row)?;
                let prune_at = self.kept_until(&standing, &identity)?;
                self.rows.save(row, &JobState { prune_at, ..standing })?;
            }
        }
        Ok(())
    }

    /// The end of a finished job's retention, by the current settings of its definition and its queue.
    fn kept_until(&mut self, standing: &JobState, identity: &Identity) -> Result<Option<Timestamp>> {
        let definition = identity.name.as_ref().map(|name| self.rows.definition(name)).transpose()?.flatten();
        let retention = definition.and_then(|definition| definition.retention).or(self.rows.queue().settings.retention);
        Ok(standing.finished_at.map(|at| at.plus_ms(retention.unwrap_or(RETENTION).as_millis())))
    }

    /// Up to `limit` jobs to delete. A job whose retention was raised after it finished gets its new date instead, so
    /// that a raise takes effect at once and rewrites no history.
    pub(crate) fn past_retention(&mut self, limit: usize) -> Result<Vec<Finished>> {
        let mut ended = Vec::new();
        for _ in 0..MAX_ROUNDS {
            let due = self.rows.prunable(self.now, limit)?;
            let is_last = due.len() < limit;
            for (row, standing) in due {
                let identity = self.rows.identity(row)?;
                let prune_at = self.kept_until(&standing, &identity)?;
                if prune_at > Some(self.now) {
                    self.rows.save(row, &JobState { prune_at, ..standing })?;
                } else {
                    ended.push((row, standing, identity));
                }
            }
            if is_last || !ended.is_empty() {
                break;
            }
        }
        Ok(ended)
    }

    /// The second half of [`Rules::prune`].
    pub(crate) fn delete(&mut self, ended: &[Finished], limit: usize) -> Result<(usize, usize)> {
        for (row, standing, identity) in ended {
            if let Some(key) = &identity.dedup_key
                && let Some(record) = self.rows.key(key)?
                && record.id == identity.id
            {
                let end = standing.finished_at.unwrap_or(self.now);
                let expires_at = Some(end.plus_ms(TOMBSTONE.as_millis()));
                self.rows.save_key(key, &KeyRecord { state: standing.state, expires_at, ..record })?;
            }
            self.rows.delete(*row)?;
            self.count(Some(standing.tally()), None);
        }
        let keys = self.rows.remove_expired_keys(self.now, limit)?;
        self.rows.remove_minutes(first_minute(self.now, MINUTES_KEPT), limit)?;
        self.rows.remove_workers(self.now.plus_ms(-WORKER_KEPT.as_millis()), limit)?;
        Ok((ended.len(), keys))
    }
}
