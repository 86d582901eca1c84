//! The second stage: which row of a table is its header. Where two rows could be, it asks.

mod dialect;
pub(crate) mod likeness;
mod titles;

pub(crate) use dialect::dialect;

use super::options::{Options, is_known, normalized};
use super::outline::{Outline, ShownRow};
use super::questions::{Choices, Question, place, ranges};
use super::reading::Row;
use super::syntax::{COLUMNS, DELIMITER, HEADER_HEIGHT, HEADER_ROW, LAST_ROW, SKIP, TAKE};
use crate::records::table::Layout;

/// How many rows may stand above a header.
const LOOKAHEAD: usize = 100;
/// How many of the rows that look like a header are offered as one.
const OFFERED: usize = 4;

pub(crate) struct Table {
    pub(crate) header: Row,
    pub(crate) body: Vec<Row>,
    /// The lines above the header.
    pub(crate) above: Vec<u64>,
    /// What the queue remembers about such a table, or else only what identifies it. Absent if the file has no header.
    pub(crate) layout: Option<Layout>,
    /// Asks which row is the header, or where the table ends. Everything else depends on the answer.
    pub(crate) question: Option<Question>,
}

fn names_a_field(row: &Row, options: &Options) -> bool {
    row.filled().any(|cell| is_known(cell, options))
}

/// Identifies rows by their words, because the dates and numbers in them may change from file to file. Below the first
/// row the shapes of those count too, which tell the second row of a header from an item.
fn digest(rows: &[Row]) -> Option<String> {
    let mut parts = Vec::new();
    for (nth, row) in rows.iter().enumerate() {
        for (column, cell) in row.cells.iter().enumerate().filter(|(column, _)| row.has_cell(*column)) {
            if likeness::is_word(cell) {
                parts.push(format!("{nth} {column} {}", normalized(cell)));
            } else if nth > 0 {
                parts.push(format!("{nth} {column} {}", likeness::shape(cell).collect::<String>()));
            }
        }
    }
    (!parts.is_empty()).then(|| acta::internal::sha256(parts.join("\n"))[..16].into())
}

/// One header from several rows. An upper heading also stands for the empty cells to its right that have a lower one.
fn joined(rows: &[Row]) -> Row {
    let [upper @ .., lowest] = rows else { return Row::default() };
    let mut header = lowest.clone();
    for row in upper.iter().rev() {
        header.cells.resize(header.cells.len().max(row.cells.len()), String::new());
        let mut group = "";
        for (column, cell) in header.cells.iter_mut().enumerate() {
            if row.has_cell(column) || cell.trim().is_empty() {
                group = row.cell(column).trim();
            }
            // A cell that is merged down is in both rows.
            if cell.trim() != group {
                *cell = format!("{group} {}", cell.trim()).trim().into();
            }
        }
    }
    Row { line: rows[0].line, ..header }
}

/// The rows of a file, and the options that say how to read them.
struct Search<'s> {
    rows: &'s [Row],
    options: &'s Options,
    choices: &'s Choices,
}

