//! The rows of imports: withdrawing them when their import is cancelled, and moving a key that was corrected.

use super::operate::refused;
use super::{Rows, Rules};
use crate::interface::{Amendments, Operated};
use crate::model::{Identity, JobState};
use crate::value::{JobId, Label, Result, State};

fn unchanged(job: &JobState) -> Operated {
    Operated { state: job.state, changed: false, cancel_requested: false }
}

impl<R: Rows> Rules<'_, R> {
    pub(super) fn withdraw(&mut self, id: &JobId, by: &Amendments) -> Result<Operated> {
        let (row, before) = self.find(id)?;
        // A job that was cancelled earlier may have been running then.
        let keeps_key = match before.state {
            State::Succeeded => false,
            State::Failed => true,
            State::Cancelled => before.fence > 0 && !self.rows.detail(row)?.is_withdrawn(),
            _ if before.state.is_held() => true,
            _ => before.fence > 0 && !self.rows.step_names(row)?.is_empty(),
        };
        if keeps_key {
            self.rows.save_withdrawn(row, true)?;
        }
        let cancelled = if before.state == State::Failed { unchanged(&before) } else { self.cancel_unclaimed(id, by)? };
        if keeps_key {
            return Ok(cancelled);
        }
        let mut detail = self.rows.detail(row)?;
        if detail.exception.is_some() {
            detail.set_withdrawn(true);
            self.rows.save_detail(row, &detail)?;
        }
        let identity = self.rows.outline(row)?;
        self.give_up_key(&identity).map(|()| cancelled)
    }

    pub(super) fn finish_withdrawal(&mut self, id: &JobId, by: &Amendments) -> Result<Operated> {
        let (row, job) = self.find(id)?;
        if self.rows.outline(row)?.attributes.withdrawn { self.withdraw(id, by) } else { Ok(unchanged(&job)) }
    }

    pub(super) fn adopt_row(&mut self, id: &JobId) -> Result<Operated> {
        let (row, job) = self.find(id)?;
        if job.state == State::Cancelled {
            return Err(refused(id, &job, "it has been cancelled with its import"));
        }
        let identity = self.rows.outline(row)?;
        self.lift_withdrawal(row, &identity)?;
        Ok(Operated { changed: identity.attributes.withdrawn, ..unchanged(&job) })
    }

    pub(super) fn reinstate(&mut self, id: &JobId) -> Result<Operated> {
        let (row, job) = self.find(id)?;
        let mut detail = self.rows.detail(row)?;
        let changed = job.state == State::Cancelled && detail.is_withdrawn();
        if changed {
            detail.set_withdrawn(false);
            self.rows.save_detail(row, &detail)?;
        }
        Ok(Operated { changed, ..unchanged(&job) })
    }

    pub(super) fn lift_withdrawal(&mut self, row: u64, job: &Identity) -> Result<()> {
        if job.attributes.withdrawn { self.rows.save_withdrawn(row, false) } else { Ok(()) }
    }

    fn give_up_key(&mut self, job: &Identity) -> Result<()> {
        match &job.dedup_key {
            Some(key) if self.rows.key(key)?.is_some_and(|record| record.id == job.id) => self.rows.remove_key(key),
            _ => Ok(()),
        }
    }

    /// Gives a job another key. If it was added as unique, the new key must be free, and the caller then takes it.
    pub(super) fn move_key(&mut self, row: u64, job: &mut Identity, standing: &JobState, key: &Label) -> Result<()> {
        if job.key.as_ref() == Some(key) {
            return Ok(());
        }
        if job.dedup_key.is_some() && job.dedup_key == job.key {
            if let Some(owner) = self.rows.key(key)?.filter(|owner| owner.expires_at.is_none_or(|end| end > self.now)) {
                let why = format!("its corrected key {:?} belongs to {}", key.as_str(), owner.id);
                return Err(refused(&job.id, standing, &why));
            }
            self.give_up_key(job)?;
            job.dedup_key = Some(key.clone());
        }
        job.key = Some(key.clone());
        self.rows.save_keys(row, key, job.dedup_key.as_ref())
    }
}
