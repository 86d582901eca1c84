//! sqlx: a connection whose statements run on a thread of its own.

use std::future::Future;

use acta_core::interface::{Enqueued, JobBatch, Settlement};
use acta_core::{Definition, Error, Json, Namespace, Result};
use sqlx::sqlite::{SqliteConnection, SqliteRow};
use sqlx::{Connection as _, Row as _, TypeInfo as _, ValueRef as _};

use super::{of_caller, store_of};
use crate::Opened;
use crate::caller::{Caller, Sealed};
use crate::sqlite::caller::{self, Request, SqlExecutor, Value};
use crate::sqlite::codec::Cell;
use crate::sqlite::connection::Statement;
use crate::{CallerSignal, CallerStep, StepConnection};

impl Sealed for SqliteConnection {}

impl Caller for SqliteConnection {
    async fn enqueue(
        &mut self,
        ledger: &Opened,
        enqueue: &JobBatch,
        definition: Option<&Definition>,
    ) -> Result<Vec<Enqueued>> {
        run_on(ledger, self, Request::Enqueue(enqueue, definition)).await
    }

    async fn signal(&mut self, ledger: &Opened, signal: &CallerSignal) -> Result<()> {
        run_on(ledger, self, Request::Signal(signal)).await.map(drop)
    }

    async fn complete(&mut self, ledger: &Opened, queue: &Namespace, success: &Settlement) -> Result<()> {
        run_on(ledger, self, Request::Complete(queue, success)).await.map(drop)
    }
}

impl StepConnection for SqliteConnection {
    async fn savepoint_command(&mut self, ledger: &Opened, sql: &'static str) -> Result<()> {
        let (_, place) = store_of(ledger)?;
        sqlx::query(sql).execute(self).await.map(drop).map_err(|error| translate(&place, &error))
    }

    async fn ledger_step(&mut self, ledger: &Opened, step: CallerStep<'_>) -> Result<Option<Json>> {
        let (store, place) = store_of(ledger)?;
        caller::step(&mut Connection { raw: self, place: &place }, (store.path(), &store.environment), step).await
    }
}

async fn run_on(ledger: &Opened, connection: &mut SqliteConnection, request: Request<'_>) -> Result<Vec<Enqueued>> {
    let (store, place) = store_of(ledger)?;
    let to_error = |error: sqlx::Error| translate(&place, &error);
    // A savepoint in the caller's transaction, also rolled back if the future is dropped.
    let mut inner = connection.begin().await.map_err(to_error)?;
    let mut executor = Connection { raw: &mut inner, place: &place };
    match caller::run(&mut executor, (store.path(), &store.environment), request).await {
        Ok(added) => inner.commit().await.map(|()| added).map_err(to_error),
        Err(error) => {
            // If the rollback fails too, there is nothing left to undo.
            let _ = inner.rollback().await;
            Err(error)
        }
    }
}

struct Connection<'t> {
    raw: &'t mut SqliteConnection,
    place: &'t str,
}

impl SqlExecutor for Connection<'_> {
    fn ask(
        &mut self,
        statement: Statement,
        values: &[Cell<'_>],
    ) -> impl Future<Output = Result<Vec<Vec<Value>>>> + Send {
        let mut query = sqlx::query(statement.sql);
        for value in values {
            query = match *value {
                Cell::Null => query.bind(None::<i64>),
                Cell::Integer(number) => query.bind(number),
                Cell::Text(text) => query.bind(text.to_owned()),
            };
        }
        async move {
            let rows = query.fetch_all(&mut *self.raw).await;
            let rows = rows.and_then(|rows| rows.iter().map(row).collect::<sqlx::Result<_>>());
            rows.map_err(|error| translate(self.place, &error))
        }
    }
}

fn row(row: &SqliteRow) -> sqlx::Result<Vec<Value>> {
    (0..row.len()).map(|column| value(row, column)).collect()
}

fn value(row: &SqliteRow, column: usize) -> sqlx::Result<Value> {
    let raw = row.try_get_raw(column)?;
    if raw.is_null() {
        return Ok(Value::Null);
    }
    let is_number = raw.type_info().name() == "INTEGER";
    if is_number { row.try_get(column).map(Value::Integer) } else { row.try_get(column).map(Value::Text) }
}

fn translate(place: &str, error: &sqlx::Error) -> Error {
    match error {
        sqlx::Error::Database(database_error) => {
            let code = database_error.code().and_then(|code| code.parse().ok());
            of_caller(place, code.map(|code| rusqlite::ffi::Error::new(code).code), error)
        }
        // The connection is closed or unusable.
        _ => Error::Unavailable { place: place.to_owned(), why: error.to_string() },
    }
}
