//! The HTTP listener.

use std::net::TcpListener;
use std::time::Duration;

use acta::Ledger;
use acta::internal::tokens;
use acta_server::Server;
use acta_store::health::Recurring;
use anyhow::Result;
use axum::Router;
use axum_server::tls_rustls::RustlsAcceptor;
use hyper_util::rt::TokioTimer;
use tokio_util::sync::CancellationToken;

use super::certificates::Certificates;
use super::stalls::{Acceptor, STALL_TIMEOUT};
use crate::args::ServeArgs;
use crate::exit::{CliError, Exit};
use crate::owner_secret::OwnerSecret;

const ADDRESS_TAKEN: &str = "if another orchestrator runs there, your clients are using its ledger; stop it, or choose \
    another address with --listen and put that into ACTA_URL";

/// How long a client may take to send its headers, and how long an idle connection stays open.
const HEADER_TIMEOUT: Duration = Duration::from_secs(75);

const CREATE_TOKEN: &str = "`orchestrator tokens create admin --role operator`";

pub(super) struct Listener {
    socket: TcpListener,
    tls: Option<Certificates>,
    allows_anonymous: bool,
    /// Whether it is open although the ledger has had tokens.
    is_reopened: bool,
    secret: Option<OwnerSecret>,
}

impl Listener {
    pub(super) async fn bind(ledger: &Ledger, args: &ServeArgs, has_sign_in: bool) -> Result<Self> {
        if has_sign_in && args.allow_anonymous {
            return Err(
                CliError::new(Exit::Usage, "a server with [sign_in] is never open; remove --allow-anonymous").into()
            );
        } else if has_sign_in && !tokens::were_revoked(ledger).await? {
            // Keep the ledger closed even to a server that is started without the settings file by mistake.
            tokens::close(ledger).await?;
        }
        tokens::note_restore(ledger).await?;
        let (address, has_tokens) = (args.listen, !tokens::list(ledger).await?.is_empty());
        if !address.ip().is_loopback() && !has_tokens && !has_sign_in {
            let hint = format!("create one with {CREATE_TOKEN}");
            return Err(CliError::new(Exit::Usage, format!("refusing to listen on {address} without tokens"))
                .hint(hint)
                .into());
        }
        let mut tls = None;
        if let Some((certificate, key)) = args.tls_cert.as_ref().zip(args.tls_key.as_ref()) {
            tls = Some(Certificates::load([certificate.clone(), key.clone()]).await.map_err(|error| {
                CliError::new(
                    Exit::Usage,
                    format!("--tls-cert and --tls-key must be a matching pair of PEM files: {error}"),
                )
            })?);
        } else if !address.ip().is_loopback() {
            tracing::warn!("tokens are sent unencrypted; set --tls-cert and --tls-key, or use a TLS proxy");
        }
        crate::platform::raise_open_file_limit();
        let socket = tokio::net::TcpListener::bind(address).await.map_err(|error| {
            CliError::new(Exit::Unavailable, format!("cannot listen on {address}: {error}")).hint(
                if error.kind() == std::io::ErrorKind::AddrInUse {
                    ADDRESS_TAKEN
                } else {
                    "choose another address with --listen"
                },
            )
        })?;
        let allows_anonymous = args.allow_anonymous && !has_tokens;
        if allows_anonymous {
            tracing::warn!("this server is open: every local caller is an operator; {CREATE_TOKEN} closes it");
        }
        let is_reopened = allows_anonymous && tokens::find_revocations(ledger).await?;
        let needs_secret = !(allows_anonymous || has_tokens || has_sign_in);
        let secret = needs_secret.then(|| OwnerSecret::publish(socket.local_addr()?)).transpose()?;
        Ok(Self { socket: socket.into_std()?, tls, allows_anonymous, is_reopened, secret })
    }

    pub(super) fn url(&self) -> Result<String> {
        Ok(format!("{}://{}", if self.tls.is_some() { "https" } else { "http" }, self.socket.local_addr()?))
    }

    /// What its owner needs while the ledger has no tokens.
    pub(super) fn secret(&self) -> Option<&str> {
        self.secret.as_ref().map(OwnerSecret::text)
    }

    /// Serves until `stop`, then gives open requests `grace` to finish.
    pub(super) async fn run(self, server: Server, stop: CancellationToken, grace: Duration) -> Result<()> {
        let server = server.allow_anonymous(self.allows_anonymous).reopen_after_revocation(self.is_reopened);
        let router = server.owner_secret(self.secret()).shutdown(stop.clone()).router();
        // Withdraw the secret before the port is free for another user's listener.
        let (secret, withdrawn) = (self.secret, CancellationToken::new());
        let withdraw = async {
            stop.cancelled().await;
            drop(secret);
            withdrawn.cancel();
            Ok(())
        };
        tokio::try_join!(serve(self.socket, self.tls, router, withdrawn.clone(), grace), withdraw).map(drop)
    }
}

pub(super) async fn serve(
    socket: TcpListener,
    tls: Option<Certificates>,
    router: Router,
    stop: CancellationToken,
    grace: Duration,
) -> Result<()> {
    static REFUSED: Recurring = Recurring::new("cannot accept connections");
    let service = router.into_make_service();
    let handle = axum_server::Handle::new();
    let mut http = axum_server::from_tcp(socket)?
        .handle(handle.clone())
        .first_request_timeout(HEADER_TIMEOUT)
        .accept_error_handler(|client, error| {
            // An error with a client address affects only that client, such as a failed handshake.
            if client.is_none() {
                REFUSED.warn(error);
            }
        });
    http.http_builder().http1().timer(TokioTimer::new()).header_read_timeout(HEADER_TIMEOUT);
    // HTTP/2 flow control stalls a response before the socket fills up, so detect dead clients with pings.
    http.http_builder()
        .http2()
        .timer(TokioTimer::new())
        .keep_alive_interval(STALL_TIMEOUT)
        .keep_alive_timeout(STALL_TIMEOUT);
    tokio::spawn(async move {
        stop.cancelled().await;
        handle.graceful_shutdown(Some(grace));
    });
    Ok(match tls {
        Some(tls) => {
            let acceptor = RustlsAcceptor::new(tls.config.clone()).acceptor(Acceptor);
            tokio::spawn(tls.keep_current());
            http.acceptor(acceptor).serve(service).await
        }
        None => http.acceptor(Acceptor).serve(service).await,
    }?)
}
