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
    /// Whether this release refuses to open the ledger until it is migrated. That may be so without any migration.
    pub is_required: bool,
}

/// How a ledger is migrated. The progress is logged.
#[derive(Clone, Debug, Default)]
pub struct MigrateOptions {
    force: bool,
    /// Refuses a migration that would stop the ledger's current release, which also finalizes it.
    #[cfg(any(feature = "sqlite", feature = "file", feature = "postgres"))]
    pub(crate) only_online: bool,
}

impl MigrateOptions {
    /// Migrates even if running processes are too old to run alongside this release. Those processes then exit.
    #[must_use]
    pub fn force(mut self, force: bool) -> Self {
        self.force = force;
        self
    }

    /// Applies `only_online` to a ledger of this format.
    #[cfg(any(feature = "sqlite", feature = "file", feature = "postgres"))]
    pub(crate) fn check_format(&self, format: acta_core::Format) -> acta_core::Result<()> {
        if !self.only_online || format.can_run_beside(acta_core::Format::RELEASE) {
            return Ok(());
        }
        Err(acta_core::Error::conflict(format!(
            "the ledger has format {}, whose release cannot run beside this one; stop its processes, and run \
             `orchestrator migrate`",
            format.version
        )))
    }

    /// Refuses a migration that would stop admitting any of the processes with these records.
    #[cfg(any(feature = "sqlite", feature = "file", feature = "postgres"))]
    pub(crate) fn check_processes(
        &self,
        records: &[acta_core::interface::Record],
        oldest: u32,
    ) -> acta_core::Result<()> {
        if self.force {
            return Ok(());
        }
        let processes =
            records.iter().map(acta_core::interface::Record::decode).collect::<acta_core::Result<Vec<_>>>()?;
        acta_core::Process::check_none_older(&processes, oldest)
    }
}

/// Warns about live workers of a 0.1 release, which neither record their format nor exit by themselves.
#[cfg(any(feature = "sqlite", feature = "file", feature = "postgres"))]
pub(crate) fn warn_of_first_workers(workers: &[String]) {
    for worker in workers {
        tracing::warn!(worker, "stop this worker: its release cannot use the migrated ledger");
    }
}

/// The migrations after `version`, or all of them for a new ledger.
#[cfg(any(feature = "sqlite", feature = "postgres"))]
pub(crate) fn behind(all: &'static [Migration], version: Option<i64>) -> Vec<&'static Migration> {
    all.iter().filter(|migration| migration.version > version.unwrap_or(0)).collect()
}

/// The version of a ledger with this history of versions and names, or why it cannot be used. Versions beyond `known`
/// are accepted if `is_newer`, which means that a later release has recorded its format.
#[cfg(any(feature = "sqlite", feature = "postgres"))]
pub(crate) fn version_of(known: &[Migration], history: &[(i64, String)], is_newer: bool) -> Result<i64, String> {
    let newest = known.last().map_or(0, |migration| migration.version);
    for (index, (version, name)) in history.iter().enumerate() {
        match known.get(index) {
            Some(known) if known.version == *version && known.name == name => {}
            None if is_newer => {}
            _ if *version > newest && !is_newer => {
                return Err(format!(
                    "is version {version}, but this release supports up to {newest}; use a newer release"
                ));
            }
            _ => {
                return Err(format!(
                    "version {version} is the unknown migration {name:?}; the schema may belong to another product"
                ));
            }
        }
    }
    history.last().map(|(version, _)| *version).ok_or_else(|| "is incomplete: its migration history is empty".into())
}
