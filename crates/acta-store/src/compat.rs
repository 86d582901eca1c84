//! The API of earlier releases, implemented with its replacements.

use acta_core::store::{Enqueue, Enqueued};
use acta_core::{Definition, Result};

impl crate::SqliteStore {
    /// See [`SqliteStore::add_on`](Self::add_on).
    pub fn enqueue_on(
        &self,
        transaction: &rusqlite::Transaction<'_>,
        enqueue: &Enqueue,
        definition: Option<&Definition>,
    ) -> Result<Vec<Enqueued>> {
        self.add_on(transaction, &enqueue.clone().into(), definition)
    }
}
