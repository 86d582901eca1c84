//! The payload of an imported row as cells that a person reads and corrects, in the notation of the row's file.

use acta::internal::Schema;
use acta::internal::text::TextExt;
use acta::ops::Queue;
use acta_core::Json;
use acta_core::value::envelope::is_encrypted;
use indexmap::IndexMap;

use super::notation::{Given, Notation, quoted};
use super::types::{ColumnType, Kind};
use crate::file::errors::{ImportError, Result};
use crate::file::options::Options;
use crate::file::questions::Cause;
use crate::spelling::date_readings;
use crate::{Import, ImportTable};

/// A member of a payload, or a column that the row has left empty.
#[derive(Clone, Debug)]
pub struct ShownCell {
    pub column: String,
    pub text: String,
    /// What the cell takes, unless that is any text.
    pub hint: Option<&'static str>,
}

#[derive(Debug)]
pub struct RowEditor {
    members: IndexMap<String, Json>,
    columns: Vec<String>,
    options: Options,
}

impl RowEditor {
    /// The editor of a job, with this payload. Returns `None` unless that is an object and is not encrypted.
    pub async fn of(queue: &Queue, import: Option<&Import>, payload: &Json) -> acta_core::Result<Option<Self>> {
        let table = import.and_then(|import| import.table.clone()).unwrap_or_default();
        Ok(Self::new(payload, table, queue.schema().await?))
    }

    pub fn new(payload: &Json, table: ImportTable, schema: Option<Schema>) -> Option<Self> {
        let members = serde_json::from_str(payload.as_str()).ok().filter(|_| !is_encrypted(payload))?;
        let ImportTable { columns, decimal_mark, date_format, timezone, .. } = table;
        Some(Self {
            members,
            columns,
            options: Options { date_format, timezone, decimal_mark, schema, ..Options::default() },
        })
    }

    /// The schema's type, or else that of the value.
    fn kind(&self, column: &str) -> Kind {
        let of_value = || match self.members.get(column).and_then(|value| value.as_str().bytes().next()) {
            None | Some(b'"' | b'n') => Kind::Text,
            Some(b't' | b'f') => Kind::Boolean,
            Some(b'{' | b'[') => Kind::Json,
            Some(_) => Kind::Number,
        };
        ColumnType::of(column, &self.options).map_or_else(of_value, |declared| declared.kind)
    }

    fn has_decimal_comma(&self) -> bool {
        self.options.decimal_mark.as_deref() == Some("comma")
    }

    fn hint(&self, kind: Kind) -> Option<&'static str> {
        Some(match kind {
            Kind::Text => return None,
            Kind::Number | Kind::NumberOrText if self.has_decimal_comma() => "a number like 1250,5",
            Kind::Number | Kind::NumberOrText => "a number like 1250.5",
            Kind::Integer => "a whole number",
            Kind::Boolean => "true or false",
            Kind::Date => "a date like 2031-03-04",
            Kind::DateTime => "a time like 2031-03-04T09:00:00Z",
            Kind::Json => "JSON",
        })
    }

    /// The table's columns, and then the payload's other members.
    pub fn cells(&self) -> Vec<ShownCell> {
        let others = self.members.keys().filter(|member| !self.columns.contains(member));
        let cell = |column: &String| {
            let (json, kind) = (self.members.get(column).map_or("null", Json::as_str), self.kind(column));
            let text =
                serde_json::from_str::<Option<String>>(json).map_or_else(|_| json.into(), Option::unwrap_or_default);
            let is_number =
                matches!(kind, Kind::Number | Kind::NumberOrText | Kind::Integer) && text.parse::<f64>().is_ok();
            let text = if is_number && self.has_decimal_comma() { text.replace('.', ",") } else { text };
            ShownCell { column: column.clone(), text, hint: self.hint(kind) }
        };
        self.columns.iter().chain(others).map(cell).collect()
    }

    /// The payload with these cells, each of which is read as the import would have read it.
    pub fn payload_with(&self, cells: impl IntoIterator<Item = (String, String)>) -> Result<Json> {
        let (mut notation, mut members) = (Notation::new(&self.options)?, self.members.clone());
        for (index, (column, text)) in cells.into_iter().enumerate() {
            let (kind, declared) = (self.kind(&column), ColumnType::of(&column, &self.options));
            if declared.is_none() && !self.columns.contains(&column) && !self.members.contains_key(&column) {
                return Err(ImportError::new(format!("the row has no column {:?}", column.excerpt())));
            }
            let json = match declared {
                Some(ColumnType { is_nullable: false, .. }) if text.trim().is_empty() => {
                    members.shift_remove(&column);
                    continue;
                }
                _ if text.trim().is_empty() && (declared.is_some() || kind != Kind::Text) => "null".into(),
                _ => {
                    let text = if self.options.date_format.is_none() { with_day_first(&text, kind) } else { text };
                    let cell =
                        Given { column: index, member: &column, text: &text, kind, is_plain: false, is_literal: true };
                    let value = notation.value(cell, |why| why);
                    value.map_err(|_| self.refusal(&column, &text, notation.take_doubts().pop()))?
                }
            };
            members.insert(column, Json::trusted(json));
        }
        let members: Vec<_> = members.iter().map(|(name, value)| format!("{}:{value}", quoted(name))).collect();
        Json::new(format!("{{{}}}", members.join(","))).map_err(|error| ImportError::new(error.to_string()))
    }

    /// The import's own messages name options, which cannot be given here.
    fn refusal(&self, column: &str, text: &str, doubt: Option<Cause>) -> ImportError {
        let why = match doubt {
            Some(Cause::DateOrder) => "has two meanings; write the year first, as in 2031-03-04".into(),
            Some(_) => {
                "has two meanings; leave out the separator if it is for thousands, or else add a 0 at the end".into()
            }
            None => format!("is not {}", self.hint(self.kind(column)).unwrap_or("text")),
        };
        ImportError::new(format!("{column}: {:?} {why}", text.trim().excerpt()))
    }
}

/// Rewrites a date such as `04.03.2031` in ISO 8601. Where dates have dots, the day comes first.
fn with_day_first(text: &str, kind: Kind) -> String {
    let is_dotted = matches!(kind, Kind::Date | Kind::DateTime) && text.matches('.').count() == 2;
    let [day_first, _] = date_readings(text.trim(), true);
    day_first.filter(|_| is_dotted).unwrap_or_else(|| text.into())
}
