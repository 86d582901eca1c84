//! Plumbing that the other Acta crates share. It is not offered to applications, and may change in any release.

pub mod log;
pub mod receipt;

use sha2::{Digest, Sha256};

pub use crate::compat::settings::swap_policy;
use crate::{Attributes, Identity, QueueConfig, QueueSettings};

/// The stored form of attributes, or `None` if none is set.
pub fn encode_attributes(attributes: &Attributes) -> Option<String> {
    (!attributes.is_empty()).then(|| serde_json::json!(attributes).to_string())
}

/// Gives a job its stored attributes. Unreadable ones are ignored, so that they cannot block claims.
pub fn with_stored_attributes(job: Identity, stored: Option<&str>) -> Identity {
    job.with_attributes(stored.and_then(|text| serde_json::from_str(text).ok()).unwrap_or_default())
}

/// The two parts in which a configuration is stored: the lease and the retention, and everything else.
pub fn split_config(mut config: QueueConfig) -> (QueueSettings, QueueConfig) {
    (QueueSettings { lease: config.lease.take(), retention: config.retention.take() }, config)
}

/// The reverse of [`split_config`].
pub fn join_config(settings: &QueueSettings, rest: QueueConfig) -> QueueConfig {
    QueueConfig { lease: settings.lease, retention: settings.retention, ..rest }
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

/// Rejects a batch of deliveries that exceeds the size limit.
pub fn check_deliveries(count: usize) -> crate::Result<()> {
    crate::rules::check_size("number of deliveries", count, crate::policy::MAX_ENQUEUED)
}
