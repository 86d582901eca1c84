//! The state of a schedule, which all peers share through the ledger.

use acta_core::store::Record;
use acta_core::{Error, JobId, Json, Result, Timestamp};
use serde::{Deserialize, Serialize};

use super::{Missed, Schedule};
use crate::Ledger;

const KIND: &str = "schedule";
/// A tick that is at most this late still fires, so that a restart loses none.
const GRACE_MS: i64 = 60_000;
/// How long a schedule that no scheduler runs stays listed.
const KEPT_MS: i64 = 90 * 86_400_000;
/// Missed ticks are counted one by one, up to this number per outage.
const MAX_COUNTED: usize = 10_000;

/// A schedule and how far it has come.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct ScheduleStatus {
    /// The schedule, as last registered.
    pub schedule: Schedule,
    /// A paused schedule does not fire, and does not catch up when resumed.
    pub paused: bool,
    /// The next tick. It is in the past while no scheduler runs.
    pub next_at: Option<Timestamp>,
    /// The job that was enqueued last.
    pub last_job: Option<JobId>,
    /// The ticks that were missed or overlapped and got no job.
    pub skipped: u64,
    /// A tick that is decided but perhaps not enqueued. Any peer completes it; the deduplication key makes that safe.
    pub(super) pending: Option<Timestamp>,
}

impl ScheduleStatus {
    /// The next `count` ticks.
    pub fn upcoming(&self, count: usize) -> Result<Vec<Timestamp>> {
        Ok(self.schedule.timetable()?.from(self.next_at).take(count).collect())
    }

    /// Moves past the tick that is due, and marks it pending unless it is missed or `is_blocked`.
    pub(super) fn advance(&mut self, tick: Timestamp, now: Timestamp, is_blocked: bool) -> Result<()> {
        let timetable = self.schedule.timetable()?;
        let is_missed = now.since_ms(tick) > GRACE_MS;
        // After an outage, the latest tick still fires if it is within the grace period.
        let recent = || timetable.from(timetable.after(now.plus_ms(-GRACE_MS))).take_while(|tick| *tick <= now).last();
        let fired =
            if is_missed { recent().or((self.schedule.missed == Missed::Once).then_some(tick)) } else { Some(tick) };
        let until = if is_missed { now } else { tick };
        let passed = timetable.from(Some(tick)).take(MAX_COUNTED).take_while(|tick| *tick <= until).count();
        self.pending = fired.filter(|_| !is_blocked);
        self.skipped += passed as u64 - u64::from(self.pending.is_some());
        self.next_at = timetable.after(until);
        Ok(())
    }

    /// The status, and the stored value to pass to [`ScheduleStatus::save`].
    pub(super) async fn load(ledger: &Ledger, name: &str) -> Result<(Self, Json)> {
        let record = ledger.store().records(KIND.into(), Some(name.into())).await?.pop();
        let record = record.ok_or_else(|| Error::not_found("schedule", name))?;
        Ok((record.decode()?, record.value))
    }

    /// Returns false if a peer changed the status since it was loaded.
    pub(super) async fn save(&self, ledger: &Ledger, loaded: Option<Json>) -> Result<bool> {
        let expires_at = self.next_at.map_or(Timestamp::MAX, |tick| tick.plus_ms(KEPT_MS));
        let record = Record::new(KIND, self.schedule.name.as_str(), self)?.expiring(expires_at);
        ledger.store().swap_record(loaded, record).await
    }
}

impl Ledger {
    /// The schedules that schedulers have registered, by name.
    pub async fn schedules(&self) -> Result<Vec<ScheduleStatus>> {
        self.store().records(KIND.into(), None).await?.iter().map(Record::decode).collect()
    }

    /// Enqueues a schedule's job now, even if the schedule is paused or its previous job is unfinished.
    pub async fn trigger_schedule(&self, name: &str) -> Result<ScheduleStatus> {
        let (status, _) = ScheduleStatus::load(self, name).await?;
        let id = self.store().enqueue(status.schedule.job(None)).await?.pop().map(|job| job.id);
        loop {
            let (mut status, loaded) = ScheduleStatus::load(self, name).await?;
            status.last_job.clone_from(&id);
            if status.save(self, Some(loaded)).await? {
                return Ok(status);
            }
        }
    }

    /// Pauses or resumes a schedule for all schedulers.
    pub async fn set_schedule_paused(&self, name: &str, paused: bool) -> Result<ScheduleStatus> {
        loop {
            let (mut status, loaded) = ScheduleStatus::load(self, name).await?;
            if status.paused != paused {
                status.paused = paused;
                status.next_at = status.schedule.timetable()?.after(self.clock().now()).filter(|_| !paused);
            }
            if status.save(self, Some(loaded)).await? {
                return Ok(status);
            }
        }
    }
}
