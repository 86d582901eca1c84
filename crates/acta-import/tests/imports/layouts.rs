//! Tables below notes and above footers, keys of several columns, and what the import learns about a table.

use std::io::{Cursor, Write};

use acta_import::file::{Options, RowEditor};
use serde_json::json;

use crate::{after_answer, answered, outcome, questions, read, with_schema};

const TABLE: &str = "Date,Payee,Amount\n2027-03-04,Alder,12.50\n2027-03-05,Birch,80.00\n";

#[test]
fn a_header_is_found_below_titles_and_labels() {
    let notes =
        |count| (0..count).map(|nth| format!("Note {nth} about this statement,,\n")).collect::<Vec<_>>().concat();
    for above in
        [notes(13), notes(60), "Holder:,Alder Works\nBalance:,1200.50\n".into(), "Report,March 2027\n\n".into()]
    {
        for delimiter in [",", ";", "\t"] {
            let file = format!("{above}{TABLE}").replace(',', delimiter);
            assert_eq!(outcome(&file, &Options::default()), outcome(TABLE, &Options::default()), "{file}");
            assert!(read(&file, &Options::default()).unwrap().warnings[0].ends_with("above the table"), "{file}");
        }
    }
}

#[test]
fn a_summary_or_another_table_above_the_header_is_a_question_whose_answer_is_remembered() {
    let padded = "Holder,Alder Works,\nBank,Birch Savings,\n";
    let invoices = "Invoice,Vendor,Amount\nA-1,Cedar,40\nA-2,Dune,50";
    let earlier_table = format!("Invoice,Amount\n{}\n", "A-1,5\n".repeat(20));
    for (above, table) in [
        ("Holder,Alder Works\nAccount,0012345\nFrom,2027-03-01\nTo,2027-03-31\nBalance,1200.50\n", TABLE),
        ("Statement\n\nAccount,Balance\n0012345,1200.50\n\nTransactions\n", TABLE),
        (",,Printed 2027-03-31\nAccount,0012345,\n", TABLE),
        ("Account,Holder,Currency,Balance\n0012345,Alder,EUR,5\n\n", TABLE),
        ("Account,Holder,Balance\n0012345,Alder,92.50\n", TABLE),
        ("Holder,Alder\nAccount,0012345\nSorted,By date,Rising\n", TABLE),
        ("Holder,Alder\nAccount,0012345\nSorted,By date,Rising\nTransactions\n", TABLE),
        (&earlier_table, TABLE),
        (padded, TABLE),
        (padded, invoices),
        (padded, "Payee,Amount,Note\nCedar,40,paid\nDune,50,paid"),
        (padded, "Payee,City,Note\nCedar,Leeds,paid\nDune,York,open"),
        ("Account,0012345,\nBank,Birch,\n", invoices),
    ] {
        for delimiter in [",", ";", "\t"] {
            let (file, options) = (format!("{above}{table}").replace(',', delimiter), Options::default());
            let answer = format!("--header-row {}", above.lines().count() + 1);
            assert_eq!(after_answer(&file, &options, &answer), outcome(table, &options), "{file}");
            let earlier = vec![read(&file, &answered(&options, &answer)).unwrap().table.unwrap()];
            let next_month = format!("Page 1\n{}", file.replace("1200.50", "7").replace("2027-03", "2027-04"));
            let remembering = Options { earlier, ..Options::default() };
            assert_eq!(
                outcome(next_month, &remembering),
                outcome(table.replace("2027-03", "2027-04"), &options),
                "{file}"
            );
            assert_eq!(
                questions(format!("Rate,Tax\n19,5\n\n{table}"), &remembering).len(),
                1,
                "other rows are above it"
            );
        }
    }
}

#[test]
fn a_second_table_is_a_question_wherever_it_is() {
    let first = format!("{TABLE}{}", "2027-03-06,Cedar,1\n".repeat(500));
    for second in
        ["\nCode,Name,Rate\nV1,full,19", "Code,Name,Rate\n1,full,19\n2,half,7", "\nName,City,Land\nDune,Leeds,England"]
    {
        let file = format!("{first}{second}");
        assert_eq!(after_answer(&file, &Options::default(), "--last-row 503"), outcome(&first, &Options::default()));
    }
    let names = "Name,City\nAlder,Leeds\nBirch,York\n";
    let found = after_answer(format!("{names}\nTeam,Lead\nNorth,Ada"), &Options::default(), "--last-row 3");
    assert_eq!(found, outcome(names, &Options::default()));
}

