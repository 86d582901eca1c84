//! Inserts outbox rows inside an application's transaction.

#![allow(dead_code, unused_imports, unused_macros, reason = "each driver is a feature, and none need be on")]

use std::future::Future;

use acta_core::loops::relay::Staged;
use acta_core::{Error, Result};

use super::{Dialect, TableName};

/// Restricts [`Stager`] to the drivers that this crate supports.
pub trait Sealed {}

/// An application's database connection with an open transaction, in which outbox rows can be staged.
///
/// Implemented for `sqlx::SqliteConnection` (feature `sqlx-sqlite`), `sqlx::PgConnection` (`sqlx-postgres`),
/// `sqlx::MySqlConnection` (`sqlx-mysql`), `tokio_postgres::Client` and `tokio_postgres::Transaction`
/// (`tokio-postgres`), and `mysql_async::Conn` and `mysql_async::Transaction` (`mysql-async`). Pass a type that
/// dereferences to one of these, such as an sqlx or deadpool transaction, as `&mut *transaction`.
pub trait Stager: Sealed + Send {
    /// Inserts the rows in order.
    fn stage(&mut self, table: &TableName, rows: &[Staged]) -> impl Future<Output = Result<()>> + Send;
}

fn stage_error(table: &TableName, why: impl std::fmt::Display) -> Error {
    Error::Unavailable { place: format!("the outbox {}", table.as_str()), why: why.to_string() }
}

/// Stages rows on a rusqlite connection, blocking the calling thread.
#[cfg(feature = "rusqlite")]
pub fn stage_blocking(connection: &rusqlite::Connection, table: &TableName, rows: &[Staged]) -> Result<()> {
    let mut insert =
        connection.prepare_cached(&Dialect::Sqlite.stage(table)).map_err(|error| stage_error(table, error))?;
    for row in rows {
        let values = (&row.namespace, &row.name, &row.payload, &row.lane, &row.dedup_key, &row.options);
        insert.execute(values).map_err(|error| stage_error(table, error))?;
    }
    Ok(())
}

macro_rules! stage_by_sqlx {
    ($connection:ty, $dialect:expr) => {
        impl Sealed for $connection {}

        impl Stager for $connection {
            async fn stage(&mut self, table: &TableName, rows: &[Staged]) -> Result<()> {
                let insert = $dialect.stage(table);
                // A pooler in front of PostgreSQL may not keep prepared statements.
                let is_kept = !matches!($dialect, Dialect::Postgres);
                for row in rows.iter().cloned() {
                    let query = sqlx::query(sqlx::AssertSqlSafe(insert.clone())).persistent(is_kept);
                    let query = query.bind(row.namespace).bind(row.name).bind(row.payload);
                    let query = query.bind(row.lane).bind(row.dedup_key).bind(row.options);
                    query.execute(&mut *self).await.map_err(|error| stage_error(table, error))?;
                }
                Ok(())
            }
        }
    };
}

#[cfg(feature = "sqlx-sqlite")]
stage_by_sqlx!(sqlx::SqliteConnection, Dialect::Sqlite);
#[cfg(feature = "sqlx-postgres")]
stage_by_sqlx!(sqlx::PgConnection, Dialect::Postgres);
#[cfg(feature = "sqlx-mysql")]
stage_by_sqlx!(sqlx::MySqlConnection, Dialect::Mysql);

#[cfg(feature = "tokio-postgres")]
mod by_tokio_postgres {
    use tokio_postgres::types::Type;
    use tokio_postgres::{Client, GenericClient, Transaction};

    use super::{Dialect, Result, Sealed, Staged, Stager, TableName, stage_error};

    impl Sealed for Client {}
    impl Sealed for Transaction<'_> {}

    impl Stager for Client {
        async fn stage(&mut self, table: &TableName, rows: &[Staged]) -> Result<()> {
            stage_on(self, table, rows).await
        }
    }

    impl Stager for Transaction<'_> {
        async fn stage(&mut self, table: &TableName, rows: &[Staged]) -> Result<()> {
            stage_on(self, table, rows).await
        }
    }

    async fn stage_on(client: &impl GenericClient, table: &TableName, rows: &[Staged]) -> Result<()> {
        let insert = Dialect::Postgres.stage(table);
        for row in rows {
            let values: [(&(dyn tokio_postgres::types::ToSql + Sync), Type); 6] = [
                (&row.namespace, Type::TEXT),
                (&row.name, Type::TEXT),
                (&row.payload, Type::TEXT),
                (&row.lane, Type::TEXT),
                (&row.dedup_key, Type::TEXT),
                (&row.options, Type::TEXT),
            ];
            client.query_typed(&insert, &values).await.map_err(|error| {
                let why =
                    error.as_db_error().map_or_else(|| error.to_string(), |db_error| db_error.message().to_owned());
                stage_error(table, why)
            })?;
        }
        Ok(())
    }
}

#[cfg(feature = "mysql-async")]
mod by_mysql_async {
    use mysql_async::prelude::Queryable;
    use mysql_async::{Conn, Transaction};

    use super::{Dialect, Result, Sealed, Staged, Stager, TableName, stage_error};

    impl Sealed for Conn {}
    impl Sealed for Transaction<'_> {}

    impl Stager for Conn {
        async fn stage(&mut self, table: &TableName, rows: &[Staged]) -> Result<()> {
            stage_on(self, table, rows).await
        }
    }

    impl Stager for Transaction<'_> {
        async fn stage(&mut self, table: &TableName, rows: &[Staged]) -> Result<()> {
            stage_on(self, table, rows).await
        }
    }

    async fn stage_on(session: &mut impl Queryable, table: &TableName, rows: &[Staged]) -> Result<()> {
        let insert = Dialect::Mysql.stage(table);
        for row in rows {
            let values = (&row.namespace, &row.name, &row.payload, &row.lane, &row.dedup_key, &row.options);
            session.exec_drop(insert.as_str(), values).await.map_err(|error| stage_error(table, error))?;
        }
        Ok(())
    }
}
