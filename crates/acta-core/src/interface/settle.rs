//! Settling claimed jobs.

use serde::Serialize;

use crate::model::{FailureKind, Span};
use crate::value::{Error, JobId, Json, Label, Name, Namespace, Result, State, Timestamp};

/// Proof of a claim: its fence, the robot's name, or both.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Claimant {
    /// The fence that the claim handed out.
    pub fence: Option<u64>,
    /// The name that the claim was made under.
    pub robot: Option<Label>,
}

impl Claimant {
    /// The holder of this fence.
    pub fn fence(fence: u64) -> Self {
        Self { fence: Some(fence), robot: None }
    }

    /// The robot that claimed under this name.
    pub fn robot(robot: Label) -> Self {
        Self { fence: None, robot: Some(robot) }
    }
}

/// Settlements of one namespace.
#[derive(Clone, Debug)]
pub struct Wave {
    /// The namespace.
    pub namespace: Namespace,
    /// The settlements, at most 10,000 per call.
    pub settlements: Vec<Settlement>,
}

/// How one claim ended.
#[derive(Clone, Debug)]
pub struct Settlement {
    /// The job.
    pub id: JobId,
    /// The proof of the claim.
    pub claimant: Claimant,
    /// How the claim ended.
    pub outcome: Outcome,
}

/// How a claim ended.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Outcome {
    /// The job succeeded, with an optional output.
    Succeeded(Option<Json>),
    /// The attempt failed.
    Failed(Failure),
    /// A durable wait for a signal, a deadline or both. Does not use up an attempt.
    Wait {
        /// The deadline.
        until: Option<Timestamp>,
        /// The signal.
        signal: Option<Name>,
    },
    /// Postpones the job. Does not use up an attempt.
    Snooze(Timestamp),
    /// Returns the job unprocessed. Does not use up an attempt.
    Release,
    /// The job stopped because it was cancelled.
    Cancelled,
}

/// The reason an attempt failed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Failure {
    /// Business or system.
    pub kind: FailureKind,
    /// A human-readable message.
    pub message: String,
    /// A machine-readable code.
    pub code: Option<String>,
    /// Additional data.
    pub details: Option<Json>,
    /// The minimum delay before a retry, replacing the back-off.
    pub retry_after: Option<Span>,
    /// The step that has failed or was interrupted.
    pub step: Option<String>,
    /// No retry can help, so the job fails whatever attempts it has left.
    pub is_final: bool,
}

impl Failure {
    /// A failure of `kind` with this message.
    pub fn new(kind: FailureKind, message: impl Into<String>) -> Self {
        Self {
            kind,
            message: message.into(),
            code: None,
            details: None,
            retry_after: None,
            step: None,
            is_final: false,
        }
    }
}

/// The result of a settlement.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct SettleAnswer {
    /// The job's state after it.
    pub state: State,
    /// When the job becomes claimable again, if the settlement scheduled it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub run_at: Option<Timestamp>,
}

impl Wave {
    /// The result for a queue that does not exist.
    pub fn no_such_queue(&self) -> Vec<Result<SettleAnswer>> {
        let missing = |settlement: &Settlement| Err(Error::not_found("job", settlement.id.as_str()));
        self.settlements.iter().map(missing).collect()
    }
}
