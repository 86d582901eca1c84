//! Outbox behaviour and query cost on PostgreSQL and SQLite. See `outbox_mysql` for MariaDB.

use std::sync::Arc;
use std::time::{Duration, Instant};

use acta_core::interface::Delivered;
use acta_core::loops::relay::{Reason, Requeue, Row, Source};
use acta_core::model::{Dedup, JobSpec};
use acta_core::{Clock as _, Json, Label, Span, Store, SystemClock};
use acta_store::PostgresStore;
use acta_store::outbox::{Dialect, TableName, open};
use acta_store::postgres::Options;
use acta_testkit::postgres::{Database, Server, begin, sql};
use acta_testkit::spec;
use rusqlite::Connection;

const LEASE: Span = Span::of(Duration::from_mins(4));

/// An application's database with an outbox in it.
enum Shop {
    Postgres(Database),
    Sqlite(tempfile::TempDir),
}

impl Shop {
    fn all() -> [Self; 2] {
        [Self::postgres(), Self::sqlite()]
    }

    fn postgres() -> Self {
        let shop = Self::Postgres(Database::new(Server::shared_url(), None));
        shop.run(&Dialect::Postgres.ddl(&TableName::default()));
        // Simulate a sudden burst: the planner's statistics describe an empty table.
        shop.run("ALTER TABLE acta_outbox SET (autovacuum_enabled = false); ANALYZE acta_outbox");
        shop
    }

    fn sqlite() -> Self {
        let shop = Self::Sqlite(tempfile::tempdir().unwrap());
        shop.run("PRAGMA journal_mode = wal");
        shop.run(&Dialect::Sqlite.ddl(&TableName::default()));
        shop
    }

    fn connection(&self) -> Connection {
        let Self::Sqlite(folder) = self else { panic!("no SQLite") };
        Connection::open(folder.path().join("shop.db")).unwrap()
    }

    fn source(&self) -> Arc<dyn Source> {
        let address = match self {
            Self::Postgres(database) => database.url(),
            Self::Sqlite(folder) => format!("sqlite:{}", folder.path().join("shop.db").display()),
        };
        open(&address, &TableName::default()).unwrap()
    }

    fn run(&self, script: &str) {
        match self {
            Self::Postgres(database) => drop(sql(&database.url(), script).unwrap()),
            Self::Sqlite(_) => self.connection().execute_batch(script).unwrap(),
        }
    }

    fn count(&self, condition: &str) -> i64 {
        let count = format!("SELECT count(*) FROM acta_outbox WHERE {condition}");
        match self {
            Self::Postgres(database) => sql(&database.url(), &count).unwrap()[0].parse().unwrap(),
            Self::Sqlite(_) => self.connection().query_row(&count, [], |row| row.get(0)).unwrap(),
        }
    }

    /// Stages `count` rows with extra columns. `values` may use the row counter `n`.
    fn stage(&self, columns: &str, values: &str, count: u32) {
        let numbers = match self {
            Self::Postgres(_) => format!("generate_series(1, {count}) s (n)"),
            Self::Sqlite(_) => {
                format!(
                    "(WITH RECURSIVE s (n) AS (SELECT 1 UNION ALL SELECT n + 1 FROM s WHERE n < {count}) SELECT n FROM s)"
                )
            }
        };
        let script = format!(
            "INSERT INTO acta_outbox (namespace, payload, {columns}) SELECT 'plain', '1', {values} FROM {numbers}"
        );
        self.run(&script);
    }

    fn rows_read(&self) -> i64 {
        let Self::Postgres(database) = self else { panic!("no PostgreSQL") };
        rows_read(database, "acta_outbox")
    }
}

