//! Recurring jobs.

mod definition;
mod status;
mod timetable;

use std::time::Duration;

use acta_core::{Error, Result, Timestamp};
use acta_store::health::Health;
use futures_util::future::join_all;
use tokio::sync::OnceCell;

use crate::Ledger;

pub use definition::{Missed, Overlap, Schedule};
pub use status::ScheduleStatus;

/// How soon a scheduler notices a resume, a change of the clock or a peer's unfinished tick.
const POLL_MS: i64 = 1_000;

/// Enqueues jobs on their schedules.
///
/// Run one in every process if you like. There is no leader, and each tick enqueues one job.
#[derive(Debug)]
#[must_use = "nothing fires before `run` is called"]
pub struct Scheduler {
    ledger: Ledger,
    /// Each with whether it has been registered.
    schedules: Vec<(Schedule, OnceCell<()>)>,
}

impl Scheduler {
    /// A scheduler without schedules.
    pub fn new(ledger: &Ledger) -> Self {
        Self { ledger: ledger.clone(), schedules: Vec::new() }
    }

    /// Adds a schedule. It replaces the one of the same name in the ledger.
    pub fn schedule(mut self, schedule: Schedule) -> Self {
        self.schedules.push((schedule, OnceCell::new()));
        self
    }

    /// Fires schedules until `shutdown` resolves. Errors of the ledger are logged and retried.
    pub async fn run(self, shutdown: impl Future<Output = ()>) -> Result<()> {
        for (index, (schedule, _)) in self.schedules.iter().enumerate() {
            if self.schedules[..index].iter().any(|(other, _)| other.name == schedule.name) {
                return Err(Error::invalid("schedule", schedule.name.as_str(), "is defined twice; rename one"));
            }
        }
        let loops = join_all(self.schedules.iter().map(|entry| self.keep_firing(entry)));
        tokio::select! {
            _ = loops, if !self.schedules.is_empty() => {}
            () = shutdown => {}
        }
        Ok(())
    }

    /// Fires whatever is due now, for tests and for applications with a loop of their own.
    pub async fn tick(&self) -> Result<()> {
        join_all(self.schedules.iter().map(|entry| self.fire_due(entry)))
            .await
            .into_iter()
            .try_for_each(|next| next.map(drop))
    }

    async fn keep_firing(&self, entry: &(Schedule, OnceCell<()>)) {
        let mut health = Health::new(format!("schedule {}", entry.0.name));
        loop {
            let next = health.observe(self.fire_due(entry).await).flatten();
            let pause = next.map_or(POLL_MS, |tick| tick.since_ms(self.ledger.clock().now()).clamp(1, POLL_MS));
            tokio::time::sleep(Duration::from_millis(pause.unsigned_abs())).await;
        }
    }

    /// Returns the next tick.
    async fn fire_due(&self, (schedule, registered): &(Schedule, OnceCell<()>)) -> Result<Option<Timestamp>> {
        registered.get_or_try_init(|| self.register(schedule)).await?;
        loop {
            let (mut status, loaded) = match ScheduleStatus::load(&self.ledger, schedule.name.as_str()).await {
                Err(error) if error.is_not_found() => return self.register(schedule).await.map(|()| None),
                loaded => loaded?,
            };
            let (now, skipped) = (self.ledger.clock().now(), status.skipped);
            if let Some(tick) = status.pending.take() {
                status.last_job =
                    self.ledger.store().enqueue(status.schedule.job(Some(tick))).await?.pop().map(|job| job.id);
            } else if let Some(tick) = status.next_at.filter(|tick| *tick <= now) {
                let is_blocked = self.is_blocked(&status).await?;
                status.advance(tick, now, is_blocked)?;
            } else {
                return Ok(status.next_at);
            }
            if status.save(&self.ledger, Some(loaded)).await? && status.skipped > skipped {
                tracing::info!(schedule = %schedule.name, count = status.skipped - skipped, "skipped missed or overlapping ticks");
            }
        }
    }

    async fn is_blocked(&self, status: &ScheduleStatus) -> Result<bool> {
        let (Overlap::Skip, Some(id)) = (status.schedule.overlap, &status.last_job) else { return Ok(false) };
        match self.ledger.job(id).await {
            Err(error) if error.is_not_found() => Ok(false),
            found => Ok(!found?.job.standing.state.is_final()),
        }
    }

    async fn register(&self, schedule: &Schedule) -> Result<()> {
        self.ledger.register(schedule.definition.clone()).await?;
        loop {
            let (next_at, schedule) = (schedule.timetable()?.after(self.ledger.clock().now()), schedule.clone());
            let (status, loaded) = match ScheduleStatus::load(&self.ledger, schedule.name.as_str()).await {
                Ok((old, loaded)) => {
                    let is_same = (&old.schedule.expression, &old.schedule.timezone)
                        == (&schedule.expression, &schedule.timezone);
                    let next_at = if is_same || old.paused { old.next_at } else { next_at };
                    (ScheduleStatus { schedule, next_at, ..old }, Some(loaded))
                }
                Err(error) if error.is_not_found() => (
                    ScheduleStatus { schedule, paused: false, next_at, last_job: None, skipped: 0, pending: None },
                    None,
                ),
                Err(error) => return Err(error),
            };
            if status.save(&self.ledger, loaded).await? {
                return Ok(());
            }
        }
    }
}
