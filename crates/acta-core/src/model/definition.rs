//! The defaults for jobs of one name.

use serde::{Deserialize, Serialize};

use crate::model::{Backoff, Span};
use crate::value::{Feature, Format, Label, Name};

/// Defaults for jobs of one name. They apply to the options that an enqueue leaves unset. See also
/// [`Definition::timeout`].
#[derive(Clone, Debug, Eq, Serialize, Deserialize)]
#[serde(from = "Stored", into = "Stored")]
pub struct Definition {
    /// The job name that the definition applies to.
    pub name: Name,
    /// The lane of its jobs.
    pub lane: Option<Label>,
    /// The priority of its jobs; plain namespaces only.
    pub priority: Option<u8>,
    /// The maximum number of attempts.
    pub max_attempts: Option<u32>,
    /// Whether a failed job may be retried.
    pub retryable: Option<bool>,
    /// The delay between attempts.
    pub backoff: Option<Backoff>,
    /// The lease of a claim that does not ask for one.
    pub lease: Option<Span>,
    /// How long finished jobs are kept.
    pub retention: Option<Span>,
}

impl Definition {
    /// A definition that leaves everything to the defaults.
    pub fn new(name: Name) -> Self {
        Self {
            name,
            lane: None,
            priority: None,
            max_attempts: None,
            retryable: None,
            backoff: None,
            lease: None,
            retention: None,
        }
        .with_timeout(None)
    }
}

impl PartialEq for Definition {
    fn eq(&self, other: &Self) -> bool {
        Stored::from(self.clone()) == Stored::from(other.clone())
    }
}

/// A definition as it is stored.
#[derive(PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
struct Stored {
    name: Name,
    #[serde(skip_serializing_if = "Option::is_none")]
    lane: Option<Label>,
    #[serde(skip_serializing_if = "Option::is_none")]
    priority: Option<u8>,
    #[serde(skip_serializing_if = "Option::is_none")]
    max_attempts: Option<u32>,
    #[serde(skip_serializing_if = "Option::is_none")]
    retryable: Option<bool>,
    #[serde(skip_serializing_if = "Option::is_none")]
    backoff: Option<Backoff>,
    #[serde(skip_serializing_if = "Option::is_none")]
    lease: Option<Span>,
    #[serde(skip_serializing_if = "Option::is_none")]
    retention: Option<Span>,
    #[serde(skip_serializing_if = "Option::is_none")]
    timeout: Option<Span>,
}

impl From<Definition> for Stored {
    fn from(definition: Definition) -> Self {
        let timeout = definition.timeout();
        let Definition { name, lane, priority, max_attempts, retryable, backoff, lease, retention } = definition;
        Self { name, lane, priority, max_attempts, retryable, backoff, lease, retention, timeout }
    }
}

impl From<Stored> for Definition {
    fn from(stored: Stored) -> Self {
        let Stored { name, lane, priority, max_attempts, retryable, backoff, lease, retention, timeout } = stored;
        Self { name, lane, priority, max_attempts, retryable, backoff, lease, retention }.with_timeout(timeout)
    }
}

/// The newest feature that a definition uses.
pub fn feature_of_definition(definition: &Definition) -> Option<Feature> {
    definition.timeout().map(|_| ("timeout", Format::CONTROLS))
}
