//! Tables below notes and above footers, keys of several columns, and what the import learns about a table.

use std::io::{Cursor, Write};

use acta::internal::Schema;
use acta_core::{Family, Timestamp};
use acta_import::file::{self, ImportError, Imported, Options, RowEditor};
use serde_json::{Value, json};

const TABLE: &str = "Date,Payee,Amount\n2027-03-04,Alder,12.50\n2027-03-05,Birch,80.00\n";

fn read(file: impl AsRef<[u8]>, options: &Options) -> Result<Imported, ImportError> {
    file::read(&mut file.as_ref(), options, Family::TransactionQueue, Timestamp::MIN)
}

/// The payloads, or the error.
fn outcome(file: impl AsRef<[u8]>, options: &Options) -> String {
    read(file, options)
        .map_or_else(|error| error.to_string(), |read| read.jobs.iter().map(|job| job.payload.as_str()).collect())
}

fn with_schema(schema: Value) -> Options {
    Options { schema: Some(Schema::new(schema.into()).unwrap()), ..Options::default() }
}

#[test]
fn a_header_is_found_below_notes_and_account_blocks() {
    let notes =
        |count| (0..count).map(|nth| format!("Note {nth} about this statement,,\n")).collect::<Vec<_>>().concat();
    for above in [
        notes(13),
        notes(60),
        "Holder,Alder Works\nAccount,0012345\nFrom,2027-03-01\nTo,2027-03-31\nBalance,1200.50\n".into(),
        "Statement\n\nAccount,Balance\n0012345,1200.50\n\nTransactions\n".into(),
        ",,Printed 2027-03-31\nAccount,0012345,\n".into(),
    ] {
        for delimiter in [",", ";", "\t"] {
            let file = format!("{above}{TABLE}").replace(',', delimiter);
            assert_eq!(outcome(&file, &Options::default()), outcome(TABLE, &Options::default()), "{file}");
            assert!(read(&file, &Options::default()).unwrap().warnings[0].contains("taken as the header"), "{file}");
        }
    }
}

#[test]
fn a_header_in_doubt_is_named_with_its_option() {
    let earlier_table = format!("Invoice,Amount\n{}\n", "A-1,5\n".repeat(20));
    for (above, line) in [("Account,Holder,Currency,Balance\n0012345,Alder,EUR,5\n\n", 4), (&earlier_table, 23)] {
        let file = format!("{above}{TABLE}");
        let error = read(&file, &Options::default()).unwrap_err();
        assert!(error.to_string().ends_with(&format!("set --header-row {line}")), "{error}");
        assert!(error.outline.unwrap().rows.iter().any(|row| (row.line, &*row.text) == (line, "Date, Payee, Amount")));
        assert_eq!(read(&file, &Options { header_row: Some(line), ..Options::default() }).unwrap().jobs.len(), 2);
    }
    assert_eq!(read("a,,c\nx,y,z\n1,2,3\n4,5,6", &Options::default()).unwrap().jobs.len(), 3, "a heading is left out");
}

#[test]
fn a_file_is_refused_if_either_of_two_lines_could_be_its_header() {
    for between in ["", "Transactions\n"] {
        let file = format!("Holder,Alder\nAccount,0012345\nSorted,By date,Rising\n{between}{TABLE}");
        let found = outcome(&file, &Options::default());
        assert!(found.contains("set --header-row"), "{file}: {found}");
    }
}

#[test]
fn neither_a_shifted_row_nor_a_drawn_line_is_taken_for_the_header() {
    let shifted = "Invoice,Vendor,Amount\nA,Alder,10.00\nB,Birch, Inc,open\nC,Dune,1,030.00\nD,Elm,2,040.00";
    assert!(outcome(shifted, &Options::default()).starts_with("line 3: cell 4 has no heading"));
    let drawn = format!("Statement\n***,***,***\n{}", TABLE.replacen('\n', "\n***,***,***\n", 1));
    assert_eq!(outcome(drawn, &Options::default()), outcome(TABLE, &Options::default()));
}

