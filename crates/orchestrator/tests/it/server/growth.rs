//! A server with many queues, much to prune, or large jobs.

use acta_testkit::block_on;
use acta_testkit::postgres::{Server, sql};
use acta_testkit::work::{Meter as _, PostgresMeter};
use serde_json::{Value, json};

use super::{Served, send_to};
use crate::common::{Fixture, until};

/// The routes on PostgreSQL, without the background work of `serve`, which would be counted with a slow request.
struct Metered {
    url: String,
    meter: PostgresMeter,
    _owned: (tokio::runtime::Runtime, Server),
}

impl Metered {
    fn start() -> Self {
        let (postgres, runtime) = (PostgresMeter::server(), tokio::runtime::Runtime::new().unwrap());
        let ledger = runtime.block_on(acta::Ledger::migrate_and_open(&postgres.url("postgres"))).unwrap();
        let router: axum::Router = acta_server::Server::new(&ledger).allow_anonymous(true).router();
        let listener = runtime.block_on(tokio::net::TcpListener::bind("127.0.0.1:0")).unwrap();
        let url = format!("http://{}", listener.local_addr().unwrap());
        runtime.spawn(async { axum::serve(listener, router).await });
        Self { url, meter: PostgresMeter::new(&postgres.url("postgres")), _owned: (runtime, postgres) }
    }

    /// The answer and its statements. The lowest of several counts is free of those that refresh a cache.
    fn post(&self, path: &str, headers: &[(&str, &str)], body: &Value) -> (Value, u64) {
        let body = body.to_string();
        // This request reads the tokens again, if that is due.
        send_to(&self.url, "GET /schedules", &[], "").unwrap();
        block_on(self.meter.take());
        let answer = send_to(&self.url, &format!("POST {path}"), headers, &body).unwrap();
        assert_eq!(answer.status, 200, "{answer:?}");
        (answer.json, block_on(self.meter.take()).statements)
    }
}

#[test]
#[ignore = "slow, and needs PostgreSQL; runs in ./test full"]
fn overviews_and_maintenance_send_no_statement_per_queue() {
    let postgres = PostgresMeter::server();
    let fixture = Fixture::on_server(&postgres.url("postgres"));
    fixture.ok("migrate");
    let url = fixture.database_url().unwrap();
    let meter = PostgresMeter::new(&url);
    sql(&url, "SELECT acta.enqueue('jobs/q' || n, '1') FROM generate_series(1, 200) n").unwrap();
    sql(&url, "UPDATE acta.namespaces SET paused = ns % 2 = 0").unwrap();
    for path in ["/queues", "/workers", "/metrics", "/ui", "/ui/queues"] {
        // A new server has nothing cached, and begins with a round of maintenance.
        block_on(meter.take());
        let server = Served::start(&fixture, &[]);
        server.ok(&format!("GET {path}"), "");
        let maintained = "SELECT 1 FROM pg_stat_statements WHERE query ~ 'SELECT.*acta._purge[(]'";
        until("maintenance has run", || !sql(&url, maintained).unwrap().is_empty());
        let work = block_on(meter.take());
        assert!(work.statements < 200, "{path}: {work:?}");
    }
}

#[test]
#[ignore = "slow, and needs PostgreSQL; runs in ./test full"]
fn adds_send_no_statement_per_item() {
    let server = Metered::start();
    let statements = |items: usize, is_unique: bool, is_idempotent: bool| {
        let count = |round| {
            let name = format!("{items}-{is_unique}-{is_idempotent}-{round}");
            let items: Vec<_> = (0..items)
                .map(|nth| json!({ "payload": 1, "key": format!("{name}-{nth}"), "unique": is_unique }))
                .collect();
            let headers = Vec::from_iter(is_idempotent.then_some(("Idempotency-Key", name.as_str())));
            server.post("/queues/jobs/q/items", &headers, &json!({ "items": items })).1
        };
        (0..8).map(count).min().unwrap()
    };
    let plain = statements(1, false, false);
    assert_eq!(statements(1, false, true), plain);
    assert_eq!(statements(500, true, false), plain + 1);
    assert_eq!(statements(500, true, true), plain + 1);
}

