//! What an application or a jobdef declares about a schedule.

use std::collections::BTreeMap;

use acta_core::interface::JobBatch;
use acta_core::model::{Dedup, JobSpec, SCHEDULE_PREFIX};
use acta_core::value::check_length;
use acta_core::{Definition, Error, Json, Label, Name, Namespace, Result, Timestamp};
use serde::{Deserialize, Serialize};

use super::timetable::Timetable;
use super::{BusinessDay, Calendar};
use crate::enqueue::job::{Job, definition_of, namespace_of};
use crate::ledger::unwritable;

/// A limit is needed because schedulers parse the expression every second. An expression that lists every value of
/// every field is about half this long.
const MAX_EXPRESSION_BYTES: usize = 1_024;

/// What to do about ticks that no scheduler saw within a minute.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[non_exhaustive]
pub enum Missed {
    /// Count them and go on.
    Skip,
    /// Enqueue one job for all of them.
    #[default]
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
    /// Whether its jobs are [typed](crate::Attributes::typed).
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub typed: bool,
    /// Its holidays and business day.
    #[serde(default, skip_serializing_if = "Calendar::is_empty")]
    pub calendar: Calendar,
    pub(super) definition: Definition,
    pub(super) payload: Json,
}

impl Schedule {
    /// A schedule in UTC that enqueues `job`.
    pub fn new<J: Job>(name: &str, expression: &str, job: &J) -> Result<Self> {
        let payload = Json::new(serde_json::to_string(job).map_err(|error| unwritable("payload", &error))?)?;
        let schedule = Self::raw(definition_of::<J>()?, namespace_of::<J>()?, expression, payload)?;
        Ok(Self { name: Name::new("schedule", name)?, typed: true, ..schedule })
    }

    /// A schedule for a job without a Rust type. It takes the definition's name.
    pub fn raw(definition: Definition, queue: Namespace, expression: &str, payload: Json) -> Result<Self> {
        let (name, missed, overlap) = (definition.name.clone(), Missed::default(), Overlap::default());
        let schedule = Self {
            name,
            expression: expression.into(),
            timezone: "UTC".into(),
            missed,
            overlap,
            queue,
            metadata: BTreeMap::new(),
            cost: None,
            typed: false,
            calendar: Calendar::default(),
            definition,
            payload,
        }
        .checked()?;
        schedule.doubt().map_or(Ok(schedule), |why| Err(Error::invalid("schedule", expression, why)))
    }

    pub(super) fn checked(self) -> Result<Self> {
        check_length("schedule", &self.expression, MAX_EXPRESSION_BYTES)?;
        self.calendar.check()?;
        if self.timetable()?.after(Timestamp::MIN).is_none() {
            let causes = if self.calendar.is_empty() { "the day and the month" } else { "the holidays" };
            return Err(Error::invalid("schedule", &self.expression, format!("never fires; check {causes}")));
        }
        Ok(self)
    }

    /// Sets the time zone, such as `Europe/Berlin`.
    pub fn timezone(self, timezone: &str) -> Result<Self> {
        Self { timezone: timezone.into(), ..self }.checked()
    }

    /// Sets up to 1,000 days on which the schedule does not fire: `2027-03-26`, or `12-25` for every year.
    pub fn holidays(mut self, days: impl IntoIterator<Item = impl Into<String>>) -> Result<Self> {
        self.calendar.holidays = days.into_iter().map(Into::into).collect();
        self.checked()
    }

    /// Fires only on the first or the last business day of each month. Business days are the weekdays that the
    /// expression names, or else Monday to Friday, without the holidays.
    pub fn business_day(mut self, day: impl Into<Option<BusinessDay>>) -> Result<Self> {
        self.calendar.business_day = day.into();
        self.checked()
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
        Ok(self.timetable()?.describe())
    }

    /// Warns of a stored expression that would now be refused.
    pub fn warning(&self) -> Option<String> {
        self.doubt().map(|why| format!("{:?} {why}", self.expression))
    }

    /// Finds an expression in Quartz's syntax, to which that gives another meaning.
    fn doubt(&self) -> Option<String> {
        let [.., "?", _, weekday] = self.expression.split_whitespace().collect::<Vec<_>>()[..] else { return None };
        let has_number = weekday.split([',', '-']).any(|day| day.starts_with(|first: char| first.is_ascii_digit()));
        let words = self.describe().ok().filter(|_| has_number)?;
        Some(format!(
            "means {words:?}, because Monday is 1 here. In Quartz and UiPath, Sunday is 1, and it fires a day earlier. \
             Write the days' names, such as MON"
        ))
    }

    pub(super) fn timetable(&self) -> Result<Timetable<'_>> {
        Timetable::parse(&self.expression, &self.timezone, &self.calendar)
    }

    pub(super) fn has_ticks_of(&self, other: &Self) -> bool {
        (&self.expression, &self.timezone, &self.calendar) == (&other.expression, &other.timezone, &other.calendar)
    }

    /// Fails if a queue with these settings would refuse or fail each of its jobs.
    pub(crate) fn check_under(&self, config: &acta_core::QueueConfig) -> Result<()> {
        self.job(None, false, true).jobs.iter().try_for_each(|job| config.check_cost(job))?;
        config
            .schema
            .clone()
            .map(crate::schema::Schema::new)
            .transpose()?
            .map_or(Ok(()), |schema| schema.check(&self.payload))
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
        job.attributes.typed = self.typed;
        if is_stored {
            let options = &self.definition;
            job.lane = job.lane.or_else(|| options.lane.clone());
            (job.priority, job.max_attempts, job.retryable) =
                (options.priority, options.max_attempts, options.retryable);
            (job.backoff, job.lease, job.attributes.timeout) = (options.backoff, options.lease, options.timeout);
        }
        JobBatch::new(self.queue.clone(), vec![job])
    }
}
