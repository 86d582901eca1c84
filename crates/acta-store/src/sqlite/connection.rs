//! Connection set-up and named statements.

use std::cell::RefCell;
use std::collections::HashMap;
use std::path::Path;

use acta_core::{Error, JobId, JobState, Result};
use rusqlite::config::DbConfig;
use rusqlite::{Connection, OpenFlags, OptionalExtension, Params, Row};

use super::codec::{self, Cell};
use super::errors::translate;
use crate::failpoint::failpoint;
use crate::turnstile;

/// When a commit reaches the disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Default)]
pub enum Synchronous {
    /// Before it is acknowledged, so acknowledged commits survive a power failure.
    #[default]
    Full,
    /// Shortly afterwards. A power failure may lose the latest commits, but a process crash loses none.
    Normal,
}

/// A statement and the name that failpoints and plan tests refer to it by.
#[derive(Clone, Copy, Debug)]
pub(super) struct Statement {
    pub(super) name: &'static str,
    pub(super) sql: &'static str,
}

macro_rules! statement {
    ($name:literal) => {
        $crate::sqlite::connection::Statement { name: $name, sql: query!("sqlite/", $name) }
    };
}
pub(super) use statement;

/// A connection, with the ledger's name for errors.
#[derive(Debug)]
pub(super) struct Db {
    pub(super) raw: Connection,
    place: String,
    /// The statements of [`Db::update_states`], by the columns that they write and the number of jobs.
    updates: RefCell<HashMap<(u64, usize), String>>,
    /// The statements of [`Db::find_many`], by the number of jobs.
    finds: RefCell<HashMap<usize, String>>,
    /// The statements of [`Db::insert_many`], by the one-row statement and the number of rows.
    inserts: RefCell<HashMap<(&'static str, usize), String>>,
}

/// How many of the `left` remaining rows to insert in one statement. Few sizes mean few prepared statements.
pub(super) fn chunk_of(left: usize) -> usize {
    match left {
        64.. => 64,
        16.. => 16,
        4.. => 4,
        _ => 1,
    }
}

/// The maximum number of jobs that one statement looks up or changes.
pub(super) const MAX_LISTED: usize = 512;

/// Pads a list of jobs to a power of two by repeating the last, so that few distinct statements are prepared.
fn padded(jobs: &[i64]) -> impl ExactSizeIterator<Item = i64> {
    let last = jobs.len().saturating_sub(1);
    (0..jobs.len().next_power_of_two()).map(move |index| jobs[index.min(last)])
}

fn marks(count: usize) -> String {
    vec!["?"; count].join(", ")
}

/// The statement that finds this many jobs. Without the `+`, a long list makes the planner read the whole queue.
pub(super) fn find_of(jobs: usize) -> String {
    let one = query!("sqlite/find");
    one.replace("s.job = ?1 AND s.ns = ?2", &format!("+s.ns = ? AND s.job IN ({})", marks(jobs)))
}

/// Expands a single-row insert to this many rows.
pub(super) fn insert_of(one: &str, rows: usize) -> String {
    let (head, values) = one.split_once("VALUES").unwrap_or((one, ""));
    let (row, tail) = values.split_once(')').unwrap_or_default();
    let row = format!("({})", marks(row.matches('?').count()));
    format!("{head}VALUES {}{tail}", vec![row; rows].join(", "))
}

/// A bit in an update's mask that also clears `limit_key`.
pub(super) const CLEAR_LIMIT_KEY: u64 = 1 << codec::CELLS;

/// The statement that updates the columns in `mask` for this many jobs.
///
/// It needs no statement journal, because a failed statement rolls back the whole operation.
pub(super) fn update_of(mask: u64, jobs: usize) -> String {
    let columns = (0..codec::CELLS).filter(|index| mask & 1 << index != 0);
    let mut assignments: Vec<String> = columns.map(|index| format!("{} = ?", codec::COLUMNS[index])).collect();
    assignments.extend((mask & CLEAR_LIMIT_KEY != 0).then(|| "limit_key = NULL".into()));
    format!("UPDATE OR FAIL acta_standing SET {} WHERE job IN ({})", assignments.join(", "), marks(jobs))
}

impl Db {
    /// Opens the file, for writing or for reading only.
    pub(super) fn open(path: &Path, synchronous: Synchronous, writes: bool) -> Result<Self> {
        let place = path.display().to_string();
        if writes {
            // SQLite gives its other files the mode of this one. If the file cannot be created, it says why.
            let _ = crate::ownership::private_file().write(true).create_new(true).open(path);
        }
        let flags = OpenFlags::SQLITE_OPEN_READ_WRITE
            | OpenFlags::SQLITE_OPEN_NO_MUTEX
            | if writes { OpenFlags::SQLITE_OPEN_CREATE } else { OpenFlags::empty() };
        let mut raw = Connection::open_with_flags(path, flags).map_err(|error| translate(&place, &error))?;
        raw.busy_handler(Some(turnstile::retry_when_busy)).map_err(|error| translate(&place, &error))?;
        #[cfg(test)]
        super::work::watch(&mut raw, writes);
        let db =
            Self { raw, place, updates: RefCell::default(), finds: RefCell::default(), inserts: RefCell::default() };
        let prepare = || -> rusqlite::Result<()> {
            db.raw.set_prepared_statement_cache_capacity(256);
            // Make plans independent of bound values, so that no statement is prepared twice.
            db.raw.set_db_config(DbConfig::SQLITE_DBCONFIG_ENABLE_QPSG, true)?;
            // Enough for one group commit. A larger cache is slower, because each commit scans all cached pages.
            db.raw.pragma_update(None, "cache_size", -4_096)?;
            db.raw.pragma_update(None, "temp_store", "memory")?;
            // On macOS, a plain fsync leaves data in the drive's cache. Other systems ignore this.
            db.raw.pragma_update(None, "fullfsync", true)?;
            if writes {
                db.raw.pragma_update_and_check(None, "journal_mode", "wal", |_| Ok(()))?;
                let word = match synchronous {
                    Synchronous::Full => "full",
                    Synchronous::Normal => "normal",
                };
                db.raw.pragma_update(None, "synchronous", word)?;
                // For the files that `wipe` may not rewrite. A page that is freed now may hold a job that is erased later.
                db.raw.pragma_update_and_check(None, "secure_delete", true, |_| Ok(()))?;
                // The writer thread runs the checkpoints.
                db.raw.pragma_update_and_check(None, "wal_autocheckpoint", 0, |_| Ok(()))?;
            } else {
                db.raw.pragma_update(None, "query_only", true)?;
            }
            Ok(())
        };
        prepare().map_err(|error| db.fault(&error))?;
        if writes && synchronous == Synchronous::Full {
            db.sync_log()?;
        }
        Ok(db)
    }

