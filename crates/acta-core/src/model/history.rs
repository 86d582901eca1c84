//! The append-only history of failures, lost leases, waits and operator actions.

use serde::{Deserialize, Serialize};

use crate::model::Exception;
use crate::value::{Json, Label, Timestamp};

/// The kind of a history entry. A success on the first attempt creates no entry, because the job itself records it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema), schema(as = Happening))]
pub enum EventKind {
    /// An attempt failed and the job ended.
    Failed,
    /// An attempt failed and the job was requeued.
    Retried,
    /// The lease expired before the job was settled.
    LeaseLost,
    /// `expiresAt` passed before the first claim.
    Expired,
    /// A durable wait for a signal began.
    Waited,
    /// A wait's deadline passed.
    WaitTimedOut,
    /// The worker postponed the job.
    Snoozed,
    /// The worker returned the job unprocessed.
    Released,
    /// The job was cancelled.
    Cancelled,
    /// The worker was asked to stop.
    CancelRequested,
    /// The job, lane or queue was paused.
    Paused,
    /// The job, lane or queue was resumed.
    Resumed,
    /// The job's priority was changed.
    Reprioritised,
    /// The job's `runAt` was changed or, if the entry has a previous payload, the job was edited.
    Postponed,
    /// The job was restarted.
    Restarted,
    /// The job received a signal.
    Signalled,
}

/// A history entry.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct Entry {
    /// When the event occurred.
    pub at: Timestamp,
    /// The kind of event.
    pub event: EventKind,
    /// The job's row number, or `None` for a namespace or lane event.
    #[serde(skip)]
    pub row: Option<u64>,
    /// The lane, for a lane event.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub lane: Option<Label>,
    /// The fencing token of the claim that the event belongs to.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub fence: Option<u64>,
    /// The worker or operator that caused the event.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub actor: Option<Label>,
    /// The operator's reason or the failure message.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reason: Option<String>,
    /// When the job becomes claimable again.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub run_at: Option<Timestamp>,
    /// The exception, in the same format as in the item. For a restart with a new payload, it is the exception that was
    /// corrected.
    #[serde(default, skip_serializing_if = "Option::is_none", deserialize_with = "unbounded")]
    pub exception: Option<Json>,
}

/// Skips the size and depth limits of [`Json`], because each value inside an exception may already reach them.
fn unbounded<'de, D: serde::Deserializer<'de>>(input: D) -> Result<Option<Json>, D::Error> {
    Ok(Option::<Box<serde_json::value::RawValue>>::deserialize(input)?.map(|raw| Json::trusted(raw.get())))
}

/// A correction is stored as a restart, and an edit as a postponement, whose exception has one more member.
#[derive(Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
struct Correction {
    kind: crate::model::FailureKind,
    message: String,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    code: Option<String>,
    previous_payload: Json,
}

impl Entry {
    /// For an edit, or a restart with a new payload: the payload that the job had before.
    pub fn previous_payload(&self) -> Option<Json> {
        let exception =
            self.exception.as_ref().filter(|_| matches!(self.event, EventKind::Restarted | EventKind::Postponed))?;
        Some(serde_json::from_str::<Correction>(exception.as_str()).ok()?.previous_payload)
    }

    pub(crate) fn record_correction(&mut self, Exception { kind, message, code, .. }: Exception, previous: &Json) {
        let correction = Correction { kind, message, code, previous_payload: previous.clone() };
        self.exception = serde_json::to_string(&correction).ok().map(Json::trusted);
    }

    /// An entry about the job in `row`.
    pub(crate) fn of_job(at: Timestamp, row: u64, event: EventKind) -> Self {
        Self {
            at,
            event,
            row: Some(row),
            lane: None,
            fence: None,
            actor: None,
            reason: None,
            run_at: None,
            exception: None,
        }
    }
}

/// Whether this release knows the kind of a stored history entry. Entries of unknown kinds are not shown.
pub fn is_known_event(kind: &str) -> bool {
    serde_json::from_value::<EventKind>(kind.into()).is_ok()
}