#[test]
fn neither_a_shifted_row_nor_a_drawn_line_is_taken_for_the_header() {
    let shifted = "Invoice,Vendor,Amount\nA,Alder,10.00\nB,Birch, Inc,open\nC,Dune,1,030.00\nD,Elm,2,040.00";
    assert!(outcome(shifted, &Options::default()).starts_with("line 3: "));
    let drawn = format!("Statement\n***,***,***\n{}", TABLE.replacen('\n', "\n***,***,***\n", 1));
    assert_eq!(outcome(drawn, &Options::default()), outcome(TABLE, &Options::default()));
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
fn a_row_of_words_with_a_note_beside_it_is_never_taken_for_the_header() {
    let rows = ["Alder,10,", "Birch,open,", "Cedar,20,paid", "Dune,open,call back"];
    let mut files = Vec::from(
        [
            "key,amount,\nINV-1,10,\nINV-2,20,\nINV-3,open,ask Bob\nINV-4,40,\nINV-5,50,",
            "key,amount,\nINV-1,10,\n,,\nINV-3,open,ask Bob\nINV-4,40,\nINV-5,50,",
            "Amount,key,\n,,\nopen,INV-1,call back\n20,INV-2,paid\n40,INV-3,paid",
            "Customer,Amount,,\nAlder,open,call back,urgent\nBirch,20,,\nCedar,40,,",
            "a,,c\nx,y,z\n1,2,3\n4,5,6",
            ",value\nname,Bob\nage,3",
        ]
        .map(String::from),
    );
    for (header, rows) in [
        ("Customer,Amount,", &rows[..]),
        ("Customer,2026,", &rows),
        ("Customer,Amount,", &[&rows[..], &[",,"]].concat()),
        ("Customer,Status,", &["Alder,open,", "Birch,open,call back", "Cedar,paid,2027-01-05"]),
        ("key,", &["1001,", "open,", "1002,paid", "open,call back"]),
    ] {
        files.extend(bodies(rows).iter().map(|body| format!("{header}{body}")));
    }
    for file in files {
        let items = file.lines().filter(|line| line.contains(char::is_alphanumeric)).count() - 1;
        let taken = read(&file, &answered(&Options::default(), "--header-row 1 --take 2-9 --allow-repeated-keys"));
        assert_eq!(taken.unwrap().jobs.len(), items, "{file}");
        match read(&file, &Options::default()) {
            Ok(imported) => assert_eq!(imported.jobs.len(), items, "{file}"),
            Err(error) => assert!(error.message.is_empty(), "{file}: {error}"),
        }
    }
}

#[test]
fn a_line_of_words_in_the_title_does_not_replace_a_header_with_years() {
    let table = "Region,2025,2026,2027\nNorth,1,2,3\nSouth,4,5,6";
    let expected = after_answer(table, &Options::default(), "--header-row 1");
    let file = format!("Report,Sales\nOwner,Alder\nSorted,By region,Rising\n\n{table}");
    assert_eq!(after_answer(file, &Options::default(), "--header-row 5"), expected);
}

#[test]
fn a_footer_is_left_out_only_on_request() {
    let file = format!("{TABLE}\n\nDownloaded on 2027-03-31\nBalance,92.50");
    let asked = questions(&file, &Options::default());
    assert_eq!(asked.iter().map(|question| question.rows[0].line).collect::<Vec<_>>(), [6, 7]);
    let imported = read(&file, &Options { last_row: Some(3), ..Options::default() }).unwrap();
    assert_eq!((imported.jobs.len(), imported.sha256), (2, acta::internal::sha256(&file)));
    assert_eq!(imported.warnings, ["line 6: --last-row leaves out 2 rows from here on"]);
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
    let file = format!("a;b\n1e;A\n1;x\n3e;A\n1;y\n1;z\n{}", "5e;A\n".repeat(25));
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
    // A workbook shows no order of day and month.
    let of_workbook = editor("a;due\n7;2027-03-25");
    assert_eq!(edit(&of_workbook, "due", "04.03.2027"), r#"{"a":"7","due":"2027-03-04"}"#);
    assert!(
        edit(&of_workbook, "due", "04/03/2027").ends_with("has two meanings; write the year first, as in 2031-03-04")
    );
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
