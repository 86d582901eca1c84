//! Whether a row is like a header or like an item, judged by the rows around it.

use std::collections::HashMap;

use super::LOOKAHEAD;
use crate::file::reading::Row;
use crate::spelling::is_value;

/// How many neighbours show what a column holds.
const COMPARED: usize = 5;
/// With more blank lines than this, they separate groups of items rather than tables.
const MAX_BREAKS: usize = 2;

pub(crate) fn has_digit(cell: &str) -> bool {
    cell.bytes().any(|byte| byte.is_ascii_digit())
}

pub(crate) fn is_word(cell: &str) -> bool {
    !has_digit(cell) && cell.contains(char::is_alphabetic)
}

/// Whether it is a number, an amount, a date or a time.
pub(crate) fn holds_value(cell: &str) -> bool {
    has_digit(cell) && is_value(cell.trim())
}

/// Whether it is a word that stands for a missing value.
pub(crate) fn is_placeholder(cell: &str) -> bool {
    ["n/a", "#n/a", "na", "nan", "null", "none"].iter().any(|word| cell.trim().eq_ignore_ascii_case(word))
}

/// A text with each run of digits as `9`, and each run of letters as `a`.
pub(crate) fn shape(cell: &str) -> impl Iterator<Item = char> {
    let class = |character: char| match character {
        _ if character.is_ascii_digit() => '9',
        _ if character.is_alphabetic() => 'a',
        _ => character,
    };
    let mut previous = None;
    cell.trim().chars().map(class).filter(move |class| previous.replace(*class) != Some(*class))
}

/// The nearest of these rows that are no titles or drawn lines.
fn nearest<'r>(rows: impl Iterator<Item = &'r Row> + Clone, of: &Row) -> impl Iterator<Item = &'r Row> + Clone {
    let least = of.width().min(2);
    rows.take(2 * COMPARED).filter(move |row| row.width() >= least && !row.is_rule()).take(COMPARED)
}

/// Whether a row has a number, a code or an address of the same shape as one of these rows has in that column.
fn resembles<'r>(row: &Row, others: &(impl Iterator<Item = &'r Row> + Clone)) -> bool {
    row.cells.iter().enumerate().any(|(column, cell)| {
        let mut others = others.clone().map(|other| other.cell(column));
        if cell.contains('@') {
            return others.any(|other| other.contains('@'));
        }
        has_digit(cell) && others.any(|other| shape(other).eq(shape(cell)))
    })
}

/// The columns in which a row has a word, and at least half of these rows have a cell, most of which `fits`.
fn words_beside<'r>(
    row: &Row,
    others: impl Iterator<Item = &'r Row> + Clone,
    fits: fn(&str) -> bool,
) -> impl Iterator<Item = usize> {
    (0..row.cells.len()).filter(move |column| {
        let cells = others.clone().map(|other| other.cell(*column)).filter(|cell| !cell.trim().is_empty());
        is_word(row.cell(*column))
            && !is_placeholder(row.cell(*column))
            && cells.clone().any(fits)
            && 3 * cells.clone().filter(|cell| fits(cell) || is_placeholder(cell)).count() >= 2 * cells.clone().count()
            && 2 * cells.count() >= others.clone().count()
    })
}

/// Whether the first of these rows has a word above numbers, dates or codes.
pub(super) fn heads_values(rows: &[Row]) -> bool {
    words_beside(&rows[0], nearest(rows[1..].iter(), &rows[0]), has_digit).next().is_some()
}

/// Whether the first of these rows could be an item like the others.
pub(super) fn is_like_item(rows: &[Row]) -> bool {
    let (row, below) = (&rows[0], &rows[1..rows.len().min(LOOKAHEAD)]);
    let recurs = |(column, cell): (usize, &String)| {
        row.has_cell(column) && below.iter().any(|other| other.cell(column) == cell && !other.repeats(row))
    };
    resembles(row, &nearest(below.iter(), row))
        || (!heads_values(rows) && (row.filled().any(holds_value) || row.cells.iter().enumerate().any(recurs)))
}

/// The rows below a header that could be a header themselves, by their indexes in `body`.
pub(super) fn rivals(header: &Row, body: &[Row]) -> Vec<usize> {
    let is_narrow = header.width() == 1;
    let is_candidate = |index: &usize| {
        let (row, below) = (&body[*index], &body[index + 1..]);
        (is_narrow || row.width() > 1) && !resembles(row, &nearest(below.iter(), row)) && !row.repeats(header)
    };
    let (mut found, mut breaks) = (Vec::new(), Vec::new());
    // The rows that have one word among values, by that word and its column.
    let mut by_word = HashMap::<_, Vec<usize>>::new();
    for index in (0..body.len().saturating_sub(1)).filter(is_candidate) {
        let (row, next) = (&body[index], &body[index + 1]);
        let (above, below) = (nearest(body[..index].iter().rev(), row), nearest(body[index + 1..].iter(), row));
        let words: Vec<_> = words_beside(row, below, if is_narrow { has_digit } else { holds_value }).collect();
        let has_only_words = !row.filled().any(has_digit) && !row.is_rule();
        let is_wider = row.width() > header.width() && next.width() > header.width();
        match words[..] {
            _ if index > 0 && resembles(row, &above) && !row.follows_blank => {}
            [column] if !row.follows_blank && !is_wider => {
                by_word.entry((column, row.cell(column))).or_default().push(index);
            }
            [_, ..] => found.push(index),
            [] if !has_only_words => {}
            [] if is_wider && index < LOOKAHEAD && body[..index].iter().all(|above| above.width() < row.width()) => {
                found.push(index);
            }
            [] if row.follows_blank && words_beside(row, above, holds_value).next().is_some() => found.push(index),
            [] => breaks.extend(row.follows_blank.then_some(index)),
        }
    }
    // A word that different rows have in one column is one of its values.
    let is_heading = |indexes: &Vec<usize>| indexes.iter().all(|index| body[*index].repeats(&body[indexes[0]]));
    found.extend(by_word.into_values().filter(is_heading).flatten());
    if body.iter().filter(|row| row.follows_blank).count() <= MAX_BREAKS {
        found.extend(breaks.into_iter().filter(|index| !shares_a_cell(*index, body)));
    }
    // A header of years is like its items, but set apart from the narrower lines above it.
    let starts_wider_table = |index: &usize| {
        body[*index].follows_blank && body[*index..].iter().take(2).all(|row| row.width() > header.end())
    };
    found.extend((0..body.len().saturating_sub(1).min(LOOKAHEAD)).find(starts_wider_table));
    found.sort_unstable();
    found.dedup();
    found
}

fn shares_a_cell(index: usize, body: &[Row]) -> bool {
    let row = &body[index];
    let is_shared =
        |other: &Row| (0..row.end()).any(|column| row.has_cell(column) && row.cell(column) == other.cell(column));
    body[..index].iter().chain(&body[index + 1..]).any(is_shared)
}
