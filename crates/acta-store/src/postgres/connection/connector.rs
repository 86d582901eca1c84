//! Opens connections to the first suitable host, and retires them after a failover.

use std::future::poll_fn;
use std::ops::Deref;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering::Relaxed};
use std::sync::{Arc, Mutex, PoisonError};
use std::task::Context;
use std::time::{Duration, Instant};

use acta_core::{Error, Family, Random as _, Result};
use deadpool::managed::{Manager, Metrics, RecycleError, RecycleResult};
use deadpool_postgres::ClientWrapper;
use futures_util::future::{join, select_all};
use tokio::task::AbortHandle;
use tokio_postgres::config::{LoadBalanceHosts, SslMode, TargetSessionAttrs};
use tokio_postgres::error::SqlState;
use tokio_postgres::tls::MakeTlsConnect;
use tokio_postgres::{AsyncMessage, Client, Config, Socket};
use tokio_postgres_rustls::MakeRustlsConnect;

use super::sameness::Sameness;
use super::silence::Traffic;
use super::url::{CONNECT_TIMEOUT, Url};
use crate::health::Health;
use crate::postgres::codec::get;
use crate::postgres::errors;
use crate::random::system_random;

type Transport = tokio_postgres::Connection<Socket, <MakeRustlsConnect as MakeTlsConnect<Socket>>::Stream>;

/// How long an abandoned statement may keep running. Most end in that time, which avoids opening a new connection.
const CANCEL_AFTER: Duration = Duration::from_millis(250);
/// How long the disk counts as full after a write has failed for lack of space.
const FULL_FOR: Duration = Duration::from_secs(10);

/// The settings that come from files, as last read successfully.
struct Credentials {
    hosts: Vec<Config>,
    tls: MakeRustlsConnect,
    health: Health,
}

pub(crate) struct Connector {
    url: Url,
    credentials: Mutex<Credentials>,
    /// When a write last failed for lack of space.
    full_at: Arc<Mutex<Option<Instant>>>,
    place: String,
    /// The last host that worked. Trying it first avoids a timeout on every new connection.
    preferred: AtomicUsize,
    /// Incremented when a server turns out to be read-only or silent. Older connections are not reused.
    generation: Arc<AtomicUsize>,
    pub(crate) sameness: Sameness,
}

impl std::fmt::Debug for Connector {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "Connector({})", self.place)
    }
}

impl Connector {
    pub(crate) fn new(url: &Url) -> Result<Self> {
        let hosts = url.hosts();
        let is_balanced = hosts.iter().any(|host| host.get_load_balance_hosts() == LoadBalanceHosts::Random);
        let first = if is_balanced { system_random()?.next_u64().to_le_bytes()[0] } else { 0 };
        Ok(Self {
            url: url.clone(),
            credentials: Mutex::new(Credentials {
                hosts,
                tls: url.connector()?,
                health: Health::new(format!("reading the credentials for {url}")),
            }),
            full_at: Arc::default(),
            place: url.to_string(),
            preferred: usize::from(first).into(),
            generation: Arc::default(),
            sameness: Sameness::default(),
        })
    }

    /// Reads the password and the certificates again, since their files may have been replaced.
    fn credentials(&self) -> (Vec<Config>, MakeRustlsConnect) {
        let current = self.url.current_hosts().and_then(|hosts| Ok((hosts, self.url.connector()?)));
        let mut kept = self.credentials.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(current) = kept.health.observe(current) {
            (kept.hosts, kept.tls) = current;
        }
        (kept.hosts.clone(), kept.tls.clone())
    }

    /// Fails if a write has just found the disk full. Otherwise returns when one did, unless it has had room since.
    pub(crate) fn check_recent_writes(&self) -> Result<Option<Instant>> {
        match *self.full_at.lock().unwrap_or_else(PoisonError::into_inner) {
            Some(at) if at.elapsed() < FULL_FOR => Err(errors::unavailable(&self.place, "the disk is full".into())),
            earlier => Ok(earlier),
        }
    }

    pub(crate) fn note_room_since(&self, full_at: Instant) {
        self.full_at.lock().unwrap_or_else(PoisonError::into_inner).take_if(|latest| *latest == full_at);
    }

    /// Tries each host in turn. The driver's own timeout covers only TCP, so a frozen server would block it for ever.
    pub(crate) async fn connect(&self, application_name: Option<&str>) -> Result<(Client, Transport)> {
        self.connect_with(application_name, "").await
    }

