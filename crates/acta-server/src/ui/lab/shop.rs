//! The shop of the outbox page: a temporary SQLite database, and the relay that reads it.

use std::sync::Arc;
use std::time::Duration;

use acta::Ledger;
use acta::outbox::{self, Dialect, QuarantineFilter, Relay, Source, TableName};
use acta_core::{Error, Result};
use rusqlite::{Connection, params};
use tempfile::TempDir;

use super::relay_steps::Claimed;
use super::sandbox::QUEUE;
use super::tours::Group;

const FILE: &str = "shop.db";
/// The relay times retries by SQLite's clock. The trigger suspends them until the reader advances the lab's clock.
const SCHEMA: &str = "
    CREATE TABLE orders (name TEXT NOT NULL);
    CREATE TRIGGER suspend_retry AFTER UPDATE OF refusals ON acta_outbox WHEN new.status = 1
    BEGIN UPDATE acta_outbox SET until_ms = until_ms + 86400000 WHERE id = new.id; END;";
/// Stops the relay between the ledger's commit and the deletion of the rows.
const CRASH: &str = "CREATE TRIGGER crash BEFORE DELETE ON acta_outbox BEGIN SELECT raise(ABORT, 'lab crash'); END";

pub(super) struct Shop {
    db: Connection,
    directory: TempDir,
    /// The orders of the open transaction.
    pub(super) uncommitted: Vec<String>,
    /// The rows that a relay is delivering step by step.
    pub(super) claimed: Vec<Claimed>,
    is_retry_due: bool,
}

/// A row of `acta_outbox`.
pub(super) struct Row {
    pub(super) name: String,
    pub(super) job: String,
    pub(super) lane: Option<String>,
    pub(super) status: &'static str,
    pub(super) refusals: u32,
    pub(super) error: String,
    /// How a delivery in progress affects the row.
    pub(super) remark: Option<String>,
}

impl Row {
    pub(super) fn tone(&self) -> &'static str {
        match self.status {
            "pending" => "ready",
            "claimed" => "claimed",
            "parked" => "blocked",
            "quarantined" => "bad",
            _ => "warn",
        }
    }
}

impl Shop {
    pub(super) fn create() -> Result<Self> {
        let directory = tempfile::Builder::new().prefix("acta-lab-").tempdir().map_err(unavailable)?;
        let db = Connection::open(directory.path().join(FILE)).map_err(unavailable)?;
        let shop = Self { db, directory, uncommitted: Vec::new(), claimed: Vec::new(), is_retry_due: false };
        let outbox = Dialect::Sqlite.ddl(&TableName::default());
        shop.execute(&format!("PRAGMA synchronous = OFF; PRAGMA journal_mode = WAL; {outbox} {SCHEMA}"))?;
        Ok(shop)
    }

    /// Inserts an order and its job request, in a transaction that stays open.
    pub(super) fn stage(&mut self, name: &str, group: &Group, misspelled: bool) -> Result<()> {
        if self.uncommitted.is_empty() {
            self.execute("BEGIN")?;
        }
        // The ledger refuses a name that differs from a known one only by case.
        let job = if misspelled { group.job.to_uppercase() } else { group.job.into() };
        let request = "INSERT INTO acta_outbox (namespace, name, lane, payload, options)
                       VALUES (?1, ?2, ?3, json_object('order', ?4), json_object('key', ?4))";
        self.db.execute("INSERT INTO orders VALUES (?1)", [name]).map_err(unavailable)?;
        self.db.execute(request, params![QUEUE, job, group.explicit_lane(), name]).map_err(unavailable)?;
        self.uncommitted.push(name.into());
        Ok(())
    }

    /// Runs `COMMIT` or `ROLLBACK`, and returns the orders that it affected.
    pub(super) fn end_transaction(&mut self, statement: &str) -> Result<String> {
        if self.uncommitted.is_empty() {
            return Err(Error::conflict("no transaction is open; place an order first"));
        }
        self.execute(statement)?;
        Ok(std::mem::take(&mut self.uncommitted).join(", "))
    }

