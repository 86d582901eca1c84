//! This release on a ledger that another release has migrated or finalized.

use std::io::read_to_string;

use acta_core::interface::{Record, RecordKind};
use acta_core::{Format, Process};
use acta_testkit::block_on;
use acta_testkit::postgres::sql;
use serde_json::{Value, json};

use crate::common::{Fixture, PROVIDERS, Running, until};
use crate::server::Served;

const NOW: u32 = Format::CURRENT;

/// Changes the ledger as another release would. In `script`, `@` stands for the prefix of the ledger's tables.
fn alter(fixture: &Fixture, script: &str, change: impl FnOnce(&mut Value)) {
    let root = fixture.path().join("root");
    if let Some(url) = fixture.database_url() {
        sql(&url, &script.replace('@', "acta.")).unwrap();
    } else if fixture.provider() == "sqlite" {
        rusqlite::Connection::open(root.join("acta.db")).unwrap().execute_batch(&script.replace('@', "acta_")).unwrap();
    } else {
        let lock = std::fs::File::open(root.join(".lock")).unwrap();
        lock.lock().unwrap();
        let mut file = serde_json::from_str(&fixture.read("root/.ledger.json")).unwrap();
        change(&mut file);
        std::fs::rename(fixture.write("draft", &file.to_string()), root.join(".ledger.json")).unwrap();
    }
}

fn set_format(fixture: &Fixture, version: u32, oldest: u32) {
    let script = format!("UPDATE @ledger SET format = {version}, oldest_format = {oldest}");
    alter(fixture, &script, |file| file["format"] = json!({ "version": version, "oldest": oldest }));
}

fn roles(fixture: &Fixture) -> Vec<String> {
    let records = block_on(fixture.store().records(RecordKind::Process.name().into(), None)).unwrap();
    let mut roles: Vec<_> = records.iter().flat_map(|record| record.decode::<Process>().unwrap().roles).collect();
    roles.sort();
    roles
}

#[test]
#[ignore = "needs PostgreSQL"]
fn a_ledger_of_a_later_release_works_while_it_admits_this_one() {
    for provider in PROVIDERS {
        let fixture = Fixture::on(provider);
        fixture.put("q", "1");
        assert_eq!(block_on(fixture.store().format()), Ok(Format::of(NOW, NOW)), "a new ledger has every feature on");
        let later = "INSERT INTO @migrations VALUES (999, 'later', 0);
            ALTER TABLE @jobs ADD COLUMN later INTEGER; ALTER TABLE @standing ADD COLUMN later INTEGER";
        alter(&fixture, later, |file| file["later"] = json!(1));
        set_format(&fixture, NOW + 1, NOW);
        fixture.shell("true", "");
        for line in ["run job.json", "buildout claim --queue q --robot r", "migrate --finalize", "doctor"] {
            fixture.ok(line);
        }
        assert_eq!(block_on(fixture.store().format()), Ok(Format::of(NOW + 1, NOW)));

        let from = fixture
            .database_url()
            .unwrap_or_else(|| if provider == "file" { "file:root" } else { "sqlite:root/acta.db" }.into());
        let copy = fixture.run(&["copy", "--from", &from, "--to", "sqlite:copy.db"]);
        assert!(copy.code == Some(5) && copy.err.contains("use the newer release"), "{copy:?}");
        assert!(!fixture.path().join("copy.db").exists());
        assert_eq!(fixture.run(&["backup", "saved"]).code == Some(5), provider == "file");
    }
}

