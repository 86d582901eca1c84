//! Small shared documents that are kept in the ledger: schedules, tokens and drains.

use serde::{Deserialize, Serialize};

use crate::{Error, Json, Result, Timestamp};

/// A JSON document under a kind and a key. Peers change it with [`Store::swap_record`](crate::Store::swap_record).
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct Record {
    /// The collection.
    pub kind: String,
    /// Unique within the kind.
    pub key: String,
    /// The document.
    pub value: Json,
    /// From this time on the record does not exist. [`Timestamp::MIN`] deletes it.
    pub expires_at: Timestamp,
}

impl Record {
    /// A record that does not expire.
    pub fn new(kind: &str, key: &str, value: &impl Serialize) -> Result<Self> {
        let text = serde_json::to_string(value).map_err(|error| Error::invalid("record", key, error.to_string()))?;
        Ok(Self { kind: kind.into(), key: key.into(), value: Json::trusted(text), expires_at: Timestamp::MAX })
    }

    /// Sets the expiry.
    pub fn expiring(self, expires_at: Timestamp) -> Self {
        Self { expires_at, ..self }
    }

    /// Deserializes the document.
    pub fn decode<T: serde::de::DeserializeOwned>(&self) -> Result<T> {
        serde_json::from_str(self.value.as_str())
            .map_err(|error| Error::Unreadable { place: format!("{} {}", self.kind, self.key), why: error.to_string() })
    }
}
