//! Schema migrations.

use acta_core::{Error, Result};

use super::codec::get;
use super::connection::{Client, Connections};
use crate::migration::{Migration, Pending, behind};

static MIGRATIONS: [Migration; 16] = [
    Migration { version: 1, name: "ledger", sql: include_str!("sql/migrations/0001_ledger.sql") },
    Migration { version: 2, name: "lean_standing", sql: include_str!("sql/migrations/0002_lean_standing.sql") },
    Migration { version: 3, name: "traceparent", sql: include_str!("sql/migrations/0003_traceparent.sql") },
    Migration { version: 4, name: "vitals", sql: include_str!("sql/migrations/0004_vitals.sql") },
    Migration { version: 5, name: "places", sql: include_str!("sql/migrations/0005_places.sql") },
    Migration { version: 6, name: "room_for_versions", sql: include_str!("sql/migrations/0006_room_for_versions.sql") },
    Migration { version: 7, name: "one_order", sql: include_str!("sql/migrations/0007_one_order.sql") },
    Migration { version: 8, name: "lean_rows", sql: include_str!("sql/migrations/0008_lean_rows.sql") },
    Migration { version: 9, name: "read_grant", sql: include_str!("sql/migrations/0009_read_grant.sql") },
    Migration { version: 10, name: "server", sql: include_str!("sql/migrations/0010_server.sql") },
    Migration { version: 11, name: "claims", sql: include_str!("sql/migrations/0011_claims.sql") },
    Migration { version: 12, name: "receipts", sql: include_str!("sql/migrations/0012_receipts.sql") },
    Migration { version: 13, name: "attributes", sql: include_str!("sql/migrations/0013_attributes.sql") },
    Migration { version: 14, name: "rounds", sql: include_str!("sql/migrations/0014_rounds.sql") },
    Migration { version: 15, name: "old_snapshots", sql: include_str!("sql/migrations/0015_old_snapshots.sql") },
    Migration { version: 16, name: "rivals", sql: include_str!("sql/migrations/0016_rivals.sql") },
];

/// Records the privileges in the schema, then drops the functions of the earlier release.
const BEFORE_UPGRADE: &str = concat!(include_str!("sql/save_grants.sql"), include_str!("sql/functions/clear.sql"));
const AFTER_UPGRADE: &str = include_str!("sql/restore_grants.sql");

/// The SQL functions, recreated after every migration. Changing one requires a migration, even an empty one.
const FUNCTIONS: [&str; 21] = [
    query!("postgres/functions/common"),
    query!("postgres/functions/records"),
    query!("postgres/functions/watermarks"),
    query!("postgres/functions/lanes"),
    query!("postgres/functions/transition"),
    query!("postgres/functions/enqueue"),
    query!("postgres/functions/recover"),
    query!("postgres/functions/claim"),
    query!("postgres/functions/limits"),
    query!("postgres/functions/settle"),
    query!("postgres/functions/report"),
    query!("postgres/functions/admin"),
    query!("postgres/functions/stats"),
    query!("postgres/functions/prune"),
    query!("postgres/functions/maintenance"),
    query!("postgres/functions/input"),
    query!("postgres/functions/api_jobs"),
    query!("postgres/functions/api_enqueue"),
    query!("postgres/functions/api_claim"),
    query!("postgres/functions/api_settle"),
    query!("postgres/functions/grants"),
];

/// The required database encoding.
const UTF8: &str = "UTF8";
/// Excludes other migrations, then all writers: they lock tables in their own order and would deadlock with DDL.
pub(crate) const BEGIN_MIGRATION: &str = concat!(
    "BEGIN ISOLATION LEVEL READ COMMITTED;\nSELECT pg_advisory_xact_lock(1633907809, 0);\n",
    query!("postgres/close"),
    ";\n"
);

fn newest() -> i64 {
    MIGRATIONS.last().map_or(0, |migration| migration.version)
}

/// The script that applies and records a migration.
fn script_of(migration: &Migration) -> String {
    let Migration { version, name, sql } = migration;
    // `IF NOT EXISTS` would need the CREATE privilege on the database even where the schema exists.
    let schema = if *version == 1 {
        "DO $$ BEGIN IF to_regnamespace('acta') IS NULL THEN CREATE SCHEMA acta; END IF; END $$;\n"
    } else {
        ""
    };
    format!(
        "{schema}{sql}INSERT INTO acta.migrations (version, name, applied_at)\nVALUES ({version}, '{name}', \
         floor(extract(epoch FROM clock_timestamp()) * 1000));\n"
    )
}

