//! Cells as the numbers, booleans and dates that the queue's schema asks for.

use std::collections::BTreeMap;

use acta::internal::text::TextExt;
use acta_core::Json;

use super::dates::Dates;
use super::evidence::{Doubt, Evidence, Readings};
use super::types::Kind;
use crate::ImportTable;
use crate::file::errors::{Fault, ImportError};
use crate::file::options::{Options, normalized};
use crate::file::questions::Cause;
use crate::file::reading::Row;
use crate::file::syntax::{AS_WRITTEN, DECIMAL_MARK};
use crate::matching::{Cell, SheetRow};
use crate::spelling::{self, DecimalMark};

/// The index of each decimal mark among a number's readings.
const POINT: usize = 0;
const COMMA: usize = 1;

pub(crate) fn boolean(text: &str) -> Option<bool> {
    match text.to_lowercase().as_str() {
        "yes" | "y" | "ja" | "1" => Some(true),
        "no" | "n" | "nein" | "0" => Some(false),
        word => spelling::boolean(word),
    }
}

pub(crate) fn quoted(text: &str) -> String {
    serde_json::to_string(text).unwrap_or_default()
}

/// An amount's currency, and its value under each decimal mark.
fn amount(text: &str) -> (Option<&str>, Readings) {
    match (spelling::readings(text), text) {
        ([None, None], text) => match spelling::split_currency(text) {
            Some((currency, bare)) => (Some(currency), spelling::readings(&bare)),
            None => (None, [None, None]),
        },
        (readings, _) => (None, readings),
    }
}

/// What the numbers of a column have shown so far.
#[derive(Default)]
struct Numbers {
    marks: Evidence,
    currency: Option<String>,
}

/// A cell, and what is known of its value.
#[derive(Clone, Copy)]
pub(crate) struct Given<'c> {
    pub(crate) column: usize,
    /// Its member of the payload.
    pub(crate) member: &'c str,
    pub(crate) text: &'c str,
    pub(crate) kind: Kind,
    /// A number in it has a decimal point and no separators.
    pub(crate) is_plain: bool,
    /// No spreadsheet has respelt it.
    pub(crate) is_literal: bool,
}

/// Reads the cells of one file.
pub(crate) struct Notation<'o> {
    options: &'o Options,
    pub(crate) dates: Dates,
    given_mark: Option<usize>,
    /// Set when a number was refused because it has two meanings.
    has_doubt: bool,
    numbers: BTreeMap<usize, Numbers>,
    /// The cells of the current row that may be respelt, if it can replace a failed job.
    loose: Vec<Cell>,
    /// The separators of thousands that the current row has lost in a spreadsheet, if a report shows that.
    pub(crate) dropped: Option<String>,
}

impl<'o> Notation<'o> {
    pub(crate) fn new(options: &'o Options) -> Result<Self, ImportError> {
        let given_mark = match options.decimal_mark.as_deref() {
            None => None,
            Some("point" | ".") => Some(POINT),
            Some("comma" | ",") => Some(COMMA),
            Some(other) => {
                let option = options.syntax.name(DECIMAL_MARK);
                return Err(ImportError::new(format!("{option} {other:?} is not point or comma")));
            }
        };
        let (dates, numbers) = (Dates::new(options)?, BTreeMap::new());
        Ok(Self { options, dates, given_mark, has_doubt: false, numbers, loose: Vec::new(), dropped: None })
    }

    /// Lets a cell show the notation of its column.
    pub(crate) fn observe(&mut self, column: usize, kind: Kind, cell: &str) {
        match kind {
            Kind::Number | Kind::NumberOrText | Kind::Integer if self.given_mark.is_none() => {
                let marks = &mut self.numbers.entry(column).or_default().marks;
                if marks.is_blank() {
                    marks.observe(&amount(cell.trim()).1);
                }
            }
            Kind::Date | Kind::DateTime => self.dates.observe(column, cell),
            Kind::Text if self.options.replaces_failed => self.dates.observe(column, cell),
            _ => {}
        }
    }

    /// Why cells were refused since the last call, if that was for having two meanings.
    pub(crate) fn take_doubts(&mut self) -> Vec<Cause> {
        let doubts = [(Cause::DecimalMark, &mut self.has_doubt), (Cause::DateOrder, &mut self.dates.has_doubt)];
        doubts.into_iter().filter_map(|(cause, is_open)| std::mem::take(is_open).then_some(cause)).collect()
    }

    /// The notation of the table's numbers and dates, as it was given or as its columns have agreed on it.
    pub(crate) fn describe(&self, table: &mut ImportTable) {
        let mark = self.given_mark.or_else(|| Evidence::agreed(self.numbers.values().map(|numbers| &numbers.marks)));
        table.decimal_mark = mark.map(|mark| if mark == POINT { "point" } else { "comma" }.into());
        table.date_format = self.options.date_format.clone().or_else(|| self.dates.shown_order().map(Into::into));
        table.timezone.clone_from(&self.options.timezone);
    }

    /// Forgets the notation of earlier rows' numbers. In a report, an edited number may have a notation of its own.
    pub(crate) fn begin_row_of_report(&mut self) {
        self.numbers.clear();
    }

