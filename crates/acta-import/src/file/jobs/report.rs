//! Reports that were exported, edited and imported again. Rebuilds each row's payload with its types.

use std::collections::{BTreeMap, HashMap};

use acta_core::{JobId, Json, Name};
use acta_ops::items::NewItem;
use indexmap::IndexMap;
use serde::Deserialize;
use serde::de::IgnoredAny;

use super::imported::Imported;
use crate::Exported;
use crate::file::cells::notation::{Given, Notation};
use crate::file::cells::types::{ColumnType, Kind};
use crate::file::options::Options;
use crate::file::reading::Row;
use crate::reports::layout::{
    CONFLICT, FIXED, SAMPLES, TRUNCATED, TYPES, WORKBOOK_TYPES, dropped_separators, unguarded,
};

/// A row of a report: the item, and the job that it was exported from.
pub(crate) type Reported = (NewItem, Option<Exported>);

/// Parses a row's origin. Ignores a finish time that a spreadsheet has reformatted.
fn exported(id: Option<&str>, finished_at: Option<&str>) -> acta_core::Result<Option<Exported>> {
    let id = id.map(str::trim).filter(|id| !id.is_empty()).map(JobId::new).transpose()?;
    Ok(id.map(|id| Exported::new(id, finished_at.and_then(|text| text.parse().ok()))))
}

/// Parses a line of a report in JSON lines. Returns `None` if the line is not from a report.
pub(crate) fn of_json(line: &str) -> Option<Reported> {
    #[derive(Deserialize)]
    #[serde(rename_all = "camelCase")]
    struct Line {
        id: Option<String>,
        finished_at: Option<String>,
        #[serde(rename = "status")]
        _status: IgnoredAny,
        #[serde(rename = "createdAt")]
        _created_at: IgnoredAny,
        payload: Json,
        key: Option<String>,
        dedup_key: Option<String>,
        lane: Option<String>,
        name: Option<String>,
        after: Option<Vec<String>>,
        always: Option<bool>,
        metadata: Option<BTreeMap<String, String>>,
        cost: Option<u32>,
    }
    let Line { id, finished_at, payload, key, dedup_key, lane, name, after, always, metadata, cost, .. } =
        serde_json::from_str(line).ok()?;
    let unique = (key.is_some() && key == dedup_key).then_some(true);
    let origin = exported(id.as_deref(), finished_at.as_deref()).ok()?;
    let payload = Some(payload);
    Some((NewItem { payload, name, lane, key, unique, after, always, metadata, cost, ..NewItem::default() }, origin))
}

/// Makes a row whose dependency is an earlier row wait for that row's job, which may be a copy.
pub(crate) fn link_copies(Imported { jobs, origins, .. }: &mut Imported) {
    let mut rows = HashMap::<&JobId, usize>::new();
    for (index, origin) in origins.iter().enumerate() {
        for nth in 0..jobs[index].attributes.after.len() {
            if let Some(&row) = rows.get(&jobs[index].attributes.after[nth])
                && let Ok(reference) = JobId::new(&format!("row{}", row + 1))
            {
                jobs[row].attributes.reference = Some(Name::trusted(reference.as_str()));
                jobs[index].attributes.after[nth] = reference;
            }
        }
        rows.extend(origin.as_ref().map(|origin| (&origin.id, index)));
    }
}

/// The columns of a report.
pub(crate) struct Report {
    headings: Vec<String>,
    /// Each member of the payload with its column.
    members: Vec<(String, usize)>,
    /// Each member's type in other rows, used for a cell whose own row gives no type.
    known_types: HashMap<String, String>,
    /// The columns that someone has added, which are not imported.
    pub(crate) ignored: Vec<String>,
    /// The type that the queue's schema gives each member.
    declared: HashMap<String, ColumnType>,
    /// Whether the file is still in the notation of the export, so that `1.200` has a decimal point.
    pub(crate) has_plain_numbers: bool,
}

fn is_below(heading: &str, name: &str) -> bool {
    heading.strip_prefix(name).is_some_and(|rest| rest.is_empty() || rest.starts_with('.'))
}

