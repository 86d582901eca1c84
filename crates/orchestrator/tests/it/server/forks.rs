//! Journals, forks and searches by metadata, over HTTP and on the command line.

use acta_core::{Clock as _, SystemClock};
use serde_json::{Value, json};

use super::Served;
use super::access::token;
use super::remote::Desktop;
use crate::common::{Fixture, PROVIDERS};

/// Adds a job with an input file, and runs it through the steps `a` and `b`.
fn finished_job(fixture: &Fixture, server: &Served) -> String {
    fixture.write("in.txt", "the input");
    let id = fixture.ok("buildout add --queue transactions/t --payload 1 --attach in.txt --metadata customer=acme");
    let id = id.trim();
    server.ok("POST Q/claim", r#"{"robot": "r"}"#);
    for name in ["a", "b"] {
        let step = json!({"robot": "r", "fence": 1, "name": name, "value": name.to_uppercase()});
        server.ok(&format!("POST /jobs/{id}/steps"), &step.to_string());
    }
    fixture.ok(&format!("buildout complete {id} --fence 1"));
    id.into()
}

fn members(rows: &[Value], name: &str) -> Value {
    rows.iter().map(|row| row[name].clone()).collect()
}

#[test]
#[ignore = "needs PostgreSQL"]
fn a_fork_through_a_server_has_its_steps_files_and_links_also_in_a_copy() {
    let [sqlite, file, postgres] = PROVIDERS.map(Fixture::on);
    let server = Served::start(&sqlite, &[]);
    let id = finished_job(&sqlite, &server);
    let desk = Desktop::new(&sqlite, &server.url, "desk --role operator");
    let line = format!("jobs fork {id} --from-step b --payload 2");
    assert_eq!(desk.expect(0, &format!("{line} --dry-run")), r#"a fork would run these again: "b""#);
    let fork = desk.expect(0, &format!("{line} --idempotency-key k"));
    assert_eq!(desk.expect(0, &format!("{line} --idempotency-key k")), fork);
    assert_eq!(sqlite.ok("audit").matches(&format!("fork {id} from \"b\" as {fork}")).count(), 1);
    drop(server);
    for (from, to) in [(&sqlite, &postgres), (&postgres, &file), (&file, &Fixture::on("sqlite"))] {
        from.ok(&format!("copy --from {} --to {}", from.location(), to.location()));
        let jobs = to.json("jobs list --metadata customer=acme");
        assert_eq!(members(&jobs, "payload"), json!([2, 1]), "{}", to.provider());
        assert_eq!(json!([jobs[0]["forkOf"], jobs[1]["forks"]]), json!([{"id": id, "step": "b"}, [fork]]));
        assert_eq!(members(&to.json(&format!("jobs steps {fork}")), "value"), json!(["A"]));
        to.ok(&format!("jobs attachments {fork} --save saved"));
        assert_eq!(to.read("saved/in.txt"), "the input");
    }
}

#[test]
fn a_fork_needs_the_rights_to_read_operate_and_add() {
    let fixture = Fixture::on("sqlite");
    let server = Served::start(&fixture, &[]);
    let line = format!("POST /jobs/{}/fork", finished_job(&fixture, &server));
    for (name, grants, status) in [
        ("reader", "--grant read --grant add", 403),
        ("stranger", "--role operator --queue transactions/other", 403),
        ("operator", "--role operator --queue transactions/t", 200),
    ] {
        let token = token(&fixture, &format!("{name} {grants}"));
        assert_eq!(server.send(&line, &[("authorization", &token)], r#"{"fromStep": "a"}"#).status, status, "{name}");
    }
    assert_eq!(fixture.jobs().len(), 2);
}

#[test]
fn a_queue_without_a_job_has_an_empty_page_and_a_bad_filter_is_refused() {
    let fixture = Fixture::new();
    let server = Served::start(&fixture, &[]);
    let line = "GET Q/items?metadata=%7B%22customer%22:%22acme%22%7D&status=succeeded,running&children=false";
    assert_eq!(server.ok(line, "")["items"], json!([]));
    let id = finished_job(&fixture, &server);
    server.add();
    assert_eq!(members(server.ok(line, "")["items"].as_array().unwrap(), "id"), json!([id]));
    assert_eq!(server.send("GET Q/items?metadata=acme", &[], "").status, 400);
}

#[test]
fn a_job_took_the_time_since_its_first_claim() {
    let fixture = Fixture::new();
    let id = fixture.ok("buildout add --queue transactions/t --payload 1");
    let server = Served::start(&fixture, &[]);
    server.ok("POST Q/claim", r#"{"robot": "r"}"#);
    let pause = json!({"id": id.trim(), "fence": 1, "outcome": "snooze", "until": SystemClock.now().plus_ms(1_000)});
    server.ok("POST Q/settle", &json!({"robot": "r", "settlements": [pause]}).to_string());
    server.ok("POST Q/claim", r#"{"robot": "r", "wait": "30s"}"#);
    fixture.ok(&format!("buildout complete {} --fence 2", id.trim()));
    let shown = fixture.ok(&format!("jobs show {}", id.trim()));
    let took = shown.lines().find_map(|line| line.strip_prefix("took")).unwrap();
    assert!(took.trim().trim_end_matches(" s").parse::<f64>().unwrap() >= 1.0, "{shown}");
}
