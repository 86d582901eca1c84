//! The SQL that upgrades a ledger to a release.

use acta_core::Format;

use super::Release;
use super::inspect::Found;
use super::steps::{self, Kind, Step};
use crate::migration::{Migration, Pending, behind};
use crate::postgres::session::statement;

const SAVE_GRANTS: &str = include_str!("../sql/save_grants.sql");
const RESTORE_GRANTS: &str = include_str!("../sql/restore_grants.sql");
/// The step that installs a release's functions. It is recorded under the release's newest version.
const FUNCTIONS: &str = "functions";
/// The longest wait for applications' transactions. New transactions queue behind the migration during that wait.
pub(super) const MAX_WAIT_MS: u64 = 600;
/// The rows per batch in a script, which cannot adapt the batch size to how long a batch takes.
const SCRIPT_BATCH: u64 = 2_000;

/// What a transaction prevents other transactions from doing.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Locks {
    Nothing,
    /// Changing existing jobs.
    OwnWriters,
    /// Any write.
    Writers,
    /// Any write, and any use of the tables that it alters.
    Schema,
    /// Any use of the ledger.
    Everything,
}

impl Locks {
    fn sql(self, wait_ms: u64) -> String {
        let tables = |mode| fill(statement!("lock_tables"), &[("mode", &mode)]);
        let writers = fill(statement!("exclude_writers"), &[("wait_ms", &wait_ms)]);
        // This lock mode blocks no calls, so it can wait as long as autovacuum takes to release its lock.
        let no_vacuum = tables("SHARE UPDATE EXCLUSIVE");
        match self {
            Self::Nothing => String::new(),
            Self::OwnWriters => {
                format!("SET LOCAL lock_timeout = {wait_ms};\n{};\n", statement!("exclude_own_writers"))
            }
            Self::Writers => writers,
            Self::Schema => no_vacuum + &writers,
            Self::Everything => no_vacuum + &writers + &tables("ACCESS EXCLUSIVE"),
        }
    }
}

/// A part of a migration that commits by itself.
pub(super) enum Task {
    Transaction { title: String, locks: Locks, sql: String },
    Index(Step, &'static str),
    Rewrite(Step),
}

impl std::fmt::Display for Task {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Transaction { title, .. } => f.write_str(title),
            Self::Index(step, _) | Self::Rewrite(step) => step.fmt(f),
        }
    }
}

/// The work needed to upgrade a ledger to a release.
pub(in crate::postgres) struct Plan {
    release: &'static Release,
    pub(super) found: Option<Found>,
    pub(super) migrations: Vec<&'static Migration>,
    /// The ledger's format afterwards.
    pub(super) format: Format,
}

