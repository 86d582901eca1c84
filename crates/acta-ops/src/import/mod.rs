//! Reads items from CSV, workbooks and JSON. A file is accepted whole or not at all.

mod biff;
mod body;
mod columns;
mod dates;
mod delimited;
mod encoding;
mod evidence;
mod json;
mod masks;
mod notation;
mod package;
mod report;
mod syntax;
mod table;
mod totals;
mod types;
mod workbook;
mod xls;

use std::fmt::Display;
use std::io::{Cursor, Read};

use acta::internal::{GIVE_DATE_ORDER, GIVE_DECIMAL_MARK, Schema, SheetRow, TAKE_AS_WRITTEN};
use acta::ops::{AddRequest, Exported, ImportMapping, Queue};
use acta_core::policy::MAX_ENQUEUED;
use acta_core::store::JobSpec;
use acta_core::workflow::MAX_EDGES;
use acta_core::{Family, Namespace, Timestamp};
use serde::Deserialize;
use sha2::{Digest as _, Sha256};
use utoipa::ToSchema;

pub use syntax::Syntax;
use syntax::{AS_WRITTEN, DATE_FORMAT, DECIMAL_MARK, KEEP, MAP};

use crate::items::NewItem;

/// The longest row or JSON item. A payload has at most 1 MiB, but quoting and escapes add to that.
const MAX_ROW_BYTES: usize = 4 << 20;
/// All items are in memory until they are added in one transaction.
const MAX_TOTAL_BYTES: usize = 512 << 20;
const MAX_COLUMNS: usize = 16_384;
/// The fields that hold times. Each has a column number that no real column has, under which its notation is tracked.
const TIMES: [(&str, usize); 3] =
    [("runAt", MAX_COLUMNS), ("expiresAt", MAX_COLUMNS + 1), ("scheduledAt", MAX_COLUMNS + 2)];
const MAX_WARNINGS: usize = 20;
/// How much of a file is used to detect its format.
const SAMPLE_BYTES: u64 = 256 << 10;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize, ToSchema)]
#[serde(rename_all = "lowercase")]
pub enum Format {
    Csv,
    Xlsx,
    /// JSON lines. An import also accepts a JSON array.
    Jsonl,
}

impl Format {
    pub fn name(self) -> &'static str {
        match self {
            Self::Csv => "csv",
            Self::Xlsx => "xlsx",
            Self::Jsonl => "jsonl",
        }
    }

    pub fn of_extension(extension: &str) -> Option<Self> {
        match extension.to_ascii_lowercase().as_str() {
            // Some programs give text the name of a workbook. A real one is known by its first bytes.
            "csv" | "tsv" | "xls" => Some(Self::Csv),
            "xlsx" | "xlsm" | "ods" => Some(Self::Xlsx),
            "jsonl" | "ndjson" | "json" => Some(Self::Jsonl),
            _ => None,
        }
    }
}

/// How to read a file. What is not set is detected, or refused if it is ambiguous.
#[derive(Clone, Debug, Default)]
pub struct Options {
    pub format: Option<Format>,
    pub sheet: Option<String>,
    pub delimiter: Option<String>,
    pub encoding: Option<String>,
    pub header_row: Option<u64>,
    /// The headings of a table that has none.
    pub columns: Vec<String>,
    /// Entries of the form `field=Column`.
    pub map: Vec<String>,
    pub keep: Vec<String>,
    pub date_format: Option<String>,
    pub timezone: Option<String>,
    /// `point` or `comma`.
    pub decimal_mark: Option<String>,
    pub skips_totals: bool,
    /// Whether the rows correct failed jobs.
    pub replaces_failed: bool,
    /// The columns whose cells are taken as written, even if they only respell a stored value or key.
    pub as_written: Vec<String>,
    /// The queue's schema.
    pub schema: Option<Schema>,
    /// The rows will be encrypted, and the schema checked only then.
    pub encrypts: bool,
    pub defaults: NewItem,
    /// How messages name these options.
    pub syntax: Syntax,
}

impl Options {
    /// The options that a queue can remember.
    pub fn mapping(&self) -> ImportMapping {
        let mut mapping = ImportMapping::default();
        (mapping.map, mapping.keep) = (self.map.clone(), self.keep.clone());
        (mapping.date_format, mapping.timezone) = (self.date_format.clone(), self.timezone.clone());
        (mapping.job_name, mapping.unique) = (self.defaults.name.clone(), self.defaults.unique == Some(true));
        mapping.skip_totals = self.skips_totals;
        mapping
    }

    /// Fills the options that are not set from a remembered mapping.
    pub fn fill_from(&mut self, mapping: ImportMapping) {
        let field = |entry: &str| columns::normalized(entry.split('=').next().unwrap_or_default());
        let given: Vec<_> = self.map.iter().map(|entry| field(entry)).collect();
        self.map.extend(mapping.map.into_iter().filter(|entry| !given.contains(&field(entry))));
        self.keep.extend(mapping.keep.into_iter().filter(|column| !self.keep.contains(column)).collect::<Vec<_>>());
        self.date_format = self.date_format.take().or(mapping.date_format);
        self.skips_totals |= mapping.skip_totals;
        self.timezone = self.timezone.take().or(mapping.timezone);
        self.defaults.name = self.defaults.name.take().or(mapping.job_name);
        self.defaults.unique = self.defaults.unique.or(mapping.unique.then_some(true));
    }
}

