//! Reads items from CSV, workbooks and JSON. A file is accepted whole or not at all.
//!
//! A table passes through four stages, each of which uses only the earlier ones: `reading` its rows, finding its
//! `header`, typing its `cells`, and making `jobs`.

mod cells;
mod errors;
mod header;
mod jobs;
mod options;
mod reading;
mod syntax;

use std::io::{Cursor, Read};

use acta::internal::text::CountExt;
use acta_core::{Family, Timestamp};
use sha2::{Digest as _, Sha256};

pub use cells::editing::{RowEditor, ShownCell};
pub use errors::{ImportError, Outline};
use errors::{Result, at};
pub use jobs::Imported;
use jobs::{Collector, json};
pub use options::{Format, Options};
use reading::{Rows, delimited, encoding, workbook, xls};
use syntax::LAST_ROW;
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
    read_any_format(&mut input, &mut collector)?;
    // The footer belongs to the digest too.
    std::io::copy(&mut input, &mut std::io::sink())?;
    Ok(Imported { sha256: hex::encode(input.1.finalize()), ..collector.imported })
}

fn read_any_format(input: impl Read, collector: &mut Collector<'_>) -> Result<()> {
    let options = collector.options;
    let (start, input) = sample(input)?;
    if start.starts_with(&[0xd0, 0xcf, 0x11, 0xe0]) {
        return xls::read(input, options, |rows, warnings| read_table(rows, warnings, collector));
    }
    if start.starts_with(b"PK\x03\x04") || options.format == Some(Format::Xlsx) {
        return workbook::read(input, options, |rows, warnings| read_table(rows, warnings, collector));
    }
    let (start, input) = sample(encoding::transcoded(&start, input, options)?)?;
    let opening = start.trim_ascii_start().iter().take(10).map(u8::to_ascii_lowercase).collect::<Vec<_>>();
    if ["<html", "<!doctype", "<table", "<?xml"].iter().any(|tag| opening.starts_with(tag.as_bytes())) {
        return Err(ImportError::new("this is HTML or XML; open it in a spreadsheet program, and save it as .xlsx"));
    }
    let first = opening.first();
    let is_json = options.format.map_or(matches!(first, Some(b'{' | b'[')), |format| format == Format::Jsonl);
    if !is_json {
        let dialect = header::dialect(&start, options)?;
        let mut rows = delimited::Rows::of(input, dialect, options);
        collector.delimiter = Some(dialect.delimiter);
        read_table(&mut rows.by_ref().skip(dialect.declarations), Vec::new(), collector)?;
        if let Some(warning) = rows.warning() {
            collector.warn(warning);
        }
    } else if [&options.map, &options.keep, &options.columns].iter().any(|list| !list.is_empty())
        && !json::is_report(&start)
    {
        let [map, keep, columns] =
            [syntax::MAP, syntax::KEEP, syntax::COLUMNS].map(|option| options.syntax.name(option));
        return Err(ImportError::new(format!(
            "{map}, {keep} and {columns} apply to tables; JSON items name their own fields"
        )));
    } else if first == Some(&b'[') {
        json::read_array(input, collector)?;
    } else {
        json::read_lines(input, collector)?;
        collector.link_copies();
    }
    Ok(())
}

fn read_table(rows: Rows<'_>, warnings: Vec<String>, collector: &mut Collector<'_>) -> Result<()> {
    collector.imported.warnings = warnings;
    let (mut outline, mut advice) = (Outline::default(), None);
    let (mut rows, last) = (rows.peekable(), collector.options.last_row.unwrap_or(u64::MAX));
    let mut above_footer = std::iter::from_fn(|| rows.next_if(|row| !row.as_ref().is_ok_and(|row| row.line > last)));
    let read = header::find(&mut above_footer, collector.options, &mut outline).and_then(|table| {
        let Some(table) = table else { return Ok(()) };
        advice = table.other_header(collector.options);
        jobs::read_table(table, collector)
    });
    match read {
        Ok(()) => collector.imported.outline = Some(outline),
        Err(ImportError { message, .. }) => {
            let lines: Vec<_> = [message].into_iter().chain(advice).collect();
            return Err(ImportError { message: lines.join("\n"), outline: Some(outline.into()) });
        }
    }
    let mut footer = rows.map_while(Result::ok).filter(|row| row.filled().next().is_some());
    if let Some(first) = footer.next() {
        let (count, option) = ((footer.count() as u64 + 1).of("row"), collector.options.syntax.name(LAST_ROW));
        collector.warn(at(first.line, format!("{option} leaves out {count} from here on")));
    }
    Ok(())
}
