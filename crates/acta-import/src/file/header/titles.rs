//! The lines above a table that cannot be its items or its header.

use super::LOOKAHEAD;
use super::likeness::has_digit;
use crate::file::reading::Row;

/// Whether it is a line such as `Account: | 001`, of which banks put several above a table.
fn is_label(row: &Row) -> bool {
    matches!(row.filled().collect::<Vec<_>>()[..], [label, value] if label.ends_with(':') && !value.ends_with(':'))
}

/// Whether the first of these rows is a line such as `Report | March 2031`, set apart from a row of words.
fn is_dated(rows: &[Row]) -> bool {
    let [row, next, ..] = rows else { return false };
    let is_phrase = |cell: &str| has_digit(cell) && cell.contains(char::is_alphabetic) && cell.contains(' ');
    row.filled().any(is_phrase) && next.follows_blank && next.width() >= row.width() && !next.filled().any(has_digit)
}

/// Whether the first of these rows is a line such as `Invoices, March`, which its comma has split.
fn is_prose(rows: &[Row]) -> bool {
    matches!(rows, [row, next, ..] if row.is_spaced() && !next.is_spaced() && next.width() > row.width())
}

/// How many rows are titles: those of one cell, labels and drawn lines. A table of one column has none.
pub(super) fn count(rows: &[Row]) -> usize {
    let is_title = |index: &usize| {
        let row = &rows[*index];
        row.width() == 1 || row.is_rule() || is_label(row) || is_dated(&rows[*index..]) || is_prose(&rows[*index..])
    };
    (0..rows.len().min(LOOKAHEAD)).find(|index| !is_title(index)).unwrap_or(0)
}
