//! How to read a file, and which headings those options give a meaning.

use acta::internal::Schema;
use acta_ops::items::NewItem;
use serde::Deserialize;
use utoipa::ToSchema;

use super::syntax::Syntax;
use crate::records::table::Layout;
use crate::{ImportMapping, ImportTable};

/// Fields that a heading sets regardless of its case and spacing.
pub(crate) const LOOSE: [&str; 7] = ["key", "lane", "unique", "maxAttempts", "retryable", "runAt", "expiresAt"];
/// Fields whose names are common business headings too. Only the exact spelling sets them.
pub(crate) const EXACT: [&str; 4] = ["payload", "name", "lease", "priority"];
/// The entry of [`Options::map`] which says that a table has no key.
pub(crate) const NO_KEY: &str = "key=";

pub(crate) fn normalized(heading: &str) -> String {
    let is_spacing = |character: &char| character.is_whitespace() || "_-:\u{feff}\u{200b}".contains(*character);
    heading.chars().filter(|character| !is_spacing(character)).flat_map(char::to_lowercase).collect()
}

pub(crate) fn field_like(heading: &str) -> Option<&'static str> {
    let heading = normalized(heading);
    LOOSE.into_iter().chain(EXACT).find(|field| field.eq_ignore_ascii_case(&heading))
}

/// Whether a heading resembles a field or is named in the options.
pub(crate) fn is_known(heading: &str, options: &Options) -> bool {
    let mapped = options.mapped().map(|(_, column)| column);
    field_like(heading).is_some()
        || mapped.chain(options.keep.iter().map(String::as_str)).any(|named| normalized(named) == normalized(heading))
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize, ToSchema)]
#[serde(rename_all = "lowercase")]
pub enum Format {
    Csv,
    Xlsx,
    /// JSON lines. An import also accepts a JSON array.
    Jsonl,
}

impl Format {
    pub fn name(self) -> &'static str {
        match self {
            Self::Csv => "csv",
            Self::Xlsx => "xlsx",
            Self::Jsonl => "jsonl",
        }
    }

    pub fn of_extension(extension: &str) -> Option<Self> {
        match extension.to_ascii_lowercase().as_str() {
            // Some programs give text the name of a workbook. A real one is known by its first bytes.
            "csv" | "tsv" | "xls" => Some(Self::Csv),
            "xlsx" | "xlsm" | "ods" => Some(Self::Xlsx),
            "jsonl" | "ndjson" | "json" => Some(Self::Jsonl),
            _ => None,
        }
    }
}

/// How to read a file. What is not set is detected, or asked for if it is in doubt.
#[derive(Clone, Debug, Default)]
pub struct Options {
    pub format: Option<Format>,
    pub sheet: Option<String>,
    pub delimiter: Option<String>,
    pub encoding: Option<String>,
    pub header_row: Option<u64>,
    /// How many rows the header has.
    pub header_height: Option<u8>,
    /// The last line above a footer.
    pub last_row: Option<u64>,
    /// The headings of a table that has none.
    pub columns: Vec<String>,
    /// Entries of the form `field=Column`. Only the key can have several.
    pub map: Vec<String>,
    pub keep: Vec<String>,
    pub date_format: Option<String>,
    pub timezone: Option<String>,
    /// `point` or `comma`.
    pub decimal_mark: Option<String>,
    /// The rows to leave out, and those to add: lines, ranges of them, or the names of causes.
    pub skip: Vec<String>,
    pub take: Vec<String>,
    /// The tables of the queue's earlier imports, newest first.
    pub earlier: Vec<ImportTable>,
    /// Whether the rows correct failed jobs.
    pub replaces_failed: bool,
    /// The columns whose cells are taken as written, even if they only respell a stored value or key.
    pub as_written: Vec<String>,
    /// The queue's schema.
    pub schema: Option<Schema>,
    /// The rows will be encrypted, and the schema checked only then.
    pub encrypts: bool,
    pub defaults: NewItem,
    /// How messages name these options.
    pub syntax: Syntax,
}

impl Options {
    /// Each field that is given a column, with that column.
    pub(crate) fn mapped(&self) -> impl Iterator<Item = (&str, &str)> {
        self.map.iter().filter(|entry| *entry != NO_KEY).filter_map(|entry| entry.split_once('='))
    }

    pub(crate) fn wants_no_key(&self) -> bool {
        self.map.iter().any(|entry| entry == NO_KEY)
    }

    pub(crate) fn layouts(&self) -> impl Iterator<Item = &Layout> {
        self.earlier.iter().filter_map(|table| table.layout.as_ref())
    }

    /// The options that a queue can remember. None of them turns off a protection.
    pub fn mapping(&self) -> ImportMapping {
        ImportMapping {
            map: self.map.iter().filter(|entry| *entry != NO_KEY).cloned().collect(),
            keep: self.keep.clone(),
            date_format: self.date_format.clone(),
            timezone: self.timezone.clone(),
            job_name: self.defaults.name.clone(),
            unique: self.mapped().any(|(field, _)| field_like(field) == Some("key")),
        }
    }

    /// Fills the options that are not set from a remembered mapping.
    pub fn fill_from(&mut self, mapping: ImportMapping) {
        let field = |entry: &str| normalized(entry.split('=').next().unwrap_or_default());
        let given: Vec<_> = self.map.iter().map(|entry| field(entry)).collect();
        self.map.extend(mapping.map.into_iter().filter(|entry| !given.contains(&field(entry))));
        self.keep.extend(mapping.keep.into_iter().filter(|column| !self.keep.contains(column)).collect::<Vec<_>>());
        self.date_format = self.date_format.take().or(mapping.date_format);
        self.timezone = self.timezone.take().or(mapping.timezone);
        self.defaults.name = self.defaults.name.take().or(mapping.job_name);
    }
}