/// Total rows and index entries read from `table`. Waits for a stable value, because connections report on exit.
fn rows_read(database: &Database, table: &str) -> i64 {
    let all = format!(
        "SELECT (SELECT sum(seq_tup_read) FROM pg_stat_user_tables WHERE relname = '{table}')
              + (SELECT sum(idx_tup_read) FROM pg_stat_user_indexes WHERE relname = '{table}')"
    );
    let mut before = -1;
    loop {
        let now: i64 = sql(&database.url(), &all).unwrap()[0].parse().unwrap();
        if now == before {
            return now;
        }
        before = now;
        std::thread::park_timeout(Duration::from_millis(400));
    }
}

/// Polls until all deliverable rows have been returned.
async fn all(source: &dyn Source) -> Vec<Row> {
    let mut rows: Vec<Row> = Vec::new();
    for _ in 0..200 {
        let in_hand: Vec<i64> = rows.iter().map(|row| row.id).collect();
        let polled = source.look(1_000, &in_hand, &[]).await.unwrap();
        if !polled.has_found {
            return rows;
        }
        rows.extend(polled.rows);
    }
    panic!("polling did not finish");
}

/// Stages one long blocked lane, many short blocked lanes, quarantined rows, and 200 deliverable rows.
fn stage_stuck_rows(shop: &Shop, count: u32) {
    shop.stage("lane, status, until_ms", "'stuck', 1, 99999999999999", 1);
    shop.stage("lane, status", "'stuck', 2", count);
    shop.stage("lane, status, until_ms", "'lane ' || (n % 200), 1, 99999999999999", 200);
    shop.stage("lane, status", "'lane ' || (n % 200), 2", count);
    shop.stage("lane, status, quarantined_ms", "'lane ' || (n % 20000), 3, 1", count);
    shop.stage("lane", "'free ' || (n % 40)", 200);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs PostgreSQL"]
async fn poll_does_not_scan_stuck_rows() {
    let shop = Shop::postgres();
    stage_stuck_rows(&shop, 60_000);
    let before = shop.rows_read();
    let source = shop.source();
    let rows = all(&*source).await;
    assert_eq!(rows.len(), 200);
    assert_eq!(source.remove(&rows).await.unwrap(), rows.len() as u64);
    drop(source);
    let used = shop.rows_read() - before;
    assert!((200..12_000).contains(&used), "read {used} rows to deliver 200");
    assert_eq!(shop.count("status = 2"), 120_000);
}

/// The cost of a poll depends on the rows returned, not on the backlog.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs PostgreSQL"]
async fn poll_cost_is_bounded_with_stale_statistics() {
    // The table is analysed either while empty or while it contains only stuck rows.
    for (has_stuck_rows, analyse) in [(false, ""), (true, "DELETE FROM acta_outbox WHERE status = 0; VACUUM ANALYZE")] {
        let shop = Shop::postgres();
        if has_stuck_rows {
            stage_stuck_rows(&shop, 20_000);
        }
        analyse.split(';').for_each(|script| shop.run(script));
        shop.stage("lane", "'free ' || (n % 200)", 20_000);
        let before = shop.rows_read();
        let source = shop.source();
        assert_eq!(source.look(1_000, &[], &[]).await.unwrap().rows.len(), 1_000);
        drop(source);
        let used = shop.rows_read() - before;
        assert!((1_000..4_000).contains(&used), "stuck rows: {has_stuck_rows}; read {used} rows to return 1,000");
    }
}

/// A new ledger has no planner statistics, but delivery and job keys must still be looked up by index.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs PostgreSQL"]
async fn key_lookups_use_the_index_without_statistics() {
    let database = Database::new(Server::shared_url(), None);
    let store = PostgresStore::new(&database.url().parse().unwrap(), Options::default()).unwrap();
    let key = |text: String| Label::new("key", &text).unwrap();
    store.migrate().await.unwrap();
    sql(&database.url(), "ALTER TABLE acta.keys SET (autovacuum_enabled = false)").unwrap();
    for call in 0..20 {
        let arrival = |nth: u32| {
            let dedup = Some(Dedup { key: key(format!("job {call} {nth}")), while_live: false });
            (key(format!("delivery {call} {nth}")), spec! { dedup, ..JobSpec::new(Json::new("1").unwrap()) })
        };
        let answers = store.add_once("plain".parse().unwrap(), (0..500).map(arrival).collect()).await.unwrap();
        assert!(answers.iter().all(|answer| matches!(answer, Delivered::Now { created: true, .. })));
    }
    drop(store);
    let used = rows_read(&database, "keys");
    assert!((10_000..100_000).contains(&used), "read {used} keys for 20,000 lookups");
}

/// The processor time that this thread has used.
fn thread_time() -> Duration {
    let stat = std::fs::read_to_string("/proc/thread-self/stat").unwrap();
    let ticks = stat.rsplit(") ").next().unwrap().split(' ').skip(11).take(2);
    Duration::from_millis(ticks.map(|count| count.parse::<u64>().unwrap() * 10).sum())
}

#[test]
fn stuck_rows_do_not_slow_down_sqlite() {
    let shop = Shop::sqlite();
    stage_stuck_rows(&shop, 100_000);
    let source = shop.source();
    // The outbox's statements all run on the one blocking thread.
    let mut builder = tokio::runtime::Builder::new_current_thread();
    builder.max_blocking_threads(1).thread_keep_alive(Duration::from_hours(1));
    builder.enable_all().build().unwrap().block_on(async {
        let rows = all(&*source).await;
        assert_eq!(rows.len(), 200);
        assert_eq!(source.remove(&rows).await.unwrap(), rows.len() as u64);
        let used = tokio::task::spawn_blocking(thread_time).await.unwrap();
        assert!(used < Duration::from_secs(2), "{used:?}");
    });
}

/// An application without a busy timeout never finds the database locked by an idle relay.
#[tokio::test]
async fn an_idle_relay_writes_nothing() {
    let shop = Shop::sqlite();
    let source = shop.source();
    let writer = shop.connection();
    writer.busy_timeout(Duration::ZERO).unwrap();
    let (finish, mut finished) = tokio::sync::oneshot::channel();
    let relay = tokio::spawn(async move {
        while finished.try_recv().is_err() {
            assert!(source.look(1_000, &[], &[]).await.unwrap().rows.is_empty());
        }
    });
    let (begun, mut count) = (Instant::now(), 0);
    while count <= 100 || begun.elapsed() < Duration::from_millis(1_500) {
        writer.execute_batch("BEGIN IMMEDIATE; COMMIT").unwrap();
        count += 1;
        tokio::task::yield_now().await;
    }
    let _ = finish.send(());
    relay.await.unwrap();
}

/// A relay can crash before unparking rows. All of them must be recovered, however many lanes there are.
#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn sweep_recovers_stranded_lanes() {
    for shop in Shop::all() {
        shop.stage("lane, status", "'lane ' || (n % 1200), 2", 2_400);
        let source = shop.source();
        let mut arrived = 0;
        loop {
            let rows = all(&*source).await;
            if rows.is_empty() {
                break;
            }
            arrived += rows.len();
            assert_eq!(source.remove(&rows).await.unwrap(), rows.len() as u64);
        }
        assert_eq!((arrived, shop.count("true")), (2_400, 0));
    }
}

