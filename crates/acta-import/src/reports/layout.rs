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
/// The status of a row that names a conflict of the import, and no job.
pub(crate) const CONFLICT: &str = "conflict";
/// The last column. It is left out if every payload has the same members, all of them strings.
pub(crate) const TYPES: &str = "payloadTypes";
/// How the cells of that column start in a workbook. The space shows their origin, even once they are saved as CSV.
pub(crate) const WORKBOOK_TYPES: &str = "{ ";
/// The columns that a report gets if a payload has a number such as `1.200`, each with its separator. Their cells hold such
/// a number too, and so show what spreadsheets have made of it.
pub(crate) const SAMPLES: [(&str, char); 2] = [("pointSample", '.'), ("commaSample", ',')];
/// Ends a text that was too long for a workbook's cell.
pub(crate) const TRUNCATED: &str = " [truncated; csv and jsonl have the full text]";

/// The cell of a sample. It does not end in a zero, whose loss would hide it from the next spreadsheet.
pub(crate) fn sample(separator: char) -> String {
    format!("1{separator}234")
}

/// The separators that a row's samples have lost, unless a sample is missing or was edited.
pub(crate) fn dropped_separators<'c>(cell: impl Fn(&str) -> Option<&'c str>) -> Option<String> {
    let mut dropped = String::new();
    for (column, separator) in SAMPLES {
        match cell(column)? {
            "1234" => dropped.push(separator),
            "1.234" | "1,234" => {}
            _ => return None,
        }
    }
    Some(dropped)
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
