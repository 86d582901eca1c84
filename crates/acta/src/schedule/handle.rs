//! Operator actions on schedules.

use acta_core::{Result, Timestamp};

use super::ScheduleStatus;
use super::clock::LedgerClock;
use super::status::{REMOVED, SCHEDULES};
use crate::Ledger;
use crate::ops::remote::{Call, ScheduleChange};

/// The operations on one schedule, which take effect for all schedulers. See [`Ledger::schedule`].
#[derive(Clone, Debug)]
pub struct ScheduleHandle {
    pub(super) ledger: Ledger,
    pub(super) name: String,
}

/// # Schedules
impl Ledger {
    /// The schedules that are stored or that schedulers have registered, by name.
    pub async fn schedules(&self) -> Result<Vec<ScheduleStatus>> {
        if let Some(remote) = self.remote() {
            return remote.call(Call::Schedules {}).await;
        }
        SCHEDULES.values(self).await
    }

    /// Triggers, pauses or removes the schedule of this name.
    pub fn schedule(&self, name: &str) -> ScheduleHandle {
        ScheduleHandle { ledger: self.clone(), name: name.into() }
    }
}

impl ScheduleHandle {
    /// The schedule and how far it has come.
    pub async fn status(&self) -> Result<ScheduleStatus> {
        Ok(ScheduleStatus::load(&self.ledger, &self.name).await?.0)
    }

    /// Enqueues its job now, even if it is paused or its previous job is unfinished.
    pub async fn trigger(&self) -> Result<ScheduleStatus> {
        if let Some(remote) = self.ledger.remote() {
            let change = ScheduleChange::Trigger;
            return remote.act(&self.ledger, Call::ChangeSchedule { name: self.name.clone(), change }).await;
        }
        let id = self.ledger.store().add(self.status().await?.job(None)).await?.pop().map(|job| job.id);
        self.ledger.audit(format!("trigger schedule {}", self.name)).await;
        loop {
            let (mut status, loaded) = ScheduleStatus::load(&self.ledger, &self.name).await?;
            status.last_job.clone_from(&id);
            if status.save(&self.ledger, Some(loaded)).await? {
                return Ok(status);
            }
        }
    }

    /// Stops it from firing. Ticks that are overdue count as skipped.
    pub async fn pause(&self) -> Result<ScheduleStatus> {
        self.set_paused(true).await
    }

    /// Lets it fire again, without catching up.
    pub async fn resume(&self) -> Result<ScheduleStatus> {
        self.set_paused(false).await
    }

    async fn set_paused(&self, paused: bool) -> Result<ScheduleStatus> {
        if let Some(remote) = self.ledger.remote() {
            let change = if paused { ScheduleChange::Pause } else { ScheduleChange::Resume };
            return remote.act(&self.ledger, Call::ChangeSchedule { name: self.name.clone(), change }).await;
        }
        loop {
            let (mut status, loaded) = ScheduleStatus::load(&self.ledger, &self.name).await?;
            if status.paused != paused {
                let now = LedgerClock::default().now(&self.ledger).await?;
                status.pass(now, true)?;
                status.paused = paused;
                status.next_at = status.schedule.timetable()?.after(now).filter(|_| !paused);
            }
            if status.save(&self.ledger, Some(loaded)).await? {
                self.ledger.audit(format!("{} schedule {}", if paused { "pause" } else { "resume" }, self.name)).await;
                return Ok(status);
            }
        }
    }

    /// Removes it, and returns its last status. Its jobs stay.
    ///
    /// A scheduler that starts later and still declares the schedule registers it again.
    pub async fn remove(&self) -> Result<ScheduleStatus> {
        if let Some(remote) = self.ledger.remote() {
            let change = ScheduleChange::Remove;
            return remote.act(&self.ledger, Call::ChangeSchedule { name: self.name.clone(), change }).await;
        }
        loop {
            let (mut status, loaded) = ScheduleStatus::load(&self.ledger, &self.name).await?;
            REMOVED.put(&self.ledger, &self.name, None, &true, Timestamp::MAX).await?;
            self.remember_pause(false).await?;
            if SCHEDULES.remove(&self.ledger, &self.name, loaded).await? {
                self.ledger.audit(format!("remove schedule {}", self.name)).await;
                status.next_at = None;
                return Ok(status);
            }
        }
    }
}
