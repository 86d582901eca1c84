//! Opaque JSON values.

use std::fmt;
use std::sync::Arc;

use serde::de::IgnoredAny;
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use serde_json::value::RawValue;

use crate::value::Error;

/// The text of one JSON value, preserved byte for byte, including number precision, key order and inner whitespace.
///
/// Leading and trailing whitespace is trimmed.
#[derive(Clone, PartialEq, Eq)]
pub struct Json(Arc<str>);

impl Json {
    /// Maximum size in bytes.
    pub const MAX_BYTES: usize = 1024 * 1024;
    /// Maximum nesting depth of arrays and objects.
    pub const MAX_DEPTH: usize = 128;

    /// Validates that `text` is a single JSON value within the size and depth limits.
    pub fn new(text: impl AsRef<str>) -> Result<Self, Error> {
        let text = text.as_ref().trim_matches([' ', '\t', '\n', '\r']);
        Self::check_bounds(text)?;
        // `IgnoredAny` checks the syntax without decoding numbers or strings, so it accepts 1e400, 2^63 and "\u0000".
        serde_json::from_str::<IgnoredAny>(text)
            .map_err(|error| Error::invalid("JSON", text, format!("does not parse: {error}")))?;
        Ok(Self(text.into()))
    }

    /// Wraps text from storage that only receives validated JSON, without checking it.
    pub fn trusted(text: impl Into<Arc<str>>) -> Self {
        Self(text.into())
    }

    /// The JSON value `null`.
    pub fn null() -> Self {
        Self("null".into())
    }

    /// The text.
    pub fn as_str(&self) -> &str {
        &self.0
    }

    /// The errors do not quote the value, which may have been meant to be encrypted.
    fn check_bounds(text: &str) -> Result<(), Error> {
        if text.len() > Self::MAX_BYTES {
            let why = format!("has {} bytes, more than the {} allowed", text.len(), Self::MAX_BYTES);
            return Err(Error::invalid("JSON", "…", why));
        }
        // Counting is much faster than the walk below, which few values need.
        let opened = |part: &[u8]| part.iter().fold(0_u8, |count, byte| count + u8::from(matches!(byte, b'[' | b'{')));
        if text.as_bytes().chunks(128).map(|part| usize::from(opened(part))).sum::<usize>() <= Self::MAX_DEPTH {
            return Ok(());
        }
        let (mut depth, mut in_string, mut escaped) = (0_usize, false, false);
        for byte in text.bytes() {
            match byte {
                _ if escaped => escaped = false,
                b'\\' if in_string => escaped = true,
                b'"' => in_string = !in_string,
                b'[' | b'{' if !in_string => {
                    depth += 1;
                    if depth > Self::MAX_DEPTH {
                        let why = format!("is nested deeper than {}", Self::MAX_DEPTH);
                        return Err(Error::invalid("JSON", "…", why));
                    }
                }
                b']' | b'}' if !in_string => depth = depth.saturating_sub(1),
                _ => {}
            }
        }
        Ok(())
    }
}

impl fmt::Debug for Json {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl fmt::Display for Json {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl Serialize for Json {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        match serde_json::from_str::<&RawValue>(&self.0) {
            Ok(raw) => raw.serialize(serializer),
            // Corrupted in storage. Serialise it as a string, so that one bad value does not fail a whole listing.
            Err(_) => serializer.serialize_str(&self.0),
        }
    }
}

impl<'de> Deserialize<'de> for Json {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let raw = Box::<RawValue>::deserialize(deserializer)?;
        Self::new(raw.get()).map_err(serde::de::Error::custom)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn value_is_preserved_byte_for_byte() {
        for text in [
            "9223372036854775808",
            "1e400",
            r#"{"a":1,"a":2}"#,
            r#""\u0000""#,
            r#""\ud800""#,
            "{ \"z\" :\t1 ,\n \"a\":[ ] }",
            "123456789012345678901234567890",
            "-0.0",
            "null",
        ] {
            let json = Json::new(text).unwrap();
            assert_eq!(json.as_str(), text);
            assert_eq!(serde_json::to_string(&json).unwrap(), text);
            let inside = format!(r#"{{"payload": {text}}}"#);
            let back: std::collections::HashMap<String, Json> = serde_json::from_str(&inside).unwrap();
            assert_eq!(back["payload"].as_str(), text);
        }
    }

    #[test]
    fn surrounding_whitespace_is_trimmed() {
        assert_eq!(Json::new(" \n[1, 2]\t").unwrap().as_str(), "[1, 2]");
    }

    #[test]
    fn invalid_json_is_rejected() {
        for text in ["", " ", "{", "{a:1}", "1 2", "nul", "\"\u{1}\"", "'x'", "[1,]", "\u{a0}1"] {
            assert!(Json::new(text).unwrap_err().is_invalid(), "{text:?}");
        }
    }

    #[test]
    fn size_and_nesting_are_bounded() {
        let string = |len: usize| format!("\"{}\"", "x".repeat(len - 2));
        assert!(Json::new(string(Json::MAX_BYTES)).is_ok());
        assert!(Json::new(string(Json::MAX_BYTES + 1)).is_err());
        let nested = |depth: usize| format!("{}{}", "[".repeat(depth), "]".repeat(depth));
        assert!(Json::new(nested(Json::MAX_DEPTH)).is_ok());
        assert!(Json::new(nested(Json::MAX_DEPTH + 1)).is_err());
        assert!(Json::new(format!("\"{}\"", "[".repeat(500))).is_ok());
    }
}
