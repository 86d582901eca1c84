//! What is stored about a queue besides its jobs: its lanes, keys and counts.

use std::collections::BTreeMap;

use crate::model::{LaneNumber, QueueSettings, Tally};
use crate::value::{JobId, Label, Namespace, State, Timestamp};

/// A stored namespace.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Queue {
    /// Its path.
    pub namespace: Namespace,
    /// Its job defaults.
    pub settings: QueueSettings,
    /// Whether claims and reclaims are suspended.
    pub paused: bool,
}

/// A lane with live members, or a paused one.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Lane {
    /// Its number.
    pub number: LaneNumber,
    /// Its name.
    pub name: Label,
    /// How many live members it has, the head among them.
    pub live: u64,
    /// Whether claims and reclaims are suspended.
    pub paused: bool,
}

/// The owner of a deduplication key: a live, finished or pruned job.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KeyRecord {
    /// The job's id.
    pub id: JobId,
    /// The job's last state, once the job is pruned.
    pub state: State,
    /// A digest of its payload.
    pub digest: i64,
    /// When the tombstone expires; `None` until the job is pruned.
    pub expires_at: Option<Timestamp>,
}

impl KeyRecord {
    /// The value of `digest` after a debounced job has released a while-live key.
    pub(crate) const RELEASED: i64 = 1;
    /// The `state` of a request's key if that request has created the job, and not found it.
    pub(crate) const CREATED: State = State::Ready;

    /// Whether the key is free again. The record then only tells which job held it last.
    pub fn is_released(&self) -> bool {
        self.digest == Self::RELEASED
    }
}

/// How many jobs there are of each [`Tally`].
pub type Tallies = BTreeMap<Tally, u64>;
