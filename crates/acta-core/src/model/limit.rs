//! Concurrency and rate limits, shared by all workers of a queue.

use std::collections::BTreeMap;
use std::fmt;
use std::str::FromStr;

use serde::{Deserialize, Serialize};

use crate::model::{Identity, QueueConfig, Span};
use crate::value::{Error, JobId, Label, Name, Result, Timestamp, pointer};

const MAX_NUMBER: u32 = 1_000_000;
const MAX_PERIOD_MS: i64 = 31 * 86_400_000;
pub(crate) const MAX_LIMITS: usize = 100;
const MAX_OVERRIDES: usize = 1_000;
/// The maximum number of a partition's running jobs that a message lists.
pub(crate) const MAX_NAMED: usize = 5;

/// Starts per period, written like `100/1m`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct Rate {
    count: u32,
    period: Span,
}

impl Rate {
    /// The time between two starts, rounded up.
    pub(crate) fn interval_us(self) -> i64 {
        (self.period.as_millis() * 1_000 - 1) / i64::from(self.count) + 1
    }
}

impl FromStr for Rate {
    type Err = Error;

    fn from_str(text: &str) -> Result<Self> {
        let rate = text.split_once('/').and_then(|(count, period)| {
            Some(Self {
                count: count.parse().ok()?,
                period: period.parse().or_else(|_| format!("1{period}").parse()).ok()?,
            })
        });
        rate.filter(|rate| {
            (1..=MAX_NUMBER).contains(&rate.count) && (1..=MAX_PERIOD_MS).contains(&rate.period.as_millis())
        })
        .ok_or_else(|| {
            Error::invalid("rate", text, format!("is not like 100/1m: 1 to {MAX_NUMBER} starts per 1ms to 31d"))
        })
    }
}

impl fmt::Display for Rate {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}", self.count, self.period)
    }
}

impl TryFrom<String> for Rate {
    type Error = Error;

    fn try_from(text: String) -> Result<Self> {
        text.parse()
    }
}

impl From<Rate> for String {
    fn from(rate: Rate) -> Self {
        rate.to_string()
    }
}

/// The numbers of a limit, or of one of its partitions.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[non_exhaustive]
pub struct Quota {
    /// How many jobs may be claimed at once.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub concurrency: Option<u32>,
    /// How often a job may be claimed, retries included.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub rate: Option<Rate>,
    /// How many starts may happen together after an idle time; 1 by default.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub burst: Option<u32>,
}

impl Quota {
    /// Sets the concurrency.
    pub fn concurrency(self, jobs: impl Into<Option<u32>>) -> Self {
        Self { concurrency: jobs.into(), ..self }
    }

    /// Sets the rate.
    pub fn rate(self, rate: impl Into<Option<Rate>>) -> Self {
        Self { rate: rate.into(), ..self }
    }

    /// Sets the burst.
    pub fn burst(self, starts: impl Into<Option<u32>>) -> Self {
        Self { burst: starts.into(), ..self }
    }

    fn check(self) -> Result<()> {
        for (what, number) in [("concurrency", self.concurrency), ("burst", self.burst)] {
            if let Some(number) = number.filter(|number| !(1..=MAX_NUMBER).contains(number)) {
                return Err(Error::invalid(what, &number.to_string(), format!("is not between 1 and {MAX_NUMBER}")));
            }
        }
        match self {
            Self { rate: None, burst: Some(burst), .. } => {
                Err(Error::invalid("burst", &burst.to_string(), "needs a rate, like 100/1m"))
            }
            Self { rate: None, concurrency: None, .. } => {
                Err(Error::invalid("concurrency", "", "or a rate is required, like 5 or 100/1m"))
            }
            _ => Ok(()),
        }
    }
}

