//! Rows that are unlike the others of their table.

use std::collections::HashMap;

use crate::file::header::likeness::{has_digit, holds_value, is_placeholder, is_word, shape};
use crate::file::questions::Cause;
use crate::file::reading::Row;

/// How many cells show whether a column holds values.
const SAMPLED: usize = 30;
/// How many rows at each end of a table may be its opening or its footer.
const MARGIN: usize = 2;

#[derive(Default)]
pub(super) struct Column {
    /// How many of the rows with several cells fill it.
    filled: usize,
    /// It holds numbers, dates or times.
    pub(super) has_values: bool,
    /// Its cells are single words with digits, as numbers and codes are.
    has_digits: bool,
    /// Every row has a code in it, apart from a few that have a text.
    has_odd_words: bool,
}

/// What the rows of a table are like.
pub(super) struct Survey<'t> {
    pub(super) rows: &'t [Row],
    header: &'t Row,
    pub(super) columns: Vec<Column>,
    /// The columns whose cells the schema or a field checks.
    typed: Vec<usize>,
    /// How many rows have several cells.
    wide: usize,
    /// How many cells a row of a CSV file has. Some programs end every row but the header with a delimiter.
    cells: usize,
    /// How often each word stands in a column of values.
    words: HashMap<(usize, &'t str), usize>,
}

impl<'t> Survey<'t> {
    /// The cells of a `typed` column get their own error, which says more than a question.
    pub(super) fn new(header: &'t Row, rows: &'t [Row], is_typed: impl Fn(usize) -> bool) -> Self {
        let least = header.width().min(2);
        let wide: Vec<_> = rows.iter().filter(|row| row.width() >= least).collect();
        let mut columns: Vec<_> = (0..header.end()).map(|_| Column::default()).collect();
        let mut words = HashMap::new();
        for (index, column) in columns.iter_mut().enumerate() {
            let cells = wide.iter().map(|row| row.trimmed(index)).filter(|cell| !cell.is_empty());
            let sample: Vec<_> = cells.clone().filter(|cell| !is_placeholder(cell)).take(SAMPLED).collect();
            let mostly = |fits: fn(&str) -> bool| {
                !sample.is_empty() && 3 * sample.iter().filter(|cell| fits(cell)).count() >= 2 * sample.len()
            };
            let codes = cells.clone().filter(|cell| is_code(cell)).count();
            let others = cells.clone().count() - codes;
            *column = Column {
                has_odd_words: codes >= others.max(2)
                    && codes + others == wide.len()
                    && others <= 3.max(codes / 20)
                    && !is_typed(index),
                filled: cells.clone().count(),
                has_values: mostly(holds_value),
                has_digits: mostly(is_code),
            };
            if column.has_values && !is_typed(index) {
                for word in rows.iter().map(|row| row.trimmed(index)).filter(|cell| is_text(cell)) {
                    *words.entry((index, word)).or_default() += 1;
                }
            }
        }
        let lengths = rows.iter().map(|row| row.cells.len()).filter(|length| *length >= header.cells.len());
        let typed = (0..columns.len()).filter(|column| is_typed(*column)).collect();
        Self { rows, header, columns, typed, wide: wide.len(), cells: lengths.min().unwrap_or(0), words }
    }

    /// Whether at least half of the rows fill a column.
    pub(super) fn is_common(&self, column: usize) -> bool {
        2 * self.columns[column].filled >= self.wide
    }

    /// The columns that nearly all other rows fill. One of those may be a total.
    fn usual(&self, row: &Row) -> impl Iterator<Item = usize> {
        let is_counted = row.width() > 1;
        let others = self.wide - usize::from(is_counted).min(self.wide);
        (0..self.columns.len()).filter(move |column| {
            let filled = self.columns[*column].filled.saturating_sub(usize::from(is_counted && row.has_cell(*column)));
            2 * filled > others && filled + 1.max(others / 10) >= others
        })
    }

    fn neighbour(&self, index: usize) -> Option<&Row> {
        self.rows.get(index.checked_sub(1).unwrap_or(1))
    }

    /// Why the row at `index` may not be an item, or may have its values in the wrong columns.
    pub(super) fn doubt(&self, index: usize) -> Option<Cause> {
        let (row, named) = (&self.rows[index], self.columns.len());
        let is_short = !row.is_sparse && row.cells.len() < named;
        let lacking: Vec<_> = self.usual(row).filter(|column| !row.has_cell(*column)).collect();
        let is_like_code = |column: usize| {
            let has_shape = |other: &Row| shape(other.cell(column)).eq(shape(row.cell(column)));
            self.columns[column].has_digits
                && !self.columns[column].has_values
                && self.neighbour(index).is_some_and(has_shape)
        };
        if row.width() == 1 && self.header.width() > 1 && row.end() <= named && !is_like_code(row.end() - 1) {
            let lacks_value = lacking.iter().any(|column| self.columns[*column].has_values);
            let narrow = self.rows.len() - self.wide;
            let is_rare =
                if lacks_value || lacking.len() > 1 { narrow <= self.wide } else { narrow <= self.wide.div_ceil(10) };
            let is_apart = row.follows_blank || self.has_stray_word(row);
            return (is_short || is_apart || (is_rare && !lacking.is_empty())).then_some(Cause::Section);
        }
        if row.end() > named {
            // A word after the last value is a note. No split has put it there, or the value would have moved too.
            let follows_value =
                self.columns.last().is_some_and(|last| last.has_values) && holds_value(row.cell(named - 1));
            if !follows_value || row.cells[named..].iter().any(|cell| has_digit(cell)) {
                return Some(Cause::Unnamed);
            }
        }
        let is_long = !row.is_sparse && row.cells.len() > self.cells && row.end() <= named;
        let has_word_for_code = (0..named).any(|column| self.columns[column].has_digits && is_word(row.cell(column)));
        let lacks_much = self.wide > 2 && lacking.len() > 1 && 2 * lacking.len() >= self.usual(row).count();
        let lacks_first = self.wide > 2 && lacking.first() == Some(&0) && self.columns[0].has_digits;
        let is_gappy = lacks_much || lacks_first || (!lacking.is_empty() && (has_word_for_code || row.follows_blank));
        let has_no_value = self.wide > 2
            && lacking.iter().any(|column| self.columns[*column].has_values && !self.typed.contains(column))
            && !row.filled().any(holds_value);
        let is_damaged = is_short || is_long || self.is_shifted(index) || self.has_swallowed_rows(row);
        (is_damaged || is_gappy || has_no_value || self.has_stray_word(row) || self.is_margin(index))
            .then_some(Cause::Odd)
    }

