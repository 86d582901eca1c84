//! Operator actions on schedules.

use acta_core::{Error, Result, Timestamp};

use super::clock::LedgerClock;
use super::status::{REMOVED, SCHEDULES};
use super::{Schedule, ScheduleStatus};
use crate::Ledger;
use crate::access::grants::{Right, Scope};
use crate::ops::CallerOps;
use crate::ops::remote::ScheduleChange;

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
        self.perform().schedules().await
    }

    /// Triggers, pauses or removes the schedule of this name.
    pub fn schedule(&self, name: &str) -> ScheduleHandle {
        ScheduleHandle { ledger: self.clone(), name: name.into() }
    }
}

impl ScheduleHandle {
    /// The schedule and its progress.
    pub async fn status(&self) -> Result<ScheduleStatus> {
        Ok(ScheduleStatus::load(&self.ledger, &self.name).await?.0)
    }

    /// Enqueues the schedule's job now, even if the schedule is paused or its previous job is unfinished.
    pub async fn trigger(&self) -> Result<ScheduleStatus> {
        self.ledger.perform().change_schedule(self.name.clone(), ScheduleChange::Trigger).await
    }

    /// Stops the schedule from firing. Ticks that are overdue count as skipped.
    pub async fn pause(&self) -> Result<ScheduleStatus> {
        self.ledger.perform().change_schedule(self.name.clone(), ScheduleChange::Pause).await
    }

    /// Lets the schedule fire again, without catching up.
    pub async fn resume(&self) -> Result<ScheduleStatus> {
        self.ledger.perform().change_schedule(self.name.clone(), ScheduleChange::Resume).await
    }

    /// Removes the schedule, and returns its last status. Its jobs stay.
    ///
    /// A scheduler that starts later and still declares the schedule registers it again.
    pub async fn remove(&self) -> Result<ScheduleStatus> {
        self.ledger.perform().change_schedule(self.name.clone(), ScheduleChange::Remove).await
    }

    async fn add_job(&self) -> Result<ScheduleStatus> {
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

    async fn set_paused(&self, paused: bool) -> Result<ScheduleStatus> {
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

    async fn delete(&self) -> Result<ScheduleStatus> {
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

impl CallerOps<'_> {
    pub(crate) async fn schedules(&self) -> Result<Vec<ScheduleStatus>> {
        self.rights.require(Right::Read, Scope::SomeQueue)?;
        let mut schedules = SCHEDULES.values(&self.ledger).await?;
        schedules.retain(|status| self.rights.sees(&status.schedule.queue));
        Ok(schedules)
    }

    pub(crate) async fn store_schedule(&self, schedule: Box<Schedule>) -> Result<ScheduleStatus> {
        let scope = Scope::Queue(&schedule.queue);
        // A robot often has the same jobdefs as its server, and must learn whether their schedules fire.
        if !self.rights.may(Right::Add, scope)
            && self.rights.may(Right::Consume, scope)
            && let Some(existing) = SCHEDULES.get(&self.ledger, schedule.name.as_str()).await?
            && existing.value.schedule.queue == schedule.queue
        {
            return Err(Error::conflict("the queue has this schedule already, and the token may not replace it"));
        }
        self.rights.require(Right::Add, scope)?;
        self.ledger.store_schedule_here(*schedule).await
    }

    pub(crate) async fn change_schedule(&self, name: String, change: ScheduleChange) -> Result<ScheduleStatus> {
        self.rights.require(Right::Operate, Scope::SomeQueue)?;
        let schedule = self.ledger.schedule(&name);
        self.rights.require(Right::Operate, Scope::Queue(&schedule.status().await?.schedule.queue))?;
        match change {
            ScheduleChange::Trigger => schedule.add_job().await,
            ScheduleChange::Pause => schedule.set_paused(true).await,
            ScheduleChange::Resume => schedule.set_paused(false).await,
            ScheduleChange::Remove => schedule.delete().await,
        }
    }
}
