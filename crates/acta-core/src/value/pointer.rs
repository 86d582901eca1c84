//! JSON pointers into payloads, evaluated on the text so that numbers keep their digits.

use std::collections::HashMap;

use serde::Deserializer as _;
use serde_json::value::RawValue;

use crate::value::{Error, Json, Result};

/// Longer values are truncated, so that they fit in an index.
pub(crate) const MAX_CHARS: usize = 200;

pub(crate) fn check(what: &'static str, pointer: &str) -> Result<()> {
    let is_escaped = pointer.split('~').skip(1).all(|rest| rest.starts_with(['0', '1']));
    if pointer.starts_with('/') && is_escaped && pointer.len() <= MAX_CHARS && !pointer.contains(char::is_control) {
        return Ok(());
    }
    Err(Error::invalid(
        what,
        pointer,
        "is not a JSON pointer like /tenant or /customer/id; write ~ as ~0 and / in a name as ~1",
    ))
}

/// The string, number or boolean at `pointer`. It agrees with PostgreSQL's `#>>`, negative array indexes included.
pub fn scalar_at(mut json: &str, pointer: &str) -> Option<String> {
    for token in pointer.split('/').skip(1) {
        json = if json.trim_start().starts_with('[') {
            let (elements, index): (Vec<&RawValue>, isize) = (serde_json::from_str(json).ok()?, token.parse().ok()?);
            elements.get(usize::try_from(index).ok().or(elements.len().checked_add_signed(index))?)?.get()
        } else {
            serde_json::from_str::<HashMap<String, &RawValue>>(json)
                .ok()?
                .get(&token.replace("~1", "/").replace("~0", "~"))?
                .get()
        };
    }
    match json.bytes().next()? {
        b'{' | b'[' | b'n' => None,
        b'"' => serde_json::Deserializer::from_str(json).deserialize_bytes(StorableText).ok(),
        _ => Some(json.chars().take(MAX_CHARS).collect()),
    }
}

/// Drops NUL and lone surrogates, which PostgreSQL cannot store.
struct StorableText;

impl serde::de::Visitor<'_> for StorableText {
    type Value = String;

    fn expecting(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("a string")
    }

    fn visit_bytes<E>(self, bytes: &[u8]) -> Result<String, E> {
        Ok(bytes
            .utf8_chunks()
            .flat_map(|chunk| chunk.valid().chars())
            .filter(|character| *character != '\0')
            .take(MAX_CHARS)
            .collect())
    }
}

/// Whether a payload has a string, number or boolean at a JSON pointer.
pub fn has_value_at(payload: &Json, pointer: &str) -> bool {
    scalar_at(payload.as_str(), pointer).is_some()
}
