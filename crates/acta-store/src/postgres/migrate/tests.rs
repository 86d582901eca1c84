//! Migrations to simulated later releases, while this release keeps working.

mod stage;

use std::time::Duration;

use acta_core::interface::{Record, RecordKind};
use acta_core::{Format, Process, Store as _};
use acta_testkit::postgres::{Database, Server, sql};
use futures_util::future::join_all;

use self::stage::{AFTER_NEXT, NEXT, OLD_JOBS, Stage, until};
use super::link::Link;
use super::plan::{self, Locks, Task};
use super::steps::{self, Kind};
use super::{FIRST_RECORDED, RELEASE};
use crate::migration::{MigrateOptions, Migration};

const NOW: u32 = Format::CURRENT;

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs PostgreSQL"]
async fn this_release_works_through_concurrent_migrations_to_the_next() {
    let stage = Stage::new().await;
    let migrations = join_all((0..4).map(|_| stage.migrate(&NEXT)));
    let applied: Vec<_> = stage.under_load(migrations).await.into_iter().map(Result::unwrap).collect();
    assert_eq!(applied.iter().sum::<usize>(), 1, "{applied:?}");
    stage.assert_is_next().await;

    // A process of this release can still start, and its own `migrate` changes nothing.
    assert_eq!(stage.migrate(&RELEASE).await, Ok(0));
    stage.application.create_or_accept().await.unwrap();
    let findings = stage.owner.examine().await.unwrap();
    assert!(findings.iter().all(|finding| format!("{finding:?}").contains("sync")), "{findings:?}");
    stage.assert_is_next().await;
    let may = |table| stage.one(&format!("SELECT has_table_privilege('{}', 'acta.{table}', 'INSERT')", stage.role));
    assert_eq!(["rehearsals", "ledger", "migration_steps"].map(may), ["t", "f", "f"]);
}