#[test]
fn a_row_of_words_with_a_note_beside_it_is_an_item() {
    for (header_row, file) in [
        (1, "key,amount,\nINV-1,10,\nINV-2,20,\nINV-3,open,ask Bob\nINV-4,40,\nINV-5,50,"),
        (1, "Customer,Amount,\nAlder,10,\nBirch,n/a,call back\nCedar,40,paid\nDune,50,paid"),
        (1, "Customer,Amount,\nAlder,open,\nBirch,open,call back\nCedar,40,\nDune,50,"),
        (1, "key,amount,\nINV-1,10,\n,,\nINV-3,open,ask Bob\nINV-4,40,\nINV-5,50,"),
        (1, "Customer,2026,\nAlder,n/a,call back\nBirch,5,paid\nCedar,7,paid"),
        (1, "Amount,key,\n,,\nopen,INV-1,call back\n20,INV-2,paid\n40,INV-3,paid"),
        (3, "Open items,,\n,,\nCustomer,Amount,\nAlder,10,\nBirch,open,call back\nCedar,40,\nDune,50,"),
    ] {
        let given = Options { header_row: Some(header_row), ..Options::default() };
        assert!(read(file, &given).is_ok(), "{file}");
        assert_eq!(outcome(file, &Options::default()), outcome(file, &given), "{file}");
    }
    let two_notes = "Customer,Amount,,\nAlder,open,call back,urgent\nBirch,20,,\nCedar,40,,";
    assert!(outcome(two_notes, &Options::default()).starts_with("line 2: cell 3 has no heading"));
}

/// Each sequence of up to four of these rows.
fn bodies(rows: &[&str]) -> Vec<String> {
    let mut all = vec![String::new()];
    let mut longest = all.clone();
    for _ in 0..4 {
        longest = longest.iter().flat_map(|body| rows.iter().map(move |row| format!("{body}\n{row}"))).collect();
        all.extend_from_slice(&longest);
    }
    all
}

#[test]
fn notes_in_a_column_without_a_heading_never_move_the_header() {
    let rows = ["Alder,10,", "Birch,open,", "Cedar,20,paid", "Dune,open,call back"];
    for (header, rows) in [
        ("Customer,Amount,", &rows[..]),
        ("Customer,2026,", &rows),
        ("lane,Amount,", &[&rows[..], &[",,"]].concat()),
        ("Customer,Status,", &["Alder,open,", "Birch,open,call back", "Cedar,paid,2027-01-05"]),
        ("lane,", &["1001,", "open,", "1002,paid", "open,call back"]),
    ] {
        for file in bodies(rows).iter().map(|body| format!("{header}{body}")) {
            let given = Options { header_row: Some(1), ..Options::default() };
            assert_eq!(outcome(&file, &Options::default()), outcome(&file, &given), "{file}");
        }
    }
}

#[test]
fn a_padded_account_block_is_left_out_or_else_the_likely_header_is_named() {
    let (block, options) = ("Holder,Alder Works,\nBank,Birch Savings,\n", Options::default());
    let invoices = "Invoice,Vendor,Amount\nA-1,Cedar,40\nA-2,Dune,50";
    let carried_over = TABLE.replacen('\n', "\n,Balance brought forward,\n", 1);
    for (block, table) in [(block, TABLE), (block, &carried_over), ("Account,0012345,\nBank,Birch,\n", invoices)] {
        assert_eq!(outcome(format!("{block}{table}"), &options), outcome(table, &options), "{table}");
    }
    let with_units = TABLE.replacen('\n', "\nday,,euros\n", 1);
    for table in ["Payee,Amount,Note\nCedar,40,paid\nDune,50,paid", invoices, &with_units] {
        let in_doubt = read(format!("{block}{table}"), &options).unwrap();
        assert_eq!(in_doubt.jobs.len(), 1 + table.lines().count(), "no row is left out");
        let warning = "line 3: is read as an item but looks like a header; if it is one, set --header-row 3";
        assert_eq!(in_doubt.warnings, [warning]);
    }
}

