//! Reading the file of `jobs import`, and saying why it is not added.

use std::fs::File;
use std::io::{IsTerminal, Read};
use std::path::Path;

use acta::internal::Schema;
use acta::ops::JobSpec;
use acta_core::Namespace;
use acta_import::file::{self, Format, ImportError, Imported, Options, Syntax};
use acta_import::{ImportMapping, ImportTable, Importer};
use acta_ops::items::NewItem;
use anyhow::Result;
use indicatif::{ProgressBar, ProgressStyle};

use crate::args::{AddArgs, ImportArgs};
use crate::exit::{CliError, Exit};
use crate::printer::Printer;
use crate::settings::Settings;

/// What the queue says about how to read its files.
#[derive(Default)]
struct Rules {
    mapping: Option<ImportMapping>,
    schema: Option<Schema>,
    earlier: Vec<ImportTable>,
}

impl Rules {
    async fn read(settings: &Settings, queue: &Namespace, args: &AddArgs) -> Result<Self> {
        let handle = Importer::new(&settings.open_quietly().await?, queue);
        let mapping = if args.import.remembered { handle.mapping().await? } else { None };
        if args.import.remembered && mapping.is_none() {
            let missing = CliError::new(Exit::Usage, format!("{} remembers no import options", queue.path()));
            return Err(missing.hint("give the options once, with --remember").into());
        }
        Ok(Self { mapping, schema: handle.schema().await?, earlier: handle.earlier_tables().await? })
    }
}

fn name_of(path: &Path) -> String {
    if path == Path::new("-") { "standard input".into() } else { path.display().to_string() }
}

/// Prints a file's faults and questions, and returns the error that ends the command.
pub(super) fn refusal(printer: &Printer, path: Option<&Path>, error: &ImportError) -> anyhow::Error {
    let (name, mut faults) = (path.map_or_default(name_of), error.message.lines());
    let last = if error.questions.is_empty() { faults.next_back() } else { None };
    faults.for_each(|fault| printer.complain(&format!("error: {name}: {fault}")));
    for question in &error.questions {
        format!("question: {question}").lines().for_each(|line| printer.complain(line));
    }
    let error = match (last, error.questions.len()) {
        (Some(fault), _) => {
            return CliError::new(Exit::Usage, format!("{name}: {fault}")).hint("nothing was added").into();
        }
        (None, 1) => CliError::new(Exit::Usage, format!("{name}: a question is open")),
        (None, count) => CliError::new(Exit::Usage, format!("{name}: {count} questions are open")),
    };
    error.hint("nothing was added; add the options of your answers, or correct the file").into()
}

/// Prints what there is to say about a file that is not refused. Returns whether any `jobs` are left.
pub(super) fn announce(printer: &Printer, imported: &Imported, jobs: &[JobSpec]) -> bool {
    imported.notes.iter().for_each(|note| printer.complain(note));
    imported.warnings.iter().for_each(|warning| printer.complain(&format!("warning: {warning}")));
    if jobs.is_empty() {
        printer.complain("the input has no items; nothing was added");
    }
    !jobs.is_empty()
}

/// The items, and the mapping by which they were read.
pub(super) async fn read(
    settings: &Settings,
    printer: &Printer,
    path: &Path,
    args: &AddArgs,
    defaults: NewItem,
) -> Result<(Imported, ImportMapping)> {
    let is_stdin = path == Path::new("-");
    let (queue, name) = (args.queue.the_namespace()?, name_of(path));
    let rules = match Rules::read(settings, &queue, args).await {
        Err(error) if args.import.remembered => return Err(error),
        // Ignore the error: a dry run works without the ledger, and a real add meets it again or checks the schema.
        rules => rules.unwrap_or_default(),
    };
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
        header_height: args.import.header_height,
        last_row: args.import.last_row,
        columns,
        map,
        keep,
        date_format,
        timezone,
        decimal_mark: args.import.decimal_mark.clone(),
        skip: args.import.skip.iter().cloned().chain(args.import.skip_totals.then(|| "totals".into())).collect(),
        take: args.import.take.clone(),
        earlier: rules.earlier,
        replaces_failed: args.replace_failed,
        as_written: args.import.as_written.clone(),
        schema: rules.schema,
        encrypts: settings.encryption.is_some(),
        defaults,
        syntax: Syntax::Flags,
    };
    if let Some(mapping) = rules.mapping {
        options.fill_from(mapping);
    }
    let imported = file::read(&mut bar.wrap_read(input), &options, queue.family(), settings.now());
    bar.finish_and_clear();
    let mut imported = imported.map_err(|error| refusal(printer, Some(path), &error))?;
    // JSON on a pipe comes from a program, so it is not recorded as an import.
    let own_name = path.file_name().filter(|_| !is_stdin).map(|name| name.to_string_lossy().into());
    imported.file_name = own_name.or_else(|| (format != Format::Jsonl).then(|| name.clone()));
    Ok((imported, options.mapping()))
}
