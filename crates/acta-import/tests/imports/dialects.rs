//! Tables in many dialects give the same items.

use acta_import::file::{Format, Options};
use proptest::prelude::*;
use proptest::sample::select;
use proptest::test_runner::RngSeed;
use serde_json::{Value, json};

use crate::{after_answer, outcome};

/// Key, start time and payload of each item, or the error.
fn read(bytes: &[u8], options: &Options) -> Value {
    match crate::read(bytes, &Options { format: Some(Format::Csv), ..options.clone() }) {
        Ok(imported) => imported.jobs.iter().map(|job| json!([job.key, job.run_at, job.payload])).collect(),
        Err(error) => error.to_string().into(),
    }
}

proptest! {
    #![proptest_config(ProptestConfig {
        rng_seed: RngSeed::Fixed(std::env::var("ACTA_SEED").map_or(1, |seed| seed.parse().unwrap())),
        failure_persistence: None,
        ..ProptestConfig::default()
    })]

    #[test]
    fn random_tables_in_random_dialects_read_back(
        rows in prop::collection::vec(["[0-9a-cüé ,;|\t\"\r\n=]{0,8}"; 2], 1..40),
        delimiter in select(&[",", ";", "\t", "|"][..]),
        newline in select(&["\n", "\r\n", "\r"][..]),
        encoding in 0..5,
        [declares, has_title, has_blanks, quotes_all] in any::<[bool; 4]>(),
    ) {
        let quoted = |cell: &str| {
            let needs_quotes = quotes_all || cell.contains(delimiter) || cell.contains(['"', '\r', '\n']);
            if needs_quotes { format!("\"{}\"", cell.replace('"', "\"\"")) } else { cell.to_owned() }
        };
        let line = |cells: [&str; 3]| cells.map(quoted).join(delimiter) + &delimiter.repeat(2 * usize::from(has_blanks));
        let mut lines = Vec::from_iter(declares.then(|| format!("sep={delimiter}")));
        lines.extend(has_title.then(|| "Invoices, March".into()));
        lines.push(line(["a", "key", "b"]));
        for (index, [a, b]) in rows.iter().enumerate() {
            lines.push(line([a, &format!("0{index}"), b]));
            lines.extend(has_blanks.then(|| delimiter.repeat(index % 5)));
        }
        let (text, marked) = (lines.join(newline), format!("\u{feff}{}", lines.join(newline)));
        let bytes: Vec<u8> = match encoding {
            0 => text.into(),
            1 => marked.into(),
            2 => marked.encode_utf16().flat_map(u16::to_le_bytes).collect(),
            3 => marked.encode_utf16().flat_map(u16::to_be_bytes).collect(),
            _ => encoding_rs::WINDOWS_1252.encode(&text).0.into(),
        };
        let expected = rows.iter().enumerate().map(|(index, [a, b])| json!([format!("0{index}"), null, { "a": a, "b": b }]));
        // Random cells are often unlike their neighbours.
        let items = format!("{}-999", 2 + usize::from(declares) + usize::from(has_title));
        prop_assert_eq!(read(&bytes, &Options { take: vec![items], ..Options::default() }), expected.collect::<Value>());
    }
}

