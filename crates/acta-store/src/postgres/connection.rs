//! The connection pool, and statements that are their own transaction.

use std::sync::atomic::{AtomicBool, Ordering};

use acta_core::{Error, Family, Result};
use deadpool::managed::{Object, Pool, PoolError, QueueMode};
use futures_util::future::join3;
use tokio_postgres::Row;
use tokio_postgres::error::SqlState;
use tokio_postgres::types::{ToSql, Type};

use super::connector::Connector;
use super::errors;
use super::url::Url;

/// A parameter with its type. Known types allow one round trip with no session state, as transaction poolers require.
pub(crate) type Param<'a> = (&'a (dyn ToSql + Sync), Type);

pub(crate) type Client = Object<Connector>;

type Rows = std::result::Result<Vec<Row>, tokio_postgres::Error>;

/// The connections of one process to one database.
#[derive(Debug)]
pub(crate) struct Connections {
    pool: Pool<Connector>,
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
        Ok(Self { pool, place, keeps_sessions: AtomicBool::new(false) })
    }

    /// The database's URL, without credentials.
    pub(crate) fn place(&self) -> &str {
        &self.place
    }

    pub(super) fn connector(&self) -> &Connector {
        self.pool.manager()
    }

    pub(crate) async fn get(&self) -> Result<Client> {
        Box::pin(self.pool.get()).await.map_err(|error| match error {
            PoolError::Backend(error) => error,
            other => errors::unavailable(&self.place, other.to_string()),
        })
    }

    /// Prepares statements from now on, which saves the server about a quarter of the time of a small call.
    pub(super) fn may_prepare(&self) {
        self.keeps_sessions.store(true, Ordering::Relaxed);
    }

    pub(super) fn prepares(&self) -> bool {
        self.keeps_sessions.load(Ordering::Relaxed)
    }

    /// Runs one statement as its own transaction.
    pub(super) async fn all(&self, family: Option<Family>, sql: &str, params: &[Param<'_>]) -> Result<Vec<Row>> {
        let client = self.get().await?;
        self.query(&client, sql, params).await.map_err(|error| client.commit_error(family, &error))
    }

    async fn query(&self, client: &Client, sql: &str, params: &[Param<'_>]) -> Rows {
        if self.prepares() {
            let (values, types): (Vec<_>, Vec<_>) = params.iter().cloned().unzip();
            let prepared = async {
                let statement = client.prepare_typed_cached(sql, &types).await?;
                read_committed(client, client.query(&statement, &values)).await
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
        read_committed(client, client.query_typed(sql, params)).await
    }

    pub(super) fn unreadable(&self, what: &str, why: impl std::fmt::Display) -> Error {
        Error::Unreadable { place: format!("{}, {what}", self.place), why: why.to_string() }
    }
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
