//! What a worker reports about a run.

use serde::{Deserialize, Serialize};

use crate::model::{Span, bounded};
use crate::rules::plan::Plan;
use crate::value::Timestamp;

/// What a worker has seen of a run that did not succeed. The ledger decides from it whether the job is to blame.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default, deny_unknown_fields)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[non_exhaustive]
#[expect(clippy::struct_excessive_bools, reason = "independent fields of the JSON")]
pub struct RunFacts {
    /// The claimed item's `plan`, if it had one.
    #[cfg_attr(feature = "openapi", schema(value_type = Object))]
    pub plan: Plan,
    /// When the run ended, by the ledger's clock. Delays count from then.
    pub ended_at: Option<Timestamp>,
    /// The handler never began.
    pub unstarted: bool,
    /// What asked the handler to stop.
    pub stop: Option<StopCause>,
    /// The handler has not stopped.
    pub still_running: Option<Unstopped>,
    /// Where the failure came from, if not from the handler's own work.
    pub origin: Option<FailureOrigin>,
    /// The worker had received a signal to stop.
    pub after_signal: bool,
    /// How long the whole process stood still.
    pub frozen: Option<Span>,
    /// How long something else blocked the handler's thread.
    pub blocked: Option<Span>,
    /// How long the handler waited for a ledger that was unreachable or silent.
    pub waited: Option<Span>,
    /// No heartbeat succeeded for a whole lease.
    pub lease_lapsed: bool,
    /// The number of jobs in the call, if it ended as a whole.
    pub batch: Option<usize>,
    /// The id of the innermost step that has failed, or that was running at the stop.
    #[serde(deserialize_with = "bounded::step_name")]
    #[cfg_attr(feature = "openapi", schema(max_length = 256))]
    pub step: Option<String>,
    /// No retry can help.
    #[serde(rename = "final")]
    pub is_final: bool,
}

/// What asks a handler to stop.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[non_exhaustive]
pub enum StopCause {
    /// Its time has run out.
    Timeout,
    /// Its job is being cancelled.
    Cancel,
    /// Its worker's grace period is over.
    Shutdown,
    /// Its worker has lost the job.
    Lost,
    /// It has not begun, and a claim would no longer take its job.
    HeldBack,
}

/// What a handler that has not stopped runs as.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[non_exhaustive]
pub enum Unstopped {
    /// It ends when its process exits.
    Task,
    /// It can keep its process from exiting.
    Thread,
}

/// The source of a failure outside the handler.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[non_exhaustive]
pub enum FailureOrigin {
    /// A call to the ledger gave up, or the transaction of a step lost its connection.
    Ledger,
    /// A termination signal ended the job's process, or a program that it ran.
    Signal,
    /// The worker's own program cut the run short, as with `KeyboardInterrupt`.
    Worker,
    /// The payload does not fit the handler's type.
    Payload,
    /// The failure of a step is saved, so every later run would get it again.
    SavedStep,
    /// The transaction of a step met a serialization failure or a deadlock.
    Conflict,
}

impl RunFacts {
    /// The facts of a run in which nothing special happened.
    pub fn under(plan: Plan) -> Self {
        Self { plan, ..Self::default() }
    }

    /// Records what asked the handler to stop.
    #[must_use]
    pub fn stopped_by(self, stop: StopCause) -> Self {
        Self { stop: Some(stop), ..self }
    }
}
