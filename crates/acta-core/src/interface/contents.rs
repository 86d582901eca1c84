//! All stored data of one queue, as it is exported, copied and checked.

use std::collections::{BTreeMap, VecDeque};

use crate::model::{Entry, Job, KeyRecord, Lane, LaneNumber, Queue};
use crate::value::{JobId, Json, Label, Name, Timestamp};

/// All stored data of one namespace.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Contents {
    /// The namespace.
    pub queue: Queue,
    /// Its jobs, by row.
    pub jobs: BTreeMap<u64, Job>,
    /// Its lanes that have live members or are paused.
    pub lanes: BTreeMap<LaneNumber, Lane>,
    /// Its deduplication keys.
    pub keys: BTreeMap<Label, KeyRecord>,
    /// Its history, oldest first.
    pub history: Vec<Entry>,
    /// Undelivered signals by job row, oldest first.
    pub signals: BTreeMap<u64, VecDeque<(Name, Json)>>,
    /// Results of steps and waits by the row of their job, oldest first.
    pub steps: BTreeMap<u64, Vec<(String, Json)>>,
    /// Unknown JSON fields, preserved but not interpreted.
    pub foreign: Foreign,
}

/// Unknown JSON fields of a namespace and its jobs, in their original order.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Foreign {
    /// Fields of the namespace.
    pub of_queue: Vec<(String, Json)>,
    /// Fields of jobs, by row.
    pub of_jobs: BTreeMap<u64, Vec<(String, Json)>>,
}

impl Contents {
    /// Returns a leased job, if there is one, and its lease expiry.
    pub fn held(&self, now: Timestamp) -> Option<(JobId, Timestamp)> {
        self.jobs.values().find_map(|job| {
            let until = job.standing.lease_expires_at.filter(|&until| until > now)?;
            Some((job.identity.id.clone(), until))
        })
    }

    /// An empty namespace.
    pub fn new(queue: Queue) -> Self {
        Self {
            queue,
            jobs: BTreeMap::new(),
            lanes: BTreeMap::new(),
            keys: BTreeMap::new(),
            history: Vec::new(),
            signals: BTreeMap::new(),
            steps: BTreeMap::new(),
            foreign: Foreign::default(),
        }
    }
}
