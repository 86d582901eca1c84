//! Adding items, from JSON or from a file.

use std::borrow::Cow;
use std::num::NonZeroU8;

use acta_core::model::bounded;
use acta_import::{AddOutcome, AddPreview, ImportMapping, ImportRequest};
use serde_json::value::RawValue;
use std::sync::Arc;

use acta::internal::grants::{Right, Scope};
use acta::internal::sha256;
use acta::ops::Restart;
use acta_core::Namespace;
use acta_core::model::MAX_ENQUEUED;
use acta_import::Importer;
use acta_import::file::{self, Format, Imported, Options, Outline, Syntax};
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
use crate::extract::{IdempotencyKey, Params, Queue, Trace, Upload};
use crate::problem::{Problem, Reply};

pub(super) fn routes() -> Vec<Route> {
    let upload = |route: Route| {
        let files = ["text/csv", JSONL, XLSX, "application/octet-stream"];
        route.query::<ImportParams>().query::<Intent>().body::<NewItems>().accepts(&files)
    };
    vec![
        upload(route(
            "POST Q/items addItems",
            Access::Queue(Right::Add),
            add,
            "Add items, all or none; creates the queue",
        ))
        .query::<Sharing>()
        .header("Idempotency-Key", "A repeated request with the same key adds nothing and returns the same ids.")
        .header("traceparent", Trace::DESCRIPTION)
        .returns::<AddOutcome>(),
        upload(route(
            "POST Q/items/preview previewItems",
            Access::Queue(Right::Add),
            preview,
            "Show what an upload would add",
        ))
        .returns::<PreviewedItems>(),
        route(
            "GET Q/items/mapping getImportMapping",
            Access::Queue(Right::Add),
            mapping,
            "Get the import options that the queue remembers",
        )
        .returns::<ImportMapping>(),
    ]
}

#[derive(Deserialize, ToSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
struct NewItems {
    #[serde(deserialize_with = "NewItem::list::<MAX_ENQUEUED, _>")]
    #[schema(max_items = 250_000)]
    items: Vec<NewItem>,
}

#[derive(Deserialize, ToSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
struct ImportParams {
    /// `FIELD=COLUMN`, such as `key=Reference`. May be repeated, and a key can have up to four columns. `key=` says that there is none.
    #[serde(default)]
    map: Vec<String>,
    /// A column that is only payload. May be repeated.
    #[serde(default)]
    keep: Vec<String>,
    sheet: Option<String>,
    delimiter: Option<String>,
    encoding: Option<String>,
    header_row: Option<u64>,
    /// How many rows the header has.
    #[schema(value_type = Option<u8>, minimum = 1)]
    header_height: Option<NonZeroU8>,
    /// The last line above a footer.
    last_row: Option<u64>,
    /// The headings of a table that has none, separated by commas.
    columns: Option<String>,
    /// `dmy`, `mdy` or a pattern such as `%d.%m.%y`.
    date_format: Option<String>,
    /// The zone of times that have none.
    timezone: Option<String>,
    /// `point` or `comma`, for numbers such as `1.200` in a queue with a schema.
    decimal_mark: Option<String>,
    /// Rows to leave out: lines such as `4,7-9`, or all those of a question, such as `hidden`. May be repeated.
    #[serde(default)]
    skip: Vec<String>,
    /// Rows to add although they are in doubt, named as for `skip`.
    #[serde(default)]
    take: Vec<String>,
    /// The same as `skip=totals`: also leave out totals whose sums do not fit.
    skip_totals: Option<bool>,
    /// A column whose cells count even if they only respell a stored value or key. May be repeated.
    #[serde(default)]
    as_written: Vec<String>,
    /// The name under which the file is recorded as an import. JSON without one is not recorded.
    file_name: Option<String>,
    /// Skip items whose key is taken. For a table, that is the default.
    unique: Option<bool>,
    /// The job name of items that have none.
    job_name: Option<String>,
}

