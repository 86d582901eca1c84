//! The second stage: which row of a table is its header.

mod dialect;
mod doubts;
mod shapes;
mod titles;

use super::errors::{Outline, OutlineRow, Result, at, warn};
use super::options::{Options, is_known};
use super::reading::{Row, Rows};
use super::syntax::HEADER_ROW;
pub(crate) use dialect::dialect;

/// How many rows are examined to find the header.
const LOOKAHEAD: usize = 100;
/// How many rows below it show what the table's rows are like.
const SAMPLED: usize = 29;
const OUTLINED_CHARACTERS: usize = 60;

pub(crate) struct Table<'r> {
    pub(crate) header: Row,
    /// The first rows below the header.
    pub(crate) sample: Vec<Row>,
    pub(crate) rest: Box<dyn Iterator<Item = Result<Row>> + 'r>,
    has_title: bool,
    /// The line of a later row that could be the header.
    rival: Option<u64>,
    /// The line of a later row that has the shape of a header, but is not certain to be one.
    passed_over: Option<u64>,
}

impl Table<'_> {
    /// Says so if the lines above the header were left out.
    pub(crate) fn warn_of_title(&self, options: &Options, warnings: &mut Vec<String>) {
        if self.has_title {
            let option = options.syntax.name(HEADER_ROW);
            let why = format!("taken as the header, and the lines above as a title; {option} chooses another line");
            warn(warnings, at(self.header.line, why));
        }
    }

    /// Refuses or warns about a header that may be a title or a row of data.
    pub(crate) fn check_header(&self, options: &Options, warnings: &mut Vec<String>) -> Result<()> {
        doubts::check_header(&self.header, &self.sample, self.passed_over, options, warnings)
    }

    /// Advice for a table that is refused.
    pub(crate) fn other_header(&self, options: &Options) -> Option<String> {
        let line = self.rival.filter(|_| !is_given(options))?;
        let option = options.syntax.with(HEADER_ROW, &line.to_string());
        Some(at(line, format!("looks like a header; if it is one, set {option}")).message)
    }
}

fn is_given(options: &Options) -> bool {
    options.header_row.is_some() || !options.columns.is_empty()
}

fn is_relevant(row: &Row, options: &Options) -> bool {
    row.indent().is_some() && row.line >= options.header_row.unwrap_or(0)
}

fn names_a_field(row: &Row, options: &Options) -> bool {
    row.filled().any(|cell| is_known(cell, options))
}

fn header_index(rows: &[Row], options: &Options) -> usize {
    if is_given(options) {
        return 0;
    }
    let below_titles = titles::header_index(&rows[..rows.len().min(SAMPLED + 1)], options);
    let is_certain = |shaped: &usize| {
        shapes::starts_with_item(&rows[shaped + 1..]) && !shapes::is_whole_table(rows, below_titles, *shaped)
    };
    shapes::header_index(rows).filter(is_certain).unwrap_or(below_titles)
}

/// The index of a likely header below the chosen one: a wider row, or the row after a summary of one line.
fn passed_over(rows: &[Row], chosen: usize) -> Option<usize> {
    let follows_summary = |index: &usize| {
        rows.get(*index).is_some_and(|row| !row.filled().eq(rows[chosen].filled()))
            && shapes::names_values(&rows[*index..])
    };
    shapes::header_index(rows).filter(|index| *index > chosen).or(Some(chosen + 2).filter(follows_summary))
}

/// A row below the header that has other headings, and follows a blank line or a row of another width.
fn rival(header: &Row, below: &[Row]) -> Option<u64> {
    let is_rival = |index: &usize| {
        let (row, above) = (&below[*index], index.checked_sub(1).map_or(header, |above| &below[above]));
        let is_set_apart = row.line > above.line + 1 || row.filled().count() != above.filled().count();
        is_set_apart && !row.filled().eq(header.filled()) && shapes::heads(&below[*index..])
    };
    // Of several, the widest is the least likely to be a line of an account block.
    (0..below.len())
        .filter(is_rival)
        .rev()
        .max_by_key(|index| below[*index].filled().count())
        .map(|index| below[index].line)
}

/// Returns `None` for a file without rows. It fills the `outline` even if it fails.
pub(crate) fn find<'r>(rows: Rows<'r>, options: &'r Options, outline: &mut Outline) -> Result<Option<Table<'r>>> {
    let (mut rows, mut first) = (rows.fuse(), Vec::new());
    while first.len() < LOOKAHEAD
        && let Some(row) = rows.next().transpose()?
    {
        if row.indent().is_some() && outline.rows.len() < LOOKAHEAD {
            let cells = row.filled().flat_map(|cell| ", ".chars().chain(cell.chars()));
            outline.rows.push(OutlineRow { line: row.line, text: cells.skip(2).take(OUTLINED_CHARACTERS).collect() });
        }
        first.extend(Some(row).filter(|row| is_relevant(row, options)));
    }
    let titles = header_index(&first, options);
    let passed_over = passed_over(&first, titles).map(|index| first[index].line);
    let mut first = first.split_off(titles).into_iter();
    let given =
        (!options.columns.is_empty()).then(|| Row { line: 1, cells: options.columns.clone(), ..Row::default() });
    let Some(header) = given.or_else(|| first.next()) else { return Ok(None) };
    outline.header_row = options.columns.is_empty().then_some(header.line);
    outline.columns = header.cells.iter().filter(|cell| !cell.trim().is_empty()).cloned().collect();
    let (rival, sample) = (rival(&header, first.as_slice()), first.by_ref().take(SAMPLED).collect());
    let rest = first.map(Ok).chain(rows.filter(|row| row.as_ref().map_or(true, |row| is_relevant(row, options))));
    Ok(Some(Table { header, sample, rest: Box::new(rest), has_title: titles > 0, rival, passed_over }))
}
