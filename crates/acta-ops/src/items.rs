//! Items to add, as people and programs write them.

use std::collections::BTreeMap;

use acta_core::model::{Dedup, JobSpec, MAX_EDGES, MAX_METADATA, bounded};
use acta_core::{
    Attachment, AttachmentId, Attributes, Backoff, Error, JobId, Json, Label, Name, OnDuplicate, Result, Span,
    Timestamp, Traceparent,
};
use serde::{Deserialize, Deserializer, Serialize};
use utoipa::openapi::schema::AnyOfBuilder;
use utoipa::openapi::{RefOr, Schema};
use utoipa::{PartialSchema, ToSchema};

/// An item to add. What it leaves out comes from its job definition, then from its queue.
#[derive(Clone, Debug, Default, Deserialize, ToSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields, expecting = "an object with a payload")]
pub struct NewItem {
    pub payload: Option<Json>,
    /// The job definition that runs it.
    #[schema(value_type = Option<Name>)]
    pub name: Option<String>,
    /// Items of one lane run one at a time, in order.
    #[schema(value_type = Option<Label>)]
    pub lane: Option<String>,
    /// A business key to find it by.
    #[schema(value_type = Option<Label>)]
    pub key: Option<String>,
    /// Use `key` as the deduplication key.
    pub unique: Option<bool>,
    /// Nothing is added if another item has this deduplication key.
    #[schema(value_type = Option<Label>)]
    pub dedup_key: Option<String>,
    /// Free the deduplication key when the item finishes.
    pub while_live: Option<bool>,
    /// 0 to 100, higher first. Plain queues only.
    #[schema(maximum = 100)]
    pub priority: Option<u8>,
    /// The earliest start: RFC 3339, or a duration from now.
    #[schema(value_type = Option<When>)]
    pub run_at: Option<String>,
    /// It fails if not claimed by then: RFC 3339, or a duration from now.
    #[schema(value_type = Option<When>)]
    pub expires_at: Option<String>,
    /// A duration such as `10m`.
    #[schema(value_type = Option<Span>)]
    pub lease: Option<String>,
    #[schema(minimum = 1)]
    pub max_attempts: Option<u32>,
    pub retryable: Option<bool>,
    pub backoff: Option<Backoff>,
    #[schema(value_type = Option<Traceparent>)]
    pub traceparent: Option<String>,
    /// The time that the job stands for, such as a missed tick. It does not delay the job.
    #[schema(value_type = Option<When>)]
    pub scheduled_at: Option<String>,
    /// How long an attempt may take, such as `5m`.
    #[schema(value_type = Option<Span>)]
    pub timeout: Option<String>,
    /// With `replace`, a job that has the deduplication key and has not started gets this payload and these options.
    /// Otherwise this item is added, and runs after it.
    #[schema(inline)]
    pub on_duplicate: Option<OnDuplicate>,
    /// With `replace`: how long after it was first added the replaced job is due at the latest.
    #[schema(value_type = Option<Span>)]
    pub max_delay: Option<String>,
    /// The jobs that must finish first: their ids, or the `ref` of earlier items of the same request.
    #[serde(default, deserialize_with = "bounded::optional_list::<MAX_EDGES, _, _>")]
    #[schema(value_type = Option<Vec<JobId>>, max_items = 100_000)]
    pub after: Option<Vec<String>>,
    /// With `after`: run even if one of them has not succeeded. Otherwise the item is then cancelled.
    pub always: Option<bool>,
    /// The name by which later items of the same request list this one in `after`.
    #[serde(rename = "ref")]
    #[schema(value_type = Option<Name>)]
    pub reference: Option<String>,
    /// The ids of up to 100 uploads, which become its input files.
    #[serde(default, deserialize_with = "bounded::optional_list::<{ Attachment::MAX_COUNT }, _, _>")]
    #[schema(max_items = 100)]
    pub attachments: Option<Vec<AttachmentId>>,
    /// Context such as a request id or a tenant, which the job's children inherit: up to 32 entries and 4,096 bytes.
    #[serde(default, deserialize_with = "metadata")]
    pub metadata: Option<BTreeMap<String, String>>,
    /// How many units of its limits' rates and windows each start uses; 1 by default.
    #[schema(minimum = 1, maximum = 1_000_000)]
    pub cost: Option<u32>,
    /// The producer's own type has accepted the payload. A worker that refuses it leaves it for a newer worker.
    pub typed: Option<bool>,
}