    /// Like [`Connector::connect`], with further start-up options.
    pub(crate) async fn connect_with(
        &self,
        application_name: Option<&str>,
        options: &str,
    ) -> Result<(Client, Transport)> {
        let ((hosts, tls), mut errors) = (self.credentials(), Vec::new());
        for (index, host) in hosts.iter().enumerate().cycle().skip(self.preferred.load(Relaxed)).take(hosts.len()) {
            let mut host = host.clone();
            if let Some(name) = application_name {
                host.application_name(name);
            }
            if !options.is_empty() {
                host.options(format!("{} {options}", host.get_options().unwrap_or_default()));
            }
            match self.try_host(index, host, &tls).await {
                Ok(connected) => return Ok(connected),
                Err(error) => errors.push(error),
            }
        }
        // A wrong password on the live host is more informative than a timeout on a dead one.
        let error = errors.into_iter().min_by_key(|error| matches!(error, Error::Unavailable { .. }));
        Err(error.unwrap_or_else(|| Error::misconfigured(&self.place, "no host is given")))
    }

    /// Like [`Connector::connect`], during what may be a failover. If only the primary is suitable, it keeps asking all
    /// hosts at once, so that a frozen one does not hide the promotion of another.
    pub(crate) async fn find_server(&self) -> Result<(Client, Transport)> {
        let (hosts, _) = self.credentials();
        if hosts.len() < 2 || hosts[0].get_target_session_attrs() != TargetSessionAttrs::ReadWrite {
            return self.connect(None).await;
        }
        Ok(select_all((0..hosts.len()).map(|index| Box::pin(self.await_host(index)))).await.0)
    }

    async fn await_host(&self, index: usize) -> (Client, Transport) {
        loop {
            let (mut hosts, tls) = self.credentials();
            if let Ok(connected) = self.try_host(index, hosts.swap_remove(index), &tls).await {
                return connected;
            }
            tokio::time::sleep(Duration::from_secs(1)).await;
        }
    }

    async fn try_host(&self, index: usize, mut host: Config, tls: &MakeRustlsConnect) -> Result<(Client, Transport)> {
        let limit = host.get_connect_timeout().copied().unwrap_or(CONNECT_TIMEOUT);
        // Leave time to try a second address of the same host name.
        host.connect_timeout(limit / 2);
        let connected = tokio::time::timeout(limit, Box::pin(connect_to(host, tls)))
            .await
            .map_err(|_| errors::unavailable(&self.place, format!("no response within {} s", limit.as_secs())))?
            .map_err(|error| errors::translate(&self.place, None, &error))?;
        self.preferred.store(index, Relaxed);
        Ok(connected)
    }
}

/// Where TLS is only preferred, a failed handshake or a refusal by `pg_hba.conf` is followed by an attempt without it.
async fn connect_to(mut host: Config, tls: &MakeRustlsConnect) -> Result<(Client, Transport), tokio_postgres::Error> {
    let is_refusal =
        |error: &tokio_postgres::Error| error.code() == Some(&SqlState::INVALID_AUTHORIZATION_SPECIFICATION);
    let first = match host.connect(tls.clone()).await {
        Err(error) if host.get_ssl_mode() == SslMode::Prefer => error,
        result => return result,
    };
    if !is_refusal(&first) && !first.to_string().contains("TLS handshake") {
        return Err(first);
    }
    let second = host.ssl_mode(SslMode::Disable).connect(tls.clone()).await;
    second.map_err(|second| if is_refusal(&second) { first } else { second })
}

/// Runs a connection until it fails, which the next call on its client reports.
///
/// A commit whose wait for a standby is cancelled succeeds with a warning. That ends the connection too, so that the
/// caller sees an unknown outcome.
async fn drive(mut transport: Transport, traffic: Traffic) {
    let mut next = |context: &mut Context<'_>| {
        traffic.note();
        transport.poll_message(context)
    };
    while let Some(Ok(message)) = poll_fn(&mut next).await {
        if let AsyncMessage::Notice(notice) = message {
            // Log the notice under the target that the driver would have used.
            log::info!(target: "tokio_postgres::connection", "{}: {}", notice.severity(), notice.message());
            if notice.routine() == Some("SyncRepWaitForLSN") {
                return;
            }
        }
    }
}

