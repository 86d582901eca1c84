//! `.xls` workbooks.

use std::io::{Cursor, Read, Write as _};

use calamine::{Data, DataRef, Reader as _, Xls, XlsError, XlsOptions};

use super::biff::{self, SheetFacts, protected};
use super::package::{self, MAX_UNPACKED_BYTES, damaged, too_large};
use super::{Row, load, workbook};
use crate::file::errors::Result;
use crate::file::options::Options;
use crate::file::outline::Outline;

/// Like [`workbook::read`].
pub(crate) fn read(input: impl Read, options: &Options, outline: &mut Outline) -> Result<Vec<Row>> {
    let file = package::read_file(input)?;
    let (stream, mut records) = records_of(&file)?;
    let mut facts = biff::survey(&mut records)?;
    let sheets = open(&file, stream, &biff::with_only(&records, &facts, None))?.sheets_metadata().to_vec();
    let index_of = |name: &str| sheets.iter().position(|sheet| sheet.name == name).filter(|index| *index < facts.len());
    let has_data = |name: &str| Ok(index_of(name).is_some_and(|index| facts[index].has_cells));
    let Some(sheet) = workbook::choose_sheet(sheets.clone(), options, outline, has_data)? else {
        return Ok(Vec::new());
    };
    let index = index_of(&sheet).ok_or_else(|| damaged("a sheet is missing or incomplete"))?;
    let mut workbook = open(&file, stream, &biff::with_only(&records, &facts, Some(index)))?;
    drop((file, records));
    let SheetFacts { hidden_rows, formats, uncalculated, .. } = facts.swap_remove(index);
    uncalculated.map_or(Ok(()), |cell| Err(workbook::uncalculated(cell)))?;
    let range = workbook.worksheet_range(&sheet).map_err(damaged)?;
    let (top, left) = range.start().unwrap_or_default();
    let merged = workbook.merge_cells_by_sheet_name(&sheet).map_err(damaged)?;
    let read_row = |(index, cells): (u32, &[Data])| {
        let (mut row, mut bytes) = (workbook::sparse_row(index, hidden_rows.contains(&index)), 0);
        for (column, cell) in (left..).zip(cells) {
            let format = formats.get(&(index, column)).map_or("", |format| format);
            workbook::put(&mut row, &mut bytes, (column as usize, &borrowed(cell), format))?;
        }
        Ok(row)
    };
    load(workbook::with_merged((top..).zip(range.rows()).map(read_row), merged), options.last_row)
}

/// The name and the contents of the file's stream that has the workbook.
fn records_of(file: &[u8]) -> Result<(&'static str, Vec<u8>)> {
    let mut container = cfb::CompoundFile::open(Cursor::new(file)).map_err(damaged)?;
    let name = ["Workbook", "Book"].into_iter().find(|name| container.is_stream(name)).ok_or_else(protected)?;
    Ok((name, package::read_file(container.open_stream(name).map_err(damaged)?)?))
}

/// Opens a copy of the file whose `stream` has these records.
fn open(file: &[u8], stream: &str, records: &[u8]) -> Result<Xls<Cursor<Vec<u8>>>> {
    let mut container = cfb::CompoundFile::open(Cursor::new(file.to_vec())).map_err(damaged)?;
    let mut stream = container.open_stream(stream).map_err(damaged)?;
    stream.write_all(records).and_then(|()| stream.flush()).map_err(damaged)?;
    drop(stream);
    let mut options = XlsOptions::default();
    // The library holds a sheet with its empty cells, and a copy of it.
    options.max_cells = usize::try_from(MAX_UNPACKED_BYTES).unwrap_or(usize::MAX) / size_of::<Data>() / 2;
    let file = Cursor::new(container.into_inner().into_inner());
    Xls::new_with_options(file, options).map_err(|error| match error {
        XlsError::CellLimitExceeded { .. } => too_large(),
        error => damaged(error),
    })
}

fn borrowed(cell: &Data) -> DataRef<'_> {
    match cell {
        // Convert to a float, because only floats get the leading zeros of their number format.
        Data::Int(number) => i32::try_from(*number).map_or(DataRef::Int(*number), |small| DataRef::Float(small.into())),
        Data::Float(number) => DataRef::Float(*number),
        Data::String(text) | Data::DateTimeIso(text) | Data::DurationIso(text) => DataRef::SharedString(text),
        Data::Bool(value) => DataRef::Bool(*value),
        Data::DateTime(time) => DataRef::DateTime(*time),
        Data::Error(error) => DataRef::Error(error.clone()),
        Data::Empty => DataRef::Empty,
    }
}
