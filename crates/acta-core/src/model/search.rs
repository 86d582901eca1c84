//! Text search in a job.

use std::borrow::Cow;
use std::collections::HashMap;

use serde_json::value::RawValue;

use crate::model::Job;
use crate::value::{Error, Json, Result};

pub(crate) const MAX_BYTES: usize = 1_024;

/// A search text, case-folded.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Search {
    text: String,
    /// The two sides of `field=value`.
    field: Option<(String, String)>,
}

impl Search {
    /// `None` for a blank text.
    pub(crate) fn new(text: &str) -> Option<Self> {
        let text = folded(text.trim());
        let field = text.split_once('=').map(|(name, value)| {
            let value = value.trim();
            let unquoted = value.strip_prefix('"').and_then(|rest| rest.strip_suffix('"')).unwrap_or(value);
            (name.trim().to_owned(), unquoted.trim().to_owned())
        });
        (!text.is_empty()).then_some(Self { text, field })
    }

    pub(crate) fn check(&self) -> Result<()> {
        if self.text.len() <= MAX_BYTES {
            return Ok(());
        }
        Err(Error::invalid("q", &self.text, format!("is longer than {MAX_BYTES} bytes; search for a part of it")))
    }

    /// Refuses `field=`, which is what `field=$VALUE` becomes if the variable is empty.
    pub(crate) fn check_has_value(&self) -> Result<()> {
        match self.text.split_once('=') {
            Some((_, "")) => {
                let why = r#"has no value after the "="; write field="" for an empty value, or leave out the "=""#;
                Err(Error::invalid("q", &self.text, why))
            }
            _ => Ok(()),
        }
    }

    pub(crate) fn matches(&self, job: &Job) -> bool {
        let in_text = |text: &str| folded(text).contains(&self.text);
        let in_json = |json: &Json| in_text(&unescaped(json.as_str()));
        let payload = folded(&unescaped(job.identity.payload.as_str()));
        // Parsing is slow, so parse only payloads whose text contains the value.
        let has_field = |(name, value): &(String, String)| {
            payload.contains(value) && has_member(job.identity.payload.as_str(), "", name, value)
        };
        payload.contains(&self.text)
            || self.field.as_ref().is_some_and(has_field)
            || [&job.identity.key, &job.identity.dedup_key].into_iter().flatten().any(|key| in_text(key.as_str()))
            || job.identity.id.as_str().eq_ignore_ascii_case(&self.text)
            || job.detail.output.as_ref().is_some_and(in_json)
            || job.detail.exception.as_ref().is_some_and(|exception| {
                in_text(&exception.message)
                    || exception.code.as_deref().is_some_and(in_text)
                    || exception.details.as_ref().is_some_and(in_json)
            })
    }
}

/// Folds letter case. Converting to upper case first makes `ß` equal `SS`, and the two lower-case sigmas equal.
fn folded(text: &str) -> String {
    if text.is_ascii() {
        return text.to_ascii_lowercase();
    }
    let mut folded = String::with_capacity(text.len());
    for character in text.chars() {
        match character {
            _ if character.is_ascii() => folded.push(character.to_ascii_lowercase()),
            'İ' => folded.push('i'),
            'ẞ' => folded.push_str("ss"),
            _ => folded.extend(character.to_uppercase().flat_map(char::to_lowercase)),
        }
    }
    folded
}

/// JSON text with its strings decoded, because many encoders write `ü` as `\u00fc`.
fn unescaped(json: &str) -> Cow<'_, str> {
    if !json.contains('\\') {
        return json.into();
    }
    let (mut text, mut rest) = (String::with_capacity(json.len()), json);
    while let Some(start) = rest.find('"') {
        text.push_str(&rest[..=start]);
        let mut strings = serde_json::Deserializer::from_str(&rest[start..]).into_iter::<&RawValue>();
        let Some(Ok(string)) = strings.next() else { return json.into() };
        text.push_str(&scalar(string.get()));
        text.push('"');
        rest = &rest[start + string.get().len()..];
    }
    (text + rest).into()
}

/// The content of a JSON string, or the text of another value.
fn scalar(json: &str) -> String {
    serde_json::from_str(json).unwrap_or_else(|_| json.trim_matches('"').into())
}

/// Whether a value whose dotted path ends in `name` equals `wanted`. Array elements share the path of their array.
fn has_member(json: &str, path: &str, name: &str, wanted: &str) -> bool {
    match json.as_bytes().first() {
        Some(b'{') => {
            let members: HashMap<String, &RawValue> = serde_json::from_str(json).unwrap_or_default();
            let below = |key: &str| format!("{path}.{}", folded(key.trim()));
            members.iter().any(|(key, value)| has_member(value.get(), &below(key), name, wanted))
        }
        Some(b'[') => {
            let elements: Vec<&RawValue> = serde_json::from_str(json).unwrap_or_default();
            elements.iter().any(|element| has_member(element.get(), path, name, wanted))
        }
        _ => path.strip_suffix(name).is_some_and(|start| start.ends_with('.')) && folded(scalar(json).trim()) == wanted,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_quoted_value_finds_itself_with_the_spaces_around_it() {
        let (name, value) = Search::new(r#"note=" a b ""#).unwrap().field.unwrap();
        assert!(has_member(r#"{"note": " a b "}"#, "", &name, &value));
    }
}
