//! Totals, shifted rows, and columns that a schema types.

use acta::internal::Schema;
use acta_core::{Family, Timestamp};
use acta_import::file::{self, Imported, Options};
use serde_json::{Value, json};

fn read(text: &str, options: &Options) -> Result<Imported, String> {
    file::read(&mut text.as_bytes(), options, Family::TransactionQueue, Timestamp::MIN)
        .map_err(|error| error.to_string())
}

/// The payloads, or the error.
fn outcome(text: &str, options: &Options) -> String {
    read(text, options).map_or_else(|error| error, |read| read.jobs.iter().map(|job| job.payload.as_str()).collect())
}

fn with_schema(schema: Value) -> Options {
    Options {
        schema: Some(Schema::new(schema.into()).unwrap()),
        timezone: Some("Europe/Berlin".into()),
        ..Options::default()
    }
}

const INVOICES: &str = "Customer;Invoice;Amount;Note\nAlder;1001;1.000,50;a\nAlder;1002;50,00;b\n";

#[test]
fn totals_are_named_and_left_out_only_on_request() {
    for (rest, items, lines) in [
        ("Alder Total;;1.050,50;\nBirch;1003;7;\nBirch Ergebnis;;7;\nGrand Total;;1.057,50;", 3, "lines 4, 6, 7:"),
        ("Total (2 invoices);;1.050,50;", 2, "line 4:"),
        (";;1050,5;", 2, "line 4:"),
        // An amount was corrected, and the total was not.
        ("Summe;;999;", 2, "line 4:"),
    ] {
        let text = format!("{INVOICES}{rest}");
        let (all, some) =
            (read(&text, &Options::default()), read(&text, &Options { skips_totals: true, ..Options::default() }));
        let (all, some) = (all.unwrap(), some.unwrap());
        assert_eq!((all.jobs.len(), some.jobs.len()), (text.lines().count() - 1, items), "{rest}");
        assert!(all.warnings[0].starts_with(lines) && all.warnings[0].contains("--skip-totals"), "{:?}", all.warnings);
        assert!(some.warnings[0].starts_with(lines) && some.warnings[0].contains("left out"), "{:?}", some.warnings);
    }
}

#[test]
fn a_customer_called_total_is_never_left_out() {
    for row in [
        "Total;1003;70;",
        "Total;1003;1.050,50;",
        "Total Energies;1003;1.050,50;c",
        "Total;;70;urgent",
        "Birch;;1.050,50;",
        "Total Fuels;;75;",
        ";;50,00;",
    ] {
        let imported = read(&format!("{INVOICES}{row}"), &Options { skips_totals: true, ..Options::default() });
        assert_eq!(imported.unwrap().jobs.len(), 3, "{row}");
    }
}