#[derive(Deserialize, ToSchema)]
#[serde(rename_all = "camelCase")]
struct Intent {
    /// Correct and restart the failed items that the rows stand for, and skip the rows of other existing items. It needs the
    /// right to operate.
    #[serde(default)]
    replace_failed: bool,
    /// With `replaceFailed`: whether a job whose payload changes keeps its saved steps, or starts over. Without this or
    /// `fromStep`, a job that has any is skipped.
    keep_steps: Option<bool>,
    /// With `replaceFailed`: such a job runs again from this step or wait.
    #[schema(value_type = Option<acta_core::Label>)]
    from_step: Option<acta_core::Label>,
    /// Keep `map`, `keep`, `dateFormat`, `timezone` and `jobName` for later files. Replacing the ones that the
    /// queue has needs the right to operate.
    #[serde(default)]
    remember: bool,
    /// Use those of them that are not given from the last file that was remembered.
    #[serde(default)]
    remembered: bool,
}

#[derive(Clone, Copy, Default, Deserialize, ToSchema)]
#[serde(default)]
struct Sharing {
    /// The items come from separate callers. If the queue has a `maxBacklog`, or one item has to wait for a lock, the
    /// request is refused, and each must be sent alone.
    shared: bool,
}

impl Intent {
    fn take(params: &mut Params, caller: &Caller, queue: &Namespace) -> Result<Self, Problem> {
        let intent: Self = params.take(&["replaceFailed", "keepSteps", "fromStep", "remember", "remembered"])?;
        if intent.replace_failed {
            caller.require(Right::Operate, Scope::Queue(queue))?;
        } else if intent.keep_steps.is_some() || intent.from_step.is_some() {
            return Err(Problem::invalid("replaceFailed", "a choice of saved steps needs `replaceFailed`"));
        }
        Ok(intent)
    }

    /// Refuses a file while it has a question.
    async fn request(
        &self,
        queue: &Importer,
        imported: &mut Imported,
        key_and_digest: Option<(String, String)>,
    ) -> Result<ImportRequest, Problem> {
        let from_step = self.from_step.as_ref().map(acta_core::Label::as_str);
        let steps = super::actions::choose_steps(Restart::default(), self.keep_steps, from_step)?;
        let intent = file::Intent { replaces_failed: self.replace_failed, steps, key_and_digest };
        imported.request(queue, &intent).await?.map_err(Problem::of_file)
    }
}

#[derive(Clone, Debug, Serialize, ToSchema)]
#[serde(rename_all = "camelCase")]
struct PreviewedItems {
    count: usize,
    #[serde(flatten)]
    outcome: AddPreview,
    /// The first 20 that are new, or correct a failed one.
    items: Vec<Preview>,
    /// The headings of a table.
    columns: Vec<String>,
    /// Those that give the key.
    key_columns: Vec<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    outline: Option<Outline>,
    /// Which columns became fields.
    notes: Vec<String>,
    warnings: Vec<String>,
}

async fn add(
    State(app): AppState,
    caller: Caller,
    Queue(namespace): Queue,
    uri: Uri,
    (IdempotencyKey(key), trace): (IdempotencyKey, Trace),
    mut params: Params,
    upload: Upload,
) -> Reply<AddOutcome> {
    let (queue, intent) =
        (Importer::new(&caller.acting(&app, None)?, &namespace), Intent::take(&mut params, &caller, &namespace)?);
    let Sharing { shared } = params.take(&["shared"])?;
    let (mut imported, mapping) = read(&app, &queue, &intent, params, &upload, trace.into_defaults()).await?;
    let digest = || sha256(sha256(compared_part(&upload.bytes)) + uri.query().unwrap_or_default());
    let key_and_digest = key.map(|key| (format!("{} {key}", caller.name()), digest()));
    let request = intent.request(&queue, &mut imported, key_and_digest).await?.shared(shared);
    let mut outcome = caller.imports(&app, None)?.add(&namespace, request).await?;
    if intent.remember && caller.imports(&app, None)?.may_remember_mapping(&namespace).await {
        outcome.warnings.extend(imported.remember(&queue, &mapping).await);
    } else if intent.remember
        && !imported.columns.is_empty()
        && queue.mapping().await.is_ok_and(|kept| kept.as_ref() != Some(&mapping))
    {
        outcome.warnings.push("the mapping was not remembered: only an operator may replace the queue's".into());
    }
    outcome.warnings = joined(imported.warnings, outcome.warnings);
    for item in &mut outcome.items {
        item.skipped = item.skipped.take().map(|why| file::with_advice(why, Syntax::QueryParameters));
    }
    Ok(Json(outcome))
}

