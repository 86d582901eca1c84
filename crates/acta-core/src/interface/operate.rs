//! Operator actions and pauses.

use serde::Serialize;

use crate::value::{JobId, Json, Label, Name, Namespace, State, Timestamp};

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
