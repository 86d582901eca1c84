//! `jobs add`, `jobs import` and `buildout add`.

use std::collections::BTreeMap;
use std::path::Path;
use std::time::Duration;

use acta::internal::text::CountExt;
use acta::ops::{Added, JobSpec, Restart};
use acta_core::{Error, Family, Label, State};
use acta_import::file::{self, Imported, Intent, Syntax};
use acta_import::{AddPreview, Change, Conflict, ImportMapping, Importer, SHOWN};
use acta_ops::items::Preview;
use anyhow::{Context, Result};
use indicatif::ProgressBar;

use super::reading;
use crate::args::AddArgs;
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
    let (mut imported, mapping) = match &args.from {
        None => (Imported::of(vec![flags.into_job(settings.now())?]), ImportMapping::default()),
        Some(path) => reading::read(settings, printer, path, args, flags).await?,
    };
    let (source, intent) =
        (args.from.as_deref(), Intent { replaces_failed: args.replace_failed, steps, key_and_digest: None });
    if args.dry_run {
        return dry_run(settings, printer, args, imported, &intent).await.map(|()| Exit::Done);
    }
    // A file that is refused makes no ledger.
    let asked = if source.is_some() { settings.open_quietly().await? } else { settings.open_or_make().await? };
    let queue = Importer::new(&asked, &namespace);
    for file in &files {
        imported.jobs[0].attributes.attachments.push(file.upload(&queue).await?.id);
    }
    let request = imported.request(&queue, &intent).await.map_err(|error| with_location(error, source))?;
    let request = request.map_err(|error| reading::refusal(printer, source, &error))?;
    if !reading::announce(printer, &imported, request.jobs()) {
        return Ok(Exit::Done);
    }
    let ledger = if source.is_some() { settings.open_or_make().await? } else { asked };
    let queue = Importer::new(&args.why.on(&ledger)?, &namespace);
    warn_of_namesakes(printer, &queue).await?;
    let keys: Vec<_> = request.jobs().iter().map(|job| job.key.clone()).collect();
    let waiting = spinner(keys.len());
    let added = queue.add(request).await;
    waiting.finish_and_clear();
    let mut added = added.map_err(|error| with_location(error, source))?;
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

/// Shows the items, and what adding them would do. Without a ledger, it shows only the items.
async fn dry_run(
    settings: &Settings,
    printer: &Printer,
    args: &AddArgs,
    mut imported: Imported,
    intent: &Intent,
) -> Result<()> {
    let (namespace, source, mut jobs) = (args.queue.the_namespace()?, args.from.as_deref(), imported.jobs.clone());
    jobs.iter().try_for_each(|job| job.check(namespace.family(), None))?;
    // The values of a report's corrections are not final before they are compared with the jobs.
    let shows_items =
        imported.origins.is_empty() || imported.rows.is_empty() || !args.replace_failed || printer.is_json();
    let compared = async {
        let queue = Importer::new(&settings.open_quietly().await?, &namespace);
        let request = match imported.request(&queue, intent).await? {
            Ok(request) => request,
            Err(refusal) => return Ok(Err(refusal)),
        };
        jobs = request.jobs().to_vec();
        warn_of_namesakes(printer, &queue).await?;
        anyhow::Ok(Ok(queue.preview(&request).await?))
    };
    let outcome = match compared.await {
        Ok(outcome) => Some(outcome.map_err(|error| reading::refusal(printer, source, &error))?),
        Err(error) if args.replace_failed || matches!(error.downcast_ref(), Some(Error::At { .. })) => {
            return Err(with_location(error.downcast()?, source));
        }
        Err(error) => {
            imported.check_answered().map_err(|error| reading::refusal(printer, source, &error))?;
            imported.warnings.push(format!("existing keys were not checked: {error}"));
            None
        }
    };
    if !reading::announce(printer, &imported, &jobs) {
        return Ok(());
    }
    let shown = match &outcome {
        _ if printer.is_json() => jobs.iter().collect(),
        Some(outcome) if outcome.skipped > 0 => outcome.shown.iter().filter_map(|index| jobs.get(*index)).collect(),
        _ => jobs.iter().take(SHOWN).collect(),
    };
    if shows_items {
        list(printer, shown, jobs.len())?;
    } else {
        printer.complain("dry run: nothing was changed");
    }
    if let Some(outcome) = outcome {
        print_outcome(printer, outcome);
    }
    Ok(())
}

fn print_outcome(printer: &Printer, outcome: AddPreview) {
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
    if outcome.starts_at_once {
        printer.complain("a live worker will start the items as soon as they are added");
    }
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
fn with_location(error: Error, source: Option<&Path>) -> anyhow::Error {
    match (error, source) {
        (Error::At { index, source: inner }, Some(name)) => {
            let message = format!("{}: item {}: {inner}", name.display(), index + 1);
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
    }
    printer.results(added, |item| item.id.as_str())?;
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
            "skipped because a cancelled item has their key: {cancelled}; `jobs restart` runs such an item again"
        ));
    }
    if differing > 0 && !is_import {
        printer.complain(&format!("duplicates whose payload differs from the existing item: {differing}; --replace-failed corrects those that have failed"));
    }
    Ok(())
}

fn list(printer: &Printer, jobs: Vec<&JobSpec>, count: usize) -> Result<()> {
    let shown: Vec<Preview> = jobs.into_iter().cloned().map(Into::into).collect();
    printer.list(&shown, "", &["KEY", "LANE", "NAME", "RUN AT", "EXPIRES AT", "PAYLOAD"], |item| {
        let fields = serde_json::json!([item.key, item.lane, item.name, item.run_at, item.expires_at]);
        let fields = fields.as_array().into_iter().flatten().map(|field| field.as_str().unwrap_or("-"));
        fields.chain([item.payload.as_str()]).map(Into::into).collect()
    })?;
    printer.complain(&format!("dry run: showing {} of {count} items; nothing was added", shown.len()));
    Ok(())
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
