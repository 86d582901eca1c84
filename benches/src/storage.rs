//! The database of one measurement.

use std::io::{BufRead as _, BufReader};
use std::path::PathBuf;
use std::process::{Command, Stdio};

use acta_testkit::postgres::{Database, Server, sql};
use anyhow::{Context as _, Result};
use tempfile::TempDir;

use crate::report::Process;

/// Starts the PostgreSQL server of the timed benchmarks.
pub fn postgres() -> Server {
    Server::start(&["shared_buffers=1GB", "max_wal_size=8GB", "max_connections=200"])
}

/// Starts a proxy that delays each request to a local server, and returns it with the URL that leads through it.
pub fn delayed(url: &str, delay_ms: u32) -> Result<(Process, String)> {
    let port = url.split(['/', ':']).rfind(|part| part.parse::<u16>().is_ok()).context("the URL has no port")?;
    let mut proxy = Command::new("python3");
    proxy.args([
        concat!(env!("CARGO_MANIFEST_DIR"), "/../tests/support/postgres_proxy.py"),
        port,
        &delay_ms.to_string(),
    ]);
    let mut proxy = Process(proxy.stdout(Stdio::piped()).spawn().context("install python3")?);
    let mut own_port = String::new();
    BufReader::new(proxy.0.stdout.take().context("no output")?).read_line(&mut own_port)?;
    Ok((proxy, url.replacen(&format!(":{port}"), &format!(":{}", own_port.trim()), 1)))
}

/// A database that is removed with this value.
#[derive(Debug)]
pub enum Storage {
    /// A folder with an SQLite file.
    Sqlite(TempDir),
    /// The URL of a PostgreSQL server, and a database there.
    Postgres(String, Database),
}

fn file(folder: &TempDir) -> PathBuf {
    folder.path().join("bench.db")
}

impl Storage {
    /// An empty database on the PostgreSQL server at that URL, or else in SQLite.
    pub fn new(server: Option<&str>) -> Result<Self> {
        Ok(match server {
            Some(server) => Self::Postgres(server.into(), Database::new(server, None)),
            None => Self::Sqlite(tempfile::tempdir()?),
        })
    }

    /// Its URL.
    pub fn url(&self) -> String {
        match self {
            Self::Sqlite(folder) => format!("sqlite:{}", file(folder).display()),
            Self::Postgres(_, database) => database.url(),
        }
    }

    /// Does the housekeeping that an old database has behind it, and returns its size in bytes.
    pub fn tidy(&self) -> Result<u64> {
        match self {
            Self::Sqlite(folder) => {
                rusqlite::Connection::open(file(folder))?.execute_batch("PRAGMA wal_checkpoint(TRUNCATE)")?;
                Ok(file(folder).metadata()?.len())
            }
            Self::Postgres(..) => {
                self.sql("VACUUM ANALYZE")?;
                Ok(self.sql("SELECT pg_database_size(current_database())::text")?.parse()?)
            }
        }
    }

    /// A copy that is already on the disk, so that writing it does not disturb the trial.
    pub fn copy(&self) -> Result<Self> {
        match self {
            Self::Sqlite(original) => {
                let folder = tempfile::tempdir()?;
                std::fs::copy(file(original), file(&folder))?;
                std::fs::File::open(file(&folder))?.sync_all()?;
                Ok(Self::Sqlite(folder))
            }
            Self::Postgres(server, original) => {
                let copy = Self::Postgres(server.clone(), Database::new(server, Some(original)));
                copy.sql("CHECKPOINT")?;
                Ok(copy)
            }
        }
    }

    fn sql(&self, script: &str) -> Result<String> {
        Ok(sql(&self.url(), script).map_err(anyhow::Error::msg)?.concat())
    }
}
