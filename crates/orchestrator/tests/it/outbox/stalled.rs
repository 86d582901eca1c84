//! A relay stalls with rows in flight while other processes change those rows.

use std::collections::BTreeSet;
use std::time::Duration;

use super::checker::arrived;
use super::relay::Relay;
use super::shop::Shop;
use super::until;
use crate::common::Fixture;

/// The relay stalls just before delivering four rows. By the time it resumes, one is quarantined, one discarded, one
/// corrected and requeued, and one delivered by another relay.
fn stalled_relay_delivers_no_stale_rows(kind: &str) {
    let fixture = Fixture::on("sqlite");
    let shop = Shop::new(&fixture, kind);
    let stalled = Relay::start(&fixture, &shop);
    shop.order(0, "a", true);
    until("the ledger is there", || shop.left() == 0);
    let ledger = rusqlite::Connection::open(fixture.path().join("root/acta.db")).unwrap();
    ledger.busy_timeout(Duration::from_secs(10)).unwrap();
    ledger.execute_batch("BEGIN IMMEDIATE").unwrap();
    let row = |number: usize| format!("('transactions/orders', '{{\"order\": {number}}}', 'lane {number}')");
    let rows: Vec<String> = (1..5).map(row).collect();
    shop.run(&format!("INSERT INTO acta_outbox (namespace, payload, lane) VALUES {}", rows.join(", ")));
    // Give the relay time to poll and block on the ledger. The assertions hold wherever it is stopped.
    std::thread::park_timeout(Duration::from_millis(500));
    stalled.signal("-STOP");
    ledger.execute_batch("ROLLBACK").unwrap();
    shop.run("UPDATE acta_outbox SET payload = 'no JSON' WHERE lane IN ('lane 1', 'lane 2', 'lane 3')");
    let mut other = Relay::start(&fixture, &shop);
    let numbers = || arrived(&fixture).into_iter().map(|(number, _)| number).collect::<Vec<_>>();
    until("the other relay takes over", || shop.count("status = 3") == 3 && numbers() == [0, 4]);
    let url = shop.url();
    let release = |verb: &str, lane: &str| {
        let ended = fixture.run(&["outbox", "quarantine", verb, "--source", &url, "--lane", lane, "--yes"]);
        assert_eq!(ended.code, Some(0), "{ended:?}");
    };
    other.kill();
    release("discard", "lane 2");
    shop.run("UPDATE acta_outbox SET payload = '{\"order\": 30}' WHERE lane = 'lane 3'");
    release("requeue", "lane 3");
    // The relay with the stale copy is the first to see the corrected row.
    stalled.signal("-CONT");
    shop.order(5, "a", true);
    until("the stalled relay resumes", || numbers().contains(&5) && shop.left() == 1);
    assert_eq!(numbers().into_iter().collect::<BTreeSet<_>>(), BTreeSet::from([0, 4, 5, 30]));
    assert_eq!((numbers().len(), shop.left(), shop.count("status = 3")), (4, 1, 1));
}

#[test]
fn stalled_relay_delivers_no_stale_rows_from_sqlite() {
    stalled_relay_delivers_no_stale_rows("sqlite");
}

#[test]
#[ignore = "needs PostgreSQL"]
fn stalled_relay_delivers_no_stale_rows_from_postgres() {
    stalled_relay_delivers_no_stale_rows("postgres");
}

#[test]
#[ignore = "needs MariaDB; runs in ./test full"]
fn stalled_relay_delivers_no_stale_rows_from_mysql() {
    stalled_relay_delivers_no_stale_rows("mysql");
}
