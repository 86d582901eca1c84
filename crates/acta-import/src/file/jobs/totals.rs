//! Rows that sum up other rows. A word alone proves nothing, because a customer can be called Total.

use super::oddities::Survey;
use crate::file::options::normalized;
use crate::file::reading::Row;
use crate::spelling;

const WORDS: [&str; 16] = [
    "total",
    "totals",
    "subtotal",
    "grandtotal",
    "sum",
    "result",
    "summe",
    "zwischensumme",
    "gesamtsumme",
    "gesamt",
    "ergebnis",
    "gesamtergebnis",
    "totaal",
    "subtotaal",
    "totale",
    "subtotale",
];
/// The sum of rounded amounts can differ from their rounded sum.
const TOLERANCE: f64 = 0.011;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Verdict {
    Item,
    /// It has some signs of a total.
    Doubtful,
    /// It is a sum, but does not say so.
    UnnamedSum,
    /// It has only the word and a number, which is not the sum.
    WrongTotal,
    Total,
}

/// The sums of a column under each decimal mark.
type Sums = [f64; 2];

#[derive(Clone, Default)]
struct Column {
    /// How many items have a value in it.
    filled: usize,
    /// Nearly all rows fill it, apart from those that are labelled as totals.
    is_required: bool,
    overall: Sums,
    /// Of the rows that a filter shows.
    visible: Sums,
    since_total: Sums,
}

/// Follows the rows of a table.
pub(super) struct Totals<'t> {
    survey: &'t Survey<'t>,
    columns: Vec<Column>,
    key_columns: &'t [usize],
    items: usize,
    items_since_total: usize,
    previous: Option<&'t Row>,
    /// The last row that was a sum.
    last_total: Option<&'t Row>,
}

fn amounts(cell: &str) -> [Option<f64>; 2] {
    if cell.as_bytes().first().is_none_or(u8::is_ascii_alphabetic) {
        return [None; 2];
    }
    let bare = cell.trim_matches(|character: char| character.is_whitespace() || "$€£¥".contains(character));
    spelling::readings(bare).map(|number| number?.parse().ok())
}

fn is_word(text: &str) -> bool {
    WORDS.iter().any(|word| text.eq_ignore_ascii_case(word))
}

/// Whether a cell starts or ends with a word for a total, not counting a remark in brackets, or is only stars.
fn is_label(cell: &str) -> bool {
    if !cell.is_empty() && cell.bytes().all(|byte| byte == b'*') {
        return true;
    }
    let text = cell.split('(').next().unwrap_or_default();
    let mut words = text.split(|character: char| !character.is_alphabetic()).filter(|word| !word.is_empty());
    words.next().into_iter().chain(words.next_back()).any(is_word)
}

impl<'t> Totals<'t> {
    pub(super) fn new(survey: &'t Survey<'t>, key_columns: &'t [usize]) -> Self {
        let is_unlabelled = |row: &&Row| row.width() > 1 && !row.filled().any(is_label);
        let gappy: Vec<_> =
            survey.rows.iter().filter(|row| row.width() < survey.columns.len()).filter(is_unlabelled).collect();
        let column = |index| {
            let lacking = gappy.iter().filter(|row| !row.has_cell(index)).count();
            Column { is_required: lacking <= 1.max(survey.rows.len() / 10), ..Column::default() }
        };
        let columns = (0..survey.columns.len()).map(column).collect();
        Self { survey, columns, key_columns, items: 0, items_since_total: 0, previous: None, last_total: None }
    }