#[derive(Debug, Default)]
pub struct Imported {
    pub jobs: Vec<JobSpec>,
    /// For a report: the job that each item was exported from. Otherwise empty.
    pub origins: Vec<Option<Exported>>,
    /// For a table: the row of each item.
    pub rows: Vec<SheetRow>,
    /// The name under which the file is recorded as an import.
    pub file_name: Option<String>,
    pub sha256: String,
    /// The headings of a table that is not a report.
    pub columns: Vec<String>,
    /// Which columns became fields.
    pub notes: Vec<String>,
    pub warnings: Vec<String>,
}

impl Imported {
    /// Takes the jobs, as a request to add them or to replace failed ones.
    pub fn request(&mut self, replaces_failed: bool) -> AddRequest {
        let mut request = AddRequest::new(std::mem::take(&mut self.jobs));
        if let Some(name) = &self.file_name {
            request = request.imported_from(name, &self.sha256).with_rows(std::mem::take(&mut self.rows));
        }
        if replaces_failed { request.replacing_failed(self.origins.clone()) } else { request }
    }

    /// Keeps the mapping for the queue if the file was a table, and not a report. The items are added by then, so a
    /// failure is only a warning.
    pub async fn remember(&self, queue: &Queue, mapping: &ImportMapping) -> Option<String> {
        if self.columns.is_empty() {
            return None;
        }
        queue.remember_mapping(mapping).await.err().map(|error| format!("the mapping was not remembered: {error}"))
    }

    /// Warns of what the user probably did not intend, and refuses to add a queue's own jobs again. `mapping` is the
    /// one that the queue remembers.
    pub fn check_intent(
        &mut self,
        queue: &Namespace,
        replaces_failed: bool,
        mapping: Option<&ImportMapping>,
        syntax: Syntax,
    ) -> Result<()> {
        if !self.origins.is_empty() && !replaces_failed {
            let (option, own) = (syntax.name(syntax::REPLACE_FAILED), format!("{}-item-", queue.name()));
            if self.origins.iter().flatten().any(|origin| origin.id.as_str().starts_with(&own)) {
                return Err(ImportError(format!(
                    "this is a report of the same queue, whose items would be added twice; {option} corrects the failed \
                     ones, or clear the ids to add copies"
                )));
            }
            self.warnings
                .push(format!("the rows of this report become new items; {option} corrects the failed ones instead"));
        }
        if let Some(column) = mapping.and_then(|mapping| mapping.column_of("key"))
            && self.columns.iter().any(|heading| columns::normalized(heading) == columns::normalized(column))
            && self.jobs.iter().all(|job| job.key.is_none())
        {
            let option = syntax.with(MAP, &format!("key={column}"));
            self.warnings
                .push(format!("earlier files had their keys in {column:?}, but these items have none; add {option}"));
        }
        Ok(())
    }
}

/// A warning or a reason for skipping a row, with the options that its remedies need.
pub fn with_advice(mut message: String, syntax: Syntax) -> String {
    for (remedy, option) in
        [(TAKE_AS_WRITTEN, AS_WRITTEN), (GIVE_DATE_ORDER, DATE_FORMAT), (GIVE_DECIMAL_MARK, DECIMAL_MARK)]
    {
        message = message.replace(remedy, &format!("{remedy} with {}", syntax.name(option)));
    }
    message
}

/// An import error. Its message gives the location, the cause and the fix.
#[derive(Clone, Debug, thiserror::Error)]
#[error("{0}")]
pub struct ImportError(String);

type Result<T, E = ImportError> = std::result::Result<T, E>;

impl From<std::io::Error> for ImportError {
    fn from(error: std::io::Error) -> Self {
        Self(error.to_string())
    }
}

fn at(line: u64, why: impl Display) -> ImportError {
    ImportError(format!("line {line}: {why}"))
}

/// Checks items and collects them.
struct Collector<'o> {
    options: &'o Options,
    family: Family,
    now: Timestamp,
    notation: notation::Notation<'o>,
    /// The delimiter, if the file is CSV.
    delimiter: Option<u8>,
    bytes: usize,
    dependencies: usize,
    imported: Imported,
}