#[test]
fn a_header_directly_below_a_summary_of_its_own_width_is_named() {
    let warnings = |file: String| read(file, &Options::default()).unwrap().warnings;
    assert_eq!(
        warnings(format!("Account,Holder,Balance\n0012345,Alder,92.50\n{TABLE}")),
        ["line 3: is read as an item but looks like a header; if it is one, set --header-row 3"]
    );
    for item in ["n/a,Cedar,n/a", "2027-03-04,Cedar,open", ",Cedar,open"] {
        assert_eq!(warnings(TABLE.replacen("12.50\n", &format!("12.50\n{item}\n"), 1)), [""; 0], "{item}");
    }
}

#[test]
fn a_wider_last_line_is_not_taken_for_the_header() {
    let found = outcome(format!("Holder,Alder\nBank,Birch\n{TABLE}\nTotal,2,92.50,EUR"), &Options::default());
    assert!(found.starts_with("line 7:"), "{found}");
}

#[test]
fn a_line_of_words_in_the_title_does_not_replace_a_header_with_years() {
    let table = "Region,2025,2026,2027\nNorth,1,2,3\nSouth,4,5,6";
    let file = format!("Report,Sales\nOwner,Alder\nSorted,By region,Rising\n\n{table}");
    assert_eq!(outcome(file, &Options::default()), outcome(table, &Options::default()));
}

#[test]
fn a_footer_is_left_out_only_on_request() {
    let file = format!("{TABLE}\n\nDownloaded on 2027-03-31\nBalance,92.50");
    assert!(outcome(&file, &Options::default()).ends_with("set --last-row 3"));
    let imported = read(&file, &Options { last_row: Some(3), ..Options::default() }).unwrap();
    assert_eq!((imported.jobs.len(), imported.sha256), (2, acta::internal::sha256(&file)));
    assert_eq!(imported.warnings, ["line 6: --last-row leaves out 2 rows from here on"]);
    assert!(!outcome(format!("{TABLE}cut\n2027-03-06,Cedar,1"), &Options::default()).contains("--last-row"));
}