impl Report {
    /// Recognises a report even if columns were moved, deleted or added.
    pub(crate) fn recognise(headings: &[String], options: &Options) -> Option<Self> {
        let has = |wanted: &str| headings.iter().any(|heading| heading == wanted);
        let member = |(index, heading): (usize, &String)| Some((heading.strip_prefix("payload.")?.to_owned(), index));
        let members: Vec<_> = headings.iter().enumerate().filter_map(member).collect();
        let is_own = |heading: &str| {
            FIXED.contains(&heading)
                || heading == TYPES
                || SAMPLES.iter().any(|(column, _)| *column == heading)
                || is_below(heading, "payload")
                || is_below(heading, "output")
        };
        let ignored: Vec<_> =
            headings.iter().filter(|heading| !heading.trim().is_empty() && !is_own(heading)).cloned().collect();
        let mut mapped = options.map.iter().filter_map(|entry| entry.split_once('='));
        let is_mapped = mapped.any(|(_, column)| has(column)) || options.keep.iter().any(|column| has(column));
        let is_report = has(TYPES)
            || (has("exceptionKind") && has("createdAt") && (has("payload") || !members.is_empty()))
            || (!members.is_empty() && ignored.is_empty() && !is_mapped && (has("id") || has("key")));
        let declared =
            members.iter().filter_map(|(name, _)| Some((name.clone(), ColumnType::of(name, options)?))).collect();
        let report = Self {
            headings: headings.to_vec(),
            members,
            known_types: HashMap::new(),
            ignored,
            declared,
            has_plain_numbers: false,
        };
        is_report.then_some(report)
    }

