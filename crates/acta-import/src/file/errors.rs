//! What is wrong with a file.

use std::fmt::Display;

use super::outline::Outline;
use super::questions::Question;

const MAX_WARNINGS: usize = 20;
/// How many causes are named at once, and how many lines for each.
const MAX_CAUSES: usize = 10;
const MAX_LINES: usize = 20;
/// A file is read no further after this many faulty rows.
const MAX_FAULTS: usize = 10_000;

/// Why a file is not added: it has faults, or open questions.
#[derive(Clone, Debug, thiserror::Error)]
pub struct ImportError {
    /// Each line gives a location, a cause and the fix. It is empty if there are only questions.
    pub message: String,
    pub questions: Vec<Question>,
    /// Present if the file is a table.
    pub outline: Option<Box<Outline>>,
}

pub(crate) type Result<T, E = ImportError> = std::result::Result<T, E>;

impl ImportError {
    pub(crate) fn new(message: impl Into<String>) -> Self {
        Self { message: message.into(), questions: Vec::new(), outline: None }
    }
}

impl Display for ImportError {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let parts = self.message.lines().map(String::from).chain(self.questions.iter().map(Question::to_string));
        f.write_str(&parts.collect::<Vec<_>>().join("\n"))
    }
}

impl From<Question> for ImportError {
    fn from(question: Question) -> Self {
        Self { questions: vec![question], ..Self::new("") }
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
    /// Returns whether there are so many that the rest of the file need not be read.
    pub(crate) fn add(&mut self, line: u64, fault: Fault) -> bool {
        match self.0.iter_mut().find(|(known, _)| known.cause == fault.cause) {
            Some((_, lines)) => lines.push(line),
            None => self.0.push((fault, vec![line])),
        }
        self.0.len() == MAX_CAUSES || self.0.iter().any(|(_, lines)| lines.len() == MAX_FAULTS)
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// One line for each cause, and another for its further rows.
    pub(crate) fn describe(&self) -> String {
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
        text.join("\n")
    }
}