#[test]
fn a_shifted_row_is_refused_and_a_regular_trailing_delimiter_is_not() {
    for (rows, expected) in [
        ("A,950.00,\nB,1,200.00,\n", "line 3: has 4 cells"),
        ("A,950,\nB,12,50,\n", "line 3: has 4 cells"),
        ("B,1,200.00,\n", "line 2: has 4 cells"),
        ("A,5,x,\nB,6,y,\n", r#"{"amount":"5","note":"x"}{"amount":"6","note":"y"}"#),
    ] {
        let found = outcome(&format!("key,amount,note\n{rows}"), &Options::default());
        assert!(found.starts_with(expected), "{rows}: {found}");
    }
}

#[test]
fn the_names_of_people_give_a_warning_unless_the_schema_has_them() {
    let people = "key,name\n1,Miller\n2,Okoro";
    assert!(read(people, &Options::default()).unwrap().warnings[0].contains("--keep name"));
    assert_eq!(read("key,name\n1,book\n2,book\n3,remind", &Options::default()).unwrap().warnings, [""; 0]);
    let imported = read(people, &with_schema(json!({ "properties": { "name": {}, "key": {} } }))).unwrap();
    let job = &imported.jobs[0];
    assert_eq!((job.payload.as_str(), &job.name, job.key.is_some()), (r#"{"key":"1","name":"Miller"}"#, &None, true));
}

#[test]
fn a_schema_types_a_cell_or_names_its_line_column_and_rule() {
    let (money, date) = (json!({ "$ref": "#/$defs/money" }), json!({ "type": "string", "format": "date" }));
    let optional = json!({ "anyOf": [{ "type": "integer" }, { "type": "null" }] });
    for (column, cells, expected) in [
        (&money, "4.10|19.99|1,070.07|1.200", "4.10|19.99|1070.07|1.200"),
        (&money, "1.200|4,10|1 234,56|(3,50)|3,50-", "1200|4.10|1234.56|-3.50|-3.50"),
        (&optional, "0042|7.0||1234567890123456789", "42|7|null|1234567890123456789"),
        (&json!({ "type": "boolean" }), "TRUE|FALSCH|yes", "true|false|true"),
        (&json!({ "enum": [7, 19] }), "19", "19"),
        (&json!({ "type": "string" }), "0042", r#""0042""#),
        (&date, "1965-03-04|2031/3/4", r#""1965-03-04"|"2031-03-04""#),
        (&json!({ "format": "date-time" }), "2031-03-04 09:00", r#""2031-03-04T08:00:00Z""#),
        (&money, "1.200", r#"line 2: column "a": "1.200" is not a number with one meaning"#),
        (&money, "1,5|1.5|1,200", r#"line 4: column "a""#),
        (&money, "1,23457E+18", "line 2: column \"a\": \"1,23457E+18\" was rounded"),
        (&money, "12,-", r#"line 2: column "a""#),
        (&money, "1|0.001", r#"line 3: the payload does not fit the queue's schema: "a" breaks the rule multipleOf"#),
        (&money, "", r#"line 2: the payload does not fit the queue's schema: it breaks the rule required ("a""#),
        (&money, "x|1|y", "line 2: column \"a\": \"x\" is not a number like 1250.5\nline 4:"),
        (&date, "03/04/2031", r#"line 2: column "a": "03/04/2031" is not a date like 2031-03-04; give its form"#),
        (&date, "2031-02-30", r#"line 2: column "a""#),
    ] {
        let definitions = json!({ "money": { "type": "number", "multipleOf": 0.01 } });
        let options = with_schema(json!({ "required": ["a"], "properties": { "a": column }, "$defs": definitions }));
        let found = outcome(&format!("key;a\nk;{}", cells.replace('|', "\nk;")), &options);
        let payloads = format!(r#"{{"a":{}}}"#, expected.replace('|', r#"}{"a":"#));
        assert!(found == payloads || (expected.starts_with("line") && found.starts_with(expected)), "{cells}: {found}");
    }
    let numbers = with_schema(json!({ "properties": { "a": { "type": "number" }, "b": { "type": "number" } } }));
    assert!(outcome("a;b\n1.200;0.19", &numbers).contains("--decimal-mark"), "each column has its own mark");
    let mixed = format!("a;b\n9.5;1\n1.200;1\n{}1.300,50;1", "7;1\n".repeat(40));
    assert!(outcome(&mixed, &numbers).starts_with("line 44"));
    let options = with_schema(json!({ "properties": { "a": { "type": "number" }, "b": date } }));
    let options = Options { decimal_mark: Some("comma".into()), date_format: Some("dmy".into()), ..options };
    assert_eq!(outcome("a;b\n1.200;03.04.2031", &options), r#"{"a":1200,"b":"2031-04-03"}"#);
}

/// The values of the column `a`, or the error.
fn column(schema: &Value, cells: &str, options: Options) -> String {
    let options = Options { schema: with_schema(json!({ "properties": { "a": schema } })).schema, ..options };
    let found = outcome(&format!("key;a\nk;{}", cells.replace('|', "\nk;")), &options);
    found.replace(r#"}{"a":"#, "|").trim_start_matches(r#"{"a":"#).trim_end_matches('}').into()
}

#[test]
fn a_cell_is_read_as_stated_or_as_its_whole_column_shows_or_is_refused() {
    let (number, date) = (json!({ "type": "number" }), json!({ "format": "date" }));
    let decimal = json!({ "anyOf": [{ "type": "number" }, { "type": "string" }] });
    let positive = json!({ "anyOf": [{ "type": "number", "minimum": 0 }, { "type": "string" }] });
    for (schema, option, cells, expected) in [
        (&number, "comma", "1.250|7", "1250|7"),
        (
            &number,
            "comma",
            "19.99|1.250",
            r#"line 2: column "a": "19.99" has another decimal mark than --decimal-mark"#,
        ),
        (&number, "", "19.99|1.250", "19.99|1.250"),
        (&number, "", "$1,250.40 |($80.25)|-$3|7", "1250.40|-80.25|-3|7"),
        (&number, "", "1.250,40 €|-80,25 €", "1250.40|-80.25"),
        (&number, "", "CHF 1'250.40|12.50- CHF", "1250.40|-12.50"),
        (&number, "", "$5|5 €", r#"line 3: column "a": "5 €" is not in $"#),
        (&number, "", "100 CR", r#"line 2: column "a": "100 CR" is not a number"#),
        (&number, "", "1$2", r#"line 2: column "a": "1$2" is not a number"#),
        (&decimal, "comma", "1.200|12,50|0041|none", r#""1200"|"12.50"|"0041"|"none""#),
        (&decimal, "", "01.10|+4930|(030)|$5", r#""01.10"|"+4930"|"(030)"|"5""#),
        (&decimal, "", "1.200", r#"line 2: column "a": "1.200" is not a number with one meaning"#),
        (&positive, "", "-3,50", "line 2: the payload does not fit"),
        (&json!({ "minimum": 0 }), "", "3,50", "3.50"),
        (&json!({ "minimum": 0 }), "", "-3", "line 2: the payload does not fit"),
        (&date, "", "03/04/2027|25/04/2027", r#""2027-04-03"|"2027-04-25""#),
        (&date, "", "25/04/2027|03/04/2027|04/25/2027", r#"line 4: column "a": "04/25/2027" has another order"#),
        (&date, "", "27-03-25", r#"line 2: column "a": "27-03-25" is not a date like 2031-03-04; give its form"#),
        (&date, "", "4-Mar-27|March 4th, 2027|4. März 2027|20270304", &[r#""2027-03-04""#; 4].join("|")),
        (&date, "dmy", "25.03.27|4/3/65|04032027", r#""2027-03-25"|"1965-03-04"|"2027-03-04""#),
        (&date, "dmy", "03/25/2027", r#"line 2: column "a": "03/25/2027" has another order of day and month than"#),
        (&date, "dmy", "31.02.27", r#"line 2: column "a": "31.02.27" is not a date like 2031-03-04, nor in the form"#),
    ] {
        let stated = |values: [&str; 2]| values.contains(&option).then(|| option.to_owned());
        let (decimal_mark, date_format) = (stated(["point", "comma"]), stated(["dmy", "mdy"]));
        let found = column(schema, cells, Options { decimal_mark, date_format, ..Options::default() });
        assert!(found == expected || (expected.starts_with("line") && found.starts_with(expected)), "{cells}: {found}");
    }
    for (schema, first, filler, last, expected) in [
        (&number, "1.200", "7", "4,10", "1200|7|"),
        (&date, "03/04/2027", "05/05/2027", "04/25/2027", r#""2027-03-04"|"#),
    ] {
        let found = column(schema, &format!("{first}|{}{last}", format!("{filler}|").repeat(100)), Options::default());
        assert!(found.starts_with(expected), "{found}");
    }
}

#[test]
fn the_layouts_of_exports_give_their_rows_or_name_the_option_that_does() {
    let schema =
        with_schema(json!({ "required": ["Invoice", "Amount"], "properties": { "Amount": { "type": "number" } } }));
    let bank = "\"Card:\";\"0000\";\n\n\"Period:\";\"March\";\n\"Date:\";\"31.03.2027\";\n\n\
                \"Invoice\";\"Amount\";\"Text\";\n\"A-1\";\"-1,00\";\"\";\n";
    for (text, options, expected) in [
        (bank, &schema, r#"{"Invoice":"A-1","Amount":-1.00,"Text":""}"#),
        (
            "Name:,Alder\nAccount:,001\n\nInvoice,Amount\nA-1,1",
            &Options::default(),
            r#"{"Invoice":"A-1","Amount":"1"}"#,
        ),
        ("Name:,Amount:\nAlder,1", &Options::default(), r#"{"Name:":"Alder","Amount:":"1"}"#),
        ("Invoice,Amount \nA-1,12.50", &schema, r#"{"Invoice":"A-1","Amount":12.50}"#),
        ("a;b;a;a_2;a\n1;2;3;4;5", &Options::default(), r#"{"a":"1","b":"2","a_3":"3","a_2":"4","a_4":"5"}"#),
        ("key,key\n1,2", &Options::default(), "appears twice"),
        ("04.03.2027;Alder;04.03.2027\n05.03.2027;Birch;06.03.2027", &schema, "name the columns with --columns"),
        ("Invoice,Sum\nA-1,1", &schema, r#"line 1: "Amount" is required by the queue's schema, but the headings are"#),
        ("<html><table><tr><td>1", &Options::default(), "this is HTML"),
    ] {
        let found = outcome(text, options);
        assert!(found == expected || (!expected.starts_with('{') && found.contains(expected)), "{text}: {found}");
    }
    let doubtful = read("Name,Alder\nAccount,001\n\nInvoice,Amount\nA-1,1", &Options::default()).unwrap();
    assert!(doubtful.warnings.concat().contains("set --header-row 4"), "{:?}", doubtful.warnings);
}
