//! Transactions in which the rules of `acta-core` run against the rows.

use std::sync::Arc;

use acta_core::{Clock, Error, Namespace, Result, Rules, Seeded, Timestamp};
use futures_util::future::BoxFuture;
use tokio::runtime::Handle;
use tokio_postgres::Row;

use super::PostgresStore;
use super::codec::get;
use super::connection::capacity::Call;
use super::connection::{Client, Connections};
use super::rows::PgRows;
use super::session::{Session, params, statement};
use crate::erased::Erased;

/// The idle timeout releases the transaction's locks if this process freezes.
pub(super) const BEGIN_WRITE: &str =
    "BEGIN ISOLATION LEVEL READ COMMITTED; SET LOCAL idle_in_transaction_session_timeout = '15s'";
/// A queue's statistics are always stale, and the rules read only a few rows at a time.
const NO_SCANS: &str = "SET LOCAL enable_seqscan = off; SET LOCAL jit = off";
pub(super) const ROW_BY_ROW: &str =
    "SET LOCAL enable_bitmapscan = off; SET LOCAL enable_hashjoin = off; SET LOCAL enable_mergejoin = off";
/// Stale statistics must not turn an ordered index scan into a scan and a sort.
const IN_INDEX_ORDER: &str = "SET LOCAL enable_bitmapscan = off; SET LOCAL enable_sort = off";
/// A read waits only for locks on whole tables.
const BEGIN_READ: &str =
    "BEGIN ISOLATION LEVEL REPEATABLE READ READ ONLY; SET LOCAL jit = off; SET LOCAL lock_timeout = '5s'";

const COMMIT: &str = "COMMIT";
/// Waits for standbys, because a write that finds its work already done must be as durable as the write that did it.
const COMMIT_WRITE: &str = "SELECT acta._await_standbys(); COMMIT";

type Work = Box<dyn FnOnce(&Session) -> Result<Erased> + Send>;
type RepeatableWork = Arc<dyn Fn(&Session) -> Result<Erased> + Send + Sync>;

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
    let context = session.first(statement!("context"), params![namespace.to_string() => TEXT])?;
    with_context(session, clock, namespace, context, operation)
}

/// Like [`with_rules`], with the result of the statement `context`.
pub(super) fn with_context<T>(
    session: &Session,
    clock: Option<&dyn Clock>,
    namespace: &Namespace,
    context: Option<Row>,
    operation: impl FnOnce(&mut Rules<'_, PgRows<'_>>) -> Result<T>,
) -> Result<Option<T>> {
    let Some(context) = context else { return Ok(None) };
    let (ns, queue) = session.queue_named(namespace, &context)?;
    let now = clock.map_or_else(|| get(&context, 6).map(Timestamp::from_millis), |clock| Ok(clock.now()))?;
    let mut rows = PgRows::new(session, ns, queue, now);
    rows.policy = Some(get(&context, 5)?);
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
        begin: &str,
        work: impl FnOnce(&Session) -> Result<T> + Send + 'static,
    ) -> Result<T> {
        self.run_once(begin, Box::new(move |session| work(session).map(Erased::new))).await.map(Erased::restore)
    }

    fn run_once<'s>(&'s self, begin: &'s str, work: Work) -> BoxFuture<'s, Result<Erased>> {
        Box::pin(async move { self.db.transaction_on(self.db.get().await?, (begin.into(), COMMIT), work).await })
    }

    /// A write transaction with bounded lock waits. `work` runs again if a lock timeout rolled it back.
    pub(super) async fn write<T: Send + 'static>(
        &self,
        work: impl Fn(&Session) -> Result<T> + Send + Sync + 'static,
    ) -> Result<T> {
        self.db.write_as(Call::Other, work).await
    }

    /// Like [`PostgresStore::read`], for lookups that must use their indexes.
    pub(super) async fn read_rows<T: Send + 'static>(
        &self,
        work: impl FnOnce(&Session) -> Result<T> + Send + 'static,
    ) -> Result<T> {
        self.transaction(&format!("{BEGIN_READ}; {NO_SCANS}; {ROW_BY_ROW}"), work).await
    }

    /// Like [`PostgresStore::read`], for searches.
    pub(super) async fn read_in_order<T: Send + 'static>(
        &self,
        work: impl FnOnce(&Session) -> Result<T> + Send + 'static,
    ) -> Result<T> {
        self.transaction(&format!("{BEGIN_READ}; {NO_SCANS}; {IN_INDEX_ORDER}"), work).await
    }

    /// A read-only transaction on one snapshot.
    pub(super) async fn read<T: Send + 'static>(
        &self,
        work: impl FnOnce(&Session) -> Result<T> + Send + 'static,
    ) -> Result<T> {
        self.transaction(BEGIN_READ, work).await
    }
}

impl Connections {
    async fn transaction_on(
        &self,
        client: Client,
        (begin, commit): (String, &'static str),
        work: Work,
    ) -> Result<Erased> {
        let session = Session::new(Handle::current(), client.clone(), self.place(), begin);
        let run = move || {
            let result =
                std::panic::catch_unwind(std::panic::AssertUnwindSafe(|| work(&session))).unwrap_or_else(|_| {
                    // A panic must not return an open transaction to the pool.
                    Err(super::errors::unavailable(session.place(), "the operation panicked".into()))
                });
            let result = result.and_then(|value| session.commit(commit).map(|()| value));
            if result.is_err() {
                session.roll_back();
            }
            result
        };
        let gone = |error: tokio::task::JoinError| super::errors::unavailable(self.place(), error.to_string());
        client.attend(tokio::task::spawn_blocking(run)).await.map_err(gone)?
    }

    pub(super) async fn write_as<T: Send + 'static>(
        &self,
        call: Call,
        work: impl Fn(&Session) -> Result<T> + Send + Sync + 'static,
    ) -> Result<T> {
        self.run_with_retries(call, Arc::new(move |session| work(session).map(Erased::new))).await.map(Erased::restore)
    }

    fn run_with_retries(&self, call: Call, work: RepeatableWork) -> BoxFuture<'_, Result<Erased>> {
        let format = call.declared_format();
        let attempt = move |client, lock_timeout| {
            let settings = format!("SET LOCAL lock_timeout = {lock_timeout}; SET LOCAL acta.format = '{format}'");
            let (work, begin) = (Arc::clone(&work), format!("{BEGIN_WRITE}; {NO_SCANS}; {settings}"));
            self.transaction_on(client, (begin, COMMIT_WRITE), Box::new(move |session| work(session)))
        };
        Box::pin(self.bounded(call, attempt))
    }
}
