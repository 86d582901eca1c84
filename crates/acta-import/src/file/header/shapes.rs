//! Finding a header by the shape of the rows below it: its cells are words, and one stands above numbers or dates.

use std::collections::HashSet;

use super::doubts::looks_like_data;
use crate::file::reading::Row;
use crate::spelling::is_value;

/// How many of the rows below a header show its columns.
const COMPARED: usize = 10;

fn has_value(row: &Row) -> bool {
    row.filled().any(is_value)
}

fn has_cell(row: &Row, column: usize) -> bool {
    !row.cell(column).trim().is_empty()
}

fn width(row: &Row) -> usize {
    if row.is_rule() { 0 } else { row.filled().count() }
}

fn is_words(row: &Row) -> bool {
    width(row) > 1 && !has_value(row)
}

/// Whether the first of these rows could be the header of the others.
pub(super) fn heads(rows: &[Row]) -> bool {
    let Some((row, below)) = rows.split_first() else { return false };
    let below = &below[..below.len().min(COMPARED)];
    let is_above_values = |column: &usize| {
        let values = below.iter().filter(|row| is_value(row.cell(*column).trim())).count();
        has_cell(row, *column) && values > 0 && 2 * values >= below.len()
    };
    is_words(row) && (0..row.cells.len()).any(|column| is_above_values(&column))
}

/// The index of a header that has more cells than any line of the notes or the account block above it.
pub(super) fn header_index(rows: &[Row]) -> Option<usize> {
    let widths: Vec<_> = rows.iter().map(width).collect();
    let is_header = |index: &usize| {
        // The first row may be a header with one heading left out.
        let lacks_heading = (widths[0] > 1 && heads(rows)) || rows[0].indent() > rows[1].indent();
        let is_first_item = *index == 1 && widths[0] + 1 == widths[1] && lacks_heading;
        let is_widest = widths[..*index].iter().all(|width| *width < widths[*index]);
        is_widest && !is_first_item && heads(&rows[*index..]) && !is_inside_table(rows, *index)
    };
    (1..rows.len()).rfind(is_header).filter(|index| !may_be_table(&rows[..*index]))
}

/// Whether the first of these rows has different words above two or more columns that hold only values.
pub(super) fn names_values(rows: &[Row]) -> bool {
    let Some((row, below)) = rows.split_first().filter(|_| heads(rows)) else { return false };
    let has_only_values = |column: &usize| below.iter().take(COMPARED).all(|row| is_value(row.cell(*column).trim()));
    let columns = (0..row.cells.len()).filter(|column| has_cell(row, *column)).filter(has_only_values);
    columns.map(|column| row.cell(column).trim()).collect::<HashSet<_>>().len() > 1
}

/// Whether these rows begin with an item. A first row of several words could be the header itself.
pub(super) fn starts_with_item(rows: &[Row]) -> bool {
    rows.iter().find(|row| width(row) > 1).is_some_and(has_value)
}

/// Whether the rows below `first_choice` fit under it, so that taking `shaped` for the header instead could lose items.
///
/// One column may lack a heading, as a column of notes often does. So does the last column of a table below an account
/// block that a spreadsheet has padded. That column has only values, and the block is unlike the table's other columns.
pub(super) fn is_whole_table(rows: &[Row], first_choice: usize, shaped: usize) -> bool {
    let (header, body) = (&rows[first_choice], &rows[first_choice + 1..]);
    let (named, unnamed): (Vec<_>, Vec<_>) = (0..header.cells.len()).partition(|column| has_cell(header, *column));
    let notes = if let [column] = unnamed[..] { Some(column) } else { None };
    let fits = |row: &Row| {
        (0..row.cells.len()).all(|column| !has_cell(row, column) || has_cell(header, column) || notes == Some(column))
    };
    let turns_to_values = |column: usize| {
        let has_one = |row: &Row| is_value(row.cell(column).trim());
        let mut items = rows[shaped + 1..].iter().filter(|row| width(row) > 1).take(COMPARED);
        !rows[first_choice..shaped].iter().any(has_one) && items.all(has_one)
    };
    let is_account_block = shaped > first_choice
        && notes.is_some_and(turns_to_values)
        && (has_value(header) || named.into_iter().any(turns_to_values));
    !body.is_empty() && body.iter().all(fits) && !is_account_block
}

/// Whether the table above the row at `index` goes on below it. That row is then an item with a note beside it.
fn is_inside_table(rows: &[Row], index: usize) -> bool {
    let (previous, below) = (&rows[index - 1], &rows[index + 1..rows.len().min(index + 1 + COMPARED)]);
    let is_under =
        |header: &Row, row: &Row| (0..row.cells.len()).all(|column| has_cell(header, column) || !has_cell(row, column));
    let is_like_previous = |row: &Row| {
        let mut columns = (0..previous.cells.len()).filter(|column| has_cell(previous, *column));
        columns.all(|column| is_value(previous.cell(column).trim()) == is_value(row.cell(column).trim()))
    };
    let follows_item = rows[index].line == previous.line + 1 && has_value(previous);
    let continues = |header: &Row| {
        let is_item = |row: &&Row| is_under(header, row) || (follows_item && is_like_previous(row));
        2 * below.iter().filter(is_item).count() >= below.len()
    };
    looks_like_data(&rows[index], below) || rows[..index].iter().any(|row| width(row) > 1 && continues(row))
}

/// Whether these rows have too many values for an account block, so that leaving them out could lose items.
fn may_be_table(rows: &[Row]) -> bool {
    let with_values = || rows.iter().filter(|row| row.filled().count() > 1 && has_value(row));
    let is_below_header = |pair: &[Row]| {
        let [above, row] = [&pair[0], &pair[1]].map(|row| row.filled().count());
        above == row && row > 2 && is_words(&pair[0]) && has_value(&pair[1])
    };
    rows.windows(2).any(is_below_header)
        || with_values().count() > 12
        || with_values().filter(|row| row.filled().count() > 2).count() > 2
}
