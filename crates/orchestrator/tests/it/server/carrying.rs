//! An add that carries the claim of a waiting poll.

use std::io::Write as _;
use std::net::TcpStream;
use std::sync::atomic::{AtomicU32, Ordering};
use std::thread::{Scope, ScopedJoinHandle, scope};

use acta_testkit::postgres::sql;
use serde_json::{Value, json};

use super::Served;
use super::blocking::{keep_open, until_blocked};
use crate::common::{Fixture, until};

const DATABASES: [&str; 2] = ["sqlite", "postgres"];

fn new_key() -> String {
    static NEXT: AtomicU32 = AtomicU32::new(0);
    format!("key-{}", NEXT.fetch_add(1, Ordering::Relaxed))
}

fn count(server: &Served, metric: &str) -> u64 {
    let metrics = server.send("GET /metrics", &[], "").text;
    let line = metrics.lines().find(|line| line.starts_with(metric));
    line.map_or(0, |line| line.rsplit(' ').next().unwrap().parse().unwrap())
}

/// Starts a poll for jobs named `a`, and returns once it has looked at the queue.
fn poll<'s>(scope: &'s Scope<'s, '_>, server: &'s Served, key: &str, wait: &str) -> ScopedJoinHandle<'s, Value> {
    send_poll(scope, server, "POST Q/claim", key, &json!({ "robot": "r", "names": ["a"], "wait": wait }))
}

