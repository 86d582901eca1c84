//! What an import remembers: its conflicts, its cancellation, its key columns and its notation.

use acta_testkit::postgres::sql;
use serde_json::{Value, json};

use super::Served;
use super::access::token;
use crate::common::{Ended, Fixture, PROVIDERS};

const BY_INVOICE: &str = "--map key=Invoice";
const BY_BOTH: &str = "--map key=Vendor --map key=Invoice";

fn everywhere() -> impl Iterator<Item = Fixture> {
    PROVIDERS.into_iter().chain(["server"]).map(Fixture::on)
}

fn run(fixture: &Fixture, line: &str) -> Ended {
    fixture.run(&line.split(' ').collect::<Vec<_>>())
}

/// Returns the messages.
fn import(fixture: &Fixture, rows: &str, options: &str) -> String {
    fixture.write("rows.csv", &format!("Vendor;Invoice;Amount\n{rows}"));
    let ended = run(fixture, &format!("jobs import rows.csv --queue transactions/t --unique {options}"));
    assert_eq!(ended.code, Some(0), "{ended:?}");
    ended.err
}

fn latest_import(fixture: &Fixture) -> String {
    fixture.json("imports list")[0]["id"].as_str().unwrap().into()
}

fn claim(fixture: &Fixture) -> String {
    fixture.json("buildout claim --queue transactions/t --robot r")[0]["id"].as_str().unwrap().into()
}

fn fail_next(fixture: &Fixture) -> String {
    let id = claim(fixture);
    fixture.ok(&format!("buildout fail {id} --robot r --business --reason no"));
    id
}

/// The key, the amount and the status of each job.
fn jobs(fixture: &Fixture) -> Vec<String> {
    let jobs = fixture.json("jobs export --queue transactions/t --format jsonl");
    let words = |job: &Value| [&job["key"], &job["payload"]["Amount"], &job["status"]].map(Value::to_string);
    jobs.iter().map(|job| words(job).join(" ").replace('"', "")).collect()
}

fn has_alert(fixture: &Fixture) -> bool {
    run(fixture, "alerts").out.contains("Import conflicts")
}

