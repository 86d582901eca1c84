//! Changes to a payload that a spreadsheet makes by accident.

use std::collections::BTreeMap;

use acta_core::Json;

/// Suspicious changes in a new payload.
pub(super) enum Doubt {
    /// The change cannot have been intended, so the row is skipped.
    Refusal(String),
    Warnings(Vec<String>),
}

pub(super) fn doubt(old: &Json, new: &Json) -> Doubt {
    let members = |payload: &Json| serde_json::from_str::<BTreeMap<String, Json>>(payload.as_str()).unwrap_or_default();
    let (old, new, mut warnings) = (members(old), members(new), Vec::new());
    if !old.is_empty() && !old.keys().any(|name| new.contains_key(name)) {
        return Doubt::Refusal("its payload has none of the job's members; check the columns".into());
    }
    for (name, before) in old.iter().filter(|(name, before)| new.get(*name) != Some(*before)) {
        let (before, after) = (before.as_str(), new.get(name).map(Json::as_str));
        let Some(after) = after else {
            warnings.push(format!("the member {name:?} is removed"));
            continue;
        };
        let (was, is) = (before.trim_matches('"'), after.trim_matches('"'));
        if is.contains("E+") && is.parse::<f64>().is_ok() && was.parse::<f64>().is_ok() {
            return Doubt::Refusal(format!("a spreadsheet has rounded {name:?}; write it in full, or use xlsx"));
        } else if !before.starts_with('"') && after.starts_with('"') && before != "null" {
            warnings.push(format!("the member {name:?} becomes text"));
        } else if !is.is_empty() && was != is && was.trim_start_matches('0') == is {
            warnings.push(format!("the member {name:?} loses its leading zeros"));
        }
    }
    Doubt::Warnings(warnings)
}
