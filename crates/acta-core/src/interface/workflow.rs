//! Spawning children, and listing the jobs that are related to a job.

use serde::{Deserialize, Serialize};

use super::{Claimant, Enqueued, Found, JobBatch, Outcome};
use crate::model::{CHILDREN_SIGNAL, LinkStatus, SPAWN_PREFIX};
use crate::value::{Error, JobId, Json, Name, Namespace, Result};

/// The outcome by which a job waits for its children.
pub fn wait_for_children() -> Outcome {
    Outcome::Wait { until: None, signal: Some(Name::trusted(CHILDREN_SIGNAL)) }
}

/// Children to add for a claimed job, all or none.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Spawn {
    /// The parent's queue.
    pub namespace: Namespace,
    /// The parent.
    pub id: JobId,
    /// The proof of its claim.
    pub claimant: Claimant,
    /// A name that is unique among the parent's spawns. A repeated spawn adds nothing and returns the first result.
    pub step: String,
    /// The children and their queue.
    pub children: JobBatch,
    /// Detached children are not awaited, are not cancelled with the parent, and keep their own lanes.
    pub detached: bool,
}

impl Spawn {
    /// A spawn of awaited children.
    pub fn new(namespace: Namespace, id: JobId, claimant: Claimant, step: &str, children: JobBatch) -> Self {
        Self { namespace, id, claimant, step: step.into(), children, detached: false }
    }

    /// The name of the step that stores the result.
    pub fn step_name(&self) -> String {
        format!("{SPAWN_PREFIX}{}", self.step)
    }
}

/// The result of a spawn, which is also the value of its step.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[non_exhaustive]
pub struct Spawned {
    /// One for each item, in order.
    pub ids: Vec<JobId>,
    /// The indexes of the items whose deduplication key was taken. Their ids are those of existing jobs, which have not
    /// become children.
    pub duplicates: Vec<usize>,
    /// Whether the children were spawned detached.
    pub detached: bool,
    /// How many children the parent awaits, counting this spawn and the earlier ones.
    pub children: u64,
}

impl Spawned {
    pub(crate) fn new(added: Vec<Enqueued>, detached: bool, earlier: u64) -> Self {
        let duplicates: Vec<_> = (0..added.len()).filter(|index| !added[*index].created).collect();
        let awaited = if detached { 0 } else { added.len() - duplicates.len() };
        let ids = added.into_iter().map(|job| job.id).collect();
        Self { ids, duplicates, detached, children: earlier + awaited as u64 }
    }

    /// Decodes the value of a spawn's step.
    pub fn from_step(value: &Json) -> Result<Self> {
        serde_json::from_str(value.as_str())
            .map_err(|error| Error::Unreadable { place: "the step of a spawn".into(), why: error.to_string() })
    }

    /// The jobs that the spawn added.
    pub fn created(&self) -> impl Iterator<Item = &JobId> {
        let is_new = |(index, _): &(usize, _)| self.duplicates.binary_search(index).is_err();
        self.ids.iter().enumerate().filter(is_new).map(|(_, id)| id)
    }
}

/// How listed jobs relate to a job.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Relation {
    /// The jobs that this job runs after, in the order of its `after`.
    Dependencies,
    /// The children that this job awaits, in the order in which it spawned them.
    Children,
    /// The jobs that run after this job, oldest first.
    Dependents,
}

/// A request for a page of the jobs that are related to a job.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct LinkQuery {
    /// The job.
    pub id: JobId,
    /// Which jobs to list.
    pub relation: Relation,
    /// Only jobs with this status.
    pub status: Option<LinkStatus>,
    /// The `next` of the previous page, or 0.
    pub after: u64,
    /// Consider only this many children or dependencies from the start of the list, whatever their status.
    pub first: Option<u64>,
    /// The maximum number of jobs in the page, 1 to 1,000. A page also ends at 16 MiB.
    pub limit: usize,
    /// Payloads may be null, and outputs missing.
    pub without_payloads: bool,
}

impl LinkQuery {
    /// The first page, of up to 1,000 jobs.
    pub fn new(id: JobId, relation: Relation) -> Self {
        Self { id, relation, status: None, after: 0, first: None, limit: 1_000, without_payloads: false }
    }

    /// Sets [`LinkQuery::status`].
    #[must_use]
    pub fn status(self, status: impl Into<Option<LinkStatus>>) -> Self {
        Self { status: status.into(), ..self }
    }

    /// Sets [`LinkQuery::after`].
    #[must_use]
    pub fn after(self, after: u64) -> Self {
        Self { after, ..self }
    }

    /// Sets [`LinkQuery::first`].
    #[must_use]
    pub fn first(self, first: Option<u64>) -> Self {
        Self { first, ..self }
    }

    /// Sets [`LinkQuery::limit`].
    #[must_use]
    pub fn limit(self, limit: usize) -> Self {
        Self { limit, ..self }
    }

    /// Sets [`LinkQuery::without_payloads`].
    #[must_use]
    pub fn without_payloads(self) -> Self {
        Self { without_payloads: true, ..self }
    }

    /// The limit, clamped to its valid range.
    pub fn page_size(&self) -> usize {
        self.limit.clamp(1, 1_000)
    }
}

/// A related job.
#[derive(Clone, Debug, PartialEq)]
#[non_exhaustive]
pub struct Link {
    /// Its id.
    pub id: JobId,
    /// Its status.
    pub status: LinkStatus,
    /// Whether it has dependents or children.
    pub leads_on: bool,
    /// The job, unless it is missing.
    pub found: Option<Found>,
}

/// One page of related jobs.
#[derive(Clone, Debug, Default, PartialEq)]
#[non_exhaustive]
pub struct LinkPage {
    /// The jobs.
    pub links: Vec<Link>,
    /// Where the next page starts, if this one is full.
    pub next: Option<u64>,
    pub(crate) bytes: usize,
}

impl LinkPage {
    /// Appends the link at `position`, and returns whether the page is full.
    #[doc(hidden)]
    pub fn push(
        &mut self,
        query: &LinkQuery,
        (position, id, status, leads_on): (u64, JobId, LinkStatus, bool),
        found: Option<Found>,
    ) -> bool {
        self.bytes += found.as_ref().map_or(0, |found| crate::interface::page_bytes(&found.job));
        self.links.push(Link { id, status, leads_on, found });
        let is_full = self.links.len() == query.page_size() || self.bytes >= crate::model::MAX_BYTES_PER_CALL;
        self.next = is_full.then_some(position);
        is_full
    }
}
