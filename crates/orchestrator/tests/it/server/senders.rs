//! Those who send files: at the same time, with few rights, or with encryption keys.

use serde_json::{Value, json};

use super::Served;
use super::access::token;
use crate::common::{Ended, Fixture, PROVIDERS, Running, until, wait};

const MARCH: &str = "Vendor;Invoice;Amount\nAlder;0041;12,50\nBirch;0042;7,00\n";
const AS_REPEATS: &str = "has the same values as a row of an earlier import";

fn import(fixture: &Fixture, table: &str, options: &str) -> Ended {
    fixture.write("rows.csv", table);
    let line = format!("jobs import rows.csv --queue transactions/t {options}");
    fixture.run(&line.split_whitespace().collect::<Vec<_>>())
}

/// Starts an import of each table, and then waits for all.
fn import_at_once(fixture: &Fixture, tables: &[(String, &str)]) -> Vec<Ended> {
    for (number, (table, _)) in tables.iter().enumerate() {
        fixture.write(&format!("{number}.csv"), table);
    }
    let start = |(number, (_, options)): (usize, &(String, &str))| {
        let line = format!("jobs import {number}.csv --queue transactions/t {options}");
        fixture.start(&line.split_whitespace().collect::<Vec<_>>())
    };
    tables.iter().enumerate().map(start).collect::<Vec<_>>().into_iter().map(wait).collect()
}

fn invoices(vendor: &str, zeros: &str) -> String {
    let rows: Vec<_> = (1..=200).map(|number| format!("{vendor};{zeros}{number};{number},50\n")).collect();
    format!("Vendor;Invoice;Amount\n{}", rows.concat())
}

#[test]
#[ignore = "needs PostgreSQL"]
fn files_that_are_sent_at_once_add_each_row_once() {
    const KEY: &str = "--map key=Vendor --map key=Invoice";
    for fixture in PROVIDERS.into_iter().chain(["server"]).map(Fixture::on) {
        fixture.ok("queues create --queue transactions/t");
        let same = [("", ""), ("", ""), ("00", ""), ("", KEY), ("00", KEY), ("000", KEY), ("", "--map key=Invoice")];
        let ends = import_at_once(&fixture, &same.map(|(zeros, options)| (invoices("Alder", zeros), options)));
        assert_eq!(fixture.jobs().len(), 200, "{}: {ends:?}", fixture.provider());
        for ended in ends.iter().filter(|ended| ended.code != Some(0)) {
            let causes = [AS_REPEATS, "another import has just", "earlier files had their keys"];
            assert!(causes.iter().any(|cause| ended.err.contains(cause)), "{ended:?}");
        }

        let others = ["Birch", "Cedar", "Dune", "Elm"].map(|vendor| (invoices(vendor, ""), "--map key="));
        let ends = import_at_once(&fixture, &others);
        assert!(ends.iter().all(|ended| ended.code == Some(0)), "{}: {ends:?}", fixture.provider());
        assert_eq!(fixture.json("jobs export --format jsonl").len(), 1_000, "{}", fixture.provider());
    }
}

#[test]
#[ignore = "needs PostgreSQL"]
fn a_file_that_has_lost_a_race_gets_conflicts_when_the_winner_is_cancelled() {
    for fixture in PROVIDERS.into_iter().chain(["server"]).map(Fixture::on) {
        fixture.ok("queues create --queue transactions/t");
        let with_own_row = |number| (format!("{}Birch;{number};1", invoices("Alder", "")), "--map key=Invoice");
        import_at_once(&fixture, &[901, 902].map(with_own_row));
        let that_added = |count: u64| fixture.json("imports list").into_iter().find(|import| import["added"] == count);
        fixture.ok(&format!("imports cancel {} --yes", that_added(201).unwrap()["id"].as_str().unwrap()));
        assert_eq!(that_added(1).unwrap()["conflicts"], 200, "{}", fixture.provider());
    }
}

