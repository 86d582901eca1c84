//! Promotion of a synchronous standby under two servers, two workers and a relay.

use std::collections::BTreeMap;

use acta_testkit::postgres::{Server, Stop, sql};
use serde_json::json;

use super::Served;
use crate::common::{Fixture, Running, until};

const JOBS: usize = 600;
const LANES: usize = 12;

#[test]
#[ignore = "slow, and needs PostgreSQL; runs in ./test full"]
fn a_promotion_loses_nothing_and_needs_no_restart() {
    let primary = Server::start(&[]);
    let standby = primary.standby();
    let admin = |script: &str| sql(&primary.url("postgres"), script).unwrap();
    admin("ALTER SYSTEM SET synchronous_standby_names = '*'");
    admin("SELECT pg_reload_conf()");
    until("the standby is synchronous", || admin("SELECT sync_state FROM pg_stat_replication") == ["sync"]);
    let url = format!(
        "postgres://postgres@127.0.0.1:{},127.0.0.1:{}/postgres?target_session_attrs=read-write",
        primary.port(),
        standby.port()
    );
    let fixture = Fixture::on("postgres");
    admin(&fixture.ok("outbox ddl --for postgres"));
    fixture.ok(&format!("migrate --database-url {url}"));
    fixture.shell(r#"echo "$(cat)" >>done"#, r#", "queue": "t", "lease": "5s""#);
    let servers = [(); 2].map(|()| Served::start(&fixture, &["--database-url", &url]));
    let worker = "worker --queue transactions/t --robots 3 --jobdefs job.json";
    let mut processes = [worker, worker, &format!("outbox relay --source {url}")]
        .map(|line| Running(fixture.command(&["--database-url", &url]).args(line.split(' ')).spawn().unwrap()));
    let produce = |number: usize| {
        let lane = (number % LANES).to_string();
        let Some(server) = servers.get(number % 3) else {
            return sql(&url, &format!("INSERT INTO acta_outbox (namespace, name, payload, lane, dedup_key) VALUES ('transactions/t', 'work', '{number}', '{lane}', '{number}')")).is_ok();
        };
        let item =
            json!({ "name": "work", "payload": number, "lane": lane, "key": number.to_string(), "unique": true });
        server.send("POST Q/items", &[], &json!({ "items": [item] }).to_string()).status < 300
    };
    let done = || std::fs::read_to_string(fixture.path().join("done")).unwrap_or_default();
    std::thread::scope(|scope| {
        let producer =
            scope.spawn(|| (0..JOBS).for_each(|number| until("the job is acknowledged", || produce(number))));
        until("work is under way", || done().lines().count() > JOBS / 10);
        primary.stop(Stop::Immediate);
        assert!(!producer.is_finished());
        sql(&standby.url("postgres"), "SELECT pg_promote()").unwrap();
    });
    until("every job succeeds", || servers[0].send("GET Q", &[], "").json["statuses"] == json!({ "successful": JOBS }));
    let mut lanes = BTreeMap::<_, Vec<usize>>::new();
    for number in done().lines().map(|line| line.parse::<usize>().unwrap()) {
        lanes.entry(number % LANES).or_default().push(number);
    }
    for (lane, mut order) in lanes {
        // A job whose lease was lost runs again, but before the next of its lane.
        order.dedup();
        assert_eq!(order, (lane..JOBS).step_by(LANES).collect::<Vec<_>>());
    }
    assert!(processes.iter_mut().all(|process| process.0.try_wait().unwrap().is_none()));
}
