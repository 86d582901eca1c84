//! Schema migrations.

use acta_core::interface::{Finding, RecordKind};
use acta_core::model::WORKER_LOST;
use acta_core::{Clock as _, Format, Result, SystemClock};

use super::connection::{Db, statement};
use super::records;
use crate::migration::{MigrateOptions, Migration, Pending, behind, version_of, warn_of_first_workers};

static MIGRATIONS: &[Migration] = include!(concat!(env!("OUT_DIR"), "/migrations/sqlite.rs"));

/// What [`migrate`] does before and after the migrations, for a script that is run by hand.
pub(crate) const MIGRATION_FRAME: (&str, &str) = (
    "PRAGMA busy_timeout = 30000;\nPRAGMA foreign_keys = OFF;\nBEGIN IMMEDIATE;\n",
    "COMMIT;\nPRAGMA foreign_keys = ON;\n",
);

/// The schema version and the format of an existing ledger.
type Found = Option<(i64, Format)>;

/// Creates a missing ledger, and accepts one that admits this release and has all of its migrations.
pub(super) fn create_or_accept(db: &Db) -> Result<()> {
    match inspect(db)? {
        None => migrate(db, &MigrateOptions::default()).map(drop),
        Some((version, format)) if version >= newest() => format.check_migrated(db.place()),
        Some((version, _)) => {
            let why =
                format!("its schema is version {version}; `orchestrator migrate` upgrades it to version {}", newest());
            Err(db.unreadable("schema", why))
        }
    }
}

/// Creates or upgrades the ledger and returns the migrations applied.
///
/// All migrations run in one transaction, so a schema is never partly upgraded.
pub(super) fn migrate(db: &Db, options: &MigrateOptions) -> Result<Vec<&'static Migration>> {
    if pending(db)?.script.is_empty() {
        return Ok(Vec::new());
    }
    // Rebuilding a ledger table must not affect application tables that reference it.
    db.command("PRAGMA foreign_keys = OFF")?;
    let done = migrate_at_once(db, options);
    db.command("PRAGMA foreign_keys = ON")?;
    done
}

fn migrate_at_once(db: &Db, options: &MigrateOptions) -> Result<Vec<&'static Migration>> {
    // Keep trying, because another process's migration can outlast the busy timeout.
    while let Err(error) = db.raw.execute_batch("BEGIN IMMEDIATE") {
        if error.sqlite_error_code() != Some(rusqlite::ErrorCode::DatabaseBusy) {
            return Err(db.fault(&error));
        }
        tracing::info!("migration: waiting for the process that holds the write lock");
    }
    // Another process may have migrated the ledger while this one waited.
    let done = inspect(db).and_then(|found| {
        if let Some((_, format)) = found {
            check_processes(db, format, options)?;
        }
        let pending = pending_of(found);
        db.raw.execute_batch(&pending.script).map_err(|error| db.fault(&error))?;
        crate::failpoint::failpoint("migrate");
        Ok(pending.migrations)
    });
    match done {
        Ok(applied) => db.command("COMMIT").map(|()| applied),
        Err(error) => {
            db.command("ROLLBACK")?;
            Err(error)
        }
    }
}

/// Looks for the processes that the migration would stop admitting.
fn check_processes(db: &Db, format: Format, options: &MigrateOptions) -> Result<()> {
    options.check_format(format)?;
    let (now, oldest) = (SystemClock.now(), format.migrated_by(Format::RELEASE).oldest);
    if format != Format::UNRECORDED && oldest > format.oldest {
        options.check_processes(&records::list(db, RecordKind::Process.name(), None, now)?, oldest)?;
    } else if format == Format::UNRECORDED && count(db, "sqlite_schema WHERE name = 'acta_workers'")? > 0 {
        let since = now.as_millis() - WORKER_LOST.as_millis();
        warn_of_first_workers(&db.all(statement!("live_workers"), [since], |row| row.get(0))?);
    }
    Ok(())
}

/// The ledger's pending migrations.
pub(super) fn pending(db: &Db) -> Result<Pending> {
    inspect(db).map(pending_of)
}