/// A server with a clerk who may only add, and an operator.
struct Desk {
    server: Served,
    clerk: String,
    operator: String,
    _fixture: Fixture,
}

impl Desk {
    fn new() -> Self {
        let fixture = Fixture::new();
        let clerk = token(&fixture, "clerk --grant add=transactions/t");
        let operator = token(&fixture, "admin --role operator");
        Self { server: Served::start(&fixture, &[]), clerk, operator, _fixture: fixture }
    }

    fn upload(&self, token: &str, table: &str, query: &str) -> Value {
        let headers = [("content-type", "text/csv"), ("authorization", token)];
        self.server.send(&format!("POST Q/items?fileName=march.csv{query}"), &headers, table).json
    }

    fn read(&self, path: &str) -> Value {
        self.server.send(&format!("GET {path}"), &[("authorization", &self.operator)], "").json
    }
}

#[test]
fn a_sender_who_may_only_add_cannot_choose_the_first_key() {
    let desk = Desk::new();
    desk.upload(&desk.clerk, MARCH, "");
    let by_amount = "&map=key%3DAmount";
    let refusal = desk.upload(&desk.clerk, "Vendor;Invoice;Amount\nCedar;1;12,50", by_amount);
    assert!(refusal["detail"].as_str().unwrap().contains("jobs that you may not read"), "{refusal}");
    let by_invoice = "&map=key%3DInvoice";
    desk.upload(&desk.operator, "Vendor;Invoice;Amount\nCedar;0043;1", by_invoice);
    let later = desk.upload(&desk.clerk, &format!("{MARCH}Dune;0044;2"), by_invoice);
    assert_eq!(later["import"]["added"], 1, "{later}");
}

#[test]
fn a_sender_who_may_only_add_does_not_change_the_remembered_layout() {
    let desk = Desk::new();
    let table = |invoice: u8| format!("Invoice,lane\nA-{invoice},north");
    let lane =
        |answer: Value| desk.read(&format!("/jobs/{}", answer["items"][0]["id"].as_str().unwrap()))["lane"].take();
    assert_eq!(lane(desk.upload(&desk.operator, &table(1), "&map=lane%3Dlane")), "north");
    assert_eq!(lane(desk.upload(&desk.clerk, &table(2), "&keep=lane")), Value::Null);
    assert_eq!(lane(desk.upload(&desk.clerk, &table(3), "")), "north");
    desk.upload(&desk.operator, &table(4), "&keep=lane");
    assert_eq!(lane(desk.upload(&desk.clerk, &table(5), "")), Value::Null);
}

#[test]
fn a_sender_who_may_only_add_cannot_end_conflicts_by_choosing_other_key_columns() {
    let desk = Desk::new();
    desk.upload(&desk.operator, MARCH, "&map=key%3DInvoice");
    let other_vendor = MARCH.replace("Alder", "Cedar");
    let conflicts = desk.upload(&desk.clerk, &other_vendor, "&map=key%3DInvoice");
    assert_eq!(conflicts["conflicts"][0]["differences"], json!([]), "the job's values stay hidden");
    let handled = || desk.read(&format!("/imports/{}", conflicts["conflictsIn"].as_str().unwrap()))["handled"].take();
    let by_both = "&map=key%3DInvoice&map=key%3DVendor";
    assert_eq!(desk.upload(&desk.clerk, &other_vendor, by_both)["import"]["added"], 1);
    assert!(handled().is_null());
    desk.upload(&desk.operator, &other_vendor, by_both);
    assert!(handled().is_object());
}

/// The first key encrypts. Each is made of one letter.
fn use_keys(fixture: &Fixture, letters: &str) {
    let keys: Vec<_> = letters.chars().map(|letter| format!("{}A=", letter.to_string().repeat(42))).collect();
    fixture.write("keys", &keys.join("\n"));
    fixture.write("orchestrator.toml", "[encryption]\nkey_file = 'keys'");
}

