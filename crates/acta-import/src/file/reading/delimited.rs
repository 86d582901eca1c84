//! CSV and its relatives: quoting and line numbers.

use std::io::{BufRead, BufReader, Read};

use csv_core::ReadFieldResult;

use super::encoding::CellDecoder;
use super::{MAX_COLUMNS, MAX_ROW_BYTES, Row};
use crate::file::errors::{Result, at};
use crate::file::options::Options;
use crate::file::syntax::ENCODING;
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
pub(crate) struct Rows<R> {
    input: R,
    parser: csv_core::Reader,
    delimiter: u8,
    skips_spaces: bool,
    decoder: CellDecoder,
    line: u64,
    /// The last byte that was counted for `line`.
    previous: u8,
    raw: Vec<u8>,
    cell: Vec<u8>,
}

impl<R: Read> Rows<BufReader<R>> {
    pub(crate) fn of(input: R, dialect: Dialect, options: &Options) -> Self {
        let decoder = CellDecoder { is_utf8: options.encoding.as_ref().map(|_| true), syntax: options.syntax };
        Self { skips_spaces: dialect.is_spaced, decoder, ..Self::new(BufReader::new(input), dialect.delimiter) }
    }

    /// What there is to say about the rows that were read.
    pub(crate) fn warning(&self) -> Option<String> {
        let option = self.decoder.syntax.name(ENCODING);
        (self.decoder.is_utf8 == Some(false))
            .then(|| format!("the file is not UTF-8 and was read as Windows-1252; {option} selects another encoding"))
    }
}

impl<R: BufRead> Rows<R> {
    pub(crate) fn new(input: R, delimiter: u8) -> Self {
        let parser = csv_core::ReaderBuilder::new().delimiter(delimiter).build();
        Self {
            input,
            parser,
            delimiter,
            skips_spaces: false,
            decoder: CellDecoder::default(),
            line: 1,
            previous: 0,
            raw: Vec::new(),
            cell: Vec::new(),
        }
    }

    fn count_lines(&mut self, range: std::ops::Range<usize>) {
        for &byte in &self.raw[range] {
            self.line += u64::from(byte == b'\r' || (byte == b'\n' && self.previous != b'\r'));
            self.previous = byte;
        }
    }

    /// Fills `raw` and `cell`, but stops early after `budget` bytes.
    fn read_cell(&mut self, budget: usize) -> Result<ReadFieldResult> {
        self.raw.clear();
        self.cell.clear();
        let mut output = [0; 256];
        loop {
            let input = self.input.fill_buf()?;
            let (result, consumed, written) = self.parser.read_field(input, &mut output);
            self.raw.extend_from_slice(&input[..consumed]);
            self.cell.extend_from_slice(&output[..written]);
            self.input.consume(consumed);
            if matches!(result, ReadFieldResult::Field { .. } | ReadFieldResult::End) || self.raw.len() > budget {
                return Ok(result);
            }
        }
    }

    fn read_row(&mut self) -> Result<Option<Row>> {
        let (mut row, mut budget) = (Row::default(), MAX_ROW_BYTES);
        loop {
            while self.skips_spaces && !row.cells.is_empty() && self.input.fill_buf()?.starts_with(b" ") {
                self.input.consume(1);
            }
            let result = self.read_cell(budget)?;
            let mut start = 0;
            if row.cells.is_empty() {
                start = self.raw.iter().take_while(|byte| matches!(byte, b'\r' | b'\n')).count();
                self.count_lines(0..start);
                row.line = self.line;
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
            let cell = self.decoder.decode(&self.cell).map_err(|why| at(self.line, why))?;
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

impl<R: BufRead> Iterator for Rows<R> {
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
