//! Finding a job by its key, and waiting over HTTP.

use serde_json::json;

use super::Served;
use super::access::token;
use super::remote::Desktop;
use crate::common::{Fixture, PROVIDERS};

#[test]
#[ignore = "needs PostgreSQL"]
fn a_long_poll_ends_with_a_change_on_another_server() {
    for fixture in PROVIDERS.map(Fixture::on) {
        let (watched, other) = (Served::start(&fixture, &[]), Served::start(&fixture, &[]));
        let id = other.ok("POST Q/items", r#"{"items": [{}]}"#)["items"][0]["id"].as_str().unwrap().to_owned();
        other.ok("POST Q/claim", r#"{"robot": "r"}"#);
        let get = |query: &str| watched.send(&format!("GET /jobs/{id}?{query}"), &[], "");
        assert_eq!(get("wait=2m").status, 400);
        let first = get("wait=50ms");
        let seen = format!("wait=60s&seen={}", first.headers["acta-version"].to_str().unwrap());
        std::thread::scope(|scope| {
            let (change, end) = (scope.spawn(|| get(&seen)), scope.spawn(|| get("wait=60s")));
            other.send(&format!("POST /jobs/{id}/progress"), &[], r#"{"robot": "r", "fence": 1, "text": "half"}"#);
            assert_eq!(change.join().unwrap().json["progress"], "half");
            let settlement = json!({"id": id, "fence": 1, "outcome": "succeeded", "output": 7});
            other.ok("POST Q/settle", &json!({"robot": "r", "settlements": [settlement]}).to_string());
            assert_eq!(end.join().unwrap().json["output"], 7);
        });
    }
}

#[test]
#[ignore = "needs PostgreSQL"]
fn a_token_follows_only_the_jobs_that_it_has_added() {
    for fixture in PROVIDERS.map(Fixture::on) {
        let both = "--grant add=transactions/t --grant follow=transactions/t";
        let tokens = [format!("one {both}"), format!("two {both}"), "three --grant add".into()]
            .map(|line| token(&fixture, &line));
        let server = Served::start(&fixture, &[]);
        let send = |token: &str, line: &str, body: &str| server.send(line, &[("authorization", token)], body);
        for (adder, token) in tokens.iter().enumerate() {
            let added = send(token, "POST Q/items", r#"{"items": [{}]}"#).json;
            let path = format!("GET /jobs/{}", added["items"][0]["id"].as_str().unwrap());
            for ((reader, token), rest) in
                tokens.iter().enumerate().flat_map(|of| [(of, "?wait=10ms"), (of, "/signals")])
            {
                let answer = send(token, &format!("{path}{rest}"), "");
                assert_eq!(answer.status, if adder == reader && adder < 2 { 200 } else { 403 }, "{answer:?}");
                assert!(!answer.text.contains("follower"));
            }
            for line in [&format!("{path}/steps"), "GET Q/items", "GET Q"] {
                assert_eq!(send(token, line, "").status, 403, "{line}");
            }
        }
        let desk = Desktop::new(&fixture, &server.url, &format!("desk {both}"));
        let id = desk.expect(0, "buildout add --queue transactions/t");
        assert_eq!(send(&format!("Bearer {}", desk.token), &format!("GET /jobs/{}", id.trim()), "").status, 200);
        assert_eq!(send(&tokens[2], "POST Q/items", r#"{"items": [{"follower": "one"}]}"#).status, 400);
    }
}

#[test]
fn a_finished_job_shows_its_unread_signals() {
    let fixture = Fixture::new();
    let server = Served::start(&fixture, &[]);
    let id = server.ok("POST Q/items", r#"{"items": [{}]}"#)["items"][0]["id"].as_str().unwrap().to_owned();
    server.ok(&format!("POST /jobs/{id}/signal"), r#"{"name": "say", "payload": "<b>late"}"#);
    let (show, page) = (format!("jobs show {id}"), || server.send(&format!("GET /ui/jobs/{id}"), &[], "").text);
    assert!(!fixture.ok(&show).contains("unread") && !page().contains("Unread signals"), "it may still take it");
    fixture.ok(&format!("jobs cancel {id}"));
    let unread = json!([{"name": "say", "payload": "<b>late"}]);
    assert_eq!(server.ok(&format!("GET /jobs/{id}/signals"), "")["items"], unread);
    let shown: serde_json::Value = serde_json::from_str(&fixture.ok(&format!("{show} --json"))).unwrap();
    assert_eq!((&shown["id"], &shown["unreadSignals"]), (&json!(id), &unread));
    assert!(fixture.ok(&show).contains(r#"unread       signal say "<b>late""#));
    assert!(page().contains("Unread signals") && !page().contains("<b>late"));
}

#[test]
fn a_job_is_shown_although_its_unread_signal_cannot_be_decrypted() {
    let fixture = Fixture::new();
    let id = fixture.ok("jobs add --queue plain/q --payload 1").trim().to_owned();
    fixture.ok(&format!(r#"jobs signal {id} --name say --payload {{"acta.encrypted":"x"}}"#));
    fixture.ok(&format!("jobs cancel {id}"));
    assert!(fixture.ok(&format!("jobs show {id}")).contains(r#"signal say {"acta.encrypted":"x"}"#));
}

#[test]
fn a_key_names_only_a_job_that_the_token_may_know() {
    let fixture = Fixture::new();
    let follows = "--grant add=transactions/t --grant follow=transactions/t";
    let [one, two, signaller, adder, admin] = [
        &format!("one {follows}"),
        &format!("two {follows}"),
        "signaller --grant signal=plain/other",
        "adder --grant add",
        "admin --role operator",
    ]
    .map(|line| token(&fixture, line));
    let server = Served::start(&fixture, &[]);
    let add = |token: &str, queue: &str, name: &str| {
        let body = json!({"items": [{"key": "a/b c", "name": name}]}).to_string();
        server.send(&format!("POST {queue}/items"), &[("authorization", token)], &body).json["items"][0]["id"].clone()
    };
    let look_up = |token: &str, more: &str| {
        let answer = server.send(&format!("GET /lookup?key=a%2Fb+c{more}"), &[("authorization", token)], "");
        if answer.status == 200 { answer.json["id"].clone() } else { json!(answer.status) }
    };
    let (first, other) = (add(&one, "Q", "charge"), add(&admin, "/queues/plain/other", "ship"));
    assert_eq!(
        [&one, &two, &signaller, &adder].map(|token| look_up(token, "")),
        [first.clone(), json!(404), other.clone(), json!(403)]
    );
    assert_eq!(
        ["", "&queue=plain/other", "&name=charge", "&name=none"].map(|more| look_up(&admin, more)),
        [json!(409), other, first, json!(404)]
    );
}

#[test]
fn a_stopping_worker_ends_only_its_own_polls() {
    let fixture = Fixture::new();
    let server = Served::start(&fixture, &[]);
    let (stopping, staying) = ([("acta-worker", "0123456789abc")], [("acta-worker", "0123456789abd")]);
    let poll = |worker| server.send("POST Q/claim", worker, r#"{"robot": "r", "wait": "60s"}"#).status;
    std::thread::scope(|scope| {
        let (ended, kept) = (scope.spawn(|| poll(&stopping)), scope.spawn(|| poll(&staying)));
        assert_eq!(server.send("POST /workers/stopping", &stopping, "").status, 204);
        assert_eq!(ended.join().unwrap(), 204);
        server.add();
        assert_eq!(kept.join().unwrap(), 200);
    });
}