/// A limit on a queue. One with neither `job` nor `by` is the queue's overall limit.
///
/// A queue has at most one overall limit, and each job is under at most one other.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(from = "StoredLimit")]
#[non_exhaustive]
pub struct Limit {
    /// Unique within the queue.
    pub name: Name,
    /// It applies only to jobs with this name.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub job: Option<Name>,
    /// A JSON pointer into the payload. Each value there is a partition with a quota of its own.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub by: Option<String>,
    /// The quota of each partition.
    #[serde(flatten)]
    pub quota: Quota,
    /// Other numbers for single partitions. Those that are not set come from the limit.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub partitions: BTreeMap<String, Quota>,
}

/// Reads a [`Limit`] without `flatten`, which would hide the members that a later release has added.
#[derive(Deserialize)]
struct StoredLimit {
    name: Name,
    job: Option<Name>,
    by: Option<String>,
    concurrency: Option<u32>,
    rate: Option<Rate>,
    burst: Option<u32>,
    #[serde(default, deserialize_with = "crate::model::bounded::map::<MAX_OVERRIDES, _, _, _>")]
    partitions: BTreeMap<String, Quota>,
}

impl From<StoredLimit> for Limit {
    fn from(StoredLimit { name, job, by, concurrency, rate, burst, partitions }: StoredLimit) -> Self {
        Self { name, job, by, quota: Quota { concurrency, rate, burst }, partitions }
    }
}

impl Limit {
    /// An overall limit.
    pub fn new(name: &str, quota: Quota) -> Result<Self> {
        Ok(Self { name: Name::new("limit", name)?, job: None, by: None, quota, partitions: BTreeMap::new() })
    }

    /// Restricts the limit to jobs with this name.
    pub fn job(self, name: &str) -> Result<Self> {
        Ok(Self { job: Some(Name::new("job", name)?), ..self })
    }

    /// Partitions the limit by a JSON pointer such as `/tenant`. Jobs with no scalar value there share one partition.
    pub fn by(self, pointer: &str) -> Self {
        Self { by: Some(pointer.into()), ..self }
    }

    /// Gives one partition its own quota.
    pub fn partition(mut self, value: &str, quota: Quota) -> Self {
        self.partitions.insert(value.into(), quota);
        self
    }

    /// The partition that a job counts against, or `None` if the limit does not apply to it.
    pub fn partition_of(&self, job: &Identity) -> Option<String> {
        let value = || self.by.as_ref().and_then(|by| pointer::scalar_at(job.payload.as_str(), by));
        (self.job.is_none() || self.job == job.name).then(|| value().unwrap_or_default())
    }

    fn is_overall(&self) -> bool {
        self.job.is_none() && self.by.is_none()
    }

    fn quota_of(&self, partition: &str) -> Quota {
        let (own, base) = (self.partitions.get(partition).copied().unwrap_or_default(), self.quota);
        Quota {
            concurrency: own.concurrency.or(base.concurrency),
            rate: own.rate.or(base.rate),
            burst: own.burst.or(base.burst),
        }
    }

    fn check(&self) -> Result<()> {
        self.by.iter().try_for_each(|by| pointer::check("by", by))?;
        for value in self.partitions.keys() {
            if self.by.is_none() || value.chars().count() > pointer::MAX_CHARS || self.partitions.len() > MAX_OVERRIDES
            {
                let why = format!(
                    "needs a limit with a pointer, which may list {MAX_OVERRIDES} partitions of up to {} characters",
                    pointer::MAX_CHARS
                );
                return Err(Error::invalid("partition", value, why));
            }
            if !value.is_empty() {
                Label::new("partition", value)?;
            }
            self.quota_of(value).check()?;
        }
        self.quota.check()
    }
}

