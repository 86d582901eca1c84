//! What every page needs, and the pages that stand in for errors.

use acta_ops::tokens::Role;
use askama::Template;
use axum::extract::{FromRequestParts, Request};
use axum::http::request::Parts;
use axum::http::{StatusCode, Uri};
use axum::middleware::Next;
use axum::response::{Html, IntoResponse, Response};
use serde_json::Value;

use crate::app::MAX_BODY_BYTES;
use crate::auth::Caller;
use crate::extract::header;
use crate::problem::Problem;

pub(super) type Rendered = Result<Html<String>, Problem>;

/// The `page` field of every template that extends `base.html`.
pub(super) struct Page {
    /// The router's root relative to this page, such as `../..`. Relative links work under any prefix or proxy.
    pub(super) root: String,
    /// The path segment after `/ui/`.
    section: String,
    /// Unknown on an error page.
    caller: Option<Caller>,
}

impl Page {
    fn new(uri: &Uri, caller: Option<Caller>) -> Self {
        let depth = uri.path().matches('/').count().saturating_sub(1);
        let root = if depth == 0 { ".".into() } else { vec![".."; depth].join("/") };
        Self { root, section: uri.path().split('/').nth(2).unwrap_or_default().into(), caller }
    }

    pub(super) fn is_in(&self, section: &str) -> bool {
        self.section == section
    }

    pub(super) fn may_operate(&self) -> bool {
        self.caller.as_ref().is_some_and(|caller| caller.has(Role::Operator))
    }

    pub(super) fn may_add(&self) -> bool {
        self.caller.as_ref().is_some_and(|caller| caller.has(Role::Producer))
    }

    pub(super) fn token_name(&self) -> Option<&str> {
        Some(self.caller.as_ref()?.0.as_ref()?.name.as_str())
    }
}

impl<S: Sync> FromRequestParts<S> for Page {
    type Rejection = Problem;

    async fn from_request_parts(request: &mut Parts, state: &S) -> Result<Self, Problem> {
        let caller = Caller::from_request_parts(request, state).await?;
        Ok(Self::new(&request.uri, Some(caller)))
    }
}

pub(super) fn render(template: &impl Template) -> Rendered {
    template.render().map(Html).map_err(Problem::internal)
}

#[derive(Template)]
#[template(path = "error.html")]
struct ErrorPage<'a> {
    page: Page,
    status: StatusCode,
    detail: &'a str,
}

#[derive(Template)]
#[template(path = "sign_in.html")]
struct SignInPage {
    page: Page,
}

/// Turns a problem into a page for clients that ask for HTML. The sign-in form keeps the requested URL.
pub(super) async fn show_problems(request: Request, next: Next) -> Result<Response, Problem> {
    let wants_html = header(request.headers(), "accept").is_some_and(|types| types.contains("text/html"));
    let page = Page::new(request.uri(), None);
    let response = next.run(request).await;
    if !wants_html || header(response.headers(), "content-type") != Some("application/problem+json") {
        return Ok(response);
    }
    let status = response.status();
    if status == StatusCode::UNAUTHORIZED {
        return Ok((status, [("www-authenticate", "Bearer")], render(&SignInPage { page })?).into_response());
    }
    let body = axum::body::to_bytes(response.into_body(), MAX_BODY_BYTES).await.map_err(Problem::internal)?;
    let problem: Value = serde_json::from_slice(&body).map_err(Problem::internal)?;
    let detail = problem["detail"].as_str().unwrap_or_default();
    Ok((status, render(&ErrorPage { page, status, detail })?).into_response())
}
