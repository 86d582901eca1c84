//! JSON lines and JSON arrays.

use std::cell::Cell;
use std::io::{BufRead, BufReader, Read};

use acta_ops::text::json_error;
use serde::Deserializer as _;
use serde::de::{Error as _, SeqAccess, Visitor};

use super::collector::Collector;
use super::report;
use crate::file::errors::{ImportError, Result, at};
use crate::file::reading::MAX_ROW_BYTES;
use crate::file::syntax::ENCODING;

const TOO_LONG: &str = "the item is longer than 4 MiB; a payload may have 1 MiB";

fn describe(error: &serde_json::Error, line: u64, text: &str) -> ImportError {
    let message = json_error(error, text);
    let hint = if message.starts_with("unknown field") { "; business data goes inside \"payload\"" } else { "" };
    ImportError::new(format!("line {line}, column {}: {message}{hint}", error.column()))
}

/// Whether the start of a file is that of a report.
pub(crate) fn is_report(start: &str) -> bool {
    start.trim_start().lines().next().and_then(report::of_json).is_some()
}

pub(crate) fn read_lines(input: impl Read, collector: &mut Collector<'_>) -> Result<()> {
    let (mut input, mut bytes) = (BufReader::new(input), Vec::new());
    let mut line = 0;
    while next_line(&mut input, &mut bytes)? {
        line += 1;
        if bytes.len() > MAX_ROW_BYTES {
            return Err(at(line, TOO_LONG));
        }
        let text = std::str::from_utf8(&bytes).map_err(|_| {
            at(line, format!("this is not UTF-8; save it as UTF-8 or set {}", collector.options.syntax.name(ENCODING)))
        })?;
        match text.trim_start().chars().next() {
            None => {}
            Some('{') => {
                let pushed = match serde_json::from_str(text) {
                    Ok(item) => collector.push(item),
                    Err(error) => collector.push_reported(report::of_json(text).ok_or_else(|| {
                        // Prefer a syntax error. In a report, the first error would only be about the id.
                        let syntax_error = serde_json::from_str::<serde::de::IgnoredAny>(text).err();
                        describe(&syntax_error.unwrap_or(error), line, text)
                    })?),
                };
                pushed.map_err(|fault| at(line, fault.message))?;
            }
            Some(_) => {
                return Err(at(
                    line,
                    format!(
                        "expected an object like {{\"payload\": 1}}; for a table, {}",
                        collector.options.syntax.as_csv()
                    ),
                ));
            }
        }
    }
    Ok(())
}

/// Reads up to LF, CRLF or CR, or until the line is too long. Returns false at the end of the input.
fn next_line(input: &mut impl BufRead, line: &mut Vec<u8>) -> Result<bool> {
    line.clear();
    while line.len() <= MAX_ROW_BYTES {
        let available = input.fill_buf()?;
        if available.is_empty() {
            return Ok(!line.is_empty());
        }
        let length = available.iter().position(|byte| matches!(byte, b'\n' | b'\r')).unwrap_or(available.len());
        let end = available.get(length).copied();
        line.extend_from_slice(&available[..length]);
        input.consume(length + usize::from(end.is_some()));
        if end == Some(b'\r') && input.fill_buf()?.starts_with(b"\n") {
            input.consume(1);
        }
        if end.is_some() {
            break;
        }
    }
    Ok(true)
}

pub(crate) fn read_array(input: impl Read, collector: &mut Collector<'_>) -> Result<()> {
    let item_bytes = Cell::new(0);
    let mut parser = serde_json::Deserializer::from_reader(BufReader::new(Bounded { input, item_bytes: &item_bytes }));
    let parsed = parser.deserialize_seq(Items { collector, item_bytes: &item_bytes }).and_then(|()| parser.end());
    parsed.map_err(|error| describe(&error, error.line() as u64, ""))
}

/// Fails once the current item is too long, before the parser has buffered all of it.
struct Bounded<'c, R> {
    input: R,
    item_bytes: &'c Cell<usize>,
}

impl<R: Read> Read for Bounded<'_, R> {
    fn read(&mut self, buffer: &mut [u8]) -> std::io::Result<usize> {
        let count = self.input.read(buffer)?;
        self.item_bytes.update(|bytes| bytes + count);
        if self.item_bytes.get() > MAX_ROW_BYTES { Err(std::io::Error::other(TOO_LONG)) } else { Ok(count) }
    }
}

struct Items<'c, 'o> {
    collector: &'c mut Collector<'o>,
    item_bytes: &'c Cell<usize>,
}

impl<'de> Visitor<'de> for Items<'_, '_> {
    type Value = ();

    fn expecting(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("an array of items")
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut items: A) -> std::result::Result<(), A::Error> {
        while let Some(item) = items.next_element()? {
            self.item_bytes.set(0);
            let number = self.collector.imported.jobs.len() + 1;
            self.collector.push(item).map_err(|fault| A::Error::custom(format!("item {number}: {}", fault.message)))?;
        }
        Ok(())
    }
}
