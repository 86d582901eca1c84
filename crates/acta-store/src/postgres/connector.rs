//! Opens connections to the first suitable host, and retires them after a failover.

use std::ops::Deref;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

use acta_core::{Error, Family, Random as _, Result};
use deadpool::managed::{Manager, Metrics, RecycleError, RecycleResult};
use deadpool_postgres::ClientWrapper;
use tokio_postgres::config::LoadBalanceHosts;
use tokio_postgres::error::SqlState;
use tokio_postgres::tls::MakeTlsConnect;
use tokio_postgres::{Client, Config, Socket};
use tokio_postgres_rustls::MakeRustlsConnect;

use super::codec::get;
use super::errors;
use super::url::{CONNECT_TIMEOUT, Url};
use crate::random::system_random;

type Transport = tokio_postgres::Connection<Socket, <MakeRustlsConnect as MakeTlsConnect<Socket>>::Stream>;

pub(crate) struct Connector {
    hosts: Vec<Config>,
    tls: MakeRustlsConnect,
    place: String,
    /// The last host that worked. Trying it first avoids a timeout on every new connection.
    preferred: AtomicUsize,
    /// Incremented when a server turns out to be read-only. Older connections are not reused.
    generation: Arc<AtomicUsize>,
}

impl std::fmt::Debug for Connector {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "Connector({})", self.place)
    }
}

impl Connector {
    pub(super) fn new(url: &Url) -> Result<Self> {
        let hosts = url.hosts();
        let is_balanced = hosts.iter().any(|host| host.get_load_balance_hosts() == LoadBalanceHosts::Random);
        let first = if is_balanced { system_random()?.next_u64().to_le_bytes()[0] } else { 0 };
        Ok(Self {
            hosts,
            tls: url.connector()?,
            place: url.to_string(),
            preferred: usize::from(first).into(),
            generation: Arc::default(),
        })
    }

    /// Tries each host in turn. The driver's own timeout covers only TCP, so a frozen server would block it for ever.
    pub(super) async fn connect(&self, application_name: Option<&str>) -> Result<(Client, Transport)> {
        let mut errors = Vec::new();
        for (index, host) in
            self.hosts.iter().enumerate().cycle().skip(self.preferred.load(Relaxed)).take(self.hosts.len())
        {
            let mut host = host.clone();
            if let Some(name) = application_name {
                host.application_name(name);
            }
            let limit = host.get_connect_timeout().copied().unwrap_or(CONNECT_TIMEOUT);
            // Leaves time for a second address of the same name.
            host.connect_timeout(limit / 2);
            match tokio::time::timeout(limit, host.connect(self.tls.clone())).await {
                Ok(Ok(connected)) => {
                    self.preferred.store(index, Relaxed);
                    return Ok(connected);
                }
                Ok(Err(error)) => errors.push(errors::translate(&self.place, None, &error)),
                Err(_) => {
                    errors.push(errors::unavailable(&self.place, format!("no response within {} s", limit.as_secs())));
                }
            }
        }
        // A wrong password on the live host says more than a timeout on a dead one.
        let error = errors.into_iter().min_by_key(|error| matches!(error, Error::Unavailable { .. }));
        Err(error.unwrap_or_else(|| Error::misconfigured(&self.place, "no host is given")))
    }
}

impl Manager for Connector {
    type Type = Connection;
    type Error = Error;

    async fn create(&self) -> Result<Connection> {
        let opened_in = self.generation.load(Relaxed);
        let (client, transport) = self.connect(None).await?;
        // A failure of the transport reaches the next call on the client.
        let client = ClientWrapper::new(client, tokio::spawn(async move { drop(transport.await) }));
        let isolation =
            tokio::time::timeout(CONNECT_TIMEOUT, client.query_typed_one("SHOW default_transaction_isolation", &[]))
                .await
                .map_err(|_| errors::unavailable(&self.place, "no response after connecting".into()))?;
        let isolation = isolation.map_err(|error| errors::translate(&self.place, None, &error))?;
        let is_read_committed = get::<&str>(&isolation, 0)? == "read committed";
        Ok(Connection {
            client,
            is_read_committed,
            place: self.place.clone(),
            opened_in,
            generation: Arc::clone(&self.generation),
        })
    }

    async fn recycle(&self, connection: &mut Connection, _: &Metrics) -> RecycleResult<Error> {
        if connection.is_closed() || connection.opened_in != self.generation.load(Relaxed) {
            return Err(RecycleError::message("closed or read-only"));
        }
        Ok(())
    }
}

#[derive(Debug)]
pub(crate) struct Connection {
    client: ClientWrapper,
    /// The session's default isolation level is the one that the ledger needs.
    pub(super) is_read_committed: bool,
    place: String,
    opened_in: usize,
    generation: Arc<AtomicUsize>,
}

impl Connection {
    /// Makes the pool look for the primary again if the error comes from a read-only server.
    pub(crate) fn detect_failover(&self, error: &tokio_postgres::Error) {
        if error.code() == Some(&SqlState::READ_ONLY_SQL_TRANSACTION) {
            self.generation.fetch_max(self.opened_in + 1, Relaxed);
        }
    }

    pub(super) fn error(&self, family: Option<Family>, error: &tokio_postgres::Error) -> Error {
        self.detect_failover(error);
        errors::translate(&self.place, family, error)
    }

    /// Translates the error of a statement that commits. If the connection ended, the commit may have happened.
    pub(super) fn commit_error(&self, family: Option<Family>, error: &tokio_postgres::Error) -> Error {
        let has_ended =
            error.code().is_none_or(|state| state.code().starts_with("08") || state.code().starts_with("57P"));
        match self.error(family, error) {
            Error::Unavailable { place, why } if has_ended => Error::outcome_unknown(&place, &why),
            other => other,
        }
    }
}

impl Deref for Connection {
    type Target = ClientWrapper;

    fn deref(&self) -> &ClientWrapper {
        &self.client
    }
}
