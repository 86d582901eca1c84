//! The rules of the Acta ledger.
//!
//! This crate defines the job lifecycle. It does no I/O, and callers supply the time and randomness. [`Rules`]
//! implements each operation on top of [`Rows`], a small set of indexed reads and writes. [`MemoryQueue`] implements
//! those in memory, and the SQLite store implements them in SQL. Applications use the [`Store`] trait.

// Each folder uses only the folders listed before it. `tests/layers.rs` checks that.
mod value;

mod model;

mod interface;

pub mod rules;

pub mod memory;

pub mod snapshot;

mod admin;
mod loops;
mod wire;

#[doc(hidden)]
pub mod internal;
mod paths;

pub use interface::changes::{self, Changes};
pub use interface::shorthands::StoreExt;
pub use interface::store::Store;
pub use memory::MemoryQueue;
pub use model::attributes::{Attributes, Handled, OnDuplicate};
pub use model::failure_queue::FailedJob;
pub use model::item::{self, Item};
pub use model::job::{Detail, Identity, Job, JobState};
pub use model::process::Process;
pub use model::queue_config::{OnLaneFailure, QueueConfig};
pub use model::{limit, trend};
pub use paths::policy::{Backoff, Definition, QueueSettings, Span};
pub use paths::*;
pub use rules::Rules;
pub use rules::rows::Rows;
pub use value::attachment::{Attachment, AttachmentId, FileName};
pub use value::clock::{self, Clock, ManualClock, SystemClock, Timestamp};
pub use value::error::{Error, Result};
pub use value::format::Format;
pub use value::id::{self, JobId};
pub use value::json::{self, Json};
pub use value::name::{Family, Label, Name, Namespace};
pub use value::random::{self, Random, Seeded};
pub use value::state::{self, State};
pub use value::traceparent::{self, Traceparent};
