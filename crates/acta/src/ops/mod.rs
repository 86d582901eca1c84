//! Everything that an operator or a robot does with a ledger. The command line, the HTTP API and the dashboard call
//! these same operations.
//!
//! | Subject | Start from |
//! | --- | --- |
//! | Jobs | [`Ledger::jobs`] |
//! | A job's events | [`Jobs::stream`] |
//! | Workflows | [`Jobs::graph`], [`Jobs::children`], [`Jobs::retry`], [`Claims::spawn`] |
//! | Files | [`Queue::upload`], [`Claims::attach`], [`Jobs::attachments`] |
//! | What needs attention | [`Ledger::alerts`], [`Ledger::failures`], [`Ledger::trends`] |
//! | Queues | [`Ledger::queues`], [`Ledger::queue`] |
//! | Lanes, limits, claims | [`Queue::lanes`], [`Queue::limits`], [`Queue::claims`] |
//! | Schedules | [`Ledger::schedules`], [`Ledger::schedule`] |
//! | Checks, backups, copies, upgrades | [`Ledger::storage`] |
//! | Who did what | [`Ledger::acting_as`], [`Ledger::audit_log`] |

pub(crate) mod alerts;
mod audit;
pub(crate) mod caller_ops;
pub(crate) mod claims;
mod concealing;
mod erasing;
pub(crate) mod imported;
pub(crate) mod jobs;
pub(crate) mod queue;
pub(crate) mod remote;
mod storage;
pub(crate) mod streams;
pub(crate) mod workflows;

pub use acta_core::interface::{Action, Amendment, JobQuery, LinkQuery, Relation, Restart, Signal, Spawn, Spawned};
pub use acta_core::model::{
    Cause, CauseCode, ChildCounts, Diagnosis, ForkOrigin, JobSpec, LinkStatus, Measures, Suspension, Trend, TrendMinute,
};
pub use acta_core::rules::journal::{EntryKind, JournalEntry};
pub use acta_core::{Attachment, AttachmentId, FileName, Handled};
pub use alerts::{Alert, AlertKind, RecentAttempts};
pub(crate) use audit::Author;
pub use audit::{AuditEntry, AuditPage};
pub(crate) use caller_ops::CallerOps;
#[doc(hidden)]
pub use claims::carrying::Ride;
pub use claims::verdicts::EmptyDetails;
pub use claims::workers::WorkerStatus;
pub use claims::{ClaimRequest, Claims, Renewal};
pub use erasing::{Erasure, Match};
pub use jobs::actions::{BulkOutcome, JobAction, Selection, Target};
pub use jobs::adding::{AddOutcome, AddRequest, Added};
pub use jobs::attachments::{Download, Upload};
pub use jobs::failures::{FailureExample, FailureGroup, FailureVariant, Failures};
pub(crate) use jobs::following::Followers;
pub use jobs::following::Following;
pub use jobs::forking::{Fork, Forked};
pub use jobs::restart_plans::RestartPlan;
pub use jobs::search::ScanProgress;
pub use jobs::view::{HistoryEntry, JobView};
pub use jobs::{JobPage, Jobs};
pub use queue::Queue;
pub use queue::lanes::{LanePage, LaneSummary, Lanes};
pub use queue::limits::{LimitRequest, LimitView, Limits};
pub use queue::settings::ConfigChange;
pub use queue::summary::{QueueActivity, QueueList, QueueSummary, Rates, SummaryOptions};
pub use storage::Storage;
pub use streams::events::StreamEvent;
pub use streams::feed::JobStream;
pub use workflows::graph::{Graph, GraphEdge, GraphNode};
pub use workflows::patches::PatchCounts;
pub use workflows::related::{JobResult, JobResults};

#[cfg(doc)]
use crate::Ledger;
pub use crate::schedule::ScheduleHandle;

/// Jobs per read or write in an operation on many, and the largest page.
#[doc(hidden)]
pub const BATCH: usize = 1_000;
