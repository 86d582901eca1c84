//! Reports that were exported, edited and imported again. Rebuilds each row's payload with its types.

use std::collections::{BTreeMap, HashMap};

use acta::ops::Exported;
use acta_core::{JobId, Json, Name};
use indexmap::IndexMap;
use serde::Deserialize;
use serde::de::IgnoredAny;

use super::table::Row;
use super::{Imported, Options};
use crate::items::NewItem;
use crate::report::{FIXED, TRUNCATED, TYPES, unguarded};

/// A row of a report: the item, and the job that it was exported from.
pub(super) type Reported = (NewItem, Option<Exported>);

/// Parses a row's origin. Ignores a finish time that a spreadsheet has reformatted.
fn exported(id: Option<&str>, finished_at: Option<&str>) -> acta_core::Result<Option<Exported>> {
    let id = id.map(str::trim).filter(|id| !id.is_empty()).map(JobId::new).transpose()?;
    Ok(id.map(|id| Exported::new(id, finished_at.and_then(|text| text.parse().ok()))))
}

/// Parses a line of a report in JSON lines. Returns `None` if the line is not from a report.
pub(super) fn of_json(line: &str) -> Option<Reported> {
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
pub(super) fn link_copies(Imported { jobs, origins, .. }: &mut Imported) {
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
pub(super) struct Report {
    headings: Vec<String>,
    /// Each member of the payload with its column.
    members: Vec<(String, usize)>,
    /// Each member's type in other rows, used for a cell whose own row gives no type.
    known_types: HashMap<String, String>,
    /// The columns that someone has added, which are not imported.
    pub(super) ignored: Vec<String>,
}

fn is_below(heading: &str, name: &str) -> bool {
    heading.strip_prefix(name).is_some_and(|rest| rest.is_empty() || rest.starts_with('.'))
}

impl Report {
    /// Recognises a report even if columns were moved, deleted or added. `first` holds its first rows.
    pub(super) fn recognise(headings: &[String], first: &[Row], options: &Options) -> Option<Self> {
        let has = |wanted: &str| headings.iter().any(|heading| heading == wanted);
        let member = |(index, heading): (usize, &String)| Some((heading.strip_prefix("payload.")?.to_owned(), index));
        let members: Vec<_> = headings.iter().enumerate().filter_map(member).collect();
        let is_own = |heading: &str| {
            FIXED.contains(&heading) || heading == TYPES || is_below(heading, "payload") || is_below(heading, "output")
        };
        let ignored: Vec<_> =
            headings.iter().filter(|heading| !heading.trim().is_empty() && !is_own(heading)).cloned().collect();
        let mut mapped = options.map.iter().filter_map(|entry| entry.split_once('='));
        let is_mapped = mapped.any(|(_, column)| has(column)) || options.keep.iter().any(|column| has(column));
        let is_report = has(TYPES)
            || (has("exceptionKind") && has("createdAt") && (has("payload") || !members.is_empty()))
            || (!members.is_empty() && ignored.is_empty() && !is_mapped && (has("id") || has("key")));
        let mut report = Self { headings: headings.to_vec(), members, known_types: HashMap::new(), ignored };
        for row in first.iter().filter(|_| is_report) {
            // A bad cell is reported when its row is read.
            let _ = report.member_types(&row.cells);
        }
        is_report.then_some(report)
    }

    fn cell<'c>(&self, cells: &'c [String], heading: &str) -> Option<&'c str> {
        let cell = cells.get(self.headings.iter().position(|own| own == heading)?)?;
        Some(unguarded(cell)).filter(|text| !text.is_empty())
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

    pub(super) fn item(&mut self, cells: &[String]) -> Result<Reported, String> {
        let payload = self.payload(cells)?;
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

    fn payload(&mut self, cells: &[String]) -> Result<Json, String> {
        let (types, whole) = (self.member_types(cells)?, self.cell(cells, "payload"));
        let whole_type = self.cell(cells, TYPES).map(|text| Json::new(text).unwrap_or_else(|_| Json::trusted(text)));
        if types.is_none() && (whole.is_some() || whole_type.is_some() || self.members.is_empty()) {
            // Reports without types show a string like any other value.
            let guess = || if whole.is_none_or(|text| Json::new(text).is_ok()) { "json" } else { "text" }.into();
            let name = whole_type.as_ref().map(type_name).filter(|name| name != "null").unwrap_or_else(guess);
            return value(whole.unwrap_or_default(), &name, whole_type.as_ref())
                .map_err(|why| format!("column \"payload\": {why}"));
        }
        let mut values = IndexMap::new();
        for (member, column) in &self.members {
            let (cell, own) = (
                cells.get(*column).map_or("", |cell| unguarded(cell)),
                types.as_ref().and_then(|types| types.get(member)),
            );
            let name = match own.map(type_name) {
                None if cell.is_empty() && types.is_some() => continue,
                Some(name) if name != "null" || cell.is_empty() => name,
                _ => self.known_types.get(member).map_or("text", String::as_str).into(),
            };
            let value = value(cell, &name, own).map_err(|why| format!("column {:?}: {why}", self.headings[*column]))?;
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
        Json::new(serde_json::to_string(&values).map_err(|error| error.to_string())?).map_err(|error| error.to_string())
    }
}

/// The type of an entry in the types column. An entry is a type name, or a number as originally written.
fn type_name(entry: &Json) -> String {
    let is_number = entry.as_str().parse::<f64>().is_ok();
    if is_number { "number".into() } else { entry.as_str().trim_matches('"').into() }
}

/// A cell as a value of the type `name`. `entry` is its entry in the column of types.
fn value(cell: &str, name: &str, entry: Option<&Json>) -> Result<Json, String> {
    let text = cell.trim();
    let wrong = |expected: &str| {
        let shown: String = text.chars().take(60).collect();
        format!("{shown:?} is not {expected}; correct it, or change its type to \"text\" in {TYPES:?}")
    };
    if cell.ends_with(TRUNCATED) {
        return Err("the workbook has only the start of this value; use a report in csv or jsonl".into());
    }
    match name {
        "text" => Json::new(serde_json::Value::from(cell).to_string()).map_err(|error| error.to_string()),
        _ if text.is_empty() => Ok(Json::null()),
        "number" => {
            // A comma before three digits could separate thousands.
            let has_decimal_comma = text.split_once(',').is_some_and(|(_, decimals)| decimals.len() != 3);
            let text = if has_decimal_comma { text.replacen(',', ".", 1) } else { text.into() };
            let number = text
                .parse::<f64>()
                .ok()
                .filter(|_| Json::new(&text).is_ok())
                .ok_or_else(|| wrong("a number like 1250.5"))?;
            let unchanged = entry.filter(|entry| entry.as_str().parse() == Ok(number));
            Ok(unchanged.cloned().unwrap_or_else(|| Json::trusted(text)))
        }
        "boolean" if ["true", "false"].contains(&text.to_lowercase().as_str()) => {
            Ok(Json::trusted(text.to_lowercase()))
        }
        "boolean" => Err(wrong("true or false")),
        "json" => Json::new(text).map_err(|_| wrong("valid JSON")),
        _ => Err(format!("its type {name:?} in {TYPES:?} is not text, number, boolean, null or json")),
    }
}
