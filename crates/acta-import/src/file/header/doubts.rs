//! Headers that may be something else.

use std::collections::HashSet;

use super::{is_given, names_a_field};
use crate::file::errors::{Result, at, warn};
use crate::file::options::Options;
use crate::file::reading::Row;
use crate::file::syntax::{COLUMNS, HEADER_ROW};

/// A text with each run of digits as `9` and each run of letters as `a`.
fn shape(cell: &str) -> Vec<char> {
    let class = |character: char| match character {
        _ if character.is_ascii_digit() => '9',
        _ if character.is_alphabetic() => 'a',
        _ => character,
    };
    let mut shape: Vec<_> = cell.trim().chars().map(class).collect();
    shape.dedup();
    shape
}

/// Whether a heading is a number, an address, or a code of the same shape as the one below it.
pub(super) fn looks_like_data(header: &Row, body: &[Row]) -> bool {
    header.cells.iter().enumerate().any(|(column, cell)| {
        let (own, below) = (shape(cell), body.iter().take(5).filter_map(|row| row.cells.get(column)));
        cell.trim().replace(',', ".").parse().is_ok_and(f64::is_finite)
            || (own.contains(&'9') && below.clone().any(|value| shape(value) == own))
            || (own.contains(&'@') && below.clone().any(|value| value.contains('@')))
    })
}

/// The line of a likely header: a row of only words, after a blank line and above rows that all have numbers.
fn later_header(header: &Row, body: &[Row]) -> Option<u64> {
    let is_header = |index: &usize| {
        let (row, below) = (&body[*index], &body[index + 1..]);
        let above = index.checked_sub(1).map_or(header, |above| &body[above]);
        let is_new = !row.filled().eq(header.filled()) && row.filled().count() >= header.filled().count();
        row.line > above.line + 1
            && is_new
            && !row.has_number()
            && !below.is_empty()
            && below.iter().all(Row::has_number)
    };
    (0..body.len()).find(is_header).map(|index| body[index].line)
}

/// Refuses or warns about a header that may be a title or a row of data.
pub(super) fn check_header(
    header: &Row,
    body: &[Row],
    passed_over: Option<u64>,
    options: &Options,
    warnings: &mut Vec<String>,
) -> Result<()> {
    if is_given(options) {
        return Ok(());
    }
    if let Some(line) = passed_over.or_else(|| later_header(header, body)) {
        let option = options.syntax.with(HEADER_ROW, &line.to_string());
        warn(warnings, at(line, format!("is read as an item but looks like a header; if it is one, set {option}")));
    }
    if names_a_field(header, options) {
        return Ok(());
    }
    let is_split = |row: &Row| row.filled().count() > 1 || row.filled().any(|cell| cell.contains([';', '\t', '|']));
    if header.filled().count() == 1 && header.indent() == Some(0) && !body.is_empty() && body.iter().all(is_split) {
        return Err(at(
            header.line,
            format!(
                "could be a title or the heading of a single column; name the header's line with {}",
                options.syntax.name(HEADER_ROW)
            ),
        ));
    }
    if header.indent() == Some(0) && body.first().is_some_and(|row| row.filled().count() > header.filled().count()) {
        warn(
            warnings,
            at(
                header.line,
                format!(
                    "has fewer headings than the next row has values; if it is a title, set {}",
                    options.syntax.name(HEADER_ROW)
                ),
            ),
        );
    }
    if looks_like_data(header, body) {
        let option = options.syntax.name(COLUMNS);
        let doubt =
            format!("is used as the header but looks like data; if the file has none, name the columns with {option}");
        if header.filled().collect::<HashSet<_>>().len() < header.filled().count() {
            return Err(at(header.line, doubt));
        }
        warn(warnings, at(header.line, doubt));
    }
    Ok(())
}