#[test]
fn encrypted_rows_without_a_key_are_known_in_another_spelling_and_under_another_encryption_key() {
    let fixture = Fixture::on("sqlite");
    import(&fixture, "Vendor;Invoice;Amount\nAlder;0041;12,50", "");
    use_keys(&fixture, "A");
    import(&fixture, "Vendor;Invoice;Amount\nBirch;0042;7,00", "");
    let april = "Vendor;Invoice;Amount\nAlder;41;12,5\nBirch;42;7\nBirch;42;7\nCedar;43;1";
    for keys in ["A", "BA"] {
        use_keys(&fixture, keys);
        assert!(import(&fixture, april, "").err.contains(&format!("lines 2-3: each {AS_REPEATS}")), "{keys}");
    }
    assert_eq!(import(&fixture, april, "--skip repeats").code, Some(0));
    assert_eq!(fixture.jobs().len(), 4);
}

#[test]
fn encrypted_rows_are_known_under_another_encryption_key_after_their_jobs_are_gone() {
    let fixture = Fixture::on("sqlite");
    use_keys(&fixture, "A");
    fixture.ok("queues set --queue transactions/t --retention 0s");
    import(&fixture, MARCH, "");
    fixture.shell("true", r#", "queue": "transactions/t""#);
    let worker = "worker --robots 1 --queue transactions/t --jobdefs job.json";
    let _worker = Running(fixture.start(&worker.split(' ').collect::<Vec<_>>()));
    until("the jobs are pruned", || fixture.jobs().is_empty());
    let respelt = MARCH.replace("0041", "41");
    for (keys, table) in [("A", respelt.as_str()), ("BA", &respelt), ("B", MARCH)] {
        use_keys(&fixture, keys);
        assert!(import(&fixture, table, "").err.contains(&format!("lines 2-3: each {AS_REPEATS}")), "{keys}");
    }
}

#[test]
fn a_server_refuses_encrypted_rows_that_it_cannot_compare() {
    let fixture = Fixture::on("server");
    use_keys(&fixture, "A");
    let wrong = import(&fixture, "Vendor;Invoice;Amount\nDune;7;7", "");
    assert_eq!(wrong.code, Some(0), "{wrong:?}");
    fixture.ok(&format!("imports cancel {} --yes", fixture.json("imports list")[0]["id"].as_str().unwrap()));
    assert_eq!(import(&fixture, MARCH, "").code, Some(0), "the rows of a cancelled import do not count");
    for table in [MARCH, "Vendor;Invoice;Amount\nAlder;41;12,5", "Invoice;Vendor;Amount;Note\n0041;Alder;12,50;paid"] {
        assert!(import(&fixture, table, "").err.contains("cannot be decrypted here"), "{table}");
    }
    let april = format!("{MARCH}Cedar;0043;1");
    assert!(import(&fixture, &april, "--map key=Invoice").err.contains("which cannot be read here"));
    assert_eq!(fixture.jobs().len(), 3);
    assert_eq!(import(&fixture, "Vendor;Invoice;Amount\nCedar;0043;1", "--take repeats").code, Some(0));
}

#[test]
fn a_corrected_encrypted_row_is_known_by_its_old_values_under_another_encryption_key() {
    let fixture = Fixture::on("sqlite");
    use_keys(&fixture, "A");
    let id = import(&fixture, MARCH, "").out.lines().next().unwrap().to_owned();
    fixture.ok(&format!(r#"jobs edit {id} --payload {{"Vendor":"Alder","Invoice":"0041","Amount":"21,50"}}"#));
    use_keys(&fixture, "BA");
    for table in [MARCH, &MARCH.replace("12,50", "21,50")] {
        assert!(import(&fixture, table, "").err.contains(&format!("lines 2-3: each {AS_REPEATS}")), "{table}");
    }
}
