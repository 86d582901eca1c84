//! rusqlite: blocking calls on the caller's thread.

use std::future::Future;
use std::pin::pin;
use std::task::{Context, Poll, Waker};

use acta_core::interface::{Enqueued, JobBatch, Settlement};
use acta_core::{Definition, Error, Json, Namespace, Result};
use rusqlite::types::ValueRef;
use rusqlite::{Row, Transaction};

use super::{of_caller, store_of};
use crate::sqlite::caller::{self, Request, SqlExecutor, Value};
use crate::sqlite::codec::{self, Cell};
use crate::sqlite::connection::Statement;
use crate::{CallerSignal, CallerStep, StepConnection};
use crate::{Opened, SqliteStore};

impl SqliteStore {
    /// Adds jobs atomically in this transaction, which must be on the ledger's file. Returns one result per job, in
    /// order.
    ///
    /// `definition` is registered too, unless it already is. A rejected call leaves the transaction unchanged.
    pub fn add_on(
        &self,
        transaction: &Transaction<'_>,
        enqueue: &JobBatch,
        definition: Option<&Definition>,
    ) -> Result<Vec<Enqueued>> {
        self.run_on(transaction, Request::Enqueue(enqueue, definition))
    }

    /// Applies a settlement whose outcome is a success.
    pub fn complete_on(&self, transaction: &Transaction<'_>, queue: &Namespace, success: &Settlement) -> Result<()> {
        self.run_on(transaction, Request::Complete(queue, success)).map(drop)
    }

    /// Sends a signal in the caller's transaction.
    pub fn signal_on(&self, transaction: &Transaction<'_>, signal: &CallerSignal) -> Result<()> {
        self.run_on(transaction, Request::Signal(signal)).map(drop)
    }

    fn run_on(&self, transaction: &Transaction<'_>, request: Request<'_>) -> Result<Vec<Enqueued>> {
        let place = self.path().display().to_string();
        let command = |sql| transaction.execute_batch(sql).map_err(|error| translate(&place, &error));
        command("SAVEPOINT acta_enqueue")?;
        let mut executor = Connection { transaction, place: &place };
        let added = at_once(caller::run(&mut executor, (self.path(), &self.environment), request));
        if added.is_err() && !transaction.is_autocommit() {
            command("ROLLBACK TO acta_enqueue")?;
        }
        // If an error made SQLite roll back the whole transaction, the savepoint no longer exists.
        if added.is_ok() || !transaction.is_autocommit() {
            command("RELEASE acta_enqueue")?;
        }
        added
    }
}

impl StepConnection for &Transaction<'_> {
    fn savepoint_command(&mut self, ledger: &Opened, sql: &'static str) -> impl Future<Output = Result<()>> + Send {
        let run = |(_, place): (_, String)| self.execute_batch(sql).map_err(|error| translate(&place, &error));
        std::future::ready(store_of(ledger).and_then(run))
    }

    fn ledger_step(
        &mut self,
        ledger: &Opened,
        step: CallerStep<'_>,
    ) -> impl Future<Output = Result<Option<Json>>> + Send {
        std::future::ready(store_of(ledger).and_then(|(store, place)| {
            let mut executor = Connection { transaction: self, place: &place };
            at_once(caller::step(&mut executor, (store.path(), &store.environment), step))
        }))
    }
}

struct Connection<'t> {
    transaction: &'t Transaction<'t>,
    place: &'t str,
}

impl SqlExecutor for Connection<'_> {
    fn ask(
        &mut self,
        statement: Statement,
        values: &[Cell<'_>],
    ) -> impl Future<Output = Result<Vec<Vec<Value>>>> + Send {
        let run = || -> rusqlite::Result<Vec<Vec<Value>>> {
            let mut statement = self.transaction.prepare_cached(statement.sql)?;
            let columns = statement.column_count();
            let values = codec::bind(values.iter().copied());
            statement.query_map(values, |row| (0..columns).map(|column| value(row, column)).collect())?.collect()
        };
        std::future::ready(run().map_err(|error| translate(self.place, &error)))
    }
}

fn value(row: &Row<'_>, column: usize) -> rusqlite::Result<Value> {
    Ok(match row.get_ref(column)? {
        ValueRef::Null => Value::Null,
        ValueRef::Integer(number) => Value::Integer(number),
        ValueRef::Text(_) | ValueRef::Blob(_) | ValueRef::Real(_) => Value::Text(row.get(column)?),
    })
}

fn translate(place: &str, error: &rusqlite::Error) -> Error {
    of_caller(place, error.sqlite_error_code(), error)
}

/// Runs a future that is ready on its first poll.
fn at_once<T>(future: impl Future<Output = Result<T>>) -> Result<T> {
    match pin!(future).poll(&mut Context::from_waker(Waker::noop())) {
        Poll::Ready(answer) => answer,
        Poll::Pending => Err(Error::Unavailable {
            place: "the connection".into(),
            why: "did not complete the call synchronously".into(),
        }),
    }
}
