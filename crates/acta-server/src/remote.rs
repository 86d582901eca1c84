//! The route that `orchestrator --server` calls. Its messages are private to the library, so the API docs omit it.

use std::sync::Arc;

use acta::internal::CallerOps;
use acta::internal::remote::{self, Request};
use acta_core::model::HolderId;
use axum::Router;
use axum::body::Bytes;
use axum::extract::State;
use axum::extract::rejection::BytesRejection;
use axum::http::{HeaderMap, StatusCode, header};
use axum::middleware::from_fn_with_state;
use axum::response::IntoResponse;
use axum::routing::post;
use tokio::sync::oneshot;

use crate::api::route::guard;
use crate::app::{App, AppState};
use crate::auth::{Access, Caller};
use crate::problem::{LEDGER_FAILURES, Problem};

type Answer = acta::Result<Vec<u8>>;

pub(crate) fn router(app: &Arc<App>) -> Router<Arc<App>> {
    let guard = from_fn_with_state((Arc::clone(app), Access::AnyToken), guard);
    Router::new().route(remote::PATH, post(call).route_layer(guard))
}

async fn call(
    State(app): AppState,
    caller: Caller,
    headers: HeaderMap,
    body: Result<Bytes, BytesRejection>,
) -> Result<impl IntoResponse, Problem> {
    if crate::headers::header(&headers, "content-type") != Some(remote::MEDIA_TYPE) {
        return Err(Problem::new(StatusCode::UNSUPPORTED_MEDIA_TYPE, "this route is for `orchestrator --server`"));
    }
    let body = body.map_err(|rejection| Problem::new(rejection.status(), rejection.body_text()))?;
    let answer = match (!acta_import::remote::is_call(&body)).then(|| Request::decode(&body)).transpose() {
        Ok(Some(request)) if request.waits() => {
            let _permit = app.admit_waiting()?;
            let answer =
                app.config.shutdown.run_until_cancelled(Box::pin(app.remote.answer(caller.rights(), request))).await;
            answer.ok_or_else(|| Problem::new(StatusCode::SERVICE_UNAVAILABLE, "the server is shutting down"))?
        }
        Ok(Some(request)) if let Some(worker) = request.holder() => claim(app, caller, worker, request).await?,
        Ok(Some(request)) if request.is_atomic() => app.remote.answer(caller.rights(), request).await,
        // Use a separate task, so that an operation with several writes continues if the client disconnects.
        Ok(request) => {
            let answer = async move {
                match request {
                    Some(request) => app.remote.answer(caller.rights(), request).await,
                    None => acta_import::remote::answer(&app.remote, caller.rights(), &body).await,
                }
            };
            tokio::spawn(answer).await.map_err(Problem::internal)?
        }
        Err(error) => Err(error),
    };
    let answer = answer.unwrap_or_else(|error| {
        if error.is_unavailable() && !error.is_queue_full() {
            LEDGER_FAILURES.warn(&error);
        }
        remote::refusal(error)
    });
    Ok(([(header::CONTENT_TYPE, remote::MEDIA_TYPE)], answer))
}

/// It outlives a disconnect, because its worker may be reported dead before the commit.
async fn claim(app: Arc<App>, caller: Caller, worker: HolderId, request: Request) -> Result<Answer, Problem> {
    let (sender, receiver) = oneshot::channel();
    tokio::spawn(async move {
        if sender.send(app.remote.answer(caller.rights(), request).await).is_err() {
            let ops = CallerOps::new(app.ledger.clone(), caller.rights());
            Box::pin(ops.take_back_if_dead(worker)).await.unwrap_or_else(|error| LEDGER_FAILURES.warn(&error));
        }
    });
    receiver.await.map_err(Problem::internal)
}
