//! The HTTP API and the dashboard of the Acta job queue, as an axum [`Router`].
//!
//! ```no_run
//! # async fn example() -> acta::Result<()> {
//! let ledger = acta::Ledger::open("sqlite:acta.db").await?;
//! let app: axum::Router = axum::Router::new().nest("/acta", acta_server::Server::new(&ledger).router());
//! # Ok(()) }
//! ```

mod alerts;
mod anonymous;
mod api;
mod app;
mod auth;
mod bare_names;
mod extract;
mod headers;
mod identity;
mod identity_provider;
mod poll_state;
mod polls;
#[doc(hidden)]
pub mod private;
mod problem;
mod remote;
#[doc(hidden)]
pub mod sign_in;
mod ui;
mod unread;

use std::sync::Arc;

use acta::outbox::Source;
use acta::{Ledger, Name, Namespace};
use axum::Router;
use axum::extract::{DefaultBodyLimit, Request};
use axum::http::{HeaderValue, StatusCode, Uri, header};
use axum::middleware::{Next, from_fn, map_request};
use axum::response::{IntoResponse, Response};
use tokio_util::sync::CancellationToken;
use tower_http::catch_panic::CatchPanicLayer;
use tower_http::set_header::SetResponseHeaderLayer;

use app::{App, Config, MAX_BODY_BYTES, REQUEST_TIMEOUT};
use problem::Problem;

const CONTENT_SECURITY_POLICY: &str = "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; \
    connect-src 'self'; form-action 'self'; base-uri 'none'; frame-ancestors 'none'";

/// Builds the router. Every request needs a token, unless [`Server::allow_anonymous`] is set.
#[must_use]
pub struct Server {
    ledger: Ledger,
    config: Config,
}

impl std::fmt::Debug for Server {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Server").finish_non_exhaustive()
    }
}

impl Server {
    /// A server for this ledger. It never uses the encryption keys of that handle.
    pub fn new(ledger: &Ledger) -> Self {
        Self { ledger: acta_import::with_imports(ledger.serving()), config: Config::default() }
    }

    /// If the ledger has never had a token, treats requests addressed to `localhost` as an operator's.
    ///
    /// Set this only on a loopback listener or behind your own authentication: clients choose their `Host` header.
    pub fn allow_anonymous(mut self, allow: bool) -> Self {
        self.config.allows_anonymous = allow;
        self
    }

    /// Lets [`Server::allow_anonymous`] also open a ledger whose tokens were all revoked before the server started.
    pub fn reopen_after_revocation(mut self, reopen: bool) -> Self {
        self.config.ignores_revocations = reopen;
        self
    }

    /// Treats requests with this secret as an operator's, until the ledger has a token.
    #[doc(hidden)]
    pub fn owner_secret(mut self, secret: Option<&str>) -> Self {
        self.config.owner_digest = secret.map(acta::internal::sha256);
        self
    }

    /// Accepts anonymous requests for this host name too.
    pub fn allow_host(mut self, host: &str) -> Self {
        self.config.hosts.push(host.to_owned());
        self
    }

    /// Shows an outbox and its quarantine. This starts no relay.
    pub fn outbox(mut self, name: Name, source: Arc<dyn Source>) -> Self {
        self.config.outboxes.insert(name, source);
        self
    }

    /// Adds a jobdef that drains may use, and the name of its declared queue. An `orchestrator serve` on the same
    /// ledger must have the jobdef. A token that is bound to queues may use only the jobdefs declared for them.
    pub fn processor(mut self, name: Name, queue: Name) -> Self {
        self.config.processors.insert(name, Some((queue, None)));
        self
    }

    /// Like [`Server::processor`], for a jobdef that is declared for one kind of queue only.
    pub fn processor_on(mut self, name: Name, queue: &Namespace) -> Self {
        self.config.processors.insert(name, Some((queue.name().clone(), Some(queue.family()))));
        self
    }

