//! A transaction with blocking calls, for operations that run the rules of `acta-core` row by row.
//!
//! Enqueue, claim, settle and heartbeat do not use it: each is one call of a function in the database.
//!
//! A statement whose result is not needed is deferred, and shares the round trip of the next.

use std::cell::{Cell, RefCell};

use acta_core::interface::Openness;
use acta_core::model::Queue;
use acta_core::{
    Backoff, Definition, Error, Family, Label, Name, Namespace, QueueConfig, QueueSettings, Result, Span, Timestamp,
};
use futures_util::TryStreamExt as _;
use futures_util::future::join;
use tokio::runtime::Handle;
use tokio_postgres::Row;
use tokio_postgres::types::Type;

use super::codec::{self, get};
use super::connection::{Client, Param, Statement};
use super::lockstep::Answers;
use super::pipeline::{Deferred, Encoded, in_order};

/// A named statement from `sql/queries`.
macro_rules! statement {
    ($name:literal) => {
        query!("postgres/", $name)
    };
}
pub(super) use statement;

/// Lists a statement's parameters with their types: `params![ns => INT4, text => TEXT]`.
macro_rules! params {
    ($($value:expr => $type:ident),* $(,)?) => {
        &[$((&$value as &(dyn tokio_postgres::types::ToSql + Sync), tokio_postgres::types::Type::$type)),*]
    };
}
pub(crate) use params;

/// The number of a namespace in its ledger.
pub(super) type NamespaceNumber = i32;

/// A transaction, on a thread that may block.
pub(super) struct Session {
    handle: Handle,
    client: Client,
    place: String,
    deferred: RefCell<Vec<Deferred>>,
    has_ended: Cell<bool>,
    /// Set while a read runs [in lockstep](Session::in_lockstep).
    pub(super) answers: RefCell<Option<Answers>>,
}

impl Session {
    /// The transaction begins with its first statement.
    pub(super) fn new(handle: Handle, client: Client, place: &str, begin: String) -> Self {
        let deferred = RefCell::new(vec![Deferred::Command(begin)]);
        Self {
            handle,
            client,
            place: place.to_owned(),
            deferred,
            has_ended: Cell::new(false),
            answers: RefCell::default(),
        }
    }

    /// The database's URL, without credentials.
    pub(super) fn place(&self) -> &str {
        &self.place
    }

    /// Sends the deferred statements and then `call`, and waits for all. The first error aborts the transaction.
    fn wait<T>(
        &self,
        call: impl Future<Output = Result<T, tokio_postgres::Error>>,
    ) -> Result<T, tokio_postgres::Error> {
        let deferred = self.deferred.take();
        let earlier = in_order(deferred.iter().map(|statement| statement.run(&self.client)));
        let (earlier, result) = self.handle.block_on(self.client.watch(join(earlier, call)));
        earlier.and(result)
    }

    pub(super) fn encode(&self, param: &Param<'_>) -> Result<Encoded> {
        Encoded::of(param).map_err(|error| self.unreadable("a parameter", error))
    }

    pub(super) fn encode_all(&self, params: &[Param<'_>]) -> Result<Vec<(Encoded, Type)>> {
        params.iter().map(|param| Ok((self.encode(param)?, param.1.clone()))).collect()
    }

    pub(super) fn defer(&self, sql: &'static str, params: &[Param<'_>]) -> Result<()> {
        let values = self.encode_all(params)?;
        self.deferred.borrow_mut().push(Deferred::Statement(sql, values));
        Ok(())
    }

    /// Defers a command, which has no parameters and returns no rows.
    pub(super) fn command(&self, sql: impl Into<String>) {
        self.deferred.borrow_mut().push(Deferred::Command(sql.into()));
    }

    pub(super) fn commit(&self, sql: &str) -> Result<()> {
        if self.has_ended.get() {
            return Ok(());
        }
        self.wait(self.client.batch_execute(sql)).map_err(|error| self.client.commit_error(None, &error))
    }

    /// Rolls back and ignores an error, which means that the connection is gone and the server has rolled back.
    pub(super) fn roll_back(&self) {
        self.deferred.take();
        if !self.has_ended.get() {
            self.wait(self.client.batch_execute("ROLLBACK")).unwrap_or_default();
        }
    }

    /// Runs the last statement of a read-only transaction, and ends that in the same round trip.
    pub(super) fn last(&self, sql: &str, params: &[Param<'_>]) -> Result<Vec<Row>> {
        if self.answers.borrow().is_some() {
            return self.all(sql, params);
        }
        let both = async {
            let (rows, ended) = join(self.client.query_typed(sql, params), self.client.batch_execute("COMMIT")).await;
            self.has_ended.set(ended.is_ok());
            rows
        };
        self.wait(both).map_err(|error| self.client.error(None, &error))
    }

    /// Runs several statements in one round trip.
    pub(super) fn pipelined<'s>(&self, statements: impl Iterator<Item = Statement<'s>>) -> Result<Vec<Vec<Row>>> {
        let calls = in_order(statements.map(|(sql, params)| self.client.query_typed(sql, params)));
        self.wait(calls).map_err(|error| self.client.error(None, &error))
    }

