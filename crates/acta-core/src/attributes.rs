//! The optional attributes of a job.

use serde::{Deserialize, Serialize};

use crate::Timestamp;

/// Optional values that are set at enqueue and never change. Every provider stores them as one JSON object, so a new
/// one needs no new column.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[non_exhaustive]
pub struct Attributes {
    /// The time that the job stands for, such as the tick of its schedule. It does not delay the job.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub scheduled_at: Option<Timestamp>,
}

impl Attributes {
    /// Their names in JSON.
    pub(crate) const NAMES: &[&str] = &["scheduledAt"];

    /// Whether none is set.
    pub fn is_empty(&self) -> bool {
        *self == Self::default()
    }
}
