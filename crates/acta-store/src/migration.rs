//! Schema migrations for the database stores.

/// A schema migration. Released migrations are never changed.
#[derive(Debug, PartialEq, Eq)]
pub struct Migration {
    /// The version number, starting at 1.
    pub version: i64,
    /// A short descriptive name.
    pub name: &'static str,
    pub(crate) sql: &'static str,
}

/// The migrations that a ledger needs to reach this release's schema.
#[derive(Debug, Default)]
pub struct Pending {
    /// The migrations to apply. Empty if the schema is current.
    pub migrations: Vec<&'static Migration>,
    /// The migrations as one script, to be run in a single transaction.
    pub script: String,
}

/// The migrations after `version`, or all of them for a new ledger.
#[cfg(any(feature = "sqlite", feature = "postgres"))]
pub(crate) fn behind(all: &'static [Migration], version: Option<i64>) -> Vec<&'static Migration> {
    all.iter().filter(|migration| migration.version > version.unwrap_or(0)).collect()
}
