//! Adding items, from JSON or from a file.

use std::sync::Arc;

use acta::internal::grants::Right;
use acta::internal::sha256;
use acta::ops::{AddOutcome, AddRequest};
use acta_core::Family;
use acta_core::policy::MAX_ENQUEUED;
use acta_ops::import::{self, Format, Imported, Options, Syntax};
use acta_ops::items::{NewItem, Preview};
use axum::Json;
use axum::extract::State;
use axum::http::{StatusCode, Uri};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::route::{Route, route};
use super::{JSONL, XLSX};
use crate::app::{App, AppState};
use crate::auth::{Access, Caller};
use crate::extract::{IdempotencyKey, Params, Queue, Upload};
use crate::problem::{Problem, Reply};

/// How many items a preview shows.
const PREVIEWED: usize = 20;

pub(super) fn routes() -> Vec<Route> {
    let upload = |route: Route| route.query::<ImportParams>().body::<NewItems>().accepts(&["text/csv", JSONL, XLSX]);
    vec![
        upload(route("POST Q/items", Access::Queue(Right::Add), add, "Add items, all or none; creates the queue"))
            .header("Idempotency-Key", "A repeated request with the same key adds nothing and returns the same ids.")
            .returns::<AddOutcome>(),
        upload(route("POST Q/items/preview", Access::Queue(Right::Add), preview, "Show what an upload would add"))
            .returns::<PreviewedItems>(),
    ]
}

#[derive(Deserialize, ToSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
struct NewItems {
    #[serde(deserialize_with = "crate::extract::at_most::<MAX_ENQUEUED, _, _>")]
    items: Vec<NewItem>,
}

#[derive(Deserialize, ToSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
struct ImportParams {
    /// `FIELD=COLUMN`, such as `key=Reference`. May be repeated.
    #[serde(default)]
    map: Vec<String>,
    /// A column that is only payload. May be repeated.
    #[serde(default)]
    keep: Vec<String>,
    sheet: Option<String>,
    delimiter: Option<String>,
    encoding: Option<String>,
    header_row: Option<u64>,
    /// `dmy`, `mdy` or a pattern such as `%d.%m.%y`.
    date_format: Option<String>,
    /// The zone of times that have none.
    timezone: Option<String>,
    /// Skip items whose key is taken.
    unique: Option<bool>,
    /// The job name of items that have none.
    job_name: Option<String>,
}

#[derive(Clone, Debug, Serialize, ToSchema)]
#[serde(rename_all = "camelCase")]
struct PreviewedItems {
    count: usize,
    /// The first 20.
    items: Vec<Preview>,
    /// Which columns became fields.
    notes: Vec<String>,
    warnings: Vec<String>,
}

async fn add(
    State(app): AppState,
    caller: Caller,
    Queue(namespace): Queue,
    uri: Uri,
    IdempotencyKey(key): IdempotencyKey,
    params: Params,
    upload: Upload,
) -> Reply<AddOutcome> {
    let Imported { jobs, warnings, .. } = read(&app, namespace.family(), params, &upload).await?;
    let mut request = AddRequest::new(jobs);
    if let Some(key) = key {
        let digest = sha256(sha256(&upload.bytes) + uri.query().unwrap_or_default());
        request = request.idempotent(&format!("{} {key}", caller.name()), &digest);
    }
    let mut outcome = app.ledger.queue_at(&namespace).add(request).await?;
    outcome.warnings.splice(..0, warnings);
    Ok(Json(outcome))
}

async fn preview(State(app): AppState, Queue(queue): Queue, params: Params, upload: Upload) -> Reply<PreviewedItems> {
    let Imported { jobs, notes, warnings } = read(&app, queue.family(), params, &upload).await?;
    Ok(Json(PreviewedItems {
        count: jobs.len(),
        items: jobs.into_iter().take(PREVIEWED).map(Preview::from).collect(),
        notes,
        warnings,
    }))
}

async fn read(app: &App, family: Family, mut params: Params, upload: &Upload) -> Result<Imported, Problem> {
    let for_files = params.names().filter(|name| !["unique", "jobName"].contains(name));
    let warnings = for_files.map(|name| format!("ignored {name}: it applies only to files")).collect();
    let ImportParams { map, keep, sheet, delimiter, encoding, header_row, date_format, timezone, unique, job_name } =
        ImportParams { map: params.take_all("map"), keep: params.take_all("keep"), ..params.parse()? };
    let (defaults, now) = (NewItem { unique, name: job_name, ..NewItem::default() }, app.now());
    let format = match upload.media_type.as_str() {
        "application/json" if !upload.bytes.trim_ascii_start().starts_with(b"[") => {
            let job =
                |item: NewItem| item.or(&defaults).into_job(now).and_then(|job| job.check(family, None).map(|()| job));
            let jobs = upload
                .json::<NewItems>()?
                .items
                .into_iter()
                .enumerate()
                .map(|(index, item)| job(item).map_err(|error| error.at(index)));
            return Ok(Imported { jobs: jobs.collect::<Result<_, _>>()?, warnings, ..Imported::default() });
        }
        "application/json" | "application/jsonl" | "application/x-jsonlines" | JSONL => Some(Format::Jsonl),
        "text/csv" | "text/tab-separated-values" => Some(Format::Csv),
        XLSX => Some(Format::Xlsx),
        "application/octet-stream" => None,
        _ => {
            let detail = format!(
                "send Content-Type application/json, text/csv or {JSONL}, or application/octet-stream for any file"
            );
            return Err(Problem::new(StatusCode::UNSUPPORTED_MEDIA_TYPE, detail));
        }
    };
    let options = Options {
        format,
        sheet,
        delimiter,
        encoding,
        header_row,
        map,
        keep,
        date_format,
        timezone,
        defaults,
        syntax: Syntax::QueryParameters,
    };
    let (bytes, permit) = (upload.bytes.clone(), Arc::clone(&app.file_tasks).acquire_owned().await);
    let task = tokio::task::spawn_blocking(move || (import::read(&mut &bytes[..], &options, family, now), permit).0);
    task.await.map_err(Problem::internal)?.map_err(|error| Problem::invalid("body", error.to_string()))
}
