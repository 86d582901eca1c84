//! Operator actions, pauses and definitions.

use serde::Serialize;

use crate::model::{Definition, MAX_PRIORITY, QueueSettings, check_budget, check_lease, check_timeout};
use crate::value::{Error, JobId, Json, Label, Name, Namespace, Result, State, Timestamp};

/// An operator action on jobs of one namespace.
#[derive(Clone, Debug)]
pub struct Operation {
    /// The namespace.
    pub namespace: Namespace,
    /// The jobs.
    pub ids: Vec<JobId>,
    /// The action to apply.
    pub action: Action,
    /// The actor to record in the history.
    pub actor: Option<Label>,
    /// The reason to record in the history.
    pub reason: Option<String>,
}

/// An operator action on a job.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Action {
    /// Cancels an unclaimed job immediately. For a claimed job, asks its holder to stop, unless `force` is set.
    Cancel {
        /// Cancel immediately and revoke the holder's lease.
        force: bool,
    },
    /// Ends the job if it is the head of its lane.
    Skip,
    /// Pauses the job.
    Pause,
    /// Resumes the job.
    Resume,
    /// Changes the priority.
    Reprioritise(u8),
    /// Changes `runAt`, keeping the job's position.
    Postpone(Timestamp),
    /// Restarts the job at the back of the queue.
    Restart,
    /// Sends a signal, which is stored until the job waits for it.
    Signal {
        /// The signal's name.
        name: Name,
        /// The signal's payload.
        payload: Json,
    },
}

/// The result of an operator action.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct Operated {
    /// The job's state after it.
    pub state: State,
    /// Whether anything changed. Repeating an action changes nothing.
    pub changed: bool,
    /// The holder was asked to stop and has not answered yet.
    pub cancel_requested: bool,
}

/// A request to pause or resume.
#[derive(Clone, Debug)]
pub struct Hold {
    /// The namespace.
    pub namespace: Namespace,
    /// Which lane; the whole namespace otherwise.
    pub lane: Option<Label>,
    /// Pause, or resume.
    pub paused: bool,
    /// The actor to record in the history.
    pub actor: Option<Label>,
    /// The reason to record in the history.
    pub reason: Option<String>,
}

/// A definition or queue settings to register.
#[derive(Clone, Debug)]
pub enum Define {
    /// A job definition; replaces the one of its name.
    Job(Definition),
    /// Replaces a queue's job defaults.
    Queue(Namespace, QueueSettings),
}

impl Define {
    /// Rejects invalid settings.
    pub fn check(&self) -> Result<()> {
        let (lease, max_attempts, priority) = match self {
            Self::Job(definition) => (definition.lease, definition.max_attempts, definition.priority),
            Self::Queue(_, settings) => (settings.lease, None, None),
        };
        check_lease(lease)?;
        check_budget(max_attempts)?;
        if let Self::Job(definition) = self {
            check_timeout(definition.timeout)?;
        }
        if let Some(priority) = priority.filter(|&priority| priority > MAX_PRIORITY) {
            let why = format!("is not between 0 and {MAX_PRIORITY}");
            return Err(Error::invalid("priority", &priority.to_string(), why));
        }
        Ok(())
    }
}