    /// Whether it is among the first or last rows, and is set apart from the others or names a balance.
    fn is_margin(&self, index: usize) -> bool {
        let count = self.rows.len();
        let margin = MARGIN.min(count.saturating_sub(1) / 2);
        let Some(inner) = self.rows.get(margin..count - margin).filter(|_| index < margin || index >= count - margin)
        else {
            return false;
        };
        let has_break = |rows: &[Row]| rows.iter().any(|row| row.follows_blank);
        let towards_inner = if index < margin { index + 1..=margin } else { count - margin..=index };
        let is_apart = count > 3 && has_break(&self.rows[towards_inner]) && !has_break(&inner[1..]);
        // A stray blank line sets no row apart that has a code like the others.
        let has_code = |(column, Column { has_digits, has_values, .. }): (usize, &Column)| {
            *has_digits && !has_values && shape(self.rows[index].cell(column)).eq(shape(inner[0].cell(column)))
        };
        (is_apart && !self.columns.iter().enumerate().any(has_code))
            || (names_balance(&self.rows[index]) && !inner.iter().any(names_balance))
    }

    /// Whether two stray quotes have made one cell of the rows between them.
    fn has_swallowed_rows(&self, row: &Row) -> bool {
        let holds_rows = |cell: &String| {
            let expected = cell.matches('\n').count() * (self.columns.len() - 1);
            let count = |delimiter: char| cell.split(delimiter).skip(1).filter(|rest| !rest.starts_with(' ')).count();
            expected > 0 && ",;\t|".chars().any(|delimiter| count(delimiter) == expected)
        };
        !row.is_sparse && row.cells.iter().any(holds_rows)
    }

    /// Whether a column of values has a text in this row that it has in no other, or a column of codes has a text.
    fn has_stray_word(&self, row: &Row) -> bool {
        let is_stray = |column: usize| self.words.get(&(column, row.trimmed(column))) == Some(&1);
        let is_odd = |column: usize| {
            let Column { has_odd_words, has_values, .. } = self.columns[column];
            // One or two letters are a code too.
            let cell = row.trimmed(column);
            has_odd_words && !has_values && !is_code(cell) && !is_placeholder(cell) && cell.len() > 2
        };
        (0..self.columns.len()).any(|column| is_odd(column) || (!self.words.is_empty() && is_stray(column)))
    }

    /// Whether two cells look like the halves of one, and the row reaches further than its neighbour.
    fn is_shifted(&self, index: usize) -> bool {
        let (above, below) = (self.neighbour(index), self.rows.get(index + 1));
        let (row, neighbour) =
            (&self.rows[index], above.into_iter().chain(below).min_by_key(|row| (row.width() < 2, row.end())));
        let is_half = |column: usize| {
            let (left, right, usual) =
                (row.cell(column - 1), row.cell(column), neighbour.map_or("", |row| row.cell(column)));
            let Column { filled, has_values, .. } = self.columns[column];
            let fits = if usual.is_empty() { has_values && filled > 2 } else { is_number(usual) };
            (is_thousands(left, right) && !fits) || (is_name(left, right) && !usual.starts_with(' '))
        };
        let is_further = neighbour.map_or(row.cells.len() > self.header.cells.len(), |other| row.end() > other.end());
        is_further && (1..self.columns.len()).any(is_half)
    }
}

/// Whether a row has a text such as `Opening balance`.
fn names_balance(row: &Row) -> bool {
    let mut texts = row.filled().map(str::to_lowercase);
    texts.any(|text| {
        ["balance", "saldo", "übertrag", "brought forward", "carried forward"].iter().any(|word| text.contains(word))
    })
}

/// Whether a cell is a word or a phrase, and no value or code.
fn is_text(cell: &str) -> bool {
    let is_phrase = cell.starts_with(char::is_alphabetic) && cell.contains(' ') && !holds_value(cell);
    is_phrase || (is_word(cell) && !is_placeholder(cell))
}

fn is_code(cell: &str) -> bool {
    has_digit(cell) && !cell.contains(' ')
}

fn is_number(cell: &str) -> bool {
    shape(cell).all(|class| "9.,-".contains(class)) && shape(cell).filter(|class| *class == '9').count() < 3
}

/// Whether two cells look like the halves of `1,200.00`. A spreadsheet drops the `.00`.
fn is_thousands(left: &str, right: &str) -> bool {
    left.parse::<i16>().is_ok_and(|number| (1..1_000).contains(&number.unsigned_abs()))
        && right.parse::<f64>().is_ok()
        && right.find('.').unwrap_or(right.len()) == 3
}

/// Whether they look like the halves of `Birch, Sons & Co`.
fn is_name(left: &str, right: &str) -> bool {
    left.ends_with(char::is_alphabetic)
        && right.strip_prefix(' ').is_some_and(|rest| rest.starts_with(char::is_alphabetic))
}
