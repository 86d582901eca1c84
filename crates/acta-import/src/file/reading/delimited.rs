//! CSV and its relatives: quoting and line numbers.

use csv_core::ReadFieldResult;

use super::{MAX_COLUMNS, MAX_ROW_BYTES, Row};
use crate::file::errors::{Result, at};
use crate::spelling::{is_value, unguarded};

/// How a file separates its cells.
#[derive(Clone, Copy)]
pub(crate) struct Dialect {
    pub(crate) delimiter: u8,
    /// It is written as `a, b, "c"`, so that the spaces belong to the delimiter.
    pub(crate) is_spaced: bool,
    /// 1 if its first line is such as `sep=;`.
    pub(crate) declarations: usize,
}

/// Wraps the CSV parser, which accepts any input, and checks each cell's raw bytes to refuse broken quotes.
pub(crate) struct Rows<'t> {
    input: &'t [u8],
    parser: csv_core::Reader,
    delimiter: u8,
    skips_spaces: bool,
    line: u64,
    /// The last byte that was counted for `line`.
    previous: u8,
    raw: &'t [u8],
    cell: Vec<u8>,
}

impl<'t> Rows<'t> {
    pub(crate) fn of(text: &'t str, dialect: Dialect) -> Self {
        Self { skips_spaces: dialect.is_spaced, ..Self::new(text, dialect.delimiter) }
    }

    pub(crate) fn new(text: &'t str, delimiter: u8) -> Self {
        let (input, parser) = (text.as_bytes(), csv_core::ReaderBuilder::new().delimiter(delimiter).build());
        Self { input, parser, delimiter, skips_spaces: false, line: 1, previous: 0, raw: &[], cell: Vec::new() }
    }

    fn count_lines(&mut self, range: std::ops::Range<usize>) {
        for &byte in &self.raw[range] {
            self.line += u64::from(byte == b'\r' || (byte == b'\n' && self.previous != b'\r'));
            self.previous = byte;
        }
    }

    /// Fills `raw` and `cell`, but stops early after `budget` bytes.
    fn read_cell(&mut self, budget: usize) -> ReadFieldResult {
        let (start, mut output) = (self.input, [0; 256]);
        self.cell.clear();
        loop {
            let (result, consumed, written) = self.parser.read_field(self.input, &mut output);
            self.input = &self.input[consumed..];
            self.raw = &start[..start.len() - self.input.len()];
            self.cell.extend_from_slice(&output[..written]);
            if matches!(result, ReadFieldResult::Field { .. } | ReadFieldResult::End) || self.raw.len() > budget {
                return result;
            }
        }
    }

    fn read_row(&mut self) -> Result<Option<Row>> {
        let (mut row, mut budget) = (Row::default(), MAX_ROW_BYTES);
        loop {
            while self.skips_spaces && !row.cells.is_empty() && self.input.starts_with(b" ") {
                self.input = &self.input[1..];
            }
            let result = self.read_cell(budget);
            let mut start = 0;
            if row.cells.is_empty() {
                start = self.raw.iter().take_while(|byte| matches!(byte, b'\r' | b'\n')).count();
                let line = self.line;
                self.count_lines(0..start);
                (row.line, row.follows_blank) = (self.line, self.line > line);
            }
            let too_long =
                || at(row.line, "the row has more than 4 MiB or 16,384 cells; check for a quote that is never closed");
            budget =
                budget.checked_sub(self.raw.len()).filter(|_| row.cells.len() < MAX_COLUMNS).ok_or_else(too_long)?;
            let ReadFieldResult::Field { record_end } = result else { return Ok(None) };
            if !is_well_quoted(&self.raw[start..], self.delimiter) {
                return Err(at(
                    self.line,
                    "the quote opened here is never closed at the end of its cell; close it, and write a quote inside a cell as \"\"",
                ));
            }
            let cell = String::from_utf8_lossy(&self.cell).into_owned();
            // In quotes, only a number needs a guard, and other text may be meant as it stands.
            let is_guarded = unguarded(&cell) != cell && (self.raw[start] == b'=' || is_value(unguarded(&cell)));
            row.cells.push(if is_guarded { unguarded(&cell).into() } else { cell });
            self.count_lines(start..self.raw.len());
            if record_end {
                return Ok(Some(row));
            }
        }
    }
}

impl Iterator for Rows<'_> {
    type Item = Result<Row>;

    fn next(&mut self) -> Option<Self::Item> {
        self.read_row().transpose()
    }
}

fn is_well_quoted(raw: &[u8], delimiter: u8) -> bool {
    let Some(mut rest) = raw.strip_prefix(b"\"") else { return true };
    while let Some(quote) = rest.iter().position(|byte| *byte == b'"') {
        match &rest[quote + 1..] {
            [b'"', inside @ ..] => rest = inside,
            after => return after.iter().all(|byte| *byte == delimiter || byte.is_ascii_whitespace()),
        }
    }
    false
}
