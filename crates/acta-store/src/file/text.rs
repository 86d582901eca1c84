//! JSON parsing that preserves unknown fields and reports errors by line and column.

use std::borrow::Cow;
use std::fmt;

use acta_core::Json;
use acta_core::model::unknown;
use acta_core::model::unknown::{Path, Step, Unknown};
use serde::de::{DeserializeOwned, MapAccess, Visitor};
use serde::ser::SerializeMap;
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use serde_json::value::RawValue;

/// The fields of an object, in order, as raw JSON.
#[derive(Debug, Default)]
pub(super) struct Fields<'t> {
    members: Vec<(Cow<'t, str>, Option<&'t RawValue>)>,
    /// Where the next search starts. Fields are usually taken in file order.
    next: usize,
    first: Option<&'t str>,
    /// The unknown members inside the fields that were parsed.
    unknown_inside: Vec<Path>,
}

/// A parse error and its location.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct ParseError {
    pub(super) line: usize,
    pub(super) column: usize,
    pub(super) why: String,
}

impl ParseError {
    /// An error at the start of `part`, which must be a slice of `text`.
    pub(super) fn at(text: &str, part: &str, why: impl fmt::Display) -> Self {
        let offset = part.as_ptr().addr().saturating_sub(text.as_ptr().addr());
        Self::behind(text.get(..offset).unwrap_or(text), why)
    }

    /// An error immediately after the prefix `read`.
    pub(super) fn behind(read: &str, why: impl fmt::Display) -> Self {
        let line = read.matches('\n').count() + 1;
        let column = read.rsplit('\n').next().unwrap_or_default().chars().count() + 1;
        Self { line, column, why: why.to_string() }
    }

    /// Converts an error from parsing `part` to a location in the enclosing `text`.
    fn of(text: &str, part: &str, error: &serde_json::Error) -> Self {
        let start = Self::at(text, part, "");
        let message = error.to_string();
        let why = message.split(" at line ").next().unwrap_or(&message);
        // The parser counts bytes, but columns are reported in characters.
        let line = part.split('\n').nth(error.line().saturating_sub(1)).unwrap_or_default();
        let bytes = error.column().saturating_sub(1).min(line.len());
        let column = line.as_bytes()[..bytes].iter().filter(|byte| !matches!(byte, 0x80..=0xbf)).count();
        match error.line() {
            0 | 1 => Self { column: start.column + column, why: why.to_owned(), ..start },
            later => Self { line: start.line + later - 1, column: column + 1, why: why.to_owned() },
        }
    }
}

/// Parses `part`, which must be a slice of `text`.
pub(super) fn read<'t, T: Deserialize<'t>>(text: &str, part: &'t str) -> Result<T, ParseError> {
    serde_json::from_str(part).map_err(|error| ParseError::of(text, part, &error))
}

/// Like [`read`], and also returns the paths of the members that `T` does not have.
pub(super) fn read_known<'t, T: Deserialize<'t>>(text: &str, part: &'t str) -> Result<(T, Vec<Path>), ParseError> {
    unknown::parse(part).map_err(|error| ParseError::of(text, part, &error))
}

/// Serialises a file, with the unknown members of its last version. See [`Unknown::restore`].
pub(super) fn write(
    known: &impl Serialize,
    unknown: &Unknown,
    is_implied: &dyn Fn(&[&str]) -> bool,
) -> serde_json::Result<Vec<u8>> {
    let mut text = serde_json::to_string_pretty(known)?;
    if !unknown.is_empty() {
        let whole = serde_json::to_string_pretty(&unknown.restore(&text, is_implied)?)?;
        text = whole;
    }
    text.push('\n');
    Ok(text.into_bytes())
}

/// Prefixes each of `paths` with `start`.
pub(super) fn below(start: &[Step], paths: Vec<Path>) -> impl Iterator<Item = Path> {
    paths.into_iter().map(move |path| [start, &path].concat())
}

