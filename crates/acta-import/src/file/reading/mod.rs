//! The first stage: the rows of a CSV file or a workbook, with their cells as text.

mod biff;
pub(crate) mod delimited;
pub(crate) mod encoding;
mod masks;
mod package;
pub(crate) mod workbook;
pub(crate) mod xls;

use super::errors::Result;

/// The longest row or JSON item. A payload has at most 1 MiB, but quoting and escapes add to that.
pub(crate) const MAX_ROW_BYTES: usize = 4 << 20;
pub(crate) const MAX_COLUMNS: usize = 16_384;

pub(crate) type Rows<'r> = &'r mut dyn Iterator<Item = Result<Row>>;

#[derive(Default)]
pub(crate) struct Row {
    pub(crate) line: u64,
    pub(crate) cells: Vec<String>,
    /// Workbooks leave out empty cells at the end of a row. In CSV, a short row is damage.
    pub(crate) is_sparse: bool,
    /// The cells that a workbook holds as numbers, dates or booleans, in order.
    pub(crate) typed: Vec<usize>,
    /// The cells that hold text and have the Text format, in order.
    pub(crate) formatted_as_text: Vec<usize>,
}

impl Row {
    pub(crate) fn cell(&self, index: usize) -> &str {
        self.cells.get(index).map_or("", String::as_str)
    }

    pub(crate) fn is_typed(&self, index: usize) -> bool {
        self.typed.binary_search(&index).is_ok()
    }

    /// Whether a workbook holds the cell as text, which a spreadsheet leaves as it is.
    pub(crate) fn is_literal(&self, index: usize) -> bool {
        self.is_sparse && !self.is_typed(index)
    }

    pub(crate) fn filled(&self) -> impl Iterator<Item = &str> {
        self.cells.iter().map(|cell| cell.trim()).filter(|cell| !cell.is_empty())
    }

    /// Whether it is a line such as `****,****`, which some programs draw around a header.
    pub(crate) fn is_rule(&self) -> bool {
        let is_drawn = |cell: &str| cell.len() > 2 && cell.bytes().all(|byte| b"*-=_".contains(&byte));
        self.filled().count() > 1 && self.filled().all(is_drawn)
    }

    /// Whether a space follows every delimiter, as it follows a comma in prose.
    pub(crate) fn is_spaced(&self) -> bool {
        !self.is_sparse && self.cells.len() > 1 && self.cells[1..].iter().all(|cell| cell.starts_with(' '))
    }
}
