//! Outbox behaviour, query cost and connections on MariaDB.

use std::sync::Arc;

use acta_core::loops::relay::{PollResult, Reason, Requeue, Source};
use acta_core::{Clock as _, Span, SystemClock};
use acta_store::outbox::{Dialect, TableName, open};
use acta_testkit::mariadb::{Database, Server, begin, sql};

const LEASE: Span = Span::of(std::time::Duration::from_mins(4));

fn shop(server: &Server) -> (Database, Arc<dyn Source>) {
    let shop = Database::new(&server.url("mysql"));
    sql(&shop.url(), &Dialect::Mysql.ddl(&TableName::default())).unwrap();
    let source = open(&shop.url(), &TableName::default()).unwrap();
    (shop, source)
}

/// Total rows and index entries that the server has read.
fn rows_read(shop: &Database) -> u64 {
    let all = "SELECT CAST(sum(variable_value) AS CHAR) FROM information_schema.global_status WHERE variable_name LIKE 'HANDLER_READ%'";
    let text = sql(&shop.url(), all).unwrap().remove(0);
    text.split('.').next().unwrap().parse().unwrap()
}

#[tokio::test]
#[ignore = "needs MariaDB; runs in ./test full"]
async fn poll_does_not_scan_stuck_rows() {
    let server = Server::start(&[]);
    let (shop, source) = shop(&server);
    let many = |columns: &str, values: &str, count: u32| {
        format!(
            "INSERT INTO acta_outbox (namespace, payload, {columns}) SELECT 'plain', '1', {values} FROM seq_1_to_{count};"
        )
    };
    let script = [
        // A deferred head with a long lane behind it, and quarantined rows in many lanes.
        many("lane, status, until_ms", "'stuck', 1, 99999999999999", 1),
        many("lane, status", "'stuck', 2", 60_000),
        many("lane, status, quarantined_ms", "concat('lane ', seq % 20000), 3, 1", 60_000),
        many("lane", "concat('lane ', seq % 40)", 200),
        many("lane", "'stuck'", 1),
        "ANALYZE TABLE acta_outbox".into(),
    ];
    sql(&shop.url(), &script.concat()).unwrap();
    // The first poll includes a sweep.
    let before = rows_read(&shop);
    let PollResult { rows, .. } = source.look(100, &[], &[]).await.unwrap();
    assert_eq!(rows.len(), 100);
    assert_eq!(source.remove(&rows).await.unwrap(), 100);
    let used = rows_read(&shop) - before;
    assert!(used < 6_000, "read {used} rows to deliver 100");
    // Poll the remaining rows, including the last one in the blocked lane.
    let before = rows_read(&shop);
    let polled = source.look(900, &[], &[]).await.unwrap();
    assert_eq!(polled.rows.len(), 100);
    let used = rows_read(&shop) - before;
    assert!(used < 6_000, "read {used} rows to return 100");
    let parked = sql(&shop.url(), "SELECT count(*) FROM acta_outbox WHERE status = 2").unwrap();
    assert_eq!(parked, ["60001"]);
}

/// The rows are unparked immediately, without waiting for a sweep.
#[tokio::test]
#[ignore = "needs MariaDB; runs in ./test full"]
async fn removing_a_row_unparks_its_successors() {
    let shop = Database::new(Server::shared_url());
    sql(&shop.url(), &Dialect::Mysql.ddl(&TableName::default())).unwrap();
    let rows = "('plain', '1', 'a'), ('plain', '2', 'a'), ('plain', '3', 'a')";
    sql(&shop.url(), &format!("INSERT INTO acta_outbox (namespace, payload, lane) VALUES {rows}")).unwrap();
    let source = open(&shop.url(), &TableName::default()).unwrap();
    let rows = source.look(1, &[], &[]).await.unwrap().rows;
    source.defer(&rows[0], &[2], LEASE, "no").await.unwrap();
    let (first, again) = (source.look(10, &[], &[]).await.unwrap(), source.look(10, &[], &[]).await.unwrap());
    assert!(first.rows.is_empty() && first.has_found && !again.has_found, "parked rows should not be polled");
    sql(&shop.url(), &format!("UPDATE acta_outbox SET until_ms = until_ms - {} WHERE status = 1", LEASE.as_millis()))
        .unwrap();
    // A source looks for due rows at most every 250 ms.
    tokio::time::sleep(std::time::Duration::from_millis(300)).await;
    let head = source.look(10, &[], &[]).await.unwrap().rows;
    assert_eq!((head.len(), head[0].id, head[0].has_behind), (1, 1, true));
    assert_eq!(source.remove(&head).await.unwrap(), 1);
    let stats = source.standing().await.unwrap();
    assert_eq!((stats.pending, stats.parked), (2, 0));
}

