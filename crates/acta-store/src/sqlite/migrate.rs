//! Schema migrations.

use acta_core::Result;
use acta_core::store::Finding;

use super::connection::Db;
use crate::migration::{Migration, Pending, behind};

static MIGRATIONS: [Migration; 7] = [
    Migration { version: 1, name: "ledger", sql: include_str!("sql/migrations/0001_ledger.sql") },
    Migration { version: 2, name: "traceparent", sql: include_str!("sql/migrations/0002_traceparent.sql") },
    Migration { version: 3, name: "vitals", sql: include_str!("sql/migrations/0003_vitals.sql") },
    Migration { version: 4, name: "lean_jobs", sql: include_str!("sql/migrations/0004_lean_jobs.sql") },
    Migration { version: 5, name: "server", sql: include_str!("sql/migrations/0005_server.sql") },
    Migration { version: 6, name: "attributes", sql: include_str!("sql/migrations/0006_attributes.sql") },
    Migration { version: 7, name: "rounds", sql: include_str!("sql/migrations/0007_rounds.sql") },
];

/// What [`migrate`] does before and after the migrations, for a script that is run by hand.
pub(crate) const MIGRATION_FRAME: (&str, &str) = (
    "PRAGMA busy_timeout = 30000;\nPRAGMA foreign_keys = OFF;\nBEGIN IMMEDIATE;\n",
    "COMMIT;\nPRAGMA foreign_keys = ON;\n",
);

/// The schema found in a file.
enum Schema {
    Absent,
    Current,
    Older(i64),
}

/// Creates a missing ledger, accepts a current one and rejects any other.
pub(super) fn create_or_accept(db: &Db) -> Result<()> {
    match inspect(db)? {
        Schema::Current => Ok(()),
        Schema::Absent => migrate(db).map(|_| ()),
        Schema::Older(version) => {
            let why =
                format!("its schema is version {version}; `orchestrator migrate` upgrades it to version {}", newest());
            Err(db.unreadable("schema", why))
        }
    }
}

/// Creates or upgrades the ledger and returns the migrations applied.
///
/// All migrations run in one transaction, so a schema is never partly upgraded.
pub(super) fn migrate(db: &Db) -> Result<Vec<&'static Migration>> {
    // Rebuilding a ledger table must not affect application tables that reference it.
    db.command("PRAGMA foreign_keys = OFF")?;
    let done = migrate_at_once(db);
    db.command("PRAGMA foreign_keys = ON")?;
    done
}

fn migrate_at_once(db: &Db) -> Result<Vec<&'static Migration>> {
    db.command("BEGIN IMMEDIATE")?;
    // Another process may have migrated the ledger while this one waited.
    let done = pending(db).and_then(|pending| {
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

/// The ledger's pending migrations.
pub(super) fn pending(db: &Db) -> Result<Pending> {
    Ok(behind_version(match inspect(db)? {
        Schema::Absent => None,
        Schema::Current => Some(newest()),
        Schema::Older(version) => Some(version),
    }))
}

/// The migrations pending for this schema version.
pub(super) fn behind_version(version: Option<i64>) -> Pending {
    let migrations = behind(&MIGRATIONS, version);
    let script_of = |migration: &&Migration| {
        let Migration { version, name, sql } = migration;
        format!(
            "{sql}INSERT INTO acta_migrations (version, name, applied_at)\nVALUES ({version}, '{name}', \
             CAST((julianday('now') - 2440587.5) * 86400000 AS INTEGER));\n"
        )
    };
    Pending { script: migrations.iter().map(script_of).collect(), migrations }
}

pub(super) fn newest() -> i64 {
    MIGRATIONS.last().map_or(0, |migration| migration.version)
}

fn inspect(db: &Db) -> Result<Schema> {
    let count =
        |sql: &str| -> Result<i64> { db.raw.query_row(sql, [], |row| row.get(0)).map_err(|error| db.fault(&error)) };
    let has_table = count("SELECT count(*) FROM sqlite_schema WHERE type = 'table' AND name = 'acta_migrations'")? > 0;
    if !has_table {
        let ours = count("SELECT count(*) FROM sqlite_schema WHERE name GLOB 'acta_[a-z]*'")?;
        return if ours == 0 {
            Ok(Schema::Absent)
        } else {
            Err(db.unreadable("schema", "is incomplete: it has ledger tables but no migration history"))
        };
    }
    let read = || -> rusqlite::Result<Vec<(i64, String)>> {
        let mut statement = db.raw.prepare("SELECT version, name FROM acta_migrations ORDER BY version")?;
        let rows = statement.query_map([], |row| Ok((row.get(0)?, row.get(1)?)))?;
        rows.collect()
    };
    let applied = read().map_err(|error| db.fault(&error))?;
    for (index, (version, name)) in applied.iter().enumerate() {
        match MIGRATIONS.get(index) {
            Some(known) if known.version == *version && known.name == name => {}
            _ if *version > newest() => {
                let why = format!(
                    "its schema is version {version}, but this release supports up to {}; use a newer release",
                    newest()
                );
                return Err(db.unreadable("schema", why));
            }
            _ => {
                let why = format!(
                    "version {version} of its schema is the unknown migration {name:?}; the file may belong to another product"
                );
                return Err(db.unreadable("schema", why));
            }
        }
    }
    match applied.last() {
        Some((version, _)) if *version == newest() => Ok(Schema::Current),
        Some((version, _)) => Ok(Schema::Older(*version)),
        None => Err(db.unreadable("schema", "is incomplete: its migration history is empty")),
    }
}

/// Compares the tables and indexes with those that the migrations create in an empty database.
pub(super) fn schema_differences(db: &Db) -> Result<Vec<Finding>> {
    static EXPECTED: std::sync::OnceLock<Vec<(String, String, String)>> = std::sync::OnceLock::new();
    let objects = super::connection::statement!("schema_objects");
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