/// A partition is identified by its limit key, `<limit>:<value>`.
impl QueueConfig {
    pub(crate) fn check_limits(&self) -> Result<()> {
        for (index, limit) in self.limits.iter().enumerate() {
            limit.check()?;
            let overlaps = |other: &&Limit| {
                let share_jobs = other.job.is_none() || limit.job.is_none() || other.job == limit.job;
                other.name == limit.name || (other.is_overall() == limit.is_overall() && share_jobs)
            };
            let why = match self.limits[..index].iter().find(overlaps) {
                Some(other) => format!(
                    "overlaps the limit {}; a queue may have one overall limit, and each job one more",
                    other.name
                ),
                None if index == MAX_LIMITS => format!("exceeds the maximum of {MAX_LIMITS} limits per queue"),
                None => continue,
            };
            return Err(Error::invalid("limit", limit.name.as_str(), why));
        }
        Ok(())
    }

    /// Whether both configurations give every job the same limit keys. If not, a store must discard its saved keys.
    pub fn is_partitioned_like(&self, other: &Self) -> bool {
        let scope = |limit: &Limit| (limit.name.clone(), limit.job.clone(), limit.by.clone());
        self.fair_by == other.fair_by && self.limits.iter().map(scope).eq(other.limits.iter().map(scope))
    }

    pub(crate) fn overall_key(&self) -> Option<String> {
        self.limits.iter().find(|limit| limit.is_overall()).map(|limit| format!("{}:", limit.name))
    }

    /// The job's limit key, `<limit>:<partition>`. `None` if no limit, or only the overall limit, applies to the job.
    #[doc(hidden)]
    pub fn limit_key(&self, job: &Identity) -> Option<String> {
        let mut specific = self.limits.iter().filter(|limit| !limit.is_overall());
        specific.find_map(|limit| Some(format!("{}:{}", limit.name, limit.partition_of(job)?)))
    }

    /// The quota for a limit key. It is empty if the key's limit was removed.
    pub(crate) fn quota(&self, key: &str) -> Quota {
        let (name, partition) = key.split_once(':').unwrap_or_default();
        self.limits
            .iter()
            .find(|limit| limit.name.as_str() == name)
            .map(|limit| limit.quota_of(partition))
            .unwrap_or_default()
    }
}

/// A partition that has running jobs or recent starts.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct LimitUsage {
    /// The limit's name.
    pub limit: Name,
    /// The value in the payload; empty for the shared partition.
    pub partition: String,
    /// The numbers that apply.
    #[serde(flatten)]
    pub quota: Quota,
    /// The jobs that hold its slots.
    pub holders: Vec<JobId>,
    /// Every slot is taken.
    pub full: bool,
    /// When the rate allows the next start, if it does not now.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub next_start_at: Option<Timestamp>,
}

impl LimitUsage {
    /// Whether the partition keeps further jobs from starting now.
    pub fn is_blocking(&self) -> bool {
        self.full || self.next_start_at.is_some()
    }
}

/// Why the partition is at its limit, in one line.
impl fmt::Display for LimitUsage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let holders: Vec<_> = self.holders.iter().take(MAX_NAMED).map(JobId::as_str).collect();
        let full = self.full.then(|| format!("is full, with {} running ({})", self.holders.len(), holders.join(", ")));
        let rate = self.next_start_at.map(|at| format!("allows the next start at {at}"));
        let reasons: Vec<_> = full.into_iter().chain(rate).collect();
        let partition = if self.partition.is_empty() { String::new() } else { format!(" for {:?}", self.partition) };
        let reasons = if reasons.is_empty() { "has room".into() } else { reasons.join(" and ") };
        write!(f, "limit {}{partition} {reasons}", self.limit)
    }
}

/// The stored state of a rate limit (GCRA), in microseconds.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct Throttle {
    /// The time until which past starts have used up the rate.
    pub until_us: i64,
    /// The interval between starts when they were charged. A throttle with a different interval is ignored.
    pub interval_us: i64,
}

impl Throttle {
    /// Creates a throttle from its stored values.
    pub fn new(until_us: i64, interval_us: i64) -> Self {
        Self { until_us, interval_us }
    }
}
