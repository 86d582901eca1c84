//! The reads and writes that workflows need. Unlike those of `Rows`, they reach beyond one queue.

use std::ops::RangeInclusive;

use crate::model::{ChildCounts, LinkStatus, Span};
use crate::value::{JobId, Name, Result, Timestamp};

/// Why a name in `after` is refused.
pub const UNKNOWN_DEPENDENCY: &str = "is neither the id of an existing job nor the ref of an earlier item";

/// What is known of a job in any queue.
#[derive(Clone, Debug, Default)]
pub struct Peer {
    /// The parent that awaits it.
    pub parent: Option<JobId>,
}

impl Peer {
    /// Builds a peer from a job's stored attributes.
    pub fn of_attributes(stored: Option<&str>) -> Self {
        let attributes: crate::model::Attributes =
            stored.and_then(|text| serde_json::from_str(text).ok()).unwrap_or_default();
        Self { parent: attributes.depth.and(attributes.parent).map(|parent| *parent) }
    }
}

/// The maximum number of jobs that [`Store::cancelled_dependents`](crate::Store::cancelled_dependents) lists.
pub const MAX_LISTED_DEPENDENTS: usize = 1_000;

/// The maximum length of a chain of unsuccessful jobs that [`Links::needs`] follows.
pub const MAX_HOPS: usize = 16;

/// A job that waited for another, ended without success, and has a prune time.
#[derive(Clone, Debug)]
pub struct EndedWaiter {
    /// When the job may be pruned.
    pub prune_at: Timestamp,
    /// When it ended.
    pub finished_at: Timestamp,
    /// The name of its definition.
    pub name: Option<Name>,
    /// The current retention of its queue.
    pub queue_retention: Option<Span>,
}

/// A job that has failed and is not marked as handled, or that stayed cancelled when its failed dependency was restarted.
#[derive(Clone, Debug)]
pub struct OpenFailure {
    /// The name of its definition.
    pub name: Option<Name>,
    /// The current retention of its queue.
    pub queue_retention: Option<Span>,
}

/// An index of the links that jobs' attributes and steps describe, each with the status of the job that it leads to.
///
/// A *notice* marks a job that [`Rules::recover`](crate::Rules::recover) must look at again. A store may report more
/// jobs than it has notices for.
pub trait Links {
    /// The job with this id, in any queue.
    fn peer(&mut self, id: &JobId) -> Result<Option<Peer>>;
    /// Indexes or refreshes the links of this queue's jobs in `rows`, or only those of one step, and notifies the jobs.
    fn index(&mut self, rows: RangeInclusive<u64>, step: Option<&str>) -> Result<()>;
    /// Notifies the waiters of a job that has finished or was restarted and, if it was cancelled, its children.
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
    /// How many of them have each status.
    fn child_counts(&mut self, row: u64) -> Result<ChildCounts>;
    /// The oldest job that awaits this one as its child, if that is cancelled, and so are the others, its forks.
    fn cancelled_parent(&mut self, row: u64) -> Result<Option<JobId>>;
    /// Whether a link leads to or from the job.
    fn is_linked(&mut self, row: u64) -> Result<bool>;
    /// The job's first child that would make a new job with its deduplication key a duplicate.
    fn keyed_child(&mut self, row: u64) -> Result<Option<JobId>>;
    /// The oldest job of another queue that waits or waited for one of this queue, and has not succeeded.
    fn outside_waiter(&mut self) -> Result<Option<JobId>>;
    /// The jobs that still need these finished jobs: each waiter that has not succeeded and, if it has ended, its own
    /// waiters in turn. `None` stands for a waiter without a prune time, or for an unfinished job that the finished job
    /// waited for.
    fn needs(&mut self, rows: &[u64]) -> Result<Vec<(u64, Option<EndedWaiter>)>>;
    /// The open failures whose retry would need these finished jobs: among their waiters that have ended without success,
    /// and among the unsuccessful dependencies of those and of the jobs themselves, each in turn.
    fn open_failures(&mut self, rows: &[u64]) -> Result<Vec<(u64, OpenFailure)>>;
    /// Whether [`Links::needs`] has anything for the job.
    fn is_needed(&mut self, row: u64) -> Result<bool> {
        Ok(!self.needs(&[row])?.is_empty())
    }
}
