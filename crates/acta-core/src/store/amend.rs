//! Operator actions on failures: correcting a job, and marking it as handled.

use crate::{JobId, Json, Label, Namespace, State};

/// What an operator does about a failure.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Amendment {
    /// Restarts a failed or cancelled job with another payload. The old one goes into the job's history.
    Correct {
        /// The new payload.
        payload: Json,
        /// Refuse unless the job still has this fence, which shows that it has not run since it was read.
        fence: Option<u64>,
    },
    /// Marks a failed job as dealt with. It cannot be restarted until it is reopened.
    Handle,
    /// Removes that mark.
    Reopen,
}

impl Amendment {
    /// Whether it applies to a job in this state. It may still be rejected for other reasons.
    pub fn applies_to(&self, state: State) -> bool {
        match self {
            Self::Correct { .. } => super::Action::Restart.applies_to(state),
            Self::Handle | Self::Reopen => state == State::Failed,
        }
    }
}

/// Amendments to jobs of one queue.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Amendments {
    /// The queue.
    pub namespace: Namespace,
    /// Each job with its amendment.
    pub jobs: Vec<(JobId, Amendment)>,
    /// The actor to record.
    pub actor: Option<Label>,
    /// The reason for a correction, or the note on a handled failure.
    pub reason: Option<String>,
}

impl Amendments {
    /// Amendments without an actor or a reason.
    pub fn new(namespace: Namespace, jobs: Vec<(JobId, Amendment)>) -> Self {
        Self { namespace, jobs, actor: None, reason: None }
    }
}