impl<'t> Fields<'t> {
    /// Removes a field and returns its raw JSON, or `None` if it is missing.
    pub(super) fn take(&mut self, text: &str, name: &str) -> Result<Option<&'t str>, ParseError> {
        let count = self.members.len();
        let has_name = |index: &usize| self.members[*index].0 == name;
        let Some(index) = (self.next..count).chain(0..self.next).find(has_name) else { return Ok(None) };
        self.next = (index + 1) % count;
        let found = self.members[index].1.take();
        let is_duplicate = |(member, raw): &&(Cow<'_, str>, Option<&RawValue>)| raw.is_some() && member == name;
        match self.members.iter().find(is_duplicate) {
            Some((_, Some(second))) => Err(ParseError::at(text, second.get(), format!("duplicate field \"{name}\""))),
            _ => Ok(found.map(RawValue::get)),
        }
    }

    /// Removes and parses a field. Returns `None` if it is missing or `null`.
    pub(super) fn read<T: DeserializeOwned>(&mut self, text: &str, name: &str) -> Result<Option<T>, ParseError> {
        match self.take(text, name)? {
            None | Some("null") => Ok(None),
            Some(part) => {
                let named = |flaw: ParseError| ParseError { why: format!("{name}: {}", flaw.why), ..flaw };
                let (value, unknown) = read_known(text, part).map_err(named)?;
                if !unknown.is_empty() {
                    self.unknown_inside.extend(below(&[Step::Member(name.into())], unknown));
                }
                Ok(Some(value))
            }
        }
    }

    /// The paths of the unknown members inside the fields that were parsed.
    pub(super) fn take_unknown_inside(&mut self) -> Vec<Path> {
        std::mem::take(&mut self.unknown_inside)
    }

    /// An error about the whole object, located at its first field.
    pub(super) fn flaw(&self, text: &str, why: impl fmt::Display) -> ParseError {
        ParseError::at(text, self.first.unwrap_or(text), why)
    }

    /// The fields that were not taken.
    pub(super) fn into_unknown(self) -> Vec<(String, Json)> {
        let left =
            |(name, raw): (Cow<'_, str>, Option<&RawValue>)| Some((name.into_owned(), Json::trusted(raw?.get())));
        self.members.into_iter().filter_map(left).collect()
    }
}

impl<'de> Deserialize<'de> for Fields<'de> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        struct Members;
        impl<'de> Visitor<'de> for Members {
            type Value = Fields<'de>;

            fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str("an object")
            }

            fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<Self::Value, A::Error> {
                let mut members: Vec<(_, Option<&RawValue>)> = Vec::with_capacity(16);
                while let Some(Name(name)) = map.next_key()? {
                    members.push((name, Some(map.next_value()?)));
                }
                let first = members.first().and_then(|(_, raw)| *raw).map(RawValue::get);
                Ok(Fields { members, next: 0, first, unknown_inside: Vec::new() })
            }
        }
        deserializer.deserialize_map(Members)
    }
}

/// A field name, borrowed if possible.
#[derive(Deserialize)]
struct Name<'t>(#[serde(borrow)] Cow<'t, str>);

/// Fields to flatten into an enclosing object.
pub(super) struct Members<'a>(pub(super) &'a [(String, Json)]);

impl Serialize for Members<'_> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let mut map = serializer.serialize_map(Some(self.0.len()))?;
        for (name, value) in self.0 {
            map.serialize_entry(name, value)?;
        }
        map.end()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn error_reports_line_and_column() {
        let text = "{\n  \"a\": {\"b\": tru},\n  \"c\": 1\n}";
        let flaw = read::<Fields<'_>>(text, text).unwrap_err();
        assert_eq!((flaw.line, flaw.column), (2, 17), "{}", flaw.why);
        let mut fields: Fields<'_> = read("", "{\"a\": 1, \"b\": \"x\",\n \"a\": 2}").unwrap();
        assert_eq!(fields.members.len(), 3);
        assert!(fields.take("", "a").unwrap_err().why.contains("duplicate field"));
    }

    #[test]
    fn error_in_a_slice_is_located_in_the_full_text() {
        let text = "{\"n\": 1,\n   \"s\": [1,\n 2x]}";
        let part = &text[text.find('[').unwrap()..text.len() - 1];
        let flaw = read::<Vec<i64>>(text, part).unwrap_err();
        assert_eq!((flaw.line, flaw.column), (3, 3));
        let text = "{\"ü\": \"x\"}";
        let part = &text[text.rfind("\"x").unwrap()..text.len() - 1];
        assert_eq!(read::<i64>(text, part).unwrap_err().line, 1);
        assert_eq!(ParseError::at(text, part, "").column, 7);
    }
}
