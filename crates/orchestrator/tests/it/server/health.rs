//! Readiness, metrics and the log tell the truth.

use std::process::Command;
use std::time::Duration;

use acta_testkit::postgres::sql;

use super::{SERVE, Served};
use crate::common::{Fixture, ended, limit_resource, repository, until};

const ITEM: &str = r#"{"items": [{"payload": 1}]}"#;

/// A command whose writes fail beyond a file size, as they do on a full disk.
fn with_file_size_limit(fixture: &Fixture, bytes: &str, arguments: &[&str]) -> Command {
    let (inner, mut outer) = (fixture.command(arguments), Command::new("sh"));
    outer.args(["-c", r#"trap '' XFSZ; exec prlimit "--fsize=$0:" "$@""#, bytes]).arg(inner.get_program());
    outer
        .args(arguments)
        .envs(inner.get_envs().filter_map(|(name, value)| Some((name, value?))))
        .current_dir(fixture.path());
    outer.stderr(std::process::Stdio::null());
    outer
}

fn until_ready(server: &Served, is_ready: bool) {
    until("readiness changes", || server.send("GET /readyz", &[], "").status == if is_ready { 200 } else { 503 });
    let sample = format!("acta_ledger_writable{{}} {}", u8::from(is_ready));
    until("the metric follows", || server.send("GET /metrics", &[], "").text.contains(&sample));
}

#[test]
fn a_ledger_without_room_is_not_ready() {
    for provider in ["sqlite", "file"] {
        let fixture = Fixture::on(provider);
        let server = Served::spawn(&mut with_file_size_limit(&fixture, "unlimited", &SERVE));
        server.add();
        let doctor = ended(with_file_size_limit(&fixture, "100", &["doctor"]).output().unwrap());
        assert!(doctor.code == Some(1) && doctor.out.contains("writes fail"), "{provider}: {doctor:?}");
        limit_resource(&server.process, "fsize=100");
        assert_eq!(server.send("POST Q/items", &[], ITEM).status, 503);
        until_ready(&server, false);
        limit_resource(&server.process, "fsize=unlimited");
        until_ready(&server, true);
        fixture.ok("doctor");
    }
}

#[test]
fn a_ledger_that_was_copied_away_is_not_ready() {
    let fixture = Fixture::on("sqlite");
    let server = Served::start(&fixture, &[]);
    fixture.ok("copy --from sqlite:root/acta.db --to file:elsewhere");
    until_ready(&server, false);
}

#[test]
#[ignore = "needs PostgreSQL"]
fn a_full_postgres_is_not_ready_and_is_not_logged_for_every_request() {
    let fixture = Fixture::on("postgres");
    let server = Served::logged(&fixture, &[]);
    let admin = |script| sql(&fixture.database_url().unwrap(), script).unwrap();
    // Only this table has to grow.
    admin(
        "CREATE FUNCTION no_room() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN RAISE disk_full; END';
         CREATE TRIGGER no_room BEFORE INSERT ON acta.jobs EXECUTE FUNCTION no_room()",
    );
    for _ in 0..50 {
        assert_eq!(server.send("POST Q/items", &[], ITEM).status, 503);
    }
    assert!((1..5).contains(&fixture.read("log").matches("failed a request").count()), "{}", fixture.read("log"));
    until_ready(&server, false);
    assert!(server.send("GET /metrics", &[], "").text.contains(r#"acta_call_failures_total{verb="enqueue"} 50"#));
    admin("DROP TRIGGER no_room ON acta.jobs");
    until_ready(&server, true);
}

#[test]
#[ignore = "needs PostgreSQL"]
fn only_the_first_probe_after_a_full_disk_is_large_even_if_its_caller_hangs_up() {
    let fixture = Fixture::on("postgres");
    let server = Served::start(&fixture, &[]);
    let admin = |script| sql(&fixture.database_url().unwrap(), script).unwrap();
    // A sequence also counts the probes that are rolled back.
    admin(
        "CREATE SEQUENCE public.large_probes;
         CREATE FUNCTION slowly() RETURNS trigger LANGUAGE plpgsql
             AS $$BEGIN PERFORM nextval('public.large_probes'), pg_sleep(0.5); RETURN NULL; END$$;
         CREATE TRIGGER slowly BEFORE INSERT ON acta.records
             FOR EACH ROW WHEN (octet_length(NEW.value) > 1e6) EXECUTE FUNCTION slowly();
         CREATE FUNCTION no_room() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN RAISE disk_full; END';
         CREATE TRIGGER no_room BEFORE INSERT ON acta.jobs EXECUTE FUNCTION no_room()",
    );
    until_ready(&server, true);
    assert_eq!(admin("SELECT is_called FROM large_probes"), ["f"]);

    assert_eq!(server.send("POST Q/items", &[], ITEM).status, 503);
    until_ready(&server, false);
    let is_ready_at_once = || {
        let request = ureq::get(format!("{}/readyz", server.url)).config().proxy(None);
        request.timeout_global(Some(Duration::from_millis(300))).build().call().is_ok()
    };
    until("an impatient caller finds it ready", is_ready_at_once);
    assert_eq!(admin("SELECT is_called FROM large_probes"), ["t"]);
}

#[test]
fn an_idle_server_counts_no_errors() {
    let fixture = Fixture::new();
    fixture.shell("true", "");
    let server = Served::start(&fixture, &["--jobdefs", "job.json"]);
    let metrics = || server.send("GET /metrics", &[], "").text;
    until("its worker has looked for the queue", || metrics().contains(r#"verb="recover""#));
    assert!(!metrics().contains("acta_call_errors_total"), "{}", metrics());
    assert_eq!(server.send("GET /jobs/unknown", &[], "").status, 404);
    assert!(!metrics().contains("acta_call_failures_total"), "a client's mistake would raise the alert");
}

#[test]
#[ignore = "needs promtool; runs in ./test full"]
fn promtool_accepts_the_metrics_and_the_alert_rules() {
    let fixture = Fixture::new();
    fixture.shell("true", "");
    let application = rusqlite::Connection::open(fixture.path().join("app.db")).unwrap();
    application.execute_batch(&fixture.ok("outbox ddl --for sqlite")).unwrap();
    let rows = "INSERT INTO acta_outbox (namespace, name, payload) VALUES ('queues/work', 'work', '1'), ('no such', 'work', '1')";
    application.execute_batch(rows).unwrap();
    let server = Served::start(&fixture, &["--jobdefs", "job.json", "--outbox", "sqlite:app.db"]);
    server.send("GET /jobs/unknown", &[], "");
    let metrics = || server.send("GET /metrics", &[], "").text;
    until("the job is settled", || metrics().contains("acta_jobs_settled_total"));
    for arguments in [&["metrics"][..], &["rules", repository("examples/deploy/alerts.yml").to_str().unwrap()]] {
        let input = std::fs::File::open(fixture.write("metrics", &metrics())).unwrap();
        let checked = ended(Command::new("promtool").arg("check").args(arguments).stdin(input).output().unwrap());
        assert_eq!(checked.code, Some(0), "{checked:?}");
    }
}
