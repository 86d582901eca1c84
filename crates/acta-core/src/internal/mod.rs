//! Plumbing that the other Acta crates share. It is not offered to applications, and may change in any release.

pub mod bounded;
pub mod gate;
pub mod links;
pub mod log;
pub mod receipt;
pub mod successor_lanes;
pub mod unknown;
pub mod waits;
pub mod wire;

use sha2::{Digest, Sha256};

pub use crate::compat::settings::swap_policy;
pub use crate::grouping::Signature;
pub use crate::retention::{SCHEDULE_PREFIX, delivery_record, is_request_key, request_key, request_retention};
pub use crate::rules::{TURN_PREFIX, is_replaced_by, timed_out};
pub use crate::store::scan::Scan;
use crate::store::{EmptyClaim, EmptyReason};
use crate::{Attributes, Identity, Job, Json, QueueConfig, QueueSettings, Timestamp};

/// How many held-back jobs one transaction parks or unparks before it lets other writers pass.
pub const MAX_PARKED: usize = 2_000;

/// The age at which workers and throughput buckets make their queue due for pruning. It is an hour more than they are
/// kept for, so that they are removed in few writes.
pub const STALE_STATS_MS: i64 = 25 * 3_600_000;

/// The reason of a claim that was cut short at `now`: try again at once.
pub fn cut_short(now: Timestamp) -> EmptyClaim {
    EmptyClaim { why: EmptyReason::Deferred, at: now, next_at: Some(now) }
}

/// A job's `<limit>:<partition>`, unless it is only under the overall limit or under none.
pub fn limit_key(config: &QueueConfig, job: &Identity) -> Option<String> {
    config.limit_key(job)
}

/// A feature, and the oldest format whose releases handle it.
pub type Feature = (&'static str, u32);

/// Schedules that any scheduler fires.
pub const STORED_SCHEDULES: Feature = ("a stored schedule", crate::Format::STORED_SCHEDULES);

/// Robots that an operator pauses.
pub const PAUSED_ROBOTS: Feature = ("pausing a robot", crate::Format::GATES);

/// Tokens that read only the jobs which they have added.
pub const FOLLOWERS: Feature = ("the right to follow", crate::Format::WAITS);

/// The token that has added a job in order to follow it.
pub fn follower(job: &Identity) -> Option<&crate::Name> {
    job.attributes().follower.as_ref()
}

/// Sets the [`follower`] of a new job.
pub fn set_follower(attributes: &mut Attributes, token: crate::Name) {
    attributes.follower = Some(token);
}

/// The newest feature that these settings use.
pub fn feature_of_config(config: &QueueConfig) -> Option<Feature> {
    let breaker = config.breaker.map(|_| ("breaker", crate::Format::GATES));
    breaker.or(config.newest_feature().map(|name| (name, crate::Format::CONTROLS)))
}

/// The newest feature that a definition uses.
pub fn feature_of_definition(definition: &crate::Definition) -> Option<Feature> {
    definition.timeout().map(|_| ("timeout", crate::Format::CONTROLS))
}

/// Whether a payload has a string, number or boolean at a JSON pointer.
pub fn has_value_at(payload: &Json, pointer: &str) -> bool {
    crate::pointer::scalar_at(payload.as_str(), pointer).is_some()
}

/// Whether [`limit_key`] depends on the payload.
pub fn has_partitions(config: &QueueConfig) -> bool {
    config.limits.iter().any(|limit| limit.by.is_some())
}

/// What a job counts against the byte budget of a page.
pub fn page_bytes(job: &Job) -> usize {
    let length = |json: &Json| json.as_str().len();
    let exception = job.detail.exception.as_ref();
    length(&job.identity.payload)
        + job.detail.output.as_ref().map_or(0, length)
        + exception.map_or(0, |exception| exception.message.len() + exception.details.as_ref().map_or(0, length))
}

/// The stored form of attributes, or `None` if none is set.
pub fn encode_attributes(attributes: &Attributes) -> Option<String> {
    (!attributes.is_empty()).then(|| serde_json::json!(attributes).to_string())
}

/// Gives a job its stored attributes. Unreadable ones are ignored, so that they cannot block claims.
pub fn with_stored_attributes(job: Identity, stored: Option<&str>) -> Identity {
    job.with_attributes(stored.and_then(|text| serde_json::from_str(text).ok()).unwrap_or_default())
}

/// The attributes that a job was enqueued with.
pub fn initial_attributes(job: &Identity) -> Attributes {
    Attributes {
        scheduled_at: job.scheduled_at(),
        handled: None,
        parent: None,
        depth: None,
        follower: None,
        ..job.attributes().clone()
    }
}

/// The two parts in which a configuration is stored: the lease and the retention, and everything else.
pub fn split_config(mut config: QueueConfig) -> (QueueSettings, QueueConfig) {
    (QueueSettings { lease: config.lease.take(), retention: config.retention.take() }, config)
}

/// The reverse of [`split_config`].
pub fn join_config(settings: &QueueSettings, rest: QueueConfig) -> QueueConfig {
    QueueConfig { lease: settings.lease, retention: settings.retention, ..rest }
}

/// Whether this release knows the kind of a stored history entry. Those of later releases are not shown.
pub fn is_known_event(kind: &str) -> bool {
    serde_json::from_value::<crate::history::EventKind>(kind.into()).is_ok()
}

/// SHA-256 in hexadecimal.
pub fn sha256(bytes: impl AsRef<[u8]>) -> String {
    hex(&Sha256::digest(bytes))
}

/// Bytes in lower-case hexadecimal.
pub fn hex(bytes: &[u8]) -> String {
    bytes
        .iter()
        .flat_map(|byte| [byte >> 4, byte & 15])
        .filter_map(|digit| char::from_digit(digit.into(), 16))
        .collect()
}

/// Rejects a size above its limit.
pub fn check_size(what: &'static str, size: usize, most: usize) -> crate::Result<()> {
    crate::rules::check_size(what, size, most)
}

/// Rejects a batch of deliveries that exceeds the size limit.
pub fn check_deliveries(count: usize) -> crate::Result<()> {
    crate::rules::check_size("number of deliveries", count, crate::policy::MAX_ENQUEUED)
}

/// What a store answers, or nothing if it lacks the method. This is for what is only shown, never for what is copied or
/// decided on.
pub fn if_supported<T: Default>(answer: crate::Result<T>) -> crate::Result<T> {
    answer.or_else(|error| if error.is_unsupported() { Ok(T::default()) } else { Err(error) })
}
