//! What the ledger's files give away.

use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};

use crate::common::Fixture;
use crate::server::Served;

fn files_in(path: &Path) -> Vec<PathBuf> {
    match std::fs::read_dir(path) {
        Ok(entries) => entries.flat_map(|entry| files_in(&entry.unwrap().path())).collect(),
        Err(_) => vec![path.to_owned()],
    }
}

/// The files with any contents that other users may read.
fn readable(path: &Path) -> Vec<PathBuf> {
    let is_readable =
        |file: &PathBuf| file.metadata().is_ok_and(|it| it.len() > 0 && it.permissions().mode() & 0o044 != 0);
    files_in(path).into_iter().filter(is_readable).collect()
}

fn open_to_all(path: &Path) {
    assert!(std::process::Command::new("chmod").args(["-R", "a+rX"]).arg(path).status().unwrap().success());
}

#[test]
fn a_new_ledger_and_its_backup_are_private_and_one_that_exists_keeps_its_modes() {
    for provider in ["sqlite", "file"] {
        let fixture = Fixture::on(provider);
        let (root, _job) = (fixture.path().join("root"), fixture.shell("echo hello", ""));
        std::fs::create_dir(&root).unwrap();
        open_to_all(fixture.path());
        // It keeps SQLite's log open.
        let server = Served::start(&fixture, &[]);
        fixture.ok("run job.json");
        fixture.ok("jobs add --queue plain/mail --payload 1 --attach job.json");
        assert_eq!(readable(&root), [] as [PathBuf; 0]);
        fixture.ok("jobs export --queue plain/mail --output report.csv");
        assert_eq!(readable(&fixture.path().join("report.csv")), [] as [PathBuf; 0]);
        fixture.ok("doctor");
        drop(server);

        open_to_all(&root);
        fixture.ok("jobs add --queue plain/later --payload 1");
        fixture.ok("backup copy");
        let with_contents = files_in(&root).into_iter().filter(|file| file.metadata().unwrap().len() > 0);
        assert_eq!(readable(&root), with_contents.collect::<Vec<_>>(), "{provider}");
        assert_eq!(readable(&fixture.path().join("copy")), [] as [PathBuf; 0]);
        let doctor = fixture.run(&["doctor"]);
        assert!(doctor.out.contains("every user of this machine can read"), "{doctor:?}");
    }
}

#[test]
fn an_erased_payload_is_gone_from_sqlites_files() {
    let fixture = Fixture::on("sqlite");
    let _server = Served::start(&fixture, &["--no-maintenance"]);
    // Rows of many sizes move between pages as their neighbours go, and the largest overflow.
    let row = |index: usize| {
        let text = format!("group-{}-secret ", index * 7 % 5).repeat(1 + index * index % 97 * (1 + index % 3 / 2 * 9));
        format!("{{\"payload\": {{\"group\": {}, \"text\": \"{text}\"}}}}\n", index * 7 % 5)
    };
    fixture.write("rows.jsonl", &(0..1_000).map(row).collect::<String>());
    fixture.ok("jobs import --queue plain/mail rows.jsonl");
    fixture.ok("jobs cancel --queue plain/mail --status ready --yes");
    let has = |text: &str| {
        let files = files_in(&fixture.path().join("root"));
        files.iter().any(|file| String::from_utf8_lossy(&std::fs::read(file).unwrap()).contains(text))
    };
    for group in 0..5 {
        assert!(has(&format!("group-{group}-secret")));
        fixture.ok(&format!("jobs erase --search group={group} --yes"));
        assert!(!has(&format!("group-{group}-secret")), "{group}");
    }
}

#[test]
fn an_erasure_fails_if_a_reader_keeps_the_payload_on_the_disk() {
    let fixture = Fixture::on("sqlite");
    let server = Served::start(&fixture, &[]);
    let id = fixture.ok("jobs add --queue plain/mail --payload 4711");
    fixture.ok(&format!("jobs cancel {}", id.trim()));
    let reader = rusqlite::Connection::open(fixture.path().join("root/acta.db")).unwrap();
    reader.execute_batch("BEGIN; SELECT count(*) FROM sqlite_schema").unwrap();
    let erased = fixture.run(&["--server", &server.url, "jobs", "erase", id.trim(), "--yes"]);
    assert!(erased.code == Some(5) && erased.err.contains("PRAGMA wal_checkpoint(TRUNCATE)"), "{erased:?}");
    assert!(erased.out.contains("erased") && fixture.jobs().is_empty(), "{erased:?}");
}

#[test]
fn a_relayed_payload_is_gone_from_a_sqlite_outbox() {
    let fixture = Fixture::on("sqlite");
    let path = fixture.path().join("shop.db");
    let insert = format!(
        "INSERT INTO acta_outbox (namespace, payload) VALUES ('plain/mail', '\"{}\"')",
        "secret ".repeat(2_000)
    );
    let ddl = fixture.ok("outbox ddl --for sqlite");
    rusqlite::Connection::open(&path).unwrap().execute_batch(&format!("{ddl}; {insert}")).unwrap();
    fixture.ok("outbox relay --source sqlite:shop.db --until-idle");
    assert_eq!(fixture.jobs().len(), 1);
    assert!(!String::from_utf8_lossy(&std::fs::read(path).unwrap()).contains("secret"));
}
