//! Searching for jobs.

use super::JobFilter;
use crate::{Job, Name, Namespace, Timestamp};

/// A [`JobFilter`] with further conditions. Create it with `JobQuery::from(filter)`.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct JobQuery {
    /// The basic conditions, the cursor and the page size.
    pub filter: JobFilter,
    /// Only in these queues, unless the list is empty.
    pub within: Vec<Namespace>,
    /// With this job name.
    pub name: Option<Name>,
    /// Enqueued before this time.
    pub until: Option<Timestamp>,
    /// List in the order of enqueueing instead of newest first.
    pub oldest_first: bool,
}

impl From<JobFilter> for JobQuery {
    fn from(filter: JobFilter) -> Self {
        Self { filter, ..Self::default() }
    }
}

impl JobQuery {
    /// Whether the query covers this queue.
    pub fn covers(&self, namespace: &Namespace) -> bool {
        self.filter.namespace.as_ref().is_none_or(|wanted| wanted == namespace)
            && (self.within.is_empty() || self.within.contains(namespace))
    }

    /// Whether a job meets all conditions.
    pub fn matches(&self, namespace: &Namespace, job: &Job) -> bool {
        let (filter, Job { row, identity, standing, .. }) = (&self.filter, job);
        self.covers(namespace)
            && filter.takes_status(namespace, standing.state, standing.business)
            && (filter.lane.is_none() || filter.lane == identity.lane)
            && (filter.key.is_none() || filter.key == identity.key)
            && (self.name.is_none() || self.name == identity.name)
            && filter.since.is_none_or(|since| identity.created_at >= since)
            && self.until.is_none_or(|until| identity.created_at < until)
            && filter.after_row.is_none_or(|cursor| if self.oldest_first { *row > cursor } else { *row < cursor })
    }

    /// The number of jobs on a page, from 1 to 1,000.
    pub fn page_size(&self) -> usize {
        self.filter.limit.clamp(1, 1_000)
    }
}