    pub(super) fn end_backoff(&mut self) {
        self.is_retry_due = true;
    }

    /// Runs a relay until it is idle, and returns whether it crashed instead.
    pub(super) async fn relay(&mut self, ledger: &Ledger, crashes: bool) -> Result<bool> {
        // A relay that sees no rows writes nothing, so it can run while the transaction is open.
        if self.rows()?.len() > self.uncommitted.len() {
            self.require_write_lock()?;
        }
        // This relay takes over from one that was in the middle of a delivery.
        self.claimed.clear();
        if std::mem::take(&mut self.is_retry_due) {
            self.execute("UPDATE acta_outbox SET until_ms = 0 WHERE status = 1")?;
        }
        if crashes {
            self.execute(CRASH)?;
        }
        let relay = Relay::new(ledger).source(self.source()?).until_idle(true);
        let waker = relay.waker();
        let skip_pauses = async {
            loop {
                tokio::time::sleep(Duration::from_millis(1)).await;
                waker.wake();
            }
        };
        let result = relay.run(skip_pauses).await;
        self.execute("DROP TRIGGER IF EXISTS crash")?;
        match result {
            Err(error) if error.to_string().contains("lab crash") => Ok(true),
            result => result.map(|()| false),
        }
    }

    /// Corrects the job names in quarantine and requeues those rows.
    pub(super) async fn requeue(&self, ledger: &Ledger) -> Result<()> {
        self.require_write_lock()?;
        self.execute("UPDATE acta_outbox SET name = lower(name) WHERE status = 3")?;
        let source = self.source()?;
        let rows = source.quarantined(&QuarantineFilter { limit: usize::MAX, ..QuarantineFilter::default() }).await?;
        if rows.is_empty() {
            return Err(Error::conflict("no row is in quarantine"));
        }
        ledger.quarantine(&source.id().await?, &*source).requeue(&rows).await.map(drop)
    }

    pub(super) fn orders(&self) -> Result<Vec<String>> {
        self.query("SELECT name FROM orders ORDER BY rowid", |row| row.get(0))
    }

    /// The table as the shop's own connection sees it, with uncommitted rows.
    pub(super) fn rows(&self) -> Result<Vec<Row>> {
        let sql = "SELECT options ->> 'key', name, lane, status, refusals, coalesce(fault, '')
                   FROM acta_outbox ORDER BY id";
        self.query(sql, |row| {
            let name = row.get(0)?;
            let status = match row.get(3)? {
                _ if self.uncommitted.contains(&name) => "uncommitted",
                _ if self.claimed.iter().any(|claimed| claimed.name == name) => "claimed",
                0 => "pending",
                1 => "deferred",
                2 => "parked",
                _ => "quarantined",
            };
            let lane: Option<String> = row.get(2)?;
            let remark = self.remark(&name, lane.as_deref()).filter(|_| matches!(status, "claimed" | "pending"));
            Ok(Row { name, job: row.get(1)?, lane, status, refusals: row.get(4)?, error: row.get(5)?, remark })
        })
    }

    pub(super) fn require_write_lock(&self) -> Result<()> {
        if self.uncommitted.is_empty() {
            return Ok(());
        }
        Err(Error::conflict("SQLite allows one writer at a time; commit or roll back first"))
    }

    pub(super) fn source(&self) -> Result<Arc<dyn Source>> {
        outbox::open(&format!("sqlite:{}", self.directory.path().join(FILE).display()), &TableName::default())
    }

    fn execute(&self, sql: &str) -> Result<()> {
        self.db.execute_batch(sql).map_err(unavailable)
    }

    fn query<T>(&self, sql: &str, read: impl Fn(&rusqlite::Row<'_>) -> rusqlite::Result<T>) -> Result<Vec<T>> {
        self.db.prepare(sql).and_then(|mut query| query.query_map([], read)?.collect()).map_err(unavailable)
    }
}

fn unavailable(error: impl std::fmt::Display) -> Error {
    Error::Unavailable { place: "the lab's temporary database".into(), why: error.to_string() }
}
