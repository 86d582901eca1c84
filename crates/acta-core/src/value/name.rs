//! Validated names, labels and namespaces.

use std::fmt;
use std::str::FromStr;
use std::sync::Arc;

use serde::{Deserialize, Deserializer, Serialize, Serializer};

use crate::value::{Error, State};

/// The name of a queue, a plain namespace, a job definition or a signal: `[A-Za-z0-9][A-Za-z0-9._-]{0,99}`.
///
/// A store rejects a name that differs from an existing one only by case.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Name(Arc<str>);

impl Name {
    /// Validates `text`. `what` names the field in the error.
    pub fn new(what: &'static str, text: &str) -> Result<Self, Error> {
        let legal = |byte: u8| byte.is_ascii_alphanumeric() || matches!(byte, b'.' | b'_' | b'-');
        let good =
            (1..=100).contains(&text.len()) && text.bytes().all(legal) && text.as_bytes()[0].is_ascii_alphanumeric();
        if good {
            return Ok(Self::trusted(text));
        }
        let why = "must be 1 to 100 letters, digits, dots, underscores or hyphens, starting with a letter or digit";
        Err(Error::invalid(what, text, why))
    }

    /// Wraps previously validated text without checking it.
    pub fn trusted(text: impl Into<Arc<str>>) -> Self {
        Self(text.into())
    }

    /// The name's text.
    pub fn as_str(&self) -> &str {
        &self.0
    }
}

/// A lane name, key or worker name: 1 to 512 bytes of UTF-8 without control characters, stored verbatim.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Label(Arc<str>);

impl Label {
    /// Validates `text`. `what` names the field in the error.
    pub fn new(what: &'static str, text: &str) -> Result<Self, Error> {
        if text.is_empty() || text.len() > 512 {
            let why = format!("has {} bytes; 1 to 512 are allowed", text.len());
            return Err(Error::invalid(what, text, why));
        }
        if text.chars().any(char::is_control) {
            return Err(Error::invalid(what, text, "contains a control character"));
        }
        Ok(Self(text.into()))
    }

    /// Wraps previously validated text without checking it.
    pub fn trusted(text: impl Into<Arc<str>>) -> Self {
        Self(text.into())
    }

    /// The label's text.
    pub fn as_str(&self) -> &str {
        &self.0
    }
}

macro_rules! textual {
    ($type:ty, $parse:expr) => {
        impl fmt::Display for $type {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str(self.as_str())
            }
        }

        impl Serialize for $type {
            fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
                serializer.serialize_str(self.as_str())
            }
        }

        impl<'de> Deserialize<'de> for $type {
            fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
                let text = std::borrow::Cow::<'de, str>::deserialize(deserializer)?;
                let parse: fn(&str) -> Result<Self, Error> = $parse;
                parse(&text).map_err(serde::de::Error::custom)
            }
        }
    };
}
pub(crate) use textual;

textual!(Name, |text| Name::new("name", text));
textual!(Label, |text| Label::new("label", text));

/// The kind of a queue, which determines its status names and defaults.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Family {
    /// `queues/<queue>`: one job per automation run.
    JobQueue,
    /// `transactions/<queue>`: one item per business record.
    TransactionQueue,
    /// `<name>`: uses the ledger's state names and supports priorities.
    Plain,
}

impl Family {
    /// The prefix of the namespace path.
    pub fn prefix(self) -> &'static str {
        match self {
            Self::JobQueue => "queues/",
            Self::TransactionQueue => "transactions/",
            Self::Plain => "",
        }
    }

    /// The default lease duration, in milliseconds.
    pub fn lease_ms(self) -> i64 {
        match self {
            Self::JobQueue => 10 * 60_000,
            Self::TransactionQueue => 5 * 60_000,
            Self::Plain => 3 * 60_000,
        }
    }

    /// The default attempt limit.
    pub fn max_attempts(self) -> u32 {
        match self {
            Self::JobQueue => 1,
            Self::TransactionQueue => 3,
            Self::Plain => 15,
        }
    }

    /// Whether jobs may have a priority. Job queues and transaction queues are FIFO.
    pub fn has_priority(self) -> bool {
        matches!(self, Self::Plain)
    }

    /// Whether a business failure ends a job without a retry.
    pub fn business_is_final(self) -> bool {
        matches!(self, Self::TransactionQueue | Self::Plain)
    }

    /// The external status name of `state`. `business` is whether the failure was a business exception.
    pub fn word(self, state: State, business: bool) -> &'static str {
        match self {
            Self::Plain => state.word(),
            Self::JobQueue => match state {
                State::Blocked | State::Ready | State::Scheduled | State::Waiting => "queued",
                State::Claimed | State::Running => "claimed",
                State::Succeeded => "completed",
                State::Failed | State::Cancelled => "failed",
            },
            Self::TransactionQueue => match state {
                State::Blocked | State::Ready | State::Scheduled | State::Waiting => "pending",
                State::Claimed => "claimed",
                State::Running => "processing",
                State::Succeeded => "successful",
                State::Failed if business => "business-exception",
                State::Failed | State::Cancelled => "system-exception",
            },
        }
    }

    /// Whether [`Family::word`] gives the same name to other states, so that the exact state must be shown too.
    pub fn status_is_ambiguous(self, state: State, business: bool) -> bool {
        let word = self.word(state, business);
        State::ALL.into_iter().any(|other| other != state && self.word(other, false) == word)
    }
}

