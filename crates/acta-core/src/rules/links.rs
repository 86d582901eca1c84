//! The reads and writes that workflows need. Unlike other rows, they reach beyond one queue.

use std::ops::RangeInclusive;

use crate::model::{LinkStatus, Span};
use crate::value::{JobId, Json, Name, Result, Timestamp};

/// Why a name in `after` is refused.
pub const UNKNOWN_DEPENDENCY: &str = "is neither the id of an existing job nor the ref of an earlier item";

/// What is known of a job in any queue.
#[derive(Clone, Debug, Default)]
pub struct Peer {
    /// The parent that awaits it.
    pub parent: Option<JobId>,
}

impl Peer {
    /// From a job's stored attributes.
    pub fn of_attributes(stored: Option<&str>) -> Self {
        let attributes: crate::model::Attributes =
            stored.and_then(|text| serde_json::from_str(text).ok()).unwrap_or_default();
        Self { parent: attributes.depth.and(attributes.parent) }
    }
}

/// How many jobs [`Store::cancelled_dependents`](crate::Store::cancelled_dependents) lists.
pub const MAX_LISTED_DEPENDENTS: usize = 1_000;

/// How many unsuccessful jobs in a row [`Links::needs`] follows.
pub const MAX_HOPS: usize = 16;

/// A job that waited for another, has not succeeded, and has a date for pruning.
#[derive(Clone, Debug)]
pub struct EndedWaiter {
    /// That date.
    pub prune_at: Timestamp,
    /// When it ended.
    pub finished_at: Timestamp,
    /// The name of its definition.
    pub name: Option<Name>,
    /// The current retention of its queue.
    pub queue_retention: Option<Span>,
}

/// An index of the links that jobs' attributes and steps describe, each with the status of the job that it leads to.
///
/// A *notice* marks a job that [`Rules::recover`](crate::Rules::recover) must look at again. A store may report more jobs
/// than it has notices for.
pub trait Links {
    /// The job with this id, in any queue.
    fn peer(&mut self, id: &JobId) -> Result<Option<Peer>>;
    /// Indexes or refreshes the links of this queue's jobs in `rows`, or only those of one step, and notifies the jobs.
    fn index(&mut self, rows: RangeInclusive<u64>, step: Option<&str>) -> Result<()>;
    /// The job in `row` has finished or was restarted. Notifies those that wait for it and, if it was cancelled, its children.
    fn announce(&mut self, row: u64) -> Result<()>;
    /// Notifies the job in `row`.
    fn notify(&mut self, row: u64) -> Result<()>;
    /// Removes up to `limit` notices of this queue, and returns their jobs' rows in ascending order.
    fn take_notices(&mut self, limit: usize) -> Result<Vec<u64>>;

    /// The job's first dependency that has ended without success.
    fn failed_dependency(&mut self, row: u64) -> Result<Option<(JobId, LinkStatus)>>;
    /// The job's first unfinished children, or dependencies.
    fn unfinished(&mut self, row: u64, are_children: bool, limit: usize) -> Result<Vec<JobId>>;
    /// How many children the job awaits.
    fn child_count(&mut self, row: u64) -> Result<u64>;
    /// The parent that awaits the job, if that is cancelled.
    fn cancelled_parent(&mut self, row: u64) -> Result<Option<JobId>>;
    /// Whether a link leads to or from the job.
    fn is_linked(&mut self, row: u64) -> Result<bool>;
    /// The job's first child that would make a new job with its deduplication key a duplicate.
    fn keyed_child(&mut self, row: u64) -> Result<Option<JobId>>;
    /// The oldest job of another queue that waits or waited for one of this queue, and has not succeeded.
    fn outside_waiter(&mut self) -> Result<Option<JobId>>;
    /// Why these finished jobs are still needed: each job that waited for one of them and has not succeeded, and the same
    /// again for those that have ended. `None` stands for one without a date for pruning, or for an unfinished job that
    /// one of them waited for.
    fn needs(&mut self, rows: &[u64]) -> Result<Vec<(u64, Option<EndedWaiter>)>>;

    /// The job's number of steps other than the notes of waits, and the value of one.
    fn step(&mut self, row: u64, name: &str) -> Result<(usize, Option<Json>)>;
}