/// The relay skips a row that the application has locked instead of waiting for it.
#[tokio::test]
#[ignore = "needs MariaDB; runs in ./test full"]
async fn locked_row_is_removed_later() {
    let server = Server::start(&[]);
    let (shop, source) = shop(&server);
    sql(&shop.url(), "INSERT INTO acta_outbox (namespace, payload) VALUES ('plain', '1'), ('plain', '2')").unwrap();
    let PollResult { rows, .. } = source.look(100, &[], &[]).await.unwrap();
    // A call that waited for this lock would fail with a lock timeout.
    let locked = begin(&shop.url(), "UPDATE acta_outbox SET options = '{}' WHERE id = 1");
    assert_eq!(source.remove(&rows).await.unwrap(), 1);
    source.defer(&rows[0], &[], LEASE, "no").await.unwrap();
    source.quarantine(&rows[0], &Reason::Closed).await.unwrap();
    assert_eq!(sql(&shop.url(), "SELECT status FROM acta_outbox").unwrap(), ["0"]);
    locked.commit();
    source.quarantine(&rows[0], &Reason::Closed).await.unwrap();
    assert_eq!(sql(&shop.url(), "SELECT status FROM acta_outbox").unwrap(), ["3"]);
    // The new message id makes updates based on the old one ineffective.
    let requeue = Requeue { id: 1, message: rows[0].message.clone(), anew: "anew".into() };
    assert_eq!(source.requeue(std::slice::from_ref(&requeue)).await.unwrap(), 1);
    assert_eq!(source.requeue(&[requeue]).await.unwrap(), 0);
    source.defer(&rows[0], &[], LEASE, "no").await.unwrap();
    source.quarantine(&rows[0], &Reason::Closed).await.unwrap();
    let is_as_new = "status = 0 AND refusals = 0 AND message = 'anew'";
    assert_eq!(sql(&shop.url(), &format!("SELECT count(*) FROM acta_outbox WHERE {is_as_new}")).unwrap(), ["1"]);
}

#[tokio::test]
#[ignore = "needs MariaDB; runs in ./test full"]
async fn relay_lease_is_exclusive() {
    let shop = Database::new(Server::shared_url());
    sql(&shop.url(), &Dialect::Mysql.ddl(&TableName::default())).unwrap();
    let source = open(&shop.url(), &TableName::default()).unwrap();
    let other = open(&shop.url(), &TableName::default()).unwrap();
    let before = SystemClock.now();
    let first = source.hold("first", LEASE, false).await.unwrap().unwrap();
    assert!(before.since_ms(first.since) < 100 && first.since <= first.now, "the first lease sets `since`");
    assert_eq!(other.hold("second", LEASE, false).await.unwrap(), None);
    sql(&shop.url(), &format!("UPDATE acta_outbox_source SET until_ms = until_ms - {}", LEASE.as_millis())).unwrap();
    // `since` can advance only if the clock has.
    tokio::time::sleep(std::time::Duration::from_millis(5)).await;
    assert_eq!(other.hold("second", LEASE, true).await.unwrap().unwrap().since, first.since);
    let again = other.hold("second", LEASE, true).await.unwrap().unwrap();
    assert!(again.since > first.since, "an empty outbox advances `since`");
    assert_eq!(source.standing().await.unwrap().relay.unwrap().0, "second");
    other.let_go("second").await.unwrap();
    assert_eq!(source.hold("first", LEASE, false).await.unwrap().unwrap().since, again.since);
    assert_eq!(other.hold("second", LEASE, false).await.unwrap(), None);
    sql(&shop.url(), "UPDATE acta_outbox_source SET until_ms = until_ms + 3600000").unwrap();
    assert!(other.hold("second", LEASE, false).await.unwrap().is_some(), "the clock was set back by an hour");
}

/// A poll skips rows in flight, and a row with a reused id is not removed.
#[tokio::test]
#[ignore = "needs MariaDB; runs in ./test full"]
async fn rows_are_identified_by_id_and_message() {
    let shop = Database::new(Server::shared_url());
    sql(&shop.url(), &Dialect::Mysql.ddl(&TableName::default())).unwrap();
    let source = open(&shop.url(), &TableName::default()).unwrap();
    let rows = vec!["('plain', '1')"; 50].join(", ");
    sql(&shop.url(), &format!("INSERT INTO acta_outbox (namespace, payload) VALUES {rows}")).unwrap();
    let first = source.look(20, &[], &[]).await.unwrap().rows;
    let in_hand: Vec<i64> = first.iter().map(|row| row.id).filter(|id| *id != 7).collect();
    let second = source.look(20, &in_hand, &[]).await.unwrap().rows;
    let wanted: Vec<i64> = std::iter::once(7).chain(21..40).collect();
    assert_eq!(second.iter().map(|row| row.id).collect::<Vec<_>>(), wanted);
    sql(&shop.url(), "UPDATE acta_outbox SET namespace = IF(id < 20, 'a''b', 'c') WHERE id < 25").unwrap();
    let left_out = ["a'b".to_owned(), "c".to_owned()];
    let others = source.look(20, &[25], &left_out).await.unwrap().rows;
    assert_eq!(others.iter().map(|row| row.id).collect::<Vec<_>>(), (26..=45).collect::<Vec<_>>());
    assert_eq!(source.look(20, &[], &left_out[1..]).await.unwrap().rows[0].id, 1);
    sql(&shop.url(), "UPDATE acta_outbox SET message = 'another' WHERE id = 1").unwrap();
    assert_eq!(source.remove(&first).await.unwrap(), 19);
}

