//! The HTTP listener.

use std::net::TcpListener;
use std::time::Duration;

use acta::Ledger;
use acta_server::Server;
use anyhow::Result;
use axum_server::accept::NoDelayAcceptor;
use axum_server::tls_rustls::{RustlsAcceptor, RustlsConfig};
use hyper_util::rt::TokioTimer;
use tokio_util::sync::CancellationToken;

use crate::args::ServeArgs;
use crate::exit::{CliError, Exit};

/// How long a client may take to send its headers, and how long an idle connection stays open.
const HEADER_TIMEOUT: Duration = Duration::from_secs(75);

pub(super) struct Listener {
    socket: TcpListener,
    tls: Option<RustlsConfig>,
    allows_anonymous: bool,
}

impl Listener {
    pub(super) async fn bind(ledger: &Ledger, args: &ServeArgs) -> Result<Self> {
        let (address, has_tokens) = (args.listen, !acta_ops::tokens::list(ledger).await?.is_empty());
        if !address.ip().is_loopback() && !has_tokens {
            let hint = "create one with `orchestrator tokens create admin --role operator`";
            return Err(CliError::new(Exit::Usage, format!("refusing to listen on {address} without tokens"))
                .hint(hint)
                .into());
        }
        let mut tls = None;
        if let Some((certificate, key)) = args.tls_cert.as_ref().zip(args.tls_key.as_ref()) {
            tls = Some(RustlsConfig::from_pem_file(certificate, key).await.map_err(|error| {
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
            CliError::new(Exit::Unavailable, format!("cannot listen on {address}: {error}"))
                .hint("choose another address with --listen")
        })?;
        // Revoking the last token does not open a server that started with tokens.
        Ok(Self { socket: socket.into_std()?, tls, allows_anonymous: !has_tokens })
    }

    pub(super) fn url(&self) -> Result<String> {
        Ok(format!("{}://{}", if self.tls.is_some() { "https" } else { "http" }, self.socket.local_addr()?))
    }

    /// Serves until `stop`, then gives open requests `grace` to finish.
    pub(super) async fn run(self, server: Server, stop: CancellationToken, grace: Duration) -> Result<()> {
        let service =
            server.allow_anonymous(self.allows_anonymous).shutdown(stop.clone()).router::<()>().into_make_service();
        let handle = axum_server::Handle::new();
        let mut http = axum_server::from_tcp(self.socket)?.handle(handle.clone());
        http.http_builder().http1().timer(TokioTimer::new()).header_read_timeout(HEADER_TIMEOUT);
        tokio::spawn(async move {
            stop.cancelled().await;
            handle.graceful_shutdown(Some(grace));
        });
        Ok(match self.tls {
            Some(tls) => http.acceptor(RustlsAcceptor::new(tls).acceptor(NoDelayAcceptor::new())).serve(service).await,
            None => http.acceptor(NoDelayAcceptor::new()).serve(service).await,
        }?)
    }
}
