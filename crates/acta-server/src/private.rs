//! The API of a private server. It admits only the holder of its secret, and opens the ledger at the first request.

use std::sync::{Arc, OnceLock};
use std::time::Duration;

use acta::internal::private::PrivateLedger;
use acta::internal::sha256;
use acta_core::{Error, Result};
use acta_store::Address;
use axum::Router;
use axum::extract::{Request, State};
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;
use tower_service::Service;

use crate::app::{App, Cached, Config};
use crate::extract::header;
use crate::problem::Problem;

/// How long a request waits for the ledger to open. A client gives up on a silent server soon after that.
const OPEN_WAIT: Duration = Duration::from_secs(8);

struct Open {
    ledger: Arc<PrivateLedger>,
    app: Arc<App>,
    api: Router,
}

pub struct PrivateServer {
    /// An invalid URL is reported like a wrong password: as the answer to each request.
    address: Result<Address>,
    may_migrate: bool,
    /// The digest of the `Authorization` header that it accepts.
    authorization: String,
    attempts: Cached<()>,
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
    pub fn new(address: Result<Address>, may_migrate: bool, secret: &str, shutdown: CancellationToken) -> Arc<Self> {
        Arc::new(Self {
            address,
            may_migrate,
            authorization: sha256(format!("Bearer {secret}")),
            attempts: Cached::default(),
            open: OnceLock::new(),
            has_opened: CancellationToken::new(),
            is_stale: CancellationToken::new(),
            shutdown,
        })
    }

    pub fn router(self: &Arc<Self>) -> Router {
        Router::new().fallback(answer).with_state(Arc::clone(self))
    }

    /// Does the background work until the shutdown, and then takes back the jobs of the client's workers. After an
    /// error, the process must end, so that the client starts another.
    pub async fn run(&self) -> Result<()> {
        self.shutdown.run_until_cancelled(self.has_opened.cancelled()).await;
        let Some(Open { ledger, app, .. }) = self.open.get() else { return Ok(()) };
        let reported = async {
            self.shutdown.cancelled().await;
            let _no_claims = app.polls.after_last_claim().await;
            if let Err(error) = ledger.report_deaths().await {
                tracing::warn!(%error, "could not take back the jobs of the process that has ended");
            }
        };
        self.is_stale.run_until_cancelled(Box::pin(ledger.run(reported))).await.unwrap_or_else(|| ledger.check())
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
            let ledger = Arc::new(PrivateLedger::open(&self.address.clone()?, self.may_migrate).await?);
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

async fn answer(State(server): State<Arc<PrivateServer>>, request: Request) -> Result<Response, Problem> {
    if header(request.headers(), "authorization").map(sha256).as_ref() != Some(&server.authorization) {
        return Err(Problem::new(StatusCode::UNAUTHORIZED, "this server is private to the process that started it"));
    }
    let open = server.opened().await?;
    open.ledger.check().inspect_err(|_| server.is_stale.cancel())?;
    Ok(open.api.clone().call(request).await.into_response())
}
