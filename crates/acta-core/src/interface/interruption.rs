//! Giving a job back with a reason.
//!
//! An interruption travels as a failure with a reserved code. The remote protocol and the stored digest of a settlement
//! both rely on that form. The ledger decides whether it counts as a failure.

use std::borrow::Cow;

use serde::{Deserialize, Serialize};

use super::{Failure, Outcome, SettleAnswer};
use crate::model::{EndReason, FailureKind, InterruptionDetails, TIMEOUT_CODE};
use crate::value::{Json, State, Timestamp};

const CODE: &str = "acta.interruption";

/// The end of a claim for which the job may not be to blame.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Interruption {
    /// Why the claim ends.
    pub reason: EndReason,
    /// What happened, for people.
    #[serde(skip)]
    pub message: String,
    /// The code of the failure once the job has no free runs left. The default is the reason.
    pub code: Option<String>,
    /// When the job may run again, unless the ledger chooses the delay.
    pub until: Option<Timestamp>,
    /// The step that was running.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub step: Option<String>,
}

impl Interruption {
    /// An interruption that asks for no delay.
    pub fn new(reason: EndReason, message: impl Into<String>) -> Self {
        Self { reason, message: message.into(), code: None, until: None, step: None }
    }

    /// An interruption to report instead of a failure that may not be the job's fault.
    pub fn instead_of(reason: EndReason, failure: &Failure) -> Self {
        Self { code: failure.code.clone(), step: failure.step.clone(), ..Self::new(reason, &failure.message) }
    }

    /// Delays the next run.
    #[must_use]
    pub fn until(self, until: Timestamp) -> Self {
        Self { until: Some(until), ..self }
    }

    /// The interruption that an outcome carries.
    pub fn of(outcome: &Outcome) -> Option<Self> {
        let Outcome::Failed(failure) = outcome else { return None };
        let details = failure.details.as_ref().filter(|_| failure.code.as_deref() == Some(CODE))?;
        Some(Self { message: failure.message.clone(), ..serde_json::from_str(details.as_str()).ok()? })
    }

    /// The release, snooze or failure that the ledger has made of it.
    pub fn became(&self, answer: &SettleAnswer) -> Outcome {
        if answer.state == State::Failed {
            return Outcome::Failed(self.failure());
        }
        answer.run_at.or(self.until).map_or(Outcome::Release, Outcome::Snooze)
    }

    /// What the history records, and what the job fails with once it has no free runs left.
    pub fn failure(&self) -> Failure {
        let details = serde_json::json!(InterruptionDetails { reason: self.reason });
        Failure {
            code: Some(self.code.clone().unwrap_or_else(|| self.reason.word().into())),
            details: Some(Json::trusted(details.to_string())),
            step: self.step.clone(),
            ..Failure::new(FailureKind::System, &self.message)
        }
    }
}

impl From<Interruption> for Outcome {
    fn from(interruption: Interruption) -> Self {
        let details = Some(Json::trusted(serde_json::json!(interruption).to_string()));
        Self::Failed(Failure {
            code: Some(CODE.into()),
            details,
            ..Failure::new(FailureKind::System, interruption.message)
        })
    }
}

impl Outcome {
    /// The outcome as applications know it: an interruption is a release or a snooze.
    #[doc(hidden)]
    pub fn without_reason(&self) -> Cow<'_, Self> {
        match Interruption::of(self) {
            Some(interruption) => Cow::Owned(interruption.until.map_or(Self::Release, Self::Snooze)),
            None => Cow::Borrowed(self),
        }
    }
}

impl Failure {
    /// Whether the attempt ran out of time.
    #[doc(hidden)]
    pub fn is_timeout(&self) -> bool {
        self.kind == FailureKind::System && self.code.as_deref() == Some(TIMEOUT_CODE)
    }
}
