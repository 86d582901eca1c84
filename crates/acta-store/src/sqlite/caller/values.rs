//! Statements on a caller's connection, and their results.

use std::future::Future;

use acta_core::{Error, Result};
use rusqlite::types::ValueRef;

use crate::sqlite::codec::{Cell, Columns};
use crate::sqlite::connection::Statement;

/// A column value.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(in crate::sqlite) enum Value {
    Null,
    Integer(i64),
    Text(String),
}

/// A caller's connection.
pub(in crate::sqlite) trait SqlExecutor {
    /// Runs a statement and returns its rows.
    fn ask(
        &mut self,
        statement: Statement,
        values: &[Cell<'_>],
    ) -> impl Future<Output = Result<Vec<Vec<Value>>>> + Send;
}

pub(super) struct Values<'r>(pub(super) &'r [Value]);

impl Columns for Values<'_> {
    fn get_ref(&self, column: usize) -> rusqlite::Result<ValueRef<'_>> {
        Ok(match self.0.get(column).ok_or(rusqlite::Error::InvalidColumnIndex(column))? {
            Value::Null => ValueRef::Null,
            Value::Integer(number) => ValueRef::Integer(*number),
            Value::Text(text) => ValueRef::Text(text.as_bytes()),
        })
    }
}

pub(super) async fn first(
    executor: &mut impl SqlExecutor,
    statement: Statement,
    values: &[Cell<'_>],
) -> Result<Option<Vec<Value>>> {
    Ok(executor.ask(statement, values).await?.into_iter().next())
}

pub(super) async fn one(
    executor: &mut impl SqlExecutor,
    statement: Statement,
    values: &[Cell<'_>],
) -> Result<Vec<Value>> {
    first(executor, statement, values).await?.ok_or_else(|| unreadable(statement.name, "has no row"))
}

pub(super) fn unreadable(what: &str, why: impl std::fmt::Display) -> Error {
    Error::Unreadable { place: format!("the ledger: {what}"), why: why.to_string() }
}

pub(super) fn cell(row: &[Value], column: usize) -> Result<&Value> {
    row.get(column).ok_or_else(|| unreadable("a row", "has too few columns"))
}

pub(super) fn number(row: &[Value], column: usize) -> Result<i64> {
    match cell(row, column)? {
        Value::Integer(number) => Ok(*number),
        other => Err(unreadable("a row", format!("has {other:?} where a number is expected"))),
    }
}

pub(super) fn whole(row: &[Value], column: usize) -> Result<u64> {
    number(row, column).map(i64::cast_unsigned)
}

pub(super) fn text(row: &[Value], column: usize) -> Result<&str> {
    match cell(row, column)? {
        Value::Text(text) => Ok(text),
        other => Err(unreadable("a row", format!("has {other:?} where text is expected"))),
    }
}
