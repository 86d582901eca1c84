//! The API of a private server. It admits only the holder of its secret, and opens the ledger at the first request.

mod channel;

use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};

use acta::internal::private::{Outbox, OutboxFile, PrivateLedger};
use acta::internal::sha256;
use acta_core::{Error, Result};
use acta_store::Address;
use axum::Router;
use axum::extract::{FromRequest as _, Request, State};
use axum::http::header::{CONNECTION, UPGRADE};
use axum::http::{HeaderValue, StatusCode};
use axum::response::{IntoResponse, Response};
use futures_util::FutureExt as _;
use hyper_util::rt::TokioIo;
use serde::Deserialize;
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;
use tower_service::Service;

use crate::app::{App, Cached, Config};
use crate::extract::Body;
use crate::headers::header;
use crate::identity;
use crate::problem::Problem;

/// How long a request waits for the ledger to open. A client gives up on a silent server soon after that.
const OPEN_WAIT: Duration = Duration::from_secs(8);

#[derive(Clone)]
struct Open {
    ledger: Arc<PrivateLedger>,
    app: Arc<App>,
    api: Router,
}

impl Open {
    /// Has the outbox relayed to this ledger, unless the client expects another. Returns the ledger's id.
    async fn announce(&self, NotedOutbox { file, ledger }: NotedOutbox) -> Result<Option<HeaderValue>, Problem> {
        let id = self.app.ledger_id.require(&self.app.ledger, ledger.as_deref()).await?;
        self.ledger.outboxes().announce(file).await?;
        Ok(id)
    }
}

/// An outbox that a client has written to.
#[derive(Clone, Debug, Deserialize)]
pub struct NotedOutbox {
    #[serde(flatten)]
    file: OutboxFile,
    /// The id of the ledger that the client has used.
    ledger: Option<String>,
}

/// What a client has asked its server for.
#[derive(Clone, Debug)]
pub struct Setup {
    pub address: Address,
    pub may_migrate: bool,
    /// The outboxes to relay while the client has a worker.
    pub outboxes: Vec<Outbox>,
}

pub struct PrivateServer {
    /// An invalid URL is reported like a wrong password: as the answer to each request.
    setup: Result<Setup>,
    /// The digest of the `Authorization` header that it accepts.
    authorization: String,
    attempts: Cached<()>,
    /// How many are open.
    channels: AtomicUsize,
    open: OnceLock<Open>,
    has_opened: CancellationToken,
    /// Cancelled once a request has found that the ledger has to be opened again.
    is_stale: CancellationToken,
    shutdown: CancellationToken,
}

impl std::fmt::Debug for PrivateServer {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("PrivateServer").finish_non_exhaustive()
    }
}

impl PrivateServer {
    /// Cancel `shutdown` once the client's process has ended.
    pub fn new(setup: Result<Setup>, secret: &str, shutdown: CancellationToken) -> Arc<Self> {
        Arc::new(Self {
            setup,
            authorization: sha256(format!("Bearer {secret}")),
            attempts: Cached::default(),
            channels: AtomicUsize::new(0),
            open: OnceLock::new(),
            has_opened: CancellationToken::new(),
            is_stale: CancellationToken::new(),
            shutdown,
        })
    }

    pub fn router(self: &Arc<Self>) -> Router {
        Router::new().fallback(admit).with_state(Arc::clone(self))
    }

    /// When the client's first worker began, if it has one that has not signed off.
    pub fn workers_since(&self) -> Option<Instant> {
        self.open.get()?.ledger.workers_since()
    }

    /// Does the background work until the shutdown. If workers have died, it then runs `end_programs` and takes back
    /// their jobs. After an error, the process must end, so that the client starts another.
    ///
    /// At the shutdown, `noted` gives the outboxes that the client has written to, and may not have announced.
    pub async fn run(
        self: &Arc<Self>,
        end_programs: impl Future<Output = ()>,
        noted: impl FnOnce() -> Vec<NotedOutbox>,
    ) -> Result<()> {
        let noted = std::cell::LazyCell::new(noted);
        self.shutdown.run_until_cancelled(self.has_opened.cancelled()).await;
        if self.open.get().is_none()
            && let Some(last) = noted.last()
            && !self.is_gone(last.ledger.as_deref()).await
        {
            self.attempts.get(Duration::ZERO, self.try_open()).await?;
        }
        let Some(open @ Open { ledger, app, .. }) = self.open.get() else { return Ok(()) };
        let reported = async {
            self.shutdown.cancelled().await;
            if ledger.has_workers() {
                end_programs.await;
            }
            let _no_claims = app.polls.after_last_claim().await;
            if let Err(error) = ledger.report_deaths().await {
                tracing::warn!(%error, "could not take back the jobs of the process that has ended");
            }
            for outbox in noted.iter() {
                if let Err(Problem { detail: error, .. }) = open.announce(outbox.clone()).await {
                    tracing::warn!(%error, "could not announce an outbox of the process that has ended");
                }
            }
            ledger.outboxes().end().await;
        };
        self.is_stale.run_until_cancelled(Box::pin(ledger.run(reported))).await.unwrap_or_else(|| ledger.check())
    }