/// An open application transaction delays only the deletion of the rows that it has locked.
#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn locked_row_is_removed_later() {
    let shop = Shop::postgres();
    shop.stage("lane", "'lane ' || (n % 3)", 9);
    let Shop::Postgres(database) = &shop else { panic!("no PostgreSQL") };
    let locker = begin(&database.url(), "UPDATE acta_outbox SET options = NULL WHERE id = 5");
    let source = shop.source();
    let rows = all(&*source).await;
    assert_eq!(rows.iter().map(|row| row.id).collect::<Vec<_>>(), [1, 2, 3, 4, 5, 6, 7, 8, 9]);
    let removed = tokio::time::timeout(Duration::from_mins(1), source.remove(&rows)).await;
    assert_eq!(removed.expect("the relay should not wait for the lock").unwrap(), 8);
    locker.commit();
    let left = all(&*source).await;
    assert_eq!(left.iter().map(|row| row.id).collect::<Vec<_>>(), [5]);
    assert_eq!(source.remove(&left).await.unwrap(), 1);
}

/// The lease lasts while it is renewed, and a new holder inherits the earliest possible delivery time.
#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn relay_lease_is_exclusive() {
    for shop in Shop::all() {
        let [source, other] = [shop.source(), shop.source()];
        let pass_most_of_a_lease = || shop.run("UPDATE acta_outbox_source SET until_ms = until_ms - 150000");
        let before = SystemClock.now();
        let first = source.hold("first", LEASE, false).await.unwrap().unwrap();
        assert!(before.since_ms(first.since) < 100 && first.since <= first.now, "the first lease sets `since`");
        assert_eq!(other.hold("second", LEASE, false).await.unwrap(), None);
        assert_eq!(source.standing().await.unwrap().relay.unwrap().0, "first");
        pass_most_of_a_lease();
        // `since` can advance only if the clock has.
        tokio::time::sleep(Duration::from_millis(5)).await;
        let again = source.hold("first", LEASE, false).await.unwrap().unwrap();
        assert_eq!(again.since, first.since);
        let clear = source.hold("first", LEASE, true).await.unwrap().unwrap();
        assert!(clear.since > first.since, "an empty outbox advances `since`");
        pass_most_of_a_lease();
        assert_eq!(other.hold("second", LEASE, true).await.unwrap(), None, "the lease was renewed");
        pass_most_of_a_lease();
        assert_eq!(source.standing().await.unwrap().relay, None);
        let second = other.hold("second", LEASE, true).await.unwrap().unwrap();
        assert_eq!(second.since, clear.since, "a takeover keeps `since`");
        assert_eq!(source.hold("first", LEASE, true).await.unwrap(), None);
        source.let_go("first").await.unwrap();
        assert_eq!(source.hold("first", LEASE, true).await.unwrap(), None, "only the holder can release the lease");
        other.let_go("second").await.unwrap();
        assert_eq!(source.hold("first", LEASE, true).await.unwrap().unwrap().since, clear.since);
        shop.run("UPDATE acta_outbox_source SET until_ms = until_ms + 3600000");
        assert!(other.hold("second", LEASE, false).await.unwrap().is_some(), "the clock was set back by an hour");
    }
}

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn row_with_a_reused_id_is_not_removed() {
    for shop in Shop::all() {
        shop.stage("lane", "'a'", 2);
        let source = shop.source();
        let rows = all(&*source).await;
        shop.run("UPDATE acta_outbox SET message = 'another' WHERE id = 1");
        assert_eq!(source.remove(&rows).await.unwrap(), 1);
        assert_eq!(shop.count("id = 1"), 1);
    }
}

