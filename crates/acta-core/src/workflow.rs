//! Dependencies and children: their limits, and what stores are asked about them.
//!
//! A job's dependencies are among its [`Attributes`](crate::Attributes), and its children are listed in its saved steps. A
//! *link* leads from a job to one that it waits for.

use serde::{Deserialize, Serialize};

use crate::store::{Claimant, Enqueued, Found, JobBatch, JobUpdate, Outcome};
use crate::{Detail, Error, Identity, JobId, Json, Name, Namespace, Result, State};

/// The most jobs that one job can run after.
pub const MAX_DEPENDENCIES: usize = 1_000;
/// The most dependencies of all the jobs in one call.
pub const MAX_EDGES: usize = 100_000;
/// The most children of one spawn. Their ids must fit into a step.
pub const MAX_SPAWNED: usize = 5_000;
/// The most children that one job can await.
pub const MAX_CHILDREN: u64 = 1_000_000;
/// The most generations of awaited children.
pub const MAX_DEPTH: u32 = 16;

/// The signal that a job waits for to be woken when its children have finished. Only the ledger sends it.
pub const CHILDREN_SIGNAL: &str = "acta.children";
/// What a job shows as its signal until its dependencies have finished.
pub const DEPENDENCIES_SIGNAL: &str = "acta.dependencies";
/// Precedes the name of a spawn among the parent's steps.
pub const SPAWN_PREFIX: &str = "acta.spawn:";
/// Precedes the number of a wait for children among the parent's steps. Its value is how many children that wait covers.
pub const WAIT_PREFIX: &str = "acta.children:";
/// The lane of an awaited child is this, its parent's id, a colon and the lane that was asked for.
pub(crate) const LANE_PREFIX: &str = "child:";

/// The exception code of a job that was cancelled because a dependency did not succeed.
pub const DEPENDENCY_FAILED: &str = "dependency-failed";
/// The exception code of a job that was cancelled with its parent.
pub const PARENT_CANCELLED: &str = "parent-cancelled";

/// The outcome by which a job waits for its children.
pub fn wait_for_children() -> Outcome {
    Outcome::Wait { until: None, signal: Some(Name::trusted(CHILDREN_SIGNAL)) }
}

impl Detail {
    /// Whether the job's dependencies keep it from starting.
    pub fn awaits_dependencies(&self) -> bool {
        self.wait.as_ref().is_some_and(|signal| signal.as_str() == DEPENDENCIES_SIGNAL)
    }

    /// Whether the ledger has cancelled the job because a dependency did not succeed.
    pub fn is_cancelled_by_dependency(&self) -> bool {
        self.exception.as_ref().is_some_and(|exception| exception.code.as_deref() == Some(DEPENDENCY_FAILED))
    }

    /// Whether the job waits for its children.
    pub fn awaits_children(&self) -> bool {
        self.wait.as_ref().is_some_and(|signal| crate::internal::waits::is_for_children(signal.as_str()))
    }
}

impl Identity {
    /// The job that spawned this one.
    pub fn parent(&self) -> Option<&JobId> {
        self.attributes().parent.as_ref()
    }

    /// The parent, unless the job was spawned detached.
    pub fn awaiting_parent(&self) -> Option<&JobId> {
        self.attributes().depth.and(self.parent())
    }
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
    /// A name that is unique among the parent's spawns. Repeating it adds nothing, and gives the first result.
    pub step: String,
    /// The children and their queue.
    pub children: JobBatch,
    /// They are not awaited, not cancelled with the parent, and keep their own lanes.
    pub detached: bool,
}

impl Spawn {
    /// A spawn of awaited children.
    pub fn new(namespace: Namespace, id: JobId, claimant: Claimant, step: &str, children: JobBatch) -> Self {
        Self { namespace, id, claimant, step: step.into(), children, detached: false }
    }

    /// Validates the request without reading the ledger.
    pub fn check(&self) -> Result<()> {
        JobUpdate::Step { name: self.step.clone(), value: Json::null() }.check()?;
        let count = self.children.jobs.len();
        if count > MAX_SPAWNED {
            let why = format!("is more than the {MAX_SPAWNED} allowed; spawn them in several steps");
            return Err(Error::invalid("number of children", &count.to_string(), why));
        }
        Ok(())
    }

    /// The name of the step that keeps the result.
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

    /// The jobs that it added.
    pub fn created(&self) -> impl Iterator<Item = &JobId> {
        let is_new = |(index, _): &(usize, _)| self.duplicates.binary_search(index).is_err();
        self.ids.iter().enumerate().filter(is_new).map(|(_, id)| id)
    }
}

