//! The stores of the Acta ledger.
//!
//! Every store implements [`acta_core::Store`] with the semantics of [`acta_core::Rules`]. They differ in where rows
//! are stored and how changes become durable.
//!
//! This crate is private to the workspace, and may change in any release. Applications use `acta`.

/// The text of a named query, such as `"sqlite/find"`. See `build.rs`.
#[cfg(any(feature = "sqlite", feature = "postgres", feature = "mysql"))]
macro_rules! query {
    ($($part:expr),+) => { include_str!(concat!(env!("OUT_DIR"), "/", $($part,)+ ".sql")) };
}

#[cfg(any(feature = "sqlite", feature = "file", feature = "postgres"))]
mod address;
pub mod batcher;
#[cfg(any(feature = "sqlite", feature = "postgres"))]
mod bulk;
#[cfg(any(feature = "sqlx-sqlite", feature = "sqlx-postgres", feature = "tokio-postgres"))]
mod caller;
#[cfg(feature = "postgres")]
mod certificate;
#[cfg(any(feature = "sqlite", feature = "file", feature = "postgres"))]
mod erased;
pub mod failpoint;
#[cfg(feature = "file")]
pub mod file;
pub mod filesystem;
pub mod health;
#[cfg(any(feature = "sqlite", feature = "postgres"))]
mod importing;
#[cfg(any(feature = "sqlite", feature = "postgres"))]
mod links;
#[cfg(any(feature = "sqlite", feature = "postgres"))]
mod log_files;
mod migration;
#[cfg(any(feature = "sqlite", feature = "postgres", feature = "mysql"))]
pub mod outbox;
#[cfg(any(feature = "sqlite", feature = "file"))]
mod ownership;
mod platform;
#[cfg(feature = "postgres")]
pub mod postgres;
#[cfg(all(feature = "sqlite", feature = "file", feature = "postgres"))]
pub mod private;
pub mod random;
mod redact;
#[cfg(any(feature = "sqlite", feature = "postgres"))]
mod search;
#[cfg(feature = "sqlite")]
pub mod sqlite;
mod steps;
#[cfg(any(feature = "sqlite", feature = "file"))]
mod turnstile;

use std::sync::Arc;

use acta_core::snapshot::MemoryStore;
use acta_core::{Clock, Seeded, Store};
#[cfg(any(feature = "sqlite", feature = "file", feature = "postgres"))]
pub use address::{Address, Opened};
#[cfg(any(feature = "sqlx-sqlite", feature = "sqlx-postgres", feature = "tokio-postgres"))]
pub use caller::Caller;
#[cfg(feature = "postgres")]
pub use certificate::{https_config, verifier};
#[cfg(feature = "file")]
pub use file::FileStore;
pub use migration::{MigrateOptions, Migration, Pending};
#[cfg(any(feature = "sqlite", feature = "file"))]
pub use ownership::{exposure, private_file};
pub use platform::host_name;
#[cfg(feature = "postgres")]
pub use postgres::PostgresStore;
pub use redact::redacted;
#[cfg(feature = "sqlite")]
pub use sqlite::SqliteStore;
#[cfg(any(feature = "sqlite", feature = "file", feature = "postgres"))]
pub use steps::StepConnection;
pub use steps::{CANCELLED, CallerSignal, CallerStep, StepAction, TransactionFault};

/// An empty store in memory, with repeatable ids.
///
/// Every crate that turns a `MemoryStore` into a `dyn Store` compiles all the rules. This crate compiles them for the
/// file store anyway.
#[inline(never)]
pub fn memory_store(clock: Arc<dyn Clock>) -> Arc<dyn Store> {
    Arc::new(MemoryStore::new(clock, Box::new(Seeded::new(1))))
}

/// The error of a store whose ledger is no longer the one that it has opened.
pub fn replaced(place: String) -> acta_core::Error {
    let why = "it was deleted or replaced while it was open; put it back, or restart this process".into();
    acta_core::Error::Unavailable { place, why }
}
