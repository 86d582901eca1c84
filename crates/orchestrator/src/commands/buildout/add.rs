//! `buildout add`

use std::fs::File;
use std::io::{IsTerminal, Read};
use std::path::Path;
use std::time::Duration;

use acta::ops::{AddRequest, Added, JobSpec};
use acta_core::{Error, Json};
use acta_ops::import::{self, Format, Options, Syntax};
use acta_ops::items::{NewItem, Preview};
use anyhow::{Context, Result};
use indicatif::{ProgressBar, ProgressStyle};

use crate::args::{AddArgs, ImportArgs};
use crate::exit::{CliError, Exit};
use crate::printer::Printer;
use crate::settings::Settings;

pub(crate) async fn add(settings: &Settings, printer: &mut Printer, args: &AddArgs) -> Result<Exit> {
    let namespace = args.queue.the_namespace()?;
    let flags = flags(args)?;
    if args.unique && args.key.is_none() && args.from.is_none() {
        return Err(CliError::new(Exit::Usage, "--unique requires --key").into());
    }
    let (jobs, source) = match &args.from {
        None => (vec![flags.into_job(settings.now())?], None),
        Some(path) => (read(settings, printer, path, args, flags)?, Some(path.display().to_string())),
    };
    if jobs.is_empty() {
        printer.complain("the input has no items; nothing was added");
        return Ok(Exit::Done);
    }
    if args.dry_run {
        jobs.iter().try_for_each(|job| job.check(namespace.family(), None))?;
        return preview(printer, jobs);
    }
    let queue = settings.open_or_make().await?.queue_at(&namespace);
    let waiting = spinner(jobs.len());
    let added = queue.add(AddRequest::new(jobs)).await;
    waiting.finish_and_clear();
    let added = added.map_err(|error| with_location(error, source.as_deref()))?;
    print_added(printer, &added.items).context("the items were added, but their ids could not be printed")?;
    for warning in added.warnings {
        printer.complain(&format!("warning: {warning}"));
    }
    Ok(Exit::Done)
}

fn flags(args: &AddArgs) -> Result<NewItem> {
    Ok(NewItem {
        payload: args.payload.as_deref().map(Json::new).transpose()?,
        lane: args.lane.clone(),
        key: args.key.clone(),
        unique: args.unique.then_some(true),
        max_attempts: args.max_attempts,
        retryable: args.retryable,
        run_at: args.run_at.clone(),
        expires_at: args.expires_at.clone(),
        lease: args.lease.clone(),
        priority: args.priority,
        name: args.name.clone(),
        scheduled_at: args.scheduled_at.clone(),
        ..NewItem::default()
    })
}

/// Adds the file name and item number to a batch error.
fn with_location(error: Error, source: Option<&str>) -> anyhow::Error {
    match (error, source) {
        (Error::At { index, source: inner }, Some(name)) => {
            let message = format!("{name}: item {}: {inner}", index + 1);
            CliError::new(Exit::Usage, message).hint("nothing was added; fix the file and add it again").into()
        }
        (Error::At { source: inner, .. }, None) => (*inner).into(),
        (error, _) => error.into(),
    }
}

fn print_added(printer: &Printer, added: &[Added]) -> Result<()> {
    let mut differing = 0;
    for item in added {
        differing += usize::from(item.payload_differs);
        printer.result(item, item.id.as_str())?;
    }
    let duplicates = added.iter().filter(|added| !added.created).count();
    if duplicates > 0 {
        printer.complain(&format!("skipped as duplicate keys: {duplicates} of {}", added.len()));
    }
    if differing > 0 {
        printer.complain(&format!("duplicates whose payload differs from the existing item: {differing}"));
    }
    Ok(())
}

fn preview(printer: &Printer, jobs: Vec<JobSpec>) -> Result<Exit> {
    let count = jobs.len();
    let shown: Vec<Preview> =
        jobs.into_iter().take(if printer.is_json() { count } else { 20 }).map(Into::into).collect();
    printer.list(&shown, "", &["KEY", "LANE", "NAME", "RUN AT", "EXPIRES AT", "PAYLOAD"], |item| {
        let fields = serde_json::json!([item.key, item.lane, item.name, item.run_at, item.expires_at]);
        let fields = fields.as_array().into_iter().flatten().map(|field| field.as_str().unwrap_or("-"));
        fields.chain([item.payload.as_str()]).map(Into::into).collect()
    })?;
    printer.complain(&format!("dry run: showing {} of {count} items; nothing was added", shown.len()));
    Ok(Exit::Done)
}

fn read(
    settings: &Settings,
    printer: &Printer,
    path: &Path,
    args: &AddArgs,
    defaults: NewItem,
) -> Result<Vec<JobSpec>> {
    let is_stdin = path == Path::new("-");
    let name = if is_stdin { "standard input".into() } else { path.display().to_string() };
    let refused =
        |why: &dyn std::fmt::Display| CliError::new(Exit::Usage, format!("{name}: {why}")).hint("nothing was added");
    let by_name = if is_stdin {
        Some(Format::Jsonl)
    } else {
        path.extension().and_then(|extension| Format::of_extension(extension.to_str()?))
    };
    let (input, bar): (Box<dyn Read>, _) = if !is_stdin {
        let file = File::open(path).map_err(|error| refused(&error))?;
        let bar = ProgressBar::new(file.metadata()?.len());
        (Box::new(file), bar.with_style(ProgressStyle::with_template("reading {bar:40} {bytes} of {total_bytes}")?))
    } else if std::io::stdin().is_terminal() {
        return Err(refused(&"this is a terminal; pipe the items in, or name a file").into());
    } else {
        (Box::new(std::io::stdin().lock()), ProgressBar::hidden())
    };
    let format = args
        .format
        .map(Into::into)
        .or(by_name)
        .ok_or_else(|| refused(&"unknown file type; set --format csv, xlsx or jsonl"))?;
    let ImportArgs { map, keep, sheet, delimiter, encoding, header_row, date_format, timezone } = args.import.clone();
    let options = Options {
        format: Some(format),
        sheet,
        delimiter,
        encoding,
        header_row,
        map,
        keep,
        date_format,
        timezone,
        defaults,
        syntax: Syntax::Flags,
    };
    let imported =
        import::read(&mut bar.wrap_read(input), &options, args.queue.the_namespace()?.family(), settings.now());
    bar.finish_and_clear();
    let imported = imported.map_err(|error| refused(&error))?;
    for line in imported.notes.into_iter().chain(imported.warnings.iter().map(|warning| format!("warning: {warning}")))
    {
        printer.complain(&line);
    }
    Ok(imported.jobs)
}

/// A terminal spinner, shown only for large batches.
fn spinner(count: usize) -> ProgressBar {
    if count < 1_000 {
        return ProgressBar::hidden();
    }
    let spinner = ProgressBar::new_spinner().with_message(format!("adding {count} items"));
    spinner.enable_steady_tick(Duration::from_millis(100));
    spinner
}