impl Collector<'_> {
    fn push(&mut self, mut item: NewItem) -> Result<(), String> {
        if self.imported.jobs.len() == MAX_ENQUEUED {
            return Err(format!("item {} is past the limit of {MAX_ENQUEUED} items; split the file", MAX_ENQUEUED + 1));
        }
        for ((field, column), text) in
            TIMES.into_iter().zip([&mut item.run_at, &mut item.expires_at, &mut item.scheduled_at])
        {
            if let Some(text) = text {
                *text = self.notation.dates.resolve(column, text).map_err(|why| {
                    format!(
                        "{}; {} leaves a column as business data",
                        acta_core::Error::invalid(field, text, why),
                        self.options.syntax.with(KEEP, "COLUMN")
                    )
                })?;
            }
        }
        let item = item.or(&self.options.defaults);
        if let Some(warning) = item.warning().filter(|new| !self.imported.warnings.iter().any(|old| old == new)) {
            self.warn(warning);
        }
        let job = item.into_job(self.now).map_err(|error| error.to_string())?;
        job.check(self.family, None).map_err(|error| error.to_string())?;
        // A correction is checked later, after its respelt cells have been restored to the stored values.
        if let Some(schema) =
            self.options.schema.as_ref().filter(|_| !self.options.replaces_failed && !self.options.encrypts)
            && let Some(why) = schema.misfit(&job.payload)
        {
            return Err(format!("the payload {why}"));
        }
        self.bytes += job.payload.as_str().len();
        if self.bytes > MAX_TOTAL_BYTES {
            return Err(format!("the payloads exceed {} MiB in total; split the file", MAX_TOTAL_BYTES >> 20));
        }
        self.dependencies += job.attributes.after.len();
        if self.dependencies > MAX_EDGES {
            return Err(format!("the items have more than {MAX_EDGES} dependencies in total; split the file"));
        }
        self.imported.jobs.push(job);
        Ok(())
    }

    fn push_reported(&mut self, (item, origin): report::Reported) -> Result<(), String> {
        if self.imported.origins.is_empty() {
            self.imported.notes.push("this is a report: each row gives its payload, key, lane and job name".into());
        }
        self.imported.origins.resize(self.imported.jobs.len(), None);
        self.push(item).map(|()| self.imported.origins.push(origin))
    }

    fn warn(&mut self, warning: impl Display) {
        match self.imported.warnings.len() {
            ..MAX_WARNINGS => self.imported.warnings.push(warning.to_string()),
            MAX_WARNINGS => self.imported.warnings.push("further warnings are not shown".into()),
            _ => {}
        }
    }
}

/// The start of the input, and a reader that still yields all of it.
fn sample<R: Read>(mut input: R) -> Result<(Vec<u8>, impl Read + use<R>)> {
    let mut start = Vec::new();
    input.by_ref().take(SAMPLE_BYTES).read_to_end(&mut start)?;
    Ok((start.clone(), Cursor::new(start).chain(input)))
}

/// Computes the digest of what is read through it.
struct Hashing<'r>(&'r mut dyn Read, Sha256);

impl Read for Hashing<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> std::io::Result<usize> {
        self.0.read(buffer).inspect(|count| self.1.update(&buffer[..*count]))
    }
}

/// Reads the items for a queue of `family`. Relative times count from `now`.
pub fn read(input: &mut dyn Read, options: &Options, family: Family, now: Timestamp) -> Result<Imported> {
    let mut collector = Collector {
        options,
        family,
        now,
        notation: notation::Notation::new(options)?,
        delimiter: None,
        bytes: 0,
        dependencies: 0,
        imported: Imported::default(),
    };
    let mut input = Hashing(input, Sha256::new());
    read_any_format(&mut input, &mut collector)?;
    Ok(Imported { sha256: acta_core::internal::hex(&input.1.finalize()), ..collector.imported })
}

fn read_any_format(input: impl Read, collector: &mut Collector<'_>) -> Result<()> {
    let options = collector.options;
    let (start, input) = sample(input)?;
    if start.starts_with(&[0xd0, 0xcf, 0x11, 0xe0]) {
        return xls::read(input, collector);
    }
    if start.starts_with(b"PK\x03\x04") || options.format == Some(Format::Xlsx) {
        return workbook::read(input, collector);
    }
    let (start, input) = sample(encoding::transcoded(&start, input, options)?)?;
    let opening = start.trim_ascii_start().iter().take(10).map(u8::to_ascii_lowercase).collect::<Vec<_>>();
    if ["<html", "<!doctype", "<table", "<?xml"].iter().any(|tag| opening.starts_with(tag.as_bytes())) {
        return Err(ImportError("this is HTML or XML; open it in a spreadsheet program, and save it as .xlsx".into()));
    }
    let first = opening.first();
    let is_json = options.format.map_or(matches!(first, Some(b'{' | b'[')), |format| format == Format::Jsonl);
    if !is_json {
        delimited::read(&start, input, collector)?;
    } else if [&options.map, &options.keep, &options.columns].iter().any(|list| !list.is_empty())
        && !json::is_report(&start)
    {
        let [map, keep, columns] = [MAP, KEEP, syntax::COLUMNS].map(|option| options.syntax.name(option));
        return Err(ImportError(format!(
            "{map}, {keep} and {columns} apply to tables; JSON items name their own fields"
        )));
    } else if first == Some(&b'[') {
        json::read_array(input, collector)?;
    } else {
        json::read_lines(input, collector)?;
        report::link_copies(&mut collector.imported);
    }
    Ok(())
}
