//! All terminal output: data to stdout and messages to stderr, with control characters escaped.

use std::borrow::Cow;
use std::io::{IsTerminal, Write};

use acta_core::{Clock, SystemClock};
use anyhow::Result;
use serde::Serialize;

use crate::args::LogFormat;
use crate::background::{self, Stream};
use crate::exit::Exit;

#[derive(Clone, Debug)]
pub(crate) struct Printer {
    json: bool,
    log_format: LogFormat,
    to_terminal: bool,
    errors_to_terminal: bool,
}

#[expect(clippy::unused_self, reason = "all output must go through a Printer")]
impl Printer {
    /// A printer to this process's stdout and stderr.
    pub(crate) fn new(json: bool, log_format: LogFormat) -> Self {
        Self {
            json,
            log_format,
            to_terminal: std::io::stdout().is_terminal(),
            errors_to_terminal: std::io::stderr().is_terminal(),
        }
    }

    /// Whether `--json` is set.
    pub(crate) fn is_json(&self) -> bool {
        self.json
    }

    /// Prints an escaped line to stdout.
    pub(crate) fn line(&self, text: &str) -> Result<()> {
        writeln!(std::io::stdout().lock(), "{}", safe(text))?;
        Ok(())
    }

    /// Prints a generated script without escaping.
    pub(crate) fn script(&self, text: &str) -> Result<()> {
        Ok(std::io::stdout().lock().write_all(text.as_bytes())?)
    }

    /// Prints one line of JSON to stdout.
    pub(crate) fn json(&self, value: &impl Serialize) -> Result<()> {
        writeln!(std::io::stdout().lock(), "{}", self.json_line(value)?)?;
        Ok(())
    }

    fn json_line(&self, value: &impl Serialize) -> Result<String> {
        let text = serde_json::to_string(value)?;
        // JSON allows raw line breaks only between tokens, so spaces can replace them.
        let text = text.replace(['\n', '\r'], " ");
        // Other control characters occur only in strings, where escapes are equivalent.
        Ok(if self.to_terminal { escaped(&text, json_escape) } else { text })
    }

    /// A command's result: `value` with `--json`, otherwise `text`.
    pub(crate) fn result(&self, value: &impl Serialize, text: &str) -> Result<Exit> {
        if self.json { self.json(value) } else { self.line(text) }.map(|()| Exit::Done)
    }

    /// [`Printer::result`] for each of many values, in few writes.
    pub(crate) fn results<T: Serialize>(&self, values: &[T], text: impl Fn(&T) -> &str) -> Result<()> {
        let mut out = std::io::BufWriter::new(std::io::stdout().lock());
        for value in values {
            if self.json {
                writeln!(out, "{}", self.json_line(value)?)
            } else {
                writeln!(out, "{}", safe(text(value)))
            }?;
        }
        Ok(out.flush()?)
    }

    /// JSON lines with `--json`, otherwise a table, or the message `empty`.
    pub(crate) fn list<T: Serialize>(
        &self,
        items: &[T],
        empty: &str,
        headings: &[&str],
        row: impl Fn(&T) -> Vec<String>,
    ) -> Result<Exit> {
        if self.json {
            items.iter().try_for_each(|item| self.json(item))?;
        } else if items.is_empty() {
            self.complain(empty);
        } else {
            self.table(headings, &items.iter().map(row).collect::<Vec<_>>())?;
        }
        Ok(Exit::Done)
    }

    /// Rows under headings. The cells may hold any text.
    pub(crate) fn table(&self, headings: &[&str], rows: &[Vec<String>]) -> Result<()> {
        let mut table = comfy_table::Table::new();
        table.load_style(comfy_table::presets::NOTHING).set_header(headings.to_vec());
        for row in rows {
            table.add_row(row.iter().map(|cell| safe(cell).into_owned()));
        }
        let lines: Vec<String> = table.lines().collect();
        let mut out = std::io::stdout().lock();
        let width = lines.iter().map(|line| line.trim_end().chars().count()).max().unwrap_or_default();
        if self.columns().is_none_or(|columns| width <= columns) {
            for line in lines {
                writeln!(out, "{}", line.trim())?;
            }
            return Ok(());
        }
        // Too wide for the terminal: print each row as a block.
        let name = headings.iter().map(|heading| heading.len()).max().unwrap_or_default();
        for (index, row) in rows.iter().enumerate() {
            if index > 0 {
                writeln!(out)?;
            }
            for (heading, cell) in headings.iter().zip(row) {
                writeln!(out, "{heading:<name$}  {}", safe(cell))?;
            }
        }
        Ok(())
    }

