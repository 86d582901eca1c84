//! Files that belong to a job.

use std::fmt;
use std::sync::Arc;

use serde::{Deserialize, Deserializer, Serialize, Serializer};

use crate::value::{Error, Result, Timestamp, textual};

/// A file that is stored with a job: an input, or a result of one of its claims.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[non_exhaustive]
pub struct Attachment {
    /// Its id, which it has from its upload on.
    pub id: AttachmentId,
    /// Unique among the job's inputs, and among the results of each claim.
    pub name: FileName,
    /// In bytes.
    pub size: u64,
    /// The SHA-256 digest of its content, in hexadecimal.
    pub sha256: String,
    /// The claim that added it as a result. Absent for an input.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub fence: Option<u64>,
    /// When its upload began.
    pub created_at: Timestamp,
}

impl Attachment {
    /// The maximum size of a file, in bytes.
    pub const MAX_BYTES: u64 = 100 << 20;
    /// The maximum number of a job's input files, and of one claim's result files.
    pub const MAX_COUNT: usize = 100;
    /// The size of every stored chunk except the last. It is part of the storage format.
    pub const CHUNK_BYTES: usize = 512 << 10;

    /// The number of chunks in the file.
    pub fn chunks(&self) -> u32 {
        u32::try_from(self.size.div_ceil(Self::CHUNK_BYTES as u64)).unwrap_or(u32::MAX)
    }

    /// Refuses a file that is too large.
    pub fn check_size(name: &str, size: u64) -> Result<()> {
        if size <= Self::MAX_BYTES {
            return Ok(());
        }
        let why = format!("is larger than {} MiB; split it, or put its address in the payload", Self::MAX_BYTES >> 20);
        Err(Error::invalid("file", name, why))
    }
}

/// The id of an upload, and of the attachment that it becomes: 32 hexadecimal digits that cannot be guessed.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct AttachmentId(Arc<str>);

impl AttachmentId {
    /// Validates `text`.
    pub fn new(text: &str) -> Result<Self> {
        if text.len() == 32 && text.bytes().all(|byte| matches!(byte, b'0'..=b'9' | b'a'..=b'f')) {
            return Ok(Self(text.into()));
        }
        Err(Error::invalid("attachments", text, "is not the id of an upload; upload the file first"))
    }

    /// The id's text.
    pub fn as_str(&self) -> &str {
        &self.0
    }
}

textual!(AttachmentId, AttachmentId::new);

/// A file's name. It is never a path, and a robot on any system can save the file under it.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct FileName(Arc<str>);

const MAX_NAME_BYTES: usize = 255;

impl FileName {
    /// Validates `text`.
    pub fn new(text: &str) -> Result<Self> {
        let why = if !(1..=MAX_NAME_BYTES).contains(&text.len()) {
            "must have 1 to 255 bytes"
        } else if text.chars().any(is_forbidden) {
            r#"is a name, not a path, and may have neither control characters nor any of / \ : * ? " < > |"#
        } else if text.ends_with(['.', ' ']) {
            "may not end with a dot or a space"
        } else if is_device(text) {
            "is reserved on Windows"
        } else {
            return Ok(Self(text.into()));
        };
        Err(Error::invalid("name", text, why))
    }

    /// The closest valid name. Forbidden characters become underscores.
    pub fn nearest(text: &str) -> Self {
        if let Ok(name) = Self::new(text) {
            return name;
        }
        let mut name = text.replace(is_forbidden, "_");
        // Keep the end, which has the extension.
        name.drain(..name.ceil_char_boundary(name.len().saturating_sub(MAX_NAME_BYTES - 1)));
        if name.is_empty() || name.ends_with(['.', ' ']) {
            name.pop();
            name.push('_');
        }
        Self(if is_device(&name) { format!("_{name}") } else { name }.into())
    }

    /// The name's text.
    pub fn as_str(&self) -> &str {
        &self.0
    }

    /// Whether the two names would mean the same file on a case-insensitive file system.
    pub fn collides_with(&self, other: &Self) -> bool {
        self.0.to_lowercase() == other.0.to_lowercase()
    }
}

textual!(FileName, FileName::new);

fn is_forbidden(character: char) -> bool {
    // The directional controls can disguise an extension.
    character.is_control()
        || r#"/\:*?"<>|"#.contains(character)
        || matches!(character, '\u{202a}'..='\u{202e}' | '\u{2066}'..='\u{2069}')
}

fn is_device(name: &str) -> bool {
    let stem = name.split('.').next().unwrap_or_default().trim_end().to_ascii_uppercase();
    let port = stem.strip_prefix("COM").or(stem.strip_prefix("LPT"));
    ["CON", "PRN", "AUX", "NUL", "CONIN$", "CONOUT$"].contains(&stem.as_str())
        || port.is_some_and(|number| number.chars().count() == 1 && "0123456789¹²³".contains(number))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_is_never_a_path_and_the_nearest_one_is_valid() {
        for good in ["orders.xlsx", ".env", "März 2026 (1).pdf", "console.log", "COM10", "a..b"] {
            assert_eq!(FileName::new(good).unwrap(), FileName::nearest(good));
        }
        let long = format!("{}.pdf", "é".repeat(200));
        let bad = [
            "",
            ".",
            "..",
            "../a",
            "a\\b",
            "C:a",
            "a\0",
            "a\n",
            "a.",
            "a ",
            "nul",
            "Aux.txt",
            "lpt1 .x",
            "a\u{202e}fdp.exe",
        ];
        for bad in bad.into_iter().chain([long.as_str()]) {
            assert!(FileName::new(bad).is_err(), "{bad}");
            assert!(FileName::new(FileName::nearest(bad).as_str()).is_ok(), "{bad}");
        }
        assert_eq!(FileName::nearest(&"x".repeat(MAX_NAME_BYTES)).as_str().len(), MAX_NAME_BYTES);
        assert_eq!(FileName::nearest("shots/10:30.png").as_str(), "shots_10_30.png");
        assert_eq!(FileName::nearest(&long).as_str().rsplit('.').next(), Some("pdf"));
    }
}