fn joined(of_file: Vec<String>, of_ledger: Vec<String>) -> Vec<String> {
    let advised = of_ledger.into_iter().map(|warning| file::with_advice(warning, Syntax::QueryParameters));
    of_file.into_iter().chain(advised).collect()
}

/// The part of a body that a repeated request must match. Metadata may differ, since it can hold the id of each request.
/// So may `typed`, which says nothing about the job itself.
fn compared_part(body: &[u8]) -> Cow<'_, [u8]> {
    #[derive(Deserialize)]
    struct Body<'a> {
        #[serde(borrow, deserialize_with = "bounded::list::<MAX_ENQUEUED, _, _>")]
        items: Vec<Item<'a>>,
    }
    #[derive(Deserialize)]
    struct Item<'a> {
        #[serde(borrow)]
        metadata: Option<&'a RawValue>,
        #[serde(borrow)]
        typed: Option<&'a RawValue>,
    }
    let items = serde_json::from_slice::<Body<'_>>(body).map_or_default(|body| body.items);
    let mut ignored: Vec<_> =
        items.iter().flat_map(|item| [item.metadata, item.typed]).flatten().map(RawValue::get).collect();
    ignored.sort_by_key(|value| value.as_ptr());
    let (mut kept, mut rest) = (Vec::new(), body);
    for value in ignored {
        let start = value.as_ptr().addr() - rest.as_ptr().addr();
        // There is no separator left if the member before was the first, and was removed.
        let separator = rest[..start].iter().rposition(|byte| b",{".contains(byte));
        let is_first_member = separator.is_none_or(|at| rest[at] == b'{');
        kept.extend_from_slice(&rest[..separator.map_or(0, |at| at + usize::from(is_first_member))]);
        rest = &rest[start + value.len()..];
        if is_first_member {
            rest = rest.strip_prefix(b",").unwrap_or(rest).trim_ascii_start();
        }
    }
    if kept.is_empty() {
        return Cow::Borrowed(body);
    }
    kept.extend_from_slice(rest);
    Cow::Owned(kept)
}

async fn preview(
    State(app): AppState,
    caller: Caller,
    Queue(namespace): Queue,
    mut params: Params,
    upload: Upload,
) -> Reply<PreviewedItems> {
    let (queue, intent) = (Importer::new(&app.ledger, &namespace), Intent::take(&mut params, &caller, &namespace)?);
    let (mut imported, _) = read(&app, &queue, &intent, params, &upload, NewItem::default()).await?;
    let key_columns = imported.table.as_ref().map_or_default(|table| table.key_columns.clone());
    let request = intent.request(&queue, &mut imported, None).await?;
    let mut outcome = caller.imports(&app, None)?.preview(&namespace, &request).await?;
    let (count, items) =
        (request.jobs().len(), outcome.shown.iter().map(|index| request.jobs()[*index].clone().into()).collect());
    let Imported { columns, outline, notes, warnings, .. } = imported;
    let warnings = joined(warnings, std::mem::take(&mut outcome.warnings));
    for skip in &mut outcome.skip_reasons {
        skip.reason = file::with_advice(std::mem::take(&mut skip.reason), Syntax::QueryParameters);
    }
    Ok(Json(PreviewedItems { count, outcome, items, columns, key_columns, outline, notes, warnings }))
}

