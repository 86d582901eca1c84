//! Uploads, and the files of jobs. Bodies are streamed in both directions.

use std::time::Duration;

use acta::internal::grants::Right;
use acta::ops::{Attachment, AttachmentId, FileName, Upload};
use acta_core::Label;
use axum::Json;
use axum::body::Body;
use axum::extract::State;
use axum::http::{HeaderMap, StatusCode, header};
use axum::response::{IntoResponse, Response};
use futures_util::StreamExt as _;
use serde::Deserialize;
use tokio::time::{Instant, timeout_at};
use utoipa::ToSchema;

use super::route::{Route, route};
use super::{List, list};
use crate::app::AppState;
use crate::auth::{Access, Caller, claimant};
use crate::extract::{IdempotencyKey, Job, Params, Path, Queue};
use crate::problem::{LEDGER_FAILURES, Problem, Reply};

const BYTES: &str = "application/octet-stream";
/// An upload may take longer than other requests, as long as data keeps arriving.
const MAX_SILENCE: Duration = Duration::from_secs(30);
const MAX_DURATION: Duration = Duration::from_hours(1);

pub(super) fn routes() -> Vec<Route> {
    const KEY: &str = "A repeated upload of the same file with the same key has the same id.";
    vec![
        route(
            "POST Q/uploads uploadFile",
            Access::Queue(Right::Add),
            upload,
            "Upload a file for the `attachments` of a new item",
        )
        .query::<FileParams>()
        .header("Idempotency-Key", KEY)
        .accepts(&[BYTES])
        .returns::<Attachment>(),
        route(
            "POST /jobs/{id}/attachments attachResult",
            Access::Queue(Right::Consume),
            attach,
            "Add a file as a result of a claim",
        )
        .query::<FileParams>()
        .query::<Holder>()
        .accepts(&[BYTES])
        .returns::<Attachment>(),
        route(
            "GET /jobs/{id}/attachments listAttachments",
            Access::ReadOwn,
            all,
            "List a job's input files and results",
        )
        .lists::<Attachment>(),
        route(
            "GET /jobs/{id}/attachments/{attachment} downloadAttachment",
            Access::ReadOwn,
            download,
            "Download a job's file",
        )
        .produces(&[BYTES]),
    ]
}

/// Whether the route with this path template applies its own limits to the request's size and duration.
pub(crate) fn is_upload(template: &str) -> bool {
    template.ends_with("/{name}/uploads") || template.ends_with("/{id}/attachments")
}

#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
struct FileParams {
    name: FileName,
    /// The content's SHA-256 digest in hexadecimal. The file is refused if it differs.
    sha256: Option<String>,
}

#[derive(Deserialize, ToSchema)]
struct Holder {
    robot: Label,
    fence: u64,
}

fn check_length(name: &FileName, headers: &HeaderMap) -> Result<(), Problem> {
    check_size(
        name,
        crate::headers::header(headers, "content-length").and_then(|length| length.parse().ok()).unwrap_or(0),
    )
}

fn check_size(name: &FileName, size: u64) -> Result<(), Problem> {
    Attachment::check_size(name.as_str(), size)
        .map_err(|error| Problem::new(StatusCode::PAYLOAD_TOO_LARGE, error.to_string()))
}

async fn receive(mut upload: Upload, file: &FileParams, body: Body) -> Result<Attachment, Problem> {
    let (mut parts, end, mut size) = (body.into_data_stream(), Instant::now() + MAX_DURATION, 0);
    let stalled =
        |_| Problem::new(StatusCode::REQUEST_TIMEOUT, "the upload paused for 30 s, or took more than an hour");
    let received = async {
        while let Some(part) = timeout_at(end.min(Instant::now() + MAX_SILENCE), parts.next()).await.map_err(stalled)? {
            let part = part.map_err(|error| Problem::invalid("body", error.to_string()))?;
            size += part.len() as u64;
            check_size(&file.name, size)?;
            upload.write(&part).await?;
        }
        Ok(())
    };
    if let Err(problem) = received.await {
        upload.discard().await;
        return Err(problem);
    }
    Ok(upload.finish(file.sha256.as_deref()).await?)
}

