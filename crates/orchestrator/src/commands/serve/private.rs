//! `private-server`: the server that a Python or TypeScript client starts for a database URL.
//!
//! The client writes a [`Request`] to stdin, where other users cannot read the URL's password. The server answers on
//! stdout with its address and secret, and then with its log.

use std::net::Ipv4Addr;
use std::path::PathBuf;
use std::time::Duration;

use acta_core::Error;
use acta_server::private::PrivateServer;
use anyhow::Result;
use serde::Deserialize;
use tokio::net::TcpListener;

use super::listener;
use crate::background::{self, Stream};
use crate::exit::{CliError, Exit};
use crate::parent::Parent;

const RELEASE: &str = env!("CARGO_PKG_VERSION");

/// Later clients may add fields.
#[derive(Deserialize)]
struct Request {
    url: String,
    /// Where a relative path starts.
    folder: PathBuf,
    release: String,
}

pub(crate) async fn private_server() -> Result<Exit> {
    let misuse =
        || CliError::new(Exit::Usage, "only a client starts a private server").hint("use `orchestrator serve`");
    let (parent, mut line) = (Parent::adopt()?.ok_or_else(misuse)?, String::new());
    std::io::stdin().read_line(&mut line)?;
    let request: Request = serde_json::from_str(&line).map_err(|_| misuse())?;
    if request.release != RELEASE {
        let binary = std::env::current_exe().unwrap_or_default();
        tracing::warn!(
            "the client is of release {}, but {} is of {RELEASE}; install both from the same release",
            request.release,
            binary.display()
        );
    }
    let (ended, secret) = (parent.watch()?, acta::internal::random_hex::<24>()?);
    let may_migrate = may_migrate();
    let address =
        may_migrate.clone().and_then(|_| acta_store::internal::private::address(&request.url, &request.folder));
    let server = PrivateServer::new(address, may_migrate == Ok(true), &secret, ended.clone());
    let socket = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await?;
    let ready = serde_json::json!({ "url": format!("http://{}", socket.local_addr()?), "token": secret });
    background::print(Stream::Out, ready.to_string());
    let serving = async {
        listener::serve(socket.into_std()?, None, server.router(), ended, Duration::ZERO).await?;
        // The server has more to do after the last request.
        std::future::pending().await
    };
    tokio::select! {
        result = server.run() => Ok(result.map(|()| Exit::Done)?),
        failure = serving => failure,
    }
}

fn may_migrate() -> acta_core::Result<bool> {
    match std::env::var("ACTA_MIGRATE").unwrap_or_default().to_lowercase().as_str() {
        "" | "true" | "1" => Ok(true),
        "false" | "0" => Ok(false),
        other => Err(Error::invalid("ACTA_MIGRATE", other, "must be true or false")),
    }
}