async fn mapping(State(app): AppState, Queue(queue): Queue) -> Reply<ImportMapping> {
    Ok(Json(Importer::new(&app.ledger, &queue).mapping().await?.unwrap_or_default()))
}

/// The items, and the mapping by which they were read.
async fn read(
    app: &App,
    queue: &Importer,
    intent: &Intent,
    mut params: Params,
    upload: &Upload,
    defaults: NewItem,
) -> Result<(Imported, ImportMapping), Problem> {
    let family = queue.namespace().family();
    let for_files = params.names().filter(|name| !["unique", "jobName"].contains(name));
    let warnings: Vec<_> = for_files.map(|name| format!("ignored {name}: it applies only to files")).collect();
    let [map, keep, as_written, skip, take] =
        ["map", "keep", "asWritten", "skip", "take"].map(|name| params.take_all(name));
    let mut given = ImportParams { map, keep, skip, take, as_written, ..params.parse()? };
    given.skip.extend((given.skip_totals == Some(true)).then(|| "totals".into()));
    let (defaults, now) = (NewItem { unique: given.unique, name: given.job_name, ..defaults }, app.now());
    let format = match upload.media_type.as_str() {
        "application/json" if !upload.bytes.trim_ascii_start().starts_with(b"[") => {
            let items: Vec<_> = upload.json::<NewItems>()?.items.into_iter().map(|item| item.or(&defaults)).collect();
            let job = |item: NewItem| item.into_job(now).and_then(|job| job.check(family, None).map(|()| job));
            let jobs = items.into_iter().enumerate().map(|(index, item)| job(item).map_err(|error| error.at(index)));
            let mut imported = Imported::of(jobs.collect::<Result<_, _>>()?);
            imported.warnings = warnings;
            return Ok((imported, ImportMapping::default()));
        }
        "application/json" | "application/jsonl" | "application/x-jsonlines" | JSONL => Some(Format::Jsonl),
        "text/csv" | "text/tab-separated-values" => Some(Format::Csv),
        XLSX => Some(Format::Xlsx),
        "application/octet-stream" | "application/vnd.ms-excel" => None,
        _ => {
            let detail = format!(
                "send Content-Type application/json, text/csv or {JSONL}, or application/octet-stream for any file"
            );
            return Err(Problem::new(StatusCode::UNSUPPORTED_MEDIA_TYPE, detail));
        }
    };
    let mut options = Options {
        format,
        sheet: given.sheet,
        delimiter: given.delimiter,
        encoding: given.encoding,
        header_row: given.header_row,
        header_height: given.header_height.map(NonZeroU8::get),
        last_row: given.last_row,
        map: given.map,
        keep: given.keep,
        date_format: given.date_format,
        timezone: given.timezone,
        decimal_mark: given.decimal_mark,
        as_written: given.as_written,
        columns: given.columns.iter().flat_map(|list| list.split(',')).map(|name| name.trim().into()).collect(),
        skip: given.skip,
        take: given.take,
        earlier: queue.earlier_tables().await?,
        replaces_failed: intent.replace_failed,
        schema: queue.schema().await?,
        encrypts: false,
        defaults,
        syntax: Syntax::QueryParameters,
    };
    if intent.remembered
        && let Some(mapping) = queue.mapping().await?
    {
        options.fill_from(mapping);
    }
    let mapping = options.mapping();
    let (bytes, permit) = (upload.bytes.clone(), Arc::clone(&app.file_tasks).acquire_owned().await);
    let task = tokio::task::spawn_blocking(move || (file::read(&mut &bytes[..], &options, family, now), permit).0);
    let mut imported = task.await.map_err(Problem::internal)?.map_err(Problem::of_file)?;
    imported.file_name = given.file_name.or_else(|| (format != Some(Format::Jsonl)).then(|| "upload".into()));
    Ok((imported, mapping))
}
