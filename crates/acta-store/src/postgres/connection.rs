//! Connections, and statements on them.

use std::sync::atomic::{AtomicBool, Ordering};

use acta_core::{Error, Family, Result};
use deadpool_postgres::{Client, Manager, ManagerConfig, Pool, PoolError, QueueMode, RecyclingMethod};
use tokio_postgres::error::SqlState;
use tokio_postgres::types::{ToSql, Type};
use tokio_postgres::{Row, Statement};

use super::fault;
use super::url::Url;

/// A parameter and its type. The type is told, so that a statement can be one round trip that leaves nothing behind on the server: what
/// a pooler in transaction mode can carry.
pub(crate) type Param<'a> = (&'a (dyn ToSql + Sync), Type);

type Answer<T> = std::result::Result<T, tokio_postgres::Error>;

/// A statement and its parameters.
type Call<'a> = (&'a str, &'a [Param<'a>]);

/// The connections of one process to one ledger.
#[derive(Debug)]
pub(crate) struct Connections {
    pool: Pool,
    place: String,
    /// What one transaction leaves behind in a session is there for the next: so it has turned out, see `notifier`.
    keeps_sessions: AtomicBool,
}

impl Connections {
    /// At most `most` connections to the database that `url` names; none is opened yet.
    pub(crate) fn new(url: &Url, most: usize) -> Result<Self> {
        let place = url.to_string();
        let manager = Manager::from_config(
            url.config(),
            url.connector()?,
            ManagerConfig { recycling_method: RecyclingMethod::Fast },
        );
        // The one that was used last is still warm, and no more sessions than are needed have to plan their statements.
        let pool = Pool::builder(manager).max_size(most.max(1)).queue_mode(QueueMode::Lifo).build();
        let pool = pool.map_err(|fault| fault::unavailable(&place, fault.to_string()))?;
        Ok(Self { pool, place, keeps_sessions: AtomicBool::new(false) })
    }

    /// The ledger's name, without a password.
    pub(crate) fn place(&self) -> &str {
        &self.place
    }

    /// A connection, as soon as one is free.
    pub(crate) async fn get(&self) -> Result<Client> {
        self.pool.get().await.map_err(|fault| match fault {
            PoolError::Backend(fault) => fault::translate(&self.place, None, &fault),
            other => fault::unavailable(&self.place, other.to_string()),
        })
    }

    /// From now on statements are prepared once a session, which spares the server a quarter of the time that a small call takes.
    pub(super) fn may_prepare(&self) {
        self.keeps_sessions.store(true, Ordering::Relaxed);
    }

    pub(super) fn prepares(&self) -> bool {
        self.keeps_sessions.load(Ordering::Relaxed)
    }

    /// Runs one statement, which is its own transaction.
    pub(super) async fn all(&self, family: Option<Family>, sql: &str, params: &[Param<'_>]) -> Result<Vec<Row>> {
        self.all_on(&self.get().await?, family, sql, params).await
    }

    /// The same on a connection that the caller has.
    pub(super) async fn all_on(
        &self,
        client: &Client,
        family: Option<Family>,
        sql: &str,
        params: &[Param<'_>],
    ) -> Result<Vec<Row>> {
        let call = (sql, params);
        let rows = async { self.ask(client, self.prepared(client, call).await?, call).await };
        rows.await.map_err(|fault| self.fault(family, &fault))
    }

    /// The statement as this session knows it, where it keeps any.
    async fn prepared(&self, client: &Client, (sql, params): Call<'_>) -> Answer<Option<Statement>> {
        if !self.prepares() {
            return Ok(None);
        }
        let types: Vec<Type> = params.iter().map(|(_, kind)| kind.clone()).collect();
        match client.prepare_typed_cached(sql, &types).await {
            // The session is somebody else's, too.
            Err(fault) if fault.code() == Some(&SqlState::DUPLICATE_PSTATEMENT) => {
                self.keeps_sessions.store(false, Ordering::Relaxed);
                Ok(None)
            }
            prepared => prepared.map(Some),
        }
    }

    async fn ask(&self, client: &Client, prepared: Option<Statement>, (sql, params): Call<'_>) -> Answer<Vec<Row>> {
        match self.try_to_ask(client, prepared, (sql, params)).await? {
            Some(rows) => Ok(rows),
            None => client.query_typed(sql, params).await,
        }
    }

    /// Nothing, and nothing was run, if somebody has emptied the session of its statements.
    async fn try_to_ask(
        &self,
        client: &Client,
        prepared: Option<Statement>,
        (sql, params): Call<'_>,
    ) -> Answer<Option<Vec<Row>>> {
        let Some(statement) = prepared else { return client.query_typed(sql, params).await.map(Some) };
        let values: Vec<&(dyn ToSql + Sync)> = params.iter().map(|(value, _)| *value).collect();
        match client.query(&statement, &values).await {
            Err(fault) if fault.code() == Some(&SqlState::INVALID_SQL_STATEMENT_NAME) => {
                self.keeps_sessions.store(false, Ordering::Relaxed);
                Ok(None)
            }
            answer => answer.map(Some),
        }
    }

    pub(super) fn fault(&self, family: Option<Family>, fault: &tokio_postgres::Error) -> Error {
        fault::translate(&self.place, family, fault)
    }

    /// Something in the ledger that can't be understood.
    pub(super) fn unreadable(&self, what: &str, why: impl std::fmt::Display) -> Error {
        Error::Unreadable { place: format!("{}, {what}", self.place), why: why.to_string() }
    }
}