/// What has become of a job that another one waits for.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[non_exhaustive]
pub enum LinkStatus {
    /// It has not finished, or was restarted.
    Unfinished,
    /// It has succeeded.
    Succeeded,
    /// It has failed for good.
    Failed,
    /// It was cancelled.
    Cancelled,
    /// Its queue was deleted, or it was pruned when it was no longer needed.
    Missing,
}

impl LinkStatus {
    /// That of a job in this state.
    pub fn of(state: State) -> Self {
        Self::from_code(state.code().into())
    }

    /// Whether the job has ended, or is gone, without a success.
    pub(crate) fn is_failure(self) -> bool {
        !matches!(self, Self::Unfinished | Self::Succeeded)
    }

    /// Its name.
    pub fn word(self) -> &'static str {
        match self {
            Self::Unfinished => "unfinished",
            Self::Succeeded => "succeeded",
            Self::Failed => "failed",
            Self::Cancelled => "cancelled",
            Self::Missing => "missing",
        }
    }

    /// The stored form: 0, the code of a final state, or 9.
    #[doc(hidden)]
    pub fn code(self) -> i16 {
        match self {
            Self::Unfinished => 0,
            Self::Succeeded => 6,
            Self::Failed => 7,
            Self::Cancelled => 8,
            Self::Missing => 9,
        }
    }

    #[doc(hidden)]
    pub fn from_code(code: i16) -> Self {
        let ended = [Self::Succeeded, Self::Failed, Self::Cancelled, Self::Missing];
        ended.into_iter().find(|status| status.code() == code).unwrap_or(Self::Unfinished)
    }
}

impl std::fmt::Display for LinkStatus {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.pad(self.word())
    }
}

/// How many of a job's children have each status.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[non_exhaustive]
pub struct ChildCounts {
    /// Not finished yet.
    pub unfinished: u64,
    /// Succeeded.
    pub succeeded: u64,
    /// Failed for good.
    pub failed: u64,
    /// Cancelled.
    pub cancelled: u64,
    /// Deleted with their queue, or pruned after the parent had succeeded.
    pub missing: u64,
}

impl ChildCounts {
    /// Each status with its count.
    pub fn by_status(&self) -> Vec<(LinkStatus, u64)> {
        vec![
            (LinkStatus::Unfinished, self.unfinished),
            (LinkStatus::Succeeded, self.succeeded),
            (LinkStatus::Failed, self.failed),
            (LinkStatus::Cancelled, self.cancelled),
            (LinkStatus::Missing, self.missing),
        ]
    }

    /// The number of children.
    pub fn total(&self) -> u64 {
        self.unfinished + self.succeeded + self.failed + self.cancelled + self.missing
    }
}

impl FromIterator<(LinkStatus, u64)> for ChildCounts {
    fn from_iter<I: IntoIterator<Item = (LinkStatus, u64)>>(groups: I) -> Self {
        let mut counts = Self::default();
        for (status, count) in groups {
            *match status {
                LinkStatus::Unfinished => &mut counts.unfinished,
                LinkStatus::Succeeded => &mut counts.succeeded,
                LinkStatus::Failed => &mut counts.failed,
                LinkStatus::Cancelled => &mut counts.cancelled,
                LinkStatus::Missing => &mut counts.missing,
            } += count;
        }
        counts
    }
}

/// How listed jobs relate to a job.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Relation {
    /// It runs after them. They are in the order of its `after`.
    Dependencies,
    /// It awaits them. They are in the order in which it spawned them.
    Children,
    /// They run after it. They are listed oldest first.
    Dependents,
}

/// A page of the jobs that are related to one.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct LinkQuery {
    /// The job.
    pub id: JobId,
    /// Which jobs to list.
    pub relation: Relation,
    /// Only those with this status.
    pub status: Option<LinkStatus>,
    /// The `next` of the previous page, or 0.
    pub after: u64,
    /// Only this many of the first children or dependencies, whatever their status.
    pub first: Option<u64>,
    /// The most jobs in the page, 1 to 1,000. A page also ends at 16 MiB.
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

    /// The limit, brought into its range.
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
    /// What has become of it.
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
        self.bytes += found.as_ref().map_or(0, |found| crate::internal::page_bytes(&found.job));
        self.links.push(Link { id, status, leads_on, found });
        let is_full = self.links.len() == query.page_size() || self.bytes >= crate::policy::MAX_BYTES_PER_CALL;
        self.next = is_full.then_some(position);
        is_full
    }
}
