//! Reading a job's history and steps with their times, and reading only a few of its steps.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use crate::model::steps::StepKind;
use crate::model::{Entry, EntryTimes, StepTimes};
use crate::value::{Json, Name};

/// How many of the latest pauses and resumptions are read, of the queue and again of the lane.
pub const MAX_PAUSES: usize = 100;

/// Which parts of a [`Life`] to read.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum LifeParts {
    /// Only the history.
    History,
    /// Only the steps.
    Steps,
    /// The history and the steps, whose values may be null.
    Outline,
    /// The history, the steps and the pauses.
    All,
    /// Only the signals.
    Signals,
    /// Only the signals, whose payloads may be null.
    SignalNames,
}

impl LifeParts {
    /// Whether the history is wanted.
    pub fn has_history(self) -> bool {
        self != Self::Steps && !self.has_signals()
    }

    /// Whether the steps are wanted.
    pub fn has_steps(self) -> bool {
        self != Self::History && !self.has_signals()
    }

    /// Whether the signals are wanted.
    pub fn has_signals(self) -> bool {
        matches!(self, Self::Signals | Self::SignalNames)
    }
}

/// What has happened to a job, and when. Each list is oldest first.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Life {
    /// Its history.
    pub history: Vec<(Entry, EntryTimes)>,
    /// Its saved steps.
    pub steps: Vec<TimedStep>,
    /// The pauses and resumptions of its queue, and then those of its lane, until the job ended.
    pub pauses: Vec<Entry>,
    /// The signals that have arrived and are not yet in its steps.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub signals: Vec<Signal>,
}

/// A signal that was sent to a job.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct Signal {
    /// Its name.
    pub name: Name,
    /// Its data.
    pub payload: Json,
}

/// A saved step.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TimedStep {
    /// Its name.
    pub name: String,
    /// Its result.
    pub value: Json,
    /// When it ran.
    pub times: StepTimes,
}

/// A request for a few of a job's steps.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct StepQuery {
    /// The steps with these names.
    pub names: BTreeSet<String>,
    /// The last step of each of these kinds, and one without an ordinal if the job has any.
    pub last: BTreeSet<StepKind>,
}

impl StepQuery {
    /// The stored kinds whose last step is wanted. That of the steps without an ordinal is 0.
    pub fn kind_numbers(&self) -> Vec<i16> {
        self.last.iter().map(|kind| *kind as i16).chain((!self.last.is_empty()).then_some(0)).collect()
    }
}

/// A step that a [`StepQuery`] has found.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FoundStep {
    /// Its name.
    pub name: String,
    /// Its result.
    pub value: Json,
    /// It is higher for a step that was saved later.
    pub position: i64,
    /// Its number among the job's steps of its kind, from 1. It is 0 if an earlier release has saved the step.
    pub ordinal: u32,
}

/// What has become of a transaction of the application, or of a savepoint in it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TransactionStatus {
    /// It may still commit.
    Open,
    /// Its writes stand.
    Committed,
    /// Its writes are gone.
    RolledBack,
}
