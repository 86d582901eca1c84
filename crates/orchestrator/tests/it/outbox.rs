//! `orchestrator outbox` with real relay processes, real databases and crashes.

mod checker;
mod examples;
mod grid;
mod relay;
mod reporting;
pub(crate) mod shop;
mod stalled;

use crate::common::until;

use std::process::Child;
use std::time::{Duration, Instant};

use crate::common::Fixture;

use acta_testkit::block_on;
use acta_testkit::postgres::{Database, Server, begin};
use checker::{arrived, faults};
use relay::Relay;
use shop::{KINDS, Shop, on_every_database};

on_every_database! {
    a_quarantined_row_is_requeued_with_a_new_payload,
    malformed_row_is_quarantined_then_requeued_or_discarded,
    rejected_row_blocks_only_its_lane,
    a_rejected_row_does_not_replace_a_newer_payload,
    a_replacing_row_discards_the_quarantined_row_that_it_replaces,
}

/// Relays repeatedly crash between the ledger's commit and the outbox delete. No job is duplicated, even one that was
/// pruned in the meantime.
#[test]
#[ignore = "slow, and needs PostgreSQL; runs in ./test full"]
fn crash_between_commit_and_delete_creates_no_duplicates() {
    let crashes: usize = acta_testkit::scaled(36, 200);
    for kind in KINDS {
        let fixture = Fixture::on("sqlite");
        let shop = Shop::new(&fixture, kind);
        let mut pruned = Vec::new();
        for number in 0..crashes.div_ceil(KINDS.len()) {
            shop.order(number, &format!("lane {number}"), true);
            let mut relay = Relay::start_with(&fixture, &shop, "100ms", &[("ACTA_FAILPOINT", "outbox-delivered")]);
            assert!(!relay.child.wait().unwrap().success(), "the relay should crash");
            if number == crashes / 4 {
                // Prune all jobs so far, leaving only their delivery keys.
                pruned = cancel_and_prune(&fixture);
            }
        }
        assert!(shop.left() > 0, "the last relay should crash before deleting");
        let _relay = Relay::start_with(&fixture, &shop, "1s", &[]);
        until("the outbox is empty", || shop.left() == 0);
        let mut all = pruned.clone();
        all.extend(arrived(&fixture));
        assert!(pruned.len() > crashes / 8, "too few jobs were pruned");
        assert_eq!(faults(&shop.orders(), &all), Vec::<String>::new());
    }
}

/// Cancels and prunes all jobs, and returns their orders.
fn cancel_and_prune(fixture: &Fixture) -> Vec<(usize, String)> {
    use acta_core::StoreExt as _;
    use acta_core::interface::{Action, JobQuery, Operation};
    let done = arrived(fixture);
    let store = fixture.store();
    let page = block_on(store.search(JobQuery::new().limit(1_000))).unwrap();
    let ids = page.jobs.iter().map(|found| found.job.identity.id.clone()).collect();
    let namespace: acta_core::Namespace = "transactions/orders".parse().unwrap();
    let settings = acta_core::QueueSettings { retention: Some(acta_core::Span::from_millis(0)), ..Default::default() };
    block_on(acta_testkit::fixture::set_defaults(&*store, namespace.clone(), settings)).unwrap();
    let cancel = Operation {
        namespace: namespace.clone(),
        ids,
        action: Action::Cancel { force: true },
        actor: None,
        reason: None,
    };
    block_on(store.operate(cancel)).unwrap();
    block_on(store.prune(namespace, 1_000)).unwrap();
    assert_eq!(arrived(fixture), [], "pruned");
    done
}

/// A row that commits late is still delivered and delays no other row. The application never waits for a relay.
fn late_commit_is_delivered(kind: &str, set_lock_timeout: &str) {
    let fixture = Fixture::on("sqlite");
    let shop = Shop::new(&fixture, kind);
    let _relay = Relay::start(&fixture, &shop);
    let late = shop.begin(
        "INSERT INTO orders (number, lane) VALUES (1, 'a');
         INSERT INTO acta_outbox (namespace, payload, lane) VALUES ('transactions/orders', '{\"order\": 1}', 'a')",
    );
    for number in 2..10 {
        shop.order(number, if number % 2 == 0 { "a" } else { "b" }, true);
    }
    until("the other rows are delivered", || arrived(&fixture).len() == 8);
    late.commit();
    until("the late row is delivered", || arrived(&fixture).len() == 9 && shop.left() == 0);
    // A stopped relay holds no locks on its rows in flight.
    let stopped = Relay::start(&fixture, &shop);
    for number in 20..40 {
        shop.order(number, "c", true);
        if number == 30 {
            stopped.signal("-STOP");
        }
    }
    shop.run(&format!(
        "{set_lock_timeout}; UPDATE acta_outbox SET options = NULL; DELETE FROM acta_outbox WHERE payload = 'no such'"
    ));
    // Resume the relay, because it may have been stopped while holding the ledger's write lock.
    stopped.signal("-CONT");
    until("all is delivered", || shop.left() == 0);
    assert_eq!(arrived(&fixture).len(), 29);
}