async fn upload(
    State(app): AppState,
    caller: Caller,
    Queue(queue): Queue,
    IdempotencyKey(key): IdempotencyKey,
    params: Params,
    headers: HeaderMap,
    body: Body,
) -> Reply<Attachment> {
    let (queue, file) = (app.ledger.queue_at(&queue), params.parse::<FileParams>()?);
    check_length(&file.name, &headers)?;
    let upload = match key {
        Some(key) => queue.upload_once(file.name.clone(), &format!("{} {key}", caller.name())).await?,
        None => queue.upload(file.name.clone()).await?,
    };
    receive(upload, &file, body).await.map(Json)
}

async fn attach(
    State(app): AppState,
    caller: Caller,
    Job(found): Job,
    mut params: Params,
    headers: HeaderMap,
    body: Body,
) -> Reply<Attachment> {
    let (Holder { robot, fence }, file) = (params.take(&["robot", "fence"])?, params.parse::<FileParams>()?);
    let (queue, claimant) = (app.ledger.queue_at(&found.namespace), claimant(&caller.robot(robot)?, fence));
    check_length(&file.name, &headers)?;
    // Check the claim before reading the body, so that a robot with a stale claim need not send it.
    let upload = queue.claims().upload(found.id(), &claimant, file.name.clone()).await?;
    let (id, rights) = (upload.id().clone(), caller.rights());
    if let Err(error) = rights.count_upload(&queue, &id).await {
        upload.discard().await;
        return Err(error.into());
    }
    let received = receive(upload, &file, body).await;
    let attached = match received {
        Ok(_) => Ok(Json(queue.claims().attach(found.id(), claimant, &id).await?)),
        Err(problem) => Err(problem),
    };
    rights.forget_upload(&queue, &id).await?;
    attached
}

async fn all(State(app): AppState, Job(found): Job) -> Reply<List<Attachment>> {
    Ok(list(app.ledger.jobs().attachments(found.id()).await?))
}

#[derive(Deserialize)]
struct Named {
    attachment: AttachmentId,
}

/// Always served as a download. A damaged file ends before its last chunk, which a client sees as an error.
async fn download(State(app): AppState, Job(found): Job, Path(named): Path<Named>) -> Result<Response, Problem> {
    let (jobs, id) = (app.ledger.jobs(), &named.attachment);
    let file = jobs.attachments(found.id()).await?.into_iter().find(|file| file.id == *id);
    let file = file.ok_or_else(|| acta_core::Error::not_found("attachment", id.as_str()))?;
    let mut download = jobs.download(found.id(), &file);
    let first = download.next().await.map_err(|error| match error {
        // Unlike an outage, this error is permanent.
        acta_core::Error::Unreadable { .. } => {
            LEDGER_FAILURES.warn(&error);
            Problem::new(StatusCode::CONFLICT, error.to_string()).caused_by(Some("damaged-file"))
        }
        error => error.into(),
    })?;
    let rest = futures_util::stream::try_unfold(download, async |mut download| {
        let chunk = download.next().await.inspect_err(|error| LEDGER_FAILURES.warn(error))?;
        Ok::<_, acta_core::Error>(chunk.map(|chunk| (chunk, download)))
    });
    let encoded =
        form_urlencoded::byte_serialize(file.name.as_str().as_bytes()).collect::<String>().replace('+', "%20");
    let plain = file.name.as_str().replace(|character: char| !character.is_ascii() || character == '%', "_");
    let headers = [
        (header::CONTENT_TYPE, BYTES.into()),
        (header::CONTENT_LENGTH, file.size.to_string()),
        (header::CONTENT_DISPOSITION, format!("attachment; filename=\"{plain}\"; filename*=UTF-8''{encoded}")),
        (header::CONTENT_SECURITY_POLICY, "sandbox; default-src 'none'".into()),
        (header::ETAG, format!("\"{}\"", file.sha256)),
    ];
    Ok((headers, Body::from_stream(futures_util::stream::iter(first.map(Ok)).chain(rest))).into_response())
}
