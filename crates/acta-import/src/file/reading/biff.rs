//! The records of an `.xls` workbook (MS-XLS): what the workbook library leaves out, and the limits that it lacks.

use std::collections::{HashMap, HashSet};
use std::ops::Range;
use std::rc::Rc;

use super::package::{MAX_UNPACKED_BYTES, damaged, too_large};
use crate::file::errors::{ImportError, Result};

const BEGIN: u16 = 0x0809;
const END: u16 = 0x000a;
const PASSWORD: u16 = 0x002f;
const SHEET: u16 = 0x0085;
const FORMAT: u16 = 0x041e;
const STYLE: u16 = 0x00e0;
const STRINGS: u16 = 0x00fc;
const CONTINUE: u16 = 0x003c;
const ROW: u16 = 0x0208;
const STRING_CELL: u16 = 0x00fd;
const NUMBER_CELLS: [u16; 2] = [0x0203, 0x027e];
const SEVERAL_NUMBER_CELLS: u16 = 0x00bd;
const FORMULA_CELL: u16 = 0x0006;
/// Text that is not shared, with and without formatting, and booleans.
const OTHER_CELLS: [u16; 3] = [0x0204, 0x00d6, 0x0205];
/// Only a program that calculates formulas writes this record.
const CALCULATED_BY: u16 = 0x01c1;
/// A formula's result that is an empty text. Programs that cannot calculate write it too.
const EMPTY_RESULT: [u8; 8] = [3, 0, 0, 0, 0, 0, 0xff, 0xff];
/// Shared formulas, array formulas and defined names.
const OTHER_FORMULAS: [u16; 3] = [0x04bc, 0x0221, 0x0018];
/// The number of the built-in format Text.
const TEXT: u16 = 49;

/// What the library does not tell of a sheet. Rows and columns count from 0.
#[derive(Default)]
pub(crate) struct SheetFacts {
    pub(crate) hidden_rows: HashSet<u32>,
    /// The number format of each cell that has the Text format or one that is not built in.
    pub(crate) formats: HashMap<(u32, u32), Rc<str>>,
    pub(crate) has_cells: bool,
    /// The first formula that has no result.
    pub(crate) uncalculated: Option<(u32, u32)>,
    /// Where its records are, without the first and the last.
    records: Range<usize>,
}

pub(crate) fn protected() -> ImportError {
    ImportError::new(
        "this workbook has a password, or the file is another Office document; save it as .xlsx without one",
    )
}

/// The little-endian number of `length` bytes at `offset`, or 0 past the end.
fn number(data: &[u8], offset: usize, length: usize) -> u32 {
    let bytes = data.get(offset..offset + length).unwrap_or_default();
    bytes.iter().rev().fold(0, |sum, byte| sum << 8 | u32::from(*byte))
}

fn format_code(data: &[u8]) -> String {
    let width = 1 + (number(data, 4, 1) & 1) as usize;
    let units = data.get(5..).unwrap_or_default().chunks_exact(width).take(number(data, 2, 2) as usize);
    units.filter_map(|unit| char::from_u32(number(unit, 0, width))).collect()
}

/// The number of characters in each shared string. `parts` are the table's record and its continuations.
fn string_lengths(parts: &[Vec<u8>]) -> Option<Vec<u32>> {
    let (mut parts, mut lengths) = (parts.iter().map(Vec::as_slice), Vec::new());
    let mut data = parts.next()?.get(8..)?;
    loop {
        if data.is_empty() {
            let Some(next) = parts.next() else { return Some(lengths) };
            data = next;
            continue;
        }
        let (length, mut flags) = (number(data, 0, 2), number(data, 2, 1));
        let (runs, extension) = (if flags & 8 == 0 { 0 } else { 2 }, if flags & 4 == 0 { 0 } else { 4 });
        let mut trailing = 4 * number(data, 3, runs) as usize + number(data, 3 + runs, extension) as usize;
        let mut characters = length as usize;
        data = data.get(3 + runs + extension..)?;
        loop {
            let width = 1 + (flags & 1) as usize;
            let here = characters.min(data.len() / width);
            (characters, data) = (characters - here, &data[here * width..]);
            if characters == 0 {
                break;
            }
            // A continuation says again whether its characters are wide.
            let (first, rest) = parts.next()?.split_first()?;
            (flags, data) = (u32::from(*first), rest);
        }
        while trailing > data.len() {
            (trailing, data) = (trailing - data.len(), parts.next()?);
        }
        data = &data[trailing..];
        lengths.push(length);
    }
}

#[derive(Default)]
struct Survey {
    /// Where each sheet starts, in the order of the sheets.
    starts: Vec<usize>,
    codes: HashMap<u32, Rc<str>>,
    /// The number of each style's format.
    styles: Vec<u32>,
    strings: Vec<Vec<u8>>,
    /// How often each shared string is used.
    uses: HashMap<u32, u64>,
    is_calculated: bool,
    sheet: SheetFacts,
}

impl Survey {
    fn note_format(&mut self, row: u32, column: u32, style: u32) {
        let code = self.styles.get(style as usize).and_then(|format| self.codes.get(format));
        self.sheet.formats.extend(code.map(|code| ((row, column), Rc::clone(code))));
    }

