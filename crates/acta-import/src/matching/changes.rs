//! What a row changes in its job's payload. A spreadsheet's own changes are undone.

use acta::internal::Schema;
use acta::ops::JobView;
use acta_core::value::envelope::is_encrypted;
use acta_core::{Json, Label, Result};
use indexmap::IndexMap;
use serde::Serialize;

use super::candidates::Row;
use crate::adding::CORRECT_ENCRYPTED;
use crate::spelling::{depends_on_order, is_respelling, is_rounded, is_same_value, lost_separator};

/// A remedy that messages name. The command line and the server add the name of its option.
pub(crate) const TAKE_AS_WRITTEN: &str = "take the column as written";
/// Like [`TAKE_AS_WRITTEN`].
pub(crate) const GIVE_DATE_ORDER: &str = "give the order of day and month";
/// Like [`TAKE_AS_WRITTEN`].
pub(crate) const GIVE_DECIMAL_MARK: &str = "give the spreadsheet's decimal mark";

/// The row of a table that a job was read from.
#[derive(Clone, Debug)]
pub struct SheetRow {
    /// Its number in the file.
    pub line: u64,
    /// The cells that a spreadsheet may have respelt.
    pub cells: Vec<Cell>,
    /// The separators of thousands that the program which saved the file drops, if that is known.
    pub dropped: Option<String>,
    /// Present if the sender has stated that the row's key is spelt as it should be.
    pub has_exact_key: Option<bool>,
}

impl SheetRow {
    /// Whether the member's cell is only a spreadsheet's respelling of the stored text `was`. Fails if the difference
    /// could just as well be an edit.
    ///
    /// A stored value that `breaks_schema` is never kept, because another spelling may be the very correction. Only the
    /// cells of a report began as the stored values; those of another table are spelt as its author chose.
    pub(super) fn respells(
        &self,
        member: &str,
        was: &str,
        breaks_schema: bool,
        is_report: bool,
    ) -> Result<bool, String> {
        let Some(Cell { text, read, .. }) = self.cells.iter().find(|cell| cell.member == member) else {
            return Ok(false);
        };
        // Saving a workbook as CSV leaves text that starts with `=` unguarded, so a spreadsheet may calculate it.
        let was_parsed = self.dropped.as_ref().is_some_and(|dropped| !dropped.is_empty());
        if was_parsed && was.starts_with('=') && !text.starts_with('=') {
            return Err(format!(
                "{member:?} was {was} and is now {text}, which a spreadsheet may have calculated; restore it, or \
                 {TAKE_AS_WRITTEN}"
            ));
        }
        if !is_respelling(was, text) {
            return Ok(false);
        }
        let is_untouched = is_report && text == was;
        let has_new_value = !is_untouched && read.as_ref().is_some_and(|read| !is_same_value(was, read));
        let in_doubt = |remedy: &str| {
            Err(format!("{member:?} was {was} and is now {text}, by an edit or by a spreadsheet; {remedy}"))
        };
        match (lost_separator(was, text), &self.dropped) {
            (None, _) if read.is_none() && depends_on_order(was, text) => in_doubt(GIVE_DATE_ORDER),
            (None, _) => Ok(!has_new_value && !breaks_schema),
            (Some(separator), Some(dropped)) if !dropped.contains(separator) => Ok(false),
            (Some(_), _) if has_new_value && !is_report => in_doubt(&format!("restore it, or {TAKE_AS_WRITTEN}")),
            (Some(_), Some(_)) if !breaks_schema => Ok(true),
            (Some(_), Some(_)) => Err(format!(
                "a spreadsheet has made {text} of {member:?}, which was {was}; correct it, or {TAKE_AS_WRITTEN}"
            )),
            (Some(_), None) => in_doubt(&format!("{GIVE_DECIMAL_MARK}, or {TAKE_AS_WRITTEN}")),
        }
    }
}

/// A member of a payload as the table has it.
#[derive(Clone, Debug)]
pub struct Cell {
    /// The member's name. Empty if the cell is the whole payload.
    pub member: String,
    /// What the cell holds.
    pub text: String,
    /// The plain number or the ISO date that the text means, if the options or its column settle that.
    pub read: Option<String>,
    /// Why the text is not a value of the member's type. That does not matter if the stored value is kept.
    pub fault: Option<String>,
}

/// A value that differs between a job and the row that corrects it.
#[derive(Clone, Debug, Serialize, utoipa::ToSchema)]
pub struct Change {
    /// The row's index in the request.
    pub index: usize,
    /// The job's key.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub key: Option<Label>,
    /// The member of the payload. Empty if the payload is not an object.
    pub member: String,
    /// The job's value as JSON text. Absent if the member is new.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub before: Option<String>,
    /// The row's value as JSON text. Absent if the member is removed.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub after: Option<String>,
    /// The cell only respells the job's value, which therefore stays.
    pub kept: bool,
}

