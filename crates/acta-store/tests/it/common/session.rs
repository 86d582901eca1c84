//! A plain SQL client that returns rows as text and errors with their SQLSTATE.

use std::sync::{Arc, Mutex};

use std::time::Duration;

use acta_testkit::postgres::{Database, Server};
use tokio_postgres::{AsyncMessage, Client, NoTls, SimpleQueryMessage};

/// A statement's error.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Refused {
    pub(crate) state: String,
    pub(crate) message: String,
}

pub(crate) type Row = Vec<Option<String>>;

/// A connection.
#[derive(Debug)]
pub(crate) struct Session {
    notices: Arc<Mutex<Vec<String>>>,
    client: Client,
    notified: tokio::sync::mpsc::UnboundedReceiver<(String, String)>,
}

/// A new database with an empty ledger.
pub(crate) fn ledger() -> Database {
    Database::new(Server::shared_url(), Some(super::template()))
}

impl Session {
    /// Connects with a lock timeout, so that a blocked statement fails.
    pub(crate) async fn open(url: &str) -> Self {
        let (client, mut connection) = tokio_postgres::connect(url, NoTls).await.unwrap();
        let (sender, notified) = tokio::sync::mpsc::unbounded_channel();
        let notices = Arc::<Mutex<Vec<String>>>::default();
        let noted = Arc::clone(&notices);
        tokio::spawn(async move {
            while let Some(Ok(message)) = std::future::poll_fn(|context| connection.poll_message(context)).await {
                match message {
                    AsyncMessage::Notification(notification) => {
                        let _ = sender.send((notification.channel().to_owned(), notification.payload().to_owned()));
                    }
                    AsyncMessage::Notice(notice) => noted.lock().unwrap().push(notice.message().to_owned()),
                    _ => {}
                }
            }
        });
        let session = Self { notices, client, notified };
        session.run("SET lock_timeout = '10s'; SET timezone = 'UTC'").await;
        session
    }

    /// The notices since the last call.
    pub(crate) fn notices(&self) -> Vec<String> {
        std::mem::take(&mut self.notices.lock().unwrap())
    }

    /// The rows of a script.
    pub(crate) async fn try_all(&self, script: &str) -> Result<Vec<Row>, Refused> {
        let messages = self.client.simple_query(script).await.map_err(|error| {
            let server_error = error.as_db_error().unwrap_or_else(|| panic!("{script}: {error}"));
            Refused { state: server_error.code().code().into(), message: server_error.message().into() }
        })?;
        let row = |message| match message {
            SimpleQueryMessage::Row(row) => {
                Some((0..row.len()).map(|column| row.get(column).map(ToOwned::to_owned)).collect())
            }
            _ => None,
        };
        Ok(messages.into_iter().filter_map(row).collect())
    }

    /// The rows of a script that must succeed.
    pub(crate) async fn all(&self, script: &str) -> Vec<Row> {
        self.try_all(script).await.unwrap_or_else(|error| panic!("{script}: {error:?}"))
    }

    /// A script's rows, one string each.
    pub(crate) async fn lines(&self, script: &str) -> Vec<String> {
        let line = |row: Row| row.into_iter().map(Option::unwrap_or_default).collect::<Vec<_>>().join("|");
        self.all(script).await.into_iter().map(line).collect()
    }

    /// The only value of a script.
    pub(crate) async fn one(&self, script: &str) -> String {
        let mut rows = self.all(script).await;
        assert_eq!(rows.len(), 1, "{script}: {rows:?}");
        rows.remove(0).remove(0).unwrap_or_default()
    }

    /// Runs a script.
    pub(crate) async fn run(&self, script: &str) {
        self.all(script).await;
    }

    /// The error of a script that must fail.
    pub(crate) async fn refused(&self, script: &str) -> Refused {
        match self.try_all(script).await {
            Err(error) => error,
            Ok(rows) => panic!("{script} was accepted: {rows:?}"),
        }
    }

    /// The next notification, channel and payload.
    pub(crate) async fn notification(&mut self) -> (String, String) {
        let next = tokio::time::timeout(Duration::from_secs(10), self.notified.recv()).await;
        next.expect("nobody notifies").expect("the connection is there")
    }
}