#[test]
fn a_guarded_cell_gives_its_text() {
    let found = outcome("a,b,c\n=\"0041\",\"=\"\"0042\"\"\",=A1", &Options::default());
    assert_eq!(found, r#"{"a":"0041","b":"0042","c":"=A1"}"#);
}

#[test]
fn a_heading_matches_a_member_that_is_only_required() {
    assert_eq!(outcome("INVOICE\nA-1", &with_schema(json!({ "required": ["Invoice"] }))), r#"{"Invoice":"A-1"}"#);
}

#[test]
fn each_cause_is_reported_once_with_its_rows() {
    let options = with_schema(json!({ "properties": { "a": { "type": "number" }, "b": { "pattern": "^A" } } }));
    let file = format!("a;b\n1.200;A\n1;x\n3.400;A\n1;y\n1;z\n{}", "5.600;A\n".repeat(25));
    let found = outcome(file, &options);
    let lines: Vec<_> = found.lines().collect();
    assert_eq!(lines.len(), 4, "{found}");
    assert!(lines[0].starts_with("line 2:") && lines[1].starts_with("lines 4, 7, 8,"), "{found}");
    assert!(lines[1].ends_with("and 6 more: the same fault") && lines[3] == "lines 5, 6: the same fault", "{found}");
}

#[test]
fn a_key_of_several_columns_depends_on_no_order() {
    let map =
        |columns: [&str; 2]| Options { map: columns.map(|name| format!("key={name}")).into(), ..Options::default() };
    for (file, columns) in
        [("Vendor,Invoice\nA|B, 1", ["Vendor", "Invoice"]), ("Invoice,Vendor\n1,A|B", ["Invoice", "Vendor"])]
    {
        let imported = read(file, &map(columns)).unwrap();
        assert_eq!(json!(imported.jobs[0].key), r"1|A\|B");
        assert_eq!(imported.table.unwrap().key_columns, ["Invoice", "Vendor"]);
    }
}

#[test]
fn an_editor_shows_and_reads_cells_in_the_notation_of_their_table() {
    let decimal = json!({ "anyOf": [{ "type": "number" }, { "type": "string" }] });
    let options =
        with_schema(json!({ "properties": { "a": decimal, "due": { "format": "date" }, "n": { "type": "integer" } } }));
    let editor = |file: &str| {
        let imported = read(file, &options).unwrap();
        RowEditor::new(&imported.jobs[0].payload, imported.table.unwrap(), options.schema.clone()).unwrap()
    };
    let edit = |editor: &RowEditor, column: &str, text: &str| {
        editor
            .payload_with([(column.into(), text.into())])
            .map_or_else(|error| error.to_string(), |json| json.to_string())
    };
    let german = editor("a;due;n\n1,234;25.03.2027;\n4,10;25.03.2027;1");
    assert_eq!(german.cells().iter().map(|cell| &*cell.text).collect::<Vec<_>>(), ["1,234", "2027-03-25", ""]);
    assert_eq!(edit(&german, "a", "1.200"), r#"{"a":"1200","due":"2027-03-25"}"#);
    assert_eq!(edit(&german, "due", "03.04.2027"), r#"{"a":"1.234","due":"2027-04-03"}"#);
    assert_eq!(edit(&german, "n", "1.200"), r#"{"a":"1.234","due":"2027-03-25","n":1200}"#);
    assert_eq!(edit(&german, "other", "1"), r#"the row has no column "other""#);
    assert!(edit(&editor("a;n\n7;1"), "n", "1.200").starts_with(r#"n: "1.200" has two meanings"#));
}

/// The kind and the data of a cell's record.
type Cell = (u16, Vec<u8>);

fn xls(sheets: &[(&str, Vec<Cell>)]) -> Vec<u8> {
    let record = |kind: u16, data: &[u8]| {
        [&kind.to_le_bytes(), &u16::try_from(data.len()).unwrap().to_le_bytes(), data].concat()
    };
    let begin = |kind: u8| record(0x0809, &[[0, 6, kind, 0], [0; 4], [0; 4], [0; 4]].concat());
    let (mut directory, mut bodies) = (begin(5), Vec::new());
    let start = directory.len() + sheets.iter().map(|(name, _)| 12 + name.len()).sum::<usize>() + 4;
    for (name, cells) in sheets {
        let (offset, length) = (u32::try_from(start + bodies.len()).unwrap(), u8::try_from(name.len()).unwrap());
        directory.extend(record(0x0085, &[&offset.to_le_bytes(), &[0, 0, length, 0], name.as_bytes()].concat()));
        bodies.extend(begin(0x10));
        bodies.extend(cells.iter().flat_map(|(kind, data)| record(*kind, data)));
        bodies.extend(record(0x000a, &[]));
    }
    let mut file = cfb::CompoundFile::create(Cursor::new(Vec::new())).unwrap();
    file.create_stream("Workbook").unwrap().write_all(&[directory, record(0x000a, &[]), bodies].concat()).unwrap();
    file.into_inner().into_inner()
}

fn cell(kind: u16, (row, column): (u16, u16), value: &[u8]) -> Cell {
    (kind, [&row.to_le_bytes(), &column.to_le_bytes(), &[0, 0], value].concat())
}

#[test]
fn an_xls_sheet_is_read_whatever_the_others_hold_unless_it_was_never_calculated() {
    let (heading, number) =
        (cell(0x0204, (0, 0), &[1, 0, 0, b'a']), |place| cell(0x0203, place, &7.0_f64.to_le_bytes()));
    let stray = xls(&[
        ("Notes", vec![number((0, 0)), number((65_535, 255))]),
        ("Items", vec![heading.clone(), number((1, 0))]),
    ]);
    assert_eq!(outcome(&stray, &Options { sheet: Some("Items".into()), ..Options::default() }), r#"{"a":"7"}"#);
    assert!(outcome(&stray, &Options::default()).contains("--sheet"));
    let formula = cell(0x0006, (1, 0), &[&[3, 0, 0, 0, 0, 0, 0xff, 0xff][..], &[0; 8]].concat());
    let found = outcome(xls(&[("Items", vec![heading, formula])]), &Options::default());
    assert!(found.starts_with("line 2: cell 1 is a formula with no stored result"), "{found}");
}