pub(super) fn pending_of(found: Found) -> Pending {
    let (version, format) = found.unzip();
    let migrations = behind(MIGRATIONS, version);
    let script_of = |migration: &&Migration| {
        let Migration { version, name, sql } = migration;
        format!(
            "{sql}INSERT INTO acta_migrations (version, name, applied_at)\nVALUES ({version}, '{name}', \
             CAST((julianday('now') - 2440587.5) * 86400000 AS INTEGER));\n"
        )
    };
    let mut scripts: Vec<_> = migrations.iter().map(script_of).collect();
    let after = format.map_or_else(Format::default, |format| format.migrated_by(Format::RELEASE));
    if format != Some(after) {
        scripts.push(format!("UPDATE acta_ledger SET format = {}, oldest_format = {};\n", after.version, after.oldest));
    }
    let is_required = !migrations.is_empty() || format.is_some_and(|format| !format.is_migrated());
    Pending { script: scripts.concat(), migrations, is_required }
}

fn newest() -> i64 {
    MIGRATIONS.last().map_or(0, |migration| migration.version)
}

fn count(db: &Db, rows: &str) -> Result<i64> {
    db.raw.query_row(&format!("SELECT count(*) FROM {rows}"), [], |row| row.get(0)).map_err(|error| db.fault(&error))
}

pub(super) fn format(db: &Db) -> Result<Format> {
    let format = db.first(statement!("format"), [], |row| Ok(Format::of(row.get(0)?, row.get(1)?)))?;
    format.ok_or_else(|| db.unreadable("acta_ledger", "has no row"))
}

/// Rejects an unrelated or incomplete schema, and a ledger that does not admit this release.
fn inspect(db: &Db) -> Result<Found> {
    // One snapshot, because another process may be migrating.
    db.command("SAVEPOINT inspect")?;
    let found = read_schema(db);
    db.command("RELEASE inspect")?;
    found
}

fn read_schema(db: &Db) -> Result<Found> {
    if count(db, "sqlite_schema WHERE type = 'table' AND name = 'acta_migrations'")? == 0 {
        // The application's outbox may have come first.
        return if count(db, "sqlite_schema WHERE name GLOB 'acta_[a-z]*' AND tbl_name NOT GLOB 'acta_outbox*'")? == 0 {
            Ok(None)
        } else {
            Err(db.unreadable("schema", "is incomplete: it has ledger tables but no migration history"))
        };
    }
    let is_recorded = count(db, "pragma_table_info('acta_ledger') WHERE name = 'oldest_format'")? > 0;
    let format = if is_recorded { format(db)? } else { Format::UNRECORDED };
    format.check_admitted(db.place())?;
    let read = || -> rusqlite::Result<Vec<(i64, String)>> {
        let mut statement = db.raw.prepare("SELECT version, name FROM acta_migrations ORDER BY version")?;
        let rows = statement.query_map([], |row| Ok((row.get(0)?, row.get(1)?)))?;
        rows.collect()
    };
    let history = read().map_err(|error| db.fault(&error))?;
    let version = version_of(MIGRATIONS, &history, format.is_newer()).map_err(|why| db.unreadable("schema", why))?;
    Ok(Some((version, format)))
}

/// Compares the tables and indexes with those that the migrations create in an empty database.
pub(super) fn schema_differences(db: &Db) -> Result<Vec<Finding>> {
    static EXPECTED: std::sync::OnceLock<Vec<(String, String, String)>> = std::sync::OnceLock::new();
    // Only the later release knows what its migrations have changed.
    if format(db)?.is_newer() {
        return Ok(Vec::new());
    }
    let objects = statement!("schema_objects");
    let read = |row: &rusqlite::Row<'_>| <(String, String, String)>::try_from(row);
    let expected = || {
        let empty = rusqlite::Connection::open_in_memory()?;
        MIGRATIONS.iter().try_for_each(|migration| empty.execute_batch(migration.sql))?;
        empty.prepare(objects.sql)?.query_map([], read)?.collect::<rusqlite::Result<Vec<_>>>()
    };
    let mut missing = EXPECTED.get().cloned().map_or_else(expected, Ok).map_err(|error| db.fault(&error))?;
    EXPECTED.get_or_init(|| missing.clone());
    let actual = db.all(objects, [], read)?;
    missing.retain(|(name, columns, _)| !actual.iter().any(|other| (name, columns) == (&other.0, &other.1)));
    let finding = |(name, _, sql)| {
        Finding::new(db.place(), format!("{name} is missing or changed"), format!("recreate it: {sql}"))
    };
    Ok(missing.into_iter().map(finding).collect())
}
