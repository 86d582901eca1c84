//! `jobs add`, `jobs import` and `buildout add`.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{IsTerminal, Read};
use std::path::Path;
use std::time::Duration;

use acta::internal::Schema;
use acta::internal::text::CountExt;
use acta::ops::{Added, JobSpec, Restart};
use acta_core::{Error, Family, Label, Namespace, State};
use acta_import::file::{self, Format, Imported, Options, Syntax};
use acta_import::{Change, Conflict, ImportMapping, ImportRequest, Importer};
use acta_ops::items::{NewItem, Preview};
use anyhow::{Context, Result};
use indicatif::{ProgressBar, ProgressStyle};

use crate::args::{AddArgs, ImportArgs};
use crate::commands::warn_of_namesakes;
use crate::exit::{CliError, Exit};
use crate::files::LocalFile;
use crate::printer::Printer;
use crate::settings::Settings;

pub(crate) async fn add(settings: &Settings, printer: &mut Printer, args: &AddArgs) -> Result<Exit> {
    let namespace = args.queue.the_namespace()?;
    let (flags, files) = (args.item()?, LocalFile::all(&args.attach)?);
    if args.unique && args.key.is_none() && args.from.is_none() {
        return Err(CliError::new(Exit::Usage, "--unique requires --key").into());
    }
    if args.replace_failed && args.payload.is_none() && args.from.is_none() {
        return Err(CliError::new(Exit::Usage, "--replace-failed requires --from or --payload").into());
    }
    let steps = args.steps.applied_to(Restart::default());
    if !args.replace_failed && steps != Restart::default() {
        return Err(CliError::new(Exit::Usage, "a choice of saved steps requires --replace-failed").into());
    }
    let (remembered, schema) = match reading_rules(settings, &namespace, args).await {
        Err(error) if args.import.remembered => return Err(error),
        // Ignore the error: a dry run works without the ledger, and a real add meets it again or checks the schema.
        rules => rules.unwrap_or_default(),
    };
    let (mut imported, mapping) = match &args.from {
        None => {
            (Imported { jobs: vec![flags.into_job(settings.now())?], ..Imported::default() }, ImportMapping::default())
        }
        Some(path) => read(settings, printer, path, args, flags, remembered.as_ref(), schema)?,
    };
    let (count, source) = (imported.jobs.len(), args.from.as_ref().map(|path| path.display().to_string()));
    if count == 0 {
        printer.complain("the input has no items; nothing was added");
        return Ok(Exit::Done);
    }
    if args.dry_run {
        imported.jobs.iter().try_for_each(|job| job.check(namespace.family(), None))?;
        // The values of a correction are not final before they are compared with the jobs.
        if imported.origins.is_empty() || imported.rows.is_empty() || !args.replace_failed || printer.is_json() {
            preview(printer, &imported.jobs)?;
        } else {
            printer.complain("dry run: nothing was changed");
        }
        match print_outcome(settings, printer, &namespace, &imported.request(args.replace_failed).with_steps(&steps))
            .await
        {
            Err(error) if args.replace_failed || matches!(error.downcast_ref(), Some(Error::At { .. })) => {
                return Err(with_location(error.downcast()?, source.as_deref()));
            }
            Err(error) => printer.complain(&format!("warning: existing keys were not checked: {error}")),
            Ok(()) => {}
        }
        return Ok(Exit::Done);
    }
    let queue = Importer::new(&args.why.on(&settings.open_or_make().await?)?, &namespace);
    warn_of_namesakes(printer, &queue).await?;
    for file in &files {
        imported.jobs[0].attributes.attachments.push(file.upload(&queue).await?.id);
    }
    let (keys, waiting) = (imported.jobs.iter().map(|job| job.key.clone()).collect::<Vec<_>>(), spinner(count));
    let added = queue.add(imported.request(args.replace_failed).with_steps(&steps)).await;
    waiting.finish_and_clear();
    let mut added = added.map_err(|error| with_location(error, source.as_deref()))?;
    print_added(printer, &added.items, &keys, imported.file_name.is_some())
        .context("the items were added, but their ids could not be printed")?;
    if !files.is_empty() && added.items.iter().all(|item| !item.created) {
        added.warnings.push("the existing item keeps its own files".into());
    }
    if args.import.remember {
        added.warnings.extend(imported.remember(&queue, &mapping).await);
    }
    print_warnings(printer, added.warnings);
    print_conflicts(printer, &added.conflicts);
    if let Some(id) = added.conflicts_in {
        printer.complain(&format!("to end the alert about the conflicts: orchestrator imports handle {id}"));
    }
    if let Some(import) = added.import {
        if let Some(name) = import.job_name.filter(|_| import.added > 0) {
            printer.complain(&format!("the new items have the job name {name}"));
        }
        printer.complain(&format!("to follow it: orchestrator imports show {}", import.id));
    }
    Ok(Exit::Done)
}