impl Change {
    /// Describes a change that may not be what the sender intends.
    pub(super) fn warning(&self) -> Option<String> {
        let (name, before) = (&self.member, self.before.as_ref()?);
        let Some(after) = &self.after else { return Some(format!("the member {name:?} is removed")) };
        let (was, is) = (text_of(before), text_of(after));
        let what = if name.is_empty() {
            return None;
        } else if !before.starts_with('"') && after.starts_with('"') && before != "null" {
            "becomes text"
        } else if !is.is_empty() && was != is && was.trim_start_matches('0') == is {
            "loses its leading zeros"
        } else if separators(&was).zip(separators(&is)).is_some_and(|(was, is)| was != is) {
            "gets another notation"
        } else {
            return None;
        };
        Some(format!("the member {name:?} {what}"))
    }
}

/// The characters between the digits of a decimal number or a date.
fn separators(text: &str) -> Option<String> {
    let rest: String = text.trim_start_matches('-').chars().filter(|character| !character.is_ascii_digit()).collect();
    (!rest.is_empty() && rest.chars().all(|character| ".,-/".contains(character))).then_some(rest)
}

/// A JSON value as a cell shows it.
fn text_of(json: &str) -> String {
    serde_json::from_str(json).unwrap_or_else(|_| json.into())
}

fn members(payload: &Json) -> Option<IndexMap<String, Json>> {
    serde_json::from_str(payload.as_str()).ok()
}

/// A job's new payload, and how its row differs from the old one.
pub(crate) struct Correction {
    pub(super) payload: Json,
    pub(crate) changes: Vec<Change>,
    /// Whether the payload differs from the job's.
    pub(super) is_change: bool,
}

impl Correction {
    /// Fails with a reason to skip the row if its changes cannot have been intended. The row is compared with the
    /// payload `before`, from which its author started.
    pub(super) fn new(job: &JobView, before: &Json, row: Row<'_>, schema: Option<&Schema>) -> Result<Self, String> {
        if is_encrypted(job.payload()) {
            return Err(CORRECT_ENCRYPTED.into());
        }
        let (old, new) = (members(before), members(&row.job.payload));
        let is_shared = |name| new.as_ref().is_some_and(|new| new.contains_key::<String>(name));
        if old.as_ref().is_some_and(|old| !old.is_empty() && !old.keys().any(is_shared)) {
            return Err("its payload has none of the job's members; check the columns".into());
        }
        let is_object = new.is_some();
        let whole = |payload: &Json| IndexMap::from([(String::new(), payload.clone())]);
        let (old, mut new) = (old.unwrap_or_else(|| whole(before)), new.unwrap_or_else(|| whole(&row.job.payload)));
        let change = |member: &String, after: Option<&Json>, kept| Change {
            index: row.index,
            key: job.job.identity.key.clone(),
            member: member.clone(),
            before: old.get(member).map(ToString::to_string),
            after: after.map(ToString::to_string),
            kept,
        };
        let wrong = schema.map_or_default(|schema| schema.wrong_members(before));
        let mut changes = Vec::new();
        for (member, value) in new.iter_mut().filter(|(member, value)| old.get(*member) != Some(*value)) {
            let was = old.get(member).map(|before| text_of(before.as_str()));
            let kept = match (&was, row.sheet) {
                (Some(was), Some(sheet)) => {
                    sheet.respells(member, was, wrong.contains(member), row.origin.is_some())?
                }
                _ => false,
            };
            // A text with a new type is a real change: only the schema or an edit of the report's types causes it.
            let kept = kept && (value.as_str().starts_with('"') || !old[member].as_str().starts_with('"'));
            changes.push(change(member, Some(value), kept));
            if kept {
                *value = old[member].clone();
            } else if was.is_some_and(|was| was.parse::<f64>().is_ok()) && is_rounded(&text_of(value.as_str())) {
                return Err(format!("a spreadsheet has rounded {member:?}; write it in full, or use xlsx"));
            }
        }
        changes
            .extend(old.keys().filter(|member| !new.contains_key(*member)).map(|member| change(member, None, false)));
        let payload = if !changes.iter().any(|change| change.kept) {
            row.job.payload.clone()
        } else if is_object {
            Json::new(serde_json::to_string(&new).unwrap_or_default()).map_err(|error| error.to_string())?
        } else {
            before.clone()
        };
        Ok(Self { is_change: payload != *job.payload(), payload, changes })
    }

    pub(super) fn changes(&self, member: &str) -> bool {
        self.changes.iter().any(|change| change.member == member && !change.kept)
    }
}
