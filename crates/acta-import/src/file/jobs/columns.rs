//! Which columns become fields of an item, and which its payload.

use acta_core::{Error, Family, Json, Name, Span};
use acta_ops::items::NewItem;

use crate::ImportTable;
use crate::file::cells::notation::{self, Given, Notation};
use crate::file::cells::types::{ColumnType, Kind};
use crate::file::errors::Fault;
use crate::file::options::{EXACT, LOOSE, NO_KEY, Options, field_like, normalized};
use crate::file::reading::{MAX_COLUMNS, Row};
use crate::file::syntax::{KEEP, MAP, Syntax};
use crate::spelling::{MAX_KEY_PARTS, join_key};

/// Fields that only a mapping sets, so that a column of the same name stays in the payload.
const MAPPED: [&str; 1] = ["scheduledAt"];
/// The fields that hold times. Each has a column number that no real column has, under which its notation is tracked.
const TIMES: [(&str, usize); 3] =
    [("runAt", MAX_COLUMNS), ("expiresAt", MAX_COLUMNS + 1), ("scheduledAt", MAX_COLUMNS + 2)];
/// How many columns the record of an import lists.
const RECORDED: usize = 100;

/// The times that an item has, each with its field and its column number in [`TIMES`].
pub(super) fn times_of(item: &mut NewItem) -> impl Iterator<Item = (&'static str, usize, &mut String)> {
    let times = TIMES.into_iter().zip([&mut item.run_at, &mut item.expires_at, &mut item.scheduled_at]);
    times.filter_map(|((field, column), text)| Some((field, column, text.as_mut()?)))
}

struct Column {
    heading: String,
    in_payload: bool,
    /// The heading as JSON.
    member: String,
    declared: Option<ColumnType>,
}

impl Column {
    fn kind(&self) -> Kind {
        self.declared.map_or(Kind::Text, |of| of.kind)
    }
}

pub(crate) struct Columns {
    all: Vec<Column>,
    /// Each field with the index of its column.
    fields: Vec<(&'static str, usize)>,
    /// The columns of the key, in its order.
    pub(crate) keys: Vec<usize>,
    family: Family,
    syntax: Syntax,
}

impl Columns {
    /// A column without a name is empty. The columns in `data` set no field by their headings.
    pub(crate) fn new(
        names: &[Option<String>],
        data: &[usize],
        options: &Options,
        family: Family,
    ) -> Result<Self, String> {
        let (syntax, headings) =
            (options.syntax, names.iter().map(|name| name.clone().unwrap_or_default()).collect::<Vec<_>>());
        let find = |option: &str, wanted: &str| {
            let loosely = || headings.iter().position(|heading| normalized(heading) == normalized(wanted));
            let found = headings.iter().position(|heading| heading == wanted).or_else(loosely);
            found.ok_or_else(|| format!("{option} names {wanted:?}, but the columns are {headings:?}"))
        };
        let mut kept =
            options.keep.iter().map(|column| find(&syntax.name(KEEP), column)).collect::<Result<Vec<_>, _>>()?;
        kept.extend(data);
        kept.extend(
            (0..headings.len()).filter(|index| options.wants_no_key() && field_like(&headings[*index]) == Some("key")),
        );
        // A column that the schema declares is business data, even if it has the name of a field.
        let is_declared = |heading: &str| ColumnType::of(heading, options).is_some();
        kept.extend(
            (0..headings.len()).filter(|index| EXACT.contains(&&*headings[*index]) && is_declared(&headings[*index])),
        );
        let mut fields = Vec::new();
        for entry in options.map.iter().filter(|entry| *entry != NO_KEY) {
            let mapped = |field| MAPPED.into_iter().find(|known| normalized(known) == normalized(field));
            let parsed =
                entry.split_once('=').and_then(|(field, column)| Some((field_like(field).or(mapped(field))?, column)));
            let has_room = |field: &str| {
                fields.iter().filter(|(other, _)| *other == field).count()
                    < if field == "key" { MAX_KEY_PARTS } else { 1 }
            };
            let (field, column) =
                parsed.filter(|(field, _)| has_room(field)).ok_or_else(|| {
                    format!(
                        "{} {entry:?} must be FIELD=COLUMN, up to {MAX_KEY_PARTS} times for the key and once for another field: {}",
                        syntax.name(MAP),
                        [&LOOSE[..], &EXACT, &MAPPED].concat().join(", ")
                    )
                })?;
            fields.push((field, find(&syntax.with(MAP, field), column)?));
        }
        // A key must not depend on the order of the options or of the columns.
        let mut keys: Vec<_> = fields.iter().filter(|(field, _)| *field == "key").map(|(_, index)| *index).collect();
        keys.sort_by_key(|index| (normalized(&headings[*index]), *index));
        keys.dedup();
        kept.extend(keys.iter().filter(|_| keys.len() > 1));
        let free: Vec<usize> = (0..headings.len())
            .filter(|index| !kept.contains(index) && fields.iter().all(|(_, mapped)| mapped != index))
            .collect();
        for field in LOOSE.into_iter().chain(EXACT) {
            let exact = free.iter().find(|index| headings[**index] == field);
            let mut loose =
                free.iter().filter(|index| LOOSE.contains(&field) && field_like(&headings[**index]) == Some(field));
            match (exact, loose.next(), loose.next()) {
                _ if fields.iter().any(|(mapped, _)| *mapped == field) => {}
                (Some(index), ..) | (None, Some(index), None) => fields.push((field, *index)),
                (None, Some(one), Some(other)) => {
                    return Err(format!(
                        "both {:?} and {:?} could be {field}; choose one with {}",
                        headings[*one],
                        headings[*other],
                        syntax.with(MAP, &format!("{field}=COLUMN"))
                    ));
                }
                (None, None, _) => {}
            }
        }
        if keys.is_empty() {
            keys.extend(fields.iter().find(|(field, _)| *field == "key").map(|(_, index)| *index));
        }
        let has_payload = fields.iter().any(|(field, _)| *field == "payload");
        let column = |(index, heading): (usize, &String)| {
            let is_consumed = fields.iter().any(|(field, at)| *at == index && (field == heading || has_payload));
            Column {
                heading: heading.clone(),
                member: notation::quoted(heading),
                declared: ColumnType::of(heading, options),
                in_payload: kept.contains(&index)
                    || (is_declared(heading) && !has_payload)
                    || (!is_consumed && names[index].is_some()),
            }
        };
        Ok(Self { all: headings.iter().enumerate().map(column).collect(), fields, keys, family, syntax })
    }

