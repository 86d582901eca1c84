//! What is wrong with a file.

use std::fmt::Display;

use serde::Serialize;
use utoipa::ToSchema;

const MAX_WARNINGS: usize = 20;
/// How many causes are named at once, and how many lines for each.
const MAX_CAUSES: usize = 10;
const MAX_LINES: usize = 20;
/// A file is read no further after this many faulty rows.
const MAX_FAULTS: usize = 10_000;

/// The start of a table, from which a person can choose its header and its columns.
#[derive(Clone, Debug, Default, Serialize, ToSchema)]
#[serde(rename_all = "camelCase")]
pub struct Outline {
    /// The first rows that are not blank.
    pub rows: Vec<OutlineRow>,
    /// The line that was taken as the header.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub header_row: Option<u64>,
    /// Its headings.
    pub columns: Vec<String>,
}

#[derive(Clone, Debug, Serialize, ToSchema)]
pub struct OutlineRow {
    pub line: u64,
    /// The start of its cells.
    pub text: String,
}

/// An import error. Each line of its message gives a location, a cause and the fix.
#[derive(Clone, Debug, thiserror::Error)]
#[error("{message}")]
pub struct ImportError {
    pub(crate) message: String,
    /// Present if the file is a table.
    pub outline: Option<Box<Outline>>,
}

pub(crate) type Result<T, E = ImportError> = std::result::Result<T, E>;

impl ImportError {
    pub(crate) fn new(message: impl Into<String>) -> Self {
        Self { message: message.into(), outline: None }
    }
}

impl From<std::io::Error> for ImportError {
    fn from(error: std::io::Error) -> Self {
        Self::new(error.to_string())
    }
}

pub(crate) fn at(line: u64, why: impl Display) -> ImportError {
    ImportError::new(format!("line {line}: {why}"))
}

pub(crate) fn warn(warnings: &mut Vec<String>, warning: impl Display) {
    match warnings.len() {
        ..MAX_WARNINGS => warnings.push(warning.to_string()),
        MAX_WARNINGS => warnings.push("further warnings are not shown".into()),
        _ => {}
    }
}

/// Why a row is refused.
#[derive(Clone)]
pub(crate) struct Fault {
    pub(crate) message: String,
    /// The same for all rows that need the same fix, whatever their values.
    pub(crate) cause: String,
}

impl<T: Into<String>> From<T> for Fault {
    fn from(message: T) -> Self {
        let message = message.into();
        Self { cause: message.clone(), message }
    }
}

/// The first fault of each cause, with the lines that have that cause.
#[derive(Default)]
pub(crate) struct Faults(Vec<(Fault, Vec<u64>)>);

impl Faults {
    pub(crate) fn add(&mut self, line: u64, fault: Fault) {
        match self.0.iter_mut().find(|(known, _)| known.cause == fault.cause) {
            Some((_, lines)) => lines.push(line),
            None => self.0.push((fault, vec![line])),
        }
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(crate) fn is_full(&self) -> bool {
        self.0.len() == MAX_CAUSES || self.0.iter().any(|(_, lines)| lines.len() == MAX_FAULTS)
    }

    /// One line for each cause, and another for its further rows.
    pub(crate) fn describe(&self) -> Vec<String> {
        let mut text = Vec::new();
        for (fault, lines) in &self.0 {
            text.push(at(lines[0], &fault.message).message);
            let listed: Vec<_> = lines[1..].iter().take(MAX_LINES).map(u64::to_string).collect();
            match (listed.len(), lines.len() - 1 - listed.len()) {
                (0, _) => {}
                (1, _) => text.push(format!("line {}: the same fault", listed[0])),
                (_, 0) => text.push(format!("lines {}: the same fault", listed.join(", "))),
                (_, more) => text.push(format!("lines {} and {more} more: the same fault", listed.join(", "))),
            }
        }
        text
    }
}