    /// Like `pipelined`, for a fixed number of statements.
    pub(super) fn together<const N: usize>(&self, statements: [Statement<'_>; N]) -> Result<[Vec<Row>; N]> {
        let mut results = self.pipelined(statements.into_iter())?.into_iter();
        Ok(std::array::from_fn(|_| results.next().unwrap_or_default()))
    }

    /// Streams a statement's rows.
    pub(super) fn each(
        &self,
        sql: &str,
        params: &[Param<'_>],
        mut visit: impl FnMut(&Row) -> Result<()>,
    ) -> Result<()> {
        let (failed, sent) = (|error| self.client.error(None, &error), std::time::Instant::now());
        let mut rows =
            std::pin::pin!(self.wait(self.client.query_typed_raw(sql, params.iter().cloned())).map_err(failed)?);
        while let Some(row) = self.handle.block_on(self.client.watch_since(sent, rows.try_next())).map_err(failed)? {
            visit(&row)?;
        }
        Ok(())
    }

    pub(super) fn all(&self, sql: &str, params: &[Param<'_>]) -> Result<Vec<Row>> {
        self.all_in(None, sql, params)
    }

    /// Like `all`, for a statement whose errors depend on the kind of queue.
    pub(super) fn all_in(&self, family: Option<Family>, sql: &str, params: &[Param<'_>]) -> Result<Vec<Row>> {
        if let Some(answers) = self.answers.borrow_mut().as_mut() {
            return answers.get(self, sql, params);
        }
        let run = self.client.query_typed(sql, params);
        self.wait(run).map_err(|error| self.client.error(family, &error))
    }

    /// The statement's first row, if any.
    pub(super) fn first(&self, sql: &str, params: &[Param<'_>]) -> Result<Option<Row>> {
        Ok(self.all(sql, params)?.into_iter().next())
    }

    /// The statement's first row. A missing row means that the ledger is corrupt.
    pub(super) fn one(&self, sql: &str, params: &[Param<'_>]) -> Result<Row> {
        self.first(sql, params)?.ok_or_else(|| self.unreadable("a query result", "has no row"))
    }

    /// Runs a statement and returns the number of rows affected.
    pub(super) fn execute(&self, sql: &str, params: &[Param<'_>]) -> Result<u64> {
        let run = self.client.execute_typed(sql, params);
        self.wait(run).map_err(|error| self.client.error(None, &error))
    }

    /// The error for stored data that cannot be decoded.
    pub(super) fn unreadable(&self, what: &str, why: impl std::fmt::Display) -> Error {
        unreadable(&self.place, what, why)
    }

    /// The namespace's number and row, if it exists.
    pub(super) fn namespace(&self, namespace: &Namespace) -> Result<Option<(NamespaceNumber, Queue)>> {
        let row = self.first(statement!("namespace"), params![namespace.to_string() => TEXT])?;
        row.map(|row| self.queue_named(namespace, &row)).transpose()
    }

    /// Decodes the queue that was found for `namespace`, whose name may differ by case.
    pub(super) fn queue_named(&self, namespace: &Namespace, row: &Row) -> Result<(NamespaceNumber, Queue)> {
        let (given, existing) = (namespace.to_string(), get::<&str>(row, 1)?);
        if existing != given {
            return Err(Error::CaseDiffers { what: "queue", given, existing: existing.to_owned() });
        }
        self.queue(row)
    }

    /// Creates the namespace if it is missing.
    pub(super) fn ensure_namespace(&self, namespace: &Namespace) -> Result<(NamespaceNumber, Queue)> {
        let row = self.one(statement!("add_namespace"), params![namespace.to_string() => TEXT])?;
        self.queue(&row)
    }

    /// All namespaces, by path.
    pub(super) fn namespaces(&self) -> Result<Vec<(NamespaceNumber, Queue)>> {
        self.all(statement!("namespaces"), &[])?.iter().map(|row| self.queue(row)).collect()
    }

    fn queue(&self, row: &Row) -> Result<(NamespaceNumber, Queue)> {
        let path: &str = get(row, 1)?;
        let span = |column| Ok::<_, Error>(get::<Option<i64>>(row, column)?.map(Span::from_millis));
        let queue = Queue {
            namespace: path.parse().map_err(|error| self.unreadable("namespaces", error))?,
            settings: QueueSettings { lease: span(2)?, retention: span(3)? },
            paused: get(row, 4)?,
        };
        Ok((get(row, 0)?, queue))
    }

    /// A job name with its definition, if any. Returns `None` for an unknown name.
    pub(super) fn name(&self, name: &Name) -> Result<Option<(Name, Option<Definition>)>> {
        let Some(row) = self.first(statement!("name"), params![name.as_str() => TEXT])? else { return Ok(None) };
        let existing: &str = get(&row, 0)?;
        if existing != name.as_str() {
            let given = name.to_string();
            return Err(Error::CaseDiffers { what: "name", given, existing: existing.to_owned() });
        }
        definition(&self.place, &row).map(Some)
    }

    /// All registered job names, with their definitions.
    pub(super) fn names(&self) -> Result<Vec<(Name, Option<Definition>)>> {
        self.all(statement!("names"), &[])?.iter().map(|row| definition(&self.place, row)).collect()
    }

    /// Registers a job name.
    pub(super) fn ensure_name(&self, name: &Name) -> Result<()> {
        if self.name(name)?.is_none() {
            self.execute(statement!("add_name"), params![name.as_str() => TEXT])?;
        }
        Ok(())
    }

    /// Registers a job definition.
    pub(super) fn define(&self, definition: &Definition) -> Result<()> {
        self.ensure_name(&definition.name)?;
        let backoff = definition.backoff.as_ref().map(written).transpose();
        let backoff = backoff.map_err(|error| self.unreadable("a definition", error))?;
        let millis = |span: Option<Span>| span.map(Span::as_millis);
        self.execute(
            statement!("save_definition"),
            params![
                definition.name.as_str() => TEXT,
                definition.lane.as_ref().map(Label::as_str) => TEXT,
                definition.priority.map(i16::from) => INT2,
                definition.max_attempts.map(count_of) => INT4,
                definition.retryable => BOOL,
                backoff => TEXT,
                millis(definition.lease) => INT8,
                millis(definition.retention) => INT8,
                millis(definition.timeout) => INT8,
            ],
        )?;
        Ok(())
    }

    /// Saves a queue's settings, creating the queue if it is missing.
    pub(super) fn configure(
        &self,
        namespace: &Namespace,
        settings: &QueueSettings,
    ) -> Result<(NamespaceNumber, Queue)> {
        let (ns, queue) = self.ensure_namespace(namespace)?;
        let millis = |span: Option<Span>| span.map(Span::as_millis);
        let sql = statement!("save_settings");
        self.execute(sql, params![ns => INT4, millis(settings.lease) => INT8, millis(settings.retention) => INT8])?;
        Ok((ns, Queue { settings: settings.clone(), ..queue }))
    }

    pub(super) fn policy(&self, namespace: &Namespace) -> Result<QueueConfig> {
        let row = self.first(statement!("policy"), params![namespace.to_string() => TEXT])?;
        self.decode_policy(row.as_ref().map_or(Ok("{}"), |row| get(row, 0))?)
    }

    pub(super) fn decode_policy(&self, text: &str) -> Result<QueueConfig> {
        serde_json::from_str(text).map_err(|error| self.unreadable("policy", error))
    }

    /// Whether the ledger accepts writes.
    pub(super) fn openness(&self) -> Result<Openness> {
        Ok(self.openness_in(&self.all(statement!("openness"), &[])?)?.0)
    }

    /// Decodes the result of the statement `openness`, which also has the database's current time.
    pub(super) fn openness_in(&self, rows: &[Row]) -> Result<(Openness, Timestamp)> {
        let row = rows.first().ok_or_else(|| self.unreadable("a query result", "has no row"))?;
        let openness = serde_json::from_str(get(row, 0)?);
        Ok((
            openness.map_err(|error| self.unreadable("the ledger's write mode", error))?,
            Timestamp::from_millis(get(row, 1)?),
        ))
    }

    /// The database's current time.
    pub(super) fn now(&self) -> Result<Timestamp> {
        Ok(Timestamp::from_millis(get(&self.one(statement!("now"), &[])?, 0)?))
    }
}

/// Decodes a job name with its definition, if any.
pub(super) fn definition(place: &str, row: &Row) -> Result<(Name, Option<Definition>)> {
    let name = Name::trusted(get::<&str>(row, 0)?);
    if !get::<bool>(row, 1)? {
        return Ok((name, None));
    }
    let span = |column| Ok::<_, Error>(get::<Option<i64>>(row, column)?.map(Span::from_millis));
    let backoff = get::<Option<&str>>(row, 6)?.map(serde_json::from_str::<Backoff>).transpose();
    let priority = get::<Option<i16>>(row, 3)?.map(u8::try_from).transpose();
    let definition = Definition {
        name: name.clone(),
        lane: codec::label(row, 2)?,
        priority: priority.map_err(|error| unreadable(place, "names", error))?,
        max_attempts: get::<Option<i32>>(row, 4)?.map(i32::unsigned_abs),
        retryable: get(row, 5)?,
        backoff: backoff.map_err(|error| unreadable(place, "names", error))?,
        lease: span(7)?,
        retention: span(8)?,
        timeout: span(9)?,
    };
    Ok((name, Some(definition)))
}

fn unreadable(place: &str, what: &str, why: impl std::fmt::Display) -> Error {
    Error::Unreadable { place: format!("{place}, {what}"), why: why.to_string() }
}

/// Encodes a back-off for storage.
pub(super) fn written(backoff: &Backoff) -> serde_json::Result<String> {
    serde_json::to_string(backoff)
}

/// A count as a database value; nothing that is counted here comes near the limit.
pub(super) fn count_of(count: u32) -> i32 {
    i32::try_from(count).unwrap_or(i32::MAX)
}