    pub(crate) fn index_of(&self, field: &str) -> Option<usize> {
        self.fields.iter().find(|(own, _)| *own == field).map(|(_, index)| *index)
    }

    pub(crate) fn headings(&self) -> impl Iterator<Item = &str> {
        self.all.iter().map(|column| column.heading.as_str())
    }

    /// Whether a column's cells must be of a type, because the schema or a field asks for that.
    pub(crate) fn is_typed(&self, index: usize) -> bool {
        let is_checked = |(field, at): &(&str, usize)| *at == index && !["key", "lane"].contains(field);
        self.all[index].kind() != Kind::Text || self.fields.iter().any(is_checked)
    }

    pub(crate) fn key_headings(&self) -> Vec<&str> {
        self.keys.iter().map(|index| self.all[*index].heading.as_str()).collect()
    }

    pub(crate) fn table(&self, notation: &Notation<'_>) -> ImportTable {
        let members = self.all.iter().filter(|column| column.in_payload);
        let columns = members.take(RECORDED).map(|column| column.heading.clone()).collect();
        let key_columns = self.key_headings().into_iter().map(Into::into).collect();
        let mut table = ImportTable { columns, key_columns, ..ImportTable::default() };
        notation.describe(&mut table);
        table
    }

    /// Records what a row's cells show about each column's notation.
    pub(crate) fn observe(&self, row: &Row, notation: &mut Notation<'_>) {
        for (index, column) in self.all.iter().enumerate().filter(|(index, _)| !row.is_typed(*index)) {
            notation.observe(index, column.kind(), row.cell(index));
        }
        for (field, column) in TIMES {
            notation.observe(column, Kind::DateTime, self.index_of(field).map_or("", |index| row.cell(index)));
        }
    }

    /// The headings of payload members that start with a space, which is hard to see.
    pub(crate) fn padded(&self) -> impl Iterator<Item = &str> {
        let members = self.all.iter().filter(|column| column.in_payload).map(|column| column.heading.as_str());
        members.filter(|heading| heading.starts_with(' ') && !heading.trim().is_empty())
    }

