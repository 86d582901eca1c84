//! Enqueues that replace the job with their deduplication key.

use super::Rules;
use super::enqueue::{Lanes, digest};
use crate::job::Facts;
use crate::rows::{KeyRecord, Rows};
use crate::store::{Dedup, Enqueued, JobSpec};
use crate::transition::Event;
use crate::{JobState, Label, Result};

impl<R: Rows> Rules<'_, R> {
    /// Changes the key's job if it has never been claimed. Otherwise a new job takes the key, behind it in a lane.
    pub(super) fn debounce(&mut self, new: &JobSpec, dedup: &Dedup, lanes: &mut Lanes) -> Result<Enqueued> {
        let Some(record) = self.rows.key(&dedup.key)?.filter(|record| record.expires_at.is_none()) else {
            return self.insert(new, Some(dedup), lanes);
        };
        let (row, mut holder) = self.find(&record.id)?;
        if holder.state.is_final() {
            return self.insert(new, Some(dedup), lanes);
        } else if !holder.is_replaceable() {
            let lane = Some(self.lane_behind(row, &mut holder, lanes)?);
            return self.insert(&JobSpec { lane, ..new.clone() }, Some(dedup), lanes);
        }
        let added_at = self.rows.outline(row)?.created_at;
        let latest = new.attributes.max_delay.map(|delay| added_at.plus_ms(delay.as_millis()));
        let run_at = new.run_at.map(|at| at.min(latest.unwrap_or(at)));
        let event = if run_at > Some(self.now) { Event::PostponeLater } else { Event::PostponeNow };
        holder.expires_at = new.expires_at;
        lanes.turn_keys.remove(&row);
        self.rows.save_payload(row, &new.payload)?;
        self.advance(row, &mut holder, event, &Facts { run_at, ..Facts::at(self.now) })?;
        let id = record.id.clone();
        self.rows.save_key(&dedup.key, &KeyRecord { digest: digest(&new.payload), ..record })?;
        Ok(Enqueued { id, created: false, state: holder.state, payload_differs: false })
    }

    /// The lane of a job that has started. One that has none becomes the head of a lane of its own.
    fn lane_behind(&mut self, row: u64, job: &mut JobState, lanes: &mut Lanes) -> Result<Label> {
        let identity = self.rows.outline(row)?;
        if let Some(lane) = identity.lane {
            return Ok(lane);
        }
        let name = Label::trusted(format!("after:{}", identity.id));
        let lane = self.joined_lane(&name, lanes)?;
        (job.lane, lane.live) = (Some(lane.number), lane.live + 1);
        self.rows.save_lane_name(row, &name)?;
        self.rows.save(row, job)?;
        Ok(name)
    }
}
