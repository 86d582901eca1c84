//! The detection of encodings, delimiters, titles and headers.

use std::io::Read;

use acta_core::{Family, Json, Timestamp};
use acta_import::file::{self, Format, Imported, Options};

/// Yields three bytes at a time, as a slow upload may.
struct Trickle<'b>(&'b [u8]);

impl Read for Trickle<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> std::io::Result<usize> {
        self.0.by_ref().take(3).read(buffer)
    }
}

pub(crate) fn read(mut input: impl Read, options: &Options) -> Result<Imported, String> {
    let now = Timestamp::from_millis(1_791_018_720_000);
    let imported = file::read(&mut input, options, Family::Plain, now);
    imported.and_then(|mut imported| imported.check_answered().map(|()| imported)).map_err(|error| error.to_string())
}

fn options(choice: u8) -> Options {
    let mut options = Options { timezone: Some("Europe/Berlin".into()), ..Options::default() };
    match choice {
        b'c' => options.columns = vec!["key".into(), "b".into()],
        b'd' => options.delimiter = Some(";".into()),
        b'e' => options.encoding = Some("shift_jis".into()),
        b'f' => options.format = Some(Format::Csv),
        b'h' => options.header_row = Some(2),
        b'k' => options.keep = vec!["key".into()],
        b'm' => options.map = vec!["key=a".into(), "runAt=b".into()],
        _ => {}
    }
    options
}

/// The first byte chooses the options, and the rest is the file.
pub(crate) fn check(input: &[u8]) {
    let Some((choice, file)) = input.split_first() else { return };
    let options = options(*choice);
    let whole = read(file, &options);
    assert_eq!(format!("{whole:?}"), format!("{:?}", read(Trickle(file), &options)), "it depends on the reads");
    let Ok(imported) = whole else { return };
    for job in &imported.jobs {
        assert_eq!(Json::new(job.payload.as_str()).as_ref(), Ok(&job.payload));
    }
    assert!(imported.origins.is_empty() || imported.origins.len() == imported.jobs.len());
    if file.iter().all(|byte| byte.is_ascii_graphic() || b" \t\n".contains(byte)) && options.encoding.is_none() {
        let text = String::from_utf8_lossy(file);
        check_dialects(&text, &options, &imported);
        check_nothing_is_lost(&text, &options, &imported);
    }
}

/// The same text gives the same items, however it was saved.
fn check_dialects(text: &str, options: &Options, expected: &Imported) {
    let marked = format!("\u{feff}{text}");
    let mut files = vec![marked.clone().into_bytes(), marked.encode_utf16().flat_map(u16::to_le_bytes).collect()];
    // Inside quotes and JSON, a line end is data.
    if !text.contains(['"', '{', '[']) {
        files.extend(
            [text.replace('\n', "\r\n"), text.replace('\n', "\r"), format!("{text}\n")].map(String::into_bytes),
        );
    }
    for file in files {
        let jobs = read(&file[..], options).map(|imported| format!("{:?}", imported.jobs));
        assert_eq!(jobs, Ok(format!("{:?}", expected.jobs)), "saved as {}", file.escape_ascii());
    }
}

/// Without a warning, each line of a table below its header is an item.
fn check_nothing_is_lost(text: &str, options: &Options, imported: &Imported) {
    let is_declared = text.to_lowercase().starts_with("sep=");
    if imported.warnings.is_empty() && options.header_row.is_none() && !is_declared && !text.contains(['"', '{', '[']) {
        let rows = text.lines().filter(|line| line.contains(char::is_alphanumeric)).count();
        assert!(imported.jobs.len() + usize::from(options.columns.is_empty()) >= rows, "a row is missing");
    }
}
