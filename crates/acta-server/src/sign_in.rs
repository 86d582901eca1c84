//! Signing in through an identity provider. The browser keeps the attempt in a cookie, so any server can finish it, and
//! a stranger's request writes nothing to the ledger.

use acta::internal::random_hex;
use axum::extract::{Query, State};
use axum::http::StatusCode;
use axum::http::request::Parts;
use axum::response::{AppendHeaders, IntoResponse, Redirect, Response};
use cookie::time::Duration;
use cookie::{Cookie, SameSite};
use serde::Deserialize;

use crate::app::{App, AppState};
use crate::auth::{COOKIE, hidden};
use crate::headers::cookie;
pub use crate::identity_provider::{Attempt, IdentityProvider, SignIn};
use crate::problem::Problem;

/// The route to which the provider sends people back.
pub const RETURN_PATH: &str = "/signed-in";
/// Followed by the state, so that each tab has its own attempt.
const ATTEMPT_COOKIE: &str = "acta_sign_in_";
const MAX_PAGE_BYTES: usize = 1_000;
impl SignIn {
    fn of(app: &App) -> Result<&Self, Problem> {
        let missing = || Problem::new(StatusCode::NOT_FOUND, "this server has no identity provider; use a token");
        app.config.sign_in.as_ref().ok_or_else(missing)
    }

    /// The cookies are `Lax`, because the browser comes back from another site.
    fn set_cookie(&self, name: &str, value: &str, max_age: Option<Duration>) -> (&'static str, String) {
        let cookie = Cookie::build((name, value)).http_only(true).same_site(SameSite::Lax);
        let mut cookie = cookie.secure(self.url.starts_with("https://")).build();
        cookie.set_max_age(max_age);
        ("set-cookie", cookie.to_string())
    }
}

/// A page of the dashboard, or else its first one.
fn own_page(page: &str) -> &str {
    let path = page.split('?').next().unwrap_or_default().to_ascii_lowercase().replace("%2e", ".");
    let is_own = path.starts_with("/ui/") && !path.contains("..");
    if is_own && page.len() <= MAX_PAGE_BYTES && page.bytes().all(|byte| byte.is_ascii_graphic()) {
        page
    } else {
        "/ui"
    }
}

#[derive(Default, Deserialize)]
#[serde(default)]
pub(crate) struct Parameters {
    page: String,
    again: bool,
    state: String,
    code: String,
}

pub(crate) async fn begin(State(app): AppState, Query(given): Query<Parameters>) -> Result<Response, Problem> {
    let (sign_in, page) = (SignIn::of(&app)?, own_page(&given.page).into());
    let attempt =
        Attempt { state: random_hex::<16>()?, nonce: random_hex::<16>()?, verifier: random_hex::<32>()?, page };
    let saved = serde_urlencoded::to_string(&attempt).map_err(Problem::internal)?;
    let cookie = sign_in.set_cookie(&format!("{ATTEMPT_COOKIE}{}", attempt.state), &saved, Some(Duration::minutes(15)));
    let address = sign_in.call(move |provider| provider.address(&attempt, given.again)).await?;
    Ok(([cookie], Redirect::to(&address)).into_response())
}

pub(crate) async fn finish(
    State(app): AppState,
    Query(given): Query<Parameters>,
    request: Parts,
) -> Result<Response, Problem> {
    let (sign_in, name) = (SignIn::of(&app)?, format!("{ATTEMPT_COOKIE}{}", given.state));
    let attempt: Attempt = cookie(&request, &name)
        .as_deref()
        .and_then(|saved| serde_urlencoded::from_str(saved).ok())
        .ok_or_else(|| Problem::forbidden("this sign-in has expired, or began in another browser; try again"))?;
    let page = format!("{}{}", sign_in.url, own_page(&attempt.page));
    let signed_in = async {
        if given.code.is_empty() {
            tracing::info!(answer = request.uri.query(), "the identity provider has refused a sign-in");
            return Err(Problem::forbidden("the identity provider has refused the sign-in, or you have cancelled it"));
        }
        let person = sign_in.call(move |provider| provider.identify(&attempt, &given.code)).await?;
        let secret = sign_in.policy.begin(&app.ledger, person).await;
        let secret = secret
            .map_err(|error| if error.is_forbidden() || error.is_invalid() { error.into() } else { hidden(error) })?;
        Ok(([sign_in.set_cookie(COOKIE, &secret, None)], Redirect::to(&page)))
    };
    Ok((AppendHeaders([sign_in.set_cookie(&name, "", Some(Duration::ZERO))]), signed_in.await).into_response())
}
