//! The delimiter of a CSV file, which shows only together with its header.

use super::likeness::holds_value;
use super::{LOOKAHEAD, names_a_field, titles};
use crate::file::errors::{ImportError, Result};
use crate::file::options::Options;
use crate::file::questions::Question;
use crate::file::reading::Row;
use crate::file::reading::delimited::{Dialect, Rows};
use crate::file::syntax::DELIMITER;

/// Each with its name as the value of an option, and in words.
const DELIMITERS: [(u8, &str, &str); 4] =
    [(b',', ",", "Commas"), (b';', ";", "Semicolons"), (b'\t', "tab", "Tabs"), (b'|', "|", "Bars")];
/// How many rows below a header are compared with it.
const COMPARED: usize = 29;

pub(crate) fn dialect(text: &str, options: &Options) -> Result<Dialect> {
    let declared = match text.strip_prefix('"').unwrap_or(text).as_bytes() {
        [b's' | b'S', b'e' | b'E', b'p' | b'P', b'=', delimiter, b'\r' | b'\n' | b'"', ..] => Some(*delimiter),
        _ => None,
    };
    let is_usable = |delimiter: &u8| !b"\"\r\n".contains(delimiter);
    let declared = declared.filter(is_usable);
    let delimiter = match (options.delimiter.as_deref().map(str::as_bytes), declared) {
        (Some(b"tab" | br"\t"), _) => b'\t',
        (Some(&[delimiter]), _) | (None, Some(delimiter)) if is_usable(&delimiter) => delimiter,
        (Some(_), _) => {
            let option = options.syntax.name(DELIMITER);
            return Err(ImportError::new(format!("{option} must be one character, like ';', or tab")));
        }
        (None, _) => detect(text, options)?,
    };
    let declarations = usize::from(declared.is_some());
    let rows = first_rows(text, delimiter, declarations, options);
    let header = if options.header_row.is_some() { 0 } else { titles::count(&rows) };
    // A title or the value of a single column may have a comma too.
    let is_spaced = rows.get(header).is_some_and(Row::is_spaced) && rows[header..].iter().take(2).all(Row::is_spaced);
    Ok(Dialect { delimiter, is_spaced, declarations })
}

fn first_rows(text: &str, delimiter: u8, skipped: usize, options: &Options) -> Vec<Row> {
    let rows = Rows::new(text, delimiter).skip(skipped).map_while(Result::ok);
    rows.filter(|row| row.end() > 0 && row.line >= options.header_row.unwrap_or(0)).take(LOOKAHEAD).collect()
}

/// Chooses the delimiter under which some row is most like a header, and the most rows fit it.
fn detect(text: &str, options: &Options) -> Result<u8> {
    let score = |delimiter| {
        let rows = first_rows(text, delimiter, 0, options);
        let as_header = |(index, row): (usize, &Row)| {
            let fitting = rows[index + 1..].iter().take(COMPARED).filter(|below| below.cells.len() == row.cells.len());
            let (fitting, is_words) = (fitting.count(), row.width() > 1 && !row.filled().any(holds_value));
            (names_a_field(row, options), fitting + usize::from(is_words), row.cells.len())
        };
        rows.iter().enumerate().filter(|(_, row)| row.cells.len() > 1).map(as_header).max()
    };
    let mut scores = DELIMITERS.map(|delimiter| (score(delimiter.0), delimiter));
    scores.sort_by_key(|(score, _)| std::cmp::Reverse(*score));
    match scores {
        [(Some(best), one), (Some(second), other), ..]
            if (best.0, best.1) == (second.0, second.1) && (best.2 == second.2 || (other.0, one.0) == (b',', b'|')) =>
        {
            let lines = (1..).zip(text.lines().take(3));
            let rows: Vec<_> =
                lines.map(|(line, text)| Row { line, cells: vec![text.into()], ..Row::default() }).collect();
            let question = Question::new("two characters could separate the columns. Which does?", &rows);
            let offer =
                |question: Question, (_, value, label)| question.offer(label, options.syntax, &[(DELIMITER, value)]);
            Err([one, other].into_iter().fold(question, offer).into())
        }
        [(_, (best, ..)), ..] => Ok(best),
    }
}
