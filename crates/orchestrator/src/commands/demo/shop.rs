//! An application's database with an outbox.

use std::path::Path;

use acta::Job;
use acta::outbox::{Dialect, TableName};
use anyhow::Result;
use rusqlite::Connection;

use super::jobs::{Shipment, customer};

pub(super) struct Shop {
    db: Connection,
    pub(super) url: String,
}

impl Shop {
    /// The outbox starts with a truncated row, for the relay to quarantine.
    pub(super) fn create(path: &Path) -> Result<Self> {
        let db = Connection::open(path)?;
        db.execute_batch("PRAGMA synchronous = OFF; PRAGMA journal_mode = WAL")?;
        db.execute_batch(&Dialect::Sqlite.ddl(&TableName::default()))?;
        let shop = Self { db, url: format!("sqlite:{}", path.display()) };
        shop.stage(customer(0), r#"{"order":"#)?;
        Ok(shop)
    }

    pub(super) fn place_order(&self, order: u64) -> Result<()> {
        self.stage(customer(order), &serde_json::to_string(&Shipment { order })?)
    }

    fn stage(&self, lane: &str, payload: &str) -> Result<()> {
        let insert = "INSERT INTO acta_outbox (namespace, name, lane, payload) VALUES (?1, ?2, ?3, ?4)";
        self.db.execute(insert, [Shipment::QUEUE, Shipment::NAME, lane, payload])?;
        Ok(())
    }
}
