//! Converts a job to the column values of an outbox row.

use serde::{Deserialize, Serialize};
use serde_json::Map;

use crate::model::{Attributes, Backoff, JobSpec, Span};
use crate::value::{Error, JobId, Json, Label, Name, Namespace, Result, Timestamp, Traceparent};

/// The `options` column. Uses the same keys as the ledger's `enqueue_many`.
#[derive(Debug, Default, Deserialize, Serialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields, default)]
pub(crate) struct Options {
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) priority: Option<u8>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) run_at: Option<Timestamp>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) expires_at: Option<Timestamp>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) lease: Option<Span>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) key: Option<Label>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) while_live: Option<bool>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) max_attempts: Option<u32>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) retryable: Option<bool>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) backoff: Option<Backoff>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) traceparent: Option<Traceparent>,
    /// Makes the row a signal for the job with this id or key. A relay that cannot send signals refuses the member.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) signal_to: Option<Label>,
}

#[derive(Serialize)]
struct AllOptions<'j> {
    #[serde(flatten)]
    options: Options,
    #[serde(flatten)]
    attributes: &'j Attributes,
}

impl Options {
    /// Parses the column, whose object also holds the job's attributes.
    pub(super) fn parse(text: &str) -> serde_json::Result<(Self, Attributes)> {
        serde_json::from_str(text).map(|options| (options, Attributes::default())).or_else(|_| {
            let (attributes, mut rest): (Attributes, Map<_, _>) =
                (serde_json::from_str(text)?, serde_json::from_str(text)?);
            let count = rest.len();
            rest.retain(|name, _| !Attributes::NAMES.contains(&name.as_str()));
            // Parsing the text gives a better error, because the text has positions and keeps duplicate fields.
            let options =
                if rest.len() == count { serde_json::from_str(text) } else { serde_json::from_value(rest.into()) };
            Ok((options.map_err(|error| naming_attributes(&error))?, attributes))
        })
    }
}

/// Adds the attribute names to the expected fields in an "unknown field" error.
fn naming_attributes(error: &serde_json::Error) -> serde_json::Error {
    let list = format!("expected one of `{}`, ", Attributes::NAMES.join("`, `"));
    serde::de::Error::custom(error.to_string().replace("expected one of ", &list))
}

/// The values that an application inserts into the outbox.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Staged {
    /// The path of the target queue.
    pub namespace: String,
    /// The name of the job definition.
    pub name: Option<String>,
    /// The payload, as JSON.
    pub payload: String,
    /// The lane.
    pub lane: Option<String>,
    /// The application's own deduplication key.
    pub dedup_key: Option<String>,
    /// Further job options, as a JSON object.
    pub options: Option<String>,
}

impl Staged {
    /// The row of a signal. Its lane keeps the signals of one job in order.
    pub fn signal(namespace: &Namespace, job: &JobId, name: &Name, payload: &Json) -> Self {
        Self {
            namespace: namespace.to_string(),
            name: Some(name.to_string()),
            payload: payload.as_str().to_owned(),
            lane: Some(job.to_string()),
            dedup_key: None,
            options: Some(serde_json::json!({ "signalTo": job }).to_string()),
        }
    }

    /// Converts a job to a row. Rejects an invalid job now, while the application can still handle the error.
    pub fn new(namespace: &Namespace, job: &JobSpec) -> Result<Self> {
        job.check(namespace.family(), None)?;
        if let Some(name) = &job.attributes.reference {
            return Err(Error::invalid(
                "ref",
                name.as_str(),
                "cannot be used in an outbox, whose rows arrive separately",
            ));
        }
        let options = Options {
            priority: job.priority,
            run_at: job.run_at,
            expires_at: job.expires_at,
            lease: job.lease,
            key: job.key.clone(),
            while_live: job.dedup.as_ref().filter(|dedup| dedup.while_live).map(|_| true),
            max_attempts: job.max_attempts,
            retryable: job.retryable,
            backoff: job.backoff,
            traceparent: job.traceparent.clone(),
            signal_to: None,
        };
        let wrong = |error: serde_json::Error| Error::invalid("options", "", format!("cannot be serialised: {error}"));
        let options = serde_json::to_string(&AllOptions { options, attributes: &job.attributes }).map_err(wrong)?;
        Ok(Self {
            namespace: namespace.to_string(),
            name: job.name.as_ref().map(ToString::to_string),
            payload: job.payload.as_str().to_owned(),
            lane: job.lane.as_ref().map(ToString::to_string),
            dedup_key: job.dedup.as_ref().map(|dedup| dedup.key.to_string()),
            options: (options != "{}").then_some(options),
        })
    }
}
