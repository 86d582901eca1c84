//! Schema migrations.
//!
//! `plan` turns the pending migrations into SQL, and `run` executes it while other processes keep working.

mod inspect;
mod link;
mod plan;
mod run;
mod steps;
#[cfg(test)]
mod tests;

use acta_core::{Format, Result};

use super::connection::Connections;
use crate::migration::{MigrateOptions, Migration, Pending};
use inspect::{Found, inspect};
use plan::Plan;
pub(super) use plan::raise_format;
pub(super) use run::migrate;

/// What a release installs.
pub(super) struct Release {
    /// The release's format, and the oldest format that can run alongside it.
    format: Format,
    migrations: &'static [Migration],
    /// The SQL functions, installed with every migration. Changing one requires a migration, even an empty one.
    functions: &'static [&'static str],
}

pub(super) static RELEASE: Release = Release {
    format: Format::RELEASE,
    migrations: include!(concat!(env!("OUT_DIR"), "/migrations/postgres.rs")),
    functions: &[
        query!("postgres/functions/common"),
        query!("postgres/functions/records"),
        query!("postgres/functions/attachments"),
        query!("postgres/functions/logs"),
        query!("postgres/functions/watermarks"),
        query!("postgres/functions/lanes"),
        query!("postgres/functions/steps"),
        query!("postgres/functions/transition"),
        query!("postgres/functions/metadata"),
        query!("postgres/functions/new_jobs"),
        query!("postgres/functions/duplicates"),
        query!("postgres/functions/enqueue"),
        query!("postgres/functions/requests"),
        query!("postgres/functions/recover"),
        query!("postgres/functions/candidates"),
        query!("postgres/functions/claim"),
        query!("postgres/functions/gate"),
        query!("postgres/functions/breaker"),
        query!("postgres/functions/limits"),
        query!("postgres/functions/load"),
        query!("postgres/functions/sharing"),
        query!("postgres/functions/turns"),
        query!("postgres/functions/debounce"),
        query!("postgres/functions/links"),
        query!("postgres/functions/notices"),
        query!("postgres/functions/dependencies"),
        query!("postgres/functions/spawn"),
        query!("postgres/functions/settle"),
        query!("postgres/functions/interruptions"),
        query!("postgres/functions/report"),
        query!("postgres/functions/streams"),
        query!("postgres/functions/admin"),
        query!("postgres/functions/stats"),
        query!("postgres/functions/prune"),
        query!("postgres/functions/maintenance"),
        query!("postgres/functions/outlook"),
        query!("postgres/functions/input"),
        query!("postgres/functions/items"),
        query!("postgres/functions/outcomes"),
        query!("postgres/functions/api_jobs"),
        query!("postgres/functions/api_enqueue"),
        query!("postgres/functions/api_claim"),
        query!("postgres/functions/api_settle"),
        query!("postgres/functions/api_steps"),
        query!("postgres/functions/api_signals"),
        query!("postgres/functions/api_workflows"),
        query!("postgres/functions/grants"),
    ],
};

/// The first schema version that records a format, and that format.
const FIRST_RECORDED: (i64, Format) = (17, Format::of(3, 3));

impl Release {
    fn newest(&self) -> i64 {
        self.migrations.last().map_or(0, |migration| migration.version)
    }
}

/// The migrations after `version`, with a script that applies them and installs the functions.
pub fn pending(version: Option<i64>) -> Pending {
    let format = match version {
        Some(version) if version >= RELEASE.newest() => Format::default(),
        Some(version) if version >= FIRST_RECORDED.0 => FIRST_RECORDED.1,
        _ => Format::UNRECORDED,
    };
    Plan::new(&RELEASE, version.map(|version| Found { version, format, done: Vec::new(), created_at: None })).pending()
}

async fn found(db: &Connections, release: &Release) -> Result<Option<Found>> {
    let client = db.get().await?;
    inspect(db.place(), &client, release).await
}

/// The plan that upgrades the ledger to this release.
pub(super) async fn plan(db: &Connections) -> Result<Plan> {
    Ok(Plan::new(&RELEASE, found(db, &RELEASE).await?))
}

/// The schema version, or `None` without a ledger.
pub(super) async fn version(db: &Connections) -> Result<Option<i64>> {
    Ok(found(db, &RELEASE).await?.map(|found| found.version))
}

/// Creates the ledger if it is missing. An existing one must admit this release and have all of its migrations.
pub(super) async fn create_or_accept(db: &Connections) -> Result<()> {
    let Found { version, created_at, .. } = loop {
        match found(db, &RELEASE).await? {
            Some(found) => break found,
            None => migrate(db, &RELEASE, &MigrateOptions::default()).await?,
        };
    };
    if version < RELEASE.newest() {
        let why = format!("is version {version}; `orchestrator migrate` upgrades it to version {}", RELEASE.newest());
        return Err(db.unreadable("schema acta", why));
    }
    db.connector().sameness.expect(created_at);
    Ok(())
}