    /// The terminal's width, if stdout is a terminal.
    fn columns(&self) -> Option<usize> {
        if !self.to_terminal {
            return None;
        }
        terminal_size::terminal_size_of(std::io::stdout()).map(|(width, _)| width.0.into())
    }

    /// Prints a job's log to stdout.
    pub(crate) fn log(&self, text: &str) -> Result<()> {
        let mut out = std::io::stdout().lock();
        for line in text.lines() {
            let line = if self.to_terminal { safe(line) } else { Cow::Borrowed(line) };
            writeln!(out, "{line}")?;
        }
        Ok(())
    }

    /// Prints a part of a job's text to stdout at once.
    pub(crate) fn text(&self, text: &str) -> Result<()> {
        let lines = text.split('\n').map(|line| if self.to_terminal { safe(line) } else { Cow::Borrowed(line) });
        let mut out = std::io::stdout().lock();
        out.write_all(lines.collect::<Vec<_>>().join("\n").as_bytes())?;
        Ok(out.flush()?)
    }

    /// Echoes a running job's output to stderr.
    pub(crate) fn live(&self, line: &str) {
        let line = if self.errors_to_terminal { safe(line) } else { Cow::Borrowed(line) };
        background::print(Stream::Err, self.message(&line));
    }

    /// Prints a status message to stderr without blocking.
    pub(crate) fn news(&self, text: &str) {
        background::print(Stream::Err, self.message(&safe(text)));
    }

    /// Prints a JSON event to stdout without blocking.
    pub(crate) fn json_news(&self, value: &impl Serialize) -> Result<()> {
        background::print(Stream::Out, self.json_line(value)?);
        Ok(())
    }

    /// A line for stderr, in the log's format.
    fn message(&self, text: &str) -> String {
        if self.log_format == LogFormat::Text {
            return text.to_owned();
        }
        let (level, message) = match text.split_once(": ") {
            Some(("error", message)) => ("ERROR", message),
            Some(("warning", message)) => ("WARN", message),
            _ => ("INFO", text),
        };
        serde_json::json!({ "timestamp": SystemClock.now(), "level": level, "message": message, "target": "orchestrator" }).to_string()
    }

    /// Prints a notice, warning or error to stderr.
    pub(crate) fn complain(&self, text: &str) {
        for line in text.lines() {
            let _ = writeln!(std::io::stderr().lock(), "{}", self.message(&safe(line)));
        }
    }
}

/// Whether a character could move the cursor, change colours or reverse the text direction.
fn needs_escape(character: char) -> bool {
    let is_tab = character == '\t';
    (character.is_control() && !is_tab)
        || matches!(character, '\u{200e}' | '\u{200f}' | '\u{202a}'..='\u{202e}' | '\u{2066}'..='\u{2069}')
}

fn escaped(text: &str, escape: fn(char) -> String) -> String {
    let each = |character| if needs_escape(character) { escape(character) } else { String::from(character) };
    text.chars().map(each).collect()
}

fn json_escape(character: char) -> String {
    format!("\\u{:04x}", u32::from(character))
}

/// Escapes terminal control characters.
pub(crate) fn safe(text: &str) -> Cow<'_, str> {
    if text.chars().any(needs_escape) {
        Cow::Owned(escaped(text, |character| character.escape_unicode().collect()))
    } else {
        Cow::Borrowed(text)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn control_characters_are_escaped() {
        assert_eq!(safe("a\u{1b}[2J\u{9b}1m\u{202e}b\r\n"), "a\\u{1b}[2J\\u{9b}1m\\u{202e}b\\u{d}\\u{a}");
        assert_eq!(safe("名前\tü"), "名前\tü");
    }
}
