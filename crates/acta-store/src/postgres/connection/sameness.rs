//! Keeps a store from going on with another ledger, after its database has been dropped and created again.

use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

use acta_core::Result;
use tokio_postgres::Client;

use crate::postgres::codec::get;
use crate::postgres::session::statement;
use crate::replaced;

#[derive(Default)]
pub(crate) struct Sameness {
    /// When the ledger that was opened had been created.
    created_at: OnceLock<i64>,
    /// Whether the last look has found another ledger.
    is_replaced: AtomicBool,
}

impl Sameness {
    pub(crate) fn expect(&self, created_at: Option<i64>) {
        if let Some(created_at) = created_at {
            self.created_at.get_or_init(|| created_at);
        }
    }

    /// Looks through a new connection. Returns false if that shows no ledger at all, as during a restore.
    pub(super) async fn look(&self, client: &Client) -> bool {
        let Some(expected) = self.created_at.get() else { return true };
        let row = client.query_typed_one(statement!("created_at"), &[]).await;
        let Some(found) = row.ok().and_then(|row| get::<i64>(&row, 0).ok()) else { return false };
        self.is_replaced.store(found != *expected, Relaxed);
        true
    }

    pub(crate) fn check(&self, place: &str) -> Result<()> {
        if self.is_replaced.load(Relaxed) { Err(replaced(place.to_owned())) } else { Ok(()) }
    }
}
