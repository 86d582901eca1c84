//! Enqueues that replace the job with their deduplication key.

use super::enqueue::Lanes;
use super::{Rows, Rules};
use crate::interface::Enqueued;
use crate::model::{Dedup, Identity, Job, JobSpec, JobState, KeyRecord, successor_lanes};
use crate::value::{Label, Result, Timestamp, digest};

/// Whether `new` replaces the job that has its key, rather than running after it. A job that a parent awaits, or that
/// has dependencies or files, is tied to its sender and is never replaced.
pub fn is_replaced_by(identity: &Identity, job: &JobState, new: &JobSpec) -> bool {
    let attributes = &identity.attributes;
    let is_tied = attributes.depth.is_some() || !attributes.after.is_empty() || !attributes.attachments.is_empty();
    job.is_replaceable() && identity.name == new.name && !is_tied
}

impl<R: Rows> Rules<'_, R> {
    /// Replaces the key's job, or adds a job that takes the key and runs behind it in a lane.
    pub(super) fn debounce(&mut self, new: &JobSpec, dedup: &Dedup, lanes: &mut Lanes) -> Result<Enqueued> {
        let due_by = |added_at: Timestamp| {
            let latest = new.attributes.max_delay.map(|delay| added_at.plus_ms(delay.as_millis()));
            new.run_at.map(|at| at.min(latest.unwrap_or(at)))
        };
        let mut added = JobSpec { run_at: due_by(self.now), ..new.clone() };
        let Some(record) = self.rows.key(&dedup.key)?.filter(|record| record.expires_at.is_none()) else {
            return self.insert(&added, Some(dedup), lanes);
        };
        let (row, mut holder) = self.find(&record.id)?;
        let identity = self.rows.outline(row)?;
        if holder.state.is_final() {
            if self.has_left_predecessor(&identity, &holder)? {
                added.lane = identity.lane;
            }
            return self.insert(&added, Some(dedup), lanes);
        } else if !is_replaced_by(&identity, &holder, new) {
            added.lane = Some(self.lane_behind(row, identity, &mut holder, lanes)?);
            return self.insert(&added, Some(dedup), lanes);
        }
        // The new job replaces everything except the existing job's position in its queue and lane.
        let Job { identity: fresh, standing: job_state, .. } = self.draft(new, Some(dedup), record.id.clone(), row)?;
        let JobState { priority, max_attempts, retryable, expires_at, key_hold, .. } = job_state;
        holder = JobState { priority, max_attempts, retryable, expires_at, key_hold, ..holder };
        lanes.parking_keys.remove(&row);
        self.rows.save_identity(row, &Identity { lane: identity.lane, created_at: identity.created_at, ..fresh })?;
        self.reschedule(row, &mut holder, due_by(identity.created_at))?;
        let id = record.id.clone();
        self.rows.save_key(&dedup.key, &KeyRecord { digest: digest(&new.payload), ..record })?;
        Ok(Enqueued { id, created: false, state: holder.state, payload_differs: false })
    }

    /// Whether a finished job was cancelled or expired unclaimed, while the head of its lane has the same deduplication key.
    pub(super) fn has_left_predecessor(&mut self, identity: &Identity, job: &JobState) -> Result<bool> {
        let (0, Some(lane), Some(key)) = (job.fence, &identity.lane, &identity.dedup_key) else { return Ok(false) };
        let Some(lane) = self.rows.lane(lane)? else { return Ok(false) };
        let Some((head, _)) = self.rows.lane_head(lane.number)? else { return Ok(false) };
        Ok(self.rows.outline(head)?.dedup_key.as_ref() == Some(key))
    }

    /// The lane for a job's successor. A job without a lane becomes the head of a new one.
    fn lane_behind(&mut self, row: u64, identity: Identity, job: &mut JobState, lanes: &mut Lanes) -> Result<Label> {
        if let Some(lane) = identity.lane {
            return Ok(lane);
        }
        let mut name = successor_lanes::first(&identity.id);
        while self.is_in_use(&name, lanes)? {
            name = successor_lanes::next(&name);
        }
        let lane = self.joined_lane(&name, lanes)?;
        (job.lane, lane.live) = (Some(lane.number), lane.live + 1);
        self.rows.save_lane_name(row, &name)?;
        self.rows.save(row, job)?;
        Ok(name)
    }
}
