//! Whether a row's cell has the value of its job, however each of them is spelt.

use acta_core::{Json, Result};

use super::candidates::Row;
use crate::records::table::Cells;
use crate::spelling::{
    DecimalMark, are_alike, date_readings, depends_on_order, has_two_values, is_same_value, number, plain_number,
};
use crate::{ImportTable, Importer};

/// How a queue's files write ambiguous values. It serves only to compare a row with its job, never to make a payload.
#[derive(Clone, Copy, Default)]
pub(super) struct Notation {
    is_day_first: Option<bool>,
    mark: Option<DecimalMark>,
}

impl Importer {
    /// The notation of this table, or where that is not known, of the queue's latest import that has recorded one.
    pub(super) async fn notation(&self, own: Option<&ImportTable>) -> Result<Notation> {
        let earlier = self.latest_imports().await?;
        let tables = || own.into_iter().chain(earlier.iter().filter_map(|import| import.table.as_ref()));
        let order = tables().find_map(|table| table.date_format.as_deref());
        let mark = tables().find_map(|table| table.decimal_mark.as_deref());
        Ok(Notation {
            is_day_first: order.filter(|order| matches!(*order, "dmy" | "mdy")).map(|order| order == "dmy"),
            mark: mark.map(|mark| if mark == "comma" { DecimalMark::Comma } else { DecimalMark::Point }),
        })
    }
}

/// In doubt, as with `1.200` beside `1200` or `03/04/2031` beside `2031-03-04`, the values are not the same.
fn is_same(row: Row<'_>, column: &str, in_job: &str, in_file: &str) -> bool {
    let (cell, Notation { is_day_first, mark }) = (row.cells().iter().find(|cell| cell.member == column), row.notation);
    // The cell is meant to be a number, but its own file has not shown how to read it.
    let amount = mark.filter(|_| cell.is_some_and(|cell| cell.fault.is_some())).and_then(|mark| number(in_file, mark));
    let is_in_doubt = || {
        let day = cell.and_then(|cell| cell.read.clone());
        let day = day.or_else(|| date_readings(in_file, true)[usize::from(!is_day_first?)].clone());
        [in_job, in_file].into_iter().any(has_two_values)
            || depends_on_order(in_file, in_job)
            || (depends_on_order(in_job, in_file) && !day.is_some_and(|day| is_same_value(in_job, &day)))
    };
    let is_respelt = row.sheet.is_some_and(|sheet| {
        (row.origin.is_some() && sheet.respells(column, in_job, false, true) == Ok(true))
            || (are_alike(in_job.trim(), in_file.trim()) && !is_in_doubt())
    });
    amount.map_or(in_job == in_file, |amount| plain_number(&amount) == plain_number(in_job)) || is_respelt
}

/// Whether both values are JSON numbers, which have one meaning, and are equal.
fn are_equal_numbers(values: [Option<&Json>; 2]) -> bool {
    let [one, other] =
        values.map(|value| value.map(Json::as_str).filter(|text| text.parse::<f64>().is_ok()).map(plain_number));
    one.is_some() && one == other
}

pub(super) fn differs(row: Row<'_>, column: &str, stored: &Cells, given: &Cells) -> bool {
    !is_same(row, column, &stored.text(column), &given.text(column))
        && !are_equal_numbers([stored.0.get(column), given.0.get(column)])
}
