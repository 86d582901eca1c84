//! Enqueueing and completing jobs inside an application's transaction.

use std::future::Future;

use acta_core::interface::{Enqueued, JobBatch, Settlement};
use acta_core::{Definition, Namespace, Result};

use crate::{CallerSignal, Opened, StepConnection};

/// Restricts [`Caller`] to the drivers that this crate supports.
pub trait Sealed {}

/// An application's database connection with an open transaction, in which jobs can be enqueued and completed.
///
/// Implemented for `sqlx::SqliteConnection` (feature `sqlx-sqlite`), `sqlx::PgConnection` (`sqlx-postgres`), and
/// `tokio_postgres::Client` and `tokio_postgres::Transaction` (`tokio-postgres`). Pass a type that dereferences to one
/// of these, such as an sqlx or deadpool transaction, as `&mut *transaction`.
pub trait Caller: Sealed + StepConnection + Send {
    /// Enqueues already validated jobs atomically. Returns one result per job, in order.
    ///
    /// `definition` is given if the job type may be unregistered. SQLite registers it in the same transaction.
    fn enqueue(
        &mut self,
        ledger: &Opened,
        enqueue: &JobBatch,
        definition: Option<&Definition>,
    ) -> impl Future<Output = Result<Vec<Enqueued>>> + Send;

    /// Sends a signal.
    fn signal(&mut self, ledger: &Opened, signal: &CallerSignal) -> impl Future<Output = Result<()>> + Send;

    /// Applies a settlement whose outcome is a success.
    fn complete(
        &mut self,
        ledger: &Opened,
        queue: &Namespace,
        success: &Settlement,
    ) -> impl Future<Output = Result<()>> + Send;
}
