//! The layout of a report as a table, which the export writes and the import reads back.

use acta_core::Json;
use indexmap::IndexMap;

/// The columns before those of the payload and the output.
pub(crate) const FIXED: [&str; 14] = [
    "id",
    "queue",
    "key",
    "lane",
    "name",
    "status",
    "attempts",
    "exceptionKind",
    "exceptionCode",
    "exception",
    "createdAt",
    "claimedAt",
    "finishedAt",
    "durationMs",
];
/// The last column. It is left out if every payload has the same members, all of them strings.
pub(crate) const TYPES: &str = "payloadTypes";
/// How the cells of that column start in a workbook. The space shows their origin, even once they are saved as CSV.
pub(crate) const WORKBOOK_TYPES: &str = "{ ";
/// A column in CSV whose cells hold [`SAMPLE_NUMBER`], if a payload has such a number. It shows how a spreadsheet read them.
pub(crate) const SAMPLE: &str = "numberSample";
pub(crate) const SAMPLE_NUMBER: &str = "1.200";
/// Ends a text that was too long for a workbook's cell.
pub(crate) const TRUNCATED: &str = " [truncated; csv and jsonl have the full text]";

/// The separators of thousands that a program drops, if it has saved [`SAMPLE_NUMBER`] like this.
pub(crate) fn dropped_separators(sample: &str) -> Option<&'static str> {
    match sample {
        SAMPLE_NUMBER => Some(""),
        "1200" => Some("."),
        "1.2" => Some(","),
        _ => None,
    }
}

/// The cell in the column [`TYPES`]: the type of each member, or of a payload that is not an object.
pub(crate) fn types_of(payload: &Json) -> String {
    match serde_json::from_str::<IndexMap<String, Json>>(payload.as_str()) {
        Ok(members) => {
            let types: IndexMap<_, _> = members.iter().map(|(name, value)| (name, type_of(value))).collect();
            serde_json::to_string(&types).unwrap_or_default()
        }
        Err(_) => type_of(payload).to_string(),
    }
}

/// The type name of a value. A number that a spreadsheet would reformat, such as 12.50, is returned as written.
fn type_of(value: &Json) -> Json {
    let text = value.as_str();
    Json::trusted(match text.as_bytes().first() {
        Some(b'"') if plain_text(text).is_some() => r#""text""#,
        Some(b't' | b'f') => r#""boolean""#,
        Some(b'n') => r#""null""#,
        Some(b'{' | b'[' | b'"') => r#""json""#,
        _ if text.len() > 15 || text.parse::<f64>().is_ok_and(|number| number.to_string() == text) => r#""number""#,
        _ => text,
    })
}

/// The text of a JSON string, unless a cell cannot hold it: with NUL or half a surrogate pair, it stays JSON.
pub(crate) fn plain_text(json: &str) -> Option<String> {
    serde_json::from_str::<Option<String>>(json).ok().map(Option::unwrap_or_default).filter(|text| !text.contains('\0'))
}

/// Whether a spreadsheet would read the text as a formula, or [`unguarded`] would strip its apostrophe.
pub(crate) fn needs_guard(text: &str) -> bool {
    let text = text.trim_start_matches('\'');
    let is_amount = text
        .strip_prefix('-')
        .is_some_and(|rest| rest.bytes().all(|byte| byte.is_ascii_digit() || b".,".contains(&byte)));
    let is_formula = text.trim_start().starts_with(['=', '+', '-', '@']) || text.starts_with(['\t', '\r']);
    is_formula && !is_amount
}

/// Removes the apostrophe that keeps a text from being a formula.
pub(crate) fn unguarded(cell: &str) -> &str {
    cell.strip_prefix('\'').filter(|text| needs_guard(text)).unwrap_or(cell)
}
