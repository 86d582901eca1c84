//! The stores of the Acta ledger.
//!
//! Every store implements [`acta_core::Store`] with the semantics of [`acta_core::Rules`]. They differ in where rows
//! are stored and how changes become durable.

/// The text of a named query, such as `"sqlite/find"`. See `build.rs`.
#[cfg(any(feature = "sqlite", feature = "postgres", feature = "mysql"))]
macro_rules! query {
    ($($part:expr),+) => { include_str!(concat!(env!("OUT_DIR"), "/", $($part,)+ ".sql")) };
}

#[cfg(any(feature = "sqlite", feature = "file", feature = "postgres"))]
mod address;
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
#[cfg(any(feature = "sqlite", feature = "postgres"))]
mod importing;
#[doc(hidden)]
pub mod internal;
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
pub mod random;
mod redact;
#[cfg(any(feature = "sqlite", feature = "postgres"))]
mod search;
#[cfg(feature = "sqlite")]
pub mod sqlite;
#[cfg(any(feature = "sqlite", feature = "file"))]
mod turnstile;

#[cfg(any(feature = "sqlite", feature = "file", feature = "postgres"))]
pub use address::{Address, Opened};
#[cfg(any(feature = "sqlx-sqlite", feature = "sqlx-postgres", feature = "tokio-postgres"))]
pub use caller::Caller;
#[cfg(feature = "file")]
pub use file::FileStore;
pub use migration::{MigrateOptions, Migration, Pending};
#[cfg(feature = "postgres")]
pub use postgres::PostgresStore;
pub use redact::redacted;
#[cfg(feature = "sqlite")]
pub use sqlite::SqliteStore;