#[test]
fn doubtful_input_is_read_correctly_or_refused() {
    let options = Options { timezone: Some("Europe/Berlin".into()), ..Options::default() };
    for (text, expected) in [
        ("key,a\n1,\"x\n2,\"y\"\n", "line 2: the quote"),
        ("key,a\r\n\r\n1,\"x\r\ny\"\r\n2,3,4\r\n", "line 5: has a value to the right of the last heading"),
        ("key,a\n1,x\nkey,a\n", r#"[["1",null,{"a":"x"}]]"#),
        ("a;b,c\n1;2,3\n", "--delimiter ';'"),
        ("sep=\r\nx\r\ny\r\n", r#"[[null,null,{"sep=":"x"}],[null,null,{"sep=":"y"}]]"#),
        ("runAt\n03/04/31\n", "--date-format"),
        ("runAt\n2031-10-26 02:30\n", "clock change"),
        ("Name,Priority\nAda,High\n", r#"{"Name":"Ada","Priority":"High"}"#),
    ] {
        let result = read(text.as_bytes(), &options).to_string();
        assert!(result.contains(expected), "{text:?}: {result}");
    }
    let options = Options { date_format: Some("mdy".into()), ..options };
    assert_eq!(read(b"runAt\n3/4/2031 2:00 PM", &options)[0][1], "2031-03-04T13:00:00.000Z");
}

#[test]
fn a_workbook_with_two_sheets_needs_a_choice() {
    let mut workbook = rust_xlsxwriter::Workbook::new();
    workbook.add_worksheet().write(0, 0, "Notes").unwrap();
    let sheet = workbook.add_worksheet().write(0, 1, "March").unwrap().write_row(2, 1, ["key", "sum", "day"]).unwrap();
    let date = rust_xlsxwriter::Format::new().set_num_format("dd.mm.yyyy");
    sheet.write_row(3, 1, [1042.0, 0.1 + 0.2]).unwrap().write_with_format(3, 3, 47_911, &date).unwrap();
    let bytes = workbook.save_to_buffer().unwrap();
    assert!(read(&bytes, &Options::default()).to_string().contains("--sheet"));
    let options = Options { sheet: Some("sheet2".into()), ..Options::default() };
    assert_eq!(read(&bytes, &options), json!([["1042", null, { "sum": "0.3", "day": "2031-03-04" }]]));
}

#[test]
fn doubtful_layouts_keep_every_row_or_are_refused() {
    let read = |text: &str| read(text.as_bytes(), &Options::default());
    assert_eq!(read("key,a\nINV-1 ,1")[0][0], "INV-1 ");
    assert_eq!(read("runAt,a\n2031-03-04T09:00[Asia/Tokyo],1")[0][1], "2031-03-04T00:00:00.000Z");
    for (text, flag) in [
        ("tags\nred|blue\nx1|y\nz|w", "--header-row"),
        ("city,\nRome,south\nOslo,north", "--header-row"),
        ("id,a|b|c\n1,x|y|z", "--delimiter"),
        ("contract,Expires At\nC1,2020-01-01T00:00:00Z", "--keep"),
    ] {
        assert!(read(text).to_string().contains(flag), "{text}: {}", read(text));
    }
}

#[test]
fn a_workbook_keeps_leading_zeros_from_the_number_format() {
    let (mut workbook, zeros) =
        (rust_xlsxwriter::Workbook::new(), rust_xlsxwriter::Format::new().set_num_format("00000"));
    workbook.add_worksheet().write(0, 0, "key").unwrap().write_with_format(1, 0, 1067, &zeros).unwrap();
    assert_eq!(read(&workbook.save_to_buffer().unwrap(), &Options::default())[0][0], "01067");
}

#[test]
fn a_workbook_shows_codes_by_their_masks_and_quantities_plainly() {
    for (mask, number, expected) in [
        (r"00000\-0000", 21_341_234, "02134-1234"),
        (r"[<=99999]00000;00000\-0000", 2_134, "02134"),
        (r"[<=99999]00000;00000\-0000", 21_341_234, "02134-1234"),
        (r#""INV-"0000"#, 42, "INV-0042"),
        (r"000\.000\.000\-00", 123_456_789, "001.234.567-89"),
        ("[$-407]0000;@", 123_456, "123456"),
        ("#,##0.00", 1_250, "1250"),
        (r#"0 "kg""#, 5, "5"),
        ("0000", -5, "-5"),
        ("yyyy-mm-dd", 20_310_304, "20310304"),
    ] {
        let (mut workbook, format) =
            (rust_xlsxwriter::Workbook::new(), rust_xlsxwriter::Format::new().set_num_format(mask));
        workbook.add_worksheet().write(0, 0, "key").unwrap().write_with_format(1, 0, number, &format).unwrap();
        assert_eq!(read(&workbook.save_to_buffer().unwrap(), &Options::default())[0][0], expected, "{mask}");
    }
}

#[test]
fn short_files_in_windows_1252_are_read_without_a_warning() {
    let words = "Müller|Köln|Straße|Café|São Paulo|Peña|Ørsted|Åre|£5|5 €|20 °C|½|Zoë|l’été|Ægir|crème brûlée|¿Qué?|Hôtel|naïve|–|“a”|\
                 Jönköping|Ibáñez|Français|Œuvre|Øl|Þór|Günther Öz|È|m²|§ 4|©|µ|Škoda|Besançon|Høj|Ñu|Ärger|até|ÖL|città|für";
    for word in words.split('|') {
        for text in [format!("Vendor;Amount\r\n{word};12,50\r\n"), format!("Amount,Vendor\n1,{word}")] {
            let imported = crate::read(encoding_rs::WINDOWS_1252.encode(&text).0, &Options::default()).unwrap();
            assert_eq!((&json!(imported.jobs[0].payload)["Vendor"], imported.warnings), (&json!(word), vec![]));
        }
    }
    let late = format!("key,Vendor\n{}B,Müller", "A,Alder\n".repeat(40_000));
    assert!(
        outcome(encoding_rs::WINDOWS_1252.encode(&late).0, &Options::default()).ends_with(r#"{"Vendor":"Müller"}"#)
    );
    let mixed = [&b"Vendor\nM\xfcller\n"[..], "Köln".as_bytes()].concat();
    assert!(outcome(mixed, &Options::default()).starts_with("line 3: this line is in UTF-8"));
    let unmarked: Vec<_> = "a,b\n1,2".encode_utf16().flat_map(u16::to_le_bytes).collect();
    assert!(outcome(unmarked, &Options::default()).ends_with("or set --encoding"));
}

#[test]
fn a_doubtful_header_is_a_question() {
    let no_header = "--header-row 1 --columns 'column1,column2'";
    for (text, answer, first) in [
        ("ada@example.com,Ada\nbob@example.com,Bob", no_header, r#"{"column1":"ada@example.com","column2":"Ada"}"#),
        ("2031-03-04,north\n2031-03-05,south", no_header, r#"{"column1":"2031-03-04","column2":"north"}"#),
        ("Alder,Leeds\nBirch,York\nCedar,Leeds", no_header, r#"{"column1":"Alder","column2":"Leeds"}"#),
        ("Report,March\n\nReference,Amount\nA-1,4", "--header-row 3", r#"{"Reference":"A-1","Amount":"4"}"#),
        ("Vendors\nFirm,City\nAlder,Leeds", "--header-row 2", r#"{"Firm":"Alder","City":"Leeds"}"#),
        ("Firm\nAcme\nBolt\nSmith,Jones\nLee,Park", "--header-row 1", "line"),
        ("Firm\nAcme\nBolt\nSmith,Jones\nLee,Park", "--delimiter tab", r#"{"Firm":"Acme"}"#),
        ("Customer name\nSmith, Jones\nLee, Park", "--header-row 1", "line"),
    ] {
        let found = after_answer(text, &Options::default(), answer);
        assert!(found.starts_with(first), "{text:?}: {found}");
    }
    assert!(crate::read("a, b,c\n1,2,3", &Options::default()).unwrap().warnings[0].contains("the space at the start"));
    let spaced = read(b"key; note\nA-1; \"x; y\"", &Options::default());
    assert_eq!(spaced, json!([["A-1", null, { "note": "x; y" }]]));
}