#[test]
#[ignore = "needs PostgreSQL"]
fn late_commit_is_delivered_on_postgres() {
    late_commit_is_delivered("postgres", "SET lock_timeout = '1s'");
}

#[test]
#[ignore = "needs MariaDB; runs in ./test full"]
fn late_commit_is_delivered_on_mysql() {
    late_commit_is_delivered("mysql", "SET innodb_lock_wait_timeout = 1");
}

/// A row that the application has locked is deleted once the lock is released.
#[test]
#[ignore = "needs MariaDB; runs in ./test full"]
fn locked_row_does_not_block_others() {
    let fixture = Fixture::on("sqlite");
    let shop = Shop::new(&fixture, "mysql");
    for (number, lane) in [(1, "a"), (2, "a"), (3, "b")] {
        shop.order(number, lane, true);
    }
    let locked = shop.begin("UPDATE acta_outbox SET options = '{}' WHERE id = 1");
    let relay = Relay::start(&fixture, &shop);
    until("the unlocked rows are deleted", || arrived(&fixture).len() == 3 && shop.left() == 1);
    let (before, begun) = (cpu_ms(&relay.child), Instant::now());
    std::thread::park_timeout(Duration::from_secs(1));
    let used = Duration::from_millis(cpu_ms(&relay.child) - before);
    assert!(used < begun.elapsed() / 3, "{used:?} of {:?}: the relay is busy-polling", begun.elapsed());
    locked.commit();
    until("the outbox is empty", || shop.left() == 0);
    assert_eq!(arrived(&fixture).iter().map(|(number, _)| *number).collect::<Vec<_>>(), [1, 2, 3]);
}

/// A transactional enqueue locks its key until the transaction ends. An outbox row with that key blocks its own queue,
/// but no other queue, however large the backlog.
#[test]
#[ignore = "needs PostgreSQL"]
fn locked_ledger_key_blocks_only_its_queue() {
    let fixture = Fixture::on("postgres");
    let (shop, ledger) = (Shop::new(&fixture, "sqlite"), fixture.database_url().unwrap());
    assert_eq!(fixture.run(&["migrate"]).code, Some(0));
    shop.stage(", dedup_key, lane", "'{\"order\": 1}', 'k', 'a'");
    shop.run(
        "INSERT INTO acta_outbox (namespace, payload, lane)
         WITH RECURSIVE s (n) AS (SELECT 2 UNION ALL SELECT n + 1 FROM s WHERE n < 1500)
         SELECT CASE WHEN n <= 1400 THEN 'transactions/orders' ELSE 'transactions/mails' END, '{\"order\": ' || n || '}', 'a' FROM s",
    );
    let mails = "SELECT count(*) FROM acta_outbox WHERE namespace = 'transactions/mails'";
    let held =
        begin(&ledger, "SELECT acta.enqueue('transactions/orders', '{\"order\": 0}', lane => 'a', dedup_key => 'k')");
    let _relay = Relay::start(&fixture, &shop);
    until("the other queue is served", || shop.run(mails)[0] == "0");
    assert_eq!(shop.left(), 1_400, "while the key is held");
    held.commit();
    until("the outbox is empty", || shop.left() == 0);
    let arrived: Vec<usize> =
        arrived(&fixture).iter().map(|(number, _)| *number).filter(|number| *number <= 1_400).collect();
    assert_eq!(arrived, std::iter::once(0).chain(2..=1_400).collect::<Vec<_>>(), "order 1 should be deduplicated");
}