impl Plan {
    pub(super) fn new(release: &'static Release, found: Option<Found>) -> Self {
        let new = Format::of(release.format.version, release.format.version);
        let format = found.as_ref().map_or(new, |found| found.format.migrated_by(release.format));
        Self {
            release,
            migrations: behind(release.migrations, found.as_ref().map(|found| found.version)),
            found,
            format,
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.migrations.is_empty() && self.found.as_ref().is_some_and(|found| found.format == self.format)
    }

    /// Whether the ledger's current release can keep working. If not, the migration runs in one transaction.
    pub(super) fn is_online(&self) -> bool {
        self.found.as_ref().is_some_and(|found| found.format.can_run_beside(self.release.format))
    }

    fn is_done(&self, matches: impl Fn(i64, &str) -> bool) -> bool {
        self.found.iter().flat_map(|found| &found.done).any(|(version, name)| matches(*version, name))
    }

    fn steps_of(&self, migration: &Migration) -> impl Iterator<Item = Step> {
        steps::of(migration).filter(|step| !self.is_done(|version, name| (version, name) == (step.version, step.name)))
    }

    /// The SQL that installs the functions, unless this or a later release has done so. Older functions are kept.
    fn functions(&self) -> Option<String> {
        let is_installed = self.is_done(|version, name| name == FUNCTIONS && version >= self.release.newest());
        let retire = fill(statement!("retire_functions"), &[("format", &self.release.format.version)]);
        (!self.migrations.is_empty() && !is_installed)
            .then(|| [statement!("note_functions"), &self.release.functions.concat(), &retire].concat())
    }

    /// Clears the recorded steps, and raises the format.
    fn ending(&self) -> String {
        let (newest, raise) = (self.release.newest(), raise_format(self.format.version, self.format.oldest));
        format!("DELETE FROM acta.migration_steps WHERE version <= {newest};\n{raise}")
    }

    /// The whole migration as SQL for one transaction.
    pub(super) fn at_once(&self) -> String {
        let mut parts = Vec::new();
        if self.found.is_none() {
            // `IF NOT EXISTS` would need the CREATE privilege on the database even where the schema exists.
            parts.push(
                "DO $$ BEGIN IF to_regnamespace('acta') IS NULL THEN CREATE SCHEMA acta; END IF; END $$;\n".into(),
            );
        } else if !self.is_online() {
            // The old functions can have dependencies on the tables.
            parts.push(include_str!("../sql/functions/clear.sql").into());
        }
        let (mut rewrites, mut contraction) = (String::new(), String::new());
        for step in self.migrations.iter().flat_map(|migration| self.steps_of(migration)) {
            match step.kind {
                Kind::Expand => parts.push(step.sql.into()),
                Kind::Index(name) => parts.push(format!("DROP INDEX IF EXISTS acta.{name};\n{}", step.sql)),
                Kind::Rewrite(..) => rewrites += &rewrite(step, u64::MAX >> 1, MAX_WAIT_MS, false),
                Kind::Contract => contraction += step.sql,
            }
        }
        parts.extend(if self.is_online() { self.functions() } else { Some(self.release.functions.concat()) });
        parts.extend([rewrites, contraction]);
        parts.extend(self.migrations.iter().copied().map(record_migration));
        parts.push(self.ending());
        if self.found.is_some() { keeping_grants(&parts.concat()) } else { parts.concat() }
    }

    /// The whole migration as separate tasks, between which the ledger's current release works as before.
    pub(super) fn tasks(&self) -> Vec<Task> {
        let all: Vec<Step> = self.migrations.iter().flat_map(|migration| self.steps_of(migration)).collect();
        let transaction = |title: &str, locks, sql| Task::Transaction { title: title.into(), locks, sql };
        let mut tasks = Vec::new();
        if self.found.as_ref().is_some_and(|found| found.format.oldest < self.format.oldest) {
            let (oldest, title) =
                (self.format.oldest, format!("ending the use of formats below {}", self.format.oldest));
            tasks.push(transaction(&title, Locks::OwnWriters, raise_format(oldest, oldest)));
        }
        for step in all.iter().filter(|step| step.kind == Kind::Expand) {
            let sql = keeping_grants(step.sql) + &record_step(step.version, step.name);
            tasks.push(transaction(&step.to_string(), Locks::Schema, sql));
        }
        tasks.extend(all.iter().filter_map(|step| match step.kind {
            Kind::Index(name) => Some(Task::Index(*step, name)),
            _ => None,
        }));
        if let Some(functions) = self.functions() {
            let sql = keeping_grants(&functions) + &record_step(self.release.newest(), FUNCTIONS);
            tasks.push(transaction("installing the functions", Locks::Nothing, sql));
        }
        let rewrites: Vec<_> = all.iter().filter(|step| matches!(step.kind, Kind::Rewrite(..))).collect();
        if !rewrites.is_empty() {
            tasks.push(transaction("letting calls of the earlier functions end", Locks::Writers, String::new()));
        }
        tasks.extend(rewrites.into_iter().copied().map(Task::Rewrite));
        let contraction: String = all.iter().filter(|step| step.kind == Kind::Contract).map(|step| step.sql).collect();
        let records: String = self.migrations.iter().copied().map(record_migration).collect();
        let (locks, contraction) = if contraction.is_empty() {
            (Locks::Nothing, contraction)
        } else {
            (Locks::Schema, keeping_grants(&contraction))
        };
        tasks.push(transaction("finishing", locks, contraction + &records + &self.ending()));
        tasks
    }

    pub(in crate::postgres) fn pending(&self) -> Pending {
        let script = if self.is_empty() { String::new() } else { self.at_once() };
        Pending { migrations: self.migrations.clone(), script, is_required: !self.migrations.is_empty() }
    }

    /// A script for `psql` with the same transactions and locks as a migration, but without retries.
    pub(in crate::postgres) fn script(&self) -> Option<String> {
        let lock = |scope| fill(statement!("take_migration_lock"), &[("scope", &scope)]);
        if self.is_empty() {
            return None;
        }
        let Some(found) = self.found.as_ref().filter(|_| self.is_online()) else {
            let work = locked(Locks::Everything, MAX_WAIT_MS, &self.at_once());
            return Some(format!("{}{}{work}", statement!("begin_migration"), lock("xact_")));
        };
        let check = fill(statement!("check_unchanged"), &[("version", &found.version), ("steps", &found.done.len())]);
        let sql = |task: &Task| match *task {
            Task::Transaction { locks, ref sql, .. } => transaction(locks, MAX_WAIT_MS, sql),
            Task::Index(step, name) => {
                let (drop, create) = build_index(step, name);
                drop + &create + &record_index(step)
            }
            Task::Rewrite(step) => rewrite(step, SCRIPT_BATCH, MAX_WAIT_MS, true),
        };
        let parts: Vec<_> = self.tasks().iter().map(|task| format!("\n-- {task}\n{}", sql(task))).collect();
        Some(format!(
            "-- Run this with psql, outside a transaction. If it fails, `orchestrator migrate --sql` prints what is left.\n\
             \\set ON_ERROR_STOP on\nSET statement_timeout = 0;\nSET lock_timeout = 0;\n\
             SET default_transaction_isolation = 'read committed';\n{}{check}{}",
            lock(""),
            parts.concat()
        ))
    }
}

/// Replaces each `{name}`.
pub(super) fn fill(template: &str, values: &[(&str, &dyn std::fmt::Display)]) -> String {
    values.iter().fold(template.into(), |sql, (name, value)| sql.replace(&format!("{{{name}}}"), &value.to_string()))
}

/// The rest of an open transaction, including its commit. As one message, it completes even if the client freezes.
pub(super) fn locked(locks: Locks, wait_ms: u64, sql: &str) -> String {
    format!("{}{}{sql}COMMIT;\n", statement!("take_step_lock"), locks.sql(wait_ms))
}

pub(super) fn transaction(locks: Locks, wait_ms: u64, sql: &str) -> String {
    format!("{}{}", statement!("begin_migration"), locked(locks, wait_ms, sql))
}

/// The statements that remove an unfinished index, and that build it.
pub(super) fn build_index(step: Step, name: &str) -> (String, String) {
    let create = step.sql.replacen(&format!("INDEX {name} "), &format!("INDEX CONCURRENTLY {name} "), 1);
    (format!("DROP INDEX CONCURRENTLY IF EXISTS acta.{name};\n"), create)
}

/// A statement that rewrites the next `rows` rows or, if it `repeats`, all rows with one transaction per batch.
pub(super) fn rewrite(step: Step, rows: u64, wait_ms: u64, repeats: bool) -> String {
    let sql = about_rewrite(statement!("rewrite"), step);
    fill(&sql, &[("rows", &rows), ("wait_ms", &wait_ms), ("repeats", &repeats), ("sql", &step.sql.trim())])
}

pub(super) fn about_rewrite(template: &str, step: Step) -> String {
    let Kind::Rewrite(table, key) = step.kind else { unreachable!("{step} is not a rewrite") };
    fill(template, &[("version", &step.version), ("step", &step.name), ("table", &table), ("key", &key)])
}

pub(super) fn record_index(step: Step) -> String {
    transaction(Locks::Nothing, MAX_WAIT_MS, &record_step(step.version, step.name))
}

fn record_step(version: i64, name: &str) -> String {
    let check = fill(statement!("check_unfinished"), &[("version", &version)]);
    format!("{check}INSERT INTO acta.migration_steps (version, step) VALUES ({version}, '{name}');\n")
}

fn record_migration(Migration { version, name, .. }: &Migration) -> String {
    format!(
        "INSERT INTO acta.migrations (version, name, applied_at)\nVALUES ({version}, '{name}', \
         floor(extract(epoch FROM clock_timestamp()) * 1000));\n"
    )
}

pub(in crate::postgres) fn raise_format(version: u32, oldest: u32) -> String {
    format!(
        "UPDATE acta.ledger SET format = greatest(format, {version}), oldest_format = greatest(oldest_format, {oldest});\n"
    )
}

fn keeping_grants(sql: &str) -> String {
    format!("{SAVE_GRANTS}{sql}{RESTORE_GRANTS}")
}
