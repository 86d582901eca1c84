//! Uploaded files: their record, their job name and their schema.

use acta_testkit::postgres::sql;
use serde_json::json;

use super::Served;
use super::access::token;
use crate::common::{Fixture, PROVIDERS, Running, until};

const SCHEMA: &str = r#"{"properties": {"amount": {"type": "number", "minimum": 0}}}"#;

fn run(fixture: &Fixture, line: &str) -> crate::common::Ended {
    fixture.run(&line.split(' ').collect::<Vec<_>>())
}

#[test]
#[ignore = "needs PostgreSQL"]
fn rows_without_a_name_run_whether_the_robot_or_the_file_comes_first() {
    for provider in PROVIDERS {
        let fixture = Fixture::on(provider);
        fixture.write("token", &fixture.ok("tokens create desk --grant consume=transactions/t"));
        fixture.shell("true", r#", "queue": "transactions/t""#);
        fixture.write("rows.csv", "key,amount\nA,1\nB,2\n");
        let server = Served::start(&fixture, &[]);
        let worker = format!(
            "worker --server {} --token-file token --queue transactions/t --jobdefs job.json --robots 1",
            server.url
        );
        fixture.ok("buildout add --queue transactions/t --from rows.csv");
        fixture.ok(&format!("{worker} --once"));
        assert_eq!(fixture.json("imports list")[0]["counts"]["succeeded"], 2, "{provider}");

        let _robot = Running(fixture.start(&worker.split(' ').collect::<Vec<_>>()));
        let again =
            run(&fixture, "buildout add --queue transactions/t --from rows.csv --allow-repeated-keys --take repeats");
        assert!(again.err.contains("the same file was already sent") && again.err.contains("by operator"), "{again:?}");
        let id = fixture.json("imports list")[0]["id"].as_str().unwrap().to_owned();
        until("the import has finished", || fixture.ok(&format!("imports show {id}")).contains("2 succeeded"));
        let names: Vec<_> =
            fixture.json(&format!("jobs export --import {id}")).iter().map(|job| job["name"].clone()).collect();
        assert_eq!(names, ["work", "work"], "{provider}");
    }
}

#[test]
fn an_upload_is_recorded_once_with_its_sender() {
    let fixture = Fixture::new();
    let (clerk, reader) =
        (token(&fixture, "clerk --grant add=transactions/t"), token(&fixture, "reader --role reader"));
    let server = Served::start(&fixture, &[]);
    let upload = |key| {
        let headers = [("content-type", "text/csv"), ("authorization", &clerk), ("idempotency-key", key)];
        server.send("POST Q/items?fileName=march.csv&unique=true", &headers, "key,amount\nA,1\nA,2\n").json
    };
    let (first, repeated, second) = (upload("one"), upload("one"), upload("two"));
    assert_eq!((&repeated["import"]["id"], repeated.get("warnings")), (&first["import"]["id"], None));
    assert!(second["import"].is_null() && second["warnings"][0].as_str().unwrap().contains("already sent"), "{second}");
    let listed = server.send("GET /imports", &[("authorization", &reader)], "").json["items"].take();
    let fields = |nth: usize| json!(["file", "actor", "rows", "added", "conflicts"].map(|name| &listed[nth][name]));
    // The second upload has only the conflict, which it has taken over from the first.
    assert_eq!(
        (fields(0), fields(1)),
        (json!(["march.csv", "clerk", 2, 0, 1]), json!(["march.csv", "clerk", 2, 1, 1]))
    );
    assert!(listed.get(2).is_none() && listed[0]["handled"].is_null() && listed[1]["handled"].is_object(), "{listed}");
}

#[test]
#[ignore = "needs PostgreSQL"]
fn a_job_that_bypasses_the_schema_fails_at_its_claim_and_is_corrected_in_a_report() {
    for provider in PROVIDERS.into_iter().chain(["server"]) {
        let fixture = Fixture::on(provider);
        fixture.write("schema.json", SCHEMA);
        fixture.ok("queues set --queue transactions/t --schema schema.json");
        fixture.ok("queues set --queue transactions/t --reset");
        let bad = r#"{"amount":"4.10","account":"0042"}"#;
        let refused = run(&fixture, &format!("buildout add --queue transactions/t --payload {bad}"));
        if let Some(url) = fixture.database_url() {
            sql(&url, &format!("SELECT acta.enqueue('transactions/t', '{bad}')::text")).unwrap();
            assert!(
                sql(&url, "SELECT id FROM acta.claim('transactions/t', 'r')").unwrap_err().contains("has a schema")
            );
        } else {
            fixture.put("transactions/t", bad);
        }
        let good = fixture.ok(r#"buildout add --queue transactions/t --payload {"amount":1}"#);
        fixture.ok(&format!(r#"jobs edit {} --payload {{"amount":2}}"#, good.trim()));
        assert!(fixture.ok(&format!("jobs show {}", good.trim())).contains(r#"previous payload {"amount":1}"#));
        assert_eq!(
            fixture.json("buildout claim --queue transactions/t --robot r")[0]["payload"]["amount"],
            2,
            "{provider}"
        );
        let message = fixture.jobs().remove(0).job.detail.exception.unwrap().message;
        assert!(
            refused.code == Some(2) && refused.err.contains(&message["the payload ".len()..]),
            "{refused:?} {message}"
        );

        let report = fixture.ok("jobs export --status failed").replace("0042", "42");
        fixture.write("report.csv", &report.replace(",4.10,", ",-1,"));
        let correct = "buildout add --queue transactions/t --from report.csv --replace-failed";
        assert!(run(&fixture, correct).err.contains("in line 2 does not fit"), "{provider}");
        fixture.write("report.csv", &report);
        let preview = run(&fixture, &format!("{correct} --dry-run")).err;
        assert!(
            preview.contains(r#"amount changes from "4.10" to 4.10"#) && preview.contains(r#"stays "0042""#),
            "{preview}"
        );
        fixture.ok(correct);
        assert_eq!(fixture.jobs()[0].job.identity.payload.as_str(), r#"{"amount":4.10,"account":"0042"}"#);
    }
}

#[test]
fn rows_get_no_name_that_could_be_wrong_and_no_more_runs_than_the_jobdef_allows() {
    let fixture = Fixture::new();
    fixture.shell("echo run >> runs; exit 1", r#", "queue": "transactions/t", "maxAttempts": 1"#);
    fixture.write("other.json", r#"{"name": "other", "queue": "transactions/t", "command": ["true"]}"#);
    fixture.write("rows.csv", "key,amount\nA,1\n");
    let work =
        |jobdef| run(&fixture, &format!("worker --queue transactions/t --jobdefs {jobdef} --robots 1 --once")).code;
    fixture.ok("queues set --queue transactions/t --backoff none");
    fixture.ok("buildout add --queue transactions/t --from rows.csv");
    work("job.json");
    assert_eq!(
        (fixture.read("runs"), &fixture.json("jobs list")[0]["status"]),
        ("run\n".into(), &json!("system-exception"))
    );
    assert_eq!(work("other.json"), Some(4));
    assert!(run(&fixture, "buildout add --queue transactions/t --from rows.csv").err.contains("they run other, work"));
    assert_eq!(work("other.json"), Some(4));
}

#[test]
fn a_doubtful_row_neither_adds_an_invoice_again_nor_restarts_it() {
    let fixture = Fixture::new();
    fixture.write("rows.csv", "key,amount\n0042,1.200\n");
    let id = fixture.ok("buildout add --queue transactions/t --from rows.csv --unique");
    fixture.ok("buildout claim --queue transactions/t --robot r");
    fixture.ok(&format!("buildout fail {} --fence 1 --reason no --business", id.trim()));
    let correct = "buildout add --queue transactions/t --from rows.csv --unique --replace-failed";
    for (row, expected) in [("42,7", "with leading zeros"), ("0042,1200", "was 1.200 and is now 1200")] {
        fixture.write("rows.csv", &format!("key,amount\n{row}\n"));
        let ended = run(&fixture, correct);
        assert!(ended.err.contains("0 new, 0 replaced, 1 skipped") && ended.err.contains(expected), "{ended:?}");
    }
    for (mark, expected) in [("comma", r#"stays "1.200""#), ("point", r#"changes from "1.200" to "1200""#)] {
        let preview = run(&fixture, &format!("{correct} --decimal-mark {mark} --dry-run")).err;
        assert!(preview.contains(expected), "{preview}");
    }
    fixture.ok(&format!("{correct} --as-written amount"));
    assert_eq!(fixture.jobs()[0].job.identity.payload.as_str(), r#"{"amount":"1200"}"#);
}

#[test]
fn a_report_from_a_text_editor_can_remove_a_separator_but_no_required_text() {
    let fixture = Fixture::new();
    let members = json!({ "customer": { "type": "string" }, "note": { "type": "string" } });
    fixture.write("schema.json", &json!({ "properties": members, "required": ["customer", "note"] }).to_string());
    fixture.ok("queues set --queue transactions/t --schema schema.json");
    let id =
        fixture.ok(r#"buildout add --queue transactions/t --payload {"customer":"Alder","note":"","amount":"7.500"}"#);
    fixture.ok("buildout claim --queue transactions/t --robot r");
    fixture.ok(&format!("buildout fail {} --fence 1 --reason no --business", id.trim()));
    let report = fixture.ok("jobs export --status failed").replace(",7.500,", ",7500,");
    let correct = "buildout add --queue transactions/t --from report.csv --replace-failed";
    for empty in ["", " "] {
        fixture.write("report.csv", &report.replace("Alder", empty));
        let refused = run(&fixture, correct);
        assert!(refused.code == Some(2) && refused.err.contains(r#""payload.customer": it is empty"#), "{refused:?}");
    }
    fixture.write("report.csv", &report.replace("Alder", "Birch"));
    fixture.ok(correct);
    assert_eq!(fixture.jobs()[0].job.identity.payload.as_str(), r#"{"customer":"Birch","note":"","amount":"7500"}"#);
}

#[test]
#[ignore = "needs PostgreSQL"]
fn a_worker_that_runs_imported_rows_leaves_other_items_without_a_name() {
    for provider in PROVIDERS.into_iter().chain(["server"]) {
        let fixture = Fixture::on(provider);
        fixture.shell("true", r#", "queue": "transactions/t""#);
        fixture.write("rows.csv", "key,amount\nA,1\n");
        fixture.ok("buildout add --queue transactions/t --from rows.csv");
        let _robot =
            Running(fixture.start(&["worker", "--queue", "transactions/t", "--jobdefs", "job.json", "--robots", "1"]));
        let states = || fixture.jobs().iter().map(|found| found.job.standing.state.word()).collect::<Vec<_>>();
        until("the row has run", || states() == ["succeeded"]);
        fixture.ok("buildout add --queue transactions/t --payload 1");
        fixture.ok("buildout add --queue transactions/t --payload 2 --job-name work");
        until("the named item has run", || states()[2] == "succeeded");
        assert_eq!((states()[1], fixture.jobs()[1].job.standing.attempts), ("ready", 0), "{provider}");
    }
}

/// Imports a table with unique keys into `transactions/t`, and returns the messages.
fn import(fixture: &Fixture, table: &str, options: &str) -> String {
    fixture.write("rows.csv", table);
    run(fixture, format!("jobs import rows.csv --queue transactions/t --unique {options}").trim()).err
}

fn payloads(fixture: &Fixture, status: &str) -> serde_json::Value {
    let jobs = fixture.json(&format!("jobs export --status {status} --format jsonl"));
    jobs.iter().map(|job| json!([job["key"], job["payload"]["a"]])).collect()
}

#[test]
#[ignore = "needs PostgreSQL"]
fn a_key_in_another_spelling_is_not_added_again() {
    for provider in PROVIDERS.into_iter().chain(["server"]) {
        let fixture = Fixture::on(provider);
        import(&fixture, "key,a\n0041,1\n42,1\n2027-03,1", "");
        let saved = "key,a\n41,2\n0042,2\nMar-27,2\n43,2";
        for options in ["--dry-run", ""] {
            let said = import(&fixture, saved, options);
            assert!(said.contains("1 new, 0 replaced, 3 skipped") && said.contains("--as-written"), "{said}");
        }
        assert_eq!(fixture.jobs().len(), 4, "{provider}");
        import(&fixture, saved, "--as-written key");
        assert_eq!(fixture.jobs().len(), 7, "{provider}");
        for options in ["--dry-run", ""] {
            let said = import(&fixture, "key,a\nB,1\n\nC,1\nB,2", options);
            assert!(said.contains("line 5 is left out, because line 2 has the same key"), "{said}");
        }
    }
}

#[test]
#[ignore = "needs PostgreSQL"]
fn the_right_file_replaces_the_cancelled_rows_of_a_wrong_one_but_not_the_booked() {
    for (provider, options) in [("sqlite", ""), ("file", "--replace-failed"), ("postgres", ""), ("server", "")] {
        let fixture = Fixture::on(provider);
        import(&fixture, "key,a\nA,1\nB,1\nC,1", "");
        let booked = fixture.json("buildout claim --queue transactions/t --robot r")[0]["id"].take();
        fixture.ok(&format!("buildout complete {} --fence 1", booked.as_str().unwrap()));
        fixture.ok("jobs cancel C");
        let right = "key,a\nA,2\nB,2\nC,2";
        let wrong = fixture.json("imports list")[0]["id"].take();
        assert!(import(&fixture, right, options).contains("a cancelled item has their key"), "{provider}");
        let cancelled = fixture.jobs()[1].job.identity.id.clone();
        let cancel = || fixture.ok(&format!("imports cancel {} --yes", wrong.as_str().unwrap()));
        assert!(cancel().contains("1 cancelled"));
        import(&fixture, right, options);
        assert_eq!(
            payloads(&fixture, "pending"),
            json!([["B", "2"]]),
            "a row that was cancelled by hand keeps its key"
        );
        fixture.ok("jobs restart C");
        assert!(cancel().contains("1 cancelled"));
        import(&fixture, right, options);
        assert_eq!(payloads(&fixture, "pending"), json!([["B", "2"], ["C", "2"]]), "{provider}");
        let again = fixture.json("buildout claim --queue transactions/t --robot r")[0]["id"].take();
        fixture.ok(&format!("buildout complete {} --fence 1", again.as_str().unwrap()));
        assert!(run(&fixture, &format!("jobs restart {cancelled}")).err.contains("has taken its place"), "{provider}");
    }
}

#[test]
fn a_correction_that_the_options_or_the_column_settle_is_never_taken_for_a_respelling() {
    let (number, date) = (r#"{"type": "number"}"#, r#"{"format": "date"}"#);
    let decimal = r#"{"type": ["number", "string"]}"#;
    for (schema, (first, first_options), (second, options), expected) in [
        (number, ("1.200", "--decimal-mark point"), ("1.200", "--decimal-mark comma"), "changes from 1.200 to 1200"),
        (number, ("1,200", "--decimal-mark comma"), ("1,200", "--decimal-mark point"), "changes from 1.200 to 1200"),
        (decimal, ("1.200", "--decimal-mark point"), ("1.200", "--decimal-mark comma"), r#"to "1200""#),
        (number, ("1,200", "--decimal-mark comma"), ("1200", "--decimal-mark comma"), "--as-written"),
        (number, ("4,10", ""), ("4,1", ""), "stays 4.10"),
        (date, ("03/04/2027", "--date-format mdy"), ("03/04/2027", "--date-format dmy"), r#"to "2027-04-03""#),
        (date, ("03/04/2027", "--date-format mdy"), ("04/03/2027", "--date-format mdy"), r#"to "2027-04-03""#),
        (date, ("2027-03-04", ""), ("04/03/2027\nB;04/25/2027", ""), r#"to "2027-04-03""#),
        (date, ("2027-03-04", ""), ("04/03/2027", ""), "give the order of day and month with --date-format"),
        ("{}", ("2027-03-04", ""), ("4/3/27", "--date-format mdy"), r#"to "4/3/27""#),
        ("{}", ("2027-03-04", ""), ("4/3/27", "--date-format dmy"), r#"stays "2027-03-04""#),
    ] {
        let fixture = Fixture::new();
        fixture.write("schema.json", &format!(r#"{{"properties": {{"a": {schema}}}}}"#));
        fixture.ok("queues set --queue transactions/t --schema schema.json");
        import(&fixture, &format!("key;a\nA;{first}"), first_options);
        let id = fixture.json("buildout claim --queue transactions/t --robot r")[0]["id"].take();
        fixture.ok(&format!("buildout fail {} --fence 1 --reason no --business", id.as_str().unwrap()));
        let said = import(&fixture, &format!("key;a\nA;{second}"), &format!("--replace-failed --dry-run {options}"));
        assert!(said.contains(expected), "{first} as {second} {options}: {said}");
    }
}

#[test]
fn rows_get_the_new_name_of_a_renamed_jobdef_or_are_rescued_by_the_queues_default() {
    let fixture = Fixture::new();
    let work = |file: &str, name: &str| {
        fixture.write(file, &json!({ "name": name, "queue": "transactions/t", "command": ["true"] }).to_string());
        run(&fixture, &format!("worker --queue transactions/t --jobdefs {file} --robots 1 --once")).code
    };
    for name in ["old", "newer", "new"] {
        work("job.json", name);
    }
    assert!(import(&fixture, "key,a\nA,1", "").contains("have the job name new\n"));
    assert_eq!((work("job.json", "new"), work("moved.json", "moved")), (Some(0), Some(4)));
    assert!(import(&fixture, "key,a\nB,1", "").contains("queues set transactions/t --job-name NAME"));
    fixture.ok("queues set transactions/t --job-name moved");
    assert_eq!((work("job.json", "new"), work("moved.json", "moved")), (Some(4), Some(0)));
}

#[test]
#[ignore = "needs PostgreSQL"]
fn a_cancelled_row_is_restarted_only_if_no_other_has_taken_its_place() {
    for provider in PROVIDERS.into_iter().chain(["server"]) {
        let fixture = Fixture::on(provider);
        fixture.write("wrong.csv", "key,a\nA,1\n0041,1\nB,1\n7,1\n007,1");
        fixture.ok("jobs import wrong.csv --queue transactions/t --allow-repeated-keys");
        let booked = fixture.json("buildout claim --queue transactions/t --robot r")[0]["id"].take();
        fixture.ok(&format!("buildout complete {} --fence 1", booked.as_str().unwrap()));
        let wrong = fixture.json("imports list")[0]["id"].as_str().unwrap().to_owned();
        fixture.ok(&format!("imports cancel {wrong} --yes"));
        let said = import(&fixture, "key,a\nA,2\n41,2\nB,2", "");
        assert!(said.contains("2 new, 0 replaced, 1 skipped") && said.contains("their keys: A\n"), "{said}");
        let restarted = run(&fixture, &format!("jobs restart --import {wrong} --yes"));
        assert_eq!(restarted.err.matches("has taken its place").count(), 2, "{provider}: {restarted:?}");
        assert_eq!(payloads(&fixture, "pending"), json!([["7", "1"], ["007", "1"], ["41", "2"], ["B", "2"]]));
    }
}

#[test]
#[ignore = "needs PostgreSQL"]
fn erasing_a_cancelled_row_leaves_neither_its_lane_nor_its_key_on_postgres() {
    let fixture = Fixture::on("postgres");
    import(&fixture, "key,lane,a\nA,Alder,1", "--map lane=lane");
    fixture.ok(&format!("imports cancel {} --yes", fixture.json("imports list")[0]["id"].as_str().unwrap()));
    fixture.ok("jobs erase --queue transactions/t --yes");
    let left = sql(&fixture.database_url().unwrap(), "SELECT name FROM acta.lanes UNION ALL SELECT key FROM acta.keys");
    assert_eq!(left.unwrap().len(), 0);
}
