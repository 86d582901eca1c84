//! `.xlsx` workbooks.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::io::{Cursor, Read};
use std::sync::Arc;

use calamine::{DataRef, Dimensions, Reader, Sheet, SheetType, SheetVisible, Xlsx};

use super::package::{self, damaged};
use super::{MAX_COLUMNS, MAX_ROW_BYTES, Row, load, masks};
use crate::file::errors::{ImportError, Result, at};
use crate::file::options::Options;
use crate::file::outline::Outline;
use crate::file::questions::Question;
use crate::file::syntax::SHEET;

type Workbook = Xlsx<Cursor<Arc<[u8]>>>;

/// The rows of the chosen sheet. It gives the names of all sheets to the `outline`.
pub(crate) fn read(input: impl Read, options: &Options, outline: &mut Outline) -> Result<Vec<Row>> {
    let bytes = package::read(input)?;
    let mut workbook = Xlsx::new(Cursor::new(Arc::clone(&bytes))).map_err(damaged)?;
    let sheets = workbook.sheets_metadata().to_vec();
    let Some(sheet) = choose_sheet(sheets, options, outline, |name| has_data(&mut workbook, name))? else {
        return Ok(Vec::new());
    };
    check_formulas(&mut workbook, &sheet)?;
    let merged = workbook.merge_cells_by_sheet_name(&sheet).map_err(damaged)?;
    let hidden = package::hidden_rows(&bytes, &sheet)?;
    let mut reader = workbook.worksheet_cells_reader(&sheet).map_err(damaged)?;
    let mut next = reader.next_cell_with_style_id().map_err(damaged)?;
    let mut read_row = || {
        let Some(index) = next.as_ref().map(|(cell, _)| cell.get_position().0) else { return Ok(None) };
        let (mut row, mut bytes) = (sparse_row(index, hidden.contains(&(u64::from(index) + 1))), 0);
        while let Some((cell, style)) = next.take_if(|(cell, _)| cell.get_position().0 == index) {
            let column = cell.get_position().1 as usize;
            let format = reader.styles().get(style).and_then(|style| style.number_format.as_ref());
            let format = format.map_or("", |format| &format.format_code);
            put(&mut row, &mut bytes, (column, cell.get_value(), format))?;
            next = reader.next_cell_with_style_id().map_err(damaged)?;
        }
        Ok(Some(row))
    };
    load(with_merged(std::iter::from_fn(|| read_row().transpose()), merged), options.last_row)
}

pub(crate) fn sparse_row(index: u32, is_hidden: bool) -> Row {
    Row { line: u64::from(index) + 1, is_sparse: true, is_hidden, ..Row::default() }
}

