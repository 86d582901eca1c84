//! Why claims end, and how often a job may be given back for each reason.
//!
//! PostgreSQL repeats the numbers in `interruptions.sql`.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::model::{Entry, EventKind, Exception, Identity, Job};

/// The code of the failure of an attempt that has run out of time.
pub(crate) const TIMEOUT_CODE: &str = "timeout";

/// Why a claim ended without a success.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[non_exhaustive]
pub enum EndReason {
    /// The handler failed.
    Failed,
    /// The attempt passed its deadline.
    TimedOut,
    /// The worker died, or its lease expired, before it reported an outcome.
    WorkerLost,
    /// The job asked to wait.
    Waited,
    /// The worker gave the job back and named no reason.
    Released,
    /// The job was cancelled.
    Cancelled,
    /// The worker shut down while the handler ran.
    ShutDown,
    /// The handler could not reach the ledger.
    Outage,
    /// Something ended the run that may be the job's own doing, such as a signal.
    Interrupted,
    /// A call of several jobs failed as a whole.
    BatchFailed,
    /// The handler held a limit, and waits for it.
    Held,
    /// The worker lacks the job's encryption key.
    MissingKey,
    /// The worker could not start the job, but another may.
    NotStarted,
    /// The transaction of a step met a serialization failure or a deadlock.
    Conflict,
}

impl EndReason {
    /// Its name in JSON.
    pub fn word(self) -> &'static str {
        match self {
            Self::Failed => "failed",
            Self::TimedOut => "timed-out",
            Self::WorkerLost => "worker-lost",
            Self::Waited => "waited",
            Self::Released => "released",
            Self::Cancelled => "cancelled",
            Self::ShutDown => "shut-down",
            Self::Outage => "outage",
            Self::Interrupted => "interrupted",
            Self::BatchFailed => "batch-failed",
            Self::Held => "held",
            Self::MissingKey => "missing-key",
            Self::NotStarted => "not-started",
            Self::Conflict => "conflict",
        }
    }

    /// Whether the job needs another worker, so that the ledger delays it for this one.
    pub fn needs_another_worker(self) -> bool {
        matches!(self, Self::MissingKey | Self::NotStarted)
    }

    /// How many of a job's claims may end for this reason without using an attempt.
    pub(crate) fn free_runs(self, is_retryable: bool) -> u32 {
        match self {
            Self::Outage | Self::BatchFailed | Self::Conflict if !is_retryable => 0,
            Self::ShutDown | Self::Outage | Self::Conflict => 20,
            Self::BatchFailed => 10,
            Self::Interrupted => 5,
            _ => u32::MAX,
        }
    }
}

/// The `details` of the exception that the history records for an interruption.
#[derive(Serialize, Deserialize)]
pub(crate) struct InterruptionDetails {
    pub(crate) reason: EndReason,
}

impl Entry {
    /// Why the claim ended, if the entry records the end of one.
    pub fn ended(&self) -> Option<EndReason> {
        self.fence?;
        let exception = self.parsed_exception();
        let is_timeout = exception.as_ref().is_some_and(|exception| exception.code.as_deref() == Some(TIMEOUT_CODE));
        let details = exception.and_then(|exception| exception.details);
        let details = details.and_then(|details| serde_json::from_str::<InterruptionDetails>(details.as_str()).ok());
        match (self.event, details) {
            (EventKind::Failed | EventKind::Retried, _) if is_timeout => Some(EndReason::TimedOut),
            (EventKind::Failed | EventKind::Retried, _) => Some(EndReason::Failed),
            (EventKind::LeaseLost, _) => Some(EndReason::WorkerLost),
            (EventKind::Snoozed | EventKind::Released, Some(details)) => Some(details.reason),
            (EventKind::Snoozed | EventKind::Waited, _) => Some(EndReason::Waited),
            (EventKind::Released, _) => Some(EndReason::Released),
            (EventKind::Cancelled, _) => Some(EndReason::Cancelled),
            _ => None,
        }
    }

    /// The message of the entry's failure or interruption.
    pub fn message(&self) -> Option<String> {
        self.parsed_exception().map(|exception| exception.message)
    }

    /// The step that has failed or was interrupted, if the worker has reported one.
    pub fn step(&self) -> Option<String> {
        self.parsed_exception()?.step
    }

    fn parsed_exception(&self) -> Option<Exception> {
        serde_json::from_str(self.exception.as_ref()?.as_str()).ok()
    }
}

/// How many of a job's claims have ended without using an attempt since its last wait or restart, by reason. `failed`
/// counts the failures that the breaker has spared it. `worker-lost` outlasts a wait, because `attempts` includes it.
// The keys are text, so that the reasons of a later release are kept.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Interruptions(BTreeMap<String, u32>);

impl Interruptions {
    /// The number for one reason.
    pub fn count(&self, reason: EndReason) -> u32 {
        self.0.get(reason.word()).copied().unwrap_or(0)
    }

    /// Whether there has been none.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// What a wait leaves of them.
    pub(crate) fn after_wait(&self) -> Self {
        let mut counts = self.0.clone();
        counts.retain(|reason, _| reason == EndReason::WorkerLost.word());
        Self(counts)
    }

    pub(crate) fn with_another(&self, reason: EndReason) -> Self {
        let mut counts = self.0.clone();
        counts.insert(reason.word().into(), self.count(reason).saturating_add(1));
        Self(counts)
    }
}

impl Identity {
    /// How often the job was given back.
    pub fn interruptions(&self) -> &Interruptions {
        static NONE: Interruptions = Interruptions(BTreeMap::new());
        self.attributes.interruptions.as_deref().unwrap_or(&NONE)
    }
}

impl Job {
    /// The attempts that count towards the maximum: all but those that one of Acta's workers has lost.
    pub fn counted_attempts(&self) -> u32 {
        self.standing.attempts.saturating_sub(self.identity.interruptions().count(EndReason::WorkerLost))
    }

    /// The attempts to show beside the maximum. It also leaves out the latest losses of other claimers.
    #[doc(hidden)]
    pub fn shown_attempts(&self) -> u32 {
        self.counted_attempts().min(self.standing.attempts.saturating_sub(self.standing.lost_leases))
    }
}