impl Search<'_> {
    fn offer_header(&self, question: Question, index: usize) -> Question {
        let line = self.rows[index].line.to_string();
        question.offer(format!("The header is line {line}"), self.options.syntax, &[(HEADER_ROW, &line)])
    }

    /// The indexes of the rows below a header that look like one too, and that no answer has settled.
    fn rivals(&self, header: &Row, start: usize) -> Vec<usize> {
        let rivals = likeness::rivals(header, &self.rows[start..]).into_iter().map(|index| start + index);
        rivals.filter(|index| self.choices.of_line(self.rows[*index].line).is_none()).collect()
    }

    /// `start` is the index of the first row below the header.
    fn ask_about_rivals(&self, rivals: &[usize], start: usize) -> Option<Question> {
        let (first, syntax) = (*rivals.first()?, self.options.syntax);
        let lines: Vec<_> = rivals.iter().map(|index| self.rows[*index].line).collect();
        let text =
            format!("{}: looks like a header, of this table or of another. Which rows are the items?", place(&lines));
        let around = rivals.iter().flat_map(|index| [*index, index + 1]);
        let shown: std::collections::BTreeSet<_> =
            around.chain([start.saturating_sub(1), first.saturating_sub(1)]).collect();
        let mut question = Question::new(text, shown.iter().map(|index| &self.rows[*index]));
        if self.options.columns.is_empty() {
            question =
                rivals.iter().take(OFFERED).fold(question, |question, index| self.offer_header(question, *index));
        }
        if first > start {
            let last = self.rows[first - 1].line.to_string();
            question = question.offer(format!("The table ends with line {last}"), syntax, &[(LAST_ROW, &last)]);
        } else if self.options.columns.is_empty() {
            let height = self.options.header_height.map_or(1, usize::from);
            let [top, height] = [self.rows[start - height].line.to_string(), (height + 1).to_string()];
            let label = format!("Lines {top} to {} are one header", lines[0]);
            question = question.offer(label, syntax, &[(HEADER_ROW, &top), (HEADER_HEIGHT, &height)]);
        }
        let (place, lines) = (place(&lines), ranges(&lines).join(","));
        question = question.offer(format!("Leave out only {place}"), syntax, &[(SKIP, &lines)]);
        Some(question.offer(format!("Add {place} too"), syntax, &[(TAKE, &lines)]))
    }

    /// Asks unless the first row below the titles is certain to be a header.
    fn ask_about_first(&self, first: usize) -> Option<Question> {
        let (rows, row) = (&self.rows[first..], &self.rows[first]);
        if names_a_field(row, self.options) {
            return None;
        }
        let question = |doubt: &str| {
            let shown = self.rows[first.saturating_sub(2)..].iter().take(4);
            self.offer_header(Question::new(format!("line {}: {doubt}", row.line), shown), first)
        };
        if likeness::is_like_item(rows) {
            let names: Vec<_> = (1..=row.cells.len()).map(|column| format!("column{column}")).collect();
            let options = [(HEADER_ROW, &*row.line.to_string()), (COLUMNS, &names.join(","))];
            let question = question("looks like an item. Is it the header?");
            let question = question.offer("It is an item, and the file has no header", self.options.syntax, &options);
            return Some(if first > 0 { self.offer_header(question, 0) } else { question });
        }
        // The rows above may be a table with one heading, in which a note or a comma has made this row wider.
        let is_heading = |title: &Row| title.width() == 1 && !title.filled().any(|cell| cell.contains(' '));
        let is_below_title = match row.width() {
            _ if first == 0 || row.follows_blank || rows.len() == 1 => true,
            2 => likeness::heads_values(rows) && !self.rows[..first].iter().all(is_heading),
            _ => rows[1..].iter().take(3).any(|below| below.width() > 1),
        };
        let doubt = "could be the header, or an item below one heading. Where does the table start?";
        let question = (!is_below_title).then(|| self.offer_header(question(doubt), 0))?;
        if row.is_sparse || self.options.delimiter.is_some() {
            return Some(question);
        }
        Some(question.offer("Each line is one cell", self.options.syntax, &[(DELIMITER, "tab")]))
    }

    /// The index and the height of the header, and whether an option or an earlier answer has chosen them.
    fn choose(&self, first: usize) -> (usize, usize, bool) {
        let height = self.options.header_height.map_or(1, usize::from);
        if let Some(line) = self.options.header_row {
            return (self.rows.partition_point(|row| row.line < line), height, true);
        }
        let start = digest(&self.rows[first..=first]);
        let layout = self.options.layouts().find(|layout| Some(&layout.start) == start.as_ref());
        let remembered = layout.filter(|_| self.options.header_height.is_none()).and_then(|layout| {
            let mut headers = self.rows.windows(layout.height.max(1).into()).take(LOOKAHEAD);
            let index = headers.position(|rows| digest(rows).as_ref() == Some(&layout.header))?;
            let is_offered = index <= first || self.rivals(&self.rows[first], first + 1).contains(&index);
            is_offered.then_some((index, layout.height.into(), true))
        });
        remembered.unwrap_or((first, height, false))
    }
}

/// Returns `None` if the options put the header below the last row.
pub(crate) fn find(mut rows: Vec<Row>, options: &Options, choices: &Choices, outline: &mut Outline) -> Option<Table> {
    outline.rows = rows.iter().take(LOOKAHEAD).map(ShownRow::of).collect();
    let search = Search { rows: &rows, options, choices };
    let first = if rows.first()?.width() == 1 && names_a_field(&rows[0], options) { 0 } else { titles::count(&rows) };
    let (index, start, header, layout, question) = if options.columns.is_empty() {
        let (index, height, is_chosen) = search.choose(first);
        let start = (index + height).min(rows.len());
        let header = joined(rows.get(index..start).filter(|rows| !rows.is_empty())?);
        let question = search.ask_about_rivals(&search.rivals(&header, start), start);
        let question = question.or_else(|| search.ask_about_first(first).filter(|_| !is_chosen));
        let digests = digest(&rows[first..=first]).zip(digest(&rows[index..start]));
        let layout = digests.map(|(start, header)| {
            let known = options.layouts().find(|layout| layout.header == header).cloned().unwrap_or_default();
            Layout { start, header, height: u8::try_from(height).unwrap_or(1), ..known }
        });
        outline.header_row = Some(header.line);
        (index, start, header, layout, question)
    } else {
        let start = rows.partition_point(|row| row.line < options.header_row.unwrap_or(0));
        let header = Row { line: 1, cells: options.columns.clone(), ..Row::default() };
        let question = search.ask_about_rivals(&search.rivals(&header, start), start);
        (start, start, header, None, question)
    };
    outline.columns = header.cells.iter().filter(|cell| !cell.trim().is_empty()).cloned().collect();
    let above = rows.drain(..start).take(index).map(|row| row.line).collect();
    Some(Table { header, body: rows, above, layout, question })
}