pub(crate) fn metadata<'de, D: Deserializer<'de>>(input: D) -> Result<Option<BTreeMap<String, String>>, D::Error> {
    #[derive(Deserialize)]
    struct Entries(#[serde(deserialize_with = "bounded::map::<MAX_METADATA, _, _, _>")] BTreeMap<String, String>);
    Ok(Option::<Entries>::deserialize(input)?.map(|entries| entries.0))
}

/// The schema of what [`timestamp`] parses.
#[derive(Debug)]
pub struct When;

impl PartialSchema for When {
    fn schema() -> RefOr<Schema> {
        Schema::AnyOf(AnyOfBuilder::new().item(Timestamp::schema()).item(Span::schema()).build()).into()
    }
}

impl ToSchema for When {}

/// Parses RFC 3339, or a duration after `now` (`direction` 1) or before it (-1).
pub fn timestamp(what: &'static str, text: &str, now: Timestamp, direction: i64) -> Result<Timestamp> {
    if let Ok(span) = text.parse::<Span>() {
        return Ok(now.plus_ms(direction * span.as_millis()));
    }
    let why = "is not a time with a zone, like 2026-10-03T09:12:00Z, or a duration, like 2h";
    text.parse().map_err(|_| Error::invalid(what, text, why))
}

pub fn label(what: &'static str, text: Option<&str>) -> Result<Option<Label>> {
    text.map(|text| Label::new(what, text)).transpose()
}

impl NewItem {
    /// Reads at most `MAX` items, and stops at the first that is past a limit.
    pub fn list<'de, const MAX: usize, D: Deserializer<'de>>(input: D) -> Result<Vec<Self>, D::Error> {
        bounded::jobs(input, MAX, |item: &Self| item.after.as_ref().map_or(0, Vec::len))
    }

    /// Fills the fields that are not set from `defaults`.
    pub fn or(self, defaults: &Self) -> Self {
        let defaults = defaults.clone();
        Self {
            payload: self.payload.or(defaults.payload),
            name: self.name.or(defaults.name),
            lane: self.lane.or(defaults.lane),
            key: self.key.or(defaults.key),
            unique: self.unique.or(defaults.unique),
            dedup_key: self.dedup_key.or(defaults.dedup_key),
            while_live: self.while_live.or(defaults.while_live),
            priority: self.priority.or(defaults.priority),
            run_at: self.run_at.or(defaults.run_at),
            expires_at: self.expires_at.or(defaults.expires_at),
            lease: self.lease.or(defaults.lease),
            max_attempts: self.max_attempts.or(defaults.max_attempts),
            retryable: self.retryable.or(defaults.retryable),
            backoff: self.backoff.or(defaults.backoff),
            traceparent: self.traceparent.or(defaults.traceparent),
            scheduled_at: self.scheduled_at.or(defaults.scheduled_at),
            timeout: self.timeout.or(defaults.timeout),
            on_duplicate: self.on_duplicate.or(defaults.on_duplicate),
            max_delay: self.max_delay.or(defaults.max_delay),
            after: self.after.or(defaults.after),
            always: self.always.or(defaults.always),
            metadata: Some(defaults.metadata.into_iter().chain(self.metadata).flatten().collect()),
            cost: self.cost.or(defaults.cost),
            typed: self.typed.or(defaults.typed),
            reference: self.reference,
            attachments: self.attachments,
        }
    }

    pub fn into_job(self, now: Timestamp) -> Result<JobSpec> {
        let key = label("key", self.key.as_deref())?;
        let dedup_key = match (label("dedupKey", self.dedup_key.as_deref())?, self.unique) {
            (None, Some(true)) => Some(key.clone().ok_or_else(|| Error::invalid("unique", "true", "needs a key"))?),
            (None, _) if self.while_live == Some(true) => {
                let why = "needs a deduplication key; set dedupKey, or a key and unique";
                return Err(Error::invalid("whileLive", "true", why));
            }
            (dedup_key, _) => dedup_key,
        };
        let time = |what, text: Option<String>| text.map(|text| timestamp(what, &text, now, 1)).transpose();
        let span = |what, text: Option<String>| {
            let parse = |text: String| {
                text.parse().map_err(|_| Error::invalid(what, &text, "is not a duration like 90s or 1h30m"))
            };
            text.map(parse).transpose()
        };
        let mut job = JobSpec::new(self.payload.unwrap_or_else(Json::null));
        job.name = self.name.map(|name| Name::new("name", &name)).transpose()?;
        job.lane = label("lane", self.lane.as_deref())?;
        job.run_at = time("runAt", self.run_at)?;
        job.expires_at = time("expiresAt", self.expires_at)?;
        job.lease = span("lease", self.lease)?;
        job.dedup = dedup_key.map(|key| Dedup { key, while_live: self.while_live == Some(true) });
        job.traceparent = self.traceparent.as_deref().map(Traceparent::new).transpose()?;
        (job.key, job.priority, job.backoff) = (key, self.priority, self.backoff);
        (job.max_attempts, job.retryable) = (self.max_attempts, self.retryable);
        job.attributes.scheduled_at = time("scheduledAt", self.scheduled_at)?;
        job.attributes.timeout = span("timeout", self.timeout)?;
        (job.attributes.on_duplicate, job.attributes.max_delay) =
            (self.on_duplicate, span("maxDelay", self.max_delay)?);
        let id =
            |text: &String| JobId::new(text).map_err(|_| Error::invalid("after", text, "is neither an id nor a ref"));
        job.attributes.after = self.after.iter().flatten().map(id).collect::<Result<_>>()?;
        job.attributes.attachments = self.attachments.unwrap_or_default();
        (job.attributes.metadata, job.attributes.cost) = (self.metadata.unwrap_or_default(), self.cost);
        job.attributes.typed = self.typed == Some(true);
        job.attributes.always = self.always == Some(true);
        job.attributes.reference = self.reference.map(|name| Name::new("ref", &name)).transpose()?;
        Ok(job)
    }
}

/// An item as a dry run shows it.
#[derive(Clone, Debug, Serialize, ToSchema)]
#[serde(rename_all = "camelCase")]
pub struct Preview {
    #[serde(skip_serializing_if = "Option::is_none")]
    pub key: Option<Label>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub lane: Option<Label>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub name: Option<Name>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub run_at: Option<Timestamp>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub expires_at: Option<Timestamp>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub dedup_key: Option<Label>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub max_attempts: Option<u32>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub retryable: Option<bool>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub priority: Option<u8>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub lease: Option<Span>,
    #[serde(flatten)]
    pub attributes: Attributes,
    pub payload: Json,
}

impl From<JobSpec> for Preview {
    fn from(job: JobSpec) -> Self {
        let JobSpec {
            key,
            lane,
            name,
            run_at,
            expires_at,
            dedup,
            max_attempts,
            retryable,
            priority,
            lease,
            attributes,
            payload,
            ..
        } = job;
        Self {
            key,
            lane,
            name,
            run_at,
            expires_at,
            dedup_key: dedup.map(|dedup| dedup.key),
            max_attempts,
            retryable,
            priority,
            lease,
            attributes,
            payload,
        }
    }
}
