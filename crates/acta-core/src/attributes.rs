//! The optional attributes of a job.

use serde::{Deserialize, Serialize};

use crate::{Job, Label, State, Timestamp};

/// Optional values that are set at enqueue. Every provider stores them as one JSON object, so a new one needs no new
/// column.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[non_exhaustive]
pub struct Attributes {
    /// The time that the job stands for, such as the tick of its schedule. It does not delay the job.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub scheduled_at: Option<Timestamp>,
    /// The only one that changes later. See [`Job::handled`].
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "openapi", schema(ignore))]
    pub(crate) handled: Option<Handled>,
}

/// An operator's statement that a failure needs no further action.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[non_exhaustive]
pub struct Handled {
    /// When the failure was marked.
    pub at: Timestamp,
    /// Who marked it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub actor: Option<Label>,
    /// What was done about it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub note: Option<String>,
}

impl Job {
    /// The mark on a failure that was dealt with. One from an earlier failure, as a manual edit can leave it, is void.
    pub fn handled(&self) -> Option<&Handled> {
        let is_current =
            |mark: &&Handled| self.standing.state == State::Failed && self.standing.finished_at <= Some(mark.at);
        self.identity.attributes().handled.as_ref().filter(is_current)
    }
}

impl Attributes {
    /// Their names in JSON.
    pub(crate) const NAMES: &[&str] = &["scheduledAt"];

    /// Whether none is set.
    pub fn is_empty(&self) -> bool {
        *self == Self::default()
    }
}
