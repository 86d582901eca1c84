//! A migration's own connection. A pooled one could be handed on in the middle of a transaction.

use acta_core::{Error, Result};
use tokio::task::JoinHandle;
use tokio_postgres::error::SqlState;
use tokio_postgres::{Client, Row};

use crate::postgres::connection::{Connections, Param};
use crate::postgres::errors::translate;

pub(super) struct Link {
    pub(super) client: Client,
    transport: JoinHandle<()>,
    place: String,
}

impl Link {
    pub(super) async fn open(db: &Connections, options: &str) -> Result<Self> {
        let (client, transport) = db.connector().connect_with(Some("acta (migrating)"), options).await?;
        // A failure of the transport reaches the next call on the client.
        let transport = tokio::spawn(async move { drop(transport.await) });
        Ok(Self { client, transport, place: db.place().into() })
    }

    fn error(&self, error: &tokio_postgres::Error) -> Error {
        match translate(&self.place, None, error) {
            Error::Unavailable { place, why } if error.code() == Some(&SqlState::T_R_DEADLOCK_DETECTED) => {
                Error::Busy { place, why }
            }
            other => other,
        }
    }

    /// Runs a script. If it meets a lock, it fails as busy, and the caller must roll back its transaction.
    pub(super) async fn run(&self, sql: &str) -> Result<()> {
        self.client.batch_execute(sql).await.map_err(|error| self.error(&error))
    }

    pub(super) async fn all(&self, sql: &str, params: &[Param<'_>]) -> Result<Vec<Row>> {
        self.client.query_typed(sql, params).await.map_err(|error| self.error(&error))
    }

    pub(super) async fn one(&self, sql: &str) -> Result<Row> {
        self.client.query_typed_one(sql, &[]).await.map_err(|error| self.error(&error))
    }

    /// Runs `query` inside the open transaction, and then frees its locks and its snapshot, which would hold up the
    /// work on the other connection.
    pub(super) async fn peek<T>(&self, query: impl Future<Output = Result<T>>) -> Result<T> {
        self.run("SAVEPOINT peek; SELECT pg_stat_clear_snapshot()").await?;
        let seen = query.await?;
        self.run("ROLLBACK TO peek; RELEASE peek").await.map(|()| seen)
    }
}

impl Drop for Link {
    fn drop(&mut self) {
        self.transport.abort();
    }
}