/// Includes rows that are staged by a single statement.
#[tokio::test]
#[ignore = "needs MariaDB; runs in ./test full"]
async fn message_ids_are_unique() {
    let shop = Database::new(Server::shared_url());
    sql(&shop.url(), &Dialect::Mysql.ddl(&TableName::new("our_outbox").unwrap())).unwrap();
    sql(
        &shop.url(),
        "INSERT INTO our_outbox (namespace, payload, lane) VALUES ('q', '1', 'a'), ('q', '1', 'A'), ('q', '1', 'a')",
    )
    .unwrap();
    let count =
        |what: &str| sql(&shop.url(), &format!("SELECT count(*) FROM our_outbox WHERE {what}")).unwrap().remove(0);
    assert_eq!(sql(&shop.url(), "SELECT count(DISTINCT message) FROM our_outbox").unwrap(), ["3"]);
    assert_eq!((count("lane = 'a'"), count("lane = 'A'")), ("2".into(), "1".into()), "lanes are case-sensitive");
    for wrong in ["namespace = ''", "lane = ''", "status = 4", "status = 1", "until_ms = 1", "status = 2, lane = NULL"]
    {
        assert!(sql(&shop.url(), &format!("UPDATE our_outbox SET {wrong}")).is_err(), "{wrong}");
    }
}

#[tokio::test]
#[ignore = "needs MariaDB; runs in ./test full"]
async fn url_options_enable_tls() {
    let signed = rcgen::generate_simple_self_signed(vec!["localhost".into()]).unwrap();
    let settings = ["ssl-cert={folder}/server.crt", "ssl-key={folder}/server.key"];
    let files = [("server.crt", &*signed.cert.pem()), ("server.key", &*signed.signing_key.serialize_pem())];
    let server = Server::start_beside(&settings, &files);
    let (shop, _) = shop(&server);
    sql(&shop.url(), "CREATE USER shop@'%' IDENTIFIED BY 'secret' REQUIRE SSL; GRANT ALL ON *.* TO shop@'%'").unwrap();
    let address = shop.url().replace("mysql://root@127.0.0.1", "mariadb://shop:secret@localhost");
    let id = async |options: &str| open(&format!("{address}{options}"), &TableName::default()).unwrap().id().await;
    assert_eq!(id("?require_ssl=true&verify_ca=false").await.unwrap().len(), 16);
    let root = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&root, signed.cert.pem()).unwrap();
    for mode in ["VERIFY_CA", "verify_identity"] {
        id(&format!("?ssl-mode={mode}&ssl-ca={}", root.path().display())).await.unwrap();
    }
    for options in ["?ssl-mode=REQUIRED&charset=utf8mb4", "?ssl-mode=PREFERRED", ""] {
        id(options).await.unwrap();
    }
    assert!(id("?ssl-mode=VERIFY_IDENTITY").await.is_err());
    assert!(
        rustls::crypto::CryptoProvider::get_default().is_some(),
        "the driver would panic with two providers linked"
    );
    let unknown = id("?require_ssl=true").await.unwrap_err().to_string();
    assert!(unknown.contains("ertificate") && !unknown.contains("secret"), "{unknown}");
    let plain = id("?ssl-mode=DISABLED").await.unwrap_err().to_string();
    assert!(plain.contains("Access denied") && !plain.contains("secret"), "{plain}");
}

#[test]
fn invalid_url_error_omits_the_password() {
    for address in [
        "mysql://shop:secret@host",
        "mysql://shop:secret@host:port/db",
        "mariadb://shop:secret@h/db?colour=1",
        "mysqll://shop:secret@host/db",
    ] {
        let text = open(address, &TableName::default()).unwrap_err().to_string();
        assert!(!text.contains("secret"), "{text}");
    }
}

#[tokio::test]
#[ignore = "needs MariaDB; runs in ./test full"]
async fn a_deferred_row_holds_back_its_lane_in_every_spelling() {
    let shop = Database::new(Server::shared_url());
    sql(&shop.url(), &Dialect::Mysql.ddl(&TableName::default())).unwrap();
    let source = open(&shop.url(), &TableName::default()).unwrap();
    crate::common::lane_spellings::check(&*source, |script| drop(sql(&shop.url(), script).unwrap())).await;
}
