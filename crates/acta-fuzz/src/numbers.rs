//! A workbook's number formats, and the dates of an import.

use std::io::{Cursor, Write};

use acta_import::file::Options;
use quick_xml::escape::escape;
use zip::write::SimpleFileOptions;

use crate::lines;
use crate::tables::read;

/// The lines are a cell's stored value, its number format, a date's format and a date.
pub(crate) fn check(input: &[u8]) {
    let Ok(input) = std::str::from_utf8(input) else { return };
    let [value, format, date_format, date] = lines(input);
    check_cell(value, format);
    let options = Options {
        date_format: Some(date_format.to_owned()).filter(|format| !format.is_empty()),
        timezone: Some("Europe/Berlin".into()),
        ..Options::default()
    };
    let item = serde_json::json!({ "payload": 1, "runAt": date }).to_string();
    if let Ok(imported) = read(item.as_bytes(), &options) {
        let time = imported.jobs[0].run_at.expect("the date was dropped");
        assert_eq!(time.to_string().parse(), Ok(time), "the time cannot be read back");
    }
}

/// A mask may add to a whole number, but keeps its digits and their order.
fn check_cell(value: &str, format: &str) {
    let imported = read(&workbook(value, format)[..], &Options { header_row: Some(1), ..Options::default() });
    let may_be_date = format.contains(char::is_alphabetic);
    let (Ok(number), false) = (value.parse::<u32>(), may_be_date) else { return };
    let jobs = imported.expect("a whole number was refused").jobs;
    let payload: serde_json::Value = serde_json::from_str(jobs[0].payload.as_str()).unwrap();
    let shown = payload["code"].as_str().unwrap();
    let mut rest = shown.chars();
    assert!(number.to_string().chars().all(|digit| rest.any(|next| next == digit)), "{number} became {shown:?}");
}

/// The smallest workbook with the heading `code` and one cell below it.
fn workbook(value: &str, format: &str) -> Vec<u8> {
    let (value, format) = (escape(value), escape(format));
    let kinds = "http://schemas.openxmlformats.org/officeDocument/2006/relationships";
    let link = |kind: &str, target: &str| {
        format!(r#"<Relationships><Relationship Id="r" Type="{kinds}/{kind}" Target="{target}"/></Relationships>"#)
    };
    let parts = [
        ("_rels/.rels", link("officeDocument", "xl/workbook.xml")),
        ("xl/_rels/workbook.xml.rels", link("worksheet", "worksheets/1.xml")),
        ("xl/workbook.xml", r#"<workbook><sheets><sheet name="s" sheetId="1" r:id="r"/></sheets></workbook>"#.into()),
        (
            "xl/styles.xml",
            format!(
                r#"<styleSheet><numFmts><numFmt numFmtId="164" formatCode="{format}"/></numFmts>
                <cellXfs><xf numFmtId="0"/><xf numFmtId="164"/></cellXfs></styleSheet>"#
            ),
        ),
        (
            "xl/worksheets/1.xml",
            format!(
                r#"<worksheet><sheetData><row r="1"><c r="A1" t="str"><v>code</v></c></row>
                <row r="2"><c r="A2" s="1"><v>{value}</v></c></row></sheetData></worksheet>"#
            ),
        ),
    ];
    let mut archive = zip::ZipWriter::new(Cursor::new(Vec::new()));
    for (path, text) in parts {
        archive
            .start_file(path, SimpleFileOptions::default().compression_method(zip::CompressionMethod::Stored))
            .unwrap();
        archive.write_all(text.as_bytes()).unwrap();
    }
    archive.finish().unwrap().into_inner()
}

#[test]
fn the_fuzzed_workbook_has_its_number_format() {
    let imported = read(&workbook("42", "00-000")[..], &Options::default()).unwrap();
    assert_eq!(imported.jobs[0].payload.as_str(), r#"{"code":"00-042"}"#);
}
