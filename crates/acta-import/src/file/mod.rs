//! Reads items from CSV, workbooks and JSON. A file gives its items, or faults and questions.
//!
//! A table passes through four stages, each of which uses only the earlier ones: `reading` its rows, finding its
//! `header`, typing its `cells`, and making `jobs`.

mod cells;
mod errors;
mod header;
mod jobs;
mod options;
mod outline;
mod questions;
mod reading;
mod syntax;

use std::io::{Cursor, Read};

use acta::internal::text::CountExt;
use acta_core::{Family, Timestamp};
use sha2::{Digest as _, Sha256};

pub use cells::editing::{RowEditor, ShownCell};
pub use errors::ImportError;
use errors::{Result, at};
use jobs::{Collector, json};
pub use jobs::{Imported, Intent};
pub(crate) use options::normalized;
pub use options::{Format, Options};
pub use outline::Outline;
pub use questions::Question;
use reading::{MAX_TOTAL_BYTES, Row, delimited, encoding, workbook, xls};
use syntax::{HEADER_ROW, LAST_ROW};
pub use syntax::{Syntax, with_advice};

/// How much of a file is used to detect its format.
const SAMPLE_BYTES: u64 = 256 << 10;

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
    let (mut collector, mut input) = (Collector::new(options, family, now)?, Hashing(input, Sha256::new()));
    let mut outline = Outline::default();
    let read = read_any_format(&mut input, &mut collector, &mut outline);
    let outline = Some(outline).filter(|outline| !outline.rows.is_empty() || !outline.sheets.is_empty());
    if let Err(error) = read {
        return Err(ImportError { outline: outline.map(Box::new), ..error });
    }
    std::io::copy(&mut input, &mut std::io::sink())?;
    Ok(Imported { sha256: hex::encode(input.1.finalize()), outline, ..collector.imported })
}

fn read_any_format(input: impl Read, collector: &mut Collector<'_>, outline: &mut Outline) -> Result<()> {
    let options = collector.options;
    let (start, input) = sample(input)?;
    if start.starts_with(&[0xd0, 0xcf, 0x11, 0xe0]) {
        return read_table(xls::read(input, options, outline)?, collector, outline);
    }
    if start.starts_with(b"PK\x03\x04") || options.format == Some(Format::Xlsx) {
        return read_table(workbook::read(input, options, outline)?, collector, outline);
    }
    let given = encoding::given(options)?;
    let (start, ..) = given.unwrap_or(encoding_rs::UTF_8).decode(&start);
    let opening = start.trim_start().chars().take(10).collect::<String>().to_lowercase();
    if ["<html", "<!doctype", "<table", "<?xml"].iter().any(|tag| opening.starts_with(tag)) {
        return Err(ImportError::new("this is HTML or XML; open it in a spreadsheet program, and save it as .xlsx"));
    }
    if !options.format.map_or(opening.starts_with(['{', '[']), |format| format == Format::Jsonl) {
        return read_table(read_delimited(input, collector)?, collector, outline);
    }
    let names_columns = options.mapped().next().is_some() || !options.keep.is_empty() || !options.columns.is_empty();
    if names_columns && !json::is_report(&start) {
        let [map, keep, columns] =
            [syntax::MAP, syntax::KEEP, syntax::COLUMNS].map(|option| options.syntax.name(option));
        let why = match options.syntax {
            Syntax::Flags => format!("{map}, {keep} and {columns} apply to tables"),
            Syntax::QueryParameters => "columns can be chosen only in tables".into(),
        };
        return Err(ImportError::new(format!("{why}; JSON items name their own fields")));
    }
    if opening.starts_with('[') {
        return json::read_array(encoding::transcoded(input, given), collector);
    }
    json::read_lines(encoding::transcoded(input, given), collector).map(|()| collector.link_copies())
}

fn read_delimited(input: impl Read, collector: &mut Collector<'_>) -> Result<Vec<Row>> {
    let mut bytes = Vec::new();
    if input.take(MAX_TOTAL_BYTES as u64 + 1).read_to_end(&mut bytes)? > MAX_TOTAL_BYTES {
        return Err(ImportError::new("a CSV file may have 512 MiB, and a row 4 MiB; split the file"));
    }
    let text = encoding::decode(&bytes, collector.options)?;
    let dialect = header::dialect(&text, collector.options)?;
    collector.delimiter = Some(dialect.delimiter);
    reading::load(delimited::Rows::of(&text, dialect).skip(dialect.declarations), collector.options.last_row)
}

fn read_table(mut rows: Vec<Row>, collector: &mut Collector<'_>, outline: &mut Outline) -> Result<()> {
    let options = collector.options;
    let footer = rows.split_off(rows.partition_point(|row| row.line <= options.last_row.unwrap_or(u64::MAX)));
    if let Some(first) = footer.first() {
        let (count, option) = ((footer.len() as u64).of("row"), options.syntax.name(LAST_ROW));
        collector.warn(at(first.line, format!("{option} leaves out {count} from here on")));
    }
    let Some(last) = rows.last().map(|row| row.line) else { return Ok(()) };
    let table = header::find(rows, options, &collector.imported.choices, outline);
    let missing = || at(last, format!("this is the last row, but {} is below it", options.syntax.name(HEADER_ROW)));
    jobs::read_table(table.ok_or_else(missing)?, collector)
}
