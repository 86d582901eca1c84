//! Transactions in which the rules of `acta-core` run against the rows.

use acta_core::{Clock, Error, Namespace, Result, Rules, Seeded, Timestamp};
use tokio::runtime::Handle;

use super::PostgresStore;
use super::rows::PgRows;
use super::session::Session;

/// The operation's time, from the injected clock or else the database.
pub(super) fn now(session: &Session, clock: Option<&dyn Clock>) -> Result<Timestamp> {
    match clock {
        Some(clock) => Ok(clock.now()),
        None => session.now(),
    }
}

/// Runs an operation of the rules. Returns `None` if the namespace does not exist.
pub(super) fn with_rules<T>(
    session: &Session,
    clock: Option<&dyn Clock>,
    namespace: &Namespace,
    operation: impl FnOnce(&mut Rules<'_, PgRows<'_>>) -> Result<T>,
) -> Result<Option<T>> {
    let Some((ns, queue)) = session.namespace(namespace)? else { return Ok(None) };
    let now = now(session, clock)?;
    let mut rows = PgRows::new(session, ns, queue, now);
    // These operations use no random values.
    let mut random = Seeded::new(0);
    let result = operation(&mut Rules::new(&mut rows, now, &mut random))?;
    rows.finish()?;
    Ok(Some(result))
}

pub(super) fn existing<T>(namespace: &Namespace, found: Option<T>) -> Result<T> {
    found.ok_or_else(|| Error::not_found("queue", &namespace.to_string()))
}

impl PostgresStore {
    /// Runs `work` in a transaction of its own, begun by `begin`, on a thread that may block.
    pub(super) async fn transaction<T: Send + 'static>(
        &self,
        begin: &'static str,
        work: impl FnOnce(&Session) -> Result<T> + Send + 'static,
    ) -> Result<T> {
        let client = self.db.get().await?;
        let session = Session::new(Handle::current(), client, self.db.place());
        let run = move || {
            session.command(begin)?;
            let result =
                std::panic::catch_unwind(std::panic::AssertUnwindSafe(|| work(&session))).unwrap_or_else(|_| {
                    // A panic must not return an open transaction to the pool.
                    Err(super::errors::unavailable(session.place(), "the operation panicked".into()))
                });
            match &result {
                Ok(_) => session.commit()?,
                // If the rollback fails, the connection is gone and the server has rolled back.
                Err(_) => session.command("ROLLBACK").unwrap_or_default(),
            }
            result
        };
        let gone = |error: tokio::task::JoinError| super::errors::unavailable(self.db.place(), error.to_string());
        tokio::task::spawn_blocking(run).await.map_err(gone)?
    }

    /// A write transaction. The idle timeout releases its locks if this process freezes.
    pub(super) async fn write<T: Send + 'static>(
        &self,
        work: impl FnOnce(&Session) -> Result<T> + Send + 'static,
    ) -> Result<T> {
        self.transaction(
            "BEGIN ISOLATION LEVEL READ COMMITTED; SET LOCAL idle_in_transaction_session_timeout = '15s'",
            work,
        )
        .await
    }

    /// A write transaction that waits at most two seconds for each lock.
    pub(super) async fn write_briefly<T: Send + 'static>(
        &self,
        work: impl FnOnce(&Session) -> Result<T> + Send + 'static,
    ) -> Result<T> {
        const BEGIN: &str = "BEGIN ISOLATION LEVEL READ COMMITTED; SET LOCAL idle_in_transaction_session_timeout = '15s'; SET LOCAL lock_timeout = '2s'";
        self.transaction(BEGIN, work).await
    }

    /// A read-only transaction on one snapshot.
    pub(super) async fn read<T: Send + 'static>(
        &self,
        work: impl FnOnce(&Session) -> Result<T> + Send + 'static,
    ) -> Result<T> {
        self.transaction("BEGIN ISOLATION LEVEL REPEATABLE READ READ ONLY; SET LOCAL jit = off", work).await
    }
}
