//! Character encodings.

use std::borrow::Cow;
use std::io::Read;

use chardetng::{EncodingDetector, Iso2022JpDetection, Utf8Detection};
use encoding_rs::{Encoding, UTF_8};
use encoding_rs_io::DecodeReaderBytesBuilder;

use crate::file::errors::{ImportError, Result, at};
use crate::file::options::Options;
use crate::file::syntax::ENCODING;

/// The detector is slow, so it gets only so many of the lines that are not ASCII.
const SAMPLED_LINES: usize = 2_000;
/// Where a few characters leave a doubt, this top-level domain makes the detector prefer Windows-1252.
const WESTERN: &[u8] = b"de";

pub(crate) fn given(options: &Options) -> Result<Option<&'static Encoding>> {
    let named = |label: &str| {
        Encoding::for_label_no_replacement(label.as_bytes()).ok_or_else(|| {
            let option = options.syntax.name(ENCODING);
            ImportError::new(format!("{option} {label:?} is unknown; try utf-8, windows-1250 or shift_jis"))
        })
    };
    options.encoding.as_deref().map(named).transpose()
}

/// JSON as UTF-8, from the encoding that is given or that a byte order mark names.
pub(crate) fn transcoded(input: impl Read, given: Option<&'static Encoding>) -> impl Read {
    // Decoding UTF-8 here would hide damage behind replacement characters.
    let encoding = given.filter(|encoding| *encoding != UTF_8);
    DecodeReaderBytesBuilder::new().encoding(encoding).utf8_passthru(true).strip_bom(true).build(input)
}

/// The text of a CSV file.
pub(crate) fn decode<'b>(bytes: &'b [u8], options: &Options) -> Result<Cow<'b, str>> {
    let encoding = given(options)?.unwrap_or_else(|| {
        let mut detector = EncodingDetector::new(Iso2022JpDetection::Deny);
        let lines = bytes.split_inclusive(|byte| b"\r\n".contains(byte));
        for line in lines.filter(|line| !line.is_ascii()).take(SAMPLED_LINES) {
            detector.feed(line, false);
        }
        detector.feed(b"\n", true);
        detector.guess(Some(WESTERN), Utf8Detection::Allow)
    });
    let (text, encoding, is_damaged) = encoding.decode(bytes);
    let is_utf8 = |line: &[u8]| !line.is_ascii() && str::from_utf8(line).is_ok();
    let is_guessed = options.encoding.is_none() && encoding.is_single_byte();
    if let Some(index) = is_guessed.then(|| bytes.split(|byte| *byte == b'\n').position(is_utf8)).flatten() {
        return Err(at(
            index as u64 + 1,
            "this line is in UTF-8, but others are not; save the whole file in one encoding",
        ));
    }
    let Some(start) = text.find(|character| character == '\0' || (is_damaged && character == '\u{fffd}')) else {
        return Ok(text);
    };
    let (line, option) = (text[..start].matches('\n').count() as u64 + 1, options.syntax.name(ENCODING));
    Err(at(line, format!("this is not text in {}; save the file as CSV in UTF-8, or set {option}", encoding.name())))
}
