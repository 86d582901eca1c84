//! Per-job metadata, stored under a queue file's `ledger` key.

use std::collections::VecDeque;

use acta_core::model::{KeyHold, Settled};
use acta_core::{Attributes, Backoff, Json, Name, Span, State, Timestamp};
use serde::{Deserialize, Serialize};

/// The largest counter value accepted from a file. Leaves room to increment without overflow.
pub(super) const MAX_NUMBER: u64 = 1 << 60;

/// Internal job fields that the item does not show. A field is stored only if it cannot be derived from the item.
#[derive(Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub(super) struct JobMetadata {
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) row: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) place: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) backoff: Option<Backoff>,
    #[serde(skip_serializing_if = "Attributes::is_empty")]
    pub(super) attributes: Attributes,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) retention: Option<Span>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) prune_at: Option<Timestamp>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) timeout_at: Option<Timestamp>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) ready_since: Option<Timestamp>,
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub(super) holds_lane: bool,
    /// The job heads its lane, although a job with an earlier position has been restarted behind it.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub(super) leads_lane: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) key_hold: Option<Hold>,
    /// A successor has taken the job's key, so the job must not get it back when the successor frees it.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub(super) key_passed: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) settled: Option<Mark>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) wait: Option<Name>,
    #[serde(skip_serializing_if = "VecDeque::is_empty")]
    pub(super) signals: VecDeque<(Name, Json)>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(super) steps: Vec<(String, Json)>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(super) entry_times: Vec<Json>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(super) step_times: Vec<Json>,
}

/// The stored form of [`KeyHold`], written only if it differs from the default.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) enum Hold {
    None,
    WhileLive,
    Kept,
}

impl From<KeyHold> for Hold {
    fn from(hold: KeyHold) -> Self {
        match hold {
            KeyHold::None => Self::None,
            KeyHold::WhileLive => Self::WhileLive,
            KeyHold::Kept => Self::Kept,
        }
    }
}

impl From<Hold> for KeyHold {
    fn from(hold: Hold) -> Self {
        match hold {
            Hold::None => Self::None,
            Hold::WhileLive => Self::WhileLive,
            Hold::Kept => Self::Kept,
        }
    }
}

/// The stored form of [`Settled`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct Mark {
    outcome: i64,
    state: State,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    run_at: Option<Timestamp>,
}

impl From<Settled> for Mark {
    fn from(Settled { mark, state, run_at }: Settled) -> Self {
        Self { outcome: mark, state, run_at }
    }
}

impl From<Mark> for Settled {
    fn from(Mark { outcome: mark, state, run_at }: Mark) -> Self {
        Self { mark, state, run_at }
    }
}
