//! Cells as the numbers, booleans and dates that the queue's schema asks for.

use std::collections::BTreeMap;

use acta::internal::spelling::{self, DecimalMark};
use acta::internal::text::TextExt;
use acta::internal::{Cell, SheetRow};
use acta_core::Json;
use serde_json::Value;

use super::columns::normalized;
use super::dates::Dates;
use super::syntax::{AS_WRITTEN, DECIMAL_MARK};
use super::table::Row;
use super::{ImportError, Options};

/// How many parts of a schema are read for one column. References can form a cycle.
const MAX_PARTS: usize = 200;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Kind {
    Text,
    Number,
    Integer,
    Boolean,
    Date,
    DateTime,
    Json,
}

/// What the schema says about a member of the payload.
#[derive(Clone, Copy)]
pub(super) struct ColumnType {
    pub(super) kind: Kind,
    pub(super) is_nullable: bool,
    pub(super) is_required: bool,
    /// A member that may also be of another type keeps the one that a report gives it.
    pub(super) is_only_text: bool,
}

/// These parts of a schema, with all that they combine or refer to.
fn expanded<'s>(root: &'s Value, mut parts: Vec<&'s Value>) -> Vec<&'s Value> {
    for next in 0..MAX_PARTS {
        let Some(&part) = parts.get(next) else { break };
        parts.extend(part["$ref"].as_str().and_then(|target| root.pointer(target.strip_prefix('#')?)));
        parts.extend(["allOf", "anyOf", "oneOf"].iter().filter_map(|keyword| part[keyword].as_array()).flatten());
    }
    parts
}

/// The names of the types that one part of a schema allows.
fn type_names(part: &Value) -> Vec<&str> {
    let of_value = |value: &Value| match value {
        Value::Null => "null",
        Value::Bool(_) => "boolean",
        Value::Number(_) => "number",
        Value::String(_) => "string",
        Value::Array(_) | Value::Object(_) => "object",
    };
    match &part["type"] {
        Value::String(name) => vec![name],
        Value::Array(names) => names.iter().filter_map(Value::as_str).collect(),
        _ => part["enum"].as_array().into_iter().flatten().chain(part.get("const")).map(of_value).collect(),
    }
}

impl ColumnType {
    pub(super) fn of(member: &str, options: &Options) -> Option<Self> {
        let root = options.schema.as_ref()?.document();
        let objects = expanded(root, vec![root]);
        let is_required = objects.iter().any(|part| {
            part["properties"].get(member).is_some()
                && part["required"].as_array().is_some_and(|names| names.iter().any(|name| name == member))
        });
        let own = objects.into_iter().filter_map(|part| part["properties"].get(member));
        let parts = Some(expanded(root, own.collect())).filter(|parts| !parts.is_empty())?;
        let allows = |name| parts.iter().any(|part| type_names(part).contains(&name));
        let has_format = |name| parts.iter().any(|part| part["format"] == name);
        let kinds = [
            (Kind::Date, has_format("date")),
            (Kind::DateTime, has_format("date-time")),
            (Kind::Text, allows("string")),
            (Kind::Number, allows("number")),
            (Kind::Integer, allows("integer")),
            (Kind::Boolean, allows("boolean")),
            (Kind::Json, allows("object") || allows("array")),
        ];
        let kind = kinds.into_iter().find(|(_, applies)| *applies).map_or(Kind::Text, |(kind, _)| kind);
        let is_only_text = kinds.into_iter().all(|(kind, applies)| applies == (kind == Kind::Text));
        Some(Self { kind, is_nullable: allows("null"), is_required, is_only_text })
    }
}

/// The member of the schema from which a heading differs only in case or spacing.
pub(super) fn resembled_member<'o>(heading: &str, options: &'o Options) -> Option<&'o String> {
    let root = options.schema.as_ref().filter(|_| ColumnType::of(heading, options).is_none())?.document();
    let mut members =
        expanded(root, vec![root]).into_iter().filter_map(|part| part["properties"].as_object()).flatten();
    members.find_map(|(member, _)| (normalized(member) == normalized(heading)).then_some(member))
}

pub(super) fn boolean(text: &str) -> Option<bool> {
    match text.to_lowercase().as_str() {
        "yes" | "y" | "ja" | "1" => Some(true),
        "no" | "n" | "nein" | "0" => Some(false),
        word => spelling::boolean(word),
    }
}

pub(super) fn quoted(text: &str) -> String {
    serde_json::to_string(text).unwrap_or_default()
}

/// The decimal marks that a column has shown so far.
#[derive(Default)]
struct Marks {
    seen: Vec<DecimalMark>,
    /// Whether they have decided how a number is read.
    are_relied_on: bool,
}

/// Reads the cells of one file.
pub(super) struct Notation<'o> {
    options: &'o Options,
    pub(super) dates: Dates,
    given_mark: Option<DecimalMark>,
    marks: BTreeMap<usize, Marks>,
    /// The cells of the current row that may be respelt, if it can replace a failed job.
    loose: Vec<Cell>,
    /// The separators of thousands that the current row has lost in a spreadsheet, if a report shows that.
    pub(super) dropped: Option<String>,
}

impl<'o> Notation<'o> {
    pub(super) fn new(options: &'o Options) -> super::Result<Self> {
        let given_mark = match options.decimal_mark.as_deref() {
            None => None,
            Some("point" | ".") => Some(DecimalMark::Point),
            Some("comma" | ",") => Some(DecimalMark::Comma),
            Some(other) => {
                return Err(ImportError(format!(
                    "{} {other:?} is not point or comma",
                    options.syntax.name(DECIMAL_MARK)
                )));
            }
        };
        Ok(Self {
            options,
            dates: Dates::new(options)?,
            given_mark,
            marks: BTreeMap::new(),
            loose: Vec::new(),
            dropped: None,
        })
    }