/// A requeued row has a new message id, so updates based on the old one have no effect.
#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn requeued_row_ignores_stale_updates() {
    for shop in Shop::all() {
        shop.stage("lane", "'a'", 1);
        let source = shop.source();
        let row = all(&*source).await.remove(0);
        source.quarantine(&row, &Reason::Closed).await.unwrap();
        assert_eq!(shop.count("status = 3"), 1);
        let requeue = Requeue { id: row.id, message: row.message.clone(), anew: "anew".into() };
        assert_eq!(source.requeue(std::slice::from_ref(&requeue)).await.unwrap(), 1);
        assert_eq!(source.requeue(&[requeue]).await.unwrap(), 0, "the old message id should not match");
        source.defer(&row, &[], Span::of(Duration::from_secs(1)), "no").await.unwrap();
        source.quarantine(&row, &Reason::Closed).await.unwrap();
        assert_eq!(source.remove(std::slice::from_ref(&row)).await.unwrap(), 0);
        assert_eq!(shop.count("status = 0 AND refusals = 0 AND message = 'anew'"), 1);
    }
}

/// Rows behind a deferred row are read once and parked until that row is removed.
#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn removing_a_row_unparks_its_successors() {
    for shop in Shop::all() {
        shop.stage("lane", "'a'", 3);
        let source = shop.source();
        let rows = all(&*source).await;
        source.defer(&rows[0], &[rows[1].id], LEASE, "no").await.unwrap();
        let (first, again) = (source.look(10, &[], &[]).await.unwrap(), source.look(10, &[], &[]).await.unwrap());
        assert!(first.rows.is_empty() && first.has_found && !again.has_found, "parked rows should not be polled");
        assert_eq!((shop.count("status = 1"), shop.count("status = 2")), (1, 2));
        shop.run(&format!("UPDATE acta_outbox SET until_ms = until_ms - {} WHERE status = 1", LEASE.as_millis()));
        // A source looks for due rows at most every 250 ms.
        tokio::time::sleep(Duration::from_millis(300)).await;
        let head = source.look(10, &[], &[]).await.unwrap().rows;
        assert_eq!((head.len(), head[0].id, head[0].refusals, head[0].has_behind), (1, rows[0].id, 1, true));
        assert_eq!(source.remove(&head).await.unwrap(), 1);
        assert_eq!((shop.count("status = 0"), shop.count("status = 2")), (2, 0));
    }
}

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn poll_skips_only_rows_in_flight() {
    for shop in Shop::all() {
        shop.stage("lane", "'lane ' || (n % 3)", 50);
        let source = shop.source();
        let first = source.look(20, &[], &[]).await.unwrap().rows;
        shop.run("DELETE FROM acta_outbox WHERE id = 3");
        let in_hand: Vec<i64> = first.iter().map(|row| row.id).filter(|id| *id != 7).collect();
        let second = source.look(20, &in_hand, &[]).await.unwrap().rows;
        let wanted: Vec<i64> = std::iter::once(7).chain(21..40).collect();
        assert_eq!(second.iter().map(|row| row.id).collect::<Vec<_>>(), wanted);
    }
}

