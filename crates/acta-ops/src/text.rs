//! Reads small text files in the encodings that editors use.

use std::io::{Error, ErrorKind, Result};
use std::path::Path;

/// Reads UTF-8 with or without a byte order mark, or UTF-16 with one. Line ends become `\n`.
pub fn read(path: &Path) -> Result<String> {
    let bytes = std::fs::read(path)?;
    let (text, _, is_damaged) = encoding_rs::UTF_8.decode(&bytes);
    let text = text.replace("\r\n", "\n").replace('\r', "\n");
    match text.lines().position(|line| line.contains('\0') || (is_damaged && line.contains('\u{fffd}'))) {
        Some(index) => Err(Error::new(
            ErrorKind::InvalidData,
            format!("line {}: this is not UTF-8; save the file as UTF-8", index + 1),
        )),
        None => Ok(text),
    }
}

/// A JSON error without its position, with the likely cause if `line` shows one.
pub fn json_error(error: &serde_json::Error, line: &str) -> String {
    let text = error.to_string();
    let message = text.rsplit_once(" at line ").map_or(text.as_str(), |(message, _)| message);
    let cause = match line.get(error.column().saturating_sub(1)..).and_then(|rest| rest.chars().next()) {
        _ if message == "invalid escape" => r"; write a backslash as \\",
        Some('“' | '”' | '„' | '‘' | '\'') if error.is_syntax() => "; JSON needs straight double quotes",
        Some('/' | '#') if error.is_syntax() => "; JSON has no comments",
        Some('\u{a0}') if error.is_syntax() => "; replace the non-breaking space",
        _ => "",
    };
    format!("{}{cause}", in_plain_words(message))
}

/// Replaces the names of Rust's types in a parser's message.
pub fn in_plain_words(message: &str) -> String {
    let Some((start, expected)) = message.rsplit_once("expected ") else { return message.into() };
    let is_quoted = start.contains("string \"");
    let plain = match expected {
        "u8" | "u16" | "u32" | "u64" | "usize" if is_quoted => "a whole number, without quotes",
        "u8" | "u16" | "u32" | "u64" | "usize" => "a whole number in its range",
        "a boolean" if is_quoted => "true or false, without quotes",
        other => other,
    };
    format!("{start}expected {plain}")
}
