//! The delimiter of a CSV file, which shows only together with its header.

use super::{LOOKAHEAD, SAMPLED, header_index, is_relevant, names_a_field};
use crate::file::errors::{ImportError, Result};
use crate::file::options::Options;
use crate::file::reading::Row;
use crate::file::reading::delimited::{Dialect, Rows};
use crate::file::syntax::DELIMITER;

const DELIMITERS: [u8; 4] = *b",;\t|";

/// The dialect of a file that has this `start`.
pub(crate) fn dialect(start: &[u8], options: &Options) -> Result<Dialect> {
    let declared = match start.strip_prefix(b"\"").unwrap_or(start) {
        [b's' | b'S', b'e' | b'E', b'p' | b'P', b'=', delimiter, b'\r' | b'\n' | b'"', ..] => Some(*delimiter),
        _ => None,
    };
    let is_usable = |delimiter: &u8| !b"\"\r\n".contains(delimiter);
    let declared = declared.filter(is_usable);
    let delimiter = match (options.delimiter.as_deref().map(str::as_bytes), declared) {
        (Some(b"tab" | br"\t"), _) => b'\t',
        (Some(&[delimiter]), _) | (None, Some(delimiter)) if is_usable(&delimiter) => delimiter,
        (Some(_), _) => {
            return Err(ImportError::new(format!(
                "{} must be one character, like ';', or tab",
                options.syntax.name(DELIMITER)
            )));
        }
        (None, _) => detect(start, options)?,
    };
    let declarations = usize::from(declared.is_some());
    let rows = first_rows(start, delimiter, declarations, options);
    let is_spaced = rows.get(header_index(&rows, options)).is_some_and(Row::is_spaced);
    Ok(Dialect { delimiter, is_spaced, declarations })
}

fn first_rows(start: &[u8], delimiter: u8, skipped: usize, options: &Options) -> Vec<Row> {
    let rows = Rows::new(start, delimiter).skip(skipped).map_while(Result::ok);
    rows.filter(|row| is_relevant(row, options)).take(LOOKAHEAD).collect()
}

/// Chooses the delimiter under which a header is found and the most rows fit it.
fn detect(start: &[u8], options: &Options) -> Result<u8> {
    let score = |delimiter| {
        let rows = first_rows(start, delimiter, 0, options);
        let (header, body) = rows.get(header_index(&rows, options)..)?.split_first()?;
        let fitting = body.iter().take(SAMPLED).filter(|row| row.cells.len() == header.cells.len()).count();
        (header.cells.len() > 1).then(|| (names_a_field(header, options), fitting, header.cells.len()))
    };
    let mut scores = DELIMITERS.map(|delimiter| (score(delimiter), delimiter));
    scores.sort_by_key(|(score, _)| std::cmp::Reverse(*score));
    match scores {
        [(Some(best), one), (Some(second), other), ..]
            if (best.0, best.1) == (second.0, second.1) && (best.2 == second.2 || (other == b',' && one == b'|')) =>
        {
            Err(ImportError::new(format!(
                "both {:?} and {:?} could separate the columns; choose one with {}",
                char::from(one),
                char::from(other),
                options.syntax.name(DELIMITER)
            )))
        }
        [(_, best), ..] => Ok(best),
    }
}
