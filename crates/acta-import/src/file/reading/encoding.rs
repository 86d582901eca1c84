//! Character encodings.

use std::io::Read;

use encoding_rs::{Encoding, UTF_8, UTF_16BE, UTF_16LE, WINDOWS_1252};
use encoding_rs_io::DecodeReaderBytesBuilder;

use crate::file::errors::{ImportError, Result};
use crate::file::options::Options;
use crate::file::syntax::{ENCODING, Syntax};

/// Converts UTF-16 or a named encoding to UTF-8 and drops a byte order mark. Other bytes pass unchanged.
pub(crate) fn transcoded<R: Read>(start: &[u8], input: R, options: &Options) -> Result<impl Read + use<R>> {
    let encoding = match (options.encoding.as_deref(), start) {
        (Some(label), _) => Some(Encoding::for_label_no_replacement(label.as_bytes()).ok_or_else(|| {
            ImportError::new(format!(
                "{} {label:?} is unknown; try utf-8, windows-1250 or shift_jis",
                options.syntax.name(ENCODING)
            ))
        })?),
        (None, [1..=127, 0, ..]) => Some(UTF_16LE),
        (None, [0, 1..=127, ..]) => Some(UTF_16BE),
        (None, _) => None,
    };
    // Decoding UTF-8 here would hide damage behind replacement characters.
    let encoding = encoding.filter(|encoding| *encoding != UTF_8);
    Ok(DecodeReaderBytesBuilder::new().encoding(encoding).utf8_passthru(true).strip_bom(true).build(input))
}

/// Decodes cells as UTF-8 or Windows-1252. The first cell that is not ASCII decides.
#[derive(Default)]
pub(crate) struct CellDecoder {
    pub(crate) is_utf8: Option<bool>,
    pub(crate) syntax: Syntax,
}

impl CellDecoder {
    pub(crate) fn decode(&mut self, bytes: &[u8]) -> std::result::Result<String, String> {
        if bytes.contains(&0) {
            return Err("this is binary data, not text; save the file as CSV in UTF-8 or as .xlsx".into());
        }
        let text = std::str::from_utf8(bytes);
        if !bytes.is_ascii() && *self.is_utf8.get_or_insert(text.is_ok()) != text.is_ok() {
            return Err(format!(
                "the file mixes UTF-8 with another encoding; save it as UTF-8 or set {}",
                self.syntax.name(ENCODING)
            ));
        }
        Ok(text.map_or_else(|_| WINDOWS_1252.decode_without_bom_handling(bytes).0.into_owned(), Into::into))
    }
}
