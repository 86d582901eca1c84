//! The first stage: the rows of a CSV file or a workbook, with their cells as text.

mod biff;
pub(crate) mod delimited;
pub(crate) mod encoding;
mod masks;
mod package;
pub(crate) mod workbook;
pub(crate) mod xls;

use super::errors::{Result, at};

/// The longest row or JSON item. A payload has at most 1 MiB, but quoting and escapes add to that.
pub(crate) const MAX_ROW_BYTES: usize = 4 << 20;
pub(crate) const MAX_COLUMNS: usize = 16_384;
/// A table is in memory while it is read, and so are all items until they are added in one transaction.
pub(crate) const MAX_TOTAL_BYTES: usize = 512 << 20;

#[derive(Clone, Default)]
pub(crate) struct Row {
    pub(crate) line: u64,
    pub(crate) cells: Vec<String>,
    /// Workbooks leave out empty cells at the end of a row. In CSV, a short row is damage.
    pub(crate) is_sparse: bool,
    pub(crate) is_hidden: bool,
    pub(crate) follows_blank: bool,
    /// The cells that a workbook holds as numbers, dates or booleans, in order.
    pub(crate) typed: Vec<usize>,
    /// The typed cells that it has from a row above, because they are merged.
    pub(crate) merged: Vec<usize>,
    /// The cells that hold text and have the Text format, in order.
    pub(crate) formatted_as_text: Vec<usize>,
}

/// Like `str::trim`, which decodes characters. Each cell is looked at dozens of times, and few have anything to trim.
fn trimmed(cell: &str) -> &str {
    let is_bare = |end: Option<&u8>| end.is_none_or(u8::is_ascii_graphic);
    if is_bare(cell.as_bytes().first()) && is_bare(cell.as_bytes().last()) { cell } else { cell.trim() }
}

impl Row {
    pub(crate) fn cell(&self, index: usize) -> &str {
        self.cells.get(index).map_or("", String::as_str)
    }

    /// A cell without the white space around it.
    pub(crate) fn trimmed(&self, index: usize) -> &str {
        trimmed(self.cell(index))
    }

    pub(crate) fn has_cell(&self, index: usize) -> bool {
        !self.trimmed(index).is_empty()
    }

    pub(crate) fn is_typed(&self, index: usize) -> bool {
        self.typed.binary_search(&index).is_ok()
    }

    /// Whether a workbook holds the cell as text, which a spreadsheet leaves as it is.
    pub(crate) fn is_literal(&self, index: usize) -> bool {
        self.is_sparse && !self.is_typed(index)
    }

    pub(crate) fn filled(&self) -> impl Iterator<Item = &str> {
        self.cells.iter().map(|cell| trimmed(cell)).filter(|cell| !cell.is_empty())
    }

    /// How many of its cells are filled.
    pub(crate) fn width(&self) -> usize {
        self.filled().count()
    }

    /// The index after its last filled cell.
    pub(crate) fn end(&self) -> usize {
        self.cells.iter().rposition(|cell| !trimmed(cell).is_empty()).map_or(0, |last| last + 1)
    }

    pub(crate) fn repeats(&self, other: &Self) -> bool {
        self.filled().map(|cell| cell.trim_start_matches('\u{feff}')).eq(other.filled())
    }

    /// Whether it is a line such as `****,****`, which some programs draw around a header.
    pub(crate) fn is_rule(&self) -> bool {
        let is_drawn = |cell: &str| cell.len() > 2 && cell.bytes().all(|byte| b"*-=_".contains(&byte));
        self.filled().all(is_drawn) && self.width() > 1
    }

    /// Whether a space follows every delimiter, as it follows a comma in prose.
    pub(crate) fn is_spaced(&self) -> bool {
        !self.is_sparse && self.cells.len() > 1 && self.cells[1..].iter().all(|cell| cell.starts_with(' '))
    }
}

/// Collects the rows that are not blank. Damage below the `last` line ends the table instead of refusing it.
pub(crate) fn load(rows: impl Iterator<Item = Result<Row>>, last: Option<u64>) -> Result<Vec<Row>> {
    let (mut loaded, mut bytes, mut line, mut follows_blank) = (Vec::new(), 0, 0, false);
    for row in rows {
        let mut row = match row {
            Err(_) if last.is_some_and(|last| line >= last) => break,
            row => row?,
        };
        row.follows_blank |= follows_blank || (row.is_sparse && row.line > line + 1);
        // MS-DOS programs end a file with Ctrl-Z.
        (line, follows_blank) = (row.line, row.end() == 0 || row.cells == ["\u{1a}"]);
        if follows_blank {
            continue;
        }
        bytes += size_of::<Row>() + row.cells.iter().map(|cell| size_of::<String>() + cell.len()).sum::<usize>();
        if bytes > MAX_TOTAL_BYTES {
            return Err(at(line, "the table needs more than 512 MiB of memory; split the file"));
        }
        loaded.push(row);
    }
    Ok(loaded)
}
