//! Sorts the rows below a header into items, rows that are left out, and rows in doubt.

use std::collections::{BTreeMap, BTreeSet};

use super::columns::Columns;
use super::oddities::Survey;
use super::totals::{Totals, Verdict};
use crate::file::outline::ShownRow;
use crate::file::questions::{Cause, Choice, Choices, Doubts, place};
use crate::file::reading::Row;

/// How many section lines a queue remembers for one layout.
const MAX_SECTIONS: usize = 100;

enum Fate {
    Item,
    /// As what it is left out.
    LeftOut(&'static str),
    Asked(Cause),
}

pub(super) struct Sorted {
    pub(super) items: Vec<Row>,
    pub(super) doubts: Doubts,
    /// Which lines are left out, and why.
    pub(super) summary: Vec<String>,
}

/// Identifies a line of one cell by its text without numbers.
fn digest(row: &Row) -> Option<String> {
    let text: String = row.filled().flat_map(str::chars).filter(|character| character.is_alphabetic()).collect();
    (!text.is_empty()).then(|| acta::internal::sha256(text)[..16].into())
}

/// `sections` has the digests of the lines that earlier answers have left out, and gets those of this table.
pub(super) fn sort(
    header: &Row,
    rows: Vec<Row>,
    columns: &Columns,
    choices: &Choices,
    sections: &mut BTreeSet<String>,
) -> Sorted {
    let survey = Survey::new(header, &rows, |column| columns.is_typed(column));
    let (mut totals, mut doubts) = (Totals::new(&survey, &columns.keys), Doubts::default());
    let mut left_out = BTreeMap::<_, Vec<_>>::new();
    let mut are_items = Vec::with_capacity(rows.len());
    for (index, row) in rows.iter().enumerate() {
        let verdict = totals.judge(row);
        let empty_keys: Vec<_> = columns.keys.iter().filter(|key| !row.has_cell(**key)).collect();
        // An amount that is merged over two rows may be meant once. A number in the first column names a group.
        let is_amount =
            |column: &usize| *column > 0 && !columns.keys.contains(column) && row.cell(*column).parse::<f64>().is_ok();
        let shares_number = row.merged.iter().any(is_amount);
        let answered = |cause| match choices.of_cause(cause) {
            Some(Choice::Skip) => Fate::LeftOut(cause.noun()),
            Some(Choice::Take) => Fate::Item,
            None => Fate::Asked(cause),
        };
        let fate = match (choices.of_line(row.line), verdict) {
            (Some(Choice::Take), _) => Fate::Item,
            (Some(Choice::Skip), _) => Fate::LeftOut("asked"),
            _ if row.repeats(header) => Fate::LeftOut("a repeat of the header"),
            _ if row.is_rule() => Fate::LeftOut("a drawn line"),
            (_, Verdict::Total) => Fate::LeftOut(Cause::Total.noun()),
            _ if row.is_hidden && choices.of_cause(Cause::Hidden) != Some(Choice::Take) => answered(Cause::Hidden),
            (_, Verdict::WrongTotal) => answered(Cause::Total),
            (_, Verdict::Doubtful | Verdict::UnnamedSum) => answered(Cause::Odd),
            _ => match survey.doubt(index) {
                None | Some(Cause::Odd) if !empty_keys.is_empty() => answered(Cause::Keyless),
                None if shares_number => answered(Cause::Merged),
                Some(Cause::Section) => match (digest(row), choices.of_cause(Cause::Section)) {
                    (Some(line), None) if sections.contains(&line) => Fate::LeftOut(Cause::Section.noun()),
                    (line, choice) => {
                        if choice == Some(Choice::Skip) && sections.len() < MAX_SECTIONS {
                            sections.extend(line);
                        }
                        answered(Cause::Section)
                    }
                },
                doubt => doubt.map_or(Fate::Item, answered),
            },
        };
        are_items.push(matches!(fate, Fate::Item));
        match fate {
            Fate::Item => {}
            Fate::LeftOut(why) => left_out.entry(why).or_default().push(row.line),
            Fate::Asked(cause) => {
                doubts.note(cause, row.line, || ShownRow::of(row));
                for key in empty_keys.into_iter().filter(|_| cause == Cause::Keyless) {
                    doubts.name_column(cause, header.cell(*key));
                }
            }
        }
        if !row.repeats(header) {
            totals.count(row, if choices.of_line(row.line) == Some(Choice::Take) { Verdict::Item } else { verdict });
        }
    }
    let summary = left_out.iter().map(|(why, lines)| format!("{}: left out as {why}", place(lines))).collect();
    let items = rows.into_iter().zip(are_items).filter_map(|(row, is_item)| is_item.then_some(row)).collect();
    Sorted { items, doubts, summary }
}
