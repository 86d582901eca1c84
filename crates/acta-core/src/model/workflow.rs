//! Dependencies and children: their limits, names and statuses.
//!
//! A job's dependencies are among its [`Attributes`](crate::Attributes), and its children are listed in its saved
//! steps. A *link* leads from a job to one that it waits for.

use serde::{Deserialize, Serialize};

use crate::model::{Detail, Identity};
use crate::value::{JobId, State};

/// The maximum number of dependencies of one job.
pub const MAX_DEPENDENCIES: usize = 1_000;
/// The maximum total number of dependencies of the jobs in one call.
pub const MAX_EDGES: usize = 100_000;
/// The maximum number of children of one spawn. Their ids must fit into a step.
pub const MAX_SPAWNED: usize = 5_000;
/// The maximum number of children that one job can await.
pub const MAX_CHILDREN: u64 = 1_000_000;
/// The maximum nesting depth of awaited children.
pub const MAX_DEPTH: u32 = 16;

/// The signal that a job waits for to be woken when its children have finished. Only the ledger sends it.
pub const CHILDREN_SIGNAL: &str = "acta.children";
/// The signal name that a job shows while it waits for its dependencies.
pub const DEPENDENCIES_SIGNAL: &str = "acta.dependencies";
/// The prefix of the parent's step that records a spawn. The spawn's name follows.
pub const SPAWN_PREFIX: &str = "acta.spawn:";
/// The step prefix of a wait for children. The wait's number follows; the value is how many children it covers.
pub const WAIT_PREFIX: &str = "acta.children:";
/// The prefix of an awaited child's lane, `child:<parent id>:<requested lane>`.
pub(crate) const LANE_PREFIX: &str = "child:";

/// The exception code of a job that was cancelled because a dependency did not succeed.
pub const DEPENDENCY_FAILED: &str = "dependency-failed";
/// The exception code of a job that was cancelled with its parent.
pub const PARENT_CANCELLED: &str = "parent-cancelled";
/// The exception code of a job that was cancelled with its import. Another job may take its key.
pub(crate) const IMPORT_CANCELLED: &str = "import-cancelled";

impl Detail {
    /// Whether the job was cancelled with its import, so that a row of another file may take its place.
    #[doc(hidden)]
    pub fn is_withdrawn(&self) -> bool {
        self.exception.as_ref().is_some_and(|exception| exception.code.as_deref() == Some(IMPORT_CANCELLED))
    }

    pub(crate) fn is_cancelled_by_hand(&self) -> bool {
        self.exception.as_ref().is_some_and(|exception| exception.code.as_deref() == Some("cancelled"))
    }

    /// Changes the code of a cancelled job.
    pub(crate) fn set_withdrawn(&mut self, is_withdrawn: bool) {
        if let Some(exception) = &mut self.exception {
            exception.code = Some(if is_withdrawn { IMPORT_CANCELLED } else { "cancelled" }.into());
        }
    }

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
        self.wait.as_ref().is_some_and(|signal| crate::model::waits::is_for_children(signal.as_str()))
    }
}

impl Identity {
    /// The job that spawned this one.
    pub fn parent(&self) -> Option<&JobId> {
        self.attributes.parent.as_deref()
    }

    /// The parent, unless the job was spawned detached.
    pub fn awaiting_parent(&self) -> Option<&JobId> {
        self.attributes.depth.and(self.parent())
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
    /// The status of a job in this state.
    pub fn of(state: State) -> Self {
        Self::from_code(state.code().into())
    }

    /// Whether the job has ended, or is gone, without a success.
    pub(crate) fn is_failure(self) -> bool {
        !matches!(self, Self::Unfinished | Self::Succeeded)
    }

    /// The name of the status.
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