    /// Syncs the log, whose last writer may have died before syncing. Recovery makes its commit visible, and a repeat
    /// would be acknowledged without a write. SQLite holds no lock on this file that closing it could release.
    fn sync_log(&self) -> Result<()> {
        let path = format!("{}-wal", self.raw.path().unwrap_or_default());
        if std::fs::metadata(&path).is_ok_and(|log| log.len() > 0) {
            let synced = std::fs::File::options().write(true).open(&path).and_then(|log| log.sync_data());
            synced.map_err(|error| Error::Unavailable { place: path, why: error.to_string() })?;
        }
        Ok(())
    }

    /// The ledger's name, for errors.
    pub(super) fn place(&self) -> &str {
        &self.place
    }

    pub(super) fn fault(&self, error: &rusqlite::Error) -> Error {
        translate(&self.place, error)
    }

    /// The error for a transaction that SQLite rolled back.
    pub(super) fn rolled_back(&self) -> Error {
        Error::Unavailable { place: self.place.clone(), why: "SQLite rolled the transaction back".into() }
    }

    /// The error for invalid stored data.
    pub(super) fn unreadable(&self, what: &str, why: impl std::fmt::Display) -> Error {
        Error::Unreadable { place: format!("{}: {what}", self.place), why: why.to_string() }
    }

    /// Runs a statement and returns the number of rows changed.
    pub(super) fn execute(&self, statement: Statement, params: impl Params) -> Result<usize> {
        let run = || self.raw.prepare_cached(statement.sql)?.execute(params);
        let changed = run().map_err(|error| self.fault(&error))?;
        failpoint(statement.name);
        Ok(changed)
    }

