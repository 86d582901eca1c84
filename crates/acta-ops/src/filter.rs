//! Job filters as people write them.

use std::collections::{BTreeMap, HashMap};

use acta::ops::JobQuery;
use acta_core::value::{MAX_TIME_BYTES, check_length};
use acta_core::{Error, Json, Name, Result, Timestamp};
use jiff::civil::DateTime;
use jiff::tz::TimeZone;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::items::{label, timestamp};

/// Which jobs. All conditions must hold.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct Filter {
    /// `transactions/NAME`, `jobs/NAME` or `plain/NAME`.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(max_length = 113)]
    pub queue: Option<String>,
    /// A status such as `pending`, or a state such as `blocked`, or several with commas. `running` includes `claimed`.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(max_length = 200)]
    pub status: Option<String>,
    /// The business key.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(max_length = 512)]
    pub key: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(max_length = 512)]
    pub lane: Option<String>,
    /// The job name.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(max_length = 100)]
    pub name: Option<String>,
    /// Entries of the metadata: `key=value`, or a JSON object of strings.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(max_length = 25_000)]
    pub metadata: Option<String>,
    /// False leaves out the jobs that other jobs have spawned.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub children: Option<bool>,
    /// Created at or after: RFC 3339, a duration before now, or a date, which means its start.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(max_length = 100)]
    pub since: Option<String>,
    /// Created before.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(max_length = 100)]
    pub until: Option<String>,
    /// Part of a key, payload, output or error, in any letter case; or `field=value` in the payload.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(max_length = 1_024)]
    pub q: Option<String>,
    /// Finished at or after.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(max_length = 100)]
    pub finished_since: Option<String>,
    /// Finished before.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(max_length = 100)]
    pub finished_until: Option<String>,
    /// The code of the latest exception.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(max_length = 1_024)]
    pub code: Option<String>,
    /// The id of a failure group, or of one of its variants.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(max_length = 100)]
    pub group: Option<String>,
    /// The id of the import that added the jobs.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(max_length = 1_024)]
    pub import: Option<String>,
    /// Only failures that are marked as handled, or only other jobs.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub handled: Option<bool>,
    /// Only cancelled jobs, or only others. In a job queue, the status `failed` includes them.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub cancelled: Option<bool>,
    /// The IANA time zone of dates and of times without one. UTC by default.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(max_length = 100)]
    pub timezone: Option<String>,
}

impl Filter {
    /// Whether the filter has a condition that selects jobs, rather than only excluding some.
    pub fn selects(&self) -> bool {
        let [handled, cancelled] = [self.handled, self.cancelled].map(|flag| flag.filter(|is_wanted| *is_wanted));
        let q = self.q.clone().filter(|text| !text.trim().is_empty());
        Self { q, handled, cancelled, children: None, timezone: None, ..self.clone() } != Self::default()
    }

    /// Parses `since`, `until`, `finished_since` and `finished_until`, in that order.
    fn times(&self, now: Timestamp) -> Result<[Option<Timestamp>; 4]> {
        let unknown = |name| Error::invalid("timezone", name, "is not an IANA time zone such as Europe/Berlin");
        let zone = self
            .timezone
            .as_deref()
            .map_or(Ok(TimeZone::UTC), |name| TimeZone::get(name).map_err(|_| unknown(name)))?;
        let time = |what, text: &Option<String>| text.as_ref().map(|text| moment(what, text, now, &zone)).transpose();
        Ok([
            time("since", &self.since)?,
            time("until", &self.until)?,
            time("finishedSince", &self.finished_since)?,
            time("finishedUntil", &self.finished_until)?,
        ])
    }

    /// The same filter with absolute times, which do not move between a count and an action.
    pub fn resolved(&self, now: Timestamp) -> Result<Self> {
        let [since, until, finished_since, finished_until] =
            self.times(now)?.map(|time| time.map(|time| time.to_string()));
        Ok(Self { since, until, finished_since, finished_until, timezone: None, ..self.clone() })
    }

    pub fn query(&self, now: Timestamp, limit: usize) -> Result<JobQuery> {
        let [since, until, finished_since, finished_until] = self.times(now)?;
        let mut query = JobQuery::new().limit(limit);
        query = self.q.as_deref().into_iter().fold(query, JobQuery::search);
        query = self.code.as_deref().into_iter().fold(query, JobQuery::code);
        query = self.group.as_deref().into_iter().fold(query, JobQuery::group);
        query = self.import.as_deref().into_iter().fold(query, JobQuery::import);
        query = self.handled.into_iter().fold(query, JobQuery::handled);
        query = self.cancelled.into_iter().fold(query, JobQuery::cancelled);
        query = finished_since.into_iter().fold(query, JobQuery::finished_since);
        query = finished_until.into_iter().fold(query, JobQuery::finished_until);
        query.filter.namespace = self.queue.as_deref().map(str::parse).transpose()?;
        query.filter.status.clone_from(&self.status);
        query.filter.lane = label("lane", self.lane.as_deref())?;
        query.filter.key = label("key", self.key.as_deref())?;
        query.name = self.name.as_deref().map(|name| Name::new("name", name)).transpose()?;
        query.metadata = self.metadata.as_deref().map(entries).transpose()?.unwrap_or_default();
        query.without_children = self.children == Some(false);
        (query.filter.since, query.until) = (since, until);
        query.check().map(|()| query)
    }
}

/// Parses [`Filter::metadata`]. Without any entry it would match every job, which a script with an empty variable does
/// not mean.
fn entries(text: &str) -> Result<BTreeMap<String, String>> {
    // A JSON escape takes six bytes.
    check_length("metadata", text, 25_000)?;
    let entries = if text.starts_with('{') {
        serde_json::from_str(text).ok()
    } else {
        text.split_once('=').map(|(key, value)| BTreeMap::from([(key.into(), value.into())]))
    };
    let why = r#"is neither key=value nor a JSON object with at least one string, such as {"customer": "acme"}"#;
    entries.filter(|entries| !entries.is_empty()).ok_or_else(|| Error::invalid("metadata", text, why))
}

/// Parses RFC 3339, a duration before `now`, or a date with an optional time in `zone`.
fn moment(what: &'static str, text: &str, now: Timestamp, zone: &TimeZone) -> Result<Timestamp> {
    check_length(what, text, MAX_TIME_BYTES)?;
    let local = || {
        // The parser would ignore an offset that it does not expect.
        let has_zone = text.get(10..).is_some_and(|time| time.contains(['+', '-', '[', 'Z', 'z']));
        let time = text.parse::<DateTime>().ok().filter(|_| !has_zone)?;
        Some(Timestamp::from_millis(zone.to_timestamp(time).ok()?.as_millisecond()))
    };
    let why = "is not a date like 2026-10-03, a time like 2026-10-03T09:12:00Z, or a duration like 2h";
    timestamp(what, text, now, -1).ok().or_else(local).ok_or_else(|| Error::invalid(what, text, why))
}

/// The text of a payload's member, given by its name or by a path such as `customer.name`.
pub fn payload_cell(payload: &Json, column: &str) -> Option<String> {
    let mut members: HashMap<String, Json> = serde_json::from_str(payload.as_str()).ok()?;
    if let Some(value) = members.remove(column) {
        return Some(serde_json::from_str(value.as_str()).unwrap_or_else(|_| value.to_string()));
    }
    let (first, rest) = column.split_once('.')?;
    payload_cell(members.get(first)?, rest)
}
