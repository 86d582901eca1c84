//! The claiming lab.

use std::sync::Arc;

use axum::Router;

use crate::app::App;

/// Routes under `/ui/lab`, open to every caller who may read.
pub(super) fn router() -> Router<Arc<App>> {
    Router::new()
}
