//! The rules of the Acta ledger.
//!
//! This crate defines the job lifecycle. It does no I/O, and callers supply the time and randomness. [`Rules`]
//! implements each operation on top of [`Rows`], a small set of indexed reads and writes. [`MemoryQueue`] implements
//! those in memory, and the SQLite store implements them in SQL. Applications use the [`Store`] trait.

mod attachment;
mod attributes;
pub mod audit;
pub mod changes;
pub mod clock;
mod compat;
pub mod error;
pub mod explain;
mod format;
mod grouping;
pub mod history;
pub mod id;
#[doc(hidden)]
pub mod internal;
pub mod item;
pub mod job;
pub mod json;
pub mod limit;
pub mod memory;
pub mod name;
#[cfg(feature = "openapi")]
mod openapi;
mod pointer;
pub mod policy;
mod queue_config;
pub mod random;
pub mod relay;
mod retention;
pub mod rows;
pub mod rules;
mod search;
pub mod snapshot;
pub mod state;
pub mod stats;
pub mod store;
pub mod traceparent;
pub mod transition;
pub mod trend;
pub mod worker;
pub mod workflow;

pub use attachment::{Attachment, AttachmentId, FileName};
pub use attributes::{Attributes, Handled, OnDuplicate};
pub use changes::Changes;
pub use clock::{Clock, ManualClock, SystemClock, Timestamp};
pub use error::{Error, Result};
pub use format::{Format, Process};
pub use id::JobId;
pub use item::Item;
pub use job::{Detail, Identity, Job, JobState};
pub use json::Json;
pub use memory::MemoryQueue;
pub use name::{Family, Label, Name, Namespace};
pub use policy::{Backoff, Definition, QueueSettings, Span};
pub use queue_config::{OnLaneFailure, QueueConfig};
pub use random::{Random, Seeded};
pub use rows::Rows;
pub use rules::Rules;
pub use state::State;
pub use store::Store;
pub use traceparent::Traceparent;

pub use crate::compat::names::root::*;