    /// The number under each decimal mark. One that can be read in only one way shows its column's mark.
    pub(super) fn observe(&mut self, column: usize, text: &str) -> [Option<String>; 2] {
        let readings = spelling::readings(text.trim());
        let mark = match readings {
            [Some(_), None] => DecimalMark::Point,
            [None, Some(_)] => DecimalMark::Comma,
            _ => return readings,
        };
        let seen = &mut self.marks.entry(column).or_default().seen;
        if !seen.contains(&mark) {
            seen.push(mark);
        }
        readings
    }

    /// Forgets the marks. In a report, an edited cell can have another notation than the others.
    pub(super) fn forget_marks(&mut self) {
        self.marks.clear();
    }

    fn number(&mut self, column: usize, text: &str, is_plain: bool) -> Result<String, String> {
        if is_plain && spelling::number(text, DecimalMark::Point).is_some_and(|number| number == text) {
            return Ok(text.into());
        }
        if spelling::is_rounded(text) {
            return Err("was rounded by a spreadsheet; write it in full".into());
        }
        let (readings, syntax) = (self.observe(column, text), self.options.syntax);
        let marks = self.marks.entry(column).or_default();
        let advice = || format!("set {} to point or comma", syntax.name(DECIMAL_MARK));
        if marks.seen.len() > 1 && std::mem::take(&mut marks.are_relied_on) {
            return Err(format!("has another decimal mark than the numbers above it; {}", advice()));
        }
        match readings {
            [Some(point), Some(comma)] if point != comma => {
                let mark = self.given_mark.or(marks.seen.first().copied().filter(|_| marks.seen.len() == 1));
                let mark = mark
                    .ok_or_else(|| format!("is not a number with one meaning, but {point} or {comma}; {}", advice()))?;
                marks.are_relied_on = self.given_mark.is_none();
                Ok(if mark == DecimalMark::Point { point } else { comma })
            }
            [point, comma] => point.or(comma).ok_or_else(|| "is not a number like 1250.5".into()),
        }
    }

    /// A cell as the JSON of a value of this kind. `is_plain` says that a number has a decimal point and no separators.
    pub(super) fn convert(&mut self, column: usize, cell: &str, kind: Kind, is_plain: bool) -> Result<String, String> {
        let text = cell.trim();
        let without_zeros = |number: String| match number.split_once('.') {
            Some((whole, fraction)) if fraction.bytes().all(|digit| digit == b'0') => whole.into(),
            _ => number,
        };
        let json = match kind {
            Kind::Text => Ok(quoted(cell)),
            Kind::Number => self.number(column, text, is_plain),
            Kind::Integer => self.number(column, text, is_plain).map(without_zeros),
            Kind::Boolean => boolean(text).map(|value| value.to_string()).ok_or_else(|| "is not true or false".into()),
            Kind::Date => self.dates.day(text).map(|day| quoted(&day)),
            Kind::DateTime => self.dates.instant(text).map(|time| quoted(&time)),
            Kind::Json => Json::new(text).map(|json| json.to_string()).map_err(|_| "is not valid JSON".into()),
        };
        json.map_err(|why| format!("{:?} {why}", text.excerpt()))
    }

    /// Passes on the `value` of a cell. If a spreadsheet may have respelt that cell, only the job that the row corrects
    /// shows whether it was edited, so the cell is noted and its error is put off until then.
    pub(super) fn unless_respelt(
        &mut self,
        (member, text): (&str, &str),
        is_literal: bool,
        value: Result<String, String>,
    ) -> Result<String, String> {
        let may_be_respelt = self.options.replaces_failed
            && (text.contains(|character: char| character.is_ascii_digit() || "?\r\n".contains(character))
                || spelling::boolean(text).is_some())
            && (!is_literal || text.contains(['\r', '\n']))
            && !self.is_as_written(member);
        if !may_be_respelt {
            return value;
        }
        self.loose.push(Cell { member: member.into(), text: text.into(), fault: value.as_ref().err().cloned() });
        Ok(value.unwrap_or_else(|_| quoted(text)))
    }

    fn is_as_written(&self, member: &str) -> bool {
        self.options.as_written.iter().any(|column| names_member(column, member))
    }

    /// Refuses an empty cell, unless the job that the row corrects has the same.
    pub(super) fn refuse_if_changed(&mut self, member: &str, why: String) {
        if self.options.replaces_failed && !self.is_as_written(member) {
            self.loose.push(Cell { member: member.into(), text: String::new(), fault: Some(why) });
        }
    }

    /// What the ledger needs to know of the row that was just read.
    pub(super) fn finish_row(&mut self, row: &Row) -> Option<SheetRow> {
        let given = self.given_mark.map(|mark| if mark == DecimalMark::Point { "," } else { "." });
        self.options.replaces_failed.then(|| SheetRow {
            line: row.line,
            cells: std::mem::take(&mut self.loose),
            dropped: self.dropped.take().or(given.map(Into::into)),
        })
    }
}

/// A report's column can be named with or without its prefix.
fn names_member(column: &str, member: &str) -> bool {
    let bare =
        |name: &str| normalized(if name == "payload" { "" } else { name.strip_prefix("payload.").unwrap_or(name) });
    bare(column) == bare(member)
}

pub(super) fn check_as_written(headings: &[String], options: &Options) -> Result<(), String> {
    match options.as_written.iter().find(|column| !headings.iter().any(|heading| names_member(column, heading))) {
        Some(column) => {
            Err(format!("{} names {column:?}, but the columns are {headings:?}", options.syntax.name(AS_WRITTEN)))
        }
        None => Ok(()),
    }
}
