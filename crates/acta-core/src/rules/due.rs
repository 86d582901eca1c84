//! Time-driven transitions, shared by claim and recover: schedules, lease expiry and job expiry.

use super::Rules;
use super::timeouts::ends_in_timeout;
use crate::clock::Timestamp;
use crate::error::Result;
use crate::history::EventKind;
use crate::job::{Facts, JobState};
use crate::policy::MAX_DUE;
use crate::rows::Rows;
use crate::transition::Event;

/// The transition that is due for a job at `now`, if any.
pub(super) fn judge(standing: &JobState, now: Timestamp, queue_paused: bool, max_lost: u32) -> Option<Event> {
    let has_come = |instant: Option<Timestamp>| instant.is_some_and(|at| at <= now);
    if standing.is_expired(now) {
        return Some(Event::Expire);
    }
    if standing.is_lapsed(now) {
        return if standing.cancel_requested {
            Some(Event::LapseCancelled)
        } else if queue_paused || standing.lane_paused {
            None
        } else if standing.lost_leases >= max_lost {
            Some(Event::LapseExhausted)
        } else {
            Some(Event::Lapse)
        };
    }
    let is_due = match standing.state {
        crate::State::Scheduled => has_come(standing.run_at),
        crate::State::Waiting => has_come(standing.wait_until),
        crate::State::Blocked
        | crate::State::Ready
        | crate::State::Claimed
        | crate::State::Running
        | crate::State::Succeeded
        | crate::State::Failed
        | crate::State::Cancelled => false,
    };
    is_due.then_some(Event::Due)
}

impl<R: Rows> Rules<'_, R> {
    /// Processes up to 1,000 due jobs, by due time and then position, and as many notices. Returns the changed rows.
    pub fn recover(&mut self) -> Result<Vec<u64>> {
        let mut changed = self.move_due()?;
        self.follow(&mut changed)?;
        Ok(changed)
    }

    pub(super) fn move_due(&mut self) -> Result<Vec<u64>> {
        let paused = self.rows.queue().paused;
        let mut changed = Vec::new();
        for (row, _) in self.rows.due(self.now, !paused, MAX_DUE)? {
            // Reload the job: finishing an earlier one may have promoted it.
            let mut standing = self.rows.standing(row)?;
            if let Some(event) = judge(&standing, self.now, paused, self.policy()?.lost_lease_limit()) {
                self.bring_in(row, &mut standing, event)?;
                changed.push(row);
            }
        }
        Ok(changed)
    }

    fn bring_in(&mut self, row: u64, standing: &mut JobState, event: Event) -> Result<()> {
        let lost = |entry: &mut crate::history::Entry, standing: &JobState| {
            entry.fence = Some(standing.fence);
            entry.actor.clone_from(&standing.claimed_by);
        };
        match event {
            Event::Expire => {
                let message = "not claimed before it expired".to_owned();
                self.note(row, EventKind::Expired, |_| {})?;
                self.end_with(row, standing, event, "expired", message)
            }
            Event::Lapse | Event::LapseExhausted if ends_in_timeout(standing) => self.time_out(row, standing),
            Event::LapseExhausted => {
                self.note(row, EventKind::LeaseLost, |entry| lost(entry, standing))?;
                let message = format!("lease lost {} times", standing.lost_leases + 1);
                self.end_with(row, standing, event, "lease-lost", message)
            }
            Event::LapseCancelled => {
                self.note(row, EventKind::LeaseLost, |entry| lost(entry, standing))?;
                self.note(row, EventKind::Cancelled, |_| {})?;
                let message = "cancelled; the lease expired".to_owned();
                self.end_with(row, standing, event, "cancelled", message)
            }
            Event::Due if standing.state == crate::State::Waiting => {
                self.note(row, EventKind::WaitTimedOut, |_| {})?;
                self.end_wait(row, standing, None)?;
                self.advance(row, standing, event, &Facts::at(self.now))
            }
            other => {
                if other == Event::Lapse {
                    self.note(row, EventKind::LeaseLost, |entry| lost(entry, standing))?;
                }
                self.advance(row, standing, other, &Facts::at(self.now))
            }
        }
    }
}
