//! Headers below a title or a few labels, in tables that may have only text.

use super::names_a_field;
use crate::file::options::Options;
use crate::file::reading::Row;

impl Row {
    pub(super) fn indent(&self) -> Option<usize> {
        self.cells.iter().position(|cell| !cell.trim().is_empty())
    }

    pub(super) fn has_number(&self) -> bool {
        self.filled().any(|cell| cell.contains(|character: char| character.is_ascii_digit() || character == '@'))
    }

    /// Whether it is a line such as `Account: | 001`, of which banks put several above a table.
    fn is_label(&self) -> bool {
        match self.filled().collect::<Vec<_>>()[..] {
            [label] => label.ends_with(':'),
            [label, value] => label.ends_with(':') && !value.ends_with(':'),
            _ => false,
        }
    }
}

/// The index of the header: the first row, unless there is evidence that it belongs to a title.
pub(super) fn header_index(rows: &[Row], options: &Options) -> usize {
    let preamble = rows.iter().take_while(|row| row.is_label() || row.filled().count() == 1).count();
    if let Some(next) = rows.get(preamble).filter(|_| rows[..preamble].iter().any(Row::is_label))
        && (next.line > rows[preamble - 1].line + 1 || next.filled().count() > 2)
    {
        return preamble + header_index(&rows[preamble..], options);
    }
    let Some(first) = rows.first().filter(|first| !names_a_field(first, options)) else { return 0 };
    let is_header = |index: usize| {
        let (row, above, below) = (&rows[index], &rows[..index], &rows[index + 1..]);
        let width = row.filled().count();
        let is_set_apart = row.line > above[index - 1].line + 1;
        let is_under_title = above.iter().all(|title| title.filled().count() == 1) && first.indent() <= row.indent();
        let reads_as_title = first.filled().any(|cell| cell.contains(' ')) || first.cells.len() > 2 || first.is_sparse;
        let reads_as_header = !row.has_number() && (reads_as_title || below.iter().all(Row::has_number));
        // The values of a single column may contain commas.
        let may_be_value = row.is_spaced() || (!row.is_sparse && index > 1 && !below.iter().any(Row::has_number));
        let is_wider = above.iter().all(|title| title.filled().count() < width);
        let is_under_dated_title = first.has_number() && !row.has_number() && below.iter().any(Row::has_number);
        (is_wider && names_a_field(row, options) && first.indent() <= row.indent())
            || (is_set_apart && (is_wider || (is_under_dated_title && index == 1)))
            || (is_wider && is_under_title && reads_as_header && !may_be_value)
    };
    (1..rows.len().min(10)).find(|index| is_header(*index)).unwrap_or(0)
}