/// The migrations after `version`, with a script that applies them and recreates the functions.
pub fn pending(version: Option<i64>) -> Pending {
    let migrations = behind(&MIGRATIONS, version);
    let mut script = String::new();
    if !migrations.is_empty() {
        // Drop the old functions first, since they can have dependencies on the tables.
        script.push_str(if version.is_some() { BEFORE_UPGRADE } else { "" });
        script.extend(migrations.iter().map(|migration| script_of(migration)));
        script.extend(FUNCTIONS);
        script.push_str(if version.is_some() { AFTER_UPGRADE } else { "" });
    }
    Pending { migrations, script }
}

/// The schema version, or `None` without a ledger. Rejects an unrelated or newer schema.
pub(super) async fn inspect(db: &Connections, client: &Client) -> Result<Option<i64>> {
    let query = |sql: &'static str| async move {
        client.query_typed(sql, &[]).await.map_err(|error| client.error(None, &error))
    };
    let there = query(
        "SELECT to_regclass('acta.migrations') IS NOT NULL, to_regclass('acta.jobs') IS NOT NULL,
                    current_setting('server_encoding')",
    )
    .await?;
    let (has_record, has_jobs, encoding) = match there.first() {
        Some(row) => (get::<bool>(row, 0)?, get::<bool>(row, 1)?, get::<&str>(row, 2)?),
        None => (false, false, UTF8),
    };
    if encoding != UTF8 {
        let why = format!(
            "uses the encoding {encoding}, which cannot store every payload; a ledger needs a database in {UTF8}"
        );
        return Err(db.unreadable("the database", why));
    }
    if !has_record {
        return if has_jobs {
            let why = "is incomplete: it has ledger tables but no migration history";
            Err(db.unreadable("schema acta", why))
        } else {
            Ok(None)
        };
    }
    let rows = query("SELECT version, name FROM acta.migrations ORDER BY version").await?;
    let mut version = None;
    for (index, row) in rows.iter().enumerate() {
        let (found, name): (i32, &str) = (get(row, 0)?, get(row, 1)?);
        let found = i64::from(found);
        match MIGRATIONS.get(index) {
            Some(known) if known.version == found && known.name == name => version = Some(found),
            _ if found > newest() => {
                let why =
                    format!("is version {found}, but this release supports up to {}; use a newer release", newest());
                return Err(db.unreadable("schema acta", why));
            }
            _ => {
                let why = format!(
                    "version {found} is the unknown migration {name:?}; the schema may belong to another product"
                );
                return Err(db.unreadable("schema acta", why));
            }
        }
    }
    version.map(Some).ok_or_else(|| db.unreadable("schema acta", "is incomplete: its migration history is empty"))
}

/// Creates the ledger if it is missing. An existing ledger must have the current version.
pub(super) async fn create_or_accept(db: &Connections) -> Result<()> {
    let version = inspect(db, &db.get().await?).await?;
    match version {
        None => migrate(db).await.map(|_| ()),
        Some(version) if version == newest() => Ok(()),
        Some(version) => {
            let why = format!("is version {version}; `orchestrator migrate` upgrades it to version {}", newest());
            Err(db.unreadable("schema acta", why))
        }
    }
}

/// Upgrades the schema and returns the migrations applied.
pub(super) async fn migrate(db: &Connections) -> Result<Vec<&'static Migration>> {
    let client = db.get().await?;
    let run = |sql: String| {
        let client = &client;
        async move { client.batch_execute(&sql).await.map_err(|error| client.error(None, &error)) }
    };
    run(BEGIN_MIGRATION.into()).await?;
    // Another process may have migrated while this one waited for the lock.
    let done = async {
        let pending = pending(inspect(db, &client).await?);
        run(pending.script).await?;
        Ok::<_, Error>(pending.migrations)
    };
    match done.await {
        Ok(applied) => run("COMMIT".into()).await.map(|()| applied),
        Err(error) => {
            run("ROLLBACK".into()).await?;
            Err(error)
        }
    }
}