    fn read(&mut self, kind: u16, data: &[u8]) {
        let [row, column, style] = [0, 2, 4].map(|offset| number(data, offset, 2));
        let mut cells =
            [STRING_CELL, SEVERAL_NUMBER_CELLS, FORMULA_CELL].iter().chain(&NUMBER_CELLS).chain(&OTHER_CELLS);
        self.sheet.has_cells |= cells.any(|cell| *cell == kind);
        if kind == FORMULA_CELL && !self.is_calculated && data.get(6..14) == Some(&EMPTY_RESULT) {
            self.sheet.uncalculated.get_or_insert((row, column));
        }
        match kind {
            CALCULATED_BY => self.is_calculated = true,
            SHEET => self.starts.push(number(data, 0, 4) as usize),
            FORMAT => drop(self.codes.insert(number(data, 0, 2), format_code(data).into())),
            STYLE => self.styles.push(number(data, 2, 2)),
            STRINGS => self.strings.push(data.to_vec()),
            ROW if number(data, 12, 1) & 0x20 != 0 => drop(self.sheet.hidden_rows.insert(row)),
            STRING_CELL => {
                *self.uses.entry(number(data, 6, 4)).or_default() += 1;
                self.note_format(row, column, style);
            }
            SEVERAL_NUMBER_CELLS => {
                for (column, cell) in (column..).zip(data.get(4..).unwrap_or_default().as_chunks::<6>().0) {
                    self.note_format(row, column, number(cell, 0, 2));
                }
            }
            _ if kind == FORMULA_CELL || NUMBER_CELLS.contains(&kind) => self.note_format(row, column, style),
            _ => {}
        }
    }

    /// Limits the unpacked size of the shared strings, because the library copies one into each cell that uses it.
    fn check_size(&self) -> Result<()> {
        if self.strings.is_empty() {
            return Ok(());
        }
        let lengths = string_lengths(&self.strings).ok_or_else(|| damaged("its table of strings is cut short"))?;
        let size = |(string, uses): (&u32, &u64)| uses * u64::from(lengths.get(*string as usize).copied().unwrap_or(0));
        // A character takes up to three bytes.
        if 3 * self.uses.iter().map(size).sum::<u64>() > MAX_UNPACKED_BYTES { Err(too_large()) } else { Ok(()) }
    }
}

/// Returns the facts of each sheet, in order, and blanks the formulas in `records`. The import needs only their stored
/// results, and the library would expand each formula to text without a size limit.
pub(crate) fn survey(records: &mut [u8]) -> Result<Vec<SheetFacts>> {
    let mut survey = Survey { codes: HashMap::from([(TEXT.into(), "@".into())]), ..Survey::default() };
    let (mut offset, mut depth, mut start, mut previous) = (0, 0_usize, 0, 0);
    let mut sheets = HashMap::new();
    while let Some(&[low, high, ..]) = records.get(offset..) {
        let (kind, end) = (u16::from_le_bytes([low, high]), offset + 4 + number(records, offset + 2, 2) as usize);
        let Some(record) = records.get_mut(offset..end) else { break };
        match kind {
            PASSWORD => return Err(protected()),
            SEVERAL_NUMBER_CELLS
                if number(record, record.len() - 2, 2)
                    .checked_sub(number(record, 6, 2))
                    .is_none_or(|more| more > 0xff) =>
            {
                return Err(damaged("a row has cells out of order"));
            }
            STRINGS if !survey.strings.is_empty() => return Err(damaged("it has two tables of strings")),
            CONTINUE if previous == STRINGS => survey.strings.push(record[4..].to_vec()),
            BEGIN if depth == 0 => (start, survey.sheet.records.start, depth) = (offset, end, 1),
            BEGIN => depth += 1,
            END if depth == 1 => {
                survey.sheet.records.end = offset;
                sheets.insert(start, std::mem::take(&mut survey.sheet));
                depth = 0;
            }
            END => depth = depth.saturating_sub(1),
            // Deeper records belong to a chart.
            _ if depth == 1 => survey.read(kind, &record[4..]),
            _ => {}
        }
        if kind == FORMULA_CELL {
            record.get_mut(24..).unwrap_or_default().fill(0);
        } else if OTHER_FORMULAS.contains(&kind) {
            record[..2].fill(0xff);
        }
        (offset, previous) = (end, if kind == CONTINUE { previous } else { kind });
    }
    survey.check_size()?;
    let facts = survey.starts.iter().map(|start| sheets.remove(start));
    facts.collect::<Option<_>>().ok_or_else(|| damaged("a sheet is missing or incomplete"))
}

/// A copy in which the other sheets are empty. The library would hold them all, each as large as its farthest cell.
pub(crate) fn with_only(records: &[u8], sheets: &[SheetFacts], kept: Option<usize>) -> Vec<u8> {
    let mut copy = records.to_vec();
    for (_, sheet) in sheets.iter().enumerate().filter(|(index, _)| Some(*index) != kept) {
        let mut offset = sheet.records.start;
        while offset < sheet.records.end {
            copy[offset..offset + 2].fill(0xff);
            offset += 4 + number(records, offset + 2, 2) as usize;
        }
    }
    copy
}
