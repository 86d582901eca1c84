//! How long finished jobs and their keys are kept.

use core::fmt::NumBuffer;
use std::time::Duration;

use crate::model::{QueueConfig, RETENTION, Span, TOMBSTONE};
use crate::value::{Label, State};

/// How long a repeated request is recognised, unless the queue has a key retention.
const REQUEST_RETENTION: Span = Span::of(Duration::from_hours(24));
const MIN_REQUEST_RETENTION: Span = Span::of(Duration::from_hours(1));
const REQUEST_PREFIX: &str = "request:";
const REQUEST_DIGITS: usize = 32;
/// The prefix of the deduplication key of a schedule's tick.
pub const SCHEDULE_PREFIX: &str = "schedule:";

impl QueueConfig {
    /// How long a job that ended in `state` is kept, unless its definition has a retention.
    pub fn retention_of(&self, state: State) -> Span {
        self.retention_or(self.retention, state)
    }

    /// Like [`QueueConfig::retention_of`], for a configuration whose general retention is stored separately.
    pub(crate) fn retention_or(&self, general: Option<Span>, state: State) -> Span {
        self.success_retention.filter(|_| state == State::Succeeded).or(general).unwrap_or(RETENTION)
    }

    /// How long `key` stays taken after its job ends. Relays and schedulers rely on their keys after a crash, so their
    /// keys last at least the default of 90 days.
    pub fn retention_of_key(&self, key: &Label) -> Span {
        let retention = self.key_retention.unwrap_or(TOMBSTONE);
        if is_delivery_key(key) || key.as_str().starts_with(SCHEDULE_PREFIX) {
            retention.max(TOMBSTONE)
        } else {
            retention
        }
    }
}

/// The delivery key of one job of an idempotent request. `digest` is a SHA-256 in hexadecimal.
pub fn request_key(digest: &str, index: usize) -> Label {
    Label::trusted([REQUEST_PREFIX, &digest[..REQUEST_DIGITS], ":", index.format_into(&mut NumBuffer::new())].concat())
}

/// Whether `key` came from [`request_key`]. Such a key expires by itself, so it is never a job's deduplication key.
pub fn is_request_key(key: &Label) -> bool {
    let digest = key.as_str().strip_prefix(REQUEST_PREFIX).and_then(|rest| rest.split_once(':'));
    digest.is_some_and(|(digest, _)| digest.len() == REQUEST_DIGITS)
}

/// The prefix of a key that Acta itself has made.
pub fn own_prefix(key: &str) -> Option<&'static str> {
    [REQUEST_PREFIX, DELIVERY_PREFIX, SCHEDULE_PREFIX].into_iter().find(|prefix| key.starts_with(prefix))
}

/// How long a repeated request is recognised.
pub fn request_retention(config: &QueueConfig) -> Span {
    config.key_retention.map_or(REQUEST_RETENTION, |kept| kept.max(MIN_REQUEST_RETENTION))
}

/// The age at which workers and throughput buckets make their queue due for pruning. It is an hour longer than their
/// retention, so that they are removed in few writes.
pub const STALE_STATS_MS: i64 = 25 * 3_600_000;

pub(crate) const DELIVERY_PREFIX: &str = "outbox:";

/// Whether `key` is a delivery key.
pub fn is_delivery_key(key: &Label) -> bool {
    key.as_str().starts_with(DELIVERY_PREFIX)
}
