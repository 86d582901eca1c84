//! Jobs that a worker has claimed ahead, and should give back because no claim would take them now.

use std::collections::{BTreeMap, HashSet};

use super::gate::name_of;
use super::{Rows, Rules};
use crate::model::APART_AFTER;
use crate::value::{JobId, Label, Result};

impl<R: Rows> Rules<'_, R> {
    /// See [`Store::held_back`](crate::Store::held_back).
    pub fn held_back_jobs(&mut self, ids: &[JobId]) -> Result<Vec<JobId>> {
        let holds = self.limit_usage()?.into_iter().filter(|usage| usage.held_until.is_some());
        let under_hold: HashSet<JobId> = holds.flat_map(|usage| usage.holders).collect();
        let (mut held_back, mut kept_apart) = (Vec::new(), BTreeMap::new());
        self.rows.prefetch(&mut ids.iter())?;
        for id in ids {
            let Some((row, job)) = self.rows.find(id)? else { continue };
            let Some(claimer) = job.claimed_by.as_ref().filter(|_| job.state.is_held()) else { continue };
            if !kept_apart.contains_key(claimer) {
                kept_apart.insert(claimer.clone(), self.kept_apart_until(claimer)?.is_some());
            }
            let is_paused =
                self.rows.queue().paused || job.paused || job.lane_paused || self.gate()?.is_paused(claimer);
            let yields_to_suspect = kept_apart[claimer] && job.lost_leases < APART_AFTER;
            if is_paused || yields_to_suspect || under_hold.contains(id) || self.is_suspended(row, claimer)? {
                held_back.push(id.clone());
            }
        }
        Ok(held_back)
    }

    /// Whether the breaker keeps this job from the claimer.
    fn is_suspended(&mut self, row: u64, claimer: &Label) -> Result<bool> {
        if self.policy()?.breaker.is_none() || self.gate()?.suspended_names(claimer).is_empty() {
            return Ok(false);
        }
        let (job, gate) = (self.rows.outline(row)?, self.gate()?);
        Ok(gate.suspended_names(claimer).contains_key(name_of(&job)) && !gate.is_trial(&job.id))
    }
}
