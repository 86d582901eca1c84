//! Rows and headings that are certain, and those that are a question.

use acta_core::{Family, Timestamp};
use acta_import::file::{self, Options};
use rust_xlsxwriter::{Format, Workbook};
use serde_json::json;

use crate::{after_answer, answered, outcome, questions, read, with_schema};

const INVOICES: &str = "Customer;Invoice;Amount;Note\nAlder;1001;1.000,50;a\nAlder;1002;50,00;b\n";

fn input(name: &str) -> Vec<u8> {
    std::fs::read(format!("{}/../../tests/inputs/{name}", env!("CARGO_MANIFEST_DIR"))).unwrap()
}

fn count(payloads: &str) -> usize {
    assert!(payloads.starts_with('{'), "{payloads}");
    payloads.matches('{').count()
}

#[test]
fn a_total_whose_sum_fits_is_left_out_and_named() {
    for (rest, items, lines) in [
        ("Alder Total;;1.050,50;\nBirch;1003;7;\nBirch Ergebnis;;7;\nGrand Total;;1.057,50;", 3, "lines 4, 6-7"),
        ("Total (2 invoices);;1.050,50;", 2, "line 4"),
        ("Total;2;1.050,50;", 2, "line 4"),
        (";;1050,5;", 2, "line 4"),
    ] {
        let imported = read(format!("{INVOICES}{rest}"), &Options::default()).unwrap();
        assert_eq!((imported.jobs.len(), imported.warnings), (items, vec![format!("{lines}: left out as a total")]));
    }
    assert_eq!(count(&outcome(input("total-row.csv"), &Options::default())), 2);
    let by_line = read(format!("{INVOICES};;1050,5;"), &answered(&Options::default(), "--take 4"));
    assert_eq!(by_line.unwrap().jobs.len(), 3);
}

#[test]
fn a_row_with_some_signs_of_a_total_is_a_question() {
    for (row, cause) in [
        // An amount was corrected, and the total was not.
        ("Summe;;999;", "totals"),
        ("Total;1003;1.050,50;", "odd"),
        ("Total;;70;urgent", "odd"),
        ("Alder;;1.050,50;", "odd"),
        ("Total Fuels;;75;", "odd"),
        (";;50,00;", "odd"),
    ] {
        let file = format!("{INVOICES}{row}");
        assert_eq!(count(&after_answer(&file, &Options::default(), &format!("--skip {cause}"))), 2, "{row}");
        assert_eq!(count(&after_answer(&file, &Options::default(), &format!("--take {cause}"))), 3, "{row}");
    }
}

#[test]
fn a_row_that_may_be_no_item_is_a_question_whatever_its_label() {
    for (file, lines) in [
        (
            "Vendor,Amount,Invoice\nAlder,10,A-1\nAlder,20,A-2\nAlder,30,\nBirch,7,A-3\nBirch,7,\nCedar,1,A-4",
            "lines 4, 6",
        ),
        ("Vendor,Amount\nAlder,10\n,20\n,30\nBirch,7\nCedar,1", "lines 3-4"),
        ("Vendor,Amount\nAlder,10\nBirch,20\nTotal Energies,30", "line 4"),
        ("Invoice,Amount\nA-1,10\nA-2,20\nA-3,70\nVAT,19\nGross,118", "lines 5-6"),
        ("Vendor,City,Amount\nAlder,Leeds,10\nBirch,York,20\nCedar,York,5\nPrepared by,Accounts,", "line 5"),
        ("Text,Amount\nOpening balance,900\nrent,20\nfuel,5\nClosing balance,875", "lines 2, 5"),
        ("Text,Amount\nrent,20\nfuel,5\ntoll,7\n\nRecords,3", "line 6"),
        ("Text,Amount\nrent,20\nfuel,5\ntoll,7\n\nBefore,90\nAfter,58", "lines 6-7"),
        ("Invoice\nA-1\nA-2\nA-3\n3 rows selected", "line 5"),
        ("Invoice,Text,Amount\nA-1,\"pipe,10\nA-2,hose 5\",20\nA-3,tap,7", "line 2"),
    ] {
        let found = outcome(file, &Options::default());
        assert!(found.starts_with(&format!("{lines}: ")), "{file}\n{found}");
    }
    assert_eq!(count(&outcome("Amount,Vendor\n10,Alder\n20,Birch\n30,Total", &Options::default())), 2);
    for total in ["*,,30", "Alder Total,,30"] {
        let file = format!("Vendor,Invoice,Amount\nAlder,A-1,10\nAlder,A-2,20\n{total}");
        assert_eq!(count(&outcome(file, &Options::default())), 2, "{total}");
    }
}

