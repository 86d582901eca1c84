//! The connection pool, and statements that are their own transaction.

pub(super) mod capacity;
pub(super) mod connector;
pub(super) mod conninfo;
pub(super) mod passfile;
pub(super) mod sameness;
mod silence;
pub(super) mod tls;
pub(super) mod url;

use std::ops::Deref;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use acta_core::{Error, Family, Result};
use deadpool::managed::{Object, Pool, PoolError, QueueMode};
use futures_util::future::{join, join3};
use tokio::runtime::Handle;
use tokio::sync::OwnedSemaphorePermit;
use tokio_postgres::Row;
use tokio_postgres::error::SqlState;
use tokio_postgres::types::{ToSql, Type};

use super::errors;
use capacity::{Call, Capacity};
use connector::{Connection, Connector};
use url::Url;

/// A parameter with its type. Known types allow one round trip with no session state, as transaction poolers require.
pub(crate) type Param<'a> = (&'a (dyn ToSql + Sync), Type);

/// SQL with its parameters.
pub(super) type Statement<'a> = (&'a str, &'a [Param<'a>]);

/// A borrowed connection. It returns to the pool with its last clone.
#[derive(Clone)]
pub(crate) struct Client(Arc<(Object<Connector>, OwnedSemaphorePermit)>);

impl Deref for Client {
    type Target = Connection;

    fn deref(&self) -> &Connection {
        &self.0.0
    }
}

impl Client {
    /// Awaits work on this connection. If the caller stops waiting, the statement is cancelled: it would otherwise keep
    /// its locks, and the connection's next user would wait behind it.
    pub(crate) async fn attend<T>(&self, work: impl Future<Output = T>) -> T {
        let mut guard = CancelOnDrop(Some(self));
        let result = work.await;
        guard.0 = None;
        result
    }

    /// Awaits a statement, which fails if the connection stops responding.
    pub(crate) async fn watch<T>(&self, statement: impl Future<Output = T>) -> T {
        self.watch_since(Instant::now(), statement).await
    }

    /// Like `watch`, for further rows of a statement that was `sent` earlier.
    pub(super) async fn watch_since<T>(&self, sent: Instant, statement: impl Future<Output = T>) -> T {
        let mut statement = std::pin::pin!(statement);
        let silence = async {
            match Object::pool(&self.0.0) {
                Some(pool) => self.traffic.silence(pool.manager(), sent).await,
                None => std::future::pending().await,
            }
        };
        tokio::select! {
            biased;
            result = &mut statement => return result,
            () = silence => self.abandon(),
        }
        statement.await
    }
}

struct CancelOnDrop<'c>(Option<&'c Client>);

impl Drop for CancelOnDrop<'_> {
    fn drop(&mut self) {
        if let Some(client) = self.0.cloned()
            && let Ok(runtime) = Handle::try_current()
        {
            runtime.spawn(async move { client.cancel().await });
        }
    }
}

type Rows = std::result::Result<Vec<Row>, tokio_postgres::Error>;

/// The connections of one process to one database.
#[derive(Debug)]
pub(crate) struct Connections {
    pool: Pool<Connector>,
    capacity: Capacity,
    place: String,
    /// Session state survives between transactions, so there is no transaction pooler. The listener finds this out.
    keeps_sessions: AtomicBool,
}

impl Connections {
    /// Creates a pool that connects on first use.
    pub(crate) fn new(url: &Url, size: usize) -> Result<Self> {
        let place = url.to_string();
        // LIFO reuses the sessions that have already planned their statements.
        let pool = Pool::builder(Connector::new(url)?).max_size(size.max(1)).queue_mode(QueueMode::Lifo).build();
        let pool = pool.map_err(|error| errors::unavailable(&place, error.to_string()))?;
        Ok(Self { pool, capacity: Capacity::new(size.max(1)), place, keeps_sessions: AtomicBool::new(false) })
    }

    /// Lets the pool have this many connections, if that is more than before.
    pub(super) fn grow(&self, size: usize) {
        let before = self.pool.status().max_size;
        if size > before {
            self.pool.resize(size);
            self.capacity.grow(before, size);
        }
    }

    /// Closes the connections that no call has taken for this long. Returns whether any is left.
    pub(super) fn close_idle(&self, idle: Duration) -> bool {
        self.pool.retain(|_, metrics| metrics.last_used() < idle);
        self.pool.status().size > 0
    }

    /// The database's URL, without credentials.
    pub(crate) fn place(&self) -> &str {
        &self.place
    }

    pub(super) fn connector(&self) -> &Connector {
        self.pool.manager()
    }

    pub(crate) async fn get(&self) -> Result<Client> {
        self.get_for(Call::Other).await
    }

    async fn get_for(&self, call: Call) -> Result<Client> {
        let permit = self.capacity.admit(call).await;
        match Box::pin(self.pool.get()).await {
            Ok(connection) => Ok(Client(Arc::new((connection, permit)))),
            Err(PoolError::Backend(error)) => Err(error),
            Err(other) => Err(errors::unavailable(&self.place, other.to_string())),
        }
    }

