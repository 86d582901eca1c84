//! Job filters as people write them.

use acta::internal::sha256;
use acta::ops::{JobQuery, JobView};
use acta_core::{Name, Result, State, Timestamp};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::items::{label, timestamp};

/// Which jobs. All conditions must hold.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct Filter {
    /// `transactions/NAME`, `jobs/NAME` or `plain/NAME`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub queue: Option<String>,
    /// A status such as `pending`, or a state such as `blocked`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub status: Option<String>,
    /// The business key.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub key: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub lane: Option<String>,
    /// The job name.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub name: Option<String>,
    /// Created at or after: RFC 3339, or a duration before now.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub since: Option<String>,
    /// Created before: RFC 3339, or a duration before now.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub until: Option<String>,
}

impl Filter {
    pub fn query(&self, now: Timestamp, limit: usize) -> Result<JobQuery> {
        let time = |what, text: Option<&str>| text.map(|text| timestamp(what, text, now, -1)).transpose();
        let mut query = JobQuery::new().limit(limit);
        query.filter.namespace = self.queue.as_deref().map(str::parse).transpose()?;
        query.filter.status.clone_from(&self.status);
        query.filter.lane = label("lane", self.lane.as_deref())?;
        query.filter.key = label("key", self.key.as_deref())?;
        query.filter.since = time("since", self.since.as_deref())?;
        query.name = self.name.as_deref().map(|name| Name::new("name", name)).transpose()?;
        query.until = time("until", self.until.as_deref())?;
        query.check().map(|()| query)
    }
}

/// Identifies the failures with the same kind, code and message. Numbers in the message are ignored.
pub fn failure_group(job: &JobView) -> Option<String> {
    let exception = job.exception().filter(|_| job.state() == State::Failed)?;
    let message = exception.message.replace(|character: char| character.is_ascii_digit(), "");
    let text = serde_json::json!([exception.kind, exception.code, message]).to_string();
    Some(sha256(text)[..16].to_owned())
}
