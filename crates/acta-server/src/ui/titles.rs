//! Titles for related jobs that have no key, from what sets their payloads apart.

use std::collections::HashMap;

use acta_core::{Job, JobId};
use serde_json::{Map, Value};

use super::format::{JsonExt, TextExt};

/// Larger payloads are not parsed for a title.
const MAX_BYTES: usize = 16 << 10;

/// The title of each job without a key whose payload has readable text.
pub(super) fn by_payload<'j>(jobs: impl Iterator<Item = &'j Job>) -> HashMap<JobId, String> {
    let parse = |job: &'j Job| {
        let payload = job.identity.payload.readable().filter(|payload| payload.as_str().len() <= MAX_BYTES)?;
        Some((job, serde_json::from_str::<Value>(payload.as_str()).ok()?))
    };
    let payloads: Vec<_> = jobs.filter(|job| job.identity.key.is_none()).filter_map(parse).collect();
    let title = |(job, payload): &(&Job, Value)| {
        let alike = payloads.iter().filter(|(other, _)| other.identity.name == job.identity.name);
        let text = match payload {
            Value::Object(members) => telling_members(members, &alike.map(|(_, payload)| payload).collect::<Vec<_>>()),
            Value::Null => String::new(),
            other => plain(other),
        };
        (!text.trim().is_empty()).then(|| (job.identity.id.clone(), text.excerpt()))
    };
    payloads.iter().filter_map(title).collect()
}

/// The members, beginning with those that differ among the payloads.
fn telling_members(members: &Map<String, Value>, payloads: &[&Value]) -> String {
    let mut members: Vec<_> = members.iter().collect();
    members.sort_by_key(|(name, value)| payloads.iter().all(|other| other.get(name) == Some(value)));
    members.iter().map(|(name, value)| format!("{name}: {}", plain(value))).collect::<Vec<_>>().join(", ")
}

fn plain(value: &Value) -> String {
    value.as_str().map_or_else(|| value.to_string(), Into::into)
}