    fn cell<'c>(&self, cells: &'c [String], heading: &str) -> Option<&'c str> {
        let cell = cells.get(self.headings.iter().position(|own| own == heading)?)?;
        Some(unguarded(cell)).filter(|text| !text.is_empty())
    }

    /// Whether the row stands for no job, but names a row that the import has left out.
    pub(crate) fn is_conflict(&self, row: &Row) -> bool {
        self.cell(&row.cells, "status") == Some(CONFLICT)
    }

    fn began_as_workbook(&self, row: &Row) -> bool {
        self.cell(&row.cells, TYPES).is_some_and(|types| types.starts_with(WORKBOOK_TYPES))
    }

    /// The type of each member of the row's payload, if the row's types cell lists members.
    fn member_types(&mut self, cells: &[String]) -> Result<Option<IndexMap<String, Json>>, String> {
        let Some(text) = self.cell(cells, TYPES).filter(|text| text.trim_start().starts_with('{')) else {
            return Ok(None);
        };
        let types: IndexMap<String, Json> = serde_json::from_str(text)
            .map_err(|_| format!("column {TYPES:?}: this is not as it was exported; restore the cell, or clear it"))?;
        for (member, name) in
            types.iter().map(|(member, of)| (member, type_name(of))).filter(|(_, name)| name != "null")
        {
            self.known_types.entry(member.clone()).or_insert(name);
        }
        Ok(Some(types))
    }

    /// Records what a row shows about the file's notation.
    pub(crate) fn observe(&mut self, row: &Row, notation: &mut Notation<'_>) {
        // A bad cell is reported when its row is read.
        let _ = self.member_types(&row.cells);
        for (member, column) in &self.members {
            let (kind, cell) = (self.declared.get(member).map(|of| of.kind), row.cell(*column));
            let is_date = matches!(kind, Some(Kind::Date | Kind::DateTime));
            notation.observe(*column, if is_date { Kind::Date } else { Kind::Text }, cell);
            if matches!(kind, Some(Kind::Number | Kind::NumberOrText | Kind::Integer))
                || self.known_types.get(member).is_some_and(|name| name == "number")
            {
                self.has_plain_numbers &= !cell.contains(',');
            }
        }
    }

    pub(crate) fn item(&mut self, row: &Row, notation: &mut Notation<'_>) -> Result<Reported, String> {
        notation.begin_row_of_report();
        notation.dropped = dropped_separators(|column| self.cell(&row.cells, column));
        // The first spreadsheet to save a workbook as CSV writes its own decimal mark, so the separator that a second
        // one dropped may have been either a point or a comma.
        if self.began_as_workbook(row) && notation.dropped.as_ref().is_some_and(|dropped| !dropped.is_empty()) {
            notation.dropped = Some(".,".into());
        }
        let (payload, cells) = (self.payload(row, notation)?, &row.cells);
        let text = |heading| self.cell(cells, heading).map(String::from);
        let origin = exported(self.cell(cells, "id"), self.cell(cells, "finishedAt"));
        let item = NewItem {
            payload: Some(payload),
            key: text("key"),
            lane: text("lane"),
            name: text("name"),
            ..NewItem::default()
        };
        Ok((item, origin.map_err(|error| error.to_string())?))
    }

    fn payload(&mut self, row: &Row, notation: &mut Notation<'_>) -> Result<Json, String> {
        let cells = &row.cells;
        let (types, whole) = (self.member_types(cells)?, self.cell(cells, "payload"));
        let whole_type = self.cell(cells, TYPES).map(|text| Json::new(text).unwrap_or_else(|_| Json::trusted(text)));
        if types.is_none() && (whole.is_some() || whole_type.is_some() || self.members.is_empty()) {
            // Reports without types show a string like any other value.
            let guess = || if whole.is_none_or(|text| Json::new(text).is_ok()) { "json" } else { "text" }.into();
            let name = whole_type.as_ref().map(type_name).filter(|name| name != "null").unwrap_or_else(guess);
            let column = self.headings.iter().position(|heading| heading == "payload").unwrap_or(usize::MAX);
            return self.value(row, ("", column), (&name, whole_type.as_ref()), notation);
        }
        let mut values = IndexMap::new();
        for (member, column) in &self.members {
            let (cell, own) = (row.cell(*column), types.as_ref().and_then(|types| types.get(member)));
            let name = match own.map(type_name) {
                None if cell.is_empty() && types.is_some() => continue,
                Some(name) if name != "null" || cell.is_empty() => name,
                _ => self.known_types.get(member).map_or("text", String::as_str).into(),
            };
            let value = self.value(row, (member, *column), (&name, own), notation)?;
            if values.insert(member, value).is_some() {
                return Err(format!("the column {:?} appears twice; remove one", self.headings[*column]));
            }
        }
        if let Some(types) = &types {
            if let Some(lost) = types.keys().find(|member| !values.contains_key(member)) {
                return Err(format!(
                    "the column \"payload.{lost}\" is missing; restore it, or remove {lost:?} from {TYPES:?}"
                ));
            }
            values.sort_by_key(|member, _| types.get_index_of(*member).unwrap_or(usize::MAX));
        }
        // As in any table, an empty cell is left out where the schema allows no null.
        values.retain(|member, value| {
            value.as_str() != "null"
                || self
                    .declared
                    .get(*member)
                    .is_none_or(|of| of.is_nullable || matches!(of.kind, Kind::Text | Kind::NumberOrText))
        });
        Json::new(serde_json::to_string(&values).map_err(|error| error.to_string())?).map_err(|error| error.to_string())
    }

    /// A cell as a value of the schema's type, or else of the type `name`. `entry` is its entry in the column of types.
    fn value(
        &self,
        row: &Row,
        (member, column): (&str, usize),
        (name, entry): (&str, Option<&Json>),
        notation: &mut Notation<'_>,
    ) -> Result<Json, String> {
        let cell = unguarded(row.cell(column));
        let located = |why| format!("column {:?}: {why}", self.headings.get(column).map_or("payload", String::as_str));
        if cell.ends_with(TRUNCATED) {
            return Err(located("the workbook has only the start of this value; use a report in csv or jsonl".into()));
        }
        let own = match name {
            "text" => Kind::Text,
            "number" => Kind::Number,
            "boolean" => Kind::Boolean,
            "json" | "null" => Kind::Json,
            _ => {
                return Err(located(format!(
                    "its type {name:?} in {TYPES:?} is not text, number, boolean, null or json"
                )));
            }
        };
        let declared = self.declared.get(member).filter(|of| match of.kind {
            Kind::Text => of.is_only_text && own != Kind::Json,
            Kind::NumberOrText => own == Kind::Text && !cell.trim().is_empty(),
            _ => true,
        });
        let kind = declared.map_or(own, |of| of.kind);
        if cell.trim().is_empty() && (kind, own) != (Kind::Text, Kind::Text) {
            return Ok(Json::null());
        }
        if cell.trim().is_empty() && declared.is_some_and(|of| of.is_required && !of.is_nullable) {
            let why = "it is empty, but the schema requires it; fill it in, or take the column as written";
            notation.refuse_if_changed(member, located(why.into()));
        }
        let is_plain = self.has_plain_numbers || row.is_typed(column);
        let locate = |why| match declared {
            Some(_) => located(why),
            None => located(format!("{why}; correct it, or change its type to \"text\" in {TYPES:?}")),
        };
        // A workbook's 1.200 becomes 1200 only by a person's edit, unless the file was saved as CSV and opened again.
        let is_typed_in = own == Kind::Number
            && cell.parse::<i32>().is_ok()
            && self.began_as_workbook(row)
            && notation.dropped.as_ref().is_none_or(String::is_empty);
        // Text without the export's format may have come through CSV, from another spreadsheet.
        let is_text = row.formatted_as_text.binary_search(&column).is_ok();
        // An amount that the export has written as text must not be read anew unless it was edited.
        let is_literal = is_typed_in || (is_text && kind != Kind::NumberOrText);
        let json = notation
            .value(Given { column, member, text: cell, kind, is_plain, is_literal }, locate)
            .map_err(|fault| fault.message)?;
        let is_unchanged = |entry: &&Json| json.parse::<f64>().is_ok_and(|number| entry.as_str().parse() == Ok(number));
        Json::new(entry.filter(is_unchanged).map_or(&*json, Json::as_str)).map_err(|error| located(error.to_string()))
    }
}

/// The type of an entry in the types column. An entry is a type name, or a number as originally written.
fn type_name(entry: &Json) -> String {
    let is_number = entry.as_str().parse::<f64>().is_ok();
    if is_number { "number".into() } else { entry.as_str().trim_matches('"').into() }
}
