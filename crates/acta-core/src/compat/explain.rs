//! The released forms of a [`Diagnosis`] and a [`CauseCode`].

use serde::Serialize;

use crate::explain::{Blocker, Cause, CauseCode, Diagnosis};
use crate::snapshot::{SnapshotBackend, SnapshotStore};
use crate::{JobId, Result, Rows, Rules, State, Timestamp};

/// A [`Diagnosis`] without its causes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct Explanation {
    /// The job's id.
    pub id: JobId,
    /// The job's state.
    pub state: State,
    /// The main reason for the state.
    pub reason: Reason,
    /// When the condition began, if known.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub since: Option<Timestamp>,
    /// When the condition ends, if it ends at a set time.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub until: Option<Timestamp>,
    /// The job that blocks this one.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub blocker: Option<Blocker>,
    /// Human-readable advice.
    pub advice: String,
}

/// The codes of [`CauseCode`] that the first release had. A full limit is `BehindOthers`, and a rate `Deferred`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "kebab-case")]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub enum Reason {
    /// The next claim will take the job.
    Next,
    /// Another claimable job comes first.
    BehindOthers,
    /// The job waits for the head of its lane.
    BehindHead,
    /// The namespace is paused.
    QueuePaused,
    /// The job's lane is paused.
    LanePaused,
    /// The job is paused.
    Paused,
    /// The job's `runAt` is in the future.
    Deferred,
    /// The job waits for a signal.
    WaitingForSignal,
    /// The job's `expiresAt` has passed. The next claim in the queue will end it.
    Expired,
    /// A worker has claimed the job.
    Held,
    /// The job's lease has expired. The next claim will reclaim it.
    LeaseLapsed,
    /// The job has finished.
    Ended,
}

macro_rules! conversions {
    ($($code:ident)*) => {
        impl From<Diagnosis> for Explanation {
            fn from(Diagnosis { id, state, reason, since, until, blocker, advice, .. }: Diagnosis) -> Self {
                let reason = match reason {
                    $(CauseCode::$code => Reason::$code,)*
                    CauseCode::LaneHeld => Reason::BehindHead,
                    CauseCode::TakingTurns => Reason::BehindOthers,
                    CauseCode::WaitingForDependencies | CauseCode::WaitingForChildren => Reason::WaitingForSignal,
                    _ if blocker.is_some() => Reason::BehindOthers,
                    _ => Reason::Deferred,
                };
                Self { id, state, reason, since, until, blocker, advice }
            }
        }

        impl From<Explanation> for Diagnosis {
            fn from(Explanation { id, state, reason, since, until, blocker, advice }: Explanation) -> Self {
                let reason = match reason {
                    $(Reason::$code => CauseCode::$code,)*
                };
                let mut diagnosis = Self { id, state, reason, since, until, blocker, advice, causes: Vec::new() };
                if reason != CauseCode::Next && !state.is_final() && !state.is_held() {
                    let blockers = diagnosis.blocker.iter().map(|blocker| blocker.id.clone()).collect();
                    diagnosis.causes.push(Cause { blockers, until, ..Cause::new(reason, &diagnosis.advice) });
                }
                diagnosis
            }
        }
    };
}

conversions!(Next BehindOthers BehindHead QueuePaused LanePaused Paused
             Deferred WaitingForSignal Expired Held LeaseLapsed Ended);

impl<R: Rows> Rules<'_, R> {
    /// See [`Rules::diagnose`].
    pub fn explain(&mut self, id: &JobId) -> Result<Explanation> {
        self.diagnose(id).map(Into::into)
    }
}

impl<K: SnapshotBackend> SnapshotStore<K> {
    /// The earlier form of [`crate::Store::diagnose`].
    pub fn explain(&mut self, id: &JobId) -> Result<Explanation> {
        self.diagnose(id).map(Into::into)
    }
}