/// Adds a cell with its number format to a row, whose cells have `bytes` so far.
pub(crate) fn put(
    row: &mut Row,
    bytes: &mut usize,
    (column, value, format): (usize, &DataRef<'_>, &str),
) -> Result<()> {
    let text = text(value, format)
        .map_err(|error| at(row.line, format!("cell {} holds the error {error}; correct its formula", column + 1)))?;
    *bytes += text.len();
    if column >= MAX_COLUMNS || *bytes > MAX_ROW_BYTES {
        return Err(at(row.line, "the row has more than 4 MiB or 16,384 cells"));
    }
    if !text.is_empty() {
        row.cells.resize(row.cells.len().max(column + 1), String::new());
        row.cells[column] = text;
        if !matches!(value, DataRef::String(_) | DataRef::SharedString(_)) {
            row.typed.push(column);
        } else if format == "@" {
            row.formatted_as_text.push(column);
        }
    }
    Ok(())
}

/// Gives each row the value of the cells that are merged down over it. A row that has no cell of its own stays blank.
pub(crate) fn with_merged(
    rows: impl Iterator<Item = Result<Row>>,
    mut ranges: Vec<Dimensions>,
) -> impl Iterator<Item = Result<Row>> {
    ranges.retain(|range| range.start.0 < range.end.0);
    ranges.sort_by_key(|range| Reverse(range.start));
    // By column: the last line of a range, its text, and whether that is typed.
    let mut open = BTreeMap::<usize, (u64, String, bool)>::new();
    rows.map(move |row| {
        let mut row = row?;
        open.retain(|_, (last, ..)| *last >= row.line);
        for (&column, (_, text, is_typed)) in open.iter().filter(|_| !row.cells.is_empty()).collect::<Vec<_>>() {
            if !row.has_cell(column) {
                row.cells.resize(row.cells.len().max(column + 1), String::new());
                row.cells[column].clone_from(text);
                row.typed.extend(is_typed.then_some(column));
                row.merged.extend(is_typed.then_some(column));
            }
        }
        row.typed.sort_unstable();
        while let Some(Dimensions { start, end }) = ranges.pop_if(|range| u64::from(range.start.0) < row.line) {
            let column = start.1 as usize;
            if u64::from(start.0) + 1 == row.line && row.has_cell(column) {
                open.insert(column, (u64::from(end.0) + 1, row.cell(column).into(), row.is_typed(column)));
            }
        }
        Ok(row)
    })
}

/// Refuses cells that a spreadsheet program shows with a value although the file stores none.
fn check_formulas(workbook: &mut Workbook, sheet: &str) -> Result<()> {
    let mut reader = workbook.worksheet_cells_reader(sheet).map_err(damaged)?;
    while let Some(cell) = reader.next_cell_with_formula().map_err(damaged)? {
        if cell.formula.is_some() && cell.value == DataRef::Empty {
            return Err(uncalculated(cell.pos));
        }
    }
    Ok(())
}

pub(crate) fn uncalculated((row, column): (u32, u32)) -> ImportError {
    let why = "is a formula with no stored result; open and save the workbook in a spreadsheet program";
    at(u64::from(row) + 1, format!("cell {} {why}", column + 1))
}

fn has_data(workbook: &mut Workbook, sheet: &str) -> Result<bool> {
    let mut reader = workbook.worksheet_cells_reader(sheet).map_err(damaged)?;
    while let Some(cell) = reader.next_cell().map_err(damaged)? {
        if *cell.get_value() != DataRef::Empty {
            return Ok(true);
        }
    }
    Ok(false)
}

/// The named sheet, or the only visible one that has data.
pub(crate) fn choose_sheet(
    sheets: Vec<Sheet>,
    options: &Options,
    outline: &mut Outline,
    mut has_data: impl FnMut(&str) -> Result<bool>,
) -> Result<Option<String>> {
    outline.sheets = sheets.iter().map(|sheet| sheet.name.clone()).collect();
    if let Some(wanted) = &options.sheet {
        let found = outline.sheets.iter().find(|name| name.to_lowercase() == wanted.to_lowercase());
        let missing = || format!("{} {wanted:?} is not one of {:?}", options.syntax.name(SHEET), outline.sheets);
        return found.cloned().map(Some).ok_or_else(|| ImportError::new(missing()));
    }
    let mut filled = Vec::new();
    for sheet in sheets {
        if sheet.visible == SheetVisible::Visible && sheet.typ == SheetType::WorkSheet && has_data(&sheet.name)? {
            filled.push(sheet.name);
        }
    }
    if filled.len() > 1 {
        let question = Question::new("several sheets have data. Which has the items?", []);
        return Err(filled
            .iter()
            .fold(question, |question, name| question.offer(name, options.syntax, &[(SHEET, name)]))
            .into());
    }
    Ok(filled.pop())
}

/// A cell's value, without its number format except for a mask with leading zeros. Dates are written as ISO 8601.
fn text(value: &DataRef<'_>, format: &str) -> std::result::Result<String, String> {
    /// The serial number of 10000-01-01.
    const END_OF_DATES: f64 = 2_958_466.0;
    Ok(match value {
        DataRef::Empty => String::new(),
        DataRef::String(text) | DataRef::DateTimeIso(text) | DataRef::DurationIso(text) => text.clone(),
        DataRef::SharedString(text) => (*text).into(),
        DataRef::Int(number) => number.to_string(),
        DataRef::Float(number) if number.fract() == 0.0 => {
            masks::apply(*number, format).unwrap_or_else(|| number.to_string())
        }
        // Spreadsheets show 15 digits: 0.1 + 0.2 is 0.3.
        DataRef::Float(number) => format!("{number:.14e}").parse().unwrap_or(*number).to_string(),
        DataRef::Bool(value) => value.to_string().to_uppercase(),
        DataRef::DateTime(time) if time.is_duration() || time.as_f64() < 1.0 => {
            let (sign, seconds) =
                (if time.as_f64() < 0.0 { "-" } else { "" }, (time.as_f64().abs() * 86_400.0).round());
            format!(
                "{sign}{:02}:{:02}:{:02}",
                (seconds / 3_600.0).floor(),
                (seconds / 60.0).floor() % 60.0,
                seconds % 60.0
            )
        }
        DataRef::DateTime(time) if time.as_f64() >= END_OF_DATES => time.as_f64().to_string(),
        DataRef::DateTime(time) => match time.to_ymd_hms_milli() {
            (year, month, day, 0, 0, 0, _) => format!("{year:04}-{month:02}-{day:02}"),
            (year, month, day, hour, minute, second, _) => {
                format!("{year:04}-{month:02}-{day:02} {hour:02}:{minute:02}:{second:02}")
            }
        },
        DataRef::Error(error) => return Err(error.to_string()),
    })
}