    pub(crate) fn describe(&self) -> String {
        if self.fields.is_empty() {
            return "no column sets a field, and the items have no key".into();
        }
        let fields: Vec<_> = self
            .fields
            .iter()
            .map(|(field, index)| format!("{field} from the column {:?}", self.all[*index].heading))
            .collect();
        format!("fields: {}", fields.join(", "))
    }

    pub(crate) fn item(&self, row: &Row, notation: &mut Notation<'_>) -> Result<NewItem, Fault> {
        let mut item = NewItem::default();
        for (field, index) in &self.fields {
            let heading = &self.all[*index].heading;
            // Under the exact heading, a key or lane stays as typed, so that it matches earlier imports.
            let value = if heading == field { row.cell(*index) } else { row.trimmed(*index) };
            set_field(&mut item, field, value, self.family).map_err(|why| Fault {
                message: format!(
                    "column {heading:?}: {why}; if the column is business data, add {}",
                    self.syntax.with(KEEP, heading)
                ),
                cause: heading.clone(),
            })?;
        }
        if self.keys.len() > 1 && item.key.is_some() {
            item.key = Some(join_key(&self.keys.iter().map(|index| row.trimmed(*index)).collect::<Vec<_>>()));
        }
        if item.payload.is_none() {
            item.payload = Some(self.payload(row, notation)?);
        } else if let Some(Column { heading: other, .. }) = self.all.iter().find(|column| column.in_payload) {
            return Err(format!(
                "the payload column replaces the whole payload, so {other:?} would be lost; add {} to keep both",
                self.syntax.with(KEEP, "payload")
            )
            .into());
        }
        Ok(item)
    }

    fn payload(&self, row: &Row, notation: &mut Notation<'_>) -> Result<Json, Fault> {
        // It reads on after a fault, so that all of the row's doubts are asked at once.
        let (mut json, mut fault) = (String::from("{"), None);
        for (index, column) in self.all.iter().enumerate().filter(|(_, column)| column.in_payload) {
            let (member, text) = (column.heading.as_str(), row.cell(index));
            let (kind, is_plain, is_literal) = (column.kind(), row.is_typed(index), row.is_literal(index));
            let value = match column.declared.filter(|_| text.trim().is_empty()) {
                Some(ColumnType { is_nullable: true, .. }) => "null".into(),
                // Leave the member out, so that the schema's `required` rule can report the empty cell.
                Some(_) => continue,
                None => {
                    let cell = Given { column: index, member, text, kind, is_plain, is_literal };
                    let value = notation.value(cell, |why| format!("column {member:?}: {why}"));
                    value.map_err(|own| fault.get_or_insert(own)).unwrap_or_default()
                }
            };
            json.extend([if json.len() > 1 { "," } else { "" }, &column.member, ":", &value]);
        }
        fault.map_or_else(|| Json::new(json + "}").map_err(|error| error.to_string().into()), Err)
    }
}

pub(super) fn set_field(item: &mut NewItem, field: &str, cell: &str, family: Family) -> Result<(), Error> {
    let text = cell.trim();
    let wrong = |expected: &str| Error::invalid("value", cell, format!("is not {expected}"));
    let boolean = || notation::boolean(text).map(Some).ok_or_else(|| wrong("true or false"));
    let whole = text.strip_suffix(".0").unwrap_or(text);
    match field {
        "payload" => item.payload = Some(Json::new(cell)?),
        _ if text.is_empty() => {}
        "key" => item.key = Some(cell.into()),
        "lane" => item.lane = Some(cell.into()),
        "unique" => item.unique = boolean()?,
        "retryable" => item.retryable = boolean()?,
        "maxAttempts" => item.max_attempts = Some(whole.parse().map_err(|_| wrong("a whole number"))?),
        "runAt" => item.run_at = Some(text.into()),
        "expiresAt" => item.expires_at = Some(text.into()),
        "scheduledAt" => item.scheduled_at = Some(text.into()),
        "name" => item.name = Some(Name::new("job name", text)?.to_string()),
        "lease" => item.lease = Some(text.parse::<Span>()?.to_string()),
        _ => {
            let priority = whole.parse().map_err(|_| wrong("a number from 0 to 100"))?;
            acta_core::model::check_priority(family, priority)?;
            item.priority = Some(priority);
        }
    }
    Ok(())
}
