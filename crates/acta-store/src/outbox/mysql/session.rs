//! Connections to a MySQL or MariaDB server, and statements on them.

use std::future::Future;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use acta_core::{Error, Result};
use mysql_async::prelude::{FromValue, Queryable as _};
use mysql_async::{Conn, Opts, OptsBuilder, Params, Row, Value};
use tokio::time::{sleep, timeout};

use super::bound::{Param, bound};

/// How long a server may take to answer before the connection counts as lost.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(20);
/// The attempts after a lock conflict, and the pause between them, which grows with each attempt.
const TRIES: u32 = 5;
const PAUSE: Duration = Duration::from_millis(10);
/// The error codes for a deadlock and a lock wait timeout.
const LOCK_CONFLICTS: [u16; 2] = [1213, 1205];
const NO_SUCH_TABLE: u16 = 1146;
/// Access denied, an unknown database, table or column, a foreign key or a trigger that forbids a change.
const PERMANENT: [u16; 9] = [1044, 1045, 1049, 1054, 1142, 1143, NO_SUCH_TABLE, 1451, 1644];
/// Without READ COMMITTED, a poll takes gap locks that block the application's inserts.
const SETUP: [&str; 2] = [
    "SET SESSION TRANSACTION ISOLATION LEVEL READ COMMITTED",
    "SET SESSION autocommit = 1, innodb_lock_wait_timeout = 5",
];
/// The size of the statement cache. Each length of a parameter list needs its own statement.
const STATEMENTS: usize = 128;

/// An error on a connection. The connection is then dropped, so the server rolls back any open transaction.
#[derive(Debug)]
pub(super) enum SessionError {
    Driver(mysql_async::Error),
    Timeout,
}

impl From<mysql_async::Error> for SessionError {
    fn from(error: mysql_async::Error) -> Self {
        Self::Driver(error)
    }
}

impl SessionError {
    fn code(&self) -> Option<u16> {
        match self {
            Self::Driver(mysql_async::Error::Server(server_error)) => Some(server_error.code),
            _ => None,
        }
    }
}

pub(super) type Attempt<T> = std::result::Result<T, SessionError>;

/// A connection. Each statement is its own transaction, so that a frozen relay holds no locks.
pub(super) struct Session(Conn);

impl Session {
    pub(super) async fn run(&mut self, sql: &str, params: &[Param]) -> Attempt<Vec<Row>> {
        let (text, values) = bound(sql, params);
        self.run_raw(text, values).await
    }

    /// Runs a statement whose parameters are already bound.
    pub(super) async fn run_raw(&mut self, text: String, values: Vec<Value>) -> Attempt<Vec<Row>> {
        in_time(self.0.exec(text, Params::Positional(values))).await
    }

    /// How many rows the last statement has changed.
    pub(super) fn changed(&self) -> u64 {
        self.0.affected_rows()
    }
}

async fn in_time<T>(answer: impl Future<Output = mysql_async::Result<T>>) -> Attempt<T> {
    timeout(RESPONSE_TIMEOUT, answer).await.map_err(|_| SessionError::Timeout)?.map_err(SessionError::Driver)
}

/// One column of a row.
pub(super) fn get<T: FromValue>(row: &Row, column: usize) -> Attempt<T> {
    match row.get_opt(column) {
        Some(Ok(value)) => Ok(value),
        _ => Err(SessionError::Driver(mysql_async::Error::Driver(mysql_async::DriverError::FromRow {
            row: row.clone(),
        }))),
    }
}

/// Connections that are opened when they are needed.
pub(super) struct Connections {
    /// The part of the URL after the scheme.
    url: String,
    opts: Opts,
    /// Connect without TLS if the server offers none.
    allows_plain: bool,
    place: String,
    idle: Mutex<Vec<Conn>>,
}

impl std::fmt::Debug for Connections {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "Connections({})", self.place)
    }
}

impl Connections {
    /// A pool for the database at `address` that connects on first use. `what` names the outbox in errors.
    pub(super) fn new(address: &str, what: &str) -> Result<Self> {
        // Do not quote the URL, which may contain a password.
        let wrong = |why: String| Error::invalid("source", "mysql://…", why);
        let rest = address.split_once("://").map_or(address, |(_, rest)| rest);
        let (opts, allows_plain) =
            super::url::parse(rest).map_err(|why| wrong(format!("is not a valid MySQL URL: {why}")))?;
        let database = opts.db_name().ok_or_else(|| wrong("has no database name".into()))?;
        let place = format!("{what} in mysql://{}:{}/{database}", opts.ip_or_hostname(), opts.tcp_port());
        let opts = OptsBuilder::from_opts(opts)
            // The socket path that the server reports may belong to a different server on this machine.
            .prefer_socket(false)
            .stmt_cache_size(STATEMENTS)
            .setup(SETUP.to_vec());
        Ok(Self { url: rest.into(), opts: opts.into(), allows_plain, place, idle: Mutex::default() })
    }

    pub(super) fn place(&self) -> &str {
        &self.place
    }

    fn idle(&self) -> MutexGuard<'_, Vec<Conn>> {
        // No code panics while holding this lock.
        self.idle.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) async fn get(&self) -> Attempt<Session> {
        let idle = self.idle().pop();
        if let Some(conn) = idle {
            return Ok(Session(conn));
        }
        // The certificate files may have been replaced. If they cannot be read now, use the original certificates.
        let current = super::url::parse(&self.url).map_or_else(|_| self.opts.clone(), |(opts, _)| opts);
        let opts = OptsBuilder::from_opts(self.opts.clone()).ssl_opts(current.ssl_opts().cloned());
        let conn = match in_time(Conn::new(opts)).await {
            Err(SessionError::Driver(mysql_async::Error::Driver(
                mysql_async::DriverError::NoClientSslFlagFromServer,
            ))) if self.allows_plain => {
                in_time(Conn::new(OptsBuilder::from_opts(self.opts.clone()).ssl_opts(None))).await
            }
            other => other,
        };
        conn.map(Session)
    }

    /// Returns a healthy connection to the pool.
    pub(super) fn put(&self, session: Session) {
        self.idle().push(session.0);
    }

    /// Runs `once`, and retries it after a lock conflict.
    pub(super) async fn attempts<T, F>(&self, mut once: impl FnMut() -> F) -> Result<T>
    where
        F: Future<Output = Attempt<T>>,
    {
        let mut tries = 1;
        loop {
            match once().await {
                Ok(answer) => return Ok(answer),
                Err(error) if tries < TRIES && error.code().is_some_and(|code| LOCK_CONFLICTS.contains(&code)) => {
                    sleep(PAUSE * tries).await;
                    tries += 1;
                }
                Err(error) => {
                    if matches!(error, SessionError::Timeout) {
                        // The idle connections go to the same unresponsive server.
                        self.idle().clear();
                    }
                    return Err(self.unavailable(&error));
                }
            }
        }
    }

    pub(super) fn unavailable(&self, error: &SessionError) -> Error {
        let mut why = match error {
            SessionError::Driver(mysql_async::Error::Server(server_error)) => server_error.message.clone(),
            SessionError::Driver(other) => other.to_string(),
            SessionError::Timeout => format!("did not respond within {} s", RESPONSE_TIMEOUT.as_secs()),
        };
        if error.code() == Some(NO_SUCH_TABLE) {
            why.push_str("; create it with the script from `orchestrator outbox ddl --for mysql`");
        }
        if error.code().is_some_and(|code| PERMANENT.contains(&code)) {
            return Error::misconfigured(&self.place, why);
        }
        Error::Unavailable { place: self.place.clone(), why }
    }
}