#[test]
#[ignore = "slow, and needs PostgreSQL; runs in ./test full"]
fn previews_and_selections_send_no_statement_per_job() {
    let server = Metered::start();
    let item = |nth: usize| json!({ "payload": 1, "key": nth.to_string(), "unique": true });
    let items = |count, item: &dyn Fn(usize) -> Value| json!({ "items": (0..count).map(item).collect::<Value>() });
    server.post("/queues/jobs/q/items", &[], &items(200, &item));
    let claimed = server.post("/queues/jobs/q/claim", &[], &json!({ "robot": "r", "count": 100 })).0["items"].take();
    let failure = |job: &Value| json!({ "id": job["id"], "fence": job["fence"], "outcome": "failed", "kind": "business", "message": "no" });
    let settlements: Value = claimed.as_array().unwrap().iter().map(failure).collect();
    server.post("/queues/jobs/q/settle", &[], &json!({ "robot": "r", "settlements": settlements }));

    let replacing = |nth: usize| json!({ "payload": 2, "dedupKey": (100 + nth).to_string(), "onDuplicate": "replace" });
    let dependent = |nth: usize| json!({ "payload": 1, "after": [claimed[nth]["id"]] });
    let chained = |nth: usize| {
        let after = Vec::from_iter(nth.checked_sub(1).map(|before| format!("extract{before}")));
        json!({ "payload": 1, "ref": format!("extract{nth}"), "after": after })
    };
    let ids =
        |count| json!({ "ids": (0..count).map(|nth: usize| &claimed[nth]["id"]).collect::<Vec<_>>(), "dryRun": true });
    let calls: [(_, _, &dyn Fn(usize) -> Value); 5] = [
        ("/queues/jobs/q/items/preview?replaceFailed=true", "replaced", &|count| items(count, &item)),
        ("/queues/jobs/q/items/preview", "replaced", &|count| items(count, &replacing)),
        ("/queues/jobs/q/items/preview", "new", &|count| items(count, &dependent)),
        ("/queues/jobs/q/items/preview", "new", &|count| items(count, &chained)),
        ("/jobs/bulk/restart", "matched", &ids),
    ];
    for (path, field, body) in calls {
        let statements = |count| {
            let counted = |_| {
                let (answer, statements) = server.post(path, &[], &body(count));
                assert_eq!(answer[field], count, "{path}");
                statements
            };
            (0..8).map(counted).min().unwrap()
        };
        let (few, many) = (statements(10), statements(100));
        assert!(many < few + 10, "{path}, {field}: {few} statements for 10 jobs, and {many} for 100");
    }
}

#[test]
#[ignore = "slow, and needs PostgreSQL; runs in ./test full"]
fn one_round_of_maintenance_prunes_everything_and_finishes_a_deletion() {
    for provider in ["sqlite", "postgres"] {
        let fixture = Fixture::on(provider);
        fixture.write("rows.jsonl", &"{\"payload\": 1}\n".repeat(5_000));
        for queue in ["a", "b"] {
            fixture.ok(&format!("buildout add --queue {queue} --from rows.jsonl"));
        }
        fixture.ok("queues set --queue a --retention 0s");
        let address = fixture.database_url().unwrap_or(format!("sqlite:{}/root/acta.db", fixture.path().display()));
        block_on(async {
            let ledger = acta::Ledger::open(&address).await.unwrap();
            let (jobs, action) = (ledger.jobs(), acta_core::interface::Action::Cancel { force: false });
            let query = acta_core::interface::JobQuery::new().queue(&"jobs/a".parse().unwrap());
            jobs.apply_all(jobs.select(query, &action, |_| true).await.unwrap().targets, &action).await.unwrap();
            // As if the process had been killed before it purged anything.
            ledger.store().delete_queue("jobs/b".parse().unwrap(), true).await.unwrap();
            ledger.maintain().await.unwrap();
            assert_eq!(ledger.storage().job_count().await, Ok(0));
        });
        let rows = match fixture.database_url() {
            Some(url) => sql(&url, "SELECT count(*) FROM acta.jobs").unwrap()[0].parse().unwrap(),
            None => rusqlite::Connection::open(fixture.path().join("root/acta.db"))
                .and_then(|db| db.query_row("SELECT count(*) FROM acta_jobs", [], |row| row.get::<_, i64>(0)))
                .unwrap(),
        };
        assert_eq!(rows, 0, "{provider}");
        fixture.ok("doctor");
    }
}

#[test]
#[ignore = "slow; runs in ./test full"]
fn commands_list_every_large_job_although_pages_are_short() {
    let fixture = Fixture::on("sqlite");
    fixture.write("rows.jsonl", &format!("{}\n", json!({ "lane": "a", "payload": "x".repeat(1_000_000) })).repeat(20));
    fixture.ok("buildout add --queue transactions/t --from rows.jsonl");
    for line in ["jobs list --limit 25", "lanes show a --queue transactions/t"] {
        let jobs = fixture.json(line);
        assert_eq!(jobs.iter().filter(|job| job["payload"].as_str().map(str::len) == Some(1_000_000)).count(), 20);
    }
    assert_eq!(fixture.json("jobs list --limit 18").len(), 18);
    let table = fixture.run(&["jobs", "list", "--limit", "19"]);
    assert!(table.out.lines().count() == 20 && table.err.contains("showing the newest 19"), "{}", table.err);
}

#[test]
#[ignore = "slow; runs in ./test full"]
fn successes_and_keys_are_set_apart_from_the_retention() {
    let fixture = Fixture::on("sqlite");
    let server = Served::start(&fixture, &[]);
    fixture.ok("queues set --queue transactions/t --success-retention 0s");
    let settings = server.ok("PATCH Q", r#"{"keyRetention": "0s"}"#)["settings"].take();
    assert_eq!(settings, json!({ "successRetention": "0s", "keyRetention": "0s" }));
    let add =
        || server.ok("POST Q/items", r#"{"items": [{"payload": 1, "dedupKey": "k"}]}"#)["items"][0]["created"].take();
    assert_eq!([add(), add()], [true, false].map(Value::Bool));
    let job = server.ok("POST Q/claim", r#"{"robot": "r"}"#)["items"][0].take();
    let settlement = json!({ "id": job["id"], "fence": job["fence"], "outcome": "succeeded" });
    server.ok("POST Q/settle", &json!({ "robot": "r", "settlements": [settlement] }).to_string());
    until("the job is pruned", || fixture.jobs().is_empty());
    assert_eq!(add(), true);
}