/// Like [`add`], with a warning if the job gets no name. A transaction queue gets no warning, because it is usually
/// worked by drains, which take any job.
pub(crate) async fn add_for_worker(settings: &Settings, printer: &mut Printer, args: &AddArgs) -> Result<Exit> {
    let (exit, queue) = (add(settings, printer, args).await?, args.queue.the_namespace()?);
    if args.name.is_none()
        && queue.family() != Family::TransactionQueue
        && let Ok(ledger) = settings.open_quietly().await
        && ledger.queue_at(&queue).config().await.is_ok_and(|config| config.job_name.is_none())
    {
        printer.complain("warning: the job has no name, so workers that run named jobs skip it; give it --job-name");
    }
    Ok(exit)
}

/// The mapping that the queue remembers and its schema, if a file is read.
async fn reading_rules(
    settings: &Settings,
    queue: &Namespace,
    args: &AddArgs,
) -> Result<(Option<ImportMapping>, Option<Schema>)> {
    if args.from.is_none() {
        return Ok((None, None));
    }
    let handle = Importer::new(&settings.open_quietly().await?, queue);
    let mapping = handle.mapping().await?;
    if args.import.remembered && mapping.is_none() {
        let missing = CliError::new(Exit::Usage, format!("{} remembers no import options", queue.path()));
        return Err(missing.hint("give the options once, with --remember").into());
    }
    Ok((mapping, handle.schema().await?))
}

async fn print_outcome(
    settings: &Settings,
    printer: &Printer,
    queue: &Namespace,
    request: &ImportRequest,
) -> Result<()> {
    let queue = Importer::new(&settings.open_quietly().await?, queue);
    let outcome = queue.preview(request).await?;
    warn_of_namesakes(printer, &queue).await?;
    printer.complain(&format!("{} new, {} replaced, {} skipped", outcome.new, outcome.replaced, outcome.skipped));
    for skip in outcome.skip_reasons {
        print_skip(printer, skip.count, skip.index, &skip.reason);
    }
    if let Some(name) = outcome.job_name {
        printer.complain(&format!("new items get the job name {name}"));
    }
    outcome.changes.iter().for_each(|change| printer.complain(&describe_change(change)));
    print_warnings(printer, outcome.warnings);
    print_conflicts(printer, &outcome.conflicts);
    Ok(())
}

fn print_conflicts(printer: &Printer, conflicts: &[Conflict]) {
    for conflict in conflicts {
        printer.complain(&format!("conflict: {}", file::with_advice(conflict.to_string(), Syntax::Flags)));
    }
    if !conflicts.is_empty() {
        printer.complain(&format!(
            "left out with other values than the queue has: {}; --replace-failed corrects failed items, and a further \
             --map key=COLUMN tells different items apart",
            (conflicts.len() as u64).of("row")
        ));
    }
}

fn describe_change(Change { index, key, member, before, after, kept, .. }: &Change) -> String {
    let item = key.as_ref().map_or_else(|| format!("item {}", index + 1), ToString::to_string);
    let member = if member.is_empty() { "the payload" } else { member };
    let [before, after] = [before, after].map(|value| value.as_deref().unwrap_or("none"));
    if *kept {
        format!("{item}: {member} stays {before}, which the file respells as {after}")
    } else {
        format!("{item}: {member} changes from {before} to {after}")
    }
}

fn print_warnings(printer: &Printer, warnings: Vec<String>) {
    for warning in warnings {
        printer.complain(&format!("warning: {}", file::with_advice(warning, Syntax::Flags)));
    }
}

