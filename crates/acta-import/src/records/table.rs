//! What an import has learnt about its table. Later corrections of its rows go by that.

use std::collections::{BTreeMap, BTreeSet, HashMap};

use acta::Ledger;
use acta_core::{Error, Identity, Json, Label, Name, Result};
use indexmap::IndexMap;
use serde::{Deserialize, Serialize};

use crate::Imports;
use crate::file::normalized;
use crate::spelling::{join_key, split_key};

/// How the cells of a CSV file or a workbook were read.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, utoipa::ToSchema)]
#[serde(rename_all = "camelCase", default)]
pub struct ImportTable {
    /// The first 100 columns that are members of the payloads.
    pub columns: Vec<String>,
    /// The columns whose values make up the key, in its order.
    pub key_columns: Vec<String>,
    /// `point` or `comma`, if it was given or the numbers have agreed on it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub decimal_mark: Option<String>,
    /// `dmy`, `mdy` or a pattern, if it was given or the dates have agreed on it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub date_format: Option<String>,
    /// The zone of times that have none.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub timezone: Option<String>,
    /// The sheet of a workbook, if one was chosen.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub sheet: Option<String>,
    /// The answers that also hold for later files of the same layout.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<Object>)]
    pub layout: Option<Layout>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct Layout {
    /// The digests of the first row below the titles, and of the header.
    pub(crate) start: String,
    pub(crate) header: String,
    /// How many rows the header has.
    pub(crate) height: u8,
    /// For each heading that could be data, whether it sets a field.
    pub(crate) fields: BTreeMap<String, bool>,
    /// The digests of the lines of one cell that are left out.
    pub(crate) sections: BTreeSet<String>,
}

/// The members of a payload, as the cells of a row.
pub(crate) struct Cells(pub(crate) IndexMap<String, Json>);

impl Cells {
    /// A payload that is not an object is one cell without a name.
    pub(crate) fn of(payload: &Json) -> Self {
        Self(serde_json::from_str(payload.as_str()).unwrap_or_else(|_| [(String::new(), payload.clone())].into()))
    }

    /// The key that these columns give, unless they are all empty.
    pub(crate) fn key(&self, columns: &[String]) -> Option<Result<Label>> {
        let parts: Vec<_> = columns.iter().map(|column| self.text(column).trim().to_owned()).collect();
        parts.iter().any(|part| !part.is_empty()).then(|| Label::new("key", &join_key(&parts)))
    }

    /// A null or a missing member is an empty cell.
    pub(crate) fn text(&self, column: &str) -> String {
        let Some(json) = self.0.get(column).map(Json::as_str) else { return String::new() };
        serde_json::from_str::<Option<String>>(json).map_or_else(|_| json.into(), Option::unwrap_or_default)
    }
}

/// The one of these columns that has this name, or else one that differs only in case and spacing.
pub(crate) fn named_like<'c>(columns: &'c [String], name: &str) -> Option<&'c String> {
    let loosely = || columns.iter().find(|column| normalized(column) == normalized(name));
    columns.iter().find(|column| *column == name).or_else(loosely)
}

/// The latest key columns of the `earlier` tables that are all among these headings.
pub(crate) fn earlier_key<'e, 'h>(
    earlier: &'e [ImportTable],
    headings: impl Iterator<Item = &'h str>,
) -> Option<&'e [String]> {
    let headings: Vec<_> = headings.map(normalized).collect();
    let mut keys = earlier.iter().map(|table| &table.key_columns[..]);
    keys.find(|keys| !keys.is_empty() && keys.iter().all(|column| headings.contains(&normalized(column))))
}

/// The values of so many columns in a key.
pub(crate) fn key_parts(key: &Label, columns: usize) -> Vec<String> {
    if columns == 1 { vec![key.to_string()] } else { split_key(key.as_str()) }
}

/// The tables of some jobs' imports.
#[derive(Default)]
pub(crate) struct Tables(HashMap<Name, ImportTable>);

impl Tables {
    pub(crate) async fn of<'j>(ledger: &Ledger, jobs: impl Iterator<Item = &'j Identity>) -> Result<Self> {
        let examples: HashMap<_, _> = jobs.filter_map(|job| Some((job.attributes.import()?, job))).collect();
        let mut tables = HashMap::new();
        for (id, job) in examples {
            tables.extend(Imports::of(ledger).of_job(job).await?.and_then(|import| Some((id.clone(), import.table?))));
        }
        Ok(Self(tables))
    }

    pub(crate) fn get(&self, import: &Name) -> Option<&ImportTable> {
        self.0.get(import)
    }

    /// Without a table, as from release 0.4, it is the only column that has the key as its value.
    fn key_columns(&self, job: &Identity) -> Vec<String> {
        let Some(import) = job.attributes.import() else { return Vec::new() };
        if let Some(table) = self.0.get(import) {
            return table.key_columns.clone();
        }
        let Some(key) = &job.key else { return Vec::new() };
        let cells = Cells::of(&job.payload);
        let equal = cells.0.keys().filter(|column| !column.is_empty() && cells.text(column).trim() == key.as_str());
        Some(equal.cloned().collect::<Vec<_>>()).filter(|columns| columns.len() == 1).unwrap_or_default()
    }

    /// The key of an imported row once it has this payload, if columns give its key. The parts whose cells stay the
    /// same keep their spelling, which a schema may have changed in the payload.
    pub(crate) fn key_after(&self, job: &Identity, payload: &Json) -> Result<Option<Label>> {
        let columns = self.key_columns(job);
        let Some(key) = &job.key else { return Cells::of(payload).key(&columns).transpose() };
        let mut parts = key_parts(key, columns.len());
        if parts.len() != columns.len() {
            return Ok(None);
        }
        let (old, new) = (Cells::of(&job.payload), Cells::of(payload));
        for (part, column) in parts.iter_mut().zip(&columns).filter(|(_, column)| old.text(column) != new.text(column))
        {
            new.text(column).trim().clone_into(part);
        }
        if parts.iter().all(String::is_empty) {
            return Err(Error::invalid("key", "", format!("comes from {}; fill that in", columns.join(" and "))));
        }
        Label::new("key", &join_key(&parts)).map(Some)
    }
}