/// Rows of skipped queues do not count towards the limit, and are returned once the queue is no longer skipped.
#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn skipped_queue_does_not_hide_others() {
    for shop in Shop::all() {
        shop.stage("lane", "'lane'", 30);
        shop.run("UPDATE acta_outbox SET namespace = CASE WHEN id < 20 THEN 'a''b' WHEN id < 25 THEN 'c' ELSE 'd' END");
        let source = shop.source();
        let left_out = ["a'b".to_owned(), "c".to_owned()];
        let seen = source.look(10, &[26], &left_out).await.unwrap().rows;
        assert_eq!(seen.iter().map(|row| row.id).collect::<Vec<_>>(), [25, 27, 28, 29, 30]);
        assert_eq!(source.look(10, &[], &left_out[1..]).await.unwrap().rows[0].id, 1);
    }
}

/// Some drivers bind JSON as a blob, and SQLite does not validate the encoding of text.
#[tokio::test]
async fn blob_payload_is_read_as_text() {
    let shop = Shop::sqlite();
    for payload in ["X'7B2261223A317D'", "X'FF31'", "CAST(X'FE' AS TEXT)", "'2'"] {
        shop.run(&format!("INSERT INTO acta_outbox (namespace, payload) VALUES ('plain', {payload})"));
    }
    let rows = all(&*shop.source()).await;
    let arriving: Vec<_> = rows.iter().map(|row| Json::new(&row.payload).ok().map(|json| json.to_string())).collect();
    assert_eq!(arriving, [Some("{\"a\":1}".into()), None, None, Some("2".into())]);
    let lane =
        shop.connection().execute("INSERT INTO acta_outbox (namespace, payload, lane) VALUES ('p', '1', X'41')", []);
    assert!(lane.unwrap_err().to_string().contains("no_bytes"));
}

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn a_deferred_row_holds_back_its_lane_in_every_spelling() {
    for shop in Shop::all() {
        crate::common::lane_spellings::check(&*shop.source(), |script| shop.run(script)).await;
    }
}
