//! Text search in a job.

use std::borrow::Cow;
use std::collections::BTreeMap;

use serde_json::value::RawValue;

use crate::model::Job;
use crate::value::{Error, Json, Result};

pub(crate) const MAX_BYTES: usize = 1_024;

/// A search text, case-folded.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Search {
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

    /// The text that every match contains.
    pub(crate) fn essence(&self) -> &str {
        self.field.as_ref().map_or(&self.text, |(_, value)| value)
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

/// Where a search has matched a text or a JSON value.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Hit {
    /// The dotted path of the member that has matched, with a leading dot. Empty for a text.
    pub path: String,
    /// The match with its surroundings, in lower case.
    pub excerpt: String,
    /// Whether the match is more than a part of a longer word or number.
    pub is_whole: bool,
}

/// The better of two hits: a whole one, or else the first.
fn better(first: Option<Hit>, second: Option<Hit>) -> Option<Hit> {
    match (first, second) {
        (Some(first), Some(second)) if !first.is_whole && second.is_whole => Some(second),
        (first, second) => first.or(second),
    }
}

/// # Matches in detail
impl Search {
    /// Whether the search is for this text alone.
    pub fn is_exactly(&self, text: &str) -> bool {
        folded(text) == self.text
    }

    /// The first whole match in a text, or else the first match.
    pub fn find_in_text(&self, text: &str) -> Option<Hit> {
        const CONTEXT: usize = 20;
        let text = folded(text);
        let is_whole = |start: &usize| {
            let (before, after) = (&text[..*start], &text[start + self.text.len()..]);
            !self.continues(self.text.chars().next(), before.chars().rev())
                && !self.continues(self.text.chars().next_back(), after.chars())
        };
        let mut starts = text.match_indices(&self.text).map(|(start, _)| start).peekable();
        let first = *starts.peek()?;
        let whole = starts.find(is_whole);
        let start = whole.unwrap_or(first);
        let from = text.floor_char_boundary(start.saturating_sub(CONTEXT));
        let to = text.ceil_char_boundary(start + self.text.len() + CONTEXT);
        let cut = |is_cut: bool| if is_cut { "…" } else { "" };
        let excerpt = format!("{}{}{}", cut(from > 0), &text[from..to], cut(to < text.len()));
        Some(Hit { path: String::new(), excerpt, is_whole: whole.is_some() })
    }

    /// Whether the characters `beyond` a match's `edge` belong to the same word, number or address.
    fn continues(&self, edge: Option<char>, mut beyond: impl Iterator<Item = char>) -> bool {
        let Some((edge, next)) = edge.filter(|edge| edge.is_alphanumeric()).zip(beyond.next()) else { return false };
        let further = beyond.next().unwrap_or(' ');
        match next {
            '.' => further.is_alphanumeric(),
            ',' | '\'' => edge.is_numeric() && further.is_numeric(),
            '-' if edge.is_numeric() && further.is_numeric() => true,
            '-' | '_' | '+' => self.text.contains(['@', '=']) && further.is_alphanumeric(),
            _ => next.is_alphanumeric(),
        }
    }

    /// Like [`Search::find_in_text`], for the values in JSON. `field=value` matches a member that has exactly that value.
    pub fn find_in_json(&self, json: &Json) -> Option<Hit> {
        let text = unescaped(json.as_str());
        if !folded(&text).contains(self.essence()) {
            return None;
        }
        // A search for a member finds a text that only looks like it, such as a URL's query, in part.
        let in_text = |text: &str| {
            self.find_in_text(text).map(|hit| Hit { is_whole: hit.is_whole && self.field.is_none(), ..hit })
        };
        let mut best = None;
        each_scalar(json.as_str(), "", &mut |path, value| {
            let exact = self.field.as_ref().filter(|(name, wanted)| is_member(path, value, name, wanted));
            let hit = exact.map(|(_, wanted)| Hit { path: String::new(), excerpt: wanted.clone(), is_whole: true });
            let hit = hit.or_else(|| in_text(value)).map(|hit| Hit { path: path.into(), ..hit });
            best = better(best.take(), hit);
        });
        // The text may be a member's name, or span several values.
        better(best, in_text(&text))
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

/// Whether the payload has a value whose dotted path ends in `name`, and which equals `wanted`.
fn has_member(json: &str, path: &str, name: &str, wanted: &str) -> bool {
    let mut is_found = false;
    each_scalar(json, path, &mut |path, value| is_found |= is_member(path, value, name, wanted));
    is_found
}

fn is_member(path: &str, value: &str, name: &str, wanted: &str) -> bool {
    path.strip_suffix(name).is_some_and(|start| start.ends_with('.')) && folded(value.trim()) == wanted
}

/// Visits each value that is no object or array, with its dotted path. Array elements share the path of their array.
fn each_scalar(json: &str, path: &str, visit: &mut dyn FnMut(&str, &str)) {
    match json.as_bytes().first() {
        Some(b'{') => {
            for (key, value) in serde_json::from_str::<BTreeMap<String, &RawValue>>(json).unwrap_or_default() {
                each_scalar(value.get(), &format!("{path}.{}", folded(key.trim())), visit);
            }
        }
        Some(b'[') => {
            for element in serde_json::from_str::<Vec<&RawValue>>(json).unwrap_or_default() {
                each_scalar(element.get(), path, visit);
            }
        }
        _ => visit(path, &scalar(json)),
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

    #[test]
    fn a_match_inside_a_longer_word_or_number_is_not_whole() {
        for (search, json, expected) in [
            ("4711", r#"{"a": "47110", "b": [1,4711,2]}"#, Some(true)),
            ("4711", r#""INV-4711, paid. See 4711.""#, Some(true)),
            ("4711", r#"["47110", 14711.50, 4711.50, "4711,50", "0.4711", "A4711", "4711-02"]"#, Some(false)),
            ("anna@example.com", r#"["hanna@example.com", "jo.anna@example.com", "jo-anna@example.com"]"#, Some(false)),
            ("anna@example.com", r#""<Anna@example.com>""#, Some(true)),
            ("Müller", r#"{"M\u00fcller": 1}"#, Some(true)),
            ("customer=4711", r#"{"order": {"Customer": 4711}}"#, Some(true)),
            ("customer=4711", r#"{"customer": 47110, "amount": 4711}"#, None),
            ("customer=4711", r#"{"url": "/x?customer=4711"}"#, Some(false)),
        ] {
            let hit = Search::new(search).unwrap().find_in_json(&Json::new(json).unwrap());
            assert_eq!(hit.map(|hit| hit.is_whole), expected, "{search} in {json}");
        }
    }
}