#[test]
fn a_remembered_answer_does_not_swallow_an_item() {
    let remembering = |file: &str, flags| {
        let table = read(file, &answered(&Options::default(), flags)).unwrap().table.unwrap();
        Options { earlier: vec![table], ..Options::default() }
    };
    let two_rows = "Invoice,Amount,Vendor\nnumber,net,name\nA-1,5,Alder\nA-2,6,Birch";
    let options = remembering(two_rows, "--header-row 1 --header-height 2");
    for file in [two_rows, "Invoice,Amount,Vendor\nA-3,5,Alder\nA-4,6,Birch"] {
        assert_eq!(count(&outcome(file, &options)), 2, "{file}");
    }
    let sections = "Vendor,Day,Amount\nOpen items\nAlder,2031-03-04,5\nBirch,2031-03-05,6\nCedar,2031-03-05,7";
    let options = remembering(sections, "--skip sections");
    assert_eq!(count(&outcome(sections, &options)), 3);
    assert!(outcome(format!("{sections}\nDune"), &options).starts_with("line 6: has only one cell"));
}

#[test]
fn a_merged_amount_is_a_question() {
    let mut workbook = Workbook::new();
    let sheet = workbook.add_worksheet().write_row(0, 0, ["Invoice", "Amount"]).unwrap();
    sheet.write_column(1, 0, ["A-1", "A-2"]).unwrap();
    sheet.merge_range(1, 1, 2, 1, "", &Format::new()).unwrap().write(1, 1, 500).unwrap();
    assert_eq!(count(&after_answer(workbook.save_to_buffer().unwrap(), &Options::default(), "--skip merged")), 1);
}

