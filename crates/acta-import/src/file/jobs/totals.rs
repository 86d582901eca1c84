//! Rows that sum up other rows. A word alone proves nothing, because a customer can be called Total.

use crate::file::options::{Options, normalized};
use crate::file::reading::Row;
use crate::file::syntax::SKIP_TOTALS;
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
pub(crate) enum Verdict {
    Item,
    /// It may be a total, but is never left out.
    Doubtful,
    Total,
}

/// The sums of a column under each decimal mark.
type Sums = [f64; 2];

#[derive(Clone, Default)]
struct Column {
    /// How many items have a value in it.
    filled: usize,
    overall: Sums,
    since_total: Sums,
}

/// Follows the rows of a table.
pub(crate) struct Totals {
    columns: Vec<Column>,
    key_columns: Vec<usize>,
    items: usize,
    items_since_total: usize,
    previous: Vec<String>,
    lines: Vec<u64>,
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

/// Whether a cell starts or ends with a word for a total, not counting a remark in brackets.
fn is_label(cell: &str) -> bool {
    let text = cell.split('(').next().unwrap_or_default();
    let mut words = text.split(|character: char| !character.is_alphabetic()).filter(|word| !word.is_empty());
    words.next().into_iter().chain(words.next_back()).any(is_word)
}

impl Totals {
    pub(crate) fn new(width: usize, key_columns: Vec<usize>) -> Self {
        let columns = vec![Column::default(); width];
        Self { columns, key_columns, items: 0, items_since_total: 0, previous: Vec::new(), lines: Vec::new() }
    }

    pub(crate) fn judge(&self, row: &Row) -> Verdict {
        let cells = || row.cells.iter().map(|cell| cell.trim()).take(self.columns.len()).enumerate();
        let filled = || cells().filter(|(_, cell)| !cell.is_empty());

        // An empty cell where every item so far has a value.
        let is_gap = |index: usize| {
            self.items > 0 && self.columns[index].filled == self.items && row.cell(index).trim().is_empty()
        };
        let gap = (0..self.columns.len()).find(|index| is_gap(*index));
        let label = row.cells.iter().take(self.columns.len()).position(|cell| is_label(cell));
        if label.is_none() && gap.is_none() {
            return Verdict::Item;
        }
        let others = || filled().filter(|(index, _)| Some(*index) != label);
        let texts: Vec<_> = others().filter(|(_, cell)| amounts(cell) == [None; 2]).collect();
        let has_own_text =
            texts.iter().any(|(index, cell)| self.previous.get(*index).is_none_or(|above| above.trim() != *cell));
        let has_key =
            !self.key_columns.is_empty() && self.key_columns.iter().all(|key| others().any(|(index, _)| index == *key));
        let numbers = others().count() - texts.len();
        // The sum of one row is only a repeated value, which needs more evidence.
        let fewest = if gap.is_some() && label.is_some() { 1 } else { 2 };
        let sums = others().filter(|(index, cell)| self.is_sum(*index, cell, fewest)).count();
        // An empty last cell is too common to count by itself.
        let has_inner_gap = gap.is_some_and(|gap| filled().any(|(index, _)| index > gap));
        let starts_with_word = filled().next().is_some_and(|(_, cell)| is_word(&normalized(cell)));
        let adds_up = sums > 0 && sums == numbers && (label.is_some() || has_inner_gap || texts.is_empty());
        // The word and one number, as when an amount was corrected but its total was not.
        let is_bare = starts_with_word && has_inner_gap && texts.is_empty() && numbers == 1 && self.items > 1;
        let signs = [label.is_some(), has_inner_gap, sums > 0 && sums == numbers, gap.is_some() && texts.is_empty()];
        if (adds_up || is_bare) && !has_own_text && !has_key {
            Verdict::Total
        } else if starts_with_word || signs.into_iter().filter(|sign| *sign).count() > 1 {
            Verdict::Doubtful
        } else {
            Verdict::Item
        }
    }

    /// Whether a row is the first to fill the last column.
    pub(crate) fn reaches_further(&self, row: &Row) -> bool {
        let is_unused = self.items > 0 && self.columns.last().is_some_and(|last| last.filled == 0);
        is_unused && !row.cell(self.columns.len() - 1).trim().is_empty()
    }

    /// Whether a cell is the sum of at least `fewest` items: of all so far, or of those since the last total.
    fn is_sum(&self, index: usize, cell: &str, fewest: usize) -> bool {
        let is_in = |sums: Sums| {
            let mut pairs = amounts(cell).into_iter().zip(sums);
            pairs.any(|(amount, sum)| amount.is_some_and(|amount| amount != 0.0 && (amount - sum).abs() < TOLERANCE))
        };
        let column = &self.columns[index];
        (self.items >= fewest && is_in(column.overall))
            || (self.items_since_total >= fewest && is_in(column.since_total))
    }

    pub(crate) fn count(&mut self, row: Row, verdict: Verdict) {
        if verdict == Verdict::Total {
            self.lines.push(row.line);
            self.items_since_total = 0;
            self.columns.iter_mut().for_each(|column| column.since_total = Sums::default());
            return;
        }
        for (column, cell) in self.columns.iter_mut().zip(&row.cells) {
            // A doubtful row must not make its gaps look usual.
            column.filled += usize::from(!cell.trim().is_empty() || verdict == Verdict::Doubtful);
            for (mark, amount) in amounts(cell).into_iter().enumerate() {
                column.overall[mark] += amount.unwrap_or(0.0);
                column.since_total[mark] += amount.unwrap_or(0.0);
            }
        }
        self.items += 1;
        self.items_since_total += 1;
        self.previous = row.cells;
    }

    /// Names every total, however many there are.
    pub(crate) fn warning(&self, options: &Options) -> Option<String> {
        let lines = self.lines.iter().map(u64::to_string).collect::<Vec<_>>().join(", ");
        let option = options.syntax.name(SKIP_TOTALS);
        Some(match (self.lines.len(), options.skips_totals) {
            (0, _) => return None,
            (1, true) => format!("line {lines}: left out as a total"),
            (_, true) => format!("lines {lines}: left out as totals"),
            (1, false) => format!("line {lines}: looks like a total but is read as an item; {option} leaves it out"),
            (_, false) => format!("lines {lines}: look like totals but are read as items; {option} leaves them out"),
        })
    }
}