#[test]
#[ignore = "needs PostgreSQL"]
fn processes_that_are_no_longer_admitted_finish_their_jobs_and_exit_with_7() {
    for provider in PROVIDERS {
        let fixture = Fixture::on(provider);
        fixture.shell("echo $ACTA_ITEM_ID >> started; until [ -e go ]; do sleep 0.05; done; echo done", "");
        for queue in ["jobs/work", "jobs/work", "transactions/t", "transactions/t"] {
            fixture.ok(&format!("buildout add --queue {queue} --job-name work --payload {{}}"));
        }
        fixture.write("idle.json", r#"{"name": "idle", "command": ["true"]}"#);
        let shop = rusqlite::Connection::open(fixture.path().join("shop.db")).unwrap();
        shop.execute_batch(&fixture.ok("outbox ddl --for sqlite")).unwrap();
        let processes = [
            "worker --queue jobs/work --jobdefs job.json --robots 1",
            "worker --queue jobs/idle --jobdefs idle.json --robots 1",
            "drain --queue transactions/t --processor job.json --robots 1",
            "outbox relay --source sqlite:shop.db",
            "serve --listen 127.0.0.1:0 --no-maintenance --no-scheduler",
        ]
        .map(|line| Running(fixture.start(&line.split(' ').collect::<Vec<_>>())));
        let expected = ["drain of transactions/t", "relay", "server", "worker of jobs/idle", "worker of jobs/work"];
        until("all run", || fixture.read("started").lines().count() == 2 && roles(&fixture) == expected);

        let store = fixture.store();
        set_format(&fixture, NOW + 1, NOW + 1);
        shop.execute_batch("INSERT INTO acta_outbox (namespace, name, payload) VALUES ('q', 'work', '1')").unwrap();
        fixture.write("go", "");
        for mut process in processes {
            let text = read_to_string(process.0.stderr.take().unwrap()).unwrap();
            assert!(
                process.0.wait().unwrap().code() == Some(7) && text.contains("newer release"),
                "{provider}: {text}"
            );
        }
        for line in ["jobs list", "buildout add --queue q --payload 1", "migrate", "serve --migrate"] {
            let ended = fixture.run(&line.split(' ').collect::<Vec<_>>());
            assert!(ended.code == Some(7) && ended.err.contains("admits only"), "{provider}, {line}: {ended:?}");
        }
        assert!(block_on(store.check_writable()).unwrap_err().is_not_admitted());

        set_format(&fixture, NOW + 1, NOW);
        let jobs = fixture.json("jobs list");
        let outcomes: Vec<_> = jobs.iter().map(|job| (job["attempts"] == 1, job["finishedAt"].is_string())).collect();
        assert_eq!(outcomes, [(false, false), (true, true)].repeat(2), "{provider}: {jobs:?}");
        assert!(fixture.ok(&format!("jobs logs {}", jobs[1]["id"].as_str().unwrap())).contains("done"));
        fixture.ok("outbox relay --source sqlite:shop.db --until-idle");
        assert_eq!(fixture.json("jobs list").len(), 5, "the outbox row was kept");
    }
}

#[test]
#[ignore = "needs PostgreSQL"]
fn finalizing_names_the_older_processes_unless_it_is_forced() {
    for provider in PROVIDERS {
        let fixture = Fixture::on(provider);
        fixture.put("q", "1");
        set_format(&fixture, NOW, NOW - 1);
        let mut served = Served::start(&fixture, &[]);
        until("the server is recorded", || roles(&fixture) == ["scheduler", "server"]);
        let old = json!({ "host": "old-host", "pid": 77, "release": "0.0.9", "format": NOW - 1, "roles": ["worker of jobs/q"] });
        let record = Record::new(RecordKind::Process.name(), "old", &old).unwrap();
        assert!(block_on(fixture.store().swap_record(None, record)).unwrap());

        let refused = fixture.run(&["migrate", "--finalize", "--dry-run"]);
        assert!(refused.code == Some(5) && refused.err.contains("scheduler, server"), "{refused:?}");
        let refused = fixture.run(&["migrate", "--finalize"]);
        assert_eq!(refused.code, Some(5), "{refused:?}");
        assert!(refused.err.contains("old-host, pid 77, release 0.0.9") && refused.err.contains("worker of jobs/q"));
        assert!(!refused.err.contains("scheduler"), "{refused:?}");
        assert_eq!(block_on(fixture.store().format()), Ok(Format::of(NOW, NOW - 1)));

        fixture.ok("migrate --finalize --force");
        assert_eq!(block_on(fixture.store().format()), Ok(Format::of(NOW, NOW)));
        served.ok("POST Q/items", r#"{"items": [{"payload": 1}]}"#);
        served.signal("-TERM");
        assert!(served.process.0.wait().unwrap().success());
        assert_eq!(roles(&fixture), ["worker of jobs/q"], "a process removes its record when it stops");
    }
}

#[test]
#[ignore = "needs PostgreSQL"]
fn the_library_finalizes_once_and_audits_it() {
    for provider in PROVIDERS {
        let fixture = Fixture::on(provider);
        fixture.put("q", "1");
        set_format(&fixture, NOW, NOW - 1);
        let ledger = acta::Ledger::over(fixture.store());
        for _ in 0..2 {
            assert_eq!(block_on(ledger.storage().finalize(false)), Ok(Format::of(NOW, NOW)));
        }
        let entries = block_on(ledger.audit_log(None, 10)).unwrap().items;
        assert_eq!(entries.iter().map(|entry| &entry.action).collect::<Vec<_>>(), [&format!("finalize format {NOW}")]);
    }
}

#[test]
fn a_file_ledger_whose_shape_has_changed_asks_for_a_newer_release() {
    let fixture = Fixture::on("file");
    fixture.put("q", "1");
    let store = fixture.store();
    alter(&fixture, "", |file| {
        *file = json!({ "format": { "version": NOW + 1, "oldest": NOW + 1 }, "lastNumber": [] });
    });
    assert!(block_on(store.check_writable()).unwrap_err().is_not_admitted());
}

#[test]
fn a_ledger_that_admits_the_release_before_last_is_refused_until_it_is_migrated() {
    for fixture in ["sqlite", "file"].map(Fixture::on) {
        fixture.put("q", "1");
        set_format(&fixture, 19, 16);
        let refused = fixture.run(&["buildout", "add", "--queue", "q"]);
        assert!(refused.code != Some(0) && refused.err.contains("orchestrator migrate"), "{refused:?}");
        assert!(fixture.run(&["doctor"]).out.contains("fix: back up the ledger, and run `orchestrator migrate`"));
        assert!(fixture.ok("migrate --dry-run").contains("would be recorded"));
        fixture.ok("backup saved");
        fixture.ok("migrate");
        assert_eq!(block_on(fixture.store().format()), Ok(Format::RELEASE));
        assert_eq!(fixture.jobs().len(), 1);
    }
}