fn print_skip(printer: &Printer, count: usize, index: usize, reason: &str) {
    let more = if count > 1 { format!(" and {} more", count - 1) } else { String::new() };
    printer.complain(&format!("skipped item {}{more}: {}", index + 1, file::with_advice(reason.into(), Syntax::Flags)));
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

/// The duplicates of an import are not counted as differing here, because it names its conflicts.
fn print_added(printer: &Printer, added: &[Added], keys: &[Option<Label>], is_import: bool) -> Result<()> {
    const NAMED_KEYS: usize = 10;
    let (mut differing, mut cancelled) = (0, 0);
    for item in added {
        if item.state == Some(State::Cancelled) {
            cancelled += 1;
        } else {
            differing += usize::from(item.payload_differs);
        }
        printer.result(item, item.id.as_str())?;
    }
    let mut skips = BTreeMap::new();
    for (index, reason) in added.iter().enumerate().filter_map(|(index, item)| Some((index, item.skipped.as_ref()?))) {
        skips.entry(reason).or_insert_with(Vec::new).push(index);
    }
    let [new, replaced] = [|item: &Added| item.created, |item: &Added| item.replaced]
        .map(|is| added.iter().filter(|item| is(item)).count());
    if replaced > 0 || !skips.is_empty() {
        printer.complain(&format!("{new} new, {replaced} replaced, {} skipped", added.len() - new - replaced));
    }
    for (reason, indexes) in skips {
        print_skip(printer, indexes.len(), indexes[0], reason);
        let named: Vec<_> = indexes.iter().filter_map(|index| Some(keys.get(*index)?.as_ref()?.as_str())).collect();
        if !named.is_empty() {
            let more = if named.len() > NAMED_KEYS { ", …" } else { "" };
            printer.complain(&format!("their keys: {}{more}", named[..named.len().min(NAMED_KEYS)].join(", ")));
        }
    }
    let duplicates = added.iter().filter(|item| !item.created && !item.replaced && item.skipped.is_none()).count();
    if duplicates > 0 {
        printer.complain(&format!("skipped as duplicate keys: {duplicates} of {}", added.len()));
    }
    if cancelled > 0 {
        printer.complain(&format!(
            "skipped because a cancelled item has their key: {cancelled}; `jobs restart` runs such an item again, and \
             `imports cancel` frees the keys of a wrong file"
        ));
    }
    if differing > 0 && !is_import {
        printer.complain(&format!("duplicates whose payload differs from the existing item: {differing}; --replace-failed corrects those that have failed"));
    }
    Ok(())
}

fn preview(printer: &Printer, jobs: &[JobSpec]) -> Result<()> {
    let count = jobs.len();
    let shown: Vec<Preview> =
        jobs.iter().take(if printer.is_json() { count } else { 20 }).cloned().map(Into::into).collect();
    printer.list(&shown, "", &["KEY", "LANE", "NAME", "RUN AT", "EXPIRES AT", "PAYLOAD"], |item| {
        let fields = serde_json::json!([item.key, item.lane, item.name, item.run_at, item.expires_at]);
        let fields = fields.as_array().into_iter().flatten().map(|field| field.as_str().unwrap_or("-"));
        fields.chain([item.payload.as_str()]).map(Into::into).collect()
    })?;
    printer.complain(&format!("dry run: showing {} of {count} items; nothing was added", shown.len()));
    Ok(())
}

fn read(
    settings: &Settings,
    printer: &Printer,
    path: &Path,
    args: &AddArgs,
    defaults: NewItem,
    remembered: Option<&ImportMapping>,
    schema: Option<Schema>,
) -> Result<(Imported, ImportMapping)> {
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
    let ImportArgs { map, keep, sheet, delimiter, encoding, header_row, columns, date_format, timezone, .. } =
        args.import.clone();
    let mut options = Options {
        format: Some(format),
        sheet,
        delimiter,
        encoding,
        header_row,
        last_row: args.import.last_row,
        columns,
        map,
        keep,
        date_format,
        timezone,
        decimal_mark: args.import.decimal_mark.clone(),
        skips_totals: args.import.skip_totals,
        replaces_failed: args.replace_failed,
        as_written: args.import.as_written.clone(),
        schema,
        encrypts: settings.encryption.is_some(),
        defaults,
        syntax: Syntax::Flags,
    };
    if let Some(mapping) = remembered.filter(|_| args.import.remembered) {
        options.fill_from(mapping.clone());
    }
    let queue = args.queue.the_namespace()?;
    let imported = file::read(&mut bar.wrap_read(input), &options, queue.family(), settings.now());
    bar.finish_and_clear();
    let mut imported = imported.map_err(|error| {
        let text = error.to_string();
        let (earlier, last) = text.rsplit_once('\n').unwrap_or(("", &text));
        earlier.lines().for_each(|fault| printer.complain(&format!("error: {name}: {fault}")));
        refused(&last)
    })?;
    imported.check_intent(&queue, args.replace_failed, remembered, Syntax::Flags).map_err(|error| refused(&error))?;
    // JSON on a pipe comes from a program, so it is not recorded as an import.
    let own_name = path.file_name().filter(|_| !is_stdin).map(|name| name.to_string_lossy().into());
    imported.file_name = own_name.or_else(|| (format != Format::Jsonl).then(|| name.clone()));
    imported.notes.iter().for_each(|note| printer.complain(note));
    imported.warnings.iter().for_each(|warning| printer.complain(&format!("warning: {warning}")));
    Ok((imported, options.mapping()))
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
