//! The layout of a table, from CSV or a workbook: title, header, blank rows and totals.

use super::columns::{self, Columns};
use super::syntax::{DELIMITER, HEADER_ROW, KEEP};
use super::{Collector, Options, Result, at};

/// How many rows are examined to find the header.
pub(super) const LOOKAHEAD: usize = 30;
const TOTALS: [&str; 9] = ["total", "totals", "subtotal", "grandtotal", "sum", "summe", "gesamt", "totaal", "totale"];

pub(super) struct Row {
    pub(super) line: u64,
    pub(super) cells: Vec<String>,
    /// Workbooks leave out empty cells at the end of a row. In CSV, a short row is damage.
    pub(super) is_sparse: bool,
}

impl Row {
    fn filled(&self) -> impl Iterator<Item = &str> {
        self.cells.iter().map(|cell| cell.trim()).filter(|cell| !cell.is_empty())
    }

    fn indent(&self) -> Option<usize> {
        self.cells.iter().position(|cell| !cell.trim().is_empty())
    }

    fn has_number(&self) -> bool {
        self.filled().any(|cell| cell.contains(|character: char| character.is_ascii_digit() || character == '@'))
    }
}

pub(super) fn is_relevant(row: &Row, options: &Options) -> bool {
    row.indent().is_some() && row.line >= options.header_row.unwrap_or(0)
}

pub(super) fn names_a_field(row: &Row, options: &Options) -> bool {
    row.filled().any(|cell| columns::is_known(cell, options))
}

/// The first row, unless there is evidence that it belongs to a title.
pub(super) fn header_index(rows: &[Row], options: &Options) -> usize {
    let Some(first) = rows.first().filter(|first| options.header_row.is_none() && !names_a_field(first, options))
    else {
        return 0;
    };
    let is_header = |index: usize| {
        let (row, above, below) = (&rows[index], &rows[..index], &rows[index + 1..]);
        let width = row.filled().count();
        let is_set_apart = row.line > above[index - 1].line + 1;
        let is_under_title = above.iter().all(|title| title.filled().count() == 1) && first.indent() <= row.indent();
        let reads_as_title = first.filled().any(|cell| cell.contains(' ')) || first.cells.len() > 2 || first.is_sparse;
        let reads_as_header = !row.has_number() && (reads_as_title || below.iter().all(Row::has_number));
        above.iter().all(|title| title.filled().count() < width)
            && ((names_a_field(row, options) && first.indent() <= row.indent())
                || is_set_apart
                || (is_under_title && reads_as_header))
    };
    (1..rows.len().min(10)).find(|index| is_header(*index)).unwrap_or(0)
}

pub(super) fn read(rows: &mut dyn Iterator<Item = Result<Row>>, collector: &mut Collector<'_>) -> Result<()> {
    let options = collector.options;
    let mut rows = rows.filter(|row| row.as_ref().map_or(true, |row| is_relevant(row, options)));
    let mut first: Vec<Row> = rows.by_ref().take(LOOKAHEAD).collect::<Result<_>>()?;
    let titles = header_index(&first, options);
    let mut first = first.split_off(titles).into_iter();
    let Some(header) = first.next() else { return Ok(()) };
    if titles > 0 {
        collector.warn(at(
            header.line,
            format!(
                "taken as the header, and the lines above as a title; {} chooses another line",
                collector.options.syntax.name(HEADER_ROW)
            ),
        ));
    }
    check_header(&header, first.as_slice(), collector)?;
    let mut columns = Columns::new(&header.cells, options, collector.family).map_err(|why| at(header.line, why))?;
    for row in first.as_slice() {
        columns.adopt_unnamed(&row.cells);
    }
    collector.imported.notes.push(columns.describe());
    let width = header.cells.iter().rposition(|cell| !cell.trim().is_empty()).map_or(0, |last| last + 1);
    for row in first.map(Ok).chain(rows) {
        let row = row?;
        if row.filled().map(|cell| cell.trim_start_matches('\u{feff}')).eq(header.filled()) {
            collector.warn(at(row.line, "repeats the header and was skipped"));
            continue;
        }
        // MS-DOS programs end a file with Ctrl-Z.
        if row.cells == ["\u{1a}"] {
            continue;
        }
        if !row.is_sparse && row.cells.len() < width {
            return Err(at(
                row.line,
                format!(
                    "has {} of the header's {width} cells; complete or remove the row, or check {}",
                    row.cells.len(),
                    collector.options.syntax.name(DELIMITER)
                ),
            ));
        }
        if row.filled().next().is_some_and(|cell| TOTALS.contains(&columns::normalized(cell).as_str())) {
            collector.warn(at(row.line, "looks like a total but is read as an item; remove the row if it is not one"));
        }
        let item = columns.item(&row.cells).map_err(|why| at(row.line, why))?;
        if [&item.key, &item.lane].into_iter().flatten().any(|text| text != text.trim()) {
            collector.warn(at(row.line, "the spaces around the key or lane are part of it"));
        }
        collector.push(item).map_err(|why| at(row.line, why))?;
        if collector.imported.jobs.last().and_then(|job| job.expires_at).is_some_and(|expiry| expiry < collector.now)
            && let Some(heading) = columns.guessed_expiry(options)
        {
            return Err(at(
                row.line,
                format!(
                    "{heading:?} is in the past, so the item would expire at once; add {} if it is business data",
                    collector.options.syntax.with(KEEP, heading)
                ),
            ));
        }
    }
    columns.check_name_clash(options, &collector.imported.jobs).map_err(|why| at(header.line, why))
}

/// Questions a header that may be a title or a row of data.
fn check_header(header: &Row, body: &[Row], collector: &mut Collector<'_>) -> Result<()> {
    if collector.options.header_row.is_some() || names_a_field(header, collector.options) {
        return Ok(());
    }
    let is_number = |cell: &str| cell.replace(',', ".").parse().is_ok_and(f64::is_finite);
    let is_split = |row: &Row| row.filled().count() > 1 || row.filled().any(|cell| cell.contains([';', '\t', '|']));
    if header.filled().count() == 1 && header.indent() == Some(0) && !body.is_empty() && body.iter().all(is_split) {
        return Err(at(
            header.line,
            format!(
                "could be a title or the heading of a single column; name the header's line with {}",
                collector.options.syntax.name(HEADER_ROW)
            ),
        ));
    }
    if header.indent() == Some(0) && body.first().is_some_and(|row| row.filled().count() > header.filled().count()) {
        collector.warn(at(
            header.line,
            format!(
                "has fewer headings than the next row has values; if it is a title, set {}",
                collector.options.syntax.name(HEADER_ROW)
            ),
        ));
    }
    if header.filled().any(is_number) {
        collector.warn(at(header.line, "is used as the header but looks like data; add a header if the file has none"));
    }
    Ok(())
}
