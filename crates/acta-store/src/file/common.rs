//! Reads and writes `.ledger.json`, the data that all queues share.

use std::collections::BTreeMap;

use acta_core::interface::{Common, Openness, Record};
use acta_core::model::Throttle;
use acta_core::model::unknown::Unknown;
use acta_core::{Definition, Format, Name, Namespace, QueueConfig};
use serde::{Deserialize, Serialize};

use super::metadata::MAX_NUMBER;
use super::text::{self, ParseError};

#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
struct CommonText {
    #[serde(skip_serializing_if = "Option::is_none")]
    format: Option<Format>,
    last_number: u64,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    names: Vec<Name>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    definitions: Vec<Definition>,
    #[serde(skip_serializing_if = "Option::is_none")]
    openness: Option<FirstOpenness>,
    /// The write mode, once `openness` holds the barrier.
    #[serde(skip_serializing_if = "Option::is_none")]
    mode: Option<Openness>,
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    policies: BTreeMap<Namespace, QueueConfig>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    records: Vec<Record>,
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    throttles: BTreeMap<Namespace, BTreeMap<String, Throttle>>,
}

/// The 0.1 releases ignore `format` and drop unknown data. `Barrier`, a write mode they cannot read, keeps them out.
#[derive(Debug, Serialize, Deserialize)]
#[serde(tag = "is")]
enum FirstOpenness {
    #[serde(rename = "this ledger needs a newer release")]
    Barrier,
    #[serde(untagged)]
    Readable(Openness),
}

/// The recorded format, which is found even if the rest of the file has a shape that this release cannot read.
pub(super) fn format(text: &str) -> Option<Format> {
    #[derive(Deserialize)]
    struct Stamp {
        format: Option<Format>,
    }
    Some(serde_json::from_str::<Stamp>(text).ok()?.format.unwrap_or(Format::UNRECORDED))
}

pub(super) fn read(text: &str) -> Result<(Common, Unknown), ParseError> {
    let (stored, unknown) = text::read_known::<CommonText>(text, text)?;
    let flaw = |why: String| ParseError { line: 1, column: 1, why };
    if stored.last_number > MAX_NUMBER {
        return Err(flaw(format!("lastNumber is more than {MAX_NUMBER}")));
    }
    let mut common = Common::default();
    common.format = stored.format.unwrap_or(Format::UNRECORDED);
    common.last_number = stored.last_number;
    common.openness = match stored.openness {
        Some(FirstOpenness::Readable(openness)) => openness,
        Some(FirstOpenness::Barrier) | None => stored.mode.unwrap_or_default(),
    };
    common.policies = stored.policies;
    common.throttles = stored.throttles;
    for record in stored.records {
        common.put_record(record);
    }
    for name in &stored.names {
        common.add_name(name);
    }
    for definition in stored.definitions {
        common.define(definition).map_err(|error| flaw(error.to_string()))?;
    }
    Ok((common, Unknown::at(text, &unknown)))
}

/// Serialises the file. A queue's unknown settings are kept for as long as the queue `exists`.
pub(super) fn write(
    common: &Common,
    unknown: &Unknown,
    exists: impl Fn(&Namespace) -> bool,
) -> serde_json::Result<Vec<u8>> {
    let mode = Some(common.openness.clone()).filter(|openness| *openness != Openness::Open);
    let stored = CommonText {
        format: Some(common.format),
        last_number: common.last_number,
        names: common.names().cloned().collect(),
        definitions: common.definitions().cloned().collect(),
        openness: Some(FirstOpenness::Barrier),
        mode,
        throttles: common.throttles.clone(),
        policies: common.policies.clone(),
        records: common.records().cloned().collect(),
    };
    text::write(&stored, unknown, &|path| match path {
        ["policies"] => true,
        ["policies", queue] => queue.parse().is_ok_and(|queue| exists(&queue)),
        _ => false,
    })
}