#[test]
fn dates_with_dots_do_not_settle_the_order_of_those_with_slashes() {
    let options = with_schema(json!({ "properties": { "Due": { "format": "date" } } }));
    let found = after_answer("key,Due\nA,25.03.2031\nB,03/04/2031", &options, "--date-format dmy");
    assert_eq!(found, r#"{"Due":"2031-03-25"}{"Due":"2031-04-03"}"#);
}

#[test]
fn a_customer_called_total_is_an_item() {
    for row in ["Total;1003;70;c", "Total Energies;1003;70;c", "Total;1003;70;"] {
        let keyed = answered(&Options::default(), "--map key=Invoice");
        assert_eq!(count(&outcome(format!("{INVOICES}{row}"), &keyed)), 3, "{row}");
    }
    let file = "Customer,Amount\nAlder,10\nTotal Energies,70\nBirch,5";
    assert_eq!(count(&outcome(file, &Options::default())), 3);
}

#[test]
fn a_shifted_row_is_a_question_and_a_regular_trailing_delimiter_is_not() {
    for (rows, line, cause) in [
        ("A,950.00,\nB,1,200.00,\n", 3, "odd"),
        ("A,950,\nB,12,50,\n", 3, "odd"),
        ("B,1,200.00,\n", 2, "odd"),
        ("A,950,\nB,1,200\nC,80,urgent", 3, "odd"),
        ("A,950,x\nB,1,200.00,y\n", 3, "unnamed"),
        ("A,950,x\nB,12\n", 3, "odd"),
    ] {
        let file = format!("key,amount,note\n{rows}");
        assert!(outcome(&file, &Options::default()).starts_with(&format!("line {line}: ")), "{rows}");
        assert!(!after_answer(&file, &Options::default(), &format!("--skip {cause}")).contains("200"), "{rows}");
    }
    let regular = outcome("key,amount,note\nA,5,x,\nB,6,y,\n", &Options::default());
    assert_eq!(regular, r#"{"amount":"5","note":"x"}{"amount":"6","note":"y"}"#);
}

#[test]
fn layouts_without_a_plain_header_are_read_by_default_or_after_one_question() {
    let options = Options::default();
    let first =
        r#"{"Code":"W1","Team":"north","Rate":"20","Shift hours 2031-03-03":"38","Shift hours 2031-03-10":"40","#;
    let first = format!(r#"{first}"Earned 2031-03-03":"760","Earned 2031-03-10":"800","Month":"1560"}}"#);
    let wages = after_answer(input("two-row-header.xlsx"), &options, "--header-row 2 --header-height 2");
    assert!(wages.starts_with(&first) && count(&wages) == 3, "{wages}");

    let amounts = outcome(input("amount-beside-currency.csv"), &options);
    let first = r#""Change":"EUR","Change_2":"50,00","Holding":"EUR","Holding_2":"150,00","Ref":"R1"}"#;
    assert!(amounts.contains(first) && count(&amounts) == 3, "{amounts}");

    let sections = after_answer(input("section-lines.csv"), &options, "--skip sections");
    assert!(sections.starts_with(r#"{"Day":"03/04/2031","Kind":"CARD""#) && count(&sections) == 2, "{sections}");

    let vendors = outcome(input("name-column.xlsx"), &options);
    assert!(vendors.starts_with(r#"{"name":"Alder Works","city":"Northtown","terms":"30"}"#), "{vendors}");
}

#[test]
fn a_heading_like_a_field_is_data_if_its_cells_cannot_be_that_field_and_else_a_question() {
    let plain =
        |text: &str, options: &Options| file::read(&mut text.as_bytes(), options, Family::Plain, Timestamp::MIN);
    for (heading, field, data, value) in [
        ("name", "name", Some("Alder Works"), "Alice"),
        ("lane", "lane", None, "north"),
        ("Lane", "lane", None, "4"),
        ("priority", "priority", Some("High"), "7"),
        ("lease", "lease", Some("L-2031"), "30m"),
        ("expires_at", "expiresAt", Some("12/27"), "2031-03-04T09:00:00Z"),
    ] {
        let payload = |cell| json!({ "id": "C-1", heading: cell });
        if let Some(cell) = data {
            let imported = plain(&format!("id,{heading}\nC-1,{cell}"), &Options::default()).unwrap();
            assert_eq!((imported.questions.len(), json!(imported.jobs[0].payload)), (0, payload(cell)));
        }
        let file = format!("id,{heading}\nC-1,{value}");
        let [question] = &plain(&file, &Options::default()).unwrap().questions[..] else { panic!("{file}") };
        let [kept, mapped] =
            [0, 1].map(|nth| plain(&file, &answered(&Options::default(), &question.answers[nth].options)));
        let (kept, mapped) = (kept.unwrap(), mapped.unwrap());
        assert_eq!((kept.questions.len(), json!(kept.jobs[0].payload)), (0, payload(value)));
        assert!(
            kept.notes[0].starts_with("no column sets") && mapped.notes[0].starts_with(&format!("fields: {field}"))
        );
        for (earlier, notes) in [kept, mapped].map(|imported| (imported.table.unwrap(), imported.notes)) {
            let again = plain(&file, &Options { earlier: vec![earlier], ..Options::default() }).unwrap();
            assert_eq!((again.questions.len(), again.notes), (0, notes), "the answer is remembered");
        }
    }
    let declared = with_schema(json!({ "properties": { "name": {}, "key": {} } }));
    let job = read("key,name\n1,Miller\n2,Okoro", &declared).unwrap().jobs.remove(0);
    assert_eq!((job.payload.as_str(), &job.name, job.key.is_some()), (r#"{"key":"1","name":"Miller"}"#, &None, true));
}

#[test]
fn a_merged_cell_is_in_each_of_its_rows_and_hidden_rows_are_a_question() {
    let mut workbook = Workbook::new();
    let sheet = workbook.add_worksheet().write_row(0, 0, ["Customer", "Invoice", "Amount"]).unwrap();
    sheet.merge_range(1, 0, 4, 0, "Alder", &Format::new()).unwrap();
    for (row, invoice) in [(1, "A-1"), (2, "A-2"), (4, "A-3")] {
        sheet.write(row, 1, invoice).unwrap().write(row, 2, 10 * row).unwrap();
    }
    sheet.set_row_hidden(2).unwrap().write(5, 0, "Total").unwrap().write(5, 2, 50).unwrap();
    let file = workbook.save_to_buffer().unwrap();
    let row = |invoice, amount| format!(r#"{{"Customer":"Alder","Invoice":"A-{invoice}","Amount":"{amount}"}}"#);
    assert_eq!(after_answer(&file, &Options::default(), "--skip hidden"), row(1, 10) + &row(3, 40));
    assert_eq!(after_answer(&file, &Options::default(), "--take hidden"), row(1, 10) + &row(2, 20) + &row(3, 40));
}

#[test]
fn all_questions_are_asked_at_once_and_each_cause_once() {
    let schema = json!({ "properties": { "Amount": { "type": "number" }, "Due": { "format": "date" } } });
    let options = answered(&with_schema(schema), "--map key=Invoice");
    let file = "Invoice;lane;Amount;Due\nA-1;x;1.200;03/04/2031\n;x;7;05/05/2031\nMarch\nA-2;x;2.400;04/03/2031\nApril\nA-3;x;1;05/05/2031";
    let asked = questions(file, &options);
    let places: Vec<_> = asked.iter().map(|question| question.text.split(':').next().unwrap()).collect();
    assert_eq!(
        places,
        [r#"line 1, column "lane""#, "lines 4, 6", r#"line 3, column "Invoice""#, "lines 2, 5", "lines 2, 5"]
    );
    assert_eq!(asked[1].rows.iter().map(|row| &*row.text).collect::<Vec<_>>(), ["March", "April"]);
    let options = asked.iter().fold(options, |options, question| answered(&options, &question.answers[0].options));
    assert!(outcome(file, &options).starts_with(r#"{"Invoice":"A-1","lane":"x","Amount":1.200,"Due":"2031-04-03"}"#));
}

#[test]
fn a_key_is_unique_unless_it_may_repeat_and_an_empty_one_is_a_question() {
    let options = answered(&Options::default(), "--map key=Invoice");
    let unique = |file, flags| -> Vec<_> {
        let options = [flags].into_iter().flatten().fold(options.clone(), |options, flags| answered(&options, flags));
        read(file, &options).unwrap().jobs.iter().map(|job| job.dedup.is_some()).collect()
    };
    assert_eq!(unique("Invoice,Amount\nA-1,5\nA-1,5", None), [true, true]);
    let (shared, empty) = ("Invoice,Amount\nA-1,5\nA-1,6", "Vendor,Invoice,Amount\nAlder,A-1,5\nBirch,,6");
    for (file, flags, expected) in [
        (shared, "--unique", [true, true]),
        (shared, "--allow-repeated-keys", [false, false]),
        (empty, "--take keyless", [true, false]),
    ] {
        after_answer(file, &options, flags);
        assert_eq!(unique(file, Some(flags)), expected);
    }
    assert!(
        outcome(empty, &answered(&options, "--unique")).starts_with(r#"line 3, column "Invoice": has an empty cell"#)
    );
}

#[test]
fn an_answer_that_turns_off_a_protection_is_not_remembered() {
    let file = "Vendor,Invoice,Amount\nAlder,A-1,5\nBirch,,6\nCedar,A-1,7\nDune,A-4,1,200";
    let options = answered(&Options::default(), "--map key=Invoice");
    let given = answered(&options, "--take keyless --take unnamed --allow-repeated-keys");
    let mut later = Options { earlier: vec![read(file, &given).unwrap().table.unwrap()], ..Options::default() };
    assert!(outcome(file, &later).contains(r#"earlier files had their keys in "Invoice""#));
    later.fill_from(given.mapping());
    assert_eq!(questions(file, &later).len(), 3);
    assert_eq!(answered(&Options::default(), "--map key=").mapping(), Options::default().mapping());
}

#[test]
fn a_mistake_in_an_answer_is_named() {
    for (flags, expected) in [
        ("--skip hiden", "is not a line, a range like 7-9, or one of hidden"),
        ("--skip 9-7", "is not a line"),
        ("--skip 2-5 --take 4", "name line 4 twice"),
        ("--skip odd --take odd", "name odd twice"),
        ("--header-row 9", "line 3: this is the last row"),
    ] {
        assert!(outcome(INVOICES, &answered(&Options::default(), flags)).contains(expected), "{flags}");
    }
}