impl Manager for Connector {
    type Type = Connection;
    type Error = Error;

    async fn create(&self) -> Result<Connection> {
        let opened_in = self.generation.load(Relaxed);
        let (client, transport) = self.connect(None).await?;
        let traffic = Traffic::new();
        let task = tokio::spawn(drive(transport, traffic.clone()));
        let (transport, client) = (task.abort_handle(), ClientWrapper::new(client, task));
        let isolation = client.query_typed_one("SHOW default_transaction_isolation", &[]);
        let (isolation, has_ledger) =
            tokio::time::timeout(CONNECT_TIMEOUT, join(isolation, self.sameness.look(&client)))
                .await
                .map_err(|_| errors::unavailable(&self.place, "no response after connecting".into()))?;
        self.sameness.check(&self.place)?;
        let isolation = isolation.map_err(|error| errors::translate(&self.place, None, &error))?;
        let is_read_committed = get::<&str>(&isolation, 0)? == "read committed";
        Ok(Connection {
            client,
            transport,
            traffic,
            tls: self.credentials.lock().unwrap_or_else(PoisonError::into_inner).tls.clone(),
            is_retired: AtomicBool::new(!has_ledger),
            full_at: Arc::clone(&self.full_at),
            is_read_committed,
            place: self.place.clone(),
            opened_in,
            generation: Arc::clone(&self.generation),
        })
    }

    async fn recycle(&self, connection: &mut Connection, _: &Metrics) -> RecycleResult<Error> {
        if connection.is_closed()
            || connection.is_retired.load(Relaxed)
            || connection.opened_in != self.generation.load(Relaxed)
        {
            return Err(RecycleError::message("closed, retired or read-only"));
        }
        Ok(())
    }
}

pub(crate) struct Connection {
    client: ClientWrapper,
    transport: AbortHandle,
    pub(crate) traffic: Traffic,
    tls: MakeRustlsConnect,
    /// It is not used again: a cancel request may arrive late and hit another statement, or it has found no ledger.
    is_retired: AtomicBool,
    full_at: Arc<Mutex<Option<Instant>>>,
    /// The session's default isolation level is the one that the ledger needs.
    pub(crate) is_read_committed: bool,
    place: String,
    opened_in: usize,
    generation: Arc<AtomicUsize>,
}

impl std::fmt::Debug for Connection {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "Connection({})", self.place)
    }
}

impl Connection {
    /// Cancels the running statement, unless it ends soon.
    pub(crate) async fn cancel(&self) {
        let mut idle = std::pin::pin!(self.client.batch_execute(""));
        if tokio::time::timeout(CANCEL_AFTER, &mut idle).await.is_ok() {
            return;
        }
        self.is_retired.store(true, Relaxed);
        // A pooler forwards the request only while the connection is open. If it fails, the lock timeout still applies.
        let cancel = async {
            self.client.cancel_token().cancel_query(self.tls.clone()).await?;
            idle.await
        };
        let _ = tokio::time::timeout(CONNECT_TIMEOUT, Box::pin(cancel)).await;
    }

    /// Closes an unresponsive connection. Others of its generation go to the same server, so they are not reused.
    pub(crate) fn abandon(&self) {
        tracing::warn!(url = self.place, "a connection has gone silent; opening new ones");
        self.generation.fetch_max(self.opened_in + 1, Relaxed);
        self.transport.abort();
    }

    /// Makes the pool look for the primary again if the error comes from a read-only server.
    pub(crate) fn detect_failover(&self, error: &tokio_postgres::Error) {
        if error.code() == Some(&SqlState::READ_ONLY_SQL_TRANSACTION) {
            self.generation.fetch_max(self.opened_in + 1, Relaxed);
        }
    }

    pub(crate) fn error(&self, family: Option<Family>, error: &tokio_postgres::Error) -> Error {
        self.detect_failover(error);
        if error.code() == Some(&SqlState::DISK_FULL) {
            *self.full_at.lock().unwrap_or_else(PoisonError::into_inner) = Some(Instant::now());
        }
        errors::translate(&self.place, family, error)
    }

    /// Translates the error of a statement that commits. If the connection ended, the commit may have happened.
    pub(crate) fn commit_error(&self, family: Option<Family>, error: &tokio_postgres::Error) -> Error {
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