    /// Returns `None` if the text is no number in any notation.
    fn number(&mut self, column: usize, text: &str, is_plain: bool) -> Result<Option<String>, Fault> {
        if is_plain && spelling::number(text, DecimalMark::Point).is_some_and(|number| number == text) {
            return Ok(Some(text.into()));
        }
        if spelling::is_rounded(text) {
            return Err("was rounded by a spreadsheet; write it in full".into());
        }
        let ((currency, readings), numbers) = (amount(text), self.numbers.entry(column).or_default());
        if let Some(currency) = currency {
            let usual = numbers.currency.get_or_insert_with(|| currency.into());
            if usual != currency {
                return Err(
                    format!("is not in {usual} like the amounts above it; give the currency its own column").into()
                );
            }
        }
        let option = || self.options.syntax.name(DECIMAL_MARK);
        match numbers.marks.decide(readings, self.given_mark) {
            Ok(number) => Ok(Some(number)),
            Err(Doubt::Unreadable) => Ok(None),
            Err(Doubt::NotAsStated) => {
                Err(format!("has another decimal mark than {} gives; correct one", option()).into())
            }
            Err(Doubt::Mixed) => Err("has another decimal mark than the numbers above it; write all alike".into()),
            Err(Doubt::Ambiguous(point, comma)) => {
                self.has_doubt = true;
                Err(format!(
                    "is not a number with one meaning, but {point} or {comma}; set {} to point or comma",
                    option()
                )
                .into())
            }
        }
    }

    /// A cell as JSON.
    fn convert(&mut self, Given { column, text: cell, kind, is_plain, .. }: Given<'_>) -> Result<String, Fault> {
        let text = cell.trim();
        let required = |number: Option<String>| number.ok_or_else(|| Fault::from("is not a number like 1250.5"));
        let without_zeros = |number: String| match number.split_once('.') {
            Some((whole, fraction)) if fraction.bytes().all(|digit| digit == b'0') => whole.into(),
            _ => number,
        };
        match kind {
            Kind::Text => Ok(quoted(cell)),
            // It may be a code such as 0041 or (030), so rewrite it only if it would otherwise be misread.
            Kind::NumberOrText if !text.contains(['.', ',']) && amount(text).0.is_none() => Ok(quoted(cell)),
            Kind::NumberOrText => {
                let number = self.number(column, text, is_plain)?;
                Ok(quoted(number.as_deref().filter(|number| number.parse::<f64>() != text.parse()).unwrap_or(cell)))
            }
            Kind::Number => required(self.number(column, text, is_plain)?),
            Kind::Integer => required(self.number(column, text, is_plain)?).map(without_zeros),
            Kind::Boolean => boolean(text).map(|value| value.to_string()).ok_or_else(|| "is not true or false".into()),
            Kind::Date => Ok(quoted(&self.dates.day(column, text)?)),
            Kind::DateTime => Ok(quoted(&self.dates.instant(column, text)?)),
            Kind::Json => Json::new(text).map(|json| json.to_string()).map_err(|_| "is not valid JSON".into()),
        }
    }

    /// Converts a cell to JSON. `locate` adds the cell's location to an error message.
    ///
    /// If a spreadsheet may have respelt the cell, only a comparison with the job that the row corrects shows whether
    /// it was edited. The cell is then recorded for that comparison, and any error is deferred.
    pub(crate) fn value(&mut self, cell: Given<'_>, locate: impl Fn(String) -> String) -> Result<String, Fault> {
        let Given { column, member, text, kind, is_literal, .. } = cell;
        let value = self.convert(cell).map_err(|Fault { message, cause }| Fault {
            message: locate(format!("{:?} {message}", text.trim().excerpt())),
            cause: locate(cause),
        });
        let may_be_respelt = self.options.replaces_failed
            && (text.contains(|character: char| character.is_ascii_digit() || "?\r\n".contains(character))
                || spelling::boolean(text).is_some())
            && (!is_literal || text.contains(['\r', '\n']))
            && !self.is_as_written(member);
        if !may_be_respelt {
            return value;
        }
        let read = match (kind, &value) {
            (Kind::Text, _) => self.dates.day_of_text(column, text),
            (Kind::Boolean | Kind::Json, _) | (_, Err(_)) => None,
            (_, Ok(json)) => Some(json.trim_matches('"').to_owned()),
        };
        let fault = value.as_ref().err().map(|fault| fault.message.clone());
        self.loose.push(Cell { member: member.into(), text: text.into(), read, fault });
        Ok(value.unwrap_or_else(|_| quoted(text)))
    }

    pub(crate) fn is_as_written(&self, member: &str) -> bool {
        self.options.as_written.iter().any(|column| names_member(column, member))
    }

    /// Records an error for an empty cell. It applies only if the cell changes the job that the row corrects.
    pub(crate) fn refuse_if_changed(&mut self, member: &str, why: String) {
        if self.options.replaces_failed && !self.is_as_written(member) {
            self.loose.push(Cell { member: member.into(), text: String::new(), read: None, fault: Some(why) });
        }
    }

    /// What the ledger needs to know of the row that was just read. `keys` are the headings of its key.
    pub(crate) fn finish_row(&mut self, row: &Row, keys: &[&str]) -> SheetRow {
        let given = self.given_mark.filter(|_| self.options.replaces_failed);
        SheetRow {
            line: row.line,
            cells: std::mem::take(&mut self.loose),
            dropped: self.dropped.take().or(given.map(|mark| if mark == POINT { "," } else { "." }.into())),
            has_exact_key: keys.iter().any(|key| self.is_as_written(key)).then_some(true),
        }
    }
}

/// A report's column can be named with or without its prefix.
fn names_member(column: &str, member: &str) -> bool {
    let bare =
        |name: &str| normalized(if name == "payload" { "" } else { name.strip_prefix("payload.").unwrap_or(name) });
    bare(column) == bare(member)
}

pub(crate) fn check_as_written(headings: &[String], options: &Options) -> Result<(), String> {
    match options.as_written.iter().find(|column| !headings.iter().any(|heading| names_member(column, heading))) {
        Some(column) => {
            Err(format!("{} names {column:?}, but the columns are {headings:?}", options.syntax.name(AS_WRITTEN)))
        }
        None => Ok(()),
    }
}
