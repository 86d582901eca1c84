//! Transactions in which the rules of `acta-core` run against the rows.

use acta_core::{Clock, Error, Namespace, Result, Rules, Seeded, Timestamp};
use tokio::runtime::Handle;

use super::PostgresStore;
use super::rows::PgRows;
use super::session::Session;

/// The instant of an operation: that of the clock that is handed in, or the database's.
pub(super) fn now(session: &Session, clock: Option<&dyn Clock>) -> Result<Timestamp> {
    match clock {
        Some(clock) => Ok(clock.now()),
        None => session.now(),
    }
}

/// Runs a verb of the rules on a namespace; `None` if there is none.
pub(super) fn with_rules<T>(
    session: &Session,
    clock: Option<&dyn Clock>,
    namespace: &Namespace,
    verb: impl FnOnce(&mut Rules<'_, PgRows<'_>>) -> Result<T>,
) -> Result<Option<T>> {
    let Some((ns, queue)) = session.namespace(namespace)? else { return Ok(None) };
    let now = now(session, clock)?;
    let mut rows = PgRows::new(session, ns, queue, now);
    // None of the verbs that come here draws a number.
    let mut random = Seeded::new(0);
    let answer = verb(&mut Rules::new(&mut rows, now, &mut random))?;
    rows.finish()?;
    Ok(Some(answer))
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
            let answer = work(&session);
            match &answer {
                Ok(_) => session.commit()?,
                // Where not even this is possible the connection is gone, and the transaction with it.
                Err(_) => session.command("ROLLBACK").unwrap_or_default(),
            }
            answer
        };
        let gone = |error: tokio::task::JoinError| super::errors::unavailable(self.db.place(), error.to_string());
        tokio::task::spawn_blocking(run).await.map_err(gone)?
    }

    /// A change. A process that stands still in the middle of it does not keep what it holds from the others for long.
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

    /// A change that waits for what somebody else has locked for two seconds at most.
    pub(super) async fn write_briefly<T: Send + 'static>(
        &self,
        work: impl FnOnce(&Session) -> Result<T> + Send + 'static,
    ) -> Result<T> {
        const BEGIN: &str = "BEGIN ISOLATION LEVEL READ COMMITTED; SET LOCAL idle_in_transaction_session_timeout = '15s'; SET LOCAL lock_timeout = '2s'";
        self.transaction(BEGIN, work).await
    }

    /// A look, at one moment of the ledger.
    pub(super) async fn read<T: Send + 'static>(
        &self,
        work: impl FnOnce(&Session) -> Result<T> + Send + 'static,
    ) -> Result<T> {
        self.transaction("BEGIN ISOLATION LEVEL REPEATABLE READ READ ONLY; SET LOCAL jit = off", work).await
    }
}
