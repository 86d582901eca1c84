//! Background jobs for Rust applications, on a durable ledger.
//!
//! A job is a type that implements [`Job`]. [`Ledger::enqueue`] adds one to a ledger; a [`Worker`] claims jobs, runs a
//! handler for each and records the results. Any number of workers can run in any number of processes, with no
//! coordinator. Execution is *at least once*: a job whose worker died runs again.
//!
#![doc = include_str!(concat!("../", env!("CARGO_PKG_README")))]

mod access;
mod context;
mod encryption;
mod enqueue;
mod error;
mod freezes;
mod handler;
mod identity;
#[doc(hidden)]
pub mod internal;
mod ledger;
mod maintenance;
mod middleware;
mod observed;
pub mod ops;
#[cfg(any(feature = "sqlite", feature = "postgres"))]
pub mod outbox;
mod records;
mod schedule;
mod schema;
mod shutdown;
mod signs;
mod stop_signals;
pub mod testing;
mod worker;

pub use acta_core::interface::{Enqueued, Failure, Found, Operated, Outcome};
pub use acta_core::loops::worker::{Note, StopReason, Ticket};
pub use acta_core::model::{FailureKind, Limit, LimitUsage, Quota, Rate, Windows};
pub use acta_core::{
    Attributes, Backoff, Clock, Definition, Error, FailedJob, Format, Item, Job as StoredJob, JobId, Json, Label,
    ManualClock, Name, Namespace, OnDuplicate, OnLaneFailure, Process, QueueConfig, Result, Span, State, SystemClock,
    Timestamp, Traceparent,
};
#[cfg(any(feature = "sqlx-sqlite", feature = "sqlx-postgres", feature = "tokio-postgres"))]
pub use acta_store::Caller;
pub use context::{Children, Context, Step, Stream, Wait};
pub use encryption::Encryption;
#[cfg(any(feature = "rusqlite", feature = "sqlx-sqlite", feature = "sqlx-postgres", feature = "tokio-postgres"))]
pub use enqueue::caller::Wake;
pub use enqueue::job::Job;
pub use enqueue::job_set::JobSet;
pub use enqueue::prepare::Prepared;
pub use error::JobError;
pub use ledger::Ledger;
pub use middleware::{Middleware, Next, NextBatch};
pub use ops::StreamEvent;
pub use schedule::{BusinessDay, Calendar, Missed, Overlap, Schedule, ScheduleStatus, Scheduler};
pub use shutdown::shutdown_signal;
pub use worker::Worker;
#[doc(hidden)]
pub use worker::directed;
pub use worker::probe::HealthProbe;

/// Runs the Rust examples of the manual.
#[cfg(doctest)]
mod manual {
    macro_rules! pages {
        ($($page:literal),+) => {
            $(#[doc = include_str!(concat!("../../../", $page, ".md"))])+
            struct Pages;
        };
    }

    pages!(
        "README",
        "docs/start/getting-started",
        "docs/guides/attachments",
        "docs/guides/bad-jobs",
        "docs/guides/encryption",
        "docs/guides/jobs",
        "docs/guides/lanes",
        "docs/guides/limits",
        "docs/guides/outbox",
        "docs/guides/recipes",
        "docs/guides/schedules",
        "docs/guides/streams",
        "docs/guides/testing",
        "docs/guides/waits",
        "docs/guides/workers",
        "docs/guides/workflows"
    );
}
