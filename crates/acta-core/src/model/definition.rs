//! The defaults for jobs of one name.

use serde::{Deserialize, Serialize};

use crate::model::{Backoff, MAX_PRIORITY, Span, check_budget, check_lease, check_timeout};
use crate::value::{Error, Label, Name, Result};

/// Defaults for jobs of one name. They apply to the options that an enqueue leaves unset.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Definition {
    /// The job name that the definition applies to.
    pub name: Name,
    /// The lane of its jobs.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub lane: Option<Label>,
    /// The priority of its jobs; plain namespaces only.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub priority: Option<u8>,
    /// The maximum number of attempts.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub max_attempts: Option<u32>,
    /// Whether a failed job may be retried.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub retryable: Option<bool>,
    /// The delay between attempts.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub backoff: Option<Backoff>,
    /// The lease of a claim that does not ask for one.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub lease: Option<Span>,
    /// How long finished jobs are kept.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub retention: Option<Span>,
    /// How long an attempt may take, from its claim.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub timeout: Option<Span>,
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
            timeout: None,
        }
    }

    /// Refuses values that no job could run with.
    pub fn check(&self) -> Result<()> {
        check_lease(self.lease)?;
        check_budget(self.max_attempts)?;
        check_timeout(self.timeout)?;
        let Some(priority) = self.priority.filter(|&priority| priority > MAX_PRIORITY) else { return Ok(()) };
        Err(Error::invalid("priority", &priority.to_string(), format!("is not between 0 and {MAX_PRIORITY}")))
    }
}
