//! Keeping values out of the ledger: encryption, a jobdef's secrets, and erasing.

use std::process::Command;

use serde_json::json;

use super::Served;
use crate::common::{Ended, Fixture, PROVIDERS, ended, until};

const MARKER: &str = "marker-4711";

fn run(fixture: &Fixture, line: &str) -> Ended {
    fixture.run(&line.split(' ').collect::<Vec<_>>())
}

/// Whether a file below this folder has the marker.
fn has_marker(fixture: &Fixture, folder: &str) -> bool {
    let code = Command::new("grep").args(["-rq", MARKER]).arg(fixture.path().join(folder)).status().unwrap().code();
    assert!(matches!(code, Some(0 | 1)));
    code == Some(0)
}

fn set_keys(fixture: &Fixture) {
    fixture.write("keys", &format!("{}=\n", "A".repeat(43)));
    fixture.write("orchestrator.toml", "[encryption]\nkey_file = 'keys'\nreadable = ['/tenant']");
}

#[test]
#[ignore = "needs jq"]
fn commands_with_the_key_store_no_plain_text() {
    for provider in ["sqlite", "server"] {
        let fixture = Fixture::on(provider);
        set_keys(&fixture);
        fixture.shell("cat > $ACTA_RESULT_FILE", r#", "queue": "transactions/t""#);
        fixture
            .write("schema.json", r#"{"required": ["acta.encrypted"], "properties": {"amount": {"type": "number"}}}"#);
        fixture.ok("queues set --queue transactions/t --schema schema.json");
        fixture.write("rows.csv", &format!("key,tenant,account,amount\nA,north,{MARKER},4.10\nB,south,{MARKER},1\n"));
        let import = "buildout add --queue transactions/t --from rows.csv --job-name work --unique";
        fixture.write("plain.json", r#"{"type": "object"}"#);
        fixture.ok("queues set --queue transactions/checked --schema plain.json");
        assert!(run(&fixture, "buildout add --queue transactions/checked").err.contains("schema cannot check it"));
        fixture.ok("queues set --queue transactions/fair --fair-by /region");
        assert!(run(&fixture, "buildout add --queue transactions/fair").err.contains("/region is not readable"));
        fixture.ok(&format!("{import} --dry-run"));
        let ids = fixture.ok(import);
        assert!(run(&fixture, &format!("{import} --replace-failed")).err.contains("cannot correct encrypted"));
        let ids: Vec<_> = ids.lines().collect();
        assert!(
            fixture
                .ok("buildout claim --queue transactions/t --robot r")
                .contains(&format!(r#""{MARKER}","amount":4.10"#))
        );
        fixture.ok(&format!("buildout complete {} --fence 1 --output {MARKER:?}", ids[0]));
        fixture.ok(&format!("jobs edit {} --payload {MARKER:?}", ids[1]));
        fixture.ok(&format!("jobs signal {} --name go --payload {MARKER:?}", ids[1]));
        fixture.ok("worker --robots 1 --queue transactions/t --jobdefs job.json --once");
        for id in ids {
            assert_eq!(fixture.json(&format!("jobs show {id}"))[0]["output"], MARKER);
        }
        let found = |text: &str| fixture.json(&format!("jobs list --search {text}")).len();
        assert_eq!(found(MARKER), 2);
        fixture.shell("jq tojson > $ACTA_SPAWN_FILE", "");
        fixture.ok(&format!("buildout add --queue work --job-name work --payload {MARKER:?}"));
        fixture.ok("worker --robots 1 --queue work --jobdefs job.json --once");
        fixture.write("orchestrator.toml", "");
        assert_eq!([found("north"), found("ACTA_SPAWN_FILE"), found(MARKER)], [1, 1, 0]);
        let sealed = fixture.json("jobs list")[0]["payload"]["acta.encrypted"].take();
        assert_eq!(found(&sealed.as_str().unwrap()[20..32]), 0, "ciphertext must not select a job for erasing");
        assert!(run(&fixture, &format!("jobs erase --search {MARKER}")).err.contains("without their keys: 3"));
        assert!(!has_marker(&fixture, "root"), "{provider}");
    }
}

#[test]
fn a_process_without_the_key_neither_runs_an_encrypted_job_nor_imports_beside_it() {
    let fixture = Fixture::new();
    set_keys(&fixture);
    fixture.shell("cat > $ACTA_RESULT_FILE", r#", "queue": "transactions/t""#);
    let id = fixture.ok(&format!("buildout add --queue transactions/t --job-name work --payload {MARKER:?}"));
    fixture.write("orchestrator.toml", "[encryption]");
    assert!(run(&fixture, "buildout add --queue transactions/t").err.contains("has no keys"));
    fixture.write("orchestrator.toml", "");
    assert!(
        run(&fixture, "worker --robots 1 --queue transactions/t --jobdefs job.json --once")
            .err
            .contains("lacks its key")
    );
    for (line, message) in [
        ("drain --queue transactions/t --processor job.json", "lacks its key"),
        ("buildout complete ID --fence 1 --output 1", "lacks its key"),
        ("jobs signal ID --name go --payload 1", "it is encrypted"),
    ] {
        let ended = run(&fixture, &line.replace("ID", id.trim()));
        assert!(ended.code != Some(0) && ended.err.contains(message), "{ended:?}");
    }
    assert_eq!(fixture.jobs()[0].job.standing.attempts, 0);

    // Only the server's robots use its keys.
    set_keys(&fixture);
    let server = Served::start(&fixture, &["--jobdefs", "job.json"]);
    until("the job has run", || fixture.json(&format!("jobs show {}", id.trim()))[0]["output"] == MARKER);
    for (path, sign) in [("/jobs", "acta.encrypted"), ("/ui/jobs", "Encrypted")] {
        let text = server.send(&format!("GET {path}/{}", id.trim()), &[], "").text;
        assert!(text.contains(sign) && !text.contains(MARKER), "{text}");
    }
    let upload = server.send("POST Q/items", &[("content-type", "text/csv")], &format!("key,account\nA,{MARKER}\n"));
    assert!(upload.status == 409 && upload.text.contains("plain text"), "{upload:?}");
    assert!(!has_marker(&fixture, "root"));
}

#[test]
#[ignore = "needs jq"]
fn a_secret_reaches_its_program_but_not_the_ledger() {
    let fixture = Fixture::new();
    let secrets = r#", "secrets": {"ONE": {"env": "PASSWORD"}, "TWO": {"file": "password"}}"#;
    let start = |script: &str, line: &str| {
        fixture.shell(script, secrets);
        let mut command = fixture.command(&line.split(' ').collect::<Vec<_>>());
        let Ended { out, err, .. } = ended(command.env("PASSWORD", format!("{MARKER}-1")).output().unwrap());
        out + &err
    };
    for line in ["run job.json", "worker --robots 1 --queue work --jobdefs job.json"] {
        assert!(start("true", line).contains("cannot read the secret TWO"));
    }
    fixture.write("password", &format!("{MARKER}-2\r\n"));
    for (script, expected) in [
        (r#"echo "$ONE $TWO" | tee seen"#, "*** ***"),
        (r#"echo "[\"a $ONE\", 4.10]" > $ACTA_RESULT_FILE"#, r#"output ["a ***", 4.10]"#),
        (r#"echo "no $TWO" >&2; false"#, "exception: no ***"),
        (r#"echo "{\"code\": \"$ONE\", \"details\": [\"$TWO\"]}" > $ACTA_RESULT_FILE; false"#, "exit code 1"),
        ("printf '[%080s' $ONE > $ACTA_RESULT_FILE", "invalid result file"),
        (r#"echo "{\"payload\": \"$ONE\"}" > $ACTA_SPAWN_FILE"#, "line 1 contains a secret"),
    ] {
        let printed = start(script, "run job.json");
        assert!(printed.contains(expected) && !printed.contains(MARKER), "{printed}");
    }
    assert_eq!(fixture.read("seen"), format!("{MARKER}-1 {MARKER}-2\n"));
    let id = fixture.ok("buildout add --queue transactions/t --payload 1");
    let wave = r#"echo $ONE; echo "{$ONE"; jq -c '{id, outcome: "succeeded", output: env.TWO}'"#;
    start(wave, "drain --queue transactions/t --processor job.json --wave-size 2");
    assert_eq!(fixture.json(&format!("jobs show {}", id.trim()))[0]["output"], "***");
    assert!(!has_marker(&fixture, "root"));
}

#[test]
#[ignore = "needs PostgreSQL"]
fn erasing_a_job_takes_its_log_its_files_and_its_on_failure_job() {
    for provider in PROVIDERS.into_iter().chain(["server"]) {
        let fixture = Fixture::on(provider);
        fixture.shell("tee $ACTA_OUTPUT_DIR/copy >&2; exit 65", r#", "queue": "transactions/t""#);
        fixture.ok("queues set --queue transactions/t --on-failure work");
        for (key, payload) in [("A", MARKER), ("B", "kept"), ("C", MARKER)] {
            fixture
                .ok(&format!("buildout add --queue transactions/t --job-name work --key {key} --payload {payload:?}"));
        }
        fixture.ok("worker --robots 1 --queue transactions/t --jobdefs job.json --once");
        assert_eq!(run(&fixture, "jobs erase --key A").code, Some(2));
        assert!(run(&fixture, "jobs erase --key A --yes").err.contains("the on-failure job of"));
        fixture.ok("jobs cancel --queue transactions/t.on-failure --yes");
        fixture.ok("jobs erase --key A --yes");
        fixture.ok(&format!("jobs erase --queue transactions/t --search {MARKER} --yes"));
        let left: Vec<_> = fixture.json("jobs list").iter().map(|job| job["key"].clone()).collect();
        assert_eq!(json!(left), json!(["B", "B"]), "{provider}");
        assert!(fixture.ok("audit --json").contains("erase 1 job of transactions/t: "));
        let copy = if let Some(url) = fixture.database_url() {
            assert_eq!(acta_testkit::postgres::sql(&url, "SELECT 1 FROM acta.attachment_chunks").unwrap().len(), 1);
            format!("copy --from {url} --to file:copy")
        } else {
            "backup copy".into()
        };
        fixture.ok(&copy);
        assert!(!has_marker(&fixture, "copy"), "{provider}");
    }
}

#[test]
fn a_failed_workflow_is_erased_in_one_command_with_the_breakers_message() {
    let fixture = Fixture::on("file");
    fixture.ok("queues set --queue transactions/t --breaker 5 --max-attempts 1");
    let first = fixture.ok("buildout add --queue transactions/t");
    (0..3).fold(first.clone(), |last, _| {
        fixture.ok(&format!("buildout add --queue transactions/t --after {}", last.trim()))
    });
    fixture.ok("buildout claim --queue transactions/t --robot r");
    fixture.ok(&format!("buildout fail {} --fence 1 --reason {MARKER}", first.trim()));
    fixture.ok("jobs cancel --queue transactions/t --yes");
    assert!(fixture.read("root/.ledger.json").contains(MARKER));
    assert!(run(&fixture, &format!("jobs erase {} --yes", first.trim())).err.contains("its workflow needs it"));
    fixture.ok("jobs erase --queue transactions/t --yes");
    assert!(fixture.jobs().is_empty() && !has_marker(&fixture, "root"));
}

#[test]
#[ignore = "needs PostgreSQL"]
fn a_job_that_cannot_be_erased_keeps_its_on_failure_job() {
    for fixture in PROVIDERS.map(Fixture::on) {
        fixture.shell("exit 65", "");
        fixture.ok("queues create work --on-failure work");
        let first = fixture.ok("jobs add --queue work --job-name work");
        fixture.ok(&format!("jobs add --queue later --always --after {}", first.trim()));
        fixture.ok("worker --jobdefs job.json --once");
        let erase = format!("jobs erase {} --yes", first.trim());
        assert_eq!(run(&fixture, &erase).code, Some(5));
        fixture.ok("jobs cancel --queue work.on-failure --yes");
        assert!(run(&fixture, &erase).err.contains("its workflow needs it"));
        assert_eq!(fixture.jobs().len(), 3);
    }
}

#[test]
fn a_server_with_the_key_says_that_it_stores_an_upload_as_plain_text() {
    let fixture = Fixture::new();
    set_keys(&fixture);
    let server = Served::start(&fixture, &[]);
    for line in ["POST Q/items/preview", "POST Q/items"] {
        let answer = server.send(line, &[("content-type", "text/csv")], "key,account\nA,1\n");
        assert!(answer.json["warnings"].to_string().contains("stored as plain text"), "{answer:?}");
    }
}

/// By the command, or by the start of a server that has the keys.
#[test]
fn a_stored_schedule_follows_a_rotation() {
    let (fixture, [old, new, newest]) =
        (Fixture::new(), ["A", "B", "C"].map(|letter| format!("{}A=", letter.repeat(42))));
    set_keys(&fixture);
    let keys = |keys: &[&str]| fixture.write("keys", &keys.join(","));
    keys(&[&old]);
    fixture.ok(&format!(r#"buildout add --queue other --payload {{"tenant":"north","account":"{MARKER}"}}"#));
    let payload = fixture.json("jobs list")[0]["payload"].take();
    Served::start(&fixture, &[])
        .ok("PUT Q/schedules/pay", &json!({ "schedule": "@yearly", "job": "pay", "payload": payload }).to_string());
    let triggered = |key: &str| {
        keys(&[key]);
        fixture.ok("schedules trigger pay");
        let stored = fixture.json("jobs list").remove(0);
        let shown = fixture.json(&format!("jobs show {}", stored["id"].as_str().unwrap())).remove(0);
        json!([stored["payload"]["tenant"], shown["payload"]["account"]])
    };
    keys(&[&new, &old]);
    assert_eq!(fixture.json("schedules reencrypt")[0]["reencrypted"], json!(["pay"]));
    assert_eq!(triggered(&new), json!(["north", MARKER]));
    keys(&[&newest]);
    let unreadable = fixture.run(&["schedules", "reencrypt"]);
    assert!(unreadable.code != Some(0) && unreadable.err.contains("\"pay\" was not encrypted again"), "{unreadable:?}");
    keys(&[&newest, &new]);
    let server = Served::start(&fixture, &[]);
    assert!(fixture.run(&["--server", &server.url, "schedules", "reencrypt"]).err.contains("needs the ledger itself"));
    until("the server has done it", || fixture.ok("audit").matches("re-encrypt schedule pay").count() == 2);
    assert_eq!(triggered(&newest), json!(["north", MARKER]));
}

#[test]
fn erasing_shows_each_match_and_takes_longer_values_only_on_request() {
    let fixture = Fixture::new();
    for payload in [r#"{"customer":4711}"#, r#"{"customer":47110}"#, r#"{"amount":14711.50}"#] {
        fixture.ok(&format!("jobs cancel {}", fixture.put("q", payload)));
    }
    let server = Served::start(&fixture, &[]);
    let body = json!({ "filter": { "q": "4711" }, "dryRun": true }).to_string();
    let answer = server.send("POST /jobs/bulk/erase", &[("content-type", "application/json")], &body).json;
    let search = &answer["search"];
    assert_eq!(
        json!([answer["matched"], search["partial"], search["matches"][0]["place"]]),
        json!([1, 2, "payload.customer"])
    );
    let Ended { out, err, .. } = run(&fixture, "jobs erase --search 4711 --dry-run");
    assert!(out.ends_with("cancelled; payload.customer has \"4711\"\n") && out.lines().count() == 1, "{out}");
    assert!(err.contains("number: 2; --partial") && err.contains(r#"payload.amount has "14711.50""#), "{err}");
    for (options, left) in [("", 2), (" --partial", 0)] {
        fixture.ok(&format!("jobs erase --search 4711 --yes{options}"));
        assert_eq!(fixture.jobs().len(), left);
    }
}

#[test]
fn an_output_that_was_masked_says_so() {
    let fixture = Fixture::new();
    fixture.write("pin", "4711");
    fixture.shell(r#"echo '"5100471123"' > $ACTA_RESULT_FILE"#, r#", "secrets": {"PIN": {"file": "pin"}}"#);
    let job = fixture.json("run job.json").remove(0);
    assert_eq!(job["output"], "5100[masked secret]23");
    assert!(fixture.ok(&format!("jobs logs {}", job["id"].as_str().unwrap())).contains("was changed"));
}

#[test]
fn a_restored_backup_says_that_revoked_tokens_work_again() {
    for fixture in ["sqlite", "file"].map(Fixture::on) {
        fixture.ok("tokens create leaver --role operator");
        fixture.ok("backup copy");
        fixture.ok("tokens revoke leaver");
        assert!(!run(&fixture, "tokens list").err.contains("backup"));
        std::fs::remove_dir_all(fixture.path().join("root")).unwrap();
        std::fs::rename(fixture.path().join("copy"), fixture.path().join("root")).unwrap();
        assert!(run(&fixture, "tokens list").err.contains("Its tokens are: leaver"));
        drop(Served::start(&fixture, &[]));
        assert!(fixture.ok("audit --json").contains("restore: this ledger is a backup"));
        assert!(!run(&fixture, "tokens list").err.contains("backup"));
    }
}

#[test]
fn alerts_are_the_same_through_a_server() {
    let [local, remote] = ["sqlite", "server"].map(|provider| {
        let fixture = Fixture::on(provider);
        fixture.ok("jobs add --queue q");
        fixture.ok("queues pause q");
        (fixture.ok("alerts"), fixture.ok("alerts --json"))
    });
    assert!(local.0.contains("Queue paused") && local == remote, "{local:?} {remote:?}");
}