#[test]
#[ignore = "needs PostgreSQL"]
fn a_row_with_other_values_is_named_everywhere_until_it_is_handled() {
    for fixture in everywhere() {
        import(&fixture, "Alder;0041;796,65\nAlder;0042;12,50", BY_INVOICE);
        fixture.ok(&format!("buildout complete {} --robot r", claim(&fixture)));
        let saved_again = import(&fixture, "Alder;41;796,65\nAlder;42;12,5", BY_INVOICE);
        assert!(!saved_again.contains("conflict") && !has_alert(&fixture), "{saved_again}");

        let named =
            r#"line 2, key "0041": Amount is "948,01" in the file and "796,65" in the job; its job has succeeded"#;
        let rows = "Alder;0041;948,01\nAlder;0042;12,50";
        assert!(import(&fixture, rows, &format!("{BY_INVOICE} --dry-run")).contains(named) && !has_alert(&fixture));
        let said = import(&fixture, rows, BY_INVOICE);
        assert!(said.contains(named) && !said.contains("line 3") && has_alert(&fixture), "{said}");
        let id = said.split("imports handle ").nth(1).unwrap().lines().next().unwrap();
        assert!(fixture.ok(&format!("imports show {id}")).contains(named));
        let report = fixture.ok(&format!("jobs export --import {id} --format csv"));
        assert!(report.contains(&named.replace('"', r#""""#)), "{report}");
        fixture.write("report.csv", &report);
        assert!(
            run(&fixture, "jobs import report.csv --queue transactions/t --replace-failed").err.contains("no items")
        );

        fixture.ok(&format!("imports handle {id} --reason credited"));
        assert!(!has_alert(&fixture) && fixture.ok(&format!("imports show {id}")).contains("credited"));
        fixture.ok("jobs erase 0041 --queue transactions/t --yes");
        assert!(!fixture.ok(&format!("imports show {id}")).contains("796,65"), "{}", fixture.provider());
    }
}

#[test]
fn conflicts_within_a_file_and_with_doubtful_or_pruned_values_are_named() {
    let fixture = Fixture::new();
    let said = import(&fixture, "Alder;1;1.200\nBirch;1;1.200\nAlder;1;1.200", BY_INVOICE);
    assert!(said.contains(r#"line 3, key "1": Vendor is "Birch""#) && !said.contains("conflict: line 4"), "{said}");
    for amount in ["1200", "1,2", "1,200"] {
        assert!(import(&fixture, &format!("Alder;1;{amount}"), BY_INVOICE).contains("conflict: line 2"), "{amount}");
    }
    fixture.ok(&format!("buildout complete {} --robot r", claim(&fixture)));
    fixture.ok("jobs erase 1 --queue transactions/t --yes");
    assert!(!import(&fixture, "Alder;1;1.200", BY_INVOICE).contains("conflict"));
    assert!(import(&fixture, "Alder;1;7", BY_INVOICE).contains("its job was pruned, and had other values"));
}

#[test]
fn a_date_whose_order_is_not_known_is_a_conflict() {
    let fixture = Fixture::new();
    import(&fixture, "Alder;1;2031-03-04", BY_INVOICE);
    for (options, is_named) in [("", true), (" --date-format mdy", true), (" --date-format dmy", false)] {
        let said = import(&fixture, "Alder;1;04/03/2031", &format!("{BY_INVOICE} --replace-failed{options}"));
        assert_eq!(said.contains("conflict: line 2"), is_named, "{options}: {said}");
    }
    import(&fixture, "Alder;2;1", &format!("{BY_INVOICE} --date-format dmy"));
    for (date, is_named) in [("04/03/2031", false), ("03/04/2031", true)] {
        let said = import(&fixture, &format!("Alder;1;{date}"), &format!("{BY_INVOICE} --replace-failed"));
        assert_eq!(said.contains("conflict: line 2"), is_named, "the queue's earlier file gives the order: {said}");
    }
}

#[test]
fn an_ambiguous_amount_is_compared_by_the_mark_of_the_queues_earlier_file() {
    let fixture = Fixture::new();
    fixture.write("schema.json", r#"{"properties": {"Amount": {"type": "number"}}}"#);
    fixture.ok("queues create transactions/t --schema schema.json");
    import(&fixture, "A;1;1.250,00\nA;2;1,250", BY_INVOICE);
    let said = import(&fixture, "A;1;1.250\nA;2;1.250", &format!("{BY_INVOICE} --replace-failed"));
    assert!(!said.contains("conflict: line 2") && said.contains("conflict: line 3"), "{said}");
}

#[test]
fn neither_a_restart_nor_a_correction_repeats_a_row_that_has_other_key_columns() {
    let fixture = Fixture::new();
    import(&fixture, "Alder;41;1", BY_INVOICE);
    let cancelled = latest_import(&fixture);
    fixture.ok(&format!("imports cancel {cancelled} --yes"));
    import(&fixture, "Alder;41;1", BY_BOTH);
    run(&fixture, &format!("jobs restart --import {cancelled} --yes"));
    import(&fixture, "Alder;14;1", BY_INVOICE);
    let edit = r#"jobs edit 14 --queue transactions/t --payload {"Vendor":"Alder","Invoice":"41","Amount":"1"}"#;
    assert!(run(&fixture, edit).err.contains("its corrected key"));
    assert_eq!(jobs(&fixture), ["41 1 system-exception", "41|Alder 1 pending", "14 1 pending"]);
}

#[test]
fn a_file_with_only_repeats_gets_a_conflict_when_another_files_jobs_are_cancelled() {
    for (again, is_named) in [("A;1;10", true), ("A;1;10\nA;9;5", false)] {
        let fixture = Fixture::new();
        import(&fixture, "A;1;10\nA;9;5", BY_INVOICE);
        for _ in 0..2 {
            import(&fixture, again, BY_INVOICE);
        }
        assert!(fixture.json("imports list").len() == 1 && !has_alert(&fixture));
        fixture.ok(&format!("imports cancel {} --yes", latest_import(&fixture)));
        assert_eq!(run(&fixture, "alerts").out.matches("Import conflicts").count(), usize::from(is_named), "{again}");
    }
}

#[test]
fn a_row_is_known_under_other_key_columns_after_any_change_to_its_job() {
    let edit = |vendor: &str, invoice: &str| {
        let payload = json!({ "Vendor": vendor, "Invoice": invoice, "Amount": "10" });
        format!("jobs edit 17 --queue transactions/t --payload {payload}")
    };
    let erase =
        ["jobs cancel 17 --queue transactions/t", "jobs erase 17 --queue transactions/t --yes"].map(String::from);
    for changes in [&[edit("A", "71")][..], &[edit("B", "17")], &erase] {
        let fixture = Fixture::new();
        import(&fixture, "A;17;10", BY_INVOICE);
        for line in changes {
            fixture.ok(line);
        }
        let before = jobs(&fixture);
        fixture.write("wider.csv", "Vendor;Invoice;Amount;Note\nA;17;10,00;x");
        let said = run(&fixture, &format!("jobs import wider.csv --queue transactions/t --unique {BY_BOTH}")).err;
        assert!(said.contains("conflict: line 2") && jobs(&fixture) == before, "{changes:?}: {said}");
        import(&fixture, "C;17;3", &format!("{BY_BOTH} --as-written Invoice"));
        assert_eq!(jobs(&fixture).len(), before.len() + 1, "{changes:?}");
    }
}

#[test]
fn a_row_is_known_under_renamed_headings_and_a_key_that_no_import_gave() {
    let fixture = Fixture::new();
    fixture
        .ok(r#"jobs add --queue transactions/t --key 2 --unique --payload {"Vendor":"A","Invoice":"2","Amount":"5"}"#);
    import(&fixture, "A;1;10\nA;2;5", BY_BOTH);
    fixture.write("renamed.csv", "Lieferant;Rechnung;Amount\nA;1;10");
    fixture.ok("jobs import renamed.csv --queue transactions/t --unique --map key=Lieferant --map key=Rechnung");
    assert_eq!(jobs(&fixture), ["2 5 pending", "1|A 10 pending"]);
}

#[test]
fn the_right_to_add_shows_no_values_of_other_jobs() {
    let fixture = Fixture::new();
    import(&fixture, "Alder;1;796,65", BY_INVOICE);
    let (adder, server) = (token(&fixture, "clerk --grant add=transactions/t"), Served::start(&fixture, &[]));
    for route in ["items/preview", "items"] {
        let headers = [("authorization", &*adder), ("content-type", "text/csv")];
        let answer =
            server.send(&format!("POST Q/{route}?map=key=Invoice&unique=true"), &headers, "Invoice;Amount\n1;5");
        assert_eq!(answer.json["conflicts"][0]["line"], 2, "{}", answer.text);
        assert!(!answer.text.contains("796,65"), "{}", answer.text);
    }
}

#[test]
#[ignore = "needs PostgreSQL"]
fn a_further_key_column_adds_only_the_other_vendors_invoice() {
    for fixture in everywhere() {
        import(&fixture, "Alder;1001;12", BY_INVOICE);
        let april = "Birch;1001;980\nBirch;1002;5";
        assert!(import(&fixture, april, BY_INVOICE).contains(r#"Vendor is "Birch" in the file and "Alder""#));
        for options in [BY_BOTH, "--map key=Invoice --map key=Vendor"] {
            assert!(!import(&fixture, april, options).contains("conflict"));
        }
        assert_eq!(jobs(&fixture), ["1001 12 pending", "1002 5 pending", "1001|Birch 980 pending"]);
        import(&fixture, "Birch;0007;1", BY_BOTH);
        import(&fixture, "Birch;7;1", BY_BOTH);
        import(&fixture, "Birch;7;1", BY_INVOICE);
        import(&fixture, "Alder;1001;12", &format!("{BY_BOTH} --as-written Invoice"));
        fixture.write("renamed.csv", "Creditor;Invoice;Amount\nBirch;1001;980");
        fixture.ok("jobs import renamed.csv --queue transactions/t --unique --map key=Creditor --map key=Invoice");
        assert_eq!(jobs(&fixture).len(), 4, "{}", fixture.provider());
    }
}

#[test]
#[ignore = "needs PostgreSQL"]
fn no_row_of_a_cancelled_import_runs_again_unless_it_is_asked_for() {
    for fixture in everywhere() {
        import(&fixture, "A;failed;1\nA;retried;1\nA;released;1\nA;same;1", BY_INVOICE);
        let failed = fail_next(&fixture);
        let [retried, released, same] = [(); 3].map(|()| claim(&fixture));
        fixture.ok(&format!("imports cancel {} --yes", latest_import(&fixture)));
        assert!(!import(&fixture, "A;same;1", BY_INVOICE).contains("conflict"));
        for id in [&retried, &same] {
            fixture.ok(&format!("buildout fail {id} --robot r --reason down"));
        }
        let ended = &fixture.json(&format!("jobs show {retried}"))[0];
        assert_eq!([&ended["state"], &ended["exception"]["code"]], ["cancelled", "import-cancelled"]);
        import(&fixture, "A;retried;2", &format!("{BY_INVOICE} --run-at 1h"));
        fixture.ok(&format!("jobs run-now {same}"));
        fixture.ok(&format!("buildout release {released} --robot r"));
        assert_eq!(claim(&fixture), same, "{}", fixture.provider());

        let bulk = run(&fixture, "jobs restart --queue transactions/t --yes");
        assert!(bulk.err.contains("their import was cancelled: 3 jobs"), "{bulk:?}");
        import(&fixture, "A;released;2", BY_INVOICE);
        fixture.ok(&format!("jobs run-now {}", fixture.json("jobs list --key retried")[0]["id"].as_str().unwrap()));
        fixture.ok(&format!("jobs restart {failed}"));
        let pending: Vec<_> = jobs(&fixture).into_iter().filter(|job| job.ends_with("pending")).collect();
        assert_eq!(pending, ["failed 1 pending", "retried 2 pending", "released 2 pending"]);
        assert_eq!(fixture.json("buildout claim --queue transactions/t --robot r --count 9").len(), 3);
    }
}

#[test]
fn a_cancel_takes_the_rows_that_its_file_has_revived_and_tells_the_files_that_count_on_them() {
    let fixture = Fixture::new();
    let cancel = |id: &str| fixture.ok(&format!("imports cancel {id} --yes"));
    import(&fixture, "A;1;10", BY_INVOICE);
    fail_next(&fixture);
    import(&fixture, "A;1;99\nA;2;5", &format!("{BY_INVOICE} --replace-failed"));
    let wrong = latest_import(&fixture);
    import(&fixture, "A;2;5\nA;3;7", BY_INVOICE);
    assert!(!has_alert(&fixture) && cancel(&wrong).contains("2 cancelled") && cancel(&wrong).contains("0 cancelled"));
    let right = fixture.ok(&format!("imports show {}", latest_import(&fixture)));
    assert_eq!(right.matches(r#"line 2, key "2": its job was cancelled with another"#).count(), 1, "{right}");
    assert!(has_alert(&fixture));

    let running = claim(&fixture);
    for rows in ["A;3;7\nA;4;1", "A;2;5"] {
        cancel(&latest_import(&fixture));
        import(&fixture, rows, BY_BOTH);
    }
    fixture.ok(&format!("buildout release {running} --robot r"));
    let claimed = fixture.json("buildout claim --queue transactions/t --robot r --count 9");
    assert_eq!(claimed.iter().map(|job| &job["key"]).collect::<Vec<_>>(), ["2|A"]);
    let cancelled = &fixture.jobs()[1].job.identity.id;
    assert!(run(&fixture, &format!("jobs restart {cancelled}")).err.contains("has taken its place"));
}

#[test]
fn the_key_of_a_row_without_a_recorded_table_moves_too() {
    let fixture = Fixture::new();
    fixture.write("rows.jsonl", r#"{"key": "R-81", "payload": {"Invoice": "R-81", "Amount": 1}}"#);
    fixture.ok("jobs import rows.jsonl --queue transactions/t --unique");
    fixture.ok(r#"jobs edit R-81 --queue transactions/t --payload {"Invoice":"R-18","Amount":1}"#);
    assert_eq!(jobs(&fixture), ["R-18 1 pending"]);
}

#[test]
#[ignore = "needs PostgreSQL"]
fn a_claim_in_sql_takes_no_row_of_a_cancelled_import() {
    let fixture = Fixture::on("postgres");
    import(&fixture, "A;1;1", BY_INVOICE);
    let id = claim(&fixture);
    fixture.ok(&format!("imports cancel {} --yes", latest_import(&fixture)));
    fixture.ok(&format!("buildout release {id} --robot r"));
    let claimed = sql(&fixture.database_url().unwrap(), "SELECT id FROM acta.claim('transactions/t', 'r')").unwrap();
    assert_eq!((claimed.len(), jobs(&fixture)), (0, vec!["1 1 system-exception".to_owned()]));
    assert!(import(&fixture, "A;1;1", BY_INVOICE).contains("cancelled with an earlier import"));
}

#[test]
#[ignore = "needs PostgreSQL"]
fn a_corrected_key_moves_unless_it_is_taken() {
    let payload = |invoice| json!({ "Vendor": "A", "Invoice": invoice, "Amount": "1" }).to_string();
    for fixture in everywhere() {
        import(&fixture, "A;R-81;1\nA;R-82;1\nA;R-83;1\nA;0041;1", BY_INVOICE);
        let [restarted, reported] = [(); 2].map(|()| fail_next(&fixture));
        for taken in ["R-83", "41"] {
            let refused = fixture.run(&["jobs", "restart", &restarted, "--payload", &payload(taken)]);
            assert!(refused.err.contains("its corrected key") && refused.code != Some(0), "{refused:?}");
        }
        assert!(
            fixture
                .run(&["jobs", "restart", &restarted, "--payload", &payload(" ")])
                .err
                .contains("comes from Invoice")
        );
        fixture.ok(&format!("jobs restart {restarted} --payload {}", payload("R-18")));
        fixture.ok(&format!("jobs edit R-83 --queue transactions/t --payload {}", payload("R-38")));
        for (invoice, outcome) in [("R-18", "its corrected key"), ("R-28", "1 replaced")] {
            fixture.write(
                "report.csv",
                &format!("id,payload.Vendor,payload.Invoice,payload.Amount\n{reported},A,{invoice},1"),
            );
            let said = run(&fixture, "jobs import report.csv --queue transactions/t --replace-failed").err;
            assert!(said.contains(outcome), "{said}");
        }
        let unmended = import(&fixture, "A;R-81;1\nA;R-82;1,0\nA;R-83;1", BY_INVOICE);
        assert_eq!(unmended.matches("in the job; its job's key was corrected").count(), 3, "{unmended}");
        let changed = "A;R-18;1\nA;R-28;1\nA;R-38;1\nA;R-81;2";
        assert!(import(&fixture, changed, BY_INVOICE).contains("conflict: line 5"));
        import(&fixture, changed, &format!("{BY_INVOICE} --as-written Invoice"));
        let expected = ["R-18 1", "R-28 1", "R-38 1", "0041 1", "R-81 2"].map(|job| format!("{job} pending"));
        assert_eq!(jobs(&fixture), expected, "{}", fixture.provider());
    }
}

#[test]
#[ignore = "needs PostgreSQL"]
fn a_row_without_a_key_is_asked_about_until_a_correction_gives_it_one() {
    for fixture in everywhere() {
        let with_keyless = format!("{BY_INVOICE} --take keyless");
        import(&fixture, "A;;1\nA;;2", &with_keyless);
        let again = run(&fixture, &format!("jobs import rows.csv --queue transactions/t {with_keyless}"));
        assert!(
            again.code == Some(2) && again.err.contains("question: lines 2-3: each has the same values"),
            "{again:?}"
        );
        assert!(again.err.contains("--skip repeats") && again.err.contains("2 | A |  | 1"), "{again:?}");
        let failed = fail_next(&fixture);
        let payload = |invoice, amount| json!({ "Vendor": "A", "Invoice": invoice, "Amount": amount });
        fixture.ok(&format!("jobs restart {failed} --payload {}", payload("R-1", "1")));
        let waiting = fixture.json("jobs list")[0]["id"].take();
        fixture.ok(&format!("jobs edit {} --payload {}", waiting.as_str().unwrap(), payload("R-2", "2")));
        for _ in 0..2 {
            fixture.ok(&format!("buildout complete {} --robot r", claim(&fixture)));
        }
        fixture.ok("jobs erase --queue transactions/t --status successful --yes");
        assert!(import(&fixture, "A;R-1;1\nA;R-2;2", BY_INVOICE).contains("duplicate keys: 2 of 2"));
        assert!(jobs(&fixture).is_empty(), "{}", fixture.provider());
    }
}

#[test]
fn a_corrected_cell_is_read_as_its_import_read_the_file() {
    let fixture = Fixture::new();
    fixture.write("schema.json", r#"{"properties": {"Amount": {"type": "number"}}}"#);
    fixture.ok("queues create transactions/t --schema schema.json");
    import(&fixture, "A;1;12,50\nB;1;1,00", BY_BOTH);
    let (failed, server) = (fail_next(&fixture), Served::start(&fixture, &[]));
    let correct = |cells: Value| {
        server.send(&format!("POST /jobs/{failed}/restart"), &[], &json!({ "cells": cells }).to_string())
    };
    assert!(correct(json!({ "Amount": "12.50" })).text.contains("is not a number like 1250,5"));
    assert_eq!(correct(json!({ "Amount": "1.200", "Invoice": "2" })).status, 200);
    let waiting = fixture.jobs()[1].job.identity.id.clone();
    server.ok(&format!("POST /jobs/{waiting}/edit"), r#"{"cells": {"Amount": "1.200,00"}}"#);
    assert_eq!(jobs(&fixture), ["2|A 1200 pending", "1|B 1200.0 pending"]);
    assert!(server.send(&format!("GET /ui/jobs/{waiting}"), &[], "").text.contains("<dd>1200,00</dd>"));
}
