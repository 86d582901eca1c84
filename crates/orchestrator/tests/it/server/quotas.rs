//! Shared limits, holds and full queues through the CLI, HTTP, SQL and an outbox.

use serde_json::json;

use super::Served;
use super::access::token;
use crate::common::{Fixture, Running, until};

#[test]
fn a_shared_limit_is_changed_in_all_its_queues() {
    let fixture = Fixture::new();
    let limits = || {
        let limits = fixture.json("limits list").into_iter().filter(|limit| limit["name"] == "api");
        json!(limits.map(|limit| json!([limit["queue"], limit["windows"], limit["sharedWith"]])).collect::<Vec<_>>())
    };
    fixture.ok("limits set api --queue plain/a --share-with b --window 1/1s");
    fixture.ok("limits set api --queue plain/c --share-with b --window 2/1s");
    fixture.ok("limits set api --queue plain/a --window 3/1s");
    fixture.ok("limits set own --queue plain/d --concurrency 1");
    let clash = fixture.run(&["limits", "set", "api", "--queue=plain/a", "--share-with=d", "--window=4/1s"]);
    assert!(clash.code == Some(2) && clash.err.contains("plain/d") && clash.err.contains("overlaps"), "{clash:?}");
    assert_eq!(
        limits(),
        json!([["a", ["3/1s"], ["b", "c"]], ["b", ["3/1s"], ["a", "c"]], ["c", ["3/1s"], ["a", "b"]]])
    );
    fixture.ok("limits delete api --queue plain/b");
    assert_eq!(limits(), json!([["a", ["3/1s"], ["c"]], ["c", ["3/1s"], ["a"]]]));

    let (own, server) =
        (token(&fixture, "own --grant operate=plain/a --grant operate=plain/b"), Served::start(&fixture, &[]));
    for (line, body) in [
        ("PUT /queues/plain/a/limits/api", r#"{"concurrency": 1}"#),
        ("PUT /queues/plain/b/limits/api", r#"{"concurrency": 1, "sharedWith": ["a"]}"#),
        ("DELETE /queues/plain/a/limits/api", ""),
        ("DELETE /queues/plain/a/limits/api/hold", ""),
    ] {
        assert_eq!(server.send(line, &[("authorization", &own)], body).status, 403, "{line}");
    }
    fixture.ok("queues delete --queue plain/c");
    fixture.ok("limits set api --queue plain/a --window 5/1s");
    assert_eq!(limits(), json!([["a", ["5/1s"], null]]));
}

#[test]
fn only_the_holder_of_a_job_holds_its_limit_and_an_operator_ends_that() {
    let fixture = Fixture::new();
    let server = Served::start(&fixture, &[]);
    let (first, second) = (server.add(), server.add());
    let claim = || server.send("POST Q/claim", &[], r#"{"robot": "r"}"#);
    let hold = |id: &str, fields: &str| {
        server.send(&format!("POST /jobs/{id}/hold"), &[], &format!(r#"{{"robot": "r", {fields}}}"#)).json
    };
    claim();
    assert_eq!(hold(&first, r#""fence": 1, "duration": "1h""#)["code"], "refused");
    fixture.ok("limits set api --queue transactions/t --share-with other --concurrency 9");
    assert_eq!(hold(&first, r#""fence": 2, "duration": "1h""#)["code"], "lease-lost");
    assert_eq!(hold(&second, r#""fence": 0, "duration": "1h""#)["code"], "lease-lost");
    assert_eq!(hold(&first, r#""fence": 1, "duration": "32d""#)["code"], "invalid");
    let until = hold(&first, r#""fence": 1, "duration": "1h""#)["until"].as_str().unwrap().to_owned();
    assert!(claim().headers["acta-limit"].to_str().unwrap().contains(&until));
    assert!(fixture.ok(&format!("jobs explain {second}")).contains("limit api is held by a handler"));
    fixture.ok("limits resume api --queue transactions/other");
    assert_eq!(claim().json["items"][0]["id"], second);
}

#[test]
#[ignore = "needs PostgreSQL"]
fn a_full_queue_can_be_retried_and_its_outbox_rows_wait() {
    let fixture = Fixture::on("postgres");
    fixture.ok("queues set --queue transactions/t --max-backlog 1");
    let (server, url) = (Served::start(&fixture, &[]), fixture.database_url().unwrap());
    let sql = |script: &str| acta_testkit::postgres::sql(&url, script);
    let enqueue = r#"SELECT id FROM acta.enqueue('transactions/t', '1', metadata => '{"a": "b"}', cost => 2)"#;
    let first = sql(enqueue).unwrap().remove(0);
    let shown = server.ok(&format!("GET /jobs/{first}"), "");
    assert_eq!(json!([shown["metadata"], shown["cost"]]), json!([{ "a": "b" }, 2]));
    assert!(format!("{:?}", sql(enqueue).unwrap_err()).contains("is full"));
    let add = || server.send("POST Q/items", &[("idempotency-key", "k")], r#"{"items": [{}]}"#);
    let refused = add();
    assert!(refused.status == 429 && refused.json["code"] == "queue-full" && refused.headers["retry-after"] == "1");
    fixture.ok(&format!("jobs cancel {first}"));
    assert_eq!((add().status, add().status), (200, 200));

    sql(&fixture.ok("outbox ddl --for postgres")).unwrap();
    sql("INSERT INTO acta_outbox (namespace, payload) VALUES ('transactions/t', '1'), ('other', '2')").unwrap();
    let _relay = Running(fixture.start(&["outbox", "relay", "--source", &url]));
    let staged = || sql("SELECT namespace FROM acta_outbox").unwrap();
    until("the other queue's row is delivered", || staged() == ["transactions/t"]);
    fixture.ok("queues set --queue transactions/t --max-backlog none");
    until("the waiting row is delivered", || staged().is_empty());
    assert_eq!(fixture.jobs().len(), 4);
}

#[test]
fn a_queue_that_joins_a_limit_takes_over_its_partitions() {
    let fixture = Fixture::new();
    fixture.ok("limits set api --queue a --by /t --concurrency 9");
    fixture.ok("limits set api --queue a --partition north --concurrency 1");
    fixture.ok("limits set api --queue b --by /t --concurrency 5 --share-with a");
    let north: Vec<_> = fixture.json("limits list").iter().map(|limit| limit["partitions"]["north"].clone()).collect();
    assert_eq!(north, vec![json!({ "concurrency": 1 }); 2]);
}
