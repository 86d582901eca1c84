//! The SQL functions for a step that commits with its caller's transaction.

use acta_core::StoreExt as _;
use acta_core::interface::{Action, Claimant, JobUpdate, Operation, Report};
use acta_core::{JobId, Store};

use crate::common::session::Session;
use crate::sql::{store, with_ledger};

/// The first arguments of the functions, for a job that has just been claimed.
async fn claimed(session: &Session) -> (String, String) {
    session.run("CREATE TABLE IF NOT EXISTS orders (id integer); SELECT acta.enqueue('plain/q', '{}')").await;
    let id = session.one("SELECT id FROM acta.claim('plain/q', 'worker')").await;
    (format!("'plain/q', '{id}', 1"), id)
}

/// Opens a transaction, and runs a step in it.
fn step(claim: &str, name: &str) -> String {
    format!(
        "BEGIN; SELECT acta.begin_step({claim}, '{name}'); INSERT INTO orders VALUES (1);
         SELECT acta.save_step({claim}, '{name}', '7')"
    )
}

fn step_at(isolation: &str, claim: &str, name: &str) -> String {
    step(claim, name).replace("BEGIN;", &format!("BEGIN ISOLATION LEVEL {isolation};"))
}

async fn operate(url: &str, id: &str, action: Action) {
    let (namespace, ids) = ("plain/q".parse().unwrap(), vec![JobId::trusted(id)]);
    let operation = Operation { namespace, ids, action, actor: None, reason: None };
    store(url).operate(operation).await.unwrap().remove(0).unwrap();
}

const SNAPSHOTS: [&str; 2] = ["REPEATABLE READ", "SERIALIZABLE"];

const COUNTS: &str =
    "SELECT (SELECT count(*) FROM orders), (SELECT count(*) FROM acta.steps), (SELECT count(*) FROM acta.open_steps)";

/// The first session stands for a worker that is frozen just before its commit.
#[test]
#[ignore = "needs PostgreSQL"]
fn an_open_step_holds_up_nothing_and_cannot_commit_without_its_claim() {
    with_ledger(async |url, frozen| {
        let ((claim, id), other) = (claimed(&frozen).await, Session::open(&url).await);
        frozen.run(&step(&claim, "order")).await;
        let beat = format!("SELECT lost, busy FROM acta.heartbeat('plain/q', ARRAY['{id}'], ARRAY[1])");
        assert_eq!(other.lines(&beat).await, ["f|f"]);
        assert_eq!(other.one("SELECT count(*) FROM pg_locks WHERE locktype = 'advisory' AND database = (SELECT oid FROM pg_database WHERE datname = current_database())").await, "0");
        for action in [Action::Cancel { force: true }, Action::Restart] {
            operate(&url, &id, action).await;
        }
        assert_eq!(other.one("SELECT fence FROM acta.claim('plain/q', 'heir')").await, "2");
        other.run(&format!("{}; COMMIT", step(&claim.replace(", 1", ", 2"), "order"))).await;
        assert_eq!(frozen.refused("COMMIT").await.state, "ACTA3");
        assert_eq!(other.lines(COUNTS).await, ["1|1|0"]);
    });
}

/// Django's foreign keys are deferred, and their checks wait for a lock on the other row.
#[test]
#[ignore = "needs PostgreSQL"]
fn the_deferred_checks_of_a_step_run_before_its_job_is_locked() {
    with_ledger(async |url, worker| {
        let ((claim, id), other) = (claimed(&worker).await, Session::open(&url).await);
        let beat = format!("SELECT lost, busy FROM acta.heartbeat('plain/q', ARRAY['{id}'], ARRAY[1])");
        worker.run("CREATE TABLE owners (id integer PRIMARY KEY); INSERT INTO owners VALUES (1)").await;
        worker.run("ALTER TABLE orders ADD FOREIGN KEY (id) REFERENCES owners DEFERRABLE INITIALLY DEFERRED").await;
        worker.run(&format!("{}; SET CONSTRAINTS ALL IMMEDIATE", step(&claim, "checked"))).await;
        assert_eq!(other.lines(&beat).await, ["f|f"]);
        worker.run("COMMIT").await;

        let (pid, holder) = (worker.one("SELECT pg_backend_pid()").await, Session::open(&url).await);
        holder.run("BEGIN; SELECT FROM owners FOR UPDATE").await;
        worker.run(&step(&claim, "order")).await;
        let meanwhile = async {
            while other.one(&format!("SELECT pg_blocking_pids({pid}) = '{{}}'")).await == "t" {}
            assert_eq!(other.lines(&beat).await, ["f|f"]);
            holder.run("COMMIT").await;
        };
        tokio::join!(worker.run("COMMIT"), meanwhile);
        assert_eq!(other.lines(COUNTS).await, ["2|2|0"]);
    });
}

