//! Who makes a request, and what they may do.

use std::net::IpAddr;
use std::time::Duration;

use acta_core::store::{Claimant, JobQuery};
use acta_core::{Label, Namespace};
use acta_ops::audit::Author;
use acta_ops::jobs::Filter;
use acta_ops::tokens::{self, Role, Token};
use axum::extract::FromRequestParts;
use axum::http::StatusCode;
use axum::http::request::Parts;
use axum::http::uri::Authority;

use crate::app::{App, SECOND};
use crate::extract::header;
use crate::problem::Problem;

pub(crate) const COOKIE: &str = "acta_token";
/// Another site's page cannot send this header without a CORS preflight, which the server never grants.
const CSRF_HEADER: &str = "acta-dashboard";

/// What a route requires. An operator has every role.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Access {
    Public,
    /// Any token, for the queues that it is bound to.
    Read,
    Role(Role),
    /// The role, and no binding to queues.
    Global(Role),
}

/// The token of a request, or none on a server that allows anonymous requests.
#[derive(Clone, Debug)]
pub(crate) struct Caller(pub(crate) Option<Token>);

impl Caller {
    pub(crate) async fn authenticate(app: &App, request: &Parts) -> Result<Self, Problem> {
        let bearer = header(&request.headers, "authorization").and_then(|value| value.split_once(' '));
        let bearer =
            bearer.filter(|(scheme, _)| scheme.eq_ignore_ascii_case("bearer")).map(|(_, secret)| secret.trim());
        let caller = Self::of_secret(app, bearer.or_else(|| cookie(request))).await?;
        if caller.0.is_none() {
            check_host(app, request)?;
            check_origin(request)?;
        } else if bearer.is_none() && !request.method.is_safe() && !request.headers.contains_key(CSRF_HEADER) {
            return Err(Problem::forbidden("a write with a session cookie needs the Acta-Dashboard header"));
        }
        Ok(caller)
    }

    pub(crate) async fn of_secret(app: &App, secret: Option<&str>) -> Result<Self, Problem> {
        let digest = secret.map(acta_ops::sha256);
        // Reload on a miss, so that a new token works at once.
        for max_age in [SECOND, Duration::ZERO] {
            let tokens = app.tokens.get(max_age, tokens::list(&app.ledger)).await.map_err(hidden)?;
            if !tokens.is_empty() {
                app.has_seen_tokens.get_or_init(|| ());
            }
            match tokens.iter().find(|stored| Some(&stored.sha256) == digest.as_ref()) {
                Some(stored) => return Ok(Self(Some(stored.token.clone()))),
                None if digest.is_some() && !max_age.is_zero() => {}
                None if app.has_seen_tokens.get().is_none() && app.config.allows_anonymous => return Ok(Self(None)),
                None => break,
            }
        }
        let detail = "send a valid token as `Authorization: Bearer TOKEN`; `orchestrator tokens create` makes one";
        Err(Problem::new(StatusCode::UNAUTHORIZED, detail))
    }

    pub(crate) fn has(&self, role: Role) -> bool {
        self.0.as_ref().is_none_or(|token| token.roles.contains(&role) || token.roles.contains(&Role::Operator))
    }

    pub(crate) fn require(&self, access: Access) -> Result<(), Problem> {
        match access {
            Access::Role(role) | Access::Global(role) if !self.has(role) => {
                Err(Problem::forbidden(format!("this needs a token with the {} role", role.name())))
            }
            Access::Global(_) if !self.bound_to().is_empty() => {
                Err(Problem::forbidden("this needs a token that is not bound to queues"))
            }
            _ => Ok(()),
        }
    }

    fn bound_to(&self) -> &[Namespace] {
        self.0.as_ref().map_or(&[], |token| &token.queues)
    }

    pub(crate) fn sees(&self, queue: &Namespace) -> bool {
        self.bound_to().is_empty() || self.bound_to().contains(queue)
    }

    pub(crate) fn require_queue(&self, queue: &Namespace) -> Result<(), Problem> {
        if self.sees(queue) { Ok(()) } else { Err(Problem::forbidden("this token is bound to other queues")) }
    }

    /// The filter as a query over the queues that the caller may see.
    pub(crate) fn query(&self, app: &App, filter: &Filter, limit: usize) -> Result<JobQuery, Problem> {
        let mut query = filter.query(app.now(), limit)?;
        query.filter.namespace.iter().try_for_each(|queue| self.require_queue(queue))?;
        query.within = self.bound_to().to_vec();
        Ok(query)
    }

    pub(crate) fn name(&self) -> &str {
        self.0.as_ref().map_or("anonymous", |token| token.name.as_str())
    }

    pub(crate) fn author(&self, reason: Option<String>) -> Result<Author, Problem> {
        Ok(Author::new(Some(self.name()), reason)?)
    }

    /// The name that jobs are claimed under. It starts with the token's, so that no token can act for another.
    pub(crate) fn robot(&self, robot: Label) -> Result<Label, Problem> {
        match &self.0 {
            Some(token) if robot.as_str().split('/').next() != Some(token.name.as_str()) => {
                Ok(Label::new("robot", &format!("{}/{robot}", token.name))?)
            }
            _ => Ok(robot),
        }
    }
}

pub(crate) fn claimant(robot: &Label, fence: u64) -> Claimant {
    Claimant { fence: Some(fence), robot: Some(robot.clone()) }
}

/// A ledger error for a caller who is not authenticated: the details go to the log only.
pub(crate) fn hidden(error: impl std::fmt::Display) -> Problem {
    tracing::warn!(%error, "the ledger is unavailable");
    Problem::new(StatusCode::SERVICE_UNAVAILABLE, "the ledger is unavailable; see the server's log")
}

impl<S: Sync> FromRequestParts<S> for Caller {
    type Rejection = Problem;

    async fn from_request_parts(request: &mut Parts, _: &S) -> Result<Self, Problem> {
        request.extensions.get().cloned().ok_or_else(|| Problem::internal("a public route asked for its caller"))
    }
}

fn cookie(request: &Parts) -> Option<&str> {
    let lines = request.headers.get_all("cookie").iter().filter_map(|line| line.to_str().ok());
    lines.flat_map(|line| line.split(';')).find_map(|pair| pair.trim().strip_prefix(COOKIE)?.strip_prefix('='))
}

fn authority(request: &Parts) -> &str {
    header(&request.headers, "host").or(request.uri.authority().map(Authority::as_str)).unwrap_or_default()
}

/// Defeats DNS rebinding, where another site's name is made to resolve to this machine.
fn check_host(app: &App, request: &Parts) -> Result<(), Problem> {
    let is_allowed = authority(request).parse::<Authority>().is_ok_and(|authority| {
        let host = authority.host();
        host.trim_matches(['[', ']']).parse::<IpAddr>().is_ok_and(|address| address.is_loopback())
            || app
                .config
                .hosts
                .iter()
                .map(String::as_str)
                .chain(["localhost"])
                .any(|name| name.eq_ignore_ascii_case(host))
    });
    if is_allowed {
        Ok(())
    } else {
        Err(Problem::forbidden("without tokens, the Host must be localhost; create a token"))
    }
}

pub(crate) fn check_origin(request: &Parts) -> Result<(), Problem> {
    // A proxy may rewrite Host. Browsers state the relation themselves.
    let is_same = header(&request.headers, "sec-fetch-site") == Some("same-origin")
        || header(&request.headers, "origin")
            .is_none_or(|origin| origin.split_once("://").is_some_and(|(_, host)| host == authority(request)));
    if is_same { Ok(()) } else { Err(Problem::forbidden("requests from another origin are refused")) }
}
