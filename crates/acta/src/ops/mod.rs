//! Everything that an operator or a robot does with a ledger. The command line, the HTTP API and the dashboard call
//! these same operations.
//!
//! | Subject | Start from |
//! | --- | --- |
//! | Jobs | [`Ledger::jobs`] |
//! | Workflows | [`Jobs::graph`], [`Jobs::children`], [`Jobs::retry`], [`Claims::spawn`] |
//! | Files | [`Queue::upload`], [`Claims::attach`], [`Jobs::attachments`] |
//! | Imported files | [`Ledger::imports`] |
//! | What needs attention | [`Ledger::alerts`], [`Ledger::failures`], [`Ledger::trends`] |
//! | Queues | [`Ledger::queues`], [`Ledger::queue`] |
//! | Lanes, limits, claims | [`Queue::lanes`], [`Queue::limits`], [`Queue::claims`] |
//! | Schedules | [`Ledger::schedules`], [`Ledger::schedule`] |
//! | Checks, backups, copies, upgrades | [`Ledger::storage`] |
//! | Who did what | [`Ledger::acting_as`], [`Ledger::audit_log`] |

mod actions;
mod adding;
mod alerts;
mod attachments;
mod audit;
mod claims;
mod concealing;
mod diagnosis;
mod erasing;
mod failure_queues;
mod failures;
mod following;
mod graph;
mod imports;
mod job_view;
mod jobs;
mod lanes;
mod limit_holds;
mod limits;
mod lookup;
mod mapping;
mod patches;
mod preview;
mod queue;
mod receipts;
mod related;
pub(crate) mod remote;
pub(crate) mod replacing;
mod retry;
mod search;
pub(crate) mod session;
mod settings;
mod storage;
mod summary;
mod suspensions;
pub(crate) mod waits;
mod workers;

pub use acta_core::explain::{Cause, CauseCode, Diagnosis, Suspension};
pub use acta_core::store::{Action, Amendment, JobQuery, JobSpec, Restart};
pub use acta_core::trend::{Measures, Trend, TrendMinute};
pub use acta_core::workflow::{ChildCounts, LinkQuery, LinkStatus, Relation, Spawn, Spawned};
pub use acta_core::{Attachment, AttachmentId, FileName, Handled};
pub use actions::{BulkOutcome, JobAction, Selection, Target};
pub use adding::{AddOutcome, AddRequest, Added};
pub use alerts::{Alert, AlertKind, RecentAttempts};
pub use attachments::{Download, Upload};
pub(crate) use audit::Author;
pub use audit::{AuditEntry, AuditPage};
pub use claims::{ClaimRequest, Claims, EmptyDetails, Renewal};
pub use erasing::{Erasure, Match};
pub use failures::{FailureExample, FailureGroup, FailureVariant, Failures};
pub(crate) use following::Followers;
pub use following::Following;
pub use graph::{Graph, GraphEdge, GraphNode};
pub use imports::{Import, ImportCounts, Imports};
pub use job_view::{HistoryEntry, JobView};
pub use jobs::{JobPage, Jobs};
pub use lanes::{LanePage, LaneSummary, Lanes};
pub use limits::{LimitRequest, LimitView, Limits};
pub use mapping::ImportMapping;
pub use patches::PatchCounts;
pub use preview::{AddPreview, SkippedRow};
pub use queue::Queue;
pub use related::{JobResult, JobResults};
pub use replacing::{Change, Exported};
pub use search::ScanProgress;
pub(crate) use session::Session;
pub use settings::ConfigChange;
pub use storage::Storage;
pub use summary::{QueueActivity, QueueList, QueueSummary, Rates, SummaryOptions};
pub use workers::WorkerStatus;

#[cfg(doc)]
use crate::Ledger;
pub use crate::schedule::ScheduleHandle;

/// Jobs per read or write in an operation on many, and the largest page.
const BATCH: usize = 1_000;