fn a_quarantined_row_is_requeued_with_a_new_payload(kind: &str) {
    let fixture = Fixture::on("sqlite");
    let shop = Shop::new(&fixture, kind);
    shop.stage(", lane", "'{order: 7}', 'a'");
    let _relay = Relay::start(&fixture, &shop);
    until("the row is quarantined", || shop.count("status = 3") == 1);
    let url = shop.url();
    let requeue = ["outbox", "quarantine", "requeue", "--source", &url, "--id", "1", "--yes", "--payload"];
    for (payload, code) in [("{order: 8}", 2), (r#"{"order": 7}"#, 0)] {
        assert_eq!(fixture.run(&[&requeue[..], &[payload]].concat()).code, Some(code));
    }
    until("the corrected row is delivered", || shop.left() == 0);
    assert_eq!(arrived(&fixture), [(7, "a".into())]);
}

/// A malformed row is quarantined with a reason and does not block its lane. An operator can requeue or discard it.
fn malformed_row_is_quarantined_then_requeued_or_discarded(kind: &str) {
    let fixture = Fixture::on("sqlite");
    let shop = Shop::new(&fixture, kind);
    shop.stage(", lane, options", "'{\"order\": 1}', 'a', '{\"colour\": 1}'");
    shop.stage(", lane", "'no JSON', 'a'");
    shop.stage(", lane", "'{\"order\": 3}', 'a'");
    shop.stage(", lane", "'{\"order\": 4}', 'b'");
    let _relay = Relay::start(&fixture, &shop);
    until("the valid rows are delivered", || arrived(&fixture).len() == 2 && shop.left() == 2);
    let url = shop.url();
    let source = ["--source", url.as_str()];
    let command = |words: &[&str]| fixture.run(&[&["outbox"], words, &source[..]].concat());
    let status = command(&["status", "--json"]);
    assert!(status.out.contains("\"quarantined\":2"), "{status:?}");
    let listed = command(&["quarantine", "list"]);
    assert!(listed.out.contains("colour") && listed.out.contains("does not parse"), "{listed:?}");
    let refused = command(&["quarantine", "requeue", "--id", "1"]);
    assert_eq!(refused.code, Some(2), "{refused:?}");
    let dry = command(&["quarantine", "requeue", "--id", "1", "--dry-run"]);
    assert!(dry.code == Some(0) && shop.count("status = 3") == 2, "{dry:?}");
    shop.run("UPDATE acta_outbox SET options = NULL WHERE id = 1");
    let requeued = command(&["quarantine", "requeue", "--id", "1", "--yes"]);
    assert_eq!(requeued.code, Some(0), "{requeued:?}");
    until("the corrected row is delivered", || arrived(&fixture).len() == 3 && shop.left() == 1);
    let discarded = command(&["quarantine", "discard", "--lane", "a", "--yes", "--reason", "a test order"]);
    assert_eq!((discarded.code, shop.left()), (Some(0), 0), "{discarded:?}");
    let kept = command(&["quarantine", "list", "--discarded", "--json"]);
    for part in ["\"id\":2", "no JSON", "does not parse", "\"discardedBy\":\"operator\"", "a test order"] {
        assert!(kept.out.contains(part), "{part}: {kept:?}");
    }
    assert_eq!(kept.out.lines().count(), 1, "only the discarded row should be archived: {kept:?}");
    assert_eq!(command(&["quarantine", "discard", "--yes"]).code, Some(6));
    // Order is only guaranteed within a lane.
    let in_lane: Vec<_> = arrived(&fixture).iter().filter(|(_, lane)| lane == "a").map(|(number, _)| *number).collect();
    assert_eq!(in_lane, [3, 1]);
}

/// The lane resumes once the row is corrected.
fn rejected_row_blocks_only_its_lane(kind: &str) {
    let fixture = Fixture::on("sqlite");
    let shop = Shop::new(&fixture, kind);
    shop.stage(", name, lane", "'{\"order\": 0}', 'Ship', 'z'");
    let _relay = Relay::start(&fixture, &shop);
    until("the name is known", || arrived(&fixture).len() == 1);
    shop.stage(", name, lane", "'{\"order\": 1}', 'ship', 'a'");
    for number in 2..6 {
        shop.stage(
            ", name, lane",
            &format!("'{{\"order\": {number}}}', 'Ship', '{}'", if number == 4 { "b" } else { "a" }),
        );
    }
    until("the other lane flows", || arrived(&fixture).len() == 2);
    until("the row is deferred and its lane is parked", || {
        shop.count("status = 1") == 1 && shop.count("status = 2") == 3
    });
    assert_eq!(shop.run("SELECT fault FROM acta_outbox WHERE status = 1").len(), 1);
    shop.run("UPDATE acta_outbox SET name = 'Ship' WHERE status = 1");
    until("all rows are delivered", || shop.left() == 0);
    assert_eq!(arrived(&fixture).iter().map(|(number, _)| *number).collect::<Vec<_>>(), [0, 4, 1, 2, 3, 5]);
}

/// The later rows wait, in the same poll and in later ones, without counting as rejected.
fn a_rejected_row_does_not_replace_a_newer_payload(kind: &str) {
    let fixture = Fixture::on("sqlite");
    let shop = Shop::new(&fixture, kind);
    let stage = |order: usize, name: &str, key: &str| {
        let values = format!(r#"'{{"order": {order}}}', '{name}', '{order}', '{key}', '{{"onDuplicate": "replace"}}'"#);
        shop.stage(", name, lane, dedup_key, options", &values);
    };
    for (order, name, key) in [(0, "Ship", "z"), (1, "ship", "a"), (2, "Ship", "a")] {
        stage(order, name, key);
    }
    let _relay = Relay::start(&fixture, &shop);
    until("the first row is delivered", || arrived(&fixture).len() == 1);
    stage(3, "Ship", "a");
    stage(4, "Ship", "b");
    until("the later rows wait", || shop.left() == 3 && shop.count("status = 1 AND refusals = 0") == 2);
    shop.run("UPDATE acta_outbox SET name = 'Ship'");
    until("all rows are delivered", || shop.left() == 0);
    assert_eq!(arrived(&fixture).iter().map(|(number, _)| *number).collect::<Vec<_>>(), [0, 4, 3], "{kind}");
}

/// Only the earlier row with its queue and key goes.
fn a_replacing_row_discards_the_quarantined_row_that_it_replaces(kind: &str) {
    let fixture = Fixture::on("sqlite");
    let shop = Shop::new(&fixture, kind);
    let stage = |payload: &str, key: &str, on_duplicate: &str| {
        let values = format!(r#"'{payload}', '{key}', '{key}', '{{"onDuplicate": "{on_duplicate}"}}'"#);
        shop.stage(", lane, dedup_key, options", &values);
    };
    for key in ["a", "b", "A", "a"] {
        stage("{malformed}", key, "replace");
    }
    shop.run("UPDATE acta_outbox SET namespace = 'transactions/other' WHERE id = 4");
    let _relay = Relay::start(&fixture, &shop);
    until("the rows are quarantined", || shop.count("status = 3") == 4);
    stage(r#"{"order": 1}"#, "a", "replace");
    stage(r#"{"order": 2}"#, "b", "skip");
    until("the valid rows are delivered", || arrived(&fixture).len() == 2 && shop.left() == 3);
    assert_eq!(shop.count("id IN (2, 3, 4) AND message NOT IN (SELECT message FROM acta_outbox_discarded)"), 3);
    assert_eq!(shop.count("1 IN (SELECT d.id FROM acta_outbox_discarded d)"), 3, "{kind}");
}

/// The relay polls for the next batch while it delivers the current one.
#[test]
fn prefetched_row_does_not_overtake_a_rejected_row() {
    let fixture = Fixture::on("sqlite");
    let shop = Shop::new(&fixture, "sqlite");
    let mut relay = Relay::start(&fixture, &shop);
    shop.stage(", name, lane", "'{\"order\": 0}', 'Ship', 'z'");
    until("the name is known", || shop.left() == 0);
    relay.kill();
    shop.stage(", name, lane", "'{\"order\": 1}', 'ship', 'a'");
    // Enough rows to fill one poll.
    shop.run(&format!(
        "INSERT INTO acta_outbox (namespace, payload, lane)
         WITH RECURSIVE s (n) AS (SELECT 1 UNION ALL SELECT n + 1 FROM s WHERE n < {})
         SELECT 'transactions/orders', '{{\"order\": 9}}', 'b' FROM s",
        acta_core::loops::relay::MAX_TAKEN
    ));
    shop.stage(", name, lane", "'{\"order\": 2}', 'Ship', 'a'");
    let _relay = Relay::start(&fixture, &shop);
    until("the row is deferred and its lane is parked", || {
        shop.count("status = 1") == 1 && shop.count("status = 2") == 1 && shop.left() == 2
    });
    shop.run("UPDATE acta_outbox SET name = 'Ship' WHERE status = 1");
    until("all rows are delivered", || shop.left() == 0);
    let mut numbers: Vec<usize> = arrived(&fixture).iter().map(|(number, _)| *number).collect();
    numbers.retain(|number| *number != 9);
    assert_eq!(numbers, [0, 1, 2]);
}

#[test]
#[ignore = "slow, and needs PostgreSQL; runs in ./test full"]
fn manually_deleted_head_does_not_strand_its_lane() {
    for kind in KINDS {
        let fixture = Fixture::on("sqlite");
        let shop = Shop::new(&fixture, kind);
        shop.stage(", name, lane", "'{\"order\": 0}', 'Ship', 'z'");
        let _relay = Relay::start(&fixture, &shop);
        until("the name is known", || arrived(&fixture).len() == 1);
        shop.stage(", name, lane", "'{\"order\": 1}', 'ship', 'a'");
        until("the row is deferred", || shop.count("status = 1") == 1);
        shop.stage(", name, lane", "'{\"order\": 2}', 'Ship', 'a'");
        until("the next row is parked", || shop.count("status = 1") == 1 && shop.count("status = 2") == 1);
        shop.run("DELETE FROM acta_outbox WHERE status = 1");
        until("the parked row is delivered", || arrived(&fixture).len() == 2 && shop.left() == 0);
    }
}

/// During a ledger outage the relay uses little CPU and counts no rejections against rows.
#[test]
#[ignore = "slow, and needs PostgreSQL; runs in ./test full"]
fn relay_waits_out_a_ledger_outage() {
    use acta_testkit::postgres::Stop;
    let server = Server::start(&[]);
    let database = Database::new(&server.url("postgres"), None);
    let url = database.url();
    let fixture = Fixture::on("sqlite");
    let shop = Shop::new(&fixture, "sqlite");
    let environment = [("TS_QUEUE_PROVIDER", "postgres"), ("DATABASE_URL", url.as_str())];
    let relay = Relay::start_with(&fixture, &shop, "2s", &environment);
    shop.order(1, "a", true);
    until("the first row is delivered", || shop.left() == 0);
    server.stop(Stop::Immediate);
    for number in 2..50 {
        shop.order(number, if number % 2 == 0 { "a" } else { "b" }, true);
    }
    let (before, down) =
        (cpu_ms(&relay.child), Duration::from_secs(if std::env::var_os("ACTA_LONG").is_some() { 60 } else { 6 }));
    std::thread::park_timeout(down);
    let used = Duration::from_millis(cpu_ms(&relay.child) - before);
    assert!(used < down / 10, "{used:?} of {down:?}");
    assert_eq!((shop.count("status = 3"), shop.count("refusals > 0"), shop.left()), (0, 0, 48));
    server.resume();
    until("all rows are delivered", || shop.left() == 0);
    let store = block_on(url.parse::<acta_store::Address>().unwrap().open(std::sync::Arc::new(acta_core::SystemClock)))
        .unwrap();
    let page = block_on(store.search(acta_core::interface::JobQuery::new().limit(100))).unwrap();
    assert_eq!(page.jobs.len(), 49);
}

/// The CPU time that a process has used.
fn cpu_ms(child: &Child) -> u64 {
    let stat = std::fs::read_to_string(format!("/proc/{}/stat", child.id())).unwrap();
    let fields: Vec<&str> = stat.rsplit(')').next().unwrap().split_whitespace().collect();
    // Linux reports these fields in hundredths of a second.
    (fields[11].parse::<u64>().unwrap() + fields[12].parse::<u64>().unwrap()) * 10
}

/// Rows whose queue name differs from an existing one only by case are rejected individually.
#[test]
#[ignore = "slow, and needs PostgreSQL; runs in ./test full"]
fn miscased_queue_name_does_not_block_other_queues() {
    let start = |kind| {
        let fixture = Fixture::on("sqlite");
        let shop = Shop::new(&fixture, kind);
        shop.order(0, "a", true);
        let relay = Relay::start(&fixture, &shop);
        until("the queue is known", || arrived(&fixture).len() == 1);
        for number in 1..3 {
            // Malformed rows for that queue are quarantined immediately.
            for payload in [number.to_string(), "oops".into()] {
                let columns = "(namespace, payload, lane)";
                let values = format!("('transactions/ORDERS', '{payload}', 'a')");
                shop.run(&format!("INSERT INTO acta_outbox {columns} VALUES {values}"));
            }
            shop.order(number, "a", true);
        }
        (fixture, shop, relay)
    };
    let all = KINDS.map(start);
    for (fixture, shop, _relay) in &all {
        until("the other rows are delivered", || arrived(fixture).len() == 3);
        until("malformed rows are quarantined", || shop.count("status = 3 AND fault LIKE 'malformed%'") == 2);
    }
    for (fixture, shop, _relay) in &all {
        let refused = "status = 3 AND fault LIKE 'refused 5 times%only by case%'";
        until("rejected rows are quarantined", || shop.count(refused) == 2);
        assert_eq!(arrived(fixture).len(), 3);
    }
}