fn send_poll<'s>(
    scope: &'s Scope<'s, '_>,
    server: &'s Served,
    route: &'static str,
    key: &str,
    body: &Value,
) -> ScopedJoinHandle<'s, Value> {
    let (key, body) = (key.to_owned(), body.to_string());
    let looks = || ["claim", "outlooks"].map(|verb| count(server, &format!(r#"acta_calls_total{{verb="{verb}"}}"#)));
    let before = looks();
    let poll = scope.spawn(move || server.send(route, &[("idempotency-key", &key)], &body).json);
    until("the poll has looked", || looks() != before);
    poll
}

fn add(server: &Served, headers: &[(&str, &str)], items: &Value) -> Value {
    let answer = server.send("POST Q/items", headers, &json!({ "items": items }).to_string());
    assert_eq!(answer.status, 200, "{answer:?}");
    answer.json["items"].clone()
}

#[test]
#[ignore = "needs PostgreSQL"]
fn a_waiting_poll_gets_a_new_job_without_a_call_of_its_own() {
    for (provider, is_keyed) in DATABASES.into_iter().flat_map(|provider| [(provider, true), (provider, false)]) {
        let fixture = Fixture::on(provider);
        let (server, mut jobs) = (Served::start(&fixture, &[]), 0);
        let claims = || count(&server, r#"acta_calls_total{verb="claim"}"#);
        // A poll also claims on its own when it begins, and from time to time.
        until("an add carries the claim", || {
            let (claim_key, add_key) = (new_key(), new_key());
            let headers = Vec::from_iter(is_keyed.then_some(("idempotency-key", add_key.as_str())));
            scope(|scope| {
                let (waiting, before) = (poll(scope, &server, &claim_key, "30s"), claims());
                let added = add(&server, &headers, &json!([{ "name": "a", "payload": jobs }]));
                let (claimed, after) = (waiting.join().unwrap()["items"].clone(), claims());
                assert_eq!([&claimed[0]["id"], &claimed[0]["payload"]], [&added[0]["id"], &json!(jobs)], "{provider}");
                assert_eq!([&added[0]["state"], &claimed[0]["fence"]], [&json!("ready"), &json!(1)]);
                jobs += 1;
                assert_eq!(count(&server, "acta_jobs_claimed_total"), jobs);
                let repeated = poll(scope, &server, &claim_key, "30s").join().unwrap();
                assert_eq!(repeated["items"][0]["id"], added[0]["id"], "the claim has left its receipt");
                after == before
            })
        });
    }
}

#[test]
#[ignore = "needs PostgreSQL"]
fn a_carried_claim_follows_the_rules_and_leaves_the_rest_to_others() {
    for provider in DATABASES {
        let fixture = Fixture::on(provider);
        let (server, other) = (Served::start(&fixture, &[]), Served::start(&fixture, &[]));
        fixture.ok("limits set all --queue transactions/t --concurrency 2");
        scope(|scope| {
            let first = poll(scope, &server, "first", "30s");
            let items = json!([{ "name": "b" }, { "name": "a" }, { "name": "a" }]);
            let added = add(&server, &[], &items);
            assert_eq!(first.join().unwrap()["items"][0]["id"], added[1]["id"], "{provider}");
            assert_eq!(poll(scope, &other, "second", "30s").join().unwrap()["items"][0]["id"], added[2]["id"]);

            let beyond_the_limit = poll(scope, &server, "third", "1s");
            add(&server, &[], &json!([{ "name": "a" }]));
            assert_eq!(beyond_the_limit.join().unwrap()["items"][0], Value::Null);
        });
        assert_eq!(server.ok("GET Q", "")["states"]["claimed"], 2);
    }
}

#[test]
#[ignore = "needs PostgreSQL"]
fn a_refused_add_leaves_the_poll_waiting() {
    for provider in DATABASES {
        let fixture = Fixture::on(provider);
        let (server, key) = (Served::start(&fixture, &[]), [("idempotency-key", "used")]);
        add(&server, &key, &json!([{ "name": "b" }]));
        scope(|scope| {
            let waiting = poll(scope, &server, "poll", "30s");
            let refused = server.send("POST Q/items", &key, r#"{"items": [{"name": "a"}]}"#);
            assert!(refused.text.contains("a different request"), "{provider}: {refused:?}");
            let added = add(&server, &[], &json!([{ "name": "a" }]));
            assert_eq!(waiting.join().unwrap()["items"][0]["id"], added[0]["id"]);
        });
    }
}

#[test]
fn a_job_with_a_lane_and_a_poll_on_several_queues_get_a_claim_of_their_own() {
    let fixture = Fixture::on("sqlite");
    let server = Served::start(&fixture, &[]);
    let claims = || count(&server, r#"acta_calls_total{verb="claim"}"#);
    for (queues, job) in [(&["transactions/t"][..], json!({ "lane": "l" })), (&["transactions/t", "jobs/b"], json!({}))]
    {
        let queues: Vec<_> = queues.iter().map(|queue| json!({ "queue": queue })).collect();
        let body = json!({ "robot": "r", "queues": queues, "wait": "30s" });
        scope(|scope| {
            let (waiting, before) = (send_poll(scope, &server, "POST /claim", &new_key(), &body), claims());
            let added = add(&server, &[], &json!([job]));
            assert_eq!(waiting.join().unwrap()["items"][0]["id"], added[0]["id"]);
            assert!(claims() > before, "{body}");
        });
    }
}

#[test]
#[ignore = "needs PostgreSQL"]
fn a_claim_that_fails_does_not_fail_the_add() {
    for provider in DATABASES {
        let fixture = Fixture::on(provider);
        let server = Served::start(&fixture, &[]);
        add(&server, &[], &json!([{ "name": "b" }]));
        if let Some(url) = fixture.database_url() {
            sql(&url, "ALTER TABLE acta.standing ADD CHECK (fence = 0)").unwrap();
        } else {
            let trigger = "CREATE TRIGGER no_claims BEFORE UPDATE ON acta_standing BEGIN SELECT RAISE(ABORT, ''); END";
            rusqlite::Connection::open(fixture.path().join("root/acta.db")).unwrap().execute_batch(trigger).unwrap();
        }
        scope(|scope| {
            let waiting = poll(scope, &server, "poll", "30s");
            assert_eq!(add(&server, &[], &json!([{ "name": "a" }]))[0]["created"], true);
            assert!(waiting.join().unwrap()["detail"].is_string(), "{provider}");
        });
        assert_eq!(server.ok("GET Q", "")["states"]["ready"], 2, "{provider}");
    }
}

#[test]
#[ignore = "needs PostgreSQL"]
fn a_lock_holds_up_only_the_add_or_the_claim_that_needs_it() {
    let fixture = Fixture::on("postgres");
    let server = Served::start(&fixture, &[]);
    server.add();
    scope(|scope| {
        let open = keep_open(&fixture, "SELECT acta.enqueue('transactions/t', '1', dedup_key => 'k')");
        let waiting = poll(scope, &server, "one", "30s");
        let blocked = scope.spawn(|| add(&server, &[], &json!([{ "name": "a", "dedupKey": "k" }])));
        until_blocked(&fixture);
        let added = add(&server, &[], &json!([{ "name": "a" }]));
        assert_eq!(waiting.join().unwrap()["items"][0]["id"], added[0]["id"]);
        assert!(!blocked.is_finished());
        drop(open);
    });
    fixture.ok("limits set all --queue transactions/t --concurrency 9");
    server.ok("POST Q/claim", r#"{"robot": "r", "count": 9}"#);
    scope(|scope| {
        let waiting = poll(scope, &server, "two", "30s");
        let open = keep_open(&fixture, "SELECT count(*) FROM acta.claim('transactions/t', 'sql')");
        let added = add(&server, &[], &json!([{ "name": "a" }]));
        drop(open);
        assert_eq!(waiting.join().unwrap()["items"][0]["id"], added[0]["id"]);
    });
}

#[test]
#[ignore = "needs PostgreSQL"]
fn a_claim_that_commits_after_its_workers_death_is_taken_back() {
    const WORKER: &str = "0123456789abc";
    let fixture = Fixture::on("postgres");
    let server = Served::start(&fixture, &[]);
    fixture.ok("limits set all --queue transactions/t --concurrency 9");
    server.add();
    let open = keep_open(&fixture, "SELECT count(*) FROM acta.claim('transactions/t', 'sql', names => '{none}')");
    let (address, body) = (server.url.trim_start_matches("http://"), r#"{"robot": "r"}"#);
    let mut client = TcpStream::connect(address).unwrap();
    let headers =
        format!("host: {address}\r\nidempotency-key: k\r\nacta-worker: {WORKER}\r\ncontent-type: application/json");
    let request = "POST /queues/transactions/t/claim HTTP/1.1";
    write!(client, "{request}\r\n{headers}\r\ncontent-length: {}\r\n\r\n{body}", body.len()).unwrap();
    until_blocked(&fixture);
    drop(client);
    assert_eq!(server.ok("POST /workers/deaths", &json!({ "workers": [WORKER] }).to_string())["count"], 0);
    drop(open);
    until("the job is taken back", || {
        let job = &fixture.jobs()[0].job.standing;
        job.fence == 1 && !job.state.is_held()
    });
}
