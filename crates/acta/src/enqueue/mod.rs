//! Typed jobs, and the ways to add them.

#[cfg(any(feature = "rusqlite", feature = "sqlx-sqlite", feature = "sqlx-postgres", feature = "tokio-postgres"))]
pub(crate) mod caller;
pub(crate) mod job;
pub(crate) mod job_set;
pub(crate) mod prepare;
