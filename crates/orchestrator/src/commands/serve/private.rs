//! `private-server`: the server that a Python or TypeScript client starts for a database URL.
//!
//! The client writes a [`Request`] to stdin, where other users cannot read the URL's password. The server answers on
//! stdout with its address and secret, and then with its log. Each further line of stdin is an outbox that the client
//! has written to, in case it exits before it can announce that by a request.

use std::net::Ipv4Addr;
use std::path::PathBuf;
use std::time::Duration;

use acta::outbox::TableName;
use acta_core::Error;
use acta_server::private::{PrivateServer, Setup};
use acta_store::Address;
use acta_store::private;
use anyhow::Result;
use serde::Deserialize;
use tokio::net::TcpListener;

use super::listener;
use crate::background::{self, Stream};
use crate::exit::{CliError, Exit};
use crate::parent::Parent;
use crate::platform::programs::Programs;

const RELEASE: &str = env!("CARGO_PKG_VERSION");

/// Later clients may add fields.
#[derive(Deserialize)]
struct Request {
    url: String,
    /// Where a relative path starts.
    folder: PathBuf,
    release: String,
    #[serde(default)]
    outboxes: Vec<Outbox>,
    /// The value of `ACTA_WORKER_MARK` in the programs that the client's handlers start.
    mark: Option<String>,
    /// The PEM certificates of the issuers that the client's runtime trusts.
    authorities: Option<String>,
}

#[derive(Deserialize)]
struct Outbox {
    source: String,
    table: String,
}

impl Request {
    fn setup(&self) -> acta_core::Result<Setup> {
        let open = |Outbox { source, table }: &Outbox| {
            let file = source.starts_with("sqlite:").then(|| private::address(source, &self.folder)).transpose()?;
            acta::internal::private::Outbox::open(
                &file.as_ref().map_or_else(|| source.clone(), Address::to_string),
                &TableName::new(table)?,
            )
        };
        Ok(Setup {
            may_migrate: may_migrate()?,
            address: private::address(&self.url, &self.folder)?,
            outboxes: self.outboxes.iter().map(open).collect::<Result<_, _>>()?,
        })
    }
}

pub(crate) async fn private_server() -> Result<Exit> {
    let misuse =
        || CliError::new(Exit::Usage, "only a client starts a private server").hint("use `orchestrator serve`");
    let (parent, mut line) = (Parent::adopt()?.ok_or_else(misuse)?, String::new());
    std::io::stdin().read_line(&mut line)?;
    let mut request: Request = serde_json::from_str(&line).map_err(|_| misuse())?;
    if request.release != RELEASE {
        let binary = std::env::current_exe().unwrap_or_default();
        tracing::warn!(
            "the client is of release {}, but {} is of {RELEASE}; install both from the same release",
            request.release,
            binary.display()
        );
    }
    request.authorities.take().into_iter().for_each(private::trust);
    let programs = Programs::of(parent.id(), request.mark.as_deref());
    let (noted, outboxes) = std::sync::mpsc::channel();
    let ended = parent.watch(move |line| drop(serde_json::from_slice(&line).map(|file| noted.send(file))))?;
    let secret = acta::internal::random_hex::<24>()?;
    let server = PrivateServer::new(request.setup(), &secret, ended.clone());
    let socket = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await?;
    let ready = serde_json::json!({ "url": format!("http://{}", socket.local_addr()?), "token": secret });
    background::print(Stream::Out, ready.to_string());
    let serving = async {
        listener::serve(socket.into_std()?, None, server.router(), ended, Duration::ZERO).await?;
        // The server has more to do after the last request.
        std::future::pending().await
    };
    tokio::select! {
        result = server.run(programs.end(), move || outboxes.try_iter().collect()) => Ok(result.map(|()| Exit::Done)?),
        never = programs.watch(|| server.workers_since()) => match never {},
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