/// Quotes `text` as one shell argument if necessary, so that suggested commands are safe to paste.
pub fn shell_quote(text: &str) -> String {
    let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || matches!(byte, b'.' | b'_' | b'-' | b'/');
    if !text.is_empty() && !text.starts_with('-') && text.bytes().all(is_plain) {
        return text.to_owned();
    }
    format!("'{}'", text.replace('\'', "'\\''"))
}

/// A queue: the scope of claims, lanes and keys.
///
/// It is parsed from `jobs/NAME` or `queues/NAME`, `transactions/NAME`, and `plain/NAME` or a bare name. It is stored
/// and displayed as `queues/NAME`, `transactions/NAME` or `NAME`. Text for people uses `{:#}`, which writes its
/// [path](Namespace::path).
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Namespace {
    family: Family,
    name: Name,
}

impl Namespace {
    /// Creates a namespace of the given kind.
    pub fn new(family: Family, name: Name) -> Self {
        Self { family, name }
    }

    /// `queues/<queue>`.
    pub fn job_queue(queue: &str) -> Result<Self, Error> {
        Ok(Self::new(Family::JobQueue, Name::new("queue", queue)?))
    }

    /// `transactions/<queue>`.
    pub fn transaction_queue(queue: &str) -> Result<Self, Error> {
        Ok(Self::new(Family::TransactionQueue, Name::new("queue", queue)?))
    }

    /// `<name>`.
    pub fn plain(name: &str) -> Result<Self, Error> {
        Ok(Self::new(Family::Plain, Name::new("namespace", name)?))
    }

    /// Parses a qualified name in any spelling, or a bare name as a queue of the kind `bare`.
    pub fn parse_as(text: &str, bare: Family) -> Result<Self, Error> {
        let (family, name) = match text.split_once('/') {
            None => (bare, text),
            Some(("jobs" | "queues", name)) => (Family::JobQueue, name),
            Some(("transactions", name)) => (Family::TransactionQueue, name),
            Some(("plain", name)) => (Family::Plain, name),
            Some(_) => {
                let why = "must be jobs/NAME, transactions/NAME, plain/NAME or a name without a slash";
                return Err(Error::invalid("queue", text, why));
            }
        };
        Ok(Self::new(family, Name::new(if family == Family::Plain { "namespace" } else { "queue" }, name)?))
    }

    /// The qualified name, which means the same in every interface: `jobs/NAME`, `transactions/NAME` or `plain/NAME`.
    pub fn path(&self) -> String {
        format!("{self:#}")
    }

    /// Every text that parses to this queue.
    pub fn spellings(&self) -> Vec<String> {
        let mut spellings = vec![self.to_string(), self.path()];
        spellings.dedup();
        spellings
    }

    /// The kind of queue.
    pub fn family(&self) -> Family {
        self.family
    }

    /// The command-line option that selects this namespace, such as `--queue jobs/a`. Names never need quoting.
    pub fn flag(&self) -> String {
        format!("--queue {self:#}")
    }

    /// The name without the path prefix.
    pub fn name(&self) -> &Name {
        &self.name
    }
}

impl fmt::Display for Namespace {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let prefix = match self.family {
            Family::JobQueue if f.alternate() => "jobs/",
            Family::Plain if f.alternate() => "plain/",
            family => family.prefix(),
        };
        f.write_str(prefix)?;
        f.write_str(self.name.as_str())
    }
}

