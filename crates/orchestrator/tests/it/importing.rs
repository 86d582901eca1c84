//! Files as users save them, from `tests/inputs`, and reports.

use std::process::Command;

use crate::common::{Ended, Fixture, ended, repository};

fn copy(fixture: &Fixture, input: &str, name: &str) {
    std::fs::copy(repository("tests/inputs").join(input), fixture.path().join(name)).unwrap();
}

fn add(fixture: &Fixture, arguments: &str) -> Ended {
    let file = arguments.split(' ').next().unwrap();
    copy(fixture, file, file);
    fixture.run(&format!("buildout add --queue transactions/t --from {arguments}").split(' ').collect::<Vec<_>>())
}

#[test]
fn ordinary_files_give_their_items() {
    let fields = r#""lane":"north","runAt":"2031-03-04T09:00:00.000Z","key":"INV-1""#;
    for (arguments, count, expected) in [
        ("semicolons.csv --map lane=lane", 2, fields),
        ("headings.csv --map lane=Lane", 2, fields),
        ("headings.csv --keep Lane", 2, r#""max_attempts":"1","Amount":"10.50"},"attempts":0,"maxAttempts":1"#),
        (
            "reference-postpone.csv --map key=Reference --map runAt=Postpone --map expiresAt=Deadline --timezone UTC",
            1,
            r#""runAt":"2031-03-04T09:00:00.000Z","expiresAt":"2031-03-09T00:00:00.000Z","key":"INV-1""#,
        ),
        ("name-column.csv --job-name greet --keep name", 2, r#"{"name":"Miller","city":"Leeds"}"#),
        ("empty-rows.csv", 1, r#"{"amount":"10.50"}"#),
        ("empty-columns.csv", 1, r#"{"amount":"10.50"}"#),
        ("decimal-comma.csv", 2, r#"{"amount":"10,50"}"#),
        ("priority-column.csv", 2, r#""priority":"High""#),
        ("payload-column.csv --keep payload", 1, r#"{"truck":"T-1","payload":"1200"}"#),
        ("upper-case-true.csv", 1, r#""dedupKey":"INV-1""#),
        ("local-time.csv --timezone Europe/Berlin", 1, "2031-03-04T08:00:00.000Z"),
        ("windows-1252.csv", 1, "Müller"),
        ("utf-16.csv", 1, r#"{"customer":"Alder Works"}"#),
        ("bom.jsonl", 1, "pending"),
        ("rows.xlsx", 2, r#""key":"INV-2""#),
        ("rows.xlsx --dry-run", 0, ""),
    ] {
        let fixture = Fixture::new();
        let ended = add(&fixture, arguments);
        let items = fixture.ok("jobs list --json");
        assert!(
            ended.code == Some(0) && items.lines().count() == count && items.contains(expected),
            "{arguments}: {ended:?} {items}"
        );
        assert!(arguments == "bom.jsonl" || ended.err.contains("field"), "{ended:?}");
    }
}

#[test]
fn ambiguous_and_damaged_files_name_the_line_and_the_fix() {
    let fixture = Fixture::new();
    for (arguments, line, fix) in [
        ("unclosed-quote.csv", 2, "never closed"),
        ("name-column.csv --job-name greet", 1, "--keep name"),
        ("crlf-line-number.csv", 3, "whole number"),
        ("payload-column.csv", 2, "--keep payload"),
        ("local-time.csv", 2, "--timezone"),
    ] {
        let ended = add(&fixture, arguments);
        assert!(
            ended.code == Some(2) && ended.err.contains(&format!("line {line}")) && ended.err.contains(fix),
            "{ended:?}"
        );
    }
    assert!(fixture.jobs().is_empty());
}

#[test]
#[ignore = "slow; runs in ./test full"]
fn input_past_the_limits_is_refused_in_bounded_memory() {
    let fixture = Fixture::new();
    let line = r"head -c 2000000000 /dev/zero | tr '\0' x";
    for (source, format, message) in [
        (line, "csv", "4 MiB"),
        (line, "jsonl", "4 MiB"),
        (line, "xlsx", "32 MiB"),
        (&format!(r#"printf '[{{"payload":"'; {line}"#), "jsonl", "4 MiB"),
        (r#"yes '{"payload":1}' | head -n 10000000"#, "jsonl", "item 250001"),
    ] {
        let script =
            format!("ulimit -v 1500000; ({source}) | \"$0\" buildout add --queue q --from - --format {format}");
        let ended = ended(
            Command::new("sh")
                .args(["-c", &script, env!("CARGO_BIN_EXE_orchestrator")])
                .current_dir(fixture.path())
                .output()
                .unwrap(),
        );
        assert!(ended.code == Some(2) && ended.err.contains(message), "{script}: {ended:?}");
    }
}

#[test]
fn settings_jobdefs_and_long_lines_are_read_as_saved() {
    let fixture = Fixture::new();
    copy(&fixture, "tilde.toml", "orchestrator.toml");
    fixture
        .command(&["migrate"])
        .env_remove("ORCHESTRATOR_ROOT")
        .env("HOME", fixture.path().join("home"))
        .output()
        .unwrap();
    assert!(fixture.path().join("home/ledger/acta.db").exists());
    let jobdef = std::fs::read_to_string(repository("tests/inputs/long-line.json")).unwrap();
    std::fs::write(
        fixture.path().join("job.json"),
        format!("\u{feff}{jobdef}").encode_utf16().flat_map(u16::to_le_bytes).collect::<Vec<_>>(),
    )
    .unwrap();
    let id = fixture.json("run job.json")[0]["id"].take();
    assert!(fixture.ok(&format!("jobs logs {}", id.as_str().unwrap())).len() >= 168_894);
}

#[test]
fn the_invoice_example_reads_ordinary_csv() {
    let fixture = Fixture::new();
    for file in std::fs::read_dir(repository("examples/invoices"))
        .unwrap()
        .map(Result::unwrap)
        .filter(|file| file.path().is_file())
    {
        std::fs::copy(file.path(), fixture.path().join(file.file_name())).unwrap();
    }
    for (input, code, expected) in [("invoices-crlf.csv", 0, "119.00"), ("invoices-total-row.csv", 1, "row 3")] {
        copy(&fixture, input, "invoices.csv");
        let ended = fixture.run(&["run", "job.json"]);
        assert!(ended.code == Some(code) && ended.out.contains(expected), "{ended:?}");
    }
}

#[test]
fn a_report_keeps_formulas_leading_zeros_and_long_numbers_as_text() {
    let fixture = Fixture::new();
    let id =
        fixture.ok(r#"buildout add --queue q --payload {"f":"=1+1","zip":"007","n":-5,"big":9223372036854775808}"#);
    fixture.ok("buildout claim --queue q --robot r");
    fixture.ok(&format!(r#"buildout complete {} --fence 1 --output {{"ok":true}}"#, id.trim()));
    for file in ["report.csv", "report.xlsx"] {
        fixture.ok(&format!("jobs export --status completed --output {file}"));
        let payload = fixture.json(&format!("buildout add --queue copy --dry-run --from {file}"))[0]["payload"].take();
        assert_eq!(
            payload,
            serde_json::json!({"f": "=1+1", "zip": "007", "n": -5, "big": 9_223_372_036_854_775_808_u64}),
            "{file}"
        );
    }
    let report = fixture.ok("jobs export --status completed");
    assert!(
        report.contains(r#","completed","#) && report.contains(r#","'=1+1",007,-5,9223372036854775808,"true""#),
        "{report}"
    );
    assert_eq!(fixture.ok("jobs export --format jsonl"), fixture.ok("jobs list --json"));
}

#[test]
fn files_that_are_easy_to_misread_give_the_right_items_or_say_why_not() {
    for (arguments, count, item, message) in [
        (
            "corrected-report.csv",
            1,
            r#"{"key":"0042","payload":{"Reference":"0042","phone":"+49 30 2","amount":"3"}}"#,
            "--replace-failed",
        ),
        ("filtered-rows.xlsx", 0, "", "question: line 3: hidden, or filtered out"),
        ("filtered-rows.xlsx --skip hidden", 2, "A-3", "line 3: left out as hidden"),
        ("filtered-rows.xlsx --take hidden", 3, "A-2", ""),
        ("padded-masks.xlsx", 1, r#"{"zip":"02134-1234","id":"012-34-5678","code":"02134"}"#, ""),
        ("no-header.csv", 0, "", "--header-row 1 --columns column1"),
        ("no-header.csv --columns key", 3, r#"{"key":"INV-1001""#, "3 new"),
        ("two-cell-title.xlsx", 1, r#"{"Reference":"A-1","Amount":"4"}"#, "line 1: left out, above the table"),
        ("one-column-with-commas.csv", 0, "", "line 4: could be the header, or an item"),
        ("space-after-comma.csv", 1, r#"{"Reference":"A-1","Note":"hello"}"#, ""),
        ("date-out-of-range.xlsx", 1, r#""20310304""#, ""),
        ("zip-time-mismatch.xlsx", 3, "", ""),
    ] {
        let ended = add(&Fixture::new(), &format!("{arguments} --dry-run --json"));
        let is_right = ended.out.lines().count() == count && ended.out.contains(item) && ended.err.contains(message);
        assert!(is_right && ended.code == Some(if count == 0 { 2 } else { 0 }), "{arguments}: {ended:?}");
    }
}

#[test]
fn a_queue_remembers_its_mapping_until_it_is_deleted() {
    let fixture = Fixture::new();
    fixture.write("a.csv", "Reference,Amount\nA-1,4\n");
    let add = |flags: &str| {
        fixture.run(&format!("buildout add --queue transactions/t --from a.csv {flags}").split(' ').collect::<Vec<_>>())
    };
    assert_eq!(add("--map key=Reference --remember").code, Some(0));
    assert!(add("--remembered").err.contains("skipped as duplicate keys: 1 of 1"));
    assert!(add("--dry-run").err.contains("earlier files had their keys in \"Reference\""));
    assert_eq!(fixture.jobs().len(), 1);
    fixture.ok("queues delete --queue transactions/t --force");
    assert!(add("--remembered").err.contains("remembers no import options"));
}

#[test]
fn a_mistake_in_a_jobdef_or_the_settings_names_the_field_and_the_cause() {
    let fixture = Fixture::new();
    fixture.write("job.json", r#"{"name": "a", "command": ["true"], "maxAttempts": "2"}"#);
    let error = fixture.run(&["run", "job.json"]).err;
    assert!(
        error.contains("maxAttempts: invalid type: string \"2\", expected a whole number, without quotes"),
        "{error}"
    );
    for (text, expected) in [
        ("root =\u{a0}'a'", "non-breaking space"),
        ("root = “a”", "typographic"),
        ("provider = 5", "provider: invalid"),
    ] {
        fixture.write("orchestrator.toml", text);
        let error = fixture.run(&["jobs", "list"]).err;
        assert!(error.contains(expected), "{error}");
    }
}