    /// Runs a transaction, given its connection and `lock_timeout`. Retries lock timeouts within the call's budget.
    pub(super) async fn bounded<T, F>(&self, call: Call, attempt: impl Fn(Client, String) -> F) -> Result<T>
    where
        F: Future<Output = Result<T>>,
    {
        let mut client = self.get_for(call).await?;
        let mut budget = self.capacity.lock_budget(call);
        loop {
            let error = match attempt(client, budget.timeout_ms()).await {
                Err(error) if error.is_busy() && !error.is_queue_full() => error,
                result => return result,
            };
            if !budget.pause().await {
                return Err(error);
            }
            client = self.get_for(call).await?;
        }
    }

    /// Prepares statements from now on, which saves the server about a quarter of the time of a small call.
    pub(super) fn may_prepare(&self) {
        self.keeps_sessions.store(true, Ordering::Relaxed);
    }

    pub(super) fn prepares(&self) -> bool {
        self.keeps_sessions.load(Ordering::Relaxed)
    }

    /// Runs one SELECT as its own transaction.
    pub(super) async fn all(&self, family: Option<Family>, sql: &str, params: &[Param<'_>]) -> Result<Vec<Row>> {
        self.all_as(Call::Other, family, sql, params).await
    }

    pub(super) async fn all_as(
        &self,
        call: Call,
        family: Option<Family>,
        sql: &str,
        params: &[Param<'_>],
    ) -> Result<Vec<Row>> {
        self.all_then(call, family, (sql, params), None).await
    }

    /// Like `all_as`. The `follower` runs next, in a transaction of its own, and its result is ignored.
    pub(super) async fn all_then(
        &self,
        call: Call,
        family: Option<Family>,
        (sql, params): Statement<'_>,
        follower: Option<Statement<'_>>,
    ) -> Result<Vec<Row>> {
        // The WHERE clause applies the settings once, before the query. It needs no round trip or session state.
        let (last, format) = (params.len() + 1, call.declared_format());
        let settings =
            format!("set_config('lock_timeout', ${last}, true) || set_config('acta.format', '{format}', true)");
        let sql = &format!("SELECT * FROM ({sql}) q WHERE (SELECT {settings}) <> ''");
        Box::pin(self.bounded(call, |client, lock_timeout| async move {
            let params = [params, &[(&lock_timeout, Type::TEXT)]].concat();
            let query = Box::pin(self.query(&client, (sql, &params), follower));
            let rows = client.attend(client.watch(query)).await;
            rows.map_err(|error| client.commit_error(family, &error))
        }))
        .await
    }

    async fn query(&self, client: &Client, (sql, params): Statement<'_>, follower: Option<Statement<'_>>) -> Rows {
        if self.prepares() {
            let prepared = async {
                let first = prepare(client, (sql, params)).await?;
                let Some(follower) = follower else { return first.await };
                // The first poll sends both in order, which saves a round trip. Not every pooler supports that.
                join(first, prepare(client, follower).await?).await.0
            };
            match prepared.await {
                // The session is shared or was reset. Nothing has run.
                Err(error)
                    if matches!(
                        error.code(),
                        Some(&SqlState::DUPLICATE_PSTATEMENT | &SqlState::INVALID_SQL_STATEMENT_NAME)
                    ) =>
                {
                    self.keeps_sessions.store(false, Ordering::Relaxed);
                }
                rows => return rows,
            }
        }
        let rows = read_committed(client, client.query_typed(sql, params)).await?;
        if let Some((sql, params)) = follower {
            drop(read_committed(client, client.query_typed(sql, params)).await);
        }
        Ok(rows)
    }

    pub(super) fn unreadable(&self, what: &str, why: impl std::fmt::Display) -> Error {
        Error::Unreadable { place: format!("{}, {what}", self.place), why: why.to_string() }
    }
}

/// Prepares a statement, and returns a future that sends it at its first poll.
async fn prepare(
    client: &Client,
    (sql, params): Statement<'_>,
) -> std::result::Result<impl Future<Output = Rows>, tokio_postgres::Error> {
    let (values, types): (Vec<_>, Vec<_>) = params.iter().cloned().unzip();
    let statement = client.prepare_typed_cached(sql, &types).await?;
    Ok(Box::pin(async move { read_committed(client, client.query(&statement, &values)).await }))
}

/// Runs `query` at READ COMMITTED without changing the session, which a pooler may hand to another client.
async fn read_committed(client: &Client, query: impl Future<Output = Rows>) -> Rows {
    if client.is_read_committed {
        return query.await;
    }
    // The first poll sends all three in order, so cancellation cannot leave the transaction open.
    let begin = client.batch_execute("BEGIN ISOLATION LEVEL READ COMMITTED");
    let (started, rows, committed) = Box::pin(join3(begin, query, client.batch_execute("COMMIT"))).await;
    let rows = started.and(rows)?;
    committed.map(|()| rows)
}