impl FromStr for Namespace {
    type Err = Error;

    /// A bare name is a plain queue.
    fn from_str(path: &str) -> Result<Self, Error> {
        Self::parse_as(path, Family::Plain)
    }
}

impl Serialize for Namespace {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(self)
    }
}

impl<'de> Deserialize<'de> for Namespace {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let text = std::borrow::Cow::<'de, str>::deserialize(deserializer)?;
        text.parse().map_err(serde::de::Error::custom)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_are_validated() {
        let longest = "x".repeat(100);
        for good in ["a", "A1", "a..b", "con", "nul", "process-invoices", "0._-", longest.as_str()] {
            assert!(Name::new("queue", good).is_ok(), "{good}");
        }
        let too_long = "x".repeat(101);
        let far_too_long = "x".repeat(10_000);
        for bad in [
            "",
            " ",
            ".",
            "..",
            ".a",
            "-a",
            "_a",
            "../x",
            "..\\x",
            "/etc/x",
            "a/../b",
            "a/b",
            "a:b",
            "a b",
            "a\0",
            "o'brien",
            "x\"",
            "é",
            "名前",
            "a\n",
            &too_long,
            &far_too_long,
        ] {
            let error = Name::new("queue", bad).unwrap_err();
            assert!(error.is_invalid(), "{bad:?}");
            assert!(error.to_string().len() < 500, "the error should be short");
        }
    }

    #[test]
    fn labels_are_literal_and_bounded() {
        let longest = "ü".repeat(256);
        for good in ["o'brien", "x'); DROP TABLE jobs;--", "../x", "名前", "a b", "\"", "%s", &longest] {
            assert_eq!(Label::new("lane", good).unwrap().as_str(), good);
        }
        let too_long = "x".repeat(513);
        for bad in ["", "a\0b", "a\nb", "\u{1b}[31m", "\u{7f}", "\u{85}", too_long.as_str()] {
            assert!(Label::new("lane", bad).unwrap_err().is_invalid(), "{bad:?}");
        }
    }

    #[test]
    fn namespace_round_trips_through_its_path() {
        for (path, family) in [
            ("queues/a", Family::JobQueue),
            ("transactions/a", Family::TransactionQueue),
            ("a", Family::Plain),
            ("queues", Family::Plain),
        ] {
            let namespace: Namespace = path.parse().unwrap();
            assert_eq!(namespace.family(), family);
            assert_eq!(namespace.to_string(), path);
        }
        for bad in ["other/a", "queues/", "queues/a/b", "transactions/../a", "/a", ""] {
            assert!(bad.parse::<Namespace>().is_err(), "{bad}");
        }
    }

    #[test]
    fn a_qualified_name_decides_the_kind_and_a_bare_one_does_not() {
        for bare in [Family::JobQueue, Family::TransactionQueue, Family::Plain] {
            let parsed = |text| Namespace::parse_as(text, bare).unwrap();
            for (text, path) in [
                ("jobs/a", "jobs/a"),
                ("queues/a", "jobs/a"),
                ("plain/a", "plain/a"),
                ("transactions/a", "transactions/a"),
            ] {
                assert_eq!(parsed(text).path(), path);
                assert!(parsed(text).spellings().contains(&text.to_owned()));
            }
            assert_eq!(parsed("jobs"), Namespace::new(bare, Name::trusted("jobs")));
        }
    }

    #[test]
    fn shell_quoting_prevents_expansion() {
        assert_eq!(shell_quote("north"), "north");
        for text in ["$(touch pwned)", "`id`\"; ls", "o'brien", "", "a b", "-rf", "\\"] {
            let output =
                std::process::Command::new("sh").args(["-c", &format!("printf %s {}", shell_quote(text))]).output();
            assert_eq!(String::from_utf8(output.unwrap().stdout).unwrap(), text);
        }
    }

    #[test]
    fn ambiguous_status_names_are_detected() {
        assert!(Family::JobQueue.status_is_ambiguous(State::Running, false));
        assert!(!Family::JobQueue.status_is_ambiguous(State::Succeeded, false));
        assert!(!Family::TransactionQueue.status_is_ambiguous(State::Running, false));
        assert!(Family::TransactionQueue.status_is_ambiguous(State::Failed, false));
        assert!(!Family::TransactionQueue.status_is_ambiguous(State::Failed, true));
        assert!(State::ALL.into_iter().all(|state| !Family::Plain.status_is_ambiguous(state, false)));
    }
}
