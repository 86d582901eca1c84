//! The rules of the Acta ledger.
//!
//! This crate defines the job lifecycle. It does no I/O, and callers supply the time and randomness. [`Rules`]
//! implements each operation on top of [`Rows`], a small set of indexed reads and writes. [`MemoryQueue`] implements
//! those in memory, and the SQLite store implements them in SQL. The library calls the [`Store`] trait.
//!
//! This crate is private to the workspace, and may change in any release. Applications use `acta`.

// Each folder uses only the folders listed before it. `tests/layers.rs` checks that.
pub mod value;

pub mod model;

pub mod interface;

pub mod rules;

pub mod memory;

pub mod snapshot;

pub mod admin;
pub mod loops;
pub mod wire;

pub use interface::{Changes, Store, StoreExt};
pub use memory::MemoryQueue;
pub use model::{
    Attributes, Backoff, Definition, Detail, FailedJob, Handled, Identity, Item, Job, JobState, OnDuplicate,
    OnLaneFailure, Process, QueueConfig, QueueSettings, Span,
};
pub use rules::{Rows, Rules};
pub use value::{
    Attachment, AttachmentId, Clock, Error, Family, FileName, Format, JobId, Json, Label, ManualClock, Name, Namespace,
    Random, Result, Seeded, State, SystemClock, Timestamp, Traceparent,
};
