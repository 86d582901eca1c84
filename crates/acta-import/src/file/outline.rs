//! The parts of a file that are shown to a person who has to choose how it is read.

use serde::Serialize;
use utoipa::ToSchema;

use super::reading::Row;

const SHOWN_CHARACTERS: usize = 100;

/// The start of a table, from which a person can choose its header and its columns.
#[derive(Clone, Debug, Default, Serialize, ToSchema)]
#[serde(rename_all = "camelCase")]
pub struct Outline {
    /// The first rows that are not blank.
    pub rows: Vec<ShownRow>,
    /// The line that was taken as the header.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub header_row: Option<u64>,
    /// Its headings.
    pub columns: Vec<String>,
    /// The sheets of a workbook.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub sheets: Vec<String>,
}

#[derive(Clone, Debug, Serialize, ToSchema)]
#[schema(as = OutlineRow)]
pub struct ShownRow {
    pub line: u64,
    /// The start of its cells.
    pub text: String,
}

impl ShownRow {
    pub(crate) fn of(row: &Row) -> Self {
        Self::new(row.line, row.cells[..row.end()].iter().map(String::as_str))
    }

    pub(crate) fn new<'c>(line: u64, cells: impl Iterator<Item = &'c str>) -> Self {
        let characters = cells.flat_map(|cell| " | ".chars().chain(cell.trim().chars())).skip(3);
        let printable = characters.map(|character| if character.is_control() { ' ' } else { character });
        Self { line, text: printable.take(SHOWN_CHARACTERS).collect() }
    }
}
