//! An answer to a repeated request is as true as a first answer.

use std::process::Command;

use acta_core::StoreExt as _;
use acta_testkit::postgres::{Server, sql};
use serde_json::json;

use super::{Q, SERVE, Served};
use crate::common::{Fixture, ended, until};

/// The status of a request that its client gives up after half a second, or `000`.
fn impatiently(server: &Served, line: &str, key: &str, body: &str) -> String {
    let (method, path) = line.split_once(' ').unwrap();
    let mut curl = Command::new("curl");
    curl.args(["-s", "--noproxy", "*", "-m", "0.5", "-o", "/dev/null", "-w", "%{http_code}", "-X", method, "-d", body]);
    curl.args(["-H", "content-type: application/json", "-H", &format!("idempotency-key: {key}")]);
    ended(curl.arg(format!("{}{}", server.url, path.replacen('Q', Q, 1))).output().unwrap()).out
}

#[test]
#[ignore = "slow, and needs PostgreSQL; runs in ./test full"]
fn no_repeat_is_acknowledged_while_the_synchronous_standby_is_away() {
    let primary = Server::start(&[]);
    let require_standby = |names: &str| {
        let admin = |script: &str| sql(&primary.url("postgres"), script).unwrap();
        admin(&format!("ALTER SYSTEM SET synchronous_standby_names = '{names}'"));
        admin("SELECT pg_reload_conf()");
        until("the setting applies", || admin("SHOW synchronous_standby_names") == [names]);
    };
    let fixture = Fixture::on_server(&primary.url("postgres"));
    let server = Served::start(&fixture, &["--no-maintenance", "--no-scheduler"]);
    let [settled, parent, signalled] = [(); 3].map(|()| server.add());
    server.ok("POST Q/claim", r#"{"robot": "r", "count": 2}"#);
    let settlement = json!({ "robot": "r", "settlements": [{ "id": settled, "fence": 1, "outcome": "succeeded" }] });
    let requests = [
        ("POST Q/items".into(), r#"{"items": [{"payload": 1}]}"#.into()),
        ("POST Q/settle".into(), settlement.to_string()),
        (format!("POST /jobs/{parent}/children"), r#"{"robot": "r", "fence": 1, "step": "s", "items": [{}]}"#.into()),
        (format!("POST /jobs/{parent}/steps"), r#"{"robot": "r", "fence": 1, "name": "n", "value": 1}"#.into()),
        (format!("POST /jobs/{signalled}/signal"), r#"{"name": "go"}"#.into()),
        ("POST Q/claim".into(), r#"{"robot": "other"}"#.into()),
        ("POST Q/uploads?name=f".into(), "text".into()),
        ("PUT Q/schedules/kept".into(), r#"{"schedule": "@yearly"}"#.into()),
        ("DELETE Q/schedules/gone".into(), String::new()),
        ("PUT Q".into(), "{}".into()),
    ];
    let acknowledge = |line: &str, key: &str, body: &str| {
        let answer = server.send(line, &[("idempotency-key", key)], body);
        assert!(answer.status < 300, "{line}: {answer:?}");
    };
    for (line, body) in &requests {
        acknowledge(line, "first", body);
        require_standby("absent");
        let status = impatiently(&server, line, "first", body);
        require_standby("");
        assert_eq!(status, "000", "{line}");
        acknowledge(line, "first", body);
    }

    // The first tries are committed on the primary only, and each is given up.
    let (line, body) = &requests[0];
    let count = fixture.jobs().len();
    require_standby("absent");
    let statuses = [(); 5].map(|()| impatiently(&server, line, "second", body));
    require_standby("");
    assert_eq!(statuses, ["000"; 5]);
    acknowledge(line, "second", body);
    assert_eq!(fixture.jobs().len(), count + 1);
}

#[test]
fn after_a_crash_at_any_write_of_a_claim_two_keys_never_get_one_job() {
    let claim =
        |server: &Served, key| server.try_send("POST Q/claim", &[("idempotency-key", key)], r#"{"robot": "r"}"#);
    for write in 1.. {
        let fixture = Fixture::on("file");
        for _ in 0..2 {
            fixture.ok("buildout add --queue transactions/t --payload 1");
        }
        let mut doomed = fixture.command(&SERVE);
        doomed.args(["--no-maintenance", "--no-scheduler"]).env("ACTA_FAILPOINT", format!("rename:{write}"));
        if Served::try_spawn(&mut doomed).is_some_and(|server| claim(&server, "a").is_ok()) {
            assert!(write > 2, "only {write} writes");
            return;
        }
        let server = Served::start(&fixture, &[]);
        let [second, first] = ["b", "a"].map(|key| claim(&server, key).unwrap().json["items"][0]["id"].take());
        assert!(first.is_string() && second.is_string() && first != second, "write {write}: {first} and {second}");
    }
}

#[test]
fn after_a_crash_at_any_write_of_a_spawn_every_child_belongs_to_its_parent() {
    for write in 1.. {
        let fixture = Fixture::on("file");
        fixture.shell(r#"echo '{"queue": "plain/rows", "payload": 1}' > "$ACTA_SPAWN_FILE""#, r#", "queue": "jobs/q""#);
        let parent = fixture.ok("buildout add --queue jobs/q --job-name work").trim().to_owned();
        let mut worker =
            fixture.command(&["worker", "--queue", "jobs/q", "--jobdefs", "job.json", "--robots", "1", "--once"]);
        let ended = ended(worker.env("ACTA_FAILPOINT", format!("rename:{write}")).output().unwrap());
        if let Some(code) = ended.code {
            assert!(code == 0 && write > 4, "write {write}: {ended:?}");
            return;
        }
        fixture.ok(&format!("jobs cancel {parent} --force"));
        assert!(fixture.jobs().iter().all(|found| found.job.standing.state == acta::State::Cancelled), "write {write}");
        assert_eq!(fixture.json(&format!("jobs children {parent}")).len() + 1, fixture.jobs().len(), "write {write}");
        let spawns = acta_testkit::block_on(fixture.store().steps(acta::JobId::new(&parent).unwrap())).unwrap();
        assert_eq!(spawns.is_empty(), fixture.jobs().len() == 1, "write {write}: the parent knows of its spawn");
    }
}
