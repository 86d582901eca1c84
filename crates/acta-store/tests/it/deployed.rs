//! PostgreSQL as it is deployed: several hosts, unusual defaults, lost connections and damage.

use acta_core::interface::Outcome;
use acta_core::{State, Store};
use acta_store::{PostgresStore, postgres};
use acta_testkit::block_on;
use acta_testkit::postgres::{Database, Server, sql};

use crate::common::child::{add, claim, numbered, settle};

async fn open(url: &str) -> PostgresStore {
    let store = PostgresStore::new(&url.parse().unwrap(), postgres::Options::default()).unwrap();
    store.create_or_accept().await.unwrap();
    store
}

async fn run_a_job(store: &PostgresStore) {
    add(store, vec![numbered(1)]).await.unwrap();
    let job = claim(store, "robot", 1).await.unwrap().remove(0);
    assert_eq!(settle(store, &job, Outcome::Succeeded(None)).await, Ok(State::Succeeded));
}

/// Ignores the findings about the test server's durability settings.
async fn findings(store: &PostgresStore) -> String {
    store
        .examine()
        .await
        .unwrap()
        .into_iter()
        .filter(|finding| !format!("{finding:?}").contains("sync"))
        .map(|finding| finding.what)
        .collect()
}

#[test]
#[ignore = "slow, and needs PostgreSQL; runs in ./test full"]
fn writes_skip_a_frozen_host_and_leave_a_demoted_primary() {
    let (frozen, old) = (std::net::TcpListener::bind("127.0.0.1:0").unwrap(), Server::start(&[]));
    block_on(async {
        let direct = open(&old.url("postgres")).await;
        let new = old.standby();
        assert!(findings(&open(&new.url("postgres")).await).await.contains("writes fail"));
        let hosts = [frozen.local_addr().unwrap().port(), old.port(), new.port()]
            .map(|port| format!("127.0.0.1:{port}"))
            .join(",");
        let store =
            open(&format!("postgres://postgres@{hosts}/postgres?target_session_attrs=read-write&connect_timeout=2"))
                .await;
        run_a_job(&store).await;
        sql(&new.url("postgres"), "SELECT pg_promote()").unwrap();
        sql(&old.url("postgres"), "ALTER SYSTEM SET default_transaction_read_only = on").unwrap();
        sql(&old.url("postgres"), "SELECT pg_reload_conf()").unwrap();
        while findings(&direct).await.is_empty() {}
        // One call may still reach the old primary.
        if let Err(error) = add(&store, vec![numbered(2)]).await {
            assert!(!error.is_permanent() && !error.is_outcome_unknown(), "{error}");
        }
        run_a_job(&store).await;
    });
}

#[test]
#[ignore = "needs PostgreSQL"]
fn a_connection_lost_during_commit_reports_an_unknown_outcome() {
    let server = Server::start(&["synchronous_standby_names=absent", "synchronous_commit=local"]);
    let url = server.url("postgres");
    block_on(async {
        let observer = open(&url).await;
        let store = open(&format!("{url}?options=-csynchronous_commit%3Don")).await;
        let end = "SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE wait_event = 'SyncRep'";
        std::thread::spawn(move || while sql(&url, end).unwrap().is_empty() {});
        let error = add(&store, vec![numbered(1)]).await.unwrap_err();
        assert!(error.is_outcome_unknown() && error.hint().unwrap().contains("--unique"), "{error}");
        assert_eq!(claim(&observer, "robot", 1).await.unwrap().len(), 1);
    });
}

#[test]
#[ignore = "needs PostgreSQL"]
fn a_ledger_works_with_repeatable_read_in_a_schema_created_for_it() {
    let database = Database::new(Server::shared_url(), None);
    let url = database.url();
    let role = url.rsplit_once('/').unwrap().1;
    sql(&url, &format!("CREATE ROLE {role} LOGIN; CREATE SCHEMA acta AUTHORIZATION {role}; ALTER DATABASE {role} SET default_transaction_isolation = 'repeatable read'")).unwrap();
    block_on(async {
        let store = open(&url.replace("postgres@", &format!("{role}@"))).await;
        // Enough calls to switch to prepared statements.
        for _ in 0..70 {
            run_a_job(&store).await;
        }
        assert_eq!(findings(&store).await, "");
    });
}

#[test]
#[ignore = "needs PostgreSQL"]
fn a_capital_i_works_in_a_turkish_database() {
    let database = Database::speaking(Server::shared_url(), "LOCALE_PROVIDER icu ICU_LOCALE 'tr-TR'");
    block_on(async {
        let store = open(&database.url()).await;
        let add =
            |queue: &str| store.add(acta_core::interface::JobBatch::new(queue.parse().unwrap(), vec![numbered(1)]));
        add("queues/Invoices").await.unwrap();
        add("queues/Invoices").await.unwrap();
        assert!(acta_core::interface::parts::contents(&store, "queues/Invoices".parse().unwrap()).await.is_ok());
        assert!(matches!(add("queues/invoices").await, Err(acta_core::Error::CaseDiffers { .. })));
    });
}

#[test]
#[ignore = "needs PostgreSQL"]
fn doctor_finds_the_damage_of_a_cutover_and_a_dropped_index() {
    let database = Database::new(Server::shared_url(), None);
    let run = |script: &str| sql(&database.url(), script).unwrap().concat();
    block_on(async {
        let store = open(&database.url()).await;
        run_a_job(&store).await;
        // Logical replication copies the watermarks, but not the sequences.
        run("UPDATE acta.lines SET floor = 1000");
        run_a_job(&store).await;
        assert!(findings(&store).await.contains("cutover"));
        run("SELECT acta.repair()");
        assert_eq!(findings(&store).await, "");
        run_a_job(&store).await;
        run("SELECT acta.enqueue('other', '1'); UPDATE acta.namespaces SET generation = generation + 2");
        assert!(findings(&store).await.contains("watermarks"));
        run("SELECT acta.repair()");
        assert_eq!(run("SELECT payload::text FROM acta.claim('other', 'r')"), "1");
        let index =
            run("SELECT min(indexname) FROM pg_indexes WHERE tablename = 'standing' AND indexdef LIKE '%WHERE%'");
        run(&format!("DROP INDEX acta.{index}"));
        assert!(findings(&store).await.contains(&index));
    });
}

#[test]
#[ignore = "slow, and needs PostgreSQL; runs in ./test full"]
fn doctor_reports_that_autovacuum_does_not_run() {
    for setting in ["autovacuum=off", "track_counts=off"] {
        let server = Server::start(&[setting]);
        let found = block_on(async { findings(&open(&server.url("postgres")).await).await });
        assert!(found.contains("autovacuum does not run"), "{setting}: {found}");
    }
}