    /// The first row of a query.
    pub(super) fn first<T>(
        &self,
        statement: Statement,
        params: impl Params,
        read: impl FnOnce(&Row<'_>) -> rusqlite::Result<T>,
    ) -> Result<Option<T>> {
        let run = || self.raw.prepare_cached(statement.sql)?.query_row(params, read).optional();
        let found = run().map_err(|error| self.fault(&error))?;
        failpoint(statement.name);
        Ok(found)
    }

    /// All rows of a query.
    pub(super) fn all<T>(
        &self,
        statement: Statement,
        params: impl Params,
        read: impl FnMut(&Row<'_>) -> rusqlite::Result<T>,
    ) -> Result<Vec<T>> {
        let run =
            || self.raw.prepare_cached(statement.sql)?.query_map(params, read)?.collect::<rusqlite::Result<Vec<T>>>();
        run().map_err(|error| self.fault(&error))
    }

    /// The rows of a query, up to and including the row that reaches the byte budget.
    pub(super) fn within_budget<T>(
        &self,
        statement: Statement,
        params: impl Params,
        read: impl FnMut(&Row<'_>) -> rusqlite::Result<T>,
        (budget, bytes_of): (usize, impl Fn(&T) -> usize),
    ) -> Result<Vec<T>> {
        let run = || {
            let mut prepared = self.raw.prepare_cached(statement.sql)?;
            let (mut rows, mut found, mut bytes) = (prepared.query_map(params, read)?, Vec::new(), 0);
            while bytes < budget
                && let Some(row) = rows.next().transpose()?
            {
                bytes += bytes_of(&row);
                found.push(row);
            }
            Ok(found)
        };
        run().map_err(|error| self.fault(&error))
    }

    /// Streams a statement's rows.
    pub(super) fn each<T>(
        &self,
        statement: Statement,
        params: impl Params,
        read: impl FnMut(&Row<'_>) -> rusqlite::Result<T>,
        mut visit: impl FnMut(T) -> Result<()>,
    ) -> Result<()> {
        let failed = |error| self.fault(&error);
        let mut prepared = self.raw.prepare_cached(statement.sql).map_err(failed)?;
        prepared.query_map(params, read).map_err(failed)?.try_for_each(|row| visit(row.map_err(failed)?))
    }

    /// Writes the same values into the columns of `mask` of several jobs.
    pub(super) fn update_states(&self, mask: u64, cells: &[Cell<'_>], jobs: &[i64]) -> Result<()> {
        let mut updates = self.updates.borrow_mut();
        for listed in jobs.chunks(MAX_LISTED).map(padded) {
            let sql = updates.entry((mask, listed.len())).or_insert_with_key(|(mask, jobs)| update_of(*mask, *jobs));
            let values = cells.iter().copied().chain(listed.map(Cell::Integer));
            let run = || self.raw.prepare_cached(sql)?.execute(codec::bind(values));
            run().map_err(|error| self.fault(&error))?;
            failpoint("save");
        }
        Ok(())
    }

    /// Expands a single-row insert to the number of rows chosen by [`chunk_of`]. The values are in row order.
    ///
    /// Like [`update_of`], it needs no statement journal.
    pub(super) fn insert_many(&self, statement: Statement, rows: usize, cells: &[Cell<'_>]) -> Result<()> {
        let mut inserts = self.inserts.borrow_mut();
        let sql = inserts.entry((statement.name, rows)).or_insert_with(|| insert_of(statement.sql, rows));
        let run = || self.raw.prepare_cached(sql)?.execute(codec::bind(cells.iter().copied()));
        run().map_err(|error| self.fault(&error))?;
        failpoint(statement.name);
        Ok(())
    }

    /// Finds several jobs by their rows.
    pub(super) fn find_many(&self, ns: i64, jobs: &[i64]) -> Result<Vec<(u64, JobId, JobState)>> {
        let mut finds = self.finds.borrow_mut();
        let read = |row: &Row<'_>| {
            let (job, job_state) = codec::row_and_state(row)?;
            Ok((job, codec::id(row, 1 + codec::STATE_WIDTH)?, job_state))
        };
        let mut found = Vec::with_capacity(jobs.len());
        for listed in jobs.chunks(MAX_LISTED).map(padded) {
            let sql = finds.entry(listed.len()).or_insert_with_key(|jobs| find_of(*jobs));
            let values = std::iter::once(ns).chain(listed);
            let run = || -> rusqlite::Result<Vec<_>> {
                self.raw.prepare_cached(sql)?.query_map(codec::bind(values), read)?.collect()
            };
            found.extend(run().map_err(|error| self.fault(&error))?);
        }
        Ok(found)
    }

    /// Runs a fixed command: a transaction's beginning or end, a savepoint.
    pub(super) fn command(&self, sql: &'static str) -> Result<()> {
        let run = || self.raw.prepare_cached(sql)?.execute([]);
        run().map(|_| ()).map_err(|error| self.fault(&error))
    }

    /// A number that changes whenever another connection has committed.
    pub(super) fn data_version(&self) -> Result<i64> {
        let run = || self.raw.prepare_cached("PRAGMA data_version")?.query_row([], |row| row.get(0));
        run().map_err(|error| self.fault(&error))
    }
}
