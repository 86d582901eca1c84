//! Recognising a value that a client has encrypted. The ledger has no key.

use std::collections::BTreeMap;

use serde_json::value::RawValue;

use crate::value::Json;

/// The member that makes an object an envelope.
pub const MEMBER: &str = "acta.encrypted";

/// The form in which an encrypted value is stored.
#[derive(Debug)]
pub struct Envelope<'j> {
    /// `VERSION.KEY.DATA`, or empty if the member is not a string.
    pub sealed: String,
    /// The other members, which are copies of parts of the value.
    pub readable: BTreeMap<String, &'j RawValue>,
}

impl<'j> Envelope<'j> {
    /// Returns `None` for a plain value.
    pub fn of(value: &'j Json) -> Option<Self> {
        let text = Some(value.as_str()).filter(|text| text.contains(MEMBER))?;
        let mut readable: BTreeMap<String, &RawValue> = serde_json::from_str(text).ok()?;
        Some(Self { sealed: serde_json::from_str(readable.remove(MEMBER)?.get()).unwrap_or_default(), readable })
    }

    /// The version, the key's id and the data, if they are well formed.
    pub fn parts(&self) -> Option<(&str, &str, &str)> {
        let (version, rest) = self.sealed.split_once('.')?;
        let (key, data) = rest.split_once('.')?;
        let is_id = key.len() == 16 && key.bytes().all(|byte| byte.is_ascii_hexdigit());
        (is_id && version.parse::<u32>().is_ok()).then_some((version, key, data))
    }
}

/// Whether a value is an [`Envelope`].
pub fn is_encrypted(value: &Json) -> bool {
    Envelope::of(value).is_some()
}
