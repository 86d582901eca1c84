//! Stages typed jobs inside an application's transaction.

use acta_core::loops::relay::Staged;
use acta_core::{JobId, Result};
use acta_store::outbox::TableName;
use serde::Serialize;

use crate::enqueue::job::{Job, namespace_of};
use crate::enqueue::prepare::new_jobs;
use crate::middleware::{Middleware, Stack};

/// The application's handle to its outbox table. A staged job reaches the ledger after the transaction commits, and a
/// rollback discards it.
#[derive(Clone, Debug)]
pub struct Outbox {
    table: TableName,
    /// An error if the environment has invalid keys.
    stack: Result<Stack>,
}

impl Default for Outbox {
    fn default() -> Self {
        Self::new(TableName::default())
    }
}

impl Outbox {
    /// Uses the given table. [`Outbox::default`] uses `acta_outbox`. If `ACTA_ENCRYPTION_KEYS` is set, it encrypts.
    pub fn new(table: TableName) -> Self {
        Self { table, stack: crate::Encryption::from_environment().map(|encryption| Stack::default().with(encryption)) }
    }

    /// Adds middleware, whose [`enqueue`](Middleware::enqueue) hook sees every staged job.
    #[must_use = "only the returned handle has the middleware"]
    pub fn middleware(self, middleware: impl Middleware) -> Self {
        Self { stack: self.stack.map(|stack| stack.with(middleware)), ..self }
    }

    /// Stages a job in the transaction that is open on this connection.
    #[cfg(any(
        feature = "mysql-async",
        feature = "sqlx-mysql",
        feature = "sqlx-sqlite",
        feature = "sqlx-postgres",
        feature = "tokio-postgres"
    ))]
    pub async fn stage_in<J: Job>(&self, connection: &mut impl acta_store::outbox::Stager, job: &J) -> Result<()> {
        connection.stage(&self.table, &staged(&self.stack, [job])?).await
    }

    /// Stages jobs, in order, in the transaction that is open on this connection.
    #[cfg(any(
        feature = "mysql-async",
        feature = "sqlx-mysql",
        feature = "sqlx-sqlite",
        feature = "sqlx-postgres",
        feature = "tokio-postgres"
    ))]
    pub async fn stage_many_in<J: Job>(
        &self,
        connection: &mut impl acta_store::outbox::Stager,
        jobs: &[J],
    ) -> Result<()> {
        connection.stage(&self.table, &staged(&self.stack, jobs)?).await
    }

    /// Stages jobs, in order, in a rusqlite transaction.
    #[cfg(feature = "rusqlite")]
    pub fn blocking_stage_in<J: Job>(&self, transaction: &rusqlite::Transaction<'_>, jobs: &[J]) -> Result<()> {
        acta_store::outbox::stage_blocking(transaction, &self.table, &staged(&self.stack, jobs)?)
    }

    /// Stages a [signal](crate::Ledger::signal) for a job of `queue`. If that job has finished by the time of the delivery,
    /// the row is quarantined.
    #[cfg(any(
        feature = "mysql-async",
        feature = "sqlx-mysql",
        feature = "sqlx-sqlite",
        feature = "sqlx-postgres",
        feature = "tokio-postgres"
    ))]
    pub async fn signal_in(
        &self,
        connection: &mut impl acta_store::outbox::Stager,
        (queue, id): (&str, &JobId),
        name: &str,
        payload: &impl Serialize,
    ) -> Result<()> {
        connection.stage(&self.table, &[self.staged_signal(queue, id, name, payload)?]).await
    }

    /// Stages a signal for a job of `queue` in a rusqlite transaction.
    #[cfg(feature = "rusqlite")]
    pub fn blocking_signal_in(
        &self,
        transaction: &rusqlite::Transaction<'_>,
        (queue, id): (&str, &JobId),
        name: &str,
        payload: &impl Serialize,
    ) -> Result<()> {
        acta_store::outbox::stage_blocking(transaction, &self.table, &[self.staged_signal(queue, id, name, payload)?])
    }

    fn staged_signal(&self, queue: &str, id: &JobId, name: &str, payload: &impl Serialize) -> Result<Staged> {
        let (name, payload) = self.stack.as_ref().map_err(Clone::clone)?.encryption.signal(id, name, payload)?;
        Ok(Staged::signal(&queue.parse()?, id, &name, &payload))
    }
}

/// Converts typed jobs to rows. An error includes the index of the invalid job.
fn staged<'j, J: Job>(stack: &Result<Stack>, jobs: impl IntoIterator<Item = &'j J>) -> Result<Vec<Staged>> {
    let namespace = namespace_of::<J>()?;
    let jobs = new_jobs(stack.as_ref().map_err(Clone::clone)?, jobs)?;
    jobs.iter().enumerate().map(|(index, job)| Staged::new(&namespace, job).map_err(|error| error.at(index))).collect()
}
