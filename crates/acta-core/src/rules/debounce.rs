//! Enqueues that replace the job with their deduplication key.

use super::Rules;
use super::enqueue::{Lanes, digest};
use crate::rows::{KeyRecord, Rows};
use crate::store::{Dedup, Enqueued, JobSpec};
use crate::{Identity, JobState, Label, Result, Timestamp};

/// The lane that a successor shares with a job that had none is this and that job's id.
const LANE_PREFIX: &str = "after:";

impl<R: Rows> Rules<'_, R> {
    /// Changes the key's job if it has never been claimed and has the same name. Otherwise a new job takes the key,
    /// behind it in a lane.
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
            // A successor that was cancelled or has expired may have left its predecessor running.
            let shared = identity.lane.filter(|lane| holder.fence == 0 && lane.as_str().starts_with(LANE_PREFIX));
            added.lane = shared.or(added.lane);
            return self.insert(&added, Some(dedup), lanes);
        } else if !holder.is_replaceable() || identity.name != new.name {
            added.lane = Some(self.lane_behind(row, identity, &mut holder, lanes)?);
            return self.insert(&added, Some(dedup), lanes);
        }
        let run_at = due_by(identity.created_at);
        holder.expires_at = new.expires_at;
        lanes.turn_keys.remove(&row);
        self.rows.save_payload(row, &new.payload)?;
        self.reschedule(row, &mut holder, run_at)?;
        let id = record.id.clone();
        self.rows.save_key(&dedup.key, &KeyRecord { digest: digest(&new.payload), ..record })?;
        Ok(Enqueued { id, created: false, state: holder.state, payload_differs: false })
    }

    /// The lane of a job that gets a successor. One that has none becomes the head of a lane of its own.
    fn lane_behind(&mut self, row: u64, identity: Identity, job: &mut JobState, lanes: &mut Lanes) -> Result<Label> {
        if let Some(lane) = identity.lane {
            return Ok(lane);
        }
        let name = Label::trusted(format!("{LANE_PREFIX}{}", identity.id));
        let lane = self.joined_lane(&name, lanes)?;
        (job.lane, lane.live) = (Some(lane.number), lane.live + 1);
        self.rows.save_lane_name(row, &name)?;
        self.rows.save(row, job)?;
        Ok(name)
    }
}
