//! Combines a run's pending waits into the single outcome that the ledger accepts.

use serde::{Deserialize, Serialize};

use crate::interface::Outcome;
use crate::model::CHILDREN_SIGNAL;
use crate::model::waits::{ANY_SIGNAL, ANY_SIGNAL_OR_CHILDREN};
use crate::value::{Name, Timestamp};

/// A wait that is not over.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
pub struct PendingWait {
    /// The awaited signal. A sleep has none, and a wait for children has `acta.children`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub signal: Option<Name>,
    /// Its deadline.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub until: Option<Timestamp>,
}

/// The outcome that wakes a job when the first of these waits ends.
pub fn suspension(waits: &[PendingWait], now: Timestamp) -> Outcome {
    let earliest = waits.iter().filter_map(|wait| wait.until).min();
    let (children, signals): (Vec<_>, Vec<_>) = waits
        .iter()
        .filter_map(|wait| Some((wait.signal.as_ref()?, wait.until)))
        .partition(|(name, _)| name.as_str() == CHILDREN_SIGNAL);
    // Only the ledger knows whether a signal arrived before the deadline.
    if let Some((name, until)) = signals.iter().find(|(_, until)| until.is_some_and(|at| at <= now)) {
        return Outcome::Wait { until: *until, signal: Some((*name).clone()) };
    }
    // Waiting for only one signal is enough if that misses no other event, and logs no timeout at a sleep's deadline.
    let is_enough = |first: &Name| {
        children.is_empty()
            && signals.iter().all(|(name, _)| *name == first)
            && signals.iter().any(|(_, until)| *until == earliest)
    };
    let signal = match signals.first() {
        None if children.is_empty() => return Outcome::Snooze(earliest.unwrap_or(now)),
        None => CHILDREN_SIGNAL,
        Some((first, _)) if is_enough(first) => first.as_str(),
        Some(_) if children.is_empty() => ANY_SIGNAL,
        Some(_) => ANY_SIGNAL_OR_CHILDREN,
    };
    Outcome::Wait { until: earliest, signal: Some(Name::trusted(signal)) }
}