    /// Like [`Server::processor`], for jobdefs that no token bound to queues may use.
    pub fn processors(mut self, names: impl IntoIterator<Item = Name>) -> Self {
        self.config.processors.extend(names.into_iter().map(|name| (name, None)));
        self
    }

    /// Appends text in Prometheus format, such as a recorder's, to `/metrics`.
    pub fn metrics(mut self, render: impl Fn() -> String + Send + Sync + 'static) -> Self {
        self.config.metrics = Some(Box::new(render));
        self
    }

    /// Ends long polls and event streams once `token` is cancelled, so that a graceful shutdown can finish.
    pub fn shutdown(mut self, token: CancellationToken) -> Self {
        self.config.shutdown = token;
        self
    }

    /// Keeps claims from waiting long once `token` is cancelled, because the server may close at any time after that.
    #[doc(hidden)]
    pub fn stopping(mut self, token: CancellationToken) -> Self {
        self.config.stopping = token;
        self
    }

    /// Lets operators move this clock, which must be the ledger's.
    #[doc(hidden)]
    pub fn test_clock(mut self, clock: Option<Arc<acta::internal::test_clock::TestClock>>) -> Self {
        self.config.test_clock = clock;
        self
    }

    /// Lets people sign in through an identity provider. Such a server allows no anonymous requests.
    #[doc(hidden)]
    pub fn sign_in(mut self, sign_in: Option<sign_in::SignIn>) -> Self {
        self.config.sign_in = sign_in;
        self
    }

    /// The router, to serve or to nest under a path.
    pub fn router<S: Clone + Send + Sync + 'static>(self) -> Router<S> {
        let app = Arc::new(App::new(self.ledger, self.config));
        finish(api::router(&app).merge(ui::router(&app)).merge(remote::router(&app)), app)
    }
}

/// Adds what all routes share.
fn finish<S: Clone + Send + Sync + 'static>(routes: Router<Arc<App>>, app: Arc<App>) -> Router<S> {
    let set = |name, value| SetResponseHeaderLayer::if_not_present(name, HeaderValue::from_static(value));
    routes
        .fallback(unknown_route)
        .method_not_allowed_fallback(async || {
            Problem::new(StatusCode::METHOD_NOT_ALLOWED, "use a method from the Allow header")
        })
        .layer((
            set(header::CONTENT_SECURITY_POLICY, CONTENT_SECURITY_POLICY),
            set(header::X_CONTENT_TYPE_OPTIONS, "nosniff"),
            set(header::CACHE_CONTROL, "no-store"),
            CatchPanicLayer::custom(|_| Problem::internal("a handler panicked").into_response()),
            map_request(unread::discard_rest),
            from_fn(enforce_limits),
            DefaultBodyLimit::max(MAX_BODY_BYTES),
        ))
        .with_state(app)
}

async fn unknown_route(uri: Uri) -> Problem {
    let detail = match uri.path().split('/').collect::<Vec<_>>()[..] {
        ["", "queues", _, _, "lanes" | "robots", _, _, .., "pause" | "resume" | "skip"] => {
            "there is no such route; write a / in a name as %2F, and make sure that no proxy decodes the path"
        }
        _ => "there is no such route; /openapi.json lists them",
    };
    Problem::new(StatusCode::NOT_FOUND, detail)
}

async fn enforce_limits(request: Request, next: Next) -> Result<Response, Problem> {
    let template = request.extensions().get::<axum::extract::MatchedPath>();
    if request.method() == "POST" && template.is_some_and(|template| api::attachments::is_upload(template.as_str())) {
        return Ok(next.run(request).await);
    }
    let length = headers::header(request.headers(), "content-length").and_then(|length| length.parse().ok());
    if length > Some(MAX_BODY_BYTES) {
        return Err(Problem::too_large());
    }
    tokio::time::timeout(REQUEST_TIMEOUT, next.run(request)).await.map_err(|_| {
        let detail =
            format!("the request took more than {} s; a write may still have happened", REQUEST_TIMEOUT.as_secs());
        Problem::new(StatusCode::REQUEST_TIMEOUT, detail)
    })
}
