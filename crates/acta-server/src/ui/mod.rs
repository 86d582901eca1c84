//! The dashboard. Pages are rendered here; their actions call the JSON API.

mod assets;
mod lab;
mod page;
mod session;

use std::sync::Arc;

use axum::Router;
use axum::extract::OriginalUri;
use axum::http::StatusCode;
use axum::middleware::{from_fn, from_fn_with_state};
use axum::response::Redirect;
use axum::routing::{get, post};

use crate::api::route::guard;
use crate::app::App;
use crate::auth::Access;
use crate::problem::Problem;

pub(crate) fn router(app: &Arc<App>) -> Router<Arc<App>> {
    Router::new()
        .route("/ui/{*unknown}", get(async || Problem::new(StatusCode::NOT_FOUND, "there is no such page")))
        .merge(lab::router())
        .route_layer(from_fn_with_state((Arc::clone(app), Access::Read), guard))
        .route_layer(from_fn(page::show_problems))
        .merge(assets::router(assets::SHARED))
        .route("/", get(home))
        .route("/ui/", get(async || Redirect::to("../ui")))
        .route("/session", post(session::sign_in).delete(session::sign_out))
}

/// The root of a nested router has no trailing slash, so a relative URL must repeat its last segment.
async fn home(OriginalUri(uri): OriginalUri) -> Redirect {
    match uri.path().rsplit('/').next().unwrap_or_default() {
        "" => Redirect::to("ui"),
        last => Redirect::to(&format!("./{last}/ui")),
    }
}
