//! What an application or a jobdef declares about a schedule.

use std::collections::BTreeMap;

use acta_core::internal::SCHEDULE_PREFIX;
use acta_core::store::{Dedup, JobBatch, JobSpec};
use acta_core::{Definition, Error, Json, Label, Name, Namespace, Result, Timestamp};
use serde::{Deserialize, Serialize};

use super::timetable::Timetable;
use crate::job::{Job, definition_of, namespace_of};
use crate::ledger::unwritable;

/// What to do about ticks that no scheduler saw within a minute.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[non_exhaustive]
pub enum Missed {
    /// Count them and go on.
    #[default]
    Skip,
    /// Enqueue one job for all of them.
    Once,
}

/// What to do at a tick while the previous job is unfinished.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[non_exhaustive]
pub enum Overlap {
    /// Enqueue the job; both may run at once.
    #[default]
    Allow,
    /// Count the tick and enqueue nothing.
    Skip,
    /// Enqueue the job in a lane, behind the previous one.
    Queue,
}

/// A job to enqueue on a timetable.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Schedule {
    /// The schedule's name, which is unique in the ledger.
    pub name: Name,
    /// Cron with optional seconds, a nickname such as `@daily`, or `@every 5m`.
    pub expression: String,
    /// The IANA time zone of a cron expression.
    pub timezone: String,
    /// The policy for missed ticks.
    pub missed: Missed,
    /// The policy for overlapping jobs.
    pub overlap: Overlap,
    /// Where the jobs go.
    pub queue: Namespace,
    /// The metadata of each job.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub metadata: BTreeMap<String, String>,
    /// The [cost](crate::Prepared::cost) of each job.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cost: Option<u32>,
    pub(super) definition: Definition,
    pub(super) payload: Json,
}

impl Schedule {
    /// A schedule in UTC that enqueues `job`.
    pub fn new<J: Job>(name: &str, expression: &str, job: &J) -> Result<Self> {
        let payload = Json::new(serde_json::to_string(job).map_err(|error| unwritable("payload", &error))?)?;
        let schedule = Self::raw(definition_of::<J>()?, namespace_of::<J>()?, expression, payload)?;
        Ok(Self { name: Name::new("schedule", name)?, ..schedule })
    }

    /// A schedule for a job without a Rust type. It takes the definition's name.
    pub fn raw(definition: Definition, queue: Namespace, expression: &str, payload: Json) -> Result<Self> {
        if Timetable::parse(expression, "UTC")?.after(Timestamp::MIN).is_none() {
            return Err(Error::invalid("schedule", expression, "never fires; check the day and the month"));
        }
        let (name, missed, overlap) = (definition.name.clone(), Missed::default(), Overlap::default());
        Ok(Self {
            name,
            expression: expression.into(),
            timezone: "UTC".into(),
            missed,
            overlap,
            queue,
            metadata: BTreeMap::new(),
            cost: None,
            definition,
            payload,
        })
    }

    /// Sets the time zone, such as `Europe/Berlin`.
    pub fn timezone(self, timezone: &str) -> Result<Self> {
        Timetable::parse(&self.expression, timezone)?;
        Ok(Self { timezone: timezone.into(), ..self })
    }

    /// Sets the policy for missed ticks.
    pub fn missed(self, missed: Missed) -> Self {
        Self { missed, ..self }
    }

    /// Sets the policy for overlapping jobs.
    pub fn overlap(self, overlap: Overlap) -> Self {
        Self { overlap, ..self }
    }

    /// Describes in words when the schedule fires, such as `At 06:30, on Monday`.
    pub fn describe(&self) -> Result<String> {
        Ok(match self.timetable()? {
            Timetable::Every(interval) => format!("Every {}", acta_core::Span::from_millis(interval)),
            Timetable::Cron(cron, _) => cron.describe().trim_end_matches('.').into(),
        })
    }

    pub(super) fn timetable(&self) -> Result<Timetable> {
        Timetable::parse(&self.expression, &self.timezone)
    }

    /// The name of the jobs that it enqueues.
    pub fn job_name(&self) -> &Name {
        &self.definition.name
    }

    /// The job for a tick, or for a manual trigger. A stored schedule registers no definition, so its job carries the
    /// options itself.
    pub(super) fn job(&self, tick: Option<Timestamp>, is_repeat: bool, is_stored: bool) -> JobBatch {
        let suffix = if is_repeat { "#2" } else { "" };
        let key = Label::trusted(format!("{SCHEDULE_PREFIX}{}", self.name));
        let mut job = JobSpec::new(self.payload.clone());
        job.name = Some(self.definition.name.clone());
        job.dedup = tick.map(|tick| Dedup { key: Label::trusted(format!("{key}:{tick}{suffix}")), while_live: false });
        job.lane = (self.overlap == Overlap::Queue && self.definition.lane.is_none()).then_some(key);
        job.attributes.scheduled_at = tick;
        job.attributes.metadata.clone_from(&self.metadata);
        job.attributes.cost = self.cost;
        if is_stored {
            let options = &self.definition;
            job.lane = job.lane.or_else(|| options.lane.clone());
            (job.priority, job.max_attempts, job.retryable) =
                (options.priority, options.max_attempts, options.retryable);
            (job.backoff, job.lease, job.attributes.timeout) = (options.backoff, options.lease, options.timeout());
        }
        JobBatch::new(self.queue.clone(), vec![job])
    }
}