    /// Serves the channel that a request asks for.
    fn open_channel(self: Arc<Self>, request: Request) -> Response {
        tokio::spawn(async move {
            let Ok(stream) = hyper::upgrade::on(request).await else { return };
            self.channels.fetch_add(1, Ordering::SeqCst);
            let answer = |request| answer(Arc::clone(&self), request).map(IntoResponse::into_response);
            // After any other error the client has gone, or will connect again.
            if let Err(error) = channel::serve(TokioIo::new(stream), answer).await
                && error.kind() == std::io::ErrorKind::InvalidData
            {
                tracing::warn!(%error, "a channel has ended with a frame that cannot be read");
            }
            if self.channels.fetch_sub(1, Ordering::SeqCst) == 1
                && let Some(open) = self.open.get()
            {
                open.ledger.rest(|| self.channels.load(Ordering::SeqCst) == 0).await;
            }
        });
        (StatusCode::SWITCHING_PROTOCOLS, [(CONNECTION, "upgrade"), (UPGRADE, channel::PROTOCOL)]).into_response()
    }

    /// Whether opening would create an empty ledger in the place of the one that the client has used.
    async fn is_gone(&self, expected: Option<&str>) -> bool {
        let (None, Ok(setup), Some(_)) = (self.open.get(), &self.setup, expected) else { return false };
        Box::pin(timeout(OPEN_WAIT, setup.address.exists())).await == Ok(Ok(false))
    }

    async fn opened(self: &Arc<Self>) -> Result<&Open, Problem> {
        if let Some(open) = self.open.get() {
            return Ok(open);
        }
        let server = Arc::clone(self);
        // It outlives a caller that hangs up. Otherwise a long migration would begin again for ever.
        let attempt = tokio::spawn(async move { server.attempts.get(Duration::ZERO, server.try_open()).await });
        let still_opening = "the private server is still connecting to the ledger, or migrating it";
        let attempt = timeout(OPEN_WAIT, attempt).await;
        let attempt = attempt.map_err(|_| Problem::new(StatusCode::SERVICE_UNAVAILABLE, still_opening))?;
        attempt.map_err(Problem::internal)?.map_err(of_opening)?;
        self.open.get().ok_or_else(|| Problem::internal("the ledger is not open"))
    }

    async fn try_open(&self) -> Result<()> {
        if self.open.get().is_none() {
            let Setup { address, may_migrate, outboxes } = self.setup.clone()?;
            let ledger = Arc::new(PrivateLedger::open(&address, may_migrate, outboxes).await?);
            let config =
                Config { private: Some(Arc::clone(&ledger)), shutdown: self.shutdown.clone(), ..Config::default() };
            let app = Arc::new(App::new(ledger.ledger().relaying(), config));
            let api = crate::finish(crate::api::router(&app), Arc::clone(&app));
            self.open.get_or_init(|| Open { ledger, app, api });
            self.has_opened.cancel();
        }
        Ok(())
    }
}

/// A client waits out an outage, but must hear at once of a fault that only its user can mend.
fn of_opening(error: Error) -> Problem {
    if error.is_unavailable() && !error.is_permanent() { error.into() } else { Problem::misconfigured(&error) }
}

async fn admit(State(server): State<Arc<PrivateServer>>, request: Request) -> Result<Response, Problem> {
    if header(request.headers(), "authorization").map(sha256).as_ref() != Some(&server.authorization) {
        return Err(Problem::new(StatusCode::UNAUTHORIZED, "this server is private to the process that started it"));
    }
    if header(request.headers(), "upgrade") == Some(channel::PROTOCOL) {
        return Ok(server.open_channel(request));
    }
    answer(server, request).await
}

async fn answer(server: Arc<PrivateServer>, request: Request) -> Result<Response, Problem> {
    // It needs no ledger, so a server that does not answer it has hung.
    if request.uri().path() == "/private/ping" {
        return Ok(StatusCode::NO_CONTENT.into_response());
    }
    if server.is_gone(identity::expected(request.headers())).await {
        return Err(identity::replaced());
    }
    let open = server.opened().await?;
    open.ledger.check().inspect_err(|_| server.is_stale.cancel())?;
    if request.uri().path() == "/private/outbox" {
        return Box::pin(announce(open.clone(), request)).await;
    }
    Ok(open.api.clone().call(request).await.into_response())
}

async fn announce(open: Open, request: Request) -> Result<Response, Problem> {
    let ledger = identity::expected(request.headers()).map(String::from);
    let Body(file) = Body::<OutboxFile>::from_request(request, &open.app).await?;
    // It outlives a caller that hangs up, whose own transaction may be locking the ledger.
    let announced = tokio::spawn(async move { open.announce(NotedOutbox { file, ledger }).await });
    let id = announced.await.map_err(Problem::internal)??;
    Ok((StatusCode::NO_CONTENT, id.map(|id| [(identity::HEADER, id)]), ()).into_response())
}