    pub(super) fn judge(&self, row: &Row) -> Verdict {
        let cells = || (0..row.cells.len().min(self.columns.len())).map(|index| (index, row.trimmed(index)));
        let filled = || cells().filter(|(_, cell)| !cell.is_empty());
        // An empty cell where every item so far has one, and most rows do.
        let is_gap = |index: &usize| {
            self.columns[*index].filled == self.items && self.survey.is_common(*index) && !row.has_cell(*index)
        };
        let gaps: Vec<_> = (0..self.columns.len()).filter(is_gap).collect();
        let label = cells().position(|(_, cell)| is_label(cell));
        if label.is_none() && gaps.is_empty() {
            return Verdict::Item;
        }
        let others = || filled().filter(|(index, _)| Some(*index) != label);
        let texts: Vec<_> = others().filter(|(_, cell)| amounts(cell) == [None; 2]).collect();
        let has_own_text =
            texts.iter().any(|(index, cell)| self.previous.is_none_or(|above| above.trimmed(*index) != *cell));
        let has_key =
            !self.key_columns.is_empty() && self.key_columns.iter().all(|key| others().any(|(index, _)| index == *key));
        let numbers = others().count() - texts.len();
        // The sum of one row is only a repeated value, which needs more evidence.
        let is_like_total = self.last_total.is_some_and(|total| gaps.iter().all(|gap| !total.has_cell(*gap)));
        let fewest = if !gaps.is_empty() && (label.is_some() || is_like_total) { 1 } else { 2 };
        let sums = others().filter(|(index, cell)| self.is_sum(*index, cell, fewest)).count();
        let counts =
            others().filter(|(_, cell)| [self.items, self.items_since_total].map(Ok).contains(&cell.parse())).count();
        let adds_up = sums > 0 && sums + if label.is_some() { counts } else { 0 } >= numbers;
        let is_nameless =
            numbers > 0 && texts.is_empty() && gaps.iter().any(|gap| !self.survey.columns[*gap].has_values);
        let starts_with_word = filled().next().is_some_and(|(_, cell)| is_word(&normalized(cell)));
        // An empty last cell is too common to count by itself, and so is one in a column that other items leave empty.
        let has_inner_gap = gaps.iter().any(|gap| *gap < row.end() && self.columns[*gap].is_required);
        let is_titled = label.is_some() && texts.len() <= usize::from(starts_with_word);
        let has_signs = (label.is_some() && sums > 0) || (starts_with_word && texts.is_empty());
        // Without these, it may be a customer called Total Fuels, or a row that leaves out the name above it.
        let is_last = self.survey.rows.last().is_some_and(|last| last.line == row.line);
        let is_evident = match label {
            Some(label) => is_word(&normalized(row.cell(label))) || !gaps.is_empty(),
            None => is_nameless && (is_last || gaps.len() > 1),
        };
        if has_key {
            if label.is_some() && sums > 0 { Verdict::Doubtful } else { Verdict::Item }
        } else if adds_up && !has_own_text && is_evident {
            Verdict::Total
        } else if starts_with_word && texts.is_empty() && numbers > 0 && (has_inner_gap || numbers == 1) {
            Verdict::WrongTotal
        } else if adds_up {
            Verdict::UnnamedSum
        } else if has_signs || (has_inner_gap && (is_nameless || is_titled)) {
            Verdict::Doubtful
        } else {
            Verdict::Item
        }
    }

    /// Whether a cell is the sum of at least `fewest` items: of all so far, or of those since the last total.
    fn is_sum(&self, index: usize, cell: &str, fewest: usize) -> bool {
        let is_in = |sums: Sums| {
            let mut pairs = amounts(cell).into_iter().zip(sums);
            pairs.any(|(amount, sum)| amount.is_some_and(|amount| amount != 0.0 && (amount - sum).abs() < TOLERANCE))
        };
        let column = &self.columns[index];
        (self.items >= fewest && (is_in(column.overall) || is_in(column.visible)))
            || (self.items_since_total >= fewest && is_in(column.since_total))
    }

    pub(super) fn count(&mut self, row: &'t Row, verdict: Verdict) {
        if matches!(verdict, Verdict::Total | Verdict::WrongTotal | Verdict::UnnamedSum) {
            (self.items_since_total, self.last_total) = (0, Some(row));
            self.columns.iter_mut().for_each(|column| column.since_total = Sums::default());
            return;
        }
        // Neither a doubtful row nor the title of a section may make its gaps look usual.
        let is_usual = verdict == Verdict::Item && row.width() > 1;
        for (index, column) in self.columns.iter_mut().enumerate() {
            column.filled += usize::from(row.has_cell(index) || !is_usual);
            for (mark, amount) in amounts(row.cell(index)).map(|amount| amount.unwrap_or(0.0)).into_iter().enumerate() {
                column.overall[mark] += amount;
                column.visible[mark] += if row.is_hidden { 0.0 } else { amount };
                column.since_total[mark] += amount;
            }
        }
        self.items += 1;
        self.items_since_total += 1;
        self.previous = Some(row);
    }
}