/// A waiting call is inside a function whose row variables were declared for the narrower table.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow, and needs PostgreSQL; runs in ./test full"]
async fn calls_that_wait_while_the_tables_are_widened_succeed() {
    let stage = Stage::new().await;
    let link = Link::open(&stage.owner.db, "").await.unwrap();
    let tables = stage.one("SELECT string_agg(tablename, ' ') FROM pg_tables WHERE schemaname = 'acta'");
    let widening = async {
        for round in 0..120 {
            let widen: Vec<_> = tables
                .split(' ')
                .map(|table| format!("ALTER TABLE acta.{table} ADD COLUMN later_{round} text;"))
                .collect();
            match link.run(&plan::transaction(Locks::Schema, 600, &widen.concat())).await {
                Err(error) if error.is_busy() => link.run("ROLLBACK").await.unwrap(),
                widened => widened.unwrap(),
            }
        }
    };
    stage.under_load(widening).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow, and needs PostgreSQL; runs in ./test full"]
async fn a_migration_waits_for_a_long_transaction_and_nothing_waits_for_the_migration() {
    for long in ["SELECT acta.enqueue('q', '1')", "SELECT count(*) FROM acta.standing"] {
        let stage = Stage::new().await;
        let open = stage.connect().await;
        open.batch_execute(&format!("BEGIN; {long}")).await.unwrap();
        let meanwhile = async {
            let is_waiting = "SELECT EXISTS (SELECT FROM pg_stat_activity
                WHERE datname = current_database() AND application_name = 'acta (migrating)' AND query LIKE '%virtualtransaction%')";
            until(|| stage.one(is_waiting) == "t").await;
            for _ in 0..20 {
                stage.work().await;
                assert_eq!(stage.one("SELECT count(*) FROM pg_locks WHERE NOT granted AND database = (SELECT oid FROM pg_database WHERE datname = current_database())"), "0");
            }
            assert_eq!(stage.one("SELECT count(*) FROM acta.migration_steps"), "0");
            open.batch_execute("COMMIT").await.unwrap();
        };
        assert_eq!(tokio::join!(stage.migrate(&NEXT), meanwhile).0, Ok(1));
        stage.assert_is_next().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow, and needs PostgreSQL; runs in ./test full"]
async fn a_migration_resumes_after_each_part_of_its_script() {
    for parts in 1.. {
        let stage = Stage::new().await;
        let script = stage.plan(&NEXT).await.script().unwrap();
        let starts =
            stage.plan(&NEXT).await.tasks().into_iter().map(|task| script.find(&format!("\n-- {task}\n")).unwrap());
        let end = starts.chain([script.len()]).nth(parts).unwrap();
        stage.psql(&script[..end]);
        stage.work().await;
        let is_whole = end == script.len();
        let findings = format!("{:?}", stage.owner.examine().await.unwrap());
        assert_eq!(findings.contains("a migration has not finished"), !is_whole, "{findings}");
        match parts % 3 {
            _ if is_whole => assert!(stage.plan(&NEXT).await.script().is_none()),
            0 => stage.psql(&stage.plan(&NEXT).await.script().unwrap()),
            1 => assert_eq!(stage.migrate(&NEXT).await, Ok(1)),
            _ => stage.psql(&format!("BEGIN;\n{}COMMIT;", stage.plan(&NEXT).await.pending().script)),
        }
        stage.assert_is_next().await;
        if is_whole {
            return assert!(parts >= 6, "{parts}");
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs PostgreSQL"]
async fn the_steps_of_an_overtaken_migration_change_nothing() {
    let stage = Stage::new().await;
    let plan = stage.plan(&NEXT).await;
    stage.migrate(&NEXT).await.unwrap();
    let index = || stage.one("SELECT 'acta.jobs_rehearsed'::regclass::oid");
    let before = index();
    assert!(stage.try_psql(&plan.script().unwrap()).unwrap_err().contains("print it again"));
    for task in plan.tasks() {
        let script = match &task {
            Task::Transaction { sql, .. } if sql.is_empty() => continue,
            Task::Transaction { locks, sql, .. } => plan::transaction(*locks, 600, sql),
            Task::Index(step, _) => plan::record_index(*step),
            Task::Rewrite(step) => plan::rewrite(*step, 100, 600, true),
        };
        assert!(stage.try_psql(&script).is_err(), "{task}");
    }
    assert_eq!(index(), before);
    stage.assert_is_next().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow, and needs PostgreSQL; runs in ./test full"]
async fn a_migration_that_is_cut_off_again_and_again_finishes() {
    let stage = Stage::new().await;
    let cut_off = async {
        for round in 1.. {
            match tokio::time::timeout(Duration::from_millis(7 * round), stage.migrate(&NEXT)).await {
                Ok(Ok(_)) => return round,
                // The connection was terminated in the previous round.
                Ok(Err(error)) => assert!(error.is_unavailable(), "{error}"),
                Err(_) if round % 2 == 0 => stage.end_migrating_sessions(),
                Err(_) => {}
            }
        }
        unreachable!()
    };
    assert!(stage.under_load(cut_off).await > 2);
    stage.assert_is_next().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow, and needs PostgreSQL; runs in ./test full"]
async fn an_interrupted_index_build_is_awaited_or_repeated_despite_timeouts() {
    for is_session_ended in [false, true] {
        let stage = Stage::new().await;
        let snapshot = stage.connect().await;
        snapshot.batch_execute("BEGIN ISOLATION LEVEL REPEATABLE READ; SELECT 1").await.unwrap();
        stage.one(&format!("ALTER DATABASE {} SET lock_timeout = 100", stage.role));
        let is_stuck = "SELECT EXISTS (SELECT FROM pg_stat_progress_create_index JOIN pg_stat_activity a USING (pid)
            WHERE a.datname = current_database() AND phase = 'waiting for old snapshots' AND a.query_start < now() - interval '1 s')";
        tokio::select! {
            ended = stage.migrate(&NEXT) => panic!("{ended:?}"),
            () = until(|| stage.one(is_stuck) == "t") => {}
        }
        stage.one(&format!("ALTER DATABASE {} RESET lock_timeout", stage.role));
        let index = || stage.one("SELECT 'acta.jobs_rehearsed'::regclass::oid");
        let first = index();
        if is_session_ended {
            stage.end_migrating_sessions();
        }
        let meanwhile = async {
            stage.work().await;
            snapshot.batch_execute("COMMIT").await.unwrap();
        };
        assert_eq!(tokio::join!(stage.migrate(&NEXT), meanwhile).0, Ok(1));
        assert_eq!(index() != first, is_session_ended);
        stage.assert_is_next().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs PostgreSQL"]
async fn the_release_after_the_next_names_this_one_and_then_removes_its_functions() {
    let stage = Stage::new().await;
    stage.migrate(&NEXT).await.unwrap();
    let retired =
        "SELECT count(*) FROM pg_proc WHERE pronamespace = 'acta'::regnamespace AND starts_with(proname, '_retired_')";
    assert_eq!(stage.one(retired), "1");
    let mut process = Process::default();
    (process.host, process.format) = ("old-host".into(), NOW);
    let record = Record::new(RecordKind::Process.name(), "p", &process).unwrap();
    stage.application.swap_record(None, record).await.unwrap();
    let held = stage.claim().await.unwrap();

    let refusal = stage.migrate(&AFTER_NEXT).await.unwrap_err();
    assert!(refusal.is_refused() && refusal.to_string().contains("old-host"), "{refusal}");
    stage.assert_is_next().await;
    super::migrate(&stage.owner.db, &AFTER_NEXT, &MigrateOptions::default().force(true)).await.unwrap();
    assert_eq!(stage.owner.format().await, Ok(Format::of(NOW + 2, NOW + 1)));
    assert_eq!(stage.one(retired), "0");
    assert!(stage.claim().await.unwrap_err().is_not_admitted());
    assert!(stage.migrate(&RELEASE).await.unwrap_err().is_not_admitted());
    stage.settle(held).await;
    assert_eq!(stage.one("SELECT created FROM acta.enqueue('q', '1')"), "t", "SQL callers declare no format");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs PostgreSQL"]
async fn skipping_a_release_takes_one_transaction_and_turns_every_feature_on() {
    let stage = Stage::new().await;
    assert!(!stage.plan(&AFTER_NEXT).await.is_online());
    assert_eq!(stage.migrate(&AFTER_NEXT).await, Ok(2));
    assert_eq!(stage.owner.format().await, Ok(Format::of(NOW + 2, NOW + 2)));
    assert_eq!(stage.one("SELECT sum(rehearsed) FROM acta.standing WHERE ns = 1"), OLD_JOBS.to_string());

    let database = Database::new(Server::shared_url(), None);
    super::migrate(&stage::store(&database.url()).db, &NEXT, &MigrateOptions::default()).await.unwrap();
    assert_eq!(sql(&database.url(), "SELECT oldest_format FROM acta.ledger").unwrap(), [(NOW + 1).to_string()]);
}

/// Statements that would hold up or break the previous release in the step that they are in.
fn misplaced(migration: &Migration) -> Vec<&'static str> {
    let mut lines = Vec::new();
    for step in steps::of(migration) {
        let is_of_new_table = |line: &str| {
            let table = line.split(' ').find(|word| word.starts_with("acta.")).unwrap_or_default();
            step.sql.contains(&format!("CREATE TABLE {table} "))
        };
        let is_slow = |line: &str| ["UPDATE ", "DELETE ", " INDEX "].iter().any(|word| line.contains(word));
        let is_breaking = |line: &str| ["DROP ", "RENAME ", "ALTER COLUMN "].iter().any(|word| line.contains(word));
        let is_misplaced = |line: &&str| match step.kind {
            Kind::Expand => is_breaking(line) || (is_slow(line) && !is_of_new_table(line)),
            Kind::Index(name) => line.contains("INDEX") && !line.contains(&format!("INDEX {name} ON ")),
            Kind::Rewrite(..) => !step.sql.contains("> $1") || !step.sql.contains("<= $2"),
            Kind::Contract => is_slow(line) && !line.starts_with("DROP "),
        };
        lines.extend(steps::code(step.sql).filter(is_misplaced));
    }
    lines
}

#[test]
fn later_migrations_put_slow_and_breaking_statements_into_their_own_steps() {
    for migration in NEXT.migrations.iter().filter(|migration| migration.version > FIRST_RECORDED.0) {
        assert_eq!(misplaced(migration), [""; 0], "in {}; see CONTRIBUTING.md", migration.name);
    }
    for sql in [
        "CREATE INDEX a ON acta.jobs (id);",
        "UPDATE acta.jobs SET id = id;",
        "ALTER TABLE acta.jobs DROP COLUMN id;",
        "-- step: index a\nCREATE INDEX b ON acta.jobs (id);",
        "-- step: rewrite jobs.job\nUPDATE acta.jobs SET id = id;",
    ] {
        assert_eq!(misplaced(&Migration { version: 1, name: "", sql }).len(), 1, "{sql}");
    }
}
