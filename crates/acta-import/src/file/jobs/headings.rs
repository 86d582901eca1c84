//! The names of a table's columns, and the headings that could be a field of the job or business data.

use std::collections::{HashMap, HashSet};

use acta_core::{Family, Span};

use super::columns::set_field;
use crate::file::cells::types::{self, ColumnType};
use crate::file::options::{EXACT, Options, field_like, is_known, normalized};
use crate::file::questions::Question;
use crate::file::reading::Row;
use crate::file::syntax::{KEEP, MAP};
use crate::records::table::Layout;
use crate::spelling::date_readings;

/// The fields whose names are common business headings too, each with what it would make of a column.
const DOUBTFUL: [(&str, &str); 5] = [
    ("name", "the job name, which chooses the program that runs an item"),
    ("lane", "the lane, whose items run one at a time"),
    ("priority", "the priority with which an item is claimed"),
    ("lease", "how long a robot may hold an item"),
    ("expiresAt", "the time at which an item fails unless it has started"),
];

/// The headings, with one for each column that has none although these items fill it.
///
/// A single such column keeps the empty name, as the index of a data frame does. Otherwise it shares the heading to its
/// left, as an amount does with its currency.
pub(super) fn completed(header: &Row, items: &[Row]) -> Vec<Option<String>> {
    let count = items.iter().map(Row::end).chain([header.cells.len()]).max().unwrap_or(0);
    let is_unnamed = |column: &usize| !header.has_cell(*column) && items.iter().any(|row| row.has_cell(*column));
    let unnamed: HashSet<_> = (0..count).filter(is_unnamed).collect();
    let heading = |column: usize| match (0..=column).rfind(|left| header.has_cell(*left)) {
        _ if !unnamed.contains(&column) => header.has_cell(column).then(|| header.cell(column).into()),
        _ if unnamed.len() == 1 => Some(header.cell(column).into()),
        Some(left) => Some(format!("{}_{}", header.cell(left), column - left + 1)),
        None => Some(format!("column{}", column + 1)),
    };
    (0..count).map(heading).collect()
}

/// The headings under which the columns are read, and a warning for each that differs from the file's.
pub(super) fn distinct_names(
    headings: &[Option<String>],
    options: &Options,
) -> Result<(Vec<Option<String>>, Vec<String>), String> {
    let (mut names, mut warnings) = (Vec::new(), Vec::new());
    let (mut taken, mut counts) = (headings.iter().flatten().cloned().collect::<HashSet<_>>(), HashMap::new());
    for heading in headings {
        let Some(heading) = heading else {
            names.push(None);
            continue;
        };
        let (mut name, count) = (heading.clone(), counts.entry(heading).or_insert(0));
        *count += 1;
        if *count > 1 {
            if is_known(heading, options) {
                return Err(format!("the column {heading:?} appears twice; rename one"));
            }
            while !taken.insert(name.clone()) {
                name = format!("{heading}_{count}");
                *count += usize::from(taken.contains(&name));
            }
            warnings.push(format!("the column {heading:?} appears again, and is read as {name:?}"));
        } else if let Some(member) = types::resembled_member(heading, options) {
            let is_required = ColumnType::of(member, options).is_some_and(|of| of.is_required)
                || types::required_members(options).any(|required| required == member);
            if is_required && taken.insert(member.into()) {
                member.clone_into(&mut name);
                warnings.push(format!("{heading:?} is read as {member:?}, which the schema requires"));
            } else {
                warnings.push(format!("{heading:?} is not checked, because the schema calls it {member:?}"));
            }
        }
        names.push(Some(name));
    }
    Ok((names, warnings))
}

/// Whether a column's cells could be values of a field.
fn could_set(field: &str, mut cells: impl Iterator<Item = impl AsRef<str>> + Clone, family: Family) -> bool {
    let fits = |cell: &str| match field {
        "expiresAt" => {
            let is_iso = cell.get(..4).is_some_and(|year| year.parse::<u16>().is_ok()) && cell.len() >= 8;
            is_iso || cell.parse::<Span>().is_ok() || date_readings(cell, true) != [None, None]
        }
        _ => set_field(&mut acta_ops::items::NewItem::default(), field, cell, family).is_ok(),
    };
    // Among the names of people and things, some are single words.
    (field != "name" || cells.clone().all(|cell| fits(cell.as_ref()))) && cells.any(|cell| fits(cell.as_ref()))
}

/// Decides about each doubtful heading, and records the answers in `layout`. Returns the columns that are only data, which
/// for now includes those that it asks about.
pub(super) fn data_columns(
    (header, items): (&Row, &[Row]),
    (options, family): (&Options, Family),
    layout: &mut Layout,
    questions: &mut Vec<Question>,
) -> Vec<usize> {
    let mut data = Vec::new();
    for (column, heading) in header.cells.iter().enumerate() {
        let is_meant = |(field, _): &&(&str, &str)| field_like(heading) == Some(field) && heading != "expiresAt";
        let Some((field, meaning)) = DOUBTFUL.iter().find(is_meant) else { continue };
        let is_own = |named: &str| normalized(named) == normalized(heading);
        let is_mapped = options.mapped().any(|(mapped, named)| field_like(mapped) == Some(field) && is_own(named));
        if is_mapped || options.keep.iter().any(|named| is_own(named)) {
            layout.fields.insert(heading.clone(), is_mapped);
            continue;
        }
        let is_taken = options.mapped().any(|(mapped, named)| field_like(mapped) == Some(field) || is_own(named));
        let is_data = EXACT.contains(field) && (heading != field || ColumnType::of(heading, options).is_some());
        if is_taken || is_data || layout.fields.get(heading) == Some(&true) {
            continue;
        }
        data.push(column);
        let cells = items.iter().map(|row| row.trimmed(column)).filter(|cell| !cell.is_empty());
        if !layout.fields.contains_key(heading) && could_set(field, cells, family) {
            let text = format!("line {}, column {heading:?}: is it data, or {meaning}?", header.line);
            let shown = [header].into_iter().chain(items.iter().filter(|row| row.has_cell(column)).take(2));
            let question = Question::new(text, shown).offer("It is data", options.syntax, &[(KEEP, heading)]);
            let label = format!("It sets {}", meaning.split(',').next().unwrap_or_default());
            questions.push(question.offer(label, options.syntax, &[(MAP, &format!("{field}={heading}"))]));
        }
    }
    data
}
