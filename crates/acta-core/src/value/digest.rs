//! Digests that are equal on every store and in every release.

use sha2::{Digest, Sha256};

use crate::value::Json;

/// SHA-256 in hexadecimal.
pub fn sha256(bytes: impl AsRef<[u8]>) -> String {
    hex::encode(Sha256::digest(bytes))
}

/// Eight bytes of the SHA-256 of a text: equal for equal texts on every store and release.
pub fn digest(json: &Json) -> i64 {
    digest_text(json.as_str())
}

pub(crate) fn digest_text(text: &str) -> i64 {
    let hash = Sha256::digest(text.as_bytes());
    let mut first = [0_u8; 8];
    first.copy_from_slice(&hash[..8]);
    i64::from_be_bytes(first)
}