/// After a lost reply, a worker may repeat a step whose first commit is still on its way.
#[test]
#[ignore = "needs PostgreSQL"]
fn only_one_of_two_transactions_saves_a_step() {
    with_ledger(async |url, first| {
        let ((claim, _), second) = (claimed(&first).await, Session::open(&url).await);
        first.run(&step(&claim, "order")).await;
        second.run(&format!("{}; COMMIT", step(&claim, "order"))).await;
        assert_eq!(first.refused("COMMIT").await.state, "ACTA4");
        assert_eq!(first.lines(&format!("SELECT * FROM acta.begin_step({claim}, 'order')")).await, ["t|7"]);
        assert_eq!(first.lines(COUNTS).await, ["1|1|0"]);
    });
}

#[test]
#[ignore = "needs PostgreSQL"]
fn a_step_commits_with_the_end_of_its_claim() {
    with_ledger(async |_, session| {
        let (claim, _) = claimed(&session).await;
        session.run(&format!("{}; SELECT acta.complete({claim}); COMMIT", step(&claim, "order"))).await;
        let (claim, id) = claimed(&session).await;
        let wait =
            format!(r#"acta.settle('plain/q', '[{{"id": "{id}", "fence": 1, "outcome": "wait", "signal": "a"}}]')"#);
        session.run(&format!("{}; SELECT {wait}; COMMIT", step(&claim, "order"))).await;
        assert_eq!(session.lines(COUNTS).await, ["2|2|0"]);
    });
}

#[test]
#[ignore = "needs PostgreSQL"]
fn a_misused_step_is_refused() {
    with_ledger(async |_, session| {
        let (claim, _) = claimed(&session).await;
        let begin = format!("SELECT acta.begin_step({claim}, 'order')");
        for (script, state) in [
            (begin.clone(), "ACTA4"),
            (format!("BEGIN; {begin}; INSERT INTO orders VALUES (1); COMMIT"), "ACTA4"),
            (format!("BEGIN; {begin}; {begin}"), "ACTA4"),
            (format!("BEGIN; SELECT acta.save_step({claim}, 'order')"), "ACTA4"),
            (format!("BEGIN; SET LOCAL session_replication_role = replica; {begin}"), "ACTA1"),
            (format!("BEGIN ISOLATION LEVEL SERIALIZABLE; {begin}; {begin}"), "ACTA4"),
            (format!("BEGIN ISOLATION LEVEL SERIALIZABLE; {begin}; COMMIT"), "ACTA4"),
            (format!("BEGIN; SELECT acta.begin_step({claim}, 'wait:1')"), "ACTA1"),
            (
                format!("BEGIN; {begin}; SELECT acta.save_step({claim}, 'order', to_json(repeat('a', 1048576)))"),
                "ACTA1",
            ),
            ("BEGIN; SELECT acta.begin_step('plain/q', 'unknown', 1, 'order')".into(), "ACTA2"),
            (format!("BEGIN; {}", begin.replace(", 1,", ", 2,")), "ACTA3"),
        ] {
            assert_eq!(session.refused(&script).await.state, state, "{script}");
            session.run("ROLLBACK").await;
        }
        assert_eq!(session.lines(COUNTS).await, ["0|0|0"]);
    });
}

#[test]
#[ignore = "needs PostgreSQL"]
fn the_steps_of_an_earlier_release_count_towards_the_limit() {
    with_ledger(async |_, session| {
        let (claim, _) = claimed(&session).await;
        session
            .run("INSERT INTO acta.steps (job, name, value) SELECT job, n, '1' FROM acta.jobs, generate_series(1, 9999) n")
            .await;
        session.run(&format!("{}; COMMIT", step(&claim, "last"))).await;
        assert!(session.refused(&step(&claim, "more")).await.message.contains("more than the 10000"));
    });
}

/// Django checks its constraints in this way, as when it loads a fixture.
#[test]
#[ignore = "needs PostgreSQL"]
fn a_step_may_check_its_constraints_more_than_once() {
    with_ledger(async |_, session| {
        let (claim, _) = claimed(&session).await;
        for isolation in ["READ COMMITTED", "SERIALIZABLE"] {
            session
                .run(&format!("BEGIN ISOLATION LEVEL {isolation}; SELECT acta.begin_step({claim}, '{isolation}')"))
                .await;
            for _ in 0..120 {
                session.run("SET CONSTRAINTS ALL IMMEDIATE; SET CONSTRAINTS ALL DEFERRED").await;
            }
            session.run(&format!("SELECT acta.save_step({claim}, '{isolation}', '7'); COMMIT")).await;
        }
        assert_eq!(session.lines(COUNTS).await, ["0|2|0"]);
    });
}

#[test]
#[ignore = "needs PostgreSQL"]
fn a_step_of_a_job_that_is_being_cancelled_neither_begins_nor_commits() {
    with_ledger(async |url, session| {
        let (claim, id) = claimed(&session).await;
        session.run(&step(&claim, "charge")).await;
        operate(&url, &id, Action::Cancel { force: false }).await;
        assert_eq!(session.refused("COMMIT").await.state, "ACTA9");
        assert_eq!(session.refused(&step(&claim, "ship")).await.state, "ACTA9");
        session.run("ROLLBACK").await;
        assert_eq!(session.lines(COUNTS).await, ["0|0|0"]);
    });
}

#[test]
#[ignore = "needs PostgreSQL"]
fn steps_under_a_snapshot_conflict_neither_with_their_workers_reports_nor_with_other_jobs() {
    with_ledger(async |url, first| {
        let (second, worker) = (Session::open(&url).await, Session::open(&url).await);
        for isolation in SNAPSHOTS {
            let ((claim, id), (neighbour, _)) = (claimed(&worker).await, claimed(&worker).await);
            first.run(&step_at(isolation, &claim, "order")).await;
            second.run(&step_at(isolation, &neighbour, "order")).await;
            worker.run(&format!("SELECT acta.heartbeat('plain/q', ARRAY['{id}'], ARRAY[1])")).await;
            let (namespace, id, claimant) = ("plain/q".parse().unwrap(), JobId::trusted(id), Claimant::fence(1));
            let report = Report { namespace, id, claimant, news: JobUpdate::Progress("half".into()) };
            store(&url).report(report, None).await.unwrap();
            second.run("COMMIT").await;
            first.run(&format!("COMMIT; BEGIN ISOLATION LEVEL {isolation}")).await;
            assert_eq!(first.lines(&format!("SELECT * FROM acta.begin_step({claim}, 'order')")).await, ["t|7"]);
            first.run("COMMIT").await;
        }
        assert_eq!(first.lines(COUNTS).await, ["4|4|0"]);
    });
}

/// The snapshot still shows the claim, and a heartbeat lies between that row and the one that ends it.
#[test]
#[ignore = "needs PostgreSQL"]
fn a_step_under_a_snapshot_cannot_commit_once_its_claim_has_ended_or_its_step_is_saved() {
    with_ledger(async |url, frozen| {
        let (other, mut committed) = (Session::open(&url).await, 0);
        for isolation in SNAPSHOTS {
            for ending in ["release", "complete", "expire", "cancel", "force", "duplicate"] {
                let (claim, id) = claimed(&other).await;
                frozen.run(&step_at(isolation, &claim, "order")).await;
                other.run(&format!("SELECT acta.heartbeat('plain/q', ARRAY['{id}'], ARRAY[1])")).await;
                match ending {
                    "cancel" | "force" => operate(&url, &id, Action::Cancel { force: ending == "force" }).await,
                    "expire" => {
                        other.run("UPDATE acta.standing SET lease_expires_at = 1, due_at = 1 WHERE due_at > 0").await;
                        other.run("UPDATE acta.namespaces SET due_from = 0").await;
                        assert_eq!(other.one("SELECT max(fence) FROM acta.claim('plain/q', 'heir', 9)").await, "2");
                    }
                    "duplicate" => {
                        other.run(&format!("{}; COMMIT", step(&claim, "order"))).await;
                        committed += 1;
                    }
                    _ => other.run(&format!("SELECT acta.{ending}({claim})")).await,
                }
                assert_eq!(frozen.refused("COMMIT").await.state, "40001", "{isolation}, {ending}");
                assert_eq!(other.lines(COUNTS).await, [format!("{committed}|{committed}|0")]);
                if ending != "complete" && ending != "force" {
                    operate(&url, &id, Action::Cancel { force: true }).await;
                }
            }
        }
    });
}
