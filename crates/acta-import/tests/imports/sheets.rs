//! Columns that a schema types.

use acta_import::file::Options;
use serde_json::{Value, json};

use crate::{after_answer, outcome, with_schema};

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
        (&money, "1.200", "line 2: has a number with two meanings"),
        (&money, "1,5|1.5|1,200", "line 4: has a number with two meanings"),
        (&money, "1,23457E+18", "line 2: column \"a\": \"1,23457E+18\" was rounded"),
        (&money, "12,-", r#"line 2: column "a""#),
        (&money, "1|0.001", r#"line 3: the payload does not fit the queue's schema: "a" breaks the rule multipleOf"#),
        (&money, "", r#"line 2: the payload does not fit the queue's schema: it breaks the rule required ("a""#),
        (&money, "x|1|y", "line 2: column \"a\": \"x\" is not a number like 1250.5\nline 4:"),
        (&date, "03/04/2031", "line 2: has a date whose order is in doubt"),
        (&date, "25.03.31", "line 2: has a date whose order is in doubt"),
        (&date, "2031-02-30", r#"line 2: column "a""#),
    ] {
        let definitions = json!({ "money": { "type": "number", "multipleOf": 0.01 } });
        let options = with_schema(json!({ "required": ["a"], "properties": { "a": column }, "$defs": definitions }));
        let found = outcome(table(cells), &options);
        let payloads = format!(r#"{{"a":{}}}"#, expected.replace('|', r#"}{"a":"#));
        assert!(found == payloads || (expected.starts_with("line") && found.starts_with(expected)), "{cells}: {found}");
    }
    let numbers = with_schema(json!({ "properties": { "a": { "type": "number" }, "b": { "type": "number" } } }));
    assert!(outcome("a;b\n1.200;0.19", &numbers).contains("--decimal-mark"), "each column has its own mark");
    let mixed = format!("a;b\n9.5;1\n1.200;1\n{}1.300,50;1", "7;1\n".repeat(40));
    assert!(outcome(mixed, &numbers).starts_with("line 44"));
    let options = with_schema(json!({ "properties": { "a": { "type": "number" }, "b": date } }));
    let options = Options { decimal_mark: Some("comma".into()), date_format: Some("dmy".into()), ..options };
    assert_eq!(outcome("a;b\n1.200;03.04.2031", &options), r#"{"a":1200,"b":"2031-04-03"}"#);
}

/// A table with these cells in the column `a`.
fn table(cells: &str) -> String {
    cells.split('|').zip(1..).fold("key;a".into(), |table, (cell, key)| format!("{table}\nK-{key};{cell}"))
}

/// The values of the column `a`, or the error.
fn column(schema: &Value, cells: &str, options: Options) -> String {
    let options = Options { schema: with_schema(json!({ "properties": { "a": schema } })).schema, ..options };
    let found = outcome(table(cells), &options);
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
        (&decimal, "", "1.200", "line 2: has a number with two meanings"),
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
        ("04.03.2027;Alder;04.03.2027\n05.03.2027;Birch;06.03.2027", &schema, "--columns 'column1,column2,column3'"),
        ("Invoice,Sum\nA-1,1", &schema, r#"line 1: "Amount" is required by the queue's schema, but the headings are"#),
        ("<html><table><tr><td>1", &Options::default(), "this is HTML"),
    ] {
        let found = outcome(text, options);
        assert!(found == expected || (!expected.starts_with('{') && found.contains(expected)), "{text}: {found}");
    }
    let doubtful = "Name,Alder\nAccount,001\n\nInvoice,Amount\nA-1,1";
    assert_eq!(after_answer(doubtful, &Options::default(), "--header-row 4"), r#"{"Invoice":"A-1","Amount":"1"}"#);
}
