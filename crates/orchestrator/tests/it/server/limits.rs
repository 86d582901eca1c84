//! Concurrency and rate limits through the CLI, HTTP and SQL.

use std::process::Stdio;

use acta_core::{Random as _, Seeded, State};
use acta_testkit::scaled;

use super::Served;
use crate::common::{Fixture, PROVIDERS, Running, until};

#[test]
#[ignore = "needs PostgreSQL"]
fn every_claimer_obeys_a_limit_and_learns_its_name() {
    for fixture in PROVIDERS.map(Fixture::on) {
        fixture.ok("limits set tenants --queue transactions/t --by /a~1b/0 --concurrency 1");
        let server = Served::start(&fixture, &[]);
        // Pairs that fall into one partition.
        let payloads = [
            r#"{"a/b": ["é"]}"#,
            r#"{"a/b": ["\u00e9"]}"#,
            r#"{"a/b": [7]}"#,
            r#"{"a/b": {"0": "7"}}"#,
            r#"{"other": "\u0000"}"#,
            "3",
        ];
        let items = payloads.map(|payload| format!(r#"{{"payload": {payload}}}"#)).join(",");
        let added = server.ok("POST Q/items", &format!(r#"{{"items": [{items}]}}"#));
        let id = |index: usize| added["items"][index]["id"].as_str().unwrap();
        let claim = || server.send("POST Q/claim", &[], r#"{"robot": "r", "count": 9}"#);
        let claimed =
            || claim().json["items"].as_array().unwrap().iter().map(|item| item["id"].clone()).collect::<Vec<_>>();
        assert_eq!(claimed(), [0, 2, 4].map(id), "{}", fixture.provider());
        assert!(claim().headers["acta-limit"].to_str().unwrap().contains("tenants"));
        let refused = fixture.run(&["buildout", "claim", "--queue", "transactions/t", "--robot", "r"]);
        assert!(refused.code == Some(4) && refused.err.contains("tenants"), "{refused:?}");
        if let Some(url) = fixture.database_url() {
            assert_eq!(
                acta_testkit::postgres::sql(&url, "SELECT count(*) FROM acta.claim('transactions/t', 'r')").unwrap(),
                ["0"]
            );
        }
        let explanation = fixture.ok(&format!("jobs explain {}", id(1)));
        assert!(explanation.contains("tenants") && explanation.contains(id(0)), "{explanation}");
        fixture.ok("limits set tenants --queue transactions/t --partition 7 --concurrency 2");
        assert_eq!(claimed(), [id(3)]);
        server.ok("DELETE Q/limits/tenants", "");
        fixture.ok("limits set slow --queue transactions/t --rate 1/1h");
        assert_eq!(claimed(), [id(1)]);
        assert_eq!(claim().status, 204);
    }
}

#[test]
fn a_bad_limit_is_refused_with_the_expected_form() {
    let fixture = Fixture::new();
    for (flags, form) in [
        ("--by tenant --concurrency 1", "JSON pointer"),
        ("--rate fast", "/1m"),
        ("--rate 0/1s", "/1m"),
        ("--concurrency 0", "between 1 and"),
        ("--burst 2", "rate"),
    ] {
        let ended = fixture.run(&format!("limits set l --queue q {flags}").split(' ').collect::<Vec<_>>());
        assert!(ended.code == Some(2) && ended.err.to_lowercase().contains(&form.to_lowercase()), "{flags}: {ended:?}");
    }
}

#[test]
#[ignore = "slow, and needs PostgreSQL; runs in ./test full"]
fn killed_workers_neither_exceed_a_limit_nor_leak_a_slot() {
    for fixture in PROVIDERS.map(Fixture::on) {
        fixture.shell("sleep 0.05", r#", "queue": "q", "lease": "1s""#);
        let rows: Vec<_> = (0..scaled(45, 600)).map(|n| format!("t{}", n % 3)).collect();
        fixture.write("rows.csv", &format!("tenant\n{}", rows.join("\n")));
        fixture.ok("buildout add --queue q --job-name work --from rows.csv");
        fixture.ok("queues set --queue q --max-lost-leases 100");
        fixture.ok("limits set all --queue q --concurrency 5");
        fixture.ok("limits set each --queue q --by /tenant --concurrency 2");
        let start = || {
            Running(
                fixture
                    .command(&["worker", "--queue", "q", "--robots", "2", "--jobdefs", "job.json"])
                    .stdout(Stdio::null())
                    .stderr(Stdio::null())
                    .spawn()
                    .unwrap(),
            )
        };
        let (mut workers, mut random, store) = ([(); 8].map(|()| start()), Seeded::new(1), fixture.store());
        let mut killed_at = 0;
        until("every job succeeds", || {
            let jobs =
                acta_testkit::block_on(acta_core::interface::parts::contents(&*store, "queues/q".parse().unwrap()))
                    .unwrap()
                    .jobs;
            let leased: Vec<_> =
                jobs.values().filter(|job| job.standing.state.is_held()).map(|job| &job.identity.payload).collect();
            assert!(
                leased.len() <= 5
                    && leased.iter().all(|tenant| leased.iter().filter(|other| *other == tenant).count() <= 2),
                "{leased:?}"
            );
            let done = jobs.values().filter(|job| job.standing.state == State::Succeeded).count();
            if done >= killed_at + 3 {
                workers[usize::try_from(random.next_u64() % 8).unwrap()] = start();
                killed_at = done;
            }
            done == rows.len()
        });
        drop(workers);
        fixture.ok("buildout add --queue q --job-name work --from rows.csv --take repeats");
        assert_eq!(fixture.json("buildout claim --queue q --robot r --count 9").len(), 5);
    }
}
