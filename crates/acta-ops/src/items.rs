//! Adding items.

use acta::Ledger;
use acta_core::store::{Dedup, Enqueued, NewJob};
use acta_core::{Backoff, Error, JobId, Json, Label, Name, Namespace, Result, Span, State, Timestamp, Traceparent};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// An item to add. What it leaves out comes from its job definition, then from its queue.
#[derive(Clone, Debug, Default, Deserialize, ToSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields, expecting = "an object with a payload")]
pub struct NewItem {
    pub payload: Option<Json>,
    /// The job definition that runs it.
    pub name: Option<String>,
    /// Items of one lane run one at a time, in order.
    pub lane: Option<String>,
    /// A business key to find it by.
    pub key: Option<String>,
    /// Use `key` as the deduplication key.
    pub unique: Option<bool>,
    /// Nothing is added if another item has this deduplication key.
    pub dedup_key: Option<String>,
    /// Free the deduplication key when the item finishes.
    pub while_live: Option<bool>,
    /// 0 to 100, higher first. Plain queues only.
    pub priority: Option<u8>,
    /// The earliest start: RFC 3339, or a duration from now.
    pub run_at: Option<String>,
    /// It fails if not claimed by then: RFC 3339, or a duration from now.
    pub expires_at: Option<String>,
    /// A duration such as `10m`.
    pub lease: Option<String>,
    pub max_attempts: Option<u32>,
    pub retryable: Option<bool>,
    pub backoff: Option<Backoff>,
    pub traceparent: Option<String>,
}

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
        }
    }

    pub fn into_job(self, now: Timestamp) -> Result<NewJob> {
        let key = label("key", self.key.as_deref())?;
        let dedup_key = match (label("dedupKey", self.dedup_key.as_deref())?, self.unique) {
            (None, Some(true)) => Some(key.clone().ok_or_else(|| Error::invalid("unique", "true", "needs a key"))?),
            (dedup_key, _) => dedup_key,
        };
        let time = |what, text: Option<String>| text.map(|text| timestamp(what, &text, now, 1)).transpose();
        let lease = |text: String| {
            text.parse().map_err(|_| Error::invalid("lease", &text, "is not a duration like 90s or 1h30m"))
        };
        Ok(NewJob {
            name: self.name.map(|name| Name::new("name", &name)).transpose()?,
            lane: label("lane", self.lane.as_deref())?,
            priority: self.priority,
            run_at: time("runAt", self.run_at)?,
            expires_at: time("expiresAt", self.expires_at)?,
            lease: self.lease.map(lease).transpose()?,
            key,
            dedup: dedup_key.map(|key| Dedup { key, while_live: self.while_live == Some(true) }),
            max_attempts: self.max_attempts,
            retryable: self.retryable,
            backoff: self.backoff,
            traceparent: self.traceparent.as_deref().map(Traceparent::new).transpose()?,
            payload: self.payload.unwrap_or_else(Json::null),
        })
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
    pub payload: Json,
}

impl From<NewJob> for Preview {
    fn from(job: NewJob) -> Self {
        let NewJob {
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
            payload,
        }
    }
}

#[derive(Clone, Debug, Serialize, ToSchema)]
#[serde(rename_all = "camelCase")]
pub struct Added {
    pub id: JobId,
    /// False if the item existed, by its deduplication key or the request's idempotency key.
    pub created: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub state: Option<State>,
    /// The existing item has another payload.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub payload_differs: bool,
}

impl From<Enqueued> for Added {
    fn from(Enqueued { id, created, state, payload_differs }: Enqueued) -> Self {
        Self { id, created, state: Some(state), payload_differs }
    }
}

/// The key under which each job is deduplicated, and a warning if a queue with unique keys gets jobs without one.
pub async fn unique_keys(
    ledger: &Ledger,
    namespace: &Namespace,
    jobs: &[NewJob],
) -> Result<(Vec<Option<Label>>, Option<String>)> {
    let is_unique = ledger.store().policy(namespace.clone()).await?.unique_keys;
    let keys: Vec<_> = jobs
        .iter()
        .map(|job| job.dedup.as_ref().map(|dedup| &dedup.key).or(job.key.as_ref().filter(|_| is_unique)).cloned())
        .collect();
    let keyless = keys.iter().filter(|key| is_unique && key.is_none()).count();
    Ok((
        keys,
        (keyless > 0)
            .then(|| format!("the queue has unique keys, but items without a key are never deduplicated: {keyless}")),
    ))
}

/// Warnings about unique keys that did not behave as a reader of the job list would expect.
pub async fn key_warnings(
    ledger: &Ledger,
    namespace: &Namespace,
    items: impl Iterator<Item = (Label, Added)>,
) -> Result<Vec<String>> {
    /// Each check is a query.
    const MAX_CHECKED: usize = 1_000;
    const MAX_WARNINGS: usize = 10;
    let mut warnings = Vec::new();
    for (key, added) in items.take(MAX_CHECKED) {
        let (store, name) = (ledger.store(), key.as_str());
        if added.created {
            let filter = acta_core::store::JobFilter {
                namespace: Some(namespace.clone()),
                key: Some(key.clone()),
                after_row: added.id.row(),
                limit: 1,
                ..Default::default()
            };
            if let Some(earlier) =
                store.jobs(filter).await?.jobs.pop().filter(|found| found.job.identity.dedup_key.as_ref() != Some(&key))
            {
                warnings.push(format!(
                    "key {name:?} was added again: {} has it too, but was added without --unique",
                    earlier.job.identity.id
                ));
            }
        } else if added.state.is_some_and(State::is_final)
            && store.key_holder(namespace.clone(), key.clone()).await?.is_none()
        {
            warnings.push(format!(
                "key {name:?} belongs to {}, which was pruned; a key stays taken for 90 days after its job ends",
                added.id
            ));
        }
        if warnings.len() == MAX_WARNINGS {
            break;
        }
    }
    Ok(warnings)
}
